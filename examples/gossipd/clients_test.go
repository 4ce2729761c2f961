//go:build clients && unix

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unicode"
)

// TestClients runs the sample clients, which need Python, curl and jq. The shell client uses one node's Unix
// socket, and the Python client uses another node's TCP port.
func TestClients(t *testing.T) {
	a := newProcess(t, "a", "--cluster=demo", "--name=a", "--listen="+hosts[0]+":"+freePort(t))
	a.start()
	seed := strings.TrimPrefix(a.args[3], "--listen=")
	b := newProcess(t, "b", "--cluster=demo", "--name=b", "--listen="+hosts[1]+":"+freePort(t), "--seeds="+seed)
	b.api = "--api=" + hosts[2] + ":" + freePort(t)
	b.args[len(b.args)-1] = b.api
	b.start()
	a.want("ready", "check", "--wait=30s")

	shell := func(args ...string) (string, error) {
		out, err := clientOf(t, a, "clients/client.sh", args...).CombinedOutput()
		return string(out), err
	}
	const color = "@red & 50% blue\n"
	if out, err := shell("put", "config:color", color, "1h"); err != nil {
		t.Fatalf("client.sh put: %v, %s", err, out)
	}
	if out, err := shell("get", "config:color"); out != color || err != nil {
		t.Errorf("client.sh get prints %q, %v, want %q", out, err, color)
	}
	if out, err := shell("get", "none"); !strings.Contains(out, "no such key") || err == nil {
		t.Errorf("client.sh get of a key that nobody has written prints %q, %v, want an error", out, err)
	}
	changes, _ := readLines(t, clientOf(t, a, "clients/client.sh", "watch", "service:"))

	held, holder := readLines(t, clientOf(t, a, "clients/client.sh", "hold", "service:sh", "@up", "1h"))
	held(`{"event":"held"`)
	changes("added service:sh @up")
	holder.Process.Kill()
	changes("deleted service:sh")
	if out, err := shell("hold", "node:1", "x"); !strings.Contains(out, "reserved") || err == nil {
		t.Errorf("client.sh hold of a reserved key prints %q, %v, want an error", out, err)
	}

	lines, service := readLines(t, clientOf(t, b, "python3", "clients/service.py", "shop", "bücher:9000"))
	lines(`config: {"config:color": "@red & 50% blue\n"}`)
	changes("added service:shop:bücher:9000 bücher:9000")
	if code := b.stop(os.Kill); code != -1 {
		t.Fatalf("b has ended with status %d before it was killed", code)
	}
	a.want("", "delete", "config:color") // b receives the deletion before the service reconnects
	b.start()
	lines(`config: {}`)
	a.want("", "put", "service:shop:x", "y")
	lines(`service:shop: {"service:shop:b\u00fccher:9000": "b\u00fccher:9000", "service:shop:x": "y"}`)
	service.Process.Signal(syscall.SIGTERM)
	changes("deleted service:shop:bücher:9000")
}

// TestClientsSkipStaleValue changes a key while service.py connects, after its watch has started but before it
// lists the keys. The service must not report the stale value from the watch.
func TestClientsSkipStaleValue(t *testing.T) {
	var lists atomic.Int32
	gossipd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch isConfig := r.FormValue("prefix") == "config:"; {
		case r.URL.Path == "/v1/watch" && isConfig:
			fmt.Fprintln(w, `{"event": "added", "key": "config:color", "text": "old"}`)
			fmt.Fprintln(w, `{"event": "updated", "key": "config:color", "text": "new"}`)
			fmt.Fprintln(w, `{"event": "added", "key": "config:end", "text": ""}`)
		case r.URL.Path == "/v1/infos" && isConfig && lists.Add(1) < 3:
			fmt.Fprintln(w, `[{"key": "config:color", "text": "new"}]`)
		case r.URL.Path == "/v1/infos" && isConfig:
			fmt.Fprintln(w, `[{"key": "config:color", "text": "new"}, {"key": "config:end"}]`)
		case r.URL.Path == "/v1/infos":
			fmt.Fprintln(w, "[]")
		}
	}))
	t.Cleanup(gossipd.Close)
	p := &process{api: gossipd.Listener.Addr().String()}
	lines, service := readLines(t, clientOf(t, p, "python3", "clients/service.py", "shop", "a:1"))
	t.Cleanup(func() { service.Process.Kill() })
	for _, want := range []string{`config: {"config:color": "new"}`, `config: {"config:color": "new", "config:end": ""}`} {
		if got := lines("config: "); got != want {
			t.Errorf("service.py prints %s, want %s", got, want)
		}
	}
}

