package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// siteEdits adds the settings of an ordinary site to each configuration. The paths /moved, /missing and /handed-over are
// redirected internally to /. Only nginx has a cache, which here stores every response, whatever its headers say.
var siteEdits = map[string][]proxyEdit{
	nginxFile: {
		{`upstream gossipd`, `proxy_cache_path cache keys_zone=site:1m; proxy_cache site; proxy_cache_valid any 10m;
			proxy_ignore_headers Cache-Control; proxy_intercept_errors on; satisfy any; allow all; $0`},
		{`listen .*`, `$0 add_header X-Cache $$upstream_cache_status;`},
		{`(?s)location / \{(.*?)\}`, `location / { client_max_body_size 100m; error_page 404 = /; $1 }
			location /moved { try_files $$uri /; $1 }`},
	},
	caddyFile: {
		{`reverse_proxy (\S+) # your application`, `rewrite /moved /
			reverse_proxy $1 {
				@elsewhere status 202 404
				handle_response @elsewhere {
					rewrite * /
					reverse_proxy $1
				}
			}`},
	},
	traefikFile: {
		{`\[limit\]`, `[limit, moved, missing]`},
		{`\n  middlewares:`, `$0
    moved: {replacePathRegex: {regex: ^/moved, replacement: /}}
    missing: {errors: {status: ["202", "404"], statusRewrites: {"202": 200, "404": 200}, service: app, query: /}}`},
	},
}

// serveSite is the application behind the proxies. It echoes a request's body, or the bytes after a WebSocket upgrade.
func serveSite(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Path == "/missing":
		http.NotFound(w, r)
	case r.URL.Path == "/handed-over":
		w.Header().Set("X-Accel-Redirect", "/")
		w.WriteHeader(http.StatusAccepted)
	case r.Header.Get("Upgrade") == "websocket" && strings.EqualFold(r.Header.Get("Connection"), "upgrade"):
		conn, in, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		io.Copy(conn, in)
	default:
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Seen-Path", r.URL.Path)
		w.Header().Set("Seen-Host", r.Host)
		w.Header().Set("Seen-Client", r.Header.Get("X-Forwarded-For"))
		fmt.Fprintf(w, "application: %s %s", r.Method, body)
	}
}

// wantStatuses calls send once for each status, and compares the responses with them.
func wantStatuses(t *testing.T, what string, send func() *http.Response, want ...int) {
	t.Helper()
	var got []int
	for range want {
		got = append(got, send().StatusCode)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: statuses %v, want %v", what, got, want)
	}
}

// TestSiteBehindProxies checks that each kind of request reaches the application, and is charged once.
func TestSiteBehindProxies(t *testing.T) {
	forEachProxy(t, func(t *testing.T, file string) {
		d := startDaemonsFor(t, file, 1, "--rate-limits=api=2/1h")[0]
		proxy := startProxy(t, file, d, append(siteEdits[file], longTimeouts)...)
		for i, c := range []struct{ request, rest string }{
			{"GET /", ""},
			{"GET /moved", ""},
			{"GET /missing", ""},
			{"GET /handed-over", ""},
			{"GET /cookies", "Cookie: " + strings.Repeat("x", 7000) + "\r\n"},
			{"POST /login", "Content-Length: 5\r\n\r\nhello"},
		} {
			send := func() *http.Response { return ask(t, fmt.Sprint("127.0.5.", i+1), proxy, c.request, c.rest) }
			wantStatuses(t, c.request, send, 200, 200, 429)
		}
		wantStatuses(t, "WebSocket", func() *http.Response { return askWebSocket(t, "127.0.6.1", proxy) }, 101, 101, 429)

		upload := "Content-Length: 5000000\r\n\r\n" + strings.Repeat("x", 5e6)
		wantStatuses(t, "upload", func() *http.Response { return ask(t, "127.0.6.2", proxy, "POST /", upload) }, 200, 200)
		wantStatuses(t, "after uploads", func() *http.Response { return ask(t, "127.0.6.2", proxy, "GET /", "") }, 429)

		h := ask(t, "127.0.6.3", proxy, "GET /who", "X-Forwarded-For: 192.0.2.1\r\n").Header
		if host, client := h.Get("Seen-Host"), h.Get("Seen-Client"); host != "shop.example" || client != "127.0.6.3" {
			t.Errorf("the application sees the host %q and the client %q, want shop.example and 127.0.6.3", host, client)
		}
	})
}

