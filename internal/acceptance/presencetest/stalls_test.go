package presencetest

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

// An outage is a pair of nodes, of which the writer has many users and is about to fail.
type outage struct {
	tb               testing.TB
	net              *gossiptest.Network
	survivor, writer *gossip.Gossip
	addrs            [2]transport.Addr
}

// newOutage returns once the survivor, whose clock is clk, lists the given number of users.
func newOutage(tb testing.TB, net *gossiptest.Network, clk clock.Clock, users int) *outage {
	a, b := nodetest.ConfigWithResolver(net, 1), nodetest.ConfigWithResolver(net, 2)
	a.Clock = clk
	o := &outage{tb, net, nodetest.Start(tb, a), nodetest.Start(tb, b), [2]transport.Addr{a.Transport.Addr(), b.Transport.Addr()}}
	for i := range users {
		_, err := o.writer.Announce(tb.Context(), fmt.Sprintf("online:user-%08d", i), []byte("web-1"))
		nodetest.Must(tb, err)
	}
	_, err := o.survivor.WaitFor(tb.Context(), fmt.Sprintf("online:user-%08d", users-1), nil)
	nodetest.Must(tb, err)
	return o
}

// endings are the ways in which the writer's users go away. The partition stands for a crash.
var endings = map[string]func(*outage){
	"failure": func(o *outage) { o.net.Partition(o.addrs[:1], o.addrs[1:]) },
	"restart": func(o *outage) {
		cfg := nodetest.ConfigWithResolver(o.net, 3)
		cfg.NodeID = 2
		o.net.Partition([]transport.Addr{o.addrs[0], cfg.Transport.Addr()}, o.addrs[1:])
		time.Sleep(4 * time.Second) // until the survivor has closed its link
		nodetest.Start(o.tb, cfg)
	},
	"forget": func(o *outage) {
		o.net.Partition(o.addrs[:1], o.addrs[1:])
		view, err := members.New(o.survivor, nil)
		nodetest.Must(o.tb, err)
		nodetest.Must(o.tb, view.Forget(2))
	},
}

// A samplingClock calls a function whenever it is read, except from within that function.
type samplingClock struct {
	clock.Clock
	sample atomic.Pointer[func()]
}

func (c *samplingClock) Now() time.Time {
	if f := c.sample.Swap(nil); f != nil {
		(*f)()
		c.sample.Store(f)
	}
	return c.Clock.Now()
}

// TestUsersVanishInBatches counts the entries that expire between two readings of the clock. The loop reads the clock for each
// message, so that is an upper bound on the work of one step.
func TestUsersVanishInBatches(t *testing.T) {
	const users, most = 5000, 1024
	for name, end := range endings {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRows(t, "failure")
			nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
				clk := &samplingClock{Clock: clock.System()}
				o := newOutage(t, net, clk, users)
				var expired, largest atomic.Uint64
				sample := func() {
					n := o.survivor.Stats().InfosExpired
					largest.Store(max(largest.Load(), n-expired.Swap(n)))
				}
				clk.sample.Store(&sample)
				end(o)
				nodetest.Pass(2 * detection)
				if expired.Load() < users || largest.Load() > most {
					t.Errorf("%d entries have expired, up to %d in one step, want %d and at most %d", expired.Load(), largest.Load(), users, most)
				}
			})
		})
	}
}

// BenchmarkFailedAnnouncer reports the longest time for which a survivor's loop leaves a call unanswered after a node with
// 100,000 users has failed.
func BenchmarkFailedAnnouncer(b *testing.B) {
	for _, name := range []string{"failure", "restart", "forget"} {
		b.Run(name, func(b *testing.B) {
			var longest time.Duration
			for b.Loop() {
				o := newOutage(b, gossiptest.NewNetwork(clock.System(), nil), clock.System(), 100_000)
				endings[name](o)
				for end := time.Now().Add(12 * time.Second); time.Now().Before(end); time.Sleep(time.Millisecond) {
					began := time.Now()
					nodetest.Must(b, o.survivor.Sync(b.Context()))
					longest = max(longest, time.Since(began))
				}
				if n := nodetest.CountInfos(o.survivor, "online:"); n > 0 {
					b.Fatalf("the survivor lists %d users", n)
				}
			}
			b.ReportMetric(longest.Seconds()*1e3, "stall-ms")
			b.ReportMetric(0, "ns/op")
		})
	}
}
