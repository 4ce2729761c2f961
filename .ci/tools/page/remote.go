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

// The hosts at which the browser reaches gossipd's page. All of them map to the loopback interface, but the browser
// does not know that. Over plain HTTP it therefore omits the Sec-Fetch-Site header, as it would for a remote
// server.
const (
	address   = "192.0.2.7"        // requests reach gossipd with their original Host header
	trusted   = "ops.example"      // a proxy rewrites the Host header, and gossipd trusts this origin
	untrusted = "new-name.example" // a proxy rewrites the Host header, and gossipd does not trust this origin
)

// checkRemote runs the gossipd binary in dir and uses its page over plain HTTP, both at a non-loopback address and
// behind a reverse proxy, with and without JavaScript.
func checkRemote(ctx context.Context, dir, axe string) error {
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
	shown := chromedp.WaitVisible(chromedp.CSS("#info")) // wait for the result, or the next navigation may interrupt the write
	for _, scripts := range []bool{true, false} {
		for _, host := range []string{address, trusted} {
			key := fmt.Sprintf("%s:%v", host, scripts)
			page := strings.Replace(site(host), "://", "://ops:secret@", 1) // as if the proxy required a password
			if err := chromedp.Do(ctx, allowScripts(scripts), chromedp.Navigate(page), fillIn(key), shown, stored(key)); err != nil {
				return fmt.Errorf("write at %s, scripts %v: %w", site(host), scripts, err)
			}
		}
	}
	if err := chromedp.Do(ctx, allowScripts(true), chromedp.Navigate(site(trusted)), see(`says('joined')`), shoot("gossipd", axe)); err != nil {
		return err
	}
	return chromedp.Do(ctx, chromedp.Navigate(site(untrusted)), fillIn("refused"),
		within(5*time.Second, `says('add it to the trusted origins')`))
}

// fillIn writes an entry through the page's form.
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

// poll requests address until the response has status 200, for up to 20 seconds.
func poll(ctx context.Context, api http.RoundTripper, address string) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	for {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
		if err != nil {
			return err
		}
		status := ""
		resp, err := api.RoundTrip(r)
		if err == nil {
			text, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return nil
			}
			status = resp.Status + ": " + string(text)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("get %s: %v %s", address, err, status)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