func TestClientsFailBehindProxy(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer proxy.Close()
	if clientOf(t, &process{api: proxy.Listener.Addr().String()}, "clients/client.sh", "put", "k", "v").Run() == nil {
		t.Error("client.sh put succeeds although the response has status 503")
	}
}

func TestClientsOddTexts(t *testing.T) {
	t.Parallel()
	p := startWithOddTexts(t, "")
	changes, _ := readLines(t, clientOf(t, p, "clients/client.sh", "watch", ""))
	for _, odd := range oddTexts {
		if got, want := changes(""), "added "+odd.line+" "+odd.line; got != want {
			t.Errorf("client.sh watch prints %q, want %q", got, want)
		}
	}
	p = startWithOddTexts(t, "config:")
	lines, _ := readLines(t, clientOf(t, p, "python3", "clients/service.py", "shop", "a:1"))
	line := lines("config: ")
	var values map[string]string
	err := json.Unmarshal([]byte(strings.TrimPrefix(line, "config: ")), &values)
	if err != nil || strings.ContainsFunc(line, unicode.IsControl) {
		t.Errorf("service.py prints %q, want JSON without control characters: %v", line, err)
	}
	all := ""
	for _, odd := range oddTexts {
		if got := values["config:"+odd.text]; got != odd.text {
			t.Errorf("service.py has the value %q, want %q", got, odd.text)
		}
		all += odd.text
	}
	key := strings.ReplaceAll(all, "\x00", "") + "\n" // an argument cannot hold NUL
	if out, err := clientOf(t, p, "clients/client.sh", "put", key, key).CombinedOutput(); err != nil {
		t.Errorf("client.sh put: %v, %s", err, out)
	}
	p.want(key, "get", key)
	p.fetch("PUT /v1/info?key="+url.QueryEscape(key), all)
	if got, err := clientOf(t, p, "clients/client.sh", "get", key).Output(); string(got) != all {
		t.Errorf("client.sh get prints %q, %v, want %q", got, err, all)
	}
}

func TestClientsReportDeletionsAfterReconnecting(t *testing.T) {
	t.Parallel()
	changes, _ := readLines(t, clientOf(t, flakyAPI(t), "clients/client.sh", "watch", ""))
	changes("added new v")
	if got, want := changes(""), "deleted gone "; got != want {
		t.Errorf("after reconnecting, client.sh prints %q, want %q", got, want)
	}
}

// clientOf returns an unstarted command that runs a sample client against p. The command is killed when the test
// ends, or after two minutes.
func clientOf(t *testing.T, p *process, name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), "GOSSIPD_API="+strings.TrimPrefix(p.api, "--api="))
	return cmd
}

// readLines starts cmd and returns a function that reads its output until a line starts with prefix.
func readLines(t *testing.T, cmd *exec.Cmd) (until func(prefix string) string, _ *exec.Cmd) {
	t.Helper()
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	var read []string
	lines := bufio.NewScanner(out)
	return func(prefix string) string {
		t.Helper()
		for lines.Scan() {
			read = append(read, lines.Text())
			if strings.HasPrefix(lines.Text(), prefix) {
				return lines.Text()
			}
		}
		t.Fatalf("%s exited without printing a line that starts with %q: it has printed %q", cmd, prefix, read)
		return ""
	}, cmd
}

// TestClientsWaitUntilSafe restarts the daemon of both clients without its data. They must not report that the keys are
// gone.
func TestClientsWaitUntilSafe(t *testing.T) {
	t.Parallel()
	a, b, c := startCluster(t)
	a.want("", "put", "config:db", "current", "--replicas=2")
	// Each client's standard error is merged into its output.
	changes, _ := readLines(t, clientOf(t, c, "sh", "-c", "exec clients/client.sh watch config: 2>&1"))
	lines, _ := readLines(t, clientOf(t, c, "sh", "-c", "exec python3 clients/service.py shop a:1 2>&1"))
	changes("added config:db current")
	lines(`config: {"config:db": "current"}`)

	resume := restartWithoutData(a, b, c)
	for _, read := range []func(string) string{changes, lines} {
		for line := ""; !strings.Contains(line, "gossipd bootstrap"); {
			line = read("")
			if strings.HasPrefix(line, "deleted") || strings.HasPrefix(line, "config:") {
				t.Fatalf("while the node has no data, a client prints %q", line)
			}
		}
	}

	resume()
	a.want("", "put", "config:end", "x")
	for line := ""; line != "added config:end x"; {
		line = changes("")
		if strings.HasPrefix(line, "deleted") {
			t.Errorf("client.sh prints %q", line)
		}
	}
	if got, want := lines("config: "), `config: {"config:db": "current", "config:end": "x"}`; got != want {
		t.Errorf("service.py prints %s, want %s", got, want)
	}
}
