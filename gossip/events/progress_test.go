package events_test

import (
	"context"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// follow subscribes with Progress, and returns a function that ends the subscription. That function returns the last
// position and the number of calls to Progress.
func follow(s *gossiptest.Sim, g *gossip.Gossip, each func(events.Event[int])) (end func() (events.Position, int)) {
	var saved events.Position
	calls := 0
	ctx, cancel := context.WithCancel(s.Context())
	all, err := numbers(nil).Subscribe(ctx, events.For(g), &events.SubscribeOptions{
		Progress: func(p events.Position) { saved, calls = p, calls+1 },
	})
	check(s, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for e := range all {
			each(e)
			saved = e.Position
		}
	}()
	return func() (p events.Position, n int) {
		cancel()
		s.RunFor(time.Millisecond)
		<-done
		check(s, p.UnmarshalText([]byte(saved.String())))
		return p, calls
	}
}

func TestProgressKeepsAPositionFresh(t *testing.T) {
	pair(t, slowTimers, func(s *gossiptest.Sim, c *cluster) {
		items := 0
		end := follow(s, c.App(1), func(events.Event[int]) { items++ })
		s.RunFor(time.Second)
		publish(s, c.App(0), numbers(nil), 1, 1)
		s.RunFor(100*time.Minute + 30*time.Second) // the stream ends, and its head expires
		from, calls := end()
		if items != 1 || calls < 95 || calls > 101 {
			s.Errorf("%d items and %d calls to Progress, want 1 item and a call per minute", items, calls)
		}
		publish(s, c.App(0), numbers(nil), 2, 3)
		resumed := subscribe(s, c.App(0), &events.SubscribeOptions{From: from}).read(0)
		s.RunFor(time.Minute)
		resumed.want("2-3")
	})
}

func TestProgressReportsTheStart(t *testing.T) {
	pair(t, nil, func(s *gossiptest.Sim, c *cluster) {
		publish(s, c.App(0), numbers(nil), 1, 2)
		s.RunFor(time.Second)
		c.Crash(1)
		c.Start(1)
		end := follow(s, c.App(1), func(e events.Event[int]) { s.Errorf("received %+v, want nothing", e) })
		s.RunFor(3 * time.Second)
		from, _ := end()
		publish(s, c.App(0), numbers(nil), 3, 4)
		resumed := subscribe(s, c.App(0), &events.SubscribeOptions{From: from}).read(0)
		s.RunFor(time.Second)
		resumed.want("3-4")
	})
}

func TestProgressNeverPassesAnUnreadEvent(t *testing.T) {
	pair(t, slowTimers, func(s *gossiptest.Sim, c *cluster) {
		release := make(chan struct{})
		items := 0
		end := follow(s, c.App(0), func(events.Event[int]) { <-release; items++ })
		s.RunFor(time.Second)
		publish(s, c.App(0), numbers(nil), 1, 3)
		s.RunFor(3 * time.Minute)
		close(release)
		s.RunFor(time.Second)
		if _, calls := end(); items != 3 || calls != 1 {
			s.Errorf("%d items and %d calls to Progress, want 3 items and only the call at the start", items, calls)
		}
	})
}

// The first call to Progress comes before the node has received any event.
func TestProgressOfAJoiningNodeSkipsNothing(t *testing.T) {
	pair(t, nil, func(s *gossiptest.Sim, c *cluster) {
		publish(s, c.App(0), numbers(nil), 1, 3)
		c.Crash(1)
		c.Partition(1)
		c.Start(1)
		first := make(chan events.Position, 1)
		r := subscribe(s, c.App(1), &events.SubscribeOptions{Replay: true, Progress: func(p events.Position) { first <- p }})
		r.read(0)
		s.RunFor(time.Millisecond)
		r.cancel()
		resumed := subscribe(s, c.App(0), &events.SubscribeOptions{From: <-first}).read(0)
		s.RunFor(time.Second)
		resumed.want("1-3")
	})
}
