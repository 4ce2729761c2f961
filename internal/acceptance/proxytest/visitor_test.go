package proxytest_test

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// secret is a part of both the key and the value of the service's entry.
const secret = "s3cr3t"

// startService starts a node with one entry, and returns the addresses of its two HTTP listeners. Both are on loopback.
func startService(t *testing.T) (public, private string) {
	node, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "shop", Listen: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)})
	nodetest.Must(t, err)
	t.Cleanup(func() { node.Close() })
	nodetest.Must(t, node.Put(t.Context(), "session:"+secret, []byte(secret), nil))
	serve := func(page *inspect.Options, ready http.Handler) string {
		mux := http.NewServeMux()
		mux.Handle("/debug/gossip/", inspect.Handler(node.Gossip, page))
		mux.Handle("/ready", ready)
		server := httptest.NewServer(mux)
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	return serve(nil, grapevine.ReadyHandler(node)), serve(&inspect.Options{Private: true}, grapevine.OperatorHandler(node))
}

// checkProxy checks that a proxy shows nothing of the public listener, and all of the private one, whose proxy would have to
// authenticate its users. The function start starts a proxy for the address back, and returns the address of the proxy.
func checkProxy(t *testing.T, start func(t *testing.T, back string) (front string)) {
	public, private := startService(t)
	visitors, operators := start(t, public), start(t, private)
	for _, c := range []struct {
		method, path      string
		visitor, operator int // the statuses
		showsEntry        bool
	}{
		{"GET", "/debug/gossip/", http.StatusOK, http.StatusOK, true},
		{"GET", "/debug/gossip/?q=session", http.StatusOK, http.StatusOK, true},
		{"GET", "/debug/gossip/state.json", http.StatusOK, http.StatusOK, false},
		{"GET", "/debug/gossip/infos.json", http.StatusForbidden, http.StatusOK, true},
		{"GET", "/debug/gossip/info.json?key=session:" + secret, http.StatusForbidden, http.StatusOK, true},
		{"GET", "/ready", http.StatusOK, http.StatusOK, false},
		{"POST", "/ready?bootstrap", http.StatusForbidden, http.StatusAccepted, false},
	} {
		for _, host := range []string{"shop.example", "localhost", "127.0.0.1"} {
			if status, body := send(t, c.method, visitors, host, c.path); status != c.visitor || strings.Contains(body, secret) {
				t.Errorf("a visitor's %s %s for %s: status %d, shows the entry: %t, want %d and false",
					c.method, c.path, host, status, strings.Contains(body, secret), c.visitor)
			}
		}
		if status, body := send(t, c.method, operators, "localhost", c.path); status != c.operator || strings.Contains(body, secret) != c.showsEntry {
			t.Errorf("an operator's %s %s: status %d, shows the entry: %t, want %d and %t",
				c.method, c.path, status, strings.Contains(body, secret), c.operator, c.showsEntry)
		}
	}
}

// send sends a request with the given Host header to addr, and returns the status and the body of the response.
func send(t *testing.T, method, addr, host, path string) (status int, body string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+addr+path, nil)
	nodetest.Must(t, err)
	r.Host, r.Close = host, true
	resp, err := (&http.Client{Timeout: time.Minute}).Do(r)
	nodetest.Must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	nodetest.Must(t, err)
	return resp.StatusCode, string(text)
}

// With SetURL alone, the standard library's proxy leaves no trace in a request.
func TestVisitorBehindReverseProxy(t *testing.T) {
	checkProxy(t, func(t *testing.T, back string) string {
		proxy := httptest.NewServer(&httputil.ReverseProxy{
			Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: back}) },
		})
		t.Cleanup(proxy.Close)
		return proxy.Listener.Addr().String()
	})
}
