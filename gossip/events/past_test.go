package events_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A churn is a way in which senders come and go.
type churn struct{ isOneNode, crashes bool }

func (c churn) String() string { return fmt.Sprintf("oneNode=%t,crashes=%t", c.isOneNode, c.crashes) }

func churns() []churn { return []churn{{true, false}, {true, true}, {false, false}, {false, true}} }

// A pastNode is a lone node that holds the entries of departed senders. It counts what package events reads from it.
type pastNode struct {
	hook.Host
	hook.Entries

	tb     testing.TB
	g      *gossip.Gossip
	bus    *events.Bus
	churn  churn
	sender uint64 // the first node ID of the runs
	runs   uint64
	reads  atomic.Int64
}

func (n *pastNode) Incarnation(id uint64) uint64 {
	n.reads.Add(1)
	return n.Host.Incarnation(id)
}

func (n *pastNode) Lookup(key string) (string, time.Duration, bool) {
	n.reads.Add(1)
	return n.Entries.Lookup(key)
}

func (n *pastNode) Each(prefix string, f func(key, value string, written time.Duration)) {
	n.reads.Add(1)
	n.Entries.Each(prefix, func(key, value string, written time.Duration) {
		n.reads.Add(1)
		f(key, value, written)
	})
}

func newPastNode(tb testing.TB, c churn) *pastNode {
	g := nodetest.New(tb, gossip.Config{ClusterID: "past", NodeID: 1, Transport: gossiptest.NewNetwork(clock.System(), nil).Listen("")})
	node := hook.Of(g)
	n := &pastNode{Host: node.Host, Entries: node.Entries, tb: tb, g: g, bus: events.For(g), churn: c, sender: 100}
	node.Host, node.Entries = n, n
	stop := g.Start(context.Background())
	tb.Cleanup(func() { _ = stop() })
	return n
}

const eventsPerRun = 20

// addRuns writes the heads of further runs of the topic "numbers", and their events if those are to be retained.
func (n *pastNode) addRuns(runs int, isRetained bool) {
	put := func(key string, value []byte, ttl time.Duration) {
		nodetest.Forge(n.tb, n.g, "~event:numbers:"+key, string(value), ttl)
	}
	for range runs {
		n.runs++
		node, run, offset := n.sender+n.runs, n.runs*0x9e3779b97f4a7c15, n.runs*eventsPerRun
		if n.churn.isOneNode {
			node = n.sender
		}
		head := []byte{1, 1}
		if n.churn.crashes {
			head[1] = 0
		}
		head = binary.BigEndian.AppendUint64(head, n.runs)
		for _, field := range []uint64{events.MaxCapacity, offset, eventsPerRun, 300_000, 0, 0} {
			head = binary.AppendUvarint(head, field)
		}
		for i := uint64(0); isRetained && i < eventsPerRun; i++ {
			event := append(binary.BigEndian.AppendUint64([]byte{1}, run), byte(i+1))
			put(fmt.Sprintf("%x:%x", node, offset+i), event, 5*time.Minute)
		}
		put(fmt.Sprintf("@%x:%x", node, run), head, time.Hour)
	}
}

// follow starts a subscription in a bubble, and returns the number of events and gaps that it has delivered.
func (n *pastNode) follow(ctx context.Context, opts *events.SubscribeOptions) *atomic.Int64 {
	all, err := n.bus.Subscribe(ctx, "numbers", opts)
	nodetest.Must(n.tb, err)
	delivered := new(atomic.Int64)
	go func() {
		for range all {
			delivered.Add(1)
		}
	}()
	synctest.Wait()
	return delivered
}

// A cost is the number of reads from the node, and the bytes allocated.
type cost struct{ Reads, Bytes int }

func (n *pastNode) measure(f func()) cost {
	var before, after runtime.MemStats
	synctest.Wait()
	reads := n.reads.Load()
	runtime.ReadMemStats(&before)
	f()
	synctest.Wait()
	runtime.ReadMemStats(&after)
	return cost{int(n.reads.Load() - reads), int(after.TotalAlloc - before.TotalAlloc)}
}

