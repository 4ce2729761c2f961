package events_test

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
)

// newNode returns a node on a plain network, which handles thousands of calls much faster than a simulation.
func newNode(tb testing.TB, network *gossiptest.Network, id int) *gossip.Gossip {
	g, err := gossip.New(gossip.Config{ClusterID: "topics", NodeID: gossip.NodeID(id), Transport: network.Listen(""),
		Resolvers: []resolver.Resolver{network.Resolver()}})
	if err != nil {
		tb.Fatal(err)
	}
	return g
}

// start runs g until the test ends or stop is called, and waits until g has caught up.
func start(tb testing.TB, g *gossip.Gossip) (stop func() error) {
	stop = g.Start(context.Background())
	tb.Cleanup(func() { _ = stop() })
	if err := hook.Of(g).WaitCaughtUp(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	return stop
}

func startNodes(tb testing.TB, n int) (nodes []*gossip.Gossip) {
	network := gossiptest.NewNetwork(clock.System(), nil)
	for i := range n {
		nodes = append(nodes, newNode(tb, network, i+1))
		start(tb, nodes[i])
	}
	return nodes
}

// listen subscribes to n rooms. The events of each must be the numbers from 0 on. The result counts them.
func listen(tb testing.TB, g *gossip.Gossip, n int) *atomic.Int64 {
	var received atomic.Int64
	for room := range n {
		all, err := events.For(g).Subscribe(tb.Context(), fmt.Sprint("room/", room), nil)
		if err != nil {
			tb.Fatal(err)
		}
		go func() {
			next := 0
			for e := range all {
				if got, err := e.Value(); string(got) != strconv.Itoa(next) {
					tb.Errorf("event %d of room %d is %q, %v", next, room, got, err)
					return
				}
				next++
				received.Add(1)
			}
		}()
	}
	return &received
}

// Two nodes subscribe to all topics, and one of them publishes 2,000 events a second on the topics in turn.
func TestManyTopicsLoseNothing(t *testing.T) {
	for _, tc := range []struct{ topics, seconds int }{{1000, 1}, {5000, 5}} {
		t.Run(fmt.Sprintf("topics=%d,seconds=%d", tc.topics, tc.seconds), func(t *testing.T) {
			if tc.seconds > 1 {
				shortrun.Skip(t, "large workload")
			}
			synctest.Test(t, func(t *testing.T) {
				nodes, total := startNodes(t, 2), 2000*tc.seconds
				own, other := listen(t, nodes[0], tc.topics), listen(t, nodes[1], tc.topics)
				for i := range total {
					payload := fmt.Append(nil, i/tc.topics)
					nodetest.Must(t, events.For(nodes[0]).Publish(t.Context(), fmt.Sprint("room/", i%tc.topics), payload, nil))
					if i%20 == 19 {
						time.Sleep(10 * time.Millisecond)
					}
				}
				time.Sleep(time.Second)
				nodetest.Must(t, nodes[0].Shutdown(t.Context()))
				time.Sleep(5 * time.Second) // a stream that has not ended would yield a gap
				if own.Load() != int64(total) || other.Load() != int64(total) {
					t.Errorf("the nodes received %d and %d of %d events", own.Load(), other.Load(), total)
				}
			})
		})
	}
}

// A stepMeter observes the work that a Bus does on the event loop.
type stepMeter struct {
	hook.Entries
	lookups, mostLookups, writes atomic.Int64
	raise                        atomic.Uint64 // added to the incarnation that the Bus sees
}

func (m *stepMeter) Lookup(key string) (string, time.Duration, bool) {
	m.lookups.Add(1)
	return m.Entries.Lookup(key)
}

// meterSteps attaches a stepMeter to g, which must not be running.
func meterSteps(g *gossip.Gossip) *stepMeter {
	events.For(g)
	node := hook.Of(g)
	return hook.Attach(node, func(c *hook.Callbacks) *stepMeter {
		m, maintain := &stepMeter{Entries: node.Entries}, c.Maintain
		node.Entries = m
		c.Maintain = func(t hook.Turn) {
			before, write := m.lookups.Load(), t.Write
			t.Incarnation += m.raise.Load()
			t.Write = func(e hook.Entry) { m.writes.Add(1); write(e) }
			maintain(t)
			m.mostLookups.Store(max(m.mostLookups.Load(), m.lookups.Load()-before))
		}
		return m
	})
}

// Whatever makes the heads of all topics due, each is written once, and no step of the loop visits them all.
func TestStepsDoNotGrowWithTopics(t *testing.T) {
	const topics, limit = 600, 300 // a visit takes two lookups
	for _, ending := range []string{"idle", "Shutdown", "Leave", "cancel"} {
		t.Run(ending, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newNode(t, gossiptest.NewNetwork(clock.System(), nil), 1)
				m, stop := meterSteps(g), start(t, g)
				phase := func(name string, wait time.Duration, want int64) {
					t.Helper()
					time.Sleep(wait)
					if most, writes := m.mostLookups.Swap(0), m.writes.Swap(0); most > limit || writes != want {
						t.Errorf("%s: %d lookups in one step and %d heads, want at most %d and exactly %d", name, most, writes, limit, want)
					}
				}
				publish := func() {
					for i := range topics {
						nodetest.Must(t, events.For(g).Publish(t.Context(), fmt.Sprint(i), nil, &events.Options{Retention: 10 * time.Second}))
					}
				}
				publish()
				phase("first events", time.Second, 0)
				switch ending {
				case "idle":
					phase("expiry", 10*time.Second, topics)
					time.Sleep(15 * time.Second)
					publish()
					phase("regular update", 5*time.Second, topics)
					m.raise.Store(1)
					hook.Of(g).Wake()
					phase("new incarnation", time.Millisecond, topics)
					phase("refresh", 6*time.Minute, topics)
					phase("further refreshes and the end", 26*time.Minute, 5*topics)
					return
				case "Shutdown":
					nodetest.Must(t, g.Shutdown(t.Context()))
				case "Leave":
					_, err := g.Leave(t.Context())
					nodetest.Must(t, err)
				case "cancel":
					nodetest.Must(t, stop())
				}
				phase(ending, time.Minute, topics)
			})
		})
	}
}

