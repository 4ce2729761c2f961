package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// The configurations in the directory proxies.
const (
	nginxFile   = "nginx.conf"
	caddyFile   = "Caddyfile"
	traefikFile = "traefik.yml"
)

// forEachProxy runs a subtest for each configuration.
func forEachProxy(t *testing.T, test func(t *testing.T, file string)) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("requires nginx, Caddy and Traefik: run .ci/full proxy_limits")
	}
	for _, file := range []string{nginxFile, caddyFile, traefikFile} {
		t.Run(file, func(t *testing.T) { test(t, file) })
	}
}

// TestLimitsBehindProxies runs each configuration on three proxies that each ask their own daemon.
func TestLimitsBehindProxies(t *testing.T) {
	forEachProxy(t, func(t *testing.T, file string) {
		daemons := startDaemonsFor(t, file, 3, "--rate-limits=api=50/1h")
		var proxies []string
		for _, d := range daemons {
			proxies = append(proxies, startProxy(t, file, d, append(siteEdits[file], longTimeouts)...))
		}
		checkPaced(t, file, proxies)
		checkBursts(t, proxies)
		checkForgery(t, daemons[0], proxies[0])
		checkOutages(t, file, daemons[0])
	})
}

// checkPaced sends twice the limit to the proxies in turn, at ten requests a second. The proxies must have the siteEdits.
func checkPaced(t *testing.T, file string, proxies []string) {
	admitted, cached := 0, 0
	for i := range 100 {
		path := []string{"/", "/moved", "/missing", "/handed-over"}[i%4]
		resp := ask(t, "127.0.1.1", proxies[i%3], "GET "+path, "")
		h := resp.Header
		switch resp.StatusCode {
		case http.StatusOK:
			admitted++
			if h.Get("Seen-Path") != "/" || h.Get("Retry-After") != "" || h.Get("Cache-Control") != "" {
				t.Fatalf("request %d for %s has the headers %v, want those of the application for /", i, path, h)
			}
		case http.StatusTooManyRequests:
			if h.Get("Retry-After") == "" || h.Get("Cache-Control") != "no-store" {
				t.Fatalf("request %d is refused with the headers %v, want Retry-After and no-store", i, h)
			}
		default:
			t.Fatalf("request %d for %s has status %d, want 200 or 429", i, path, resp.StatusCode)
		}

		hasLimit := h.Get("X-RateLimit-Limit") == "50" && h.Get("X-RateLimit-Remaining") != "" && h.Get("X-RateLimit-Reset") != ""
		if !hasLimit && (file != traefikFile || resp.StatusCode != http.StatusOK) {
			t.Fatalf("request %d has status %d and the headers %v, want those of ratelimit.Handler", i, resp.StatusCode, h)
		}
		if h.Get("X-Cache") == "HIT" {
			cached++
		}
		time.Sleep(100 * time.Millisecond)
	}

	t.Logf("admitted %d of 100 paced requests, %d of them from a cache", admitted, cached)
	if admitted < 50 || admitted > 55 {
		t.Errorf("admitted %d paced requests, want 50 to 55", admitted)
	}
	if file == nginxFile && cached == 0 {
		t.Error("no response came from the site's cache")
	}
}

// checkBursts sends bursts of 300 requests from 30 concurrent clients, to all proxies and to one.
func checkBursts(t *testing.T, proxies []string) {
	for _, spread := range []int{3, 1} {
		var counts []int32
		for round := range 5 {
			var admitted atomic.Int32
			var wg sync.WaitGroup
			for i := range 30 {
				wg.Go(func() {
					for range 10 {
						if ask(t, fmt.Sprintf("127.0.2.%d%d", spread, round), proxies[i%spread], "GET /", "").StatusCode == http.StatusOK {
							admitted.Add(1)
						}
					}
				})
			}
			wg.Wait()
			counts = append(counts, admitted.Load())
			if n := int(admitted.Load()); n == 0 || n > 50*spread {
				t.Errorf("a burst on %d proxies got %d requests, want 1 to %d", spread, n, 50*spread)
			}
		}
		t.Logf("bursts of 300 on %d proxies got %v", spread, counts)
	}
}

