package grpcresolver_test

import (
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/grpcresolver"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// A listConn is a gRPC channel that remembers the latest addresses.
type listConn struct {
	resolver.ClientConn

	mu    sync.Mutex
	addrs []string
}

func (c *listConn) UpdateState(state resolver.State) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addrs = nil
	for _, a := range state.Addresses {
		c.addrs = append(c.addrs, a.Addr)
	}
	return nil
}

func (*listConn) ReportError(error) {}

func (c *listConn) expect(t *testing.T, want ...string) {
	t.Helper()
	time.Sleep(time.Second)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Equal(c.addrs, want) {
		t.Fatalf("the resolver lists %q, want %q", c.addrs, want)
	}
}

// A slowWatchClock can hold up the consumer of WatchBatches, which reads the clock for each event.
type slowWatchClock struct {
	clock.Clock
	release atomic.Pointer[chan struct{}]
}

func (c *slowWatchClock) Now() time.Time {
	if release := c.release.Load(); release != nil && strings.Contains(string(debug.Stack()), "WatchBatches") {
		<-*release
	}
	return c.Clock.Now()
}

// The resolver reads a backend that has gone again before its watch of the deletions has taken the addition. The backend must
// not count as lost, or it would stay listed as the last one.
func TestBriefBackendIsRemoved(t *testing.T) {
	for _, how := range []string{"entry is deleted", "node leaves"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := gossiptest.NewNetwork(nil, nil)
				clk := &slowWatchClock{Clock: clock.System()}
				client := gossiptest.StartNode(t, network, grapevine.Config{Configure: func(cfg *gossip.Config) { cfg.Clock = clk }})
				key := gossip.NewKey("api", gossip.JSON[string](), nil)
				conn := new(listConn)
				r, err := grpcresolver.New(client.Gossip, key, identity).Build(resolver.Target{}, conn, resolver.BuildOptions{})
				nodetest.Must(t, err)
				defer r.Close()
				conn.expect(t)

				release := make(chan struct{})
				clk.release.Store(&release)
				resume := sync.OnceFunc(func() { close(release) })
				defer resume()
				nodetest.Must(t, key.For("omitted").Put(t.Context(), client, "", nil)) // the watch stops at this event
				conn.expect(t)

				server := gossiptest.StartNode(t, network, grapevine.Config{})
				nodetest.Must(t, key.For("brief").Put(t.Context(), server, "brief:1", nil))
				conn.expect(t, "brief:1")
				if how == "node leaves" {
					nodetest.Must(t, server.Shutdown(t.Context()))
				} else {
					nodetest.Must(t, key.For("brief").Remove(t.Context(), server, nil))
				}
				time.Sleep(time.Second)
				resume()
				conn.expect(t)
			})
		})
	}
}
