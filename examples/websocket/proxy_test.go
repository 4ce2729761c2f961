package websocket_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync/atomic"
	"testing"

	"example.com/websocket"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

const token = "Bearer example"

// serve starts an HTTPS server that rejects requests without the token.
func serve(t *testing.T) (server *httptest.Server, mux *http.ServeMux) {
	mux = http.NewServeMux()
	server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != token {
			http.Error(w, "no token", http.StatusUnauthorized)
			return
		}
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server, mux
}

// TestThreeNodes runs three nodes on one HTTPS server. The third node dials through a proxy.
func TestThreeNodes(t *testing.T) {
	server, mux := serve(t)
	address := server.Listener.Addr().String()
	proxy, tunnels := startProxy(t, address)
	first, err := transport.ParseAddr("wss://" + address + "/1")
	if err != nil {
		t.Fatal(err)
	}

	var nodes []*gossip.Gossip
	for id := 1; id <= 3; id++ {
		client := server.Client()
		if id == 3 {
			behind := client.Transport.(*http.Transport).Clone()
			behind.Proxy = http.ProxyURL(proxy)
			client = &http.Client{Transport: behind}
		}
		path := fmt.Sprint("/", id)
		tr := open(t, "wss://"+address+path, &websocket.Options{
			Client: client,
			Header: http.Header{"Authorization": {token}},
		})
		mux.Handle(path, tr)
		g, err := gossip.New(gossip.Config{
			ClusterID: "test",
			NodeID:    gossip.NodeID(id),
			Transport: tr,
			Resolvers: []resolver.Resolver{resolver.Static(first)},
		})
		if err != nil {
			t.Fatal(err)
		}
		stop := g.Start(t.Context())
		t.Cleanup(func() {
			if err := stop(); err != nil {
				t.Errorf("node %d: %v", id, err)
			}
		})
		if err := g.AddInfo(fmt.Sprint("from ", id), []byte("hello"), 0); err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, g)
	}
	for i, g := range nodes {
		for from := 1; from <= 3; from++ {
			if _, err := g.WaitFor(t.Context(), fmt.Sprint("from ", from), nil); err != nil {
				t.Errorf("node %d waits for node %d: %v", i+1, from, err)
			}
		}
	}
	if tunnels.Load() == 0 {
		t.Error("node 3 reached the others, but not through the proxy")
	}
}

// startProxy starts a forward proxy that accepts CONNECT requests for one address. It returns the proxy's URL and a
// counter of the tunnels that it has opened.
func startProxy(t *testing.T, allowed string) (*url.URL, *atomic.Int64) {
	tunnels := new(atomic.Int64)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Host != allowed {
			http.Error(w, "only CONNECT to "+allowed, http.StatusForbidden)
			return
		}
		to, err := net.Dial("tcp", allowed)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer to.Close()
		from, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer from.Close()
		tunnels.Add(1)
		io.WriteString(from, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			io.Copy(to, from)
			to.Close()
		}()
		io.Copy(from, to)
	}))
	t.Cleanup(proxy.Close)
	proxyURL, err := url.Parse(proxy.URL)
	if err != nil {
		t.Fatal(err)
	}
	return proxyURL, tunnels
}

// TestUnauthorized checks that a rejected dial wraps ErrUnauthorized, so that the node logs it as a warning.
func TestUnauthorized(t *testing.T) {
	server, _ := serve(t)
	address := server.Listener.Addr().String()
	tr := open(t, "wss://"+address+"/1", &websocket.Options{Client: server.Client()})
	_, err := tr.Dial(t.Context(), transport.MakeAddr("wss", "//"+address+"/2"))
	if !errors.Is(err, transport.ErrUnauthorized) {
		t.Errorf("Dial without the token: %v, want ErrUnauthorized", err)
	}
}

func TestHeaderNeedsTLS(t *testing.T) {
	plain := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("a node that uses TLS has sent %q without it", r.Header.Get("Authorization"))
	}))
	defer plain.Close()
	tr := open(t, "wss://localhost/1", &websocket.Options{Header: http.Header{"Authorization": {token}}})
	if _, err := tr.Dial(t.Context(), transport.MakeAddr("ws", "//"+plain.Listener.Addr().String())); err == nil {
		t.Error("a node that uses TLS dialed a peer without TLS")
	}
}