// askWebSocket requests an upgrade from the given IP address. If it succeeds, the application must echo a line.
func askWebSocket(t *testing.T, from, proxy string) *http.Response {
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", proxy)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprint(conn, "GET /chat HTTP/1.1\r\nHost: shop.example\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	in := bufio.NewReader(conn)
	resp, err := http.ReadResponse(in, nil)
	if err != nil {
		t.Fatal(err)
	}

	if resp.StatusCode == http.StatusSwitchingProtocols {
		fmt.Fprintln(conn, "hello")
		if line, err := in.ReadString('\n'); line != "hello\n" {
			t.Errorf("the upgraded connection returns %q, %v, want hello", line, err)
		}
	}
	return resp
}

// TestCDNBehindProxies enables the lines for a CDN. Each of its visitors has a limit, and no client can choose its tenant.
func TestCDNBehindProxies(t *testing.T) {
	forEachProxy(t, func(t *testing.T, file string) {
		const cdn, direct = "127.0.7.1", "127.0.8.1"
		d := startDaemonsFor(t, file, 1, "--rate-limits=api=2/1h")[0]
		proxy := startProxy(t, file, d, longTimeouts, proxyEdit{`# (.*) # CDN`, "$1"}, proxyEdit{`192\.0\.2\.0/24`, "127.0.7.0/24"})
		claims := 0
		visit := func(from, visitor string) func() *http.Response {
			return func() *http.Response {
				claims++ // a CDN appends to the visitor's own header
				return ask(t, from, proxy, "GET /", fmt.Sprintf("X-Forwarded-For: 203.0.113.%d, %s\r\nCF-Connecting-IP: %[2]s\r\n", claims, visitor))
			}
		}
		for _, visitor := range []string{"198.51.100.1", "198.51.100.2", "2001:db8::1"} {
			wantStatuses(t, visitor, visit(cdn, visitor), 200, 200, 429)
		}
		wantStatuses(t, "a direct client that names a visitor", visit(direct, "198.51.100.1"), 200, 200, 429)
		wantStatuses(t, "a direct client that names another", visit(direct, "198.51.100.9"), 429)
		wantStatuses(t, "the CDN's health check", func() *http.Response { return ask(t, cdn, proxy, "GET /", "") }, 200)
	})
}

// TestUndecidedBehindProxies checks the requests that a running daemon cannot decide. A full limiter fails open or closed
// like an outage, whereas a wrong name always fails closed.
func TestUndecidedBehindProxies(t *testing.T) {
	forEachProxy(t, func(t *testing.T, file string) {
		d := startDaemonsFor(t, file, 1, "--rate-limits=api=1/1h", "--max-tenants=1")[0]
		d.want("allowed", "allow", "api", "127.0.9.1")
		open := startProxy(t, file, d, longTimeouts)
		wantStatuses(t, "a known client", func() *http.Response { return ask(t, "127.0.9.1", open, "GET /", "") }, 429)
		post := func() *http.Response { return ask(t, "127.0.9.2", open, "POST /", "Content-Length: 5\r\n\r\nhello") }
		wantStatuses(t, "a new client", post, 200, 200)

		for edit, want := range map[proxyEdit]int{failClosed: 503, {`/allow/api/`, "/allow/misspelled/"}: 400} {
			if file == nginxFile {
				want = 500
			}
			resp := ask(t, "127.0.9.2", startProxy(t, file, d, longTimeouts, edit), "GET /", "")
			if resp.StatusCode != want {
				t.Fatalf("after the edit %q, the status is %d, want %d", edit, resp.StatusCode, want)
			}
			if body, _ := io.ReadAll(resp.Body); file != traefikFile && strings.Contains(string(body), " --") {
				t.Errorf("after the edit %q, a visitor gets advice about flags: %s", edit, body)
			}
		}
	})
}

// TestConnectionsBehindProxies checks that a proxy reuses its connections to the daemon, also after refusals.
func TestConnectionsBehindProxies(t *testing.T) {
	forEachProxy(t, func(t *testing.T, file string) {
		d := startLimiters(t, 1, "--rate-limits=api=50/1h")[0]
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		var accepted atomic.Int32
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				accepted.Add(1)
				go relayToSocket(conn, d.proxySocket())
			}
		}()

		// Failing closed leaves out Caddy's health checks, whose number depends on time.
		proxy := startProxy(t, file, d, longTimeouts, failClosed, proxyEdit{`unix\S+\.sock|127\.0\.0\.1:8100`, l.Addr().String()})
		for range 100 {
			ask(t, "127.0.10.1", proxy, "GET /", "")
		}
		if n := accepted.Load(); n < 1 || n > 8 {
			t.Errorf("100 sequential requests took %d connections, want 1 to 8", n)
		}
	})
}

// relayToSocket connects conn to a Unix socket, until the peer of conn closes it.
func relayToSocket(conn net.Conn, socket string) {
	defer conn.Close()
	target, err := net.Dial("unix", socket)
	if err != nil {
		return
	}
	defer target.Close()
	go io.Copy(conn, target)
	io.Copy(target, conn)
}
