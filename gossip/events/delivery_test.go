package events_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// scenario runs body on a cluster of three nodes. By convention, node 0 publishes and node 1 subscribes.
func scenario(t *testing.T, body func(s *gossiptest.Sim, c *cluster)) {
	t.Helper()
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) { body(s, newCluster(s, 3, nil)) })
}

func TestAllNodesReceive(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		var readers []*reader
		for i := range c.Len() {
			readers = append(readers, subscribe(s, c.App(i), nil).read(0))
		}
		publish(s, c.App(0), numbers(nil), 1, 5)
		s.RunFor(time.Second)
		for _, r := range readers {
			r.want("1-5")
		}
		want := events.Stats{Published: 5, Delivered: 5, Topics: 1, Subscriptions: 1}
		if got := events.For(c.App(0)).Stats(); got != want {
			s.Errorf("Stats() = %+v, want %+v", got, want)
		}
	})
}

func TestRestartedSubscriberSeesNoEventTwice(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		before := subscribe(s, c.App(1), nil).read(0)
		publish(s, c.App(0), numbers(nil), 1, 1)
		s.RunFor(time.Second)
		c.Crash(1)
		c.Start(1)
		after := subscribe(s, c.App(1), nil).read(0)
		s.RunFor(2 * time.Minute)
		before.want("1")
		after.want()
	})
}

func TestSlowSubscriberSeesEveryEvent(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r := subscribe(s, c.App(1), nil).read(20 * time.Second)
		publish(s, c.App(0), numbers(nil), 1, 5)
		s.RunFor(2 * time.Minute)
		r.want("1-5")
	})
}

func TestBurstLosesNothing(t *testing.T) {
	shortrun.Skip(t, "long simulation")
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r := subscribe(s, c.App(1), nil).read(0)
		start := s.Now()
		publish(s, c.App(0), numbers(nil), 1, 4000)
		if took := s.Now() - start; took.Round(time.Second) != 3*time.Second {
			s.Errorf("4,000 events took %v, want 3s at 1,024 per second", took)
		}
		s.RunFor(time.Second)
		r.want("1-4000")
	})
}

func TestSubscribeOmitsEarlierEvents(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		publish(s, c.App(0), numbers(nil), 1, 3)
		local := subscribe(s, c.App(0), nil).read(0)
		s.RunFor(time.Second)
		remote := subscribe(s, c.App(1), nil).read(0)
		replay := subscribe(s, c.App(1), &events.SubscribeOptions{Replay: true}).read(0)
		publish(s, c.App(0), numbers(nil), 4, 5)
		s.RunFor(time.Minute)
		local.want("4-5")
		remote.want("4-5")
		replay.want("1-5")
	})
}

// A node that subscribes while it cannot reach the cluster must tell earlier events from later ones by their ages.
func TestLateJoiner(t *testing.T) {
	shortrun.Skip(t, "simulates a large workload")
	for name, tc := range map[string]struct {
		capacity int
		want     []string
	}{
		"retained":    {capacity: 8, want: []string{"4-7"}},
		"overwritten": {capacity: 2, want: []string{"missed 0", "6-7"}},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(s *gossiptest.Sim, c *cluster) {
				topic := numbers(&events.Options{Capacity: tc.capacity})
				c.Crash(1)
				publish(s, c.App(0), topic, 1, 3)
				s.RunFor(time.Second)
				c.Partition(1)
				c.Start(1)
				r := subscribe(s, c.App(1), nil).read(0)
				s.RunFor(time.Second)
				publish(s, c.App(0), topic, 4, 7)
				s.RunFor(time.Minute)
				c.Heal()
				s.RunFor(2 * time.Minute)
				r.want(tc.want...)
			})
		})
	}
}

func TestIdleSubscriberIsToldWhatWasOverwritten(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		idle, busy := subscribe(s, c.App(1), nil), subscribe(s, c.App(1), nil).read(0)
		publish(s, c.App(0), numbers(&events.Options{Capacity: 10}), 1, 100)
		s.RunFor(time.Second)
		busy.want("1-100")
		idle.read(0)
		s.RunFor(time.Second)
		idle.want("missed 90", "91-100")
		if got := events.For(c.App(1)).Stats(); got.Gaps != 1 || got.Missed != 90 {
			s.Errorf("Stats() = %+v, want 1 gap of 90 events", got)
		}
	})
}

func TestNoisyTopicDoesNotEvictQuietOne(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r, opts := subscribe(s, c.App(1), nil), &events.Options{Capacity: 4}
		publish(s, c.App(0), numbers(opts), 1, 2)
		publish(s, c.App(0), events.NewTopic("numbers2", gossip.JSON[int](), opts), 101, 120)
		r.read(0)
		s.RunFor(time.Second)
		r.want("1-2")
	})
}