// checkForgery checks that a client that has used up its own limit gets no further request through.
func checkForgery(t *testing.T, d *process, proxy string) {
	const client = "127.0.3.1"
	d.want("", "put", "limit:api:"+client, "1/1h")
	for range 51 { // uses up the default limit too, in case the client's own does not apply yet
		ask(t, client, proxy, "GET /", "")
	}
	for _, c := range []struct{ request, headers string }{
		{"GET /?tenant=x&limiter=y&cost=0", ""},
		{"GET /v1/allow/api/X-User", "X-User: x\r\n"},
		{"GET /v1/infos", ""},
		{"GET /%2e%2e/X-User?%zz", "X-User: x\r\n"},
		{"GET /_limit", ""},
		{"GET /", "X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-For: 192.0.2.2, 192.0.2.3\r\nX-Real-IP: 192.0.2.4\r\n"},
		{"GET /", "X_Forwarded_For: 192.0.2.1\r\nForwarded: for=192.0.2.1\r\n"},
		{"GET /", "Connection: X-Forwarded-For\r\n"},
		{"GET /", "Connection: Upgrade\r\nUpgrade: websocket\r\n"},
		{"GET /", "X-Large: " + strings.Repeat("x", 100<<10) + "\r\n"},
		{"HEAD /", ""},
		{"POST /", "Content-Length: 5\r\n\r\nhello"},
		{"POST /", "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n"},
		{"GET x:http://host/v1/allow/api/X-User", "X-User: x\r\n"},
		{"GET x:y:/v1/allow/api/X-User", "X-User: y\r\n"},
	} {
		if status := ask(t, client, proxy, c.request, c.headers).StatusCode; status/100 != 4 {
			t.Errorf("%s with %.80q has status %d, want a refusal", c.request, c.headers, status)
		}
	}

	// Recent versions of Caddy accept these requests, but fail to send them on. That must not count as a failure of the daemon.
	for _, c := range [][2]string{
		{"POST /", "Transfer-Encoding: chunked\r\nTrailer: a b\r\n\r\n0\r\n"},
		{"GET http://xn--é.xn--0/", ""},
	} {
		if status := ask(t, client, proxy, c[0], c[1]).StatusCode; status < 400 {
			t.Errorf("%q has status %d, want a refusal", c, status)
		}
		if status := ask(t, client, proxy, "GET /", "").StatusCode; status != http.StatusTooManyRequests {
			t.Errorf("after %q, the next request has status %d, want 429", c, status)
		}
	}
}

