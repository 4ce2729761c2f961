package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// The hosts at which the browser has the page of a gossipd. All lead here. To a browser they are no addresses
// of this machine, so over plain HTTP it says less of where a form comes from.
const (
	address   = "192.0.2.7"        // gossipd gets requests as they are
	trusted   = "ops.example"      // a proxy replaces the Host; gossipd has been told
	untrusted = "new-name.example" // likewise, and gossipd knows nothing of it
)

// checkElsewhere uses the page of the gossipd in dir over plain HTTP at an address of the network and behind a proxy,
// with and without JavaScript.
func checkElsewhere(ctx context.Context, dir, axe string) error {
	socket := filepath.Join(dir, "api.sock")
	api := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	front := httptest.NewServer(&httputil.ReverseProxy{Transport: api, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: "127.0.0.1"})
		if host, _, _ := net.SplitHostPort(r.In.Host); host == address {
			r.Out.Host = r.In.Host
		}
	}})
	defer front.Close()
	_, port, err := net.SplitHostPort(front.Listener.Addr().String())
	if err != nil {
		return err
	}
	site := func(host string) string { return "http://" + net.JoinHostPort(host, port) }

	cmd := exec.CommandContext(ctx, filepath.Join(dir, "gossipd"), "run", "--cluster", "page", "--name", "a", "--listen", "127.0.0.1:0",
		"--api", "unix:"+socket, "--trusted-origins", site(trusted))
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	defer cmd.Wait()
	defer cmd.Process.Kill()

	stored := func(key string) action {
		return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
			return poll(ctx, api, "http://127.0.0.1/v1/info?key="+key)
		})
	}
	if err := poll(ctx, api, "http://127.0.0.1/v1/status"); err != nil {
		return err
	}
	shown := chromedp.WaitVisible(chromedp.CSS("#info")) // otherwise, the next page may interrupt this one
	for _, scripts := range []bool{true, false} {
		for _, host := range []string{address, trusted} {
			key := fmt.Sprintf("%s:%v", host, scripts)
			page := strings.Replace(site(host), "://", "://ops:secret@", 1) // as for a proxy that asks for a password
			if err := chromedp.Do(ctx, allowScripts(scripts), chromedp.Navigate(page), fillIn(key), shown, stored(key)); err != nil {
				return fmt.Errorf("write at %s, scripts %v: %w", site(host), scripts, err)
			}
		}
	}
	if err := chromedp.Do(ctx, allowScripts(true), chromedp.Navigate(site(trusted)), see(`says('joined')`), shoot("gossipd", axe)); err != nil {
		return err
	}
	return chromedp.Do(ctx, chromedp.Navigate(site(untrusted)), fillIn("refused"),
		within(5*time.Second, `says('add the first to the trusted origins')`))
}

// fillIn writes an info by the form of the page.
func fillIn(key string) action {
	return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		return chromedp.Do(ctx, click("#write summary"), fill("#write input[name=key]", key), fill("#write textarea", "on"), click("#write button"))
	})
}

func allowScripts(allow bool) action {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: !allow})
		return err
	})
}

// poll asks until the answer is 200.
func poll(ctx context.Context, api http.RoundTripper, address string) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	for {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
		if err != nil {
			return err
		}
		status := ""
		answer, err := api.RoundTrip(r)
		if err == nil {
			text, _ := io.ReadAll(answer.Body)
			answer.Body.Close()
			if answer.StatusCode == http.StatusOK {
				return nil
			}
			status = answer.Status + ": " + string(text)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("get %s: %v %s", address, err, status)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
