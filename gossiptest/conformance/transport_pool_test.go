package conformance_test

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// pooling returns a transport that takes its links to an address from n connections, which it opens at the first Dial and
// never checks. Afterward it opens new connections.
func pooling(t transport.Transport, n int) transport.Transport {
	var once sync.Once
	pool := make(chan transport.Link, n)
	return &gossipfake.Transport{Base: t, DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
		once.Do(func() {
			for range n {
				if l, err := t.Dial(ctx, to); err == nil {
					pool <- l
				}
			}
		})
		if len(pool) == 0 {
			return t.Dial(ctx, to)
		}
		return <-pool, nil
	}}
}

func TestFrozenConnections(t *testing.T) {
	if testing.Short() || runtime.GOOS != "linux" {
		t.Skip("waits for timeouts on real sockets, on Linux")
	}
	for _, size := range []int{2, 30} { // Each dead connection costs one dial of three seconds.
		advice, err := conformance.SlowNetworkAdvice(t, conformance.TransportHarness{New: func(t *testing.T, n int) (ts []transport.Transport) {
			for range n {
				tr, err := streamtransport.Listen("127.0.0.1:0", nil)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { tr.Close() })
				ts = append(ts, pooling(tr, size))
			}
			return ts
		}})
		if want := size == 30; err != nil || (advice != "") != want {
			t.Errorf("for a pool of %d, the case returned %q, %v, want no error, and advice: %t", size, advice, err, want)
		} else if want {
			wantRule(t, errors.New(advice), "A transport that keeps a connection", "../../transport/transport.go")
		}
	}
}
