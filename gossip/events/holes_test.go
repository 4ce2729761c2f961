package events_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// pair is like scenario, but has two nodes and does not check that the run is reproducible, which makes it cheaper.
// The function configure may be nil.
func pair(t *testing.T, configure func(*gossip.Config), body func(s *gossiptest.Sim, c *cluster)) {
	t.Helper()
	gossiptest.Bubble(t, func(s *gossiptest.Sim) { body(s, newCluster(s, 2, configure)) })
}

var replay = &events.SubscribeOptions{Replay: true}

func TestExpiredEventsAreNotAwaited(t *testing.T) {
	topic := numbers(&events.Options{Retention: 20 * time.Second})
	steady := func(s *gossiptest.Sim, g *gossip.Gossip) {
		for i := 2; i <= 30; i++ {
			s.RunFor(time.Second)
			publish(s, g, topic, i, i)
		}
		s.RunFor(100 * time.Millisecond)
	}
	burst := func(s *gossiptest.Sim, g *gossip.Gossip) {
		publish(s, g, topic, 2, 40)
		s.RunFor(35 * time.Second)
	}
	for name, tc := range map[string]struct {
		away func(s *gossiptest.Sim, g *gossip.Gossip)
		want []string
	}{
		"steady events": {away: steady, want: []string{"missed 9", "11-30"}},
		"all expired":   {away: burst, want: []string{"missed 39"}},
		"a new event follows": {want: []string{"missed 39", "41"}, away: func(s *gossiptest.Sim, g *gossip.Gossip) {
			burst(s, g)
			publish(s, g, topic, 41, 41)
			s.RunFor(100 * time.Millisecond)
		}},
	} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", restart ", restarts), func(t *testing.T) {
				pair(t, nil, func(s *gossiptest.Sim, c *cluster) {
					r := subscribe(s, c.App(1), nil).read(0)
					publish(s, c.App(0), topic, 1, 1)
					s.RunFor(100 * time.Millisecond)
					r.cancel()
					tc.away(s, c.App(0))
					if restarts {
						c.Crash(1)
						c.Start(1)
					}
					resumed := subscribe(s, c.App(1), &events.SubscribeOptions{From: r.position()}).read(0)
					s.RunFor(300 * time.Millisecond)
					resumed.want(tc.want...)
				})
			})
		}
	}
}

func TestEventsThatALaterRunOverwroteAreNotAwaited(t *testing.T) {
	pair(t, nil, func(s *gossiptest.Sim, c *cluster) {
		topic := numbers(&events.Options{Capacity: 4})
		publish(s, c.App(0), topic, 1, 4)
		_ = c.Stop(0)
		c.Start(0)
		check(s, c.App(0).WaitReady(s.Context()))
		publish(s, c.App(0), topic, 5, 6)
		s.RunFor(100 * time.Millisecond)
		r := subscribe(s, c.App(1), replay).read(0)
		s.RunFor(100 * time.Millisecond)
		r.want("missed 2", "3-6")
	})
}

// A node on a slow link receives the head and the latest events long before the others. That the stream is older than
// its retention must not make the subscriber give up on those.
func TestEventsInTransitAreAwaited(t *testing.T) {
	pair(t, nil, func(s *gossiptest.Sim, c *cluster) {
		topic := numbers(&events.Options{Capacity: 40, Retention: 30 * time.Second})
		publish(s, c.App(0), topic, 1, 1)
		_ = c.Stop(1)
		s.RunFor(25 * time.Second)
		for i := range 5 {
			publish(s, c.App(0), topic, 2+10*i, 11+10*i)
			addRows(s, c.App(0), fmt.Sprint("row:", i), 10)
		}
		s.RunFor(6 * time.Second)
		s.Faults(fault.Fault{Kind: fault.HostRate, At: s.Now(), For: time.Minute, Nodes: []int{1}, Amount: 200 << 10})
		c.Start(1)
		r := subscribe(s, c.App(1), replay).read(0)
		s.RunFor(10 * time.Second)
		r.want("missed 11", "12-51")
	})
}

// The subscription and the next event both come in the moment between the expiry and the head that records it.
func TestEventsThatExpiredBeforeTheSubscriptionAreNoGap(t *testing.T) {
	pair(t, nil, func(s *gossiptest.Sim, c *cluster) {
		topic := numbers(&events.Options{Retention: 2 * time.Second})
		publish(s, c.App(0), topic, 1, 3)
		s.RunFor(2050 * time.Millisecond)
		r := subscribe(s, c.App(1), nil).read(0)
		s.RunFor(10 * time.Millisecond)
		publish(s, c.App(0), topic, 4, 4)
		s.RunFor(5 * time.Second)
		r.want("4")
	})
}

func TestGapsNameTheSender(t *testing.T) {
	pair(t, named, func(s *gossiptest.Sim, c *cluster) {
		opts := &events.Options{Capacity: 2}
		publish(s, c.App(0), numbers(opts), 1, 2)
		check(s, events.For(c.App(0)).Publish(s.Context(), "numbers", []byte("junk"), opts))
		_, err := c.App(0).Leave(s.Context())
		check(s, err)
		s.RunFor(time.Second)
		r := subscribe(s, c.App(1), replay).read(0)
		s.RunFor(time.Second)
		r.want("missed 1", "2", "undecodable 1")
		for _, e := range r.got {
			_, err := e.Value()
			if gap, ok := errors.AsType[*events.Gap](err); ok && gap.SenderName != "web-1" {
				s.Errorf("SenderName of the gap %q is %q, want web-1", gap, gap.SenderName)
			}
		}
	})
}

// A head of version 1 does not have the name of its sender.
func TestGapsNameTheSenderOfANamelessHead(t *testing.T) {
	pair(t, named, func(s *gossiptest.Sim, c *cluster) {
		r := subscribe(s, c.App(1), nil).read(0)
		handSender{s, c.App(0), 0xabc}.head(0, 0)
		s.RunFor(time.Second)
		_, err := c.App(0).Leave(s.Context())
		check(s, err)
		s.RunFor(10 * time.Second)
		const want = `events: may have missed events from node 1 "web-1" (sender lost)`
		r.want("sender lost 0")
		for _, e := range r.got {
			if _, err := e.Value(); fmt.Sprint(err) != want {
				s.Errorf("Value() = %v, want %s", err, want)
			}
		}
	})
}

// The events expire long before the regular update of the head, which is the only trace that they leave.
func TestExpiredEventsAreReportedBeforeTheRegularHead(t *testing.T) {
	pair(t, nil, func(s *gossiptest.Sim, c *cluster) {
		topic := numbers(&events.Options{Retention: 4 * time.Second})
		for _, last := range []int{2, 4} {
			check(s, events.For(c.App(0)).Publish(s.Context(), "other", nil, &events.Options{Retention: 25 * time.Second}))
			publish(s, c.App(0), topic, last-1, last-1)
			s.RunFor(time.Second)
			publish(s, c.App(0), topic, last, last)
			s.RunFor(4 * time.Second)
			r := subscribe(s, c.App(1), replay)
			s.RunFor(300 * time.Millisecond)
			r.read(0)
			s.RunFor(100 * time.Millisecond)
			r.want(fmt.Sprint("missed ", last))
		}
	})
}
