package calls_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/transport"
)

// A crowd is a node and many members that the test plays by hand, which is far cheaper than running them. Their IDs
// start at 100.
type crowd struct {
	*calls.Endpoint
	size          int
	work          time.Duration // how long a handler takes
	darkBelow     atomic.Uint64 // the members with lower IDs send nothing
	freezes       bool          // whether a member sends nothing while its handler runs
	running, peak atomic.Int64  // handlers
}

func (c *crowd) Members() (all []members.Member) {
	for i := range c.size {
		all = append(all, members.Member{NodeID: gossip.NodeID(100 + i)})
	}
	return all
}

func (c *crowd) start(t *testing.T) {
	network, n, _ := pair(t)
	c.Endpoint = calls.For(n.Gossip)
	for _, m := range c.Members() {
		fake := network.Listen(fmt.Sprint("member-", m.NodeID))
		t.Cleanup(func() { fake.Close() })
		must(t, n.AddInfoProto(gossip.MakeNodeIDKey(m.NodeID), &gossip.NodeDescriptor{
			NodeId: uint64(m.NodeID), Capabilities: hello().Capabilities,
			Address: &gossippb.UnresolvedAddr{Network: fake.Addr().Network(), Address: fake.Addr().String()}}, 0))
		go func() {
			for l, err := fake.Accept(); err == nil; l, err = fake.Accept() {
				go c.serve(t, l, uint64(m.NodeID))
			}
		}()
	}
	synctest.Wait()
}

func (c *crowd) serve(t *testing.T, l transport.Link, id uint64) {
	defer l.Close()
	for r := recv(t, l); r != nil; r = recv(t, l) {
		switch {
		case id < c.darkBelow.Load():
		case r.Hello.GetReason() == gossippb.Reason_FOR_CALLS:
			h := hello()
			h.Verdict = gossippb.Verdict_ADMITTED
			send(t, l, &gossippb.Response{NodeId: id, Hello: h})
		case r.Call == nil:
			return
		case r.Call.Ping != 0:
			send(t, l, &gossippb.Response{Call: &gossippb.Call{Pong: r.Call.Ping}})
		case r.Call.Kind == gossippb.CallKind_CALL_REQUEST && c.freezes:
			c.handle(t, l, r.Call.Id)
		case r.Call.Kind == gossippb.CallKind_CALL_REQUEST:
			go c.handle(t, l, r.Call.Id)
		}
	}
}

func (c *crowd) handle(t *testing.T, l transport.Link, id uint64) {
	for n := c.running.Add(1); ; {
		if peak := c.peak.Load(); n <= peak || c.peak.CompareAndSwap(peak, n) {
			break
		}
	}
	time.Sleep(c.work)
	c.running.Add(-1)
	send(t, l, &gossippb.Response{Call: &gossippb.Call{Id: id, Kind: gossippb.CallKind_CALL_OK}})
}

// The dark members come first, and outnumber the query's places.
func TestQueryPassesSilentMembers(t *testing.T) {
	for _, tt := range []struct{ size, concurrency, places int }{{size: 140, places: 64}, {40, 4, 4}} {
		for _, isConnected := range []bool{false, true} {
			t.Run(fmt.Sprintf("concurrency=%d/connected=%t", tt.concurrency, isConnected), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := &crowd{size: tt.size, work: 10 * time.Millisecond}
					c.start(t)
					method, opts := sized("m", 0), &calls.QueryOptions{Concurrency: tt.concurrency}
					if isConnected {
						must(t, method.Query(t.Context(), c, nil, opts).Wait())
					}
					c.darkBelow.Store(uint64(100 + tt.size/2))
					ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
					defer cancel()
					q, answers := method.Query(ctx, c, nil, opts), 0
					for range q.Answers() {
						answers++
					}
					if peak := c.peak.Load(); answers != tt.size/2 || peak != int64(tt.places) {
						t.Errorf("%d members answered, %d at a time; want %d and %d", answers, peak, tt.size/2, tt.places)
					}
					for _, m := range q.Wait().(*calls.QueryError).Missing {
						wasSent := isConnected && tt.concurrency == 0 && m.NodeID < 100+64
						wantError(t, m, context.DeadlineExceeded, wasSent)
					}
				})
			})
		}
	}
}

func TestRunningHandlersKeepTheirPlaces(t *testing.T) {
	for _, tt := range []struct {
		name                               string
		size, concurrency, maxSize, places int
		freezes                            bool
	}{
		{name: "slow handlers", size: 70, places: 64},
		{name: "frozen members and Concurrency", size: 5, concurrency: 1, places: 1, freezes: true},
		{name: "frozen members and MaxSize", size: 70, maxSize: 1 << 20, places: 64, freezes: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &crowd{size: tt.size, work: 2 * time.Second, freezes: tt.freezes}
				c.start(t)
				must(t, sized("m", tt.maxSize).Query(t.Context(), c, nil, &calls.QueryOptions{Concurrency: tt.concurrency}).Wait())
				if got := c.peak.Load(); got != int64(tt.places) {
					t.Errorf("%d handlers ran concurrently, want %d", got, tt.places)
				}
			})
		})
	}
}