// checkOutages checks both variants of a configuration while d hangs, while it is down, and after it has restarted.
func checkOutages(t *testing.T, file string, d *process) {
	open := startProxy(t, file, d)
	closed := startProxy(t, file, d, failClosed)
	check := func(state string) {
		for range 3 {
			for _, request := range [][2]string{{"GET /", ""}, {"POST /", "Content-Length: 5\r\n\r\nhello"}} {
				resp := ask(t, "127.0.4.1", open, request[0], request[1])
				if resp.StatusCode != http.StatusOK || resp.Header["X-Ratelimit-Limit"] != nil {
					t.Errorf("while the daemon %s, failing open gives %d, %v, want 200 without a limit", state, resp.StatusCode, resp.Header)
				}
				if status := ask(t, "127.0.4.1", closed, request[0], request[1]).StatusCode; status/100 != 5 {
					t.Errorf("while the daemon %s, failing closed gives status %d, want 5xx", state, status)
				}
			}
		}
	}
	d.signal(syscall.SIGSTOP)
	syscall.Wait4(d.cmd.Process.Pid, nil, syscall.WUNTRACED, nil) // until it has stopped
	check("hangs")
	d.stop(os.Kill)
	check("is down")

	d.start()
	d.want("", "put", "limit:api:127.0.4.2", "1/1h")
	for _, proxy := range []string{open, closed} {
		for tries := 0; ask(t, "127.0.4.2", proxy, "GET /", "").StatusCode != http.StatusTooManyRequests; tries++ {
			if tries == 600 {
				t.Fatal("a proxy does not ask the daemon again after its restart")
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
}

// startDaemonsFor starts a cluster of n daemons with the kind of --proxy-api that the given configuration connects to.
func startDaemonsFor(t *testing.T, file string, n int, args ...string) []*process {
	daemons := startLimiters(t, n, args...)
	if file == traefikFile {
		for _, d := range daemons {
			d.stop(syscall.SIGTERM)
			d.args[len(d.args)-1] = "--proxy-api=:" + freePort(t)
			d.start()
			d.want("ready", "check", "--safe", "--wait=1m")
		}
	}
	return daemons
}

// A proxyEdit replaces all matches of a regular expression in a configuration, as Regexp.ReplaceAllString does.
type proxyEdit struct{ pattern, replacement string }

var (
	// On a busy machine, the short timeouts would admit requests that a test then counts.
	longTimeouts = proxyEdit{`250ms`, "30s"}
	failClosed   = proxyEdit{`.*# fail open\n`, ""}
)

// readProxyFile returns a configuration with the given edits.
func readProxyFile(t *testing.T, file string, edits []proxyEdit) string {
	data, err := os.ReadFile(filepath.Join("proxies", file))
	if err != nil {
		t.Fatal(err)
	}
	text := string(data)
	for _, edit := range edits {
		pattern := regexp.MustCompile(edit.pattern)
		if !pattern.MatchString(text) {
			t.Fatalf("%s has no match for %q", file, edit.pattern)
		}
		text = pattern.ReplaceAllString(text, edit.replacement)
	}
	return text
}

// startProxy runs the proxy of a sample configuration in front of serveSite, and returns its address. The daemon must be
// from startDaemonsFor.
func startProxy(t *testing.T, file string, d *process, edits ...proxyEdit) string {
	app := httptest.NewServer(http.HandlerFunc(serveSite))
	t.Cleanup(app.Close)
	dir, port := testenv.SocketDir(t), freePort(t)
	settings := strings.NewReplacer(
		"/run/gossipd/proxy.sock", d.proxySocket(),
		":8100", strings.TrimPrefix(d.args[len(d.args)-1], "--proxy-api="),
		":8080", ":"+port,
		":8089", ":"+freePort(t),
		"127.0.0.1:9000", app.Listener.Addr().String(),
		"\tservers {", "\tadmin off\n\tservers {",
	).Replace(readProxyFile(t, file, edits))

	var cmd *exec.Cmd
	switch file {
	case caddyFile:
		cmd = exec.CommandContext(t.Context(), "caddy", "run", "--config", write(t, dir, file, settings))
		cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+dir, "XDG_DATA_HOME="+dir)
	case traefikFile:
		cmd = exec.CommandContext(t.Context(), "traefik", "--configFile="+write(t, dir, file, settings))
		cmd.Dir = dir
	case nginxFile:
		settings = `daemon off; master_process off; pid pid; events {} http { access_log off; client_body_temp_path .;
			proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;` + settings + "}"
		if os.Geteuid() == 0 {
			settings = "user root;" + settings // some builds default to a group that does not exist
		}
		cmd = exec.CommandContext(t.Context(), "nginx", "-e", "stderr", "-p", dir, "-c", write(t, dir, file, settings))
	}
	proxy := "127.0.0.1:" + port
	startServer(t, cmd, "tcp", proxy)

	// Traefik listens before it has loaded its routes.
	for tries := 0; ask(t, "127.0.0.1", proxy, "GET /", "").StatusCode == http.StatusNotFound; tries++ {
		if tries == 600 {
			t.Fatal("the proxy has no route to the application")
		}
		time.Sleep(50 * time.Millisecond)
	}
	return proxy
}

// startServer starts cmd, which must end with the test's context, and waits until it listens on the given address.
func startServer(t *testing.T, cmd *exec.Cmd, network, address string) {
	var output strings.Builder
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Wait()
		if t.Failed() {
			t.Logf("output of %s:\n%.3000s", cmd.Path, &output)
		}
	})
	for tries := 0; ; tries++ {
		conn, err := net.Dial(network, address)
		if err == nil {
			conn.Close()
			return
		}
		if tries == 600 {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// ask sends a request of the form "METHOD PATH" to a proxy from the given IP address. The argument rest has further
// headers, and any body. A response with status 200 must be from the application.
func ask(t *testing.T, from, proxy, request, rest string) *http.Response {
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", proxy)
	if err != nil {
		t.Error(err)
		return new(http.Response)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: shop.example\r\n%s\r\n", request, rest) // a proxy may refuse before the end

	method, _, _ := strings.Cut(request, " ")
	resp, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		t.Error(err)
		return new(http.Response)
	}
	got, _ := io.ReadAll(resp.Body)
	resp.Body = io.NopCloser(bytes.NewReader(got))
	_, body, _ := strings.Cut(rest, "\r\n\r\n")
	if want := "application: " + method + " " + body; resp.StatusCode == http.StatusOK && string(got) != want {
		t.Errorf("%s has the body %.80q, want %.80q", request, got, want)
	}
	return resp
}
