package websocket_test

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"example.com/websocket"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/transport"
)

func TestContract(t *testing.T) {
	for _, tt := range []struct {
		scheme string
		serve  func(http.Handler) *httptest.Server
		links  int
		soak   time.Duration // wss has every timeout that ws has
	}{
		{scheme: "ws", serve: httptest.NewServer, links: 200, soak: -1},
		{scheme: "wss", serve: httptest.NewTLSServer, links: 50, soak: 12 * time.Second},
	} {
		t.Run(tt.scheme, func(t *testing.T) {
			mux := http.NewServeMux()
			server := tt.serve(mux) // All nodes share this server, each at its own path.
			defer server.Close()
			silent, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer silent.Close()
			if testing.Short() {
				tt.links = 10
			}
			nodes := 0
			conformance.TestTransport(t, conformance.TransportHarness{
				New: func(t *testing.T, n int) (ts []transport.Transport) {
					// An http.Transport completes a canceled dial, and keeps the connection for a later request. If the cases shared
					// a pool, that request's own connection would stay idle, and count as a leak of the later case.
					pool := server.Client().Transport.(*http.Transport).Clone()
					t.Cleanup(pool.CloseIdleConnections)
					client := &http.Client{Transport: pool}
					for range n {
						nodes++
						path := fmt.Sprint("/gossip/", nodes)
						tr := open(t, tt.scheme+"://"+server.Listener.Addr().String()+path, &websocket.Options{Client: client})
						mux.Handle(path, tr)
						ts = append(ts, tr)
					}
					return ts
				},
				MaxFrame: 4 << 20,
				Silent:   transport.MakeAddr(tt.scheme, "//"+silent.Addr().String()),
				Links:    tt.links,
				Soak:     tt.soak,
			})
		})
	}
}

// open returns a transport without keys, which is closed when the test ends.
func open(t *testing.T, url string, opts *websocket.Options) *websocket.Transport {
	t.Helper()
	opts.AllowPlaintext = true
	tr, err := websocket.New(url, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tr.Close() })
	return tr
}

func TestNewRefuses(t *testing.T) {
	for _, url := range []string{"", "wss:", "wss:///gossip", "https://host/gossip", "host:80", "ws://%zz", "ws://ann:secret@host"} {
		if _, err := websocket.New(url, nil); err == nil || !strings.Contains(err.Error(), "not a URL") || strings.Contains(err.Error(), "secret") {
			t.Errorf("New(%q): %v, want an error about the URL that does not quote it", url, err)
		}
	}
}

func TestNewNeedsKeys(t *testing.T) {
	if _, err := websocket.New("wss://host/gossip", nil); !errors.Is(err, gossip.ErrConfig) {
		t.Errorf("New without options = %v, want ErrConfig", err)
	}
}