func TestIdleSubscriptionsRarelyPoll(t *testing.T) {
	const rooms = 100
	synctest.Test(t, func(t *testing.T) {
		g := newNode(t, gossiptest.NewNetwork(clock.System(), nil), 1)
		m := meterSteps(g)
		start(t, g)
		listen(t, g, rooms)
		for room := range rooms {
			nodetest.Must(t, events.For(g).Publish(t.Context(), fmt.Sprint("room/", room), []byte("0"), nil))
		}
		time.Sleep(40 * time.Second)
		m.lookups.Store(0)
		time.Sleep(time.Minute)
		if n := m.lookups.Load(); n > 10*rooms { // two visits of the sender take four, and each poll takes one
			t.Errorf("an idle room takes %d lookups a minute, want at most 10", n/rooms)
		}
	})
}

// Whenever a sender crashes, a subscriber that has long been idle hears of it within two polls of its node.
func TestIdleSubscriptionNoticesACrash(t *testing.T) {
	for _, idle := range []time.Duration{41 * time.Second, 51 * time.Second} {
		gossiptest.Bubble(t, func(s *gossiptest.Sim) {
			c := newCluster(s, 3, nil)
			r, id := subscribe(s, c.App(1), nil).read(0), c.App(0).GetNodeID()
			publish(s, c.App(0), numbers(nil), 1, 1)
			s.RunFor(idle)
			c.Crash(0)
			for i := 0; i < 600 && hook.Of(c.App(1)).Incarnation(uint64(id)) != 0; i++ {
				s.RunFor(100 * time.Millisecond)
			}
			s.RunFor(4500 * time.Millisecond)
			r.want("1", "sender lost 0")
		})
	}
}

func TestSubscriptionsEndInAnyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bus := events.For(startNodes(t, 1)[0])
		var cancels [5]func()
		var received [5]atomic.Int64
		for i := range cancels {
			ctx, cancel := context.WithCancel(t.Context())
			all, err := bus.Subscribe(ctx, "room", nil)
			nodetest.Must(t, err)
			cancels[i] = cancel
			go all(func(events.Event[[]byte]) bool { received[i].Add(1); return true })
		}
		for n, i := range []int{1, 4, 0, 2, 3} {
			nodetest.Must(t, bus.Publish(t.Context(), "room", nil, nil))
			synctest.Wait()
			cancels[i]()
			synctest.Wait()
			if got, left := received[i].Load(), bus.Stats().Subscriptions; got != int64(n+1) || left != 4-n {
				t.Errorf("subscription %d received %d events and left %d others, want %d and %d", i, got, left, n+1, 4-n)
			}
		}
	})
}

// BenchmarkPublish publishes on the topics in turn. The time includes the work of the node's event loop.
func BenchmarkPublish(b *testing.B) {
	for _, topics := range []int{100, 1000, 5000} {
		b.Run(fmt.Sprint("topics=", topics), func(b *testing.B) {
			bus, payload := events.For(startNodes(b, 1)[0]), make([]byte, 100)
			opts := &events.Options{Capacity: events.MaxCapacity, Retention: 5 * time.Second}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if err := bus.Publish(b.Context(), "room/"+strconv.Itoa(i%topics), payload, opts); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
