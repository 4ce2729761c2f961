package events_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// slowTimers makes hours cheap to simulate.
func slowTimers(cfg *gossip.Config) {
	cfg.Timers = gossip.Timers{Ping: time.Minute, Sentinel: time.Hour, ClusterID: time.Hour, Resolve: time.Minute}
}

// entriesUnder returns the number of live entries of g under prefix.
func entriesUnder(g *gossip.Gossip, prefix string) (n int) {
	for range g.Infos(prefix) {
		n++
	}
	return n
}

// fewTopics replaces MaxTopics in the tests in which topics displace each other.
const fewTopics = 256

// useOtherTopics makes g end its stream on the topic "numbers" in favor of other topics.
func useOtherTopics(s *gossiptest.Sim, g *gossip.Gossip) {
	s.Helper()
	s.RunFor(time.Second)
	events.LimitTopics(events.For(g), fewTopics)
	for i := range fewTopics {
		if err := events.For(g).Publish(s.Context(), fmt.Sprint("other/", i), nil, &events.Options{Capacity: 1}); err != nil {
			s.Fatal(err)
		}
	}
	s.RunFor(time.Second)
}

func TestUnusedTopicsAreReleased(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates a large workload")
	}
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, slowTimers)
		bus := events.For(c.App(0))
		events.LimitTopics(bus, fewTopics)
		for room := range 600 { // all within a minute, so that every event is still retained
			if err := bus.Publish(s.Context(), fmt.Sprint("room/", room), nil, &events.Options{Capacity: 4}); err != nil {
				s.Fatal(err)
			}
			s.RunFor(10 * time.Millisecond)
		}
		s.RunFor(2 * time.Hour)
		if topics, keys := bus.Stats().Topics, entriesUnder(c.App(1), events.KeyPrefix); topics != 0 || keys != 0 {
			s.Errorf("after two idle hours, there are %d topics and %d entries, want none", topics, keys)
		}
	})
}

func TestTopicContinuesAfterAPause(t *testing.T) {
	const minute = time.Minute
	type pause struct {
		length  time.Duration
		crowded bool // other topics displace the topic at the start of the pause
	}
	pauses := []pause{{time.Second, true}, {76 * minute, false}}
	if !testing.Short() {
		pauses = append(pauses, pause{44 * minute, true}, pause{61 * minute, false}, pause{91 * minute, false})
	}
	if isFull() {
		for _, m := range []time.Duration{4, 29, 31, 45, 46, 59, 60, 61, 74, 75, 89, 90, 121, 151, 3 * 24 * 60} {
			pauses = append(pauses, pause{m * minute, false}, pause{m * minute, true})
		}
	}
	for _, p := range pauses {
		t.Run(fmt.Sprint(p), func(t *testing.T) {
			gossiptest.Bubble(t, func(s *gossiptest.Sim) {
				c := newCluster(s, 2, slowTimers)
				g, peer := c.App(0), c.App(1)
				topic := numbers(&events.Options{Capacity: 8, Retention: events.MaxRetention})
				live, replaying := subscribe(s, peer, nil).read(0), subscribe(s, peer, &events.SubscribeOptions{Replay: true}).read(0)
				publish(s, g, topic, 1, 11)
				s.RunFor(time.Second)
				early := live.position()
				if p.crowded {
					useOtherTopics(s, g)
				}
				s.RunFor(p.length)
				recent, err := topic.Position(events.For(peer))
				if err != nil {
					s.Fatal(err)
				}
				late := subscribe(s, peer, nil).read(0)
				publish(s, g, topic, 12, 15)
				s.RunFor(time.Second)
				fromEarly := subscribe(s, peer, &events.SubscribeOptions{From: early}).read(0)
				fromRecent := subscribe(s, peer, &events.SubscribeOptions{From: recent}).read(0)
				s.RunFor(minute)
				if err := c.Stop(0); err != nil {
					s.Fatal(err)
				}
				s.RunFor(2 * minute)
				live.want("1-15")
				replaying.want("1-15")
				late.want("12-15")
				fromRecent.want("12-15")
				if p.length > events.MaxRetention {
					fromEarly.want("untracked 0", "12-15") // as for any position of that age
				} else {
					fromEarly.want("12-15")
				}
				before, after := live.got[10], live.got[11]
				continues, restarts := after.Run == before.Run && after.Seq == 12, after.Run != before.Run && after.Seq == 1
				if !continues && (!restarts || p.length < 45*minute) {
					s.Errorf("event %d of run %x follows event %d of run %x", after.Seq, after.Run, before.Seq, before.Run)
				}
			})
		})
	}
}

