package main

import (
	"bufio"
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

// TestLimitsBehindProxies runs the configurations in the directory proxies, with three proxies that each ask their own daemon.
func TestLimitsBehindProxies(t *testing.T) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("requires nginx and Caddy: run .ci/full proxy_limits")
	}
	for _, file := range []string{"nginx.conf", "Caddyfile"} {
		t.Run(file, func(t *testing.T) {
			daemons := startLimiters(t, 3, "--rate-limits=api=50/1h")
			var proxies []string
			for _, d := range daemons {
				// On a busy machine, the short timeout would admit requests that the test then counts.
				proxies = append(proxies, startProxy(t, file, d, func(text string) string { return strings.ReplaceAll(text, "250ms", "30s") }))
			}
			checkPaced(t, proxies)
			checkBursts(t, proxies)
			checkForgery(t, daemons[0], proxies[0])
			checkOutages(t, file, daemons[0])
		})
	}
}

// checkPaced sends twice the limit to the proxies in turn, at ten requests a second.
func checkPaced(t *testing.T, proxies []string) {
	admitted := 0
	for i := range 100 {
		resp := ask(t, "127.0.1.1", proxies[i%3], "GET /", "")
		h := resp.Header
		if resp.StatusCode == http.StatusOK {
			admitted++
		} else if resp.StatusCode != http.StatusTooManyRequests {
			t.Fatalf("request %d has status %d, want 200 or 429", i, resp.StatusCode)
		}
		if h.Get("X-RateLimit-Limit") != "50" || h.Get("X-RateLimit-Remaining") == "" || h.Get("X-RateLimit-Reset") == "" ||
			(h.Get("Retry-After") == "") != (resp.StatusCode == http.StatusOK) {
			t.Fatalf("request %d has status %d and the headers %v, want those of ratelimit.Handler", i, resp.StatusCode, h)
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Logf("admitted %d of 100 paced requests", admitted)
	if admitted < 50 || admitted > 55 {
		t.Errorf("admitted %d paced requests, want 50 to 55", admitted)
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
	for ask(t, client, proxy, "GET /", "").StatusCode == http.StatusOK { // at most 50 times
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
	open := startProxy(t, file, d, func(text string) string { return text })
	closed := startProxy(t, file, d, func(text string) string { return regexp.MustCompile(`.*# fail open\n`).ReplaceAllString(text, "") })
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
	for _, proxy := range []string{open, closed} {
		for tries := 0; ask(t, "127.0.4.2", proxy, "GET /", "").Header.Get("X-RateLimit-Limit") != "50"; tries++ {
			if tries == 600 {
				t.Fatal("a proxy does not ask the daemon again after its restart")
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
}

// startProxy runs the proxy of a sample configuration, as changed by edit, in front of an application that echoes the
// request's body. It returns the proxy's address.
func startProxy(t *testing.T, file string, d *process, edit func(string) string) string {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "application: %s %s", r.Method, body)
	}))
	t.Cleanup(app.Close)
	text, err := os.ReadFile(filepath.Join("proxies", file))
	if err != nil {
		t.Fatal(err)
	}
	dir, port := testenv.SocketDir(t), freePort(t)
	settings := strings.NewReplacer("/run/gossipd/proxy.sock", d.proxySocket(), ":8080", ":"+port, ":8089", ":"+freePort(t),
		"127.0.0.1:9000", app.Listener.Addr().String(), "\tservers {", "\tadmin off\n\tservers {").Replace(edit(string(text)))

	var cmd *exec.Cmd
	if file == "Caddyfile" {
		cmd = exec.CommandContext(t.Context(), "caddy", "run", "--config", write(t, dir, file, settings))
		cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+dir, "XDG_DATA_HOME="+dir)
	} else {
		settings = `daemon off; master_process off; pid pid; events {} http { access_log off; client_body_temp_path .;
			proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;` + settings + "}"
		if os.Geteuid() == 0 {
			settings = "user root;" + settings // some builds default to a group that does not exist
		}
		cmd = exec.CommandContext(t.Context(), "nginx", "-e", "stderr", "-p", dir, "-c", write(t, dir, file, settings))
	}
	startServer(t, cmd, "tcp", "127.0.0.1:"+port)
	return "127.0.0.1:" + port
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
	_, body, _ := strings.Cut(rest, "\r\n\r\n")
	if want := "application: " + method + " " + body; resp.StatusCode == http.StatusOK && string(got) != want {
		t.Errorf("%s has the body %q, want %q", request, got, want)
	}
	return resp
}