func TestPartition(t *testing.T) {
	shortrun.Skip(t, "long simulation")
	for name, tc := range map[string]struct {
		lasts time.Duration
		want  []string
	}{
		"within the retention": {lasts: 20 * time.Second, want: []string{"1", "sender lost 0", "2-4"}},
		"the tail expires":     {lasts: 10 * time.Minute, want: []string{"1", "sender lost 0", "missed 3"}},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(s *gossiptest.Sim, c *cluster) {
				r := subscribe(s, c.App(1), nil).read(0)
				publish(s, c.App(0), numbers(nil), 1, 1)
				s.RunFor(time.Second)
				c.Partition(1)
				s.RunFor(time.Minute)
				publish(s, c.App(0), numbers(nil), 2, 4)
				s.RunFor(tc.lasts)
				c.Heal()
				s.RunFor(2 * time.Minute)
				r.want(tc.want...)
			})
		})
	}
}

func TestSenderEnds(t *testing.T) {
	shortrun.Skip(t, "long simulation")
	for name, tc := range map[string]struct {
		end  func(s *gossiptest.Sim, c *cluster)
		want []string
	}{
		"stop": {end: func(_ *gossiptest.Sim, c *cluster) { _ = c.Stop(0) }, want: []string{"1-3"}},
		"leave": {end: func(s *gossiptest.Sim, c *cluster) { _, _ = c.App(0).Leave(s.Context()) },
			want: []string{"1-3"}},
		"crash": {end: func(s *gossiptest.Sim, c *cluster) {
			s.RunFor(time.Second)
			c.Partition(0)
			publish(s, c.App(0), numbers(nil), 4, 4) // reaches nobody
			c.Crash(0)
			c.Heal()
		}, want: []string{"1-3", "sender lost 0"}},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(s *gossiptest.Sim, c *cluster) {
				r := subscribe(s, c.App(1), nil).read(0)
				publish(s, c.App(0), numbers(nil), 1, 3)
				tc.end(s, c)
				s.RunFor(time.Minute)
				r.want(tc.want...)
				s.RunFor(6 * time.Minute)
				later := subscribe(s, c.App(2), nil).read(0)
				s.RunFor(time.Minute)
				r.want(tc.want...)
				later.want()
			})
		})
	}
}

// The new run shares its keys with the old one, and must overwrite the oldest events first.
func TestRestartedSenderKeepsOrderAndUnreadEvents(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r, topic := subscribe(s, c.App(1), nil), numbers(&events.Options{Capacity: 8})
		for run := range 3 {
			publish(s, c.App(0), topic, 3*run+1, 3*run+3)
			_ = c.Stop(0)
			c.Start(0)
			s.RunFor(10 * time.Second)
		}
		r.read(0)
		s.RunFor(time.Minute)
		r.want("missed 1", "2-9")
	})
}

// A node that joins may receive the runs of a sender in any order, with other data in between.
func TestReplayWhileJoiningKeepsEarlierRuns(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		_ = c.Stop(1)
		for i := range 40 {
			if err := c.App(2).AddInfo(fmt.Sprint("bulk:", i), make([]byte, 20_000), 0); err != nil {
				s.Fatal(err)
			}
		}
		publish(s, c.App(0), numbers(nil), 1, 2)
		_ = c.Stop(0)
		c.Start(0)
		s.RunFor(10 * time.Second)
		publish(s, c.App(0), numbers(nil), 3, 3)
		_ = c.Stop(2) // leaves only a node that has learned of the new run first
		s.Faults(fault.Fault{Kind: fault.HostRate, At: s.Now(), For: time.Minute, Nodes: []int{1}, Amount: 20e6})
		c.Start(1)
		r := subscribe(s, c.App(1), &events.SubscribeOptions{Replay: true}).read(0)
		s.RunFor(time.Minute)
		r.want("1-3")
	})
}

func TestRestartAfterCrashDelaysEventsBriefly(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r := subscribe(s, c.App(1), nil).read(0)
		publish(s, c.App(0), numbers(nil), 1, 1)
		s.RunFor(time.Second)
		c.Crash(0)
		c.Start(0)
		if err := hook.Of(c.App(0)).WaitCaughtUp(s.Context()); err != nil {
			s.Fatal(err)
		}
		publish(s, c.App(0), numbers(nil), 2, 2)
		s.RunFor(600 * time.Millisecond)
		r.want("1", "sender lost 0", "2")
	})
}

func TestResumeBeforeFirstEvent(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		publish(s, c.App(0), numbers(nil), 1, 2)
		s.RunFor(time.Second)
		from, err := numbers(nil).Position(events.For(c.App(1)))
		if err != nil {
			s.Fatal(err)
		}
		c.Crash(1)
		publish(s, c.App(0), numbers(nil), 3, 4)
		s.RunFor(time.Second)
		publish(s, c.App(2), numbers(nil), 5, 5)
		c.Start(1)
		r := subscribe(s, c.App(1), &events.SubscribeOptions{From: from}).read(0)
		s.RunFor(time.Minute)
		slices.SortFunc(r.got, func(a, b events.Event[int]) int { return cmp.Compare(a.Sender, b.Sender) })
		r.want("3-5")
	})
}