func TestReopenedStreamReportsACrashAndIsThrottled(t *testing.T) {
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 3, nil)
		r, topic := subscribe(s, c.App(1), nil).read(0), numbers(&events.Options{Capacity: 4})
		publish(s, c.App(0), topic, 1, 3)
		useOtherTopics(s, c.App(0))
		publish(s, c.App(0), topic, 4, 20)
		s.RunFor(time.Second)
		c.Crash(0)
		s.RunFor(time.Minute)
		r.want("1-20", "sender lost 0")
	})
}

// With more topics than open streams, every topic is ended and opened again while other goroutines publish.
func TestConcurrentPublishersDisplaceEachOther(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates a large workload")
	}
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, nil)
		r := subscribe(s, c.App(1), nil).read(0)
		events.LimitTopics(events.For(c.App(0)), fewTopics)
		var wg sync.WaitGroup
		for worker := range 4 {
			wg.Go(func() {
				for i := range 240 {
					name, payload := fmt.Sprint(worker, "/", i%80), fmt.Append(nil, i/80+1)
					if name == "0/0" {
						name = "numbers"
					}
					if err := events.For(c.App(0)).Publish(s.Context(), name, payload, &events.Options{Capacity: 1}); err != nil {
						s.Errorf("Publish = %v", err)
					}
					time.Sleep(20 * time.Millisecond)
				}
			})
		}
		s.RunFor(10 * time.Second)
		wg.Wait()
		if err := c.Stop(0); err != nil {
			s.Fatal(err)
		}
		s.RunFor(10 * time.Second)
		r.want("1-3")
	})
}

// fill writes ever smaller entries until g refuses even an empty one, and then uses up the last bytes.
func fill(s *gossiptest.Sim, g *gossip.Gossip, prefix string, opts *gossip.WriteOptions) {
	for i, size := 0, 1024; size >= 0; i++ {
		switch err := g.Put(s.Context(), fmt.Sprint(prefix, i), make([]byte, size), opts); {
		case errors.Is(err, gossip.ErrLimit):
			size = (size+1)/2 - 1
		case err != nil:
			s.Fatal(err)
		}
	}
	for size := 1025; size < 1300 && g.Put(s.Context(), prefix+"0", make([]byte, size), opts) == nil; {
		size++
	}
}

// atEachLimit runs body on two nodes, for each limit that refuses writes.
func atEachLimit(t *testing.T, body func(s *gossiptest.Sim, c *cluster)) {
	for _, limits := range []gossip.Limits{{Bytes: 32 << 10}, {WriterBytes: 32 << 10}, {Infos: 64}} {
		t.Run(fmt.Sprint(limits.Bytes, limits.WriterBytes, limits.Infos), func(t *testing.T) {
			gossiptest.Bubble(t, func(s *gossiptest.Sim) {
				body(s, newCluster(s, 2, func(cfg *gossip.Config) {
					slowTimers(cfg)
					cfg.Limits = limits
				}))
			})
		})
	}
}

