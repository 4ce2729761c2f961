package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/proxyapi"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/storage"
)

const proxyRequest = "GET /v1/allow/api/User HTTP/1.1\r\nUser: ann\r\n"

// connectAsProxy opens a connection to the listener for proxies.
func (d *daemon) connectAsProxy() net.Conn {
	client, server := net.Pipe()
	d.Proxies.(*daemon).conns <- server
	return client
}

// TestUnfinishedProxyRequests checks that only a few connections hold large headers, and that they delay no small request.
func TestUnfinishedProxyRequests(t *testing.T) {
	large := proxyRequest + strings.Repeat("A: b\r\n", 2000)
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", withLimiter)
		var held atomic.Int32
		for range 100 {
			conn := d.connectAsProxy()
			go func() {
				if _, err := io.WriteString(conn, large); err == nil {
					held.Add(1)
				}
			}()
		}
		settle()
		if n := held.Load(); n == 0 || n > 16 {
			t.Errorf("the daemon has read the large headers of %d connections, want 1 to 16", n)
		}
		if got := d.askAsProxy(proxyRequest + "\r\n"); len(got) != 1 || got[0].StatusCode != 200 {
			t.Errorf("a small request gets %v, want status 200", got)
		}

		time.Sleep(2 * time.Minute)
		if got := d.askAsProxy(strings.Repeat(large+"\r\n", 20)); len(got) != 20 {
			t.Errorf("once the unfinished requests have timed out, 20 large ones get %d responses", len(got))
		}
	})
}

func TestProxyRequestsInPieces(t *testing.T) {
	const last = "GET /v1/allow/api/User HTTP/1.1\nUser: ann\nConnection: close\n\n"
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", withLimiter)
		conn := d.connectAsProxy()
		go func() {
			for _, b := range []byte(proxyRequest + "\r\n" + last) {
				conn.Write([]byte{b})
			}
		}()
		if got, _ := io.ReadAll(conn); strings.Count(string(got), "HTTP/1.1 200 OK") != 2 {
			t.Errorf("two requests that arrive byte by byte get %q, want status 200 twice", got)
		}
	})
}

func TestStopWithAllProxyConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", withLimiter)
		texts := []string{proxyRequest, proxyRequest + "\r\n", proxyRequest + "A: " + strings.Repeat("b", 5000)}
		for i := range DefaultProxyConnections {
			go io.WriteString(d.connectAsProxy(), texts[i%3])
		}
		settle()

		began := time.Now()
		d.stop()
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("stopping takes %v of simulated time, want no wait for the connections", took)
		}
	})
}

// TestPanicInDecision expects a status, because a proxy may admit the request if the connection closes without one.
func TestPanicInDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &daemon{Server: new(Server)}
		withLimiter(d.Server)
		ctx, cancel := context.WithCancel(t.Context())
		var serving sync.WaitGroup
		defer serving.Wait()
		defer cancel()
		serving.Go(func() {
			proxyapi.Serve(ctx, d.Proxies, 1, func(http.Header, *http.Request) (int, string) { panic("a bug") })
		})

		if got := d.askAsProxy(strings.Repeat(proxyRequest+"\r\n", 2)); len(got) != 2 || got[1].StatusCode != 500 {
			t.Errorf("responses %v, want status 500 twice", got)
		}
	})
}

// A slowStore takes 10 ms for each read.
type slowStore struct{ storage.Store }

func (s slowStore) Get(ctx context.Context, key string) ([]byte, error) {
	time.Sleep(10 * time.Millisecond)
	return s.Store.Get(ctx, key)
}

// TestFirstDecisionHasStoredLimit asks a daemon that is still reading its store.
func TestFirstDecisionHasStoredLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := slowStore{new(storage.Memory)}
		configure := func(s *Server) {
			withLimiter(s)
			s.Config.Store, s.Config.KeepInfos = store, []string{"limit:"}
		}
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", configure)
		d.want("PUT /v1/info?key=limit:api:ann", "3/1h", 200, "")
		d.stop()

		first := make(chan []*http.Response, 1)
		startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) {
			configure(s)
			go func() { first <- (&daemon{Server: s}).askAsProxy(proxyRequest + "\r\n") }()
		})
		if got := <-first; len(got) != 1 || got[0].Header.Get("X-RateLimit-Limit") != "3" {
			t.Errorf("the first responses are %v, want one with the stored limit of 3", got)
		}
	})
}