func TestPastRunsCostNothing(t *testing.T) {
	const few, many, subscribers = 10, 300, 20
	costs := func(t *testing.T, c churn, runs int) map[string]cost {
		costs := make(map[string]cost)
		synctest.Test(t, func(t *testing.T) {
			ctx, n := t.Context(), newPastNode(t, c)
			witness := n.follow(ctx, nil) // follows each run from its start
			n.addRuns(runs, false)
			time.Sleep(16 * time.Minute)
			n.addRuns(2, true)
			time.Sleep(10 * time.Second)
			n.follow(ctx, nil)
			before := heap.Live()
			costs["subscribing"] = n.measure(func() {
				for range subscribers {
					n.follow(ctx, nil)
				}
			})
			costs["memory"] = cost{Bytes: heap.Live() - before}
			time.Sleep(10 * time.Second)
			costs["idling"] = n.measure(func() { time.Sleep(time.Minute) })
			delivered := witness.Load()
			delivering := n.measure(func() {
				for range 3 {
					n.addRuns(1, true)
					time.Sleep(10 * time.Second)
				}
			})
			costs["delivering"] = cost{Reads: delivering.Reads} // most allocations are the node's, for its sorted keys
			if got := witness.Load() - delivered; got < 3*eventsPerRun {
				t.Errorf("received %d of %d events", got, 3*eventsPerRun)
			}
		})
		return costs
	}
	for _, c := range churns() {
		t.Run(c.String(), func(t *testing.T) {
			if c != (churn{}) {
				shortrun.Skip(t, "long simulation")
			}
			small, large := costs(t, c, few), costs(t, c, many)
			for what, got := range large {
				// One pointer for each run and subscriber would exceed the allowance for noise.
				if want := small[what]; got.Reads > want.Reads*5/4 || got.Bytes > want.Bytes*5/4+8*(many-few)*subscribers {
					t.Errorf("%s costs %+v after %d runs, and %+v after %d", what, want, few, got, many)
				}
			}
		})
	}
}

// A replay has to report each past run, but must neither read other runs to do so, nor wait for each in turn.
func TestReplayOfPastRunsIsLinear(t *testing.T) {
	const expired, retained = 200, 10
	for _, c := range churns() {
		t.Run(c.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newPastNode(t, c)
				n.addRuns(expired, false)
				time.Sleep(6 * time.Minute)
				n.addRuns(retained, true)
				want := int64(expired + retained*eventsPerRun)
				if c.crashes {
					want += expired + retained
				}
				var delivered *atomic.Int64
				got := n.measure(func() {
					delivered = n.follow(t.Context(), &events.SubscribeOptions{Replay: true})
					time.Sleep(3 * time.Second)
				})
				if limit := 8 * int(want); delivered.Load() != want || got.Reads > limit {
					t.Errorf("%d events and gaps took %d reads, want %d for at most %d", delivered.Load(), got.Reads, want, limit)
				}
			})
		})
	}
}

func TestPastRunsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const runs = 1000
		n := newPastNode(t, churn{})
		n.addRuns(runs, false)
		ctx, cancel := context.WithCancel(t.Context())
		n.follow(ctx, nil)
		cancel()
		time.Sleep(5 * time.Minute)
		before := heap.Live()
		time.Sleep(6 * time.Minute)
		if freed := before - heap.Live(); freed < 100*runs {
			t.Errorf("the node freed %d bytes after the last subscription, want its record of %d runs", freed, runs)
		}

		var size atomic.Int64
		n.follow(t.Context(), &events.SubscribeOptions{Progress: func(p events.Position) { size.Store(int64(len(p.String()))) }})
		n.addRuns(runs, false)
		time.Sleep(45 * time.Minute)
		crowded := size.Load()
		time.Sleep(17 * time.Minute)
		if crowded < 2*runs*40 || size.Load() > 40 {
			t.Errorf("the position had %d and then %d bytes, want it to cover %d runs and then none", crowded, size.Load(), 2*runs)
		}
	})
}