// Events that overwrite earlier ones need no room, so a full cluster must keep the head alive for them.
func TestEventsFlowInAFullCluster(t *testing.T) {
	atEachLimit(t, func(s *gossiptest.Sim, c *cluster) {
		g, topic := c.App(0), numbers(&events.Options{Capacity: 2})
		old := subscribe(s, c.App(1), nil).read(0)
		publish(s, g, topic, 10, 11)
		fill(s, g, "bulk", nil)
		fill(s, g, "registration", &gossip.WriteOptions{Ephemeral: true, TTL: time.Hour})
		for n := 12; n < 50; n++ {
			s.RunFor(2 * time.Minute)
			publish(s, g, topic, n, n)
		}
		s.RunFor(time.Second)
		fresh := subscribe(s, c.App(1), nil).read(0)
		publish(s, g, topic, 50, 51)
		if err := c.Stop(0); err != nil {
			s.Fatal(err)
		}
		s.RunFor(2 * time.Minute)
		old.want("10-51")
		fresh.want("50-51")
	})
}

func TestRefusedPublishLeavesNothingBehind(t *testing.T) {
	atEachLimit(t, func(s *gossiptest.Sim, c *cluster) {
		g, bus := c.App(0), events.For(c.App(0))
		r := subscribe(s, c.App(1), nil).read(0)
		fill(s, g, "bulk", nil)
		events.LimitTopics(bus, fewTopics)
		for i := range fewTopics + 1 {
			if err := bus.Publish(s.Context(), fmt.Sprint(i), nil, &events.Options{Capacity: 1}); !errors.Is(err, gossip.ErrLimit) {
				s.Fatalf("Publish = %v, want ErrLimit", err)
			}
		}
		if err := numbers(&events.Options{Capacity: 1}).Publish(s.Context(), bus, 99); !errors.Is(err, gossip.ErrLimit) {
			s.Errorf("Publish = %v, want ErrLimit", err)
		}
		if topics, keys := bus.Stats().Topics, entriesUnder(g, events.KeyPrefix); topics != 0 || keys != 0 {
			s.Errorf("refused calls left %d topics and %d entries, want none", topics, keys)
		}
		for i := range 4 {
			_ = g.Delete(t.Context(), fmt.Sprint("bulk", i), &gossip.WriteOptions{NoWait: true})
		}
		s.RunFor(time.Second)
		publish(s, g, numbers(&events.Options{Capacity: 2}), 1, 2)
		s.RunFor(time.Minute)
		r.want("1-2")
	})
}

func TestPublishFailsWithoutAHead(t *testing.T) {
	atEachLimit(t, func(s *gossiptest.Sim, c *cluster) {
		g, topic := c.App(0), numbers(&events.Options{Capacity: 1})
		publish(s, g, topic, 1, 1)
		deleteHead := func() {
			for key := range g.Infos("~event:numbers:@") {
				nodetest.Forge(s, g, key, "", time.Millisecond) // Delete would refuse the key
			}
			s.RunFor(2 * time.Millisecond)
			fill(s, g, "bulk", nil)
		}
		deleteHead()
		publish(s, g, topic, 2, 2) // writes the head into the reserve
		deleteHead()
		fill(s, g, "registration", &gossip.WriteOptions{Ephemeral: true, TTL: time.Hour})
		err := topic.Publish(s.Context(), events.For(g), 3)
		if heads := entriesUnder(g, "~event:numbers:@"); heads == 0 && !errors.Is(err, gossip.ErrLimit) {
			s.Errorf("Publish without a head = %v, want ErrLimit", err)
		}
	})
}

func TestTimeoutAtTheWriteRateLeavesNoGap(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, func(cfg *gossip.Config) { cfg.Limits.WriteRate = 2 })
		r := subscribe(s, c.App(1), nil).read(0)
		publish(s, c.App(0), numbers(nil), 1, 3)
		ctx, cancel := context.WithTimeout(s.Context(), 10*time.Millisecond)
		defer cancel()
		if err := numbers(nil).Publish(ctx, events.For(c.App(0)), 99); !errors.Is(err, context.DeadlineExceeded) {
			s.Errorf("Publish above the rate = %v, want DeadlineExceeded", err)
		}
		publish(s, c.App(0), numbers(nil), 4, 4)
		s.RunFor(time.Minute)
		r.want("1-4")
	})
}
