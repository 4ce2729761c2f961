package lifecycletest

import (
	"fmt"
	"math"
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestExtremeTimers sets each timer, and then all timers, to very short and very long values. The nodes must
// connect, replicate an entry and keep their links, without busy-looping.
func TestExtremeTimers(t *testing.T) {
	shortrun.Skip(t, "runs many scenarios")
	timers := reflect.TypeFor[gossip.Timers]()
	names := []string{"all", "Interval"}
	for field := range timers.Fields() {
		names = append(names, field.Name)
	}
	for _, d := range []time.Duration{1, time.Millisecond, time.Hour, math.MaxInt64} {
		for _, name := range names {
			rest := 500 * time.Millisecond // short, because nodes may ping 1,000 times a second
			if d >= time.Hour {
				rest = 10 * time.Second
			}
			if d >= time.Hour && name == "all" {
				rest = 3 * time.Hour
			}
			t.Run(fmt.Sprint(name, "=", d), func(t *testing.T) {
				testTimers(t, rest, func(cfg *gossip.Config) {
					if name == "all" || name == "Interval" {
						cfg.Interval = d
					}
					for i := range timers.NumField() {
						if name == "all" || name == timers.Field(i).Name {
							reflect.ValueOf(&cfg.Timers).Elem().Field(i).SetInt(int64(d))
						}
					}
				})
			})
		}
	}
}

func testTimers(t *testing.T, rest time.Duration, set func(*gossip.Config)) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		net.SetLatency(0) // otherwise every dial would exceed the shortest Timers.Dial
		clk := new(countingClock)
		var nodes []*gossip.Gossip
		var first transport.Addr // the seed for all other nodes
		for id := range gossip.NodeID(4) {
			cfg := config(net, id+1)
			cfg.Clock, cfg.KeepSentinel = clk, id == 0
			if id == 0 {
				first = cfg.Transport.Addr()
			} else {
				cfg.Resolvers = []resolver.Resolver{resolver.Static(first)}
			}
			set(&cfg)
			nodes = append(nodes, start(t, cfg))
		}
		pass(min(rest, 2*time.Second))
		mustAdd(t, nodes[3], "k", "v")
		pass(rest)
		for _, g := range nodes {
			wantInfo(t, g, "k", "v")
			if s := g.Stats(); len(g.Status().Links) == 0 || s.Dials+s.Accepts > 10 {
				t.Errorf("node %d has %d links after %d dials of its own and %d of others, want stable links",
					g.GetNodeID(), len(g.Status().Links), s.Dials, s.Accepts)
			}
		}
	})
}

// countingClock detects a busy loop by panicking after too many calls to Now. A node calls Now in every step.
type countingClock struct{ looks atomic.Int64 }

func (c *countingClock) Now() time.Time {
	if c.looks.Add(1) > 2_000_000 { // pinging every millisecond needs about 400,000 calls
		panic("the nodes are busy-looping")
	}
	return time.Now()
}

func (c *countingClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	return clock.System().AfterFunc(d, f)
}