// The subscriptions share a run that seems to have ended. Each must notice on its own that the run continues.
func TestPastRunContinues(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		g, h := c.App(1), handSender{s, c.App(0), 0xabc}
		h.events(1, 2)
		h.head(1, 2)
		s.RunFor(time.Second)
		first, busy := subscribe(s, g, nil).read(0), subscribe(s, g, nil)
		from, err := numbers(nil).Position(events.For(g))
		nodetest.Must(s, err)
		h.events(3) // overtakes its head
		s.RunFor(time.Second)
		first.want("3")
		later := subscribe(s, g, nil).read(0)
		h.head(0, 3)
		h.events(4)
		s.RunFor(time.Second)
		busy.read(0)
		resumed := subscribe(s, c.App(2), &events.SubscribeOptions{From: from}).read(0)
		s.RunFor(time.Minute)
		for _, r := range []*reader{first, busy, resumed} {
			r.want("3-4")
		}
		later.want("4")
	})
}

// A run that begins between two subscriptions is known to the second, and to those who resume from its position.
func TestPositionCoversRunsSinceTheLastSubscription(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		var from events.Position
		for run := range uint64(4) {
			h := handSender{s, c.App(0), run}
			h.headOf(run+1, 1, 0)
			s.RunFor(time.Second)
			h.headOf(run+1, 1, 5)
			h.put(fmt.Sprintf("@1:%x", 0), headValue(1, 1, byte(5+run)), time.Hour) // a shared run changes
			s.RunFor(time.Second)
			var err error
			from, err = numbers(nil).Position(events.For(c.App(1)))
			nodetest.Must(s, err)
		}
		r := subscribe(s, c.App(2), &events.SubscribeOptions{From: from}).read(0)
		s.RunFor(time.Minute)
		r.want()
	})
}

// No entry says that a lost sender has returned, but its next failure must be reported.
func TestLostSenderReturnsSilently(t *testing.T) {
	shortrun.Skip(t, "long simulation")
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		witness := subscribe(s, c.App(1), nil).read(0)
		handSender{s, c.App(0), 0xabc}.head(0, 0) // is never refreshed
		s.RunFor(6 * time.Minute)
		c.Partition(0)
		s.RunFor(time.Minute)
		first, second := subscribe(s, c.App(1), nil).read(0), subscribe(s, c.App(1), nil).read(0)
		s.RunFor(10 * time.Second)
		c.Heal()
		s.RunFor(2 * time.Minute)
		c.Crash(0)
		s.RunFor(time.Minute)
		witness.want("sender lost 0", "sender lost 0")
		first.want("sender lost 0")
		second.want("sender lost 0")
	})
}

// BenchmarkSubscribe subscribes, and reads until there is nothing to deliver. The retained events are always the same.
func BenchmarkSubscribe(b *testing.B) {
	for _, c := range []churn{{isOneNode: true}, {}} {
		for _, runs := range []int{10, 330, 3000} {
			b.Run(fmt.Sprintf("oneNode=%t/runs=%d", c.isOneNode, runs), func(b *testing.B) {
				n := newPastNode(b, c)
				n.addRuns(runs-10, false)
				n.addRuns(10, true)
				b.ReportAllocs()
				for b.Loop() {
					ctx, cancel := context.WithCancel(b.Context())
					all, err := n.bus.Subscribe(ctx, "numbers", &events.SubscribeOptions{Progress: func(events.Position) { cancel() }})
					nodetest.Must(b, err)
					for range all {
					}
					cancel()
				}
			})
		}
	}
}

// BenchmarkDeliver publishes and receives an event on a node whose earlier runs the subscription has followed.
func BenchmarkDeliver(b *testing.B) {
	for _, runs := range []int{10, 330, 3000} {
		b.Run(fmt.Sprint("runs=", runs), func(b *testing.B) {
			n := newPastNode(b, churn{isOneNode: true})
			n.sender = uint64(n.g.GetNodeID())
			all, err := n.bus.Subscribe(b.Context(), "numbers", nil)
			nodetest.Must(b, err)
			next, stop := iter.Pull(all)
			defer stop()
			for range runs {
				n.addRuns(1, true)
				for range eventsPerRun {
					next()
				}
			}
			deliver := func() {
				nodetest.Must(b, n.bus.Publish(b.Context(), "numbers", nil, &events.Options{Capacity: events.MaxCapacity}))
				next()
			}
			deliver() // the first event searches the ring
			b.ReportAllocs()
			for b.Loop() {
				deliver()
			}
		})
	}
}
