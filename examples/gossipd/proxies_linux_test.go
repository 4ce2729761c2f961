package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// TestLimitsBehindProxies runs each configuration on three proxies that each ask their own daemon.
func TestLimitsBehindProxies(t *testing.T) {
	forEachProxy(t, func(t *testing.T, file string) {
		daemons := startDaemonsFor(t, file, 3, "--rate-limits=api=50/1h")
		var proxies []string
		for _, d := range daemons {
			proxies = append(proxies, startProxy(t, file, d, longTimeouts))
		}
		checkPaced(t, proxies)
		checkBursts(t, proxies)
		checkForgery(t, daemons[0], proxies[0])
		checkOutages(t, file, daemons[0])
	})
}

// checkPaced sends twice the limit to the proxies in turn, at ten requests a second.
func checkPaced(t *testing.T, proxies []string) {
	admitted := 0
	for i := range 100 {
		switch status := ask(t, "127.0.1.1", proxies[i%3], "GET /", "").StatusCode; status {
		case http.StatusOK:
			admitted++
		case http.StatusTooManyRequests:
		default:
			t.Fatalf("request %d has status %d, want 200 or 429", i, status)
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
		{"GET /", "X-Large: " + strings.Repeat("x", 900<<10) + "\r\n"},
		{"GET /" + strings.Repeat("x", 900<<10), ""},
		{"HEAD /", ""},
		{"POST /", "Content-Length: 5\r\n\r\nhello"},
		{"POST /", "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n"},
		{"GET x:http://host/v1/allow/api/X-User", "X-User: x\r\n"},
		{"GET x:y:/v1/allow/api/X-User", "X-User: y\r\n"},
	} {
		if status := ask(t, client, proxy, c.request, c.headers).StatusCode; status/100 != 4 {
			t.Errorf("%.80s with %.80q has status %d, want a refusal", c.request, c.headers, status)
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