func TestGapText(t *testing.T) {
	for want, gap := range map[string]events.Gap{
		"events: missed 73 events from node 2":                     {Sender: 2, Count: 73},
		"events: may have missed events from node 2 (sender lost)": {Sender: 2, Reason: events.SenderLost},
		`events: missed 1 event from node 2 "web-1"`:               {Sender: 2, SenderName: "web-1", Count: 1},
	} {
		if _, err := events.MakeGap[int](gap).Value(); err.Error() != want {
			t.Errorf("the text of %#v is %q, want %q", gap, err, want)
		}
	}
}

func TestResume(t *testing.T) {
	shortrun.Skip(t, "long simulation")
	for name, tc := range map[string]struct {
		down time.Duration
		want []string
	}{
		"within the retention": {down: time.Minute, want: []string{"3-5"}},
		"after the retention":  {down: 10 * time.Minute, want: []string{"missed 3"}},
		"after MaxRetention":   {down: 31 * time.Minute, want: []string{"untracked 0", "missed 3"}},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, func(s *gossiptest.Sim, c *cluster) {
				r := subscribe(s, c.App(1), nil).read(0)
				publish(s, c.App(0), numbers(nil), 1, 2)
				s.RunFor(time.Second)
				c.Crash(1)
				publish(s, c.App(0), numbers(nil), 3, 5)
				s.RunFor(tc.down)
				c.Start(1)
				resumed := subscribe(s, c.App(1), &events.SubscribeOptions{From: r.position()}).read(0)
				s.RunFor(2 * time.Minute)
				resumed.want(tc.want...)
			})
		})
	}
}

func TestResumeOnAnotherNodeFindsNewSender(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r := subscribe(s, c.App(1), nil).read(0)
		publish(s, c.App(0), numbers(nil), 1, 2)
		s.RunFor(time.Second)
		r.cancel()
		publish(s, c.App(1), numbers(nil), 11, 12)
		_ = c.Stop(1)
		resumed := subscribe(s, c.App(2), &events.SubscribeOptions{From: r.position()}).read(0)
		s.RunFor(time.Minute)
		resumed.want("11-12")
	})
}

// Unlike a simulation, a plain bubble runs the event loop, the publishers and the subscribers in parallel.
func TestConcurrentPublishersAndSubscribers(t *testing.T) {
	const publishers, each = 4, 300
	synctest.Test(t, func(t *testing.T) {
		g := gossiptest.NewNode(t, nil).Gossip
		topic := events.NewTopic("pairs", gossip.JSON[[2]int](), &events.Options{Capacity: 64})
		var wg sync.WaitGroup
		defer wg.Wait()
		for p := range publishers {
			wg.Go(func() {
				for i := range each {
					if err := topic.Publish(t.Context(), events.For(g), [2]int{p, i}); err != nil {
						t.Error(err)
					}
					if i%20 == 0 { // subscriptions come and go meanwhile
						ctx, cancel := context.WithCancel(t.Context())
						_, _ = topic.Subscribe(ctx, events.For(g), nil)
						cancel()
					}
				}
			})
		}
		all, err := topic.Subscribe(t.Context(), events.For(g), &events.SubscribeOptions{Replay: true})
		if err != nil {
			t.Fatal(err)
		}
		var next [publishers]int
		for e := range all {
			v, err := e.Value()
			if err != nil || v[1] != next[v[0]] {
				t.Fatalf("event %d is %v, %v after the counts %v", e.Seq, v, err, next)
			}
			next[v[0]]++
			if e.Seq == publishers*each {
				break
			}
		}
	})
}

// The simulator orders goroutines that it cannot tell apart by their IDs, which on a busy machine do not always follow
// the order of the go statements. Subscriptions that differ must not depend on that order.
func TestSimulationTellsSubscriptionsApart(t *testing.T) {
	shortrun.Skip(t, "simulates a large workload")
	letters := events.NewTopic("letters", gossip.JSON[int](), nil)
	for name, other := range map[string]struct {
		topic events.Topic[int]
		opts  *events.SubscribeOptions
	}{
		"another topic": {letters, nil},
		"another start": {numbers(nil), &events.SubscribeOptions{Replay: true}},
	} {
		t.Run(name, func(t *testing.T) {
			runs := 0
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) { // fails if its two runs differ
				g := newCluster(s, 1, nil).App(0)
				all, err := other.topic.Subscribe(s.Context(), events.For(g), other.opts)
				if err != nil {
					s.Fatal(err)
				}
				fast, slow := subscribe(s, g, nil), &reader{s: s, events: all}
				runs++
				if runs == 1 {
					fast.read(time.Millisecond)
					slow.read(time.Second)
				} else {
					slow.read(time.Second)
					fast.read(time.Millisecond)
				}
				s.RunFor(time.Second)
				publish(s, g, numbers(nil), 1, 3)
				publish(s, g, letters, 1, 1)
				s.RunFor(time.Minute)
			})
		})
	}
}
