package events_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// A refused event must not use up a sequence number, or subscribers would be told of a gap.
func TestRefusedEventsLeaveNoGap(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, func(cfg *gossip.Config) { cfg.Limits.WriterBytes = 16 << 10 })
		r, bus := subscribe(s, c.App(1), nil).read(0), events.For(c.App(0))
		publish(s, c.App(0), numbers(nil), 1, 1)
		for _, tc := range []struct {
			topic string
			size  int
			opts  *events.Options
			want  error
		}{
			{topic: "", want: events.ErrBadTopic},
			{topic: "a:b", want: events.ErrBadTopic},
			{topic: "a b", want: events.ErrBadTopic},
			{topic: strings.Repeat("a", events.MaxTopicName+1), want: events.ErrBadTopic},
			{topic: strings.Repeat("a", events.MaxTopicName)},
			{topic: "numbers", size: events.MaxPayload + 1, want: gossip.ErrTooLarge},
			{topic: "numbers", size: events.MaxPayload, want: gossip.ErrLimit},
			{topic: "numbers", opts: &events.Options{Capacity: 7}, want: gossip.ErrConfig},
			{topic: "numbers", opts: &events.Options{Retention: time.Minute}, want: gossip.ErrConfig},
			{topic: "a", opts: &events.Options{Capacity: -1}, want: gossip.ErrConfig},
			{topic: "a", opts: &events.Options{Capacity: events.MaxCapacity + 1}, want: gossip.ErrConfig},
			{topic: "a", opts: &events.Options{Retention: 30}, want: gossip.ErrConfig},
			{topic: "a", opts: &events.Options{Retention: time.Hour}, want: gossip.ErrConfig},
			{topic: "a", opts: &events.Options{Replicas: -1}, want: gossip.ErrConfig},
		} {
			if err := bus.Publish(s.Context(), tc.topic, make([]byte, tc.size), tc.opts); !errors.Is(err, tc.want) {
				s.Errorf("Publish(%q, %d bytes, %+v) = %v, want %v", tc.topic, tc.size, tc.opts, err, tc.want)
			}
		}
		publish(s, c.App(0), numbers(nil), 2, 2)
		s.RunFor(time.Minute)
		r.want("1-2")
	})
}

func TestTooManyTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startNodes(t, 1)
		bus := events.For(nodes[0])
		for i := range events.MaxTopics + 1 {
			nodetest.Must(t, bus.Publish(t.Context(), fmt.Sprint(i%events.MaxTopics), nil, &events.Options{Capacity: 2}))
		}
		err := bus.Publish(t.Context(), "another", nil, nil)
		if !errors.Is(err, events.ErrTooManyTopics) || !strings.Contains(err.Error(), "MaxTopics") {
			t.Errorf("Publish = %v, want ErrTooManyTopics with the name of the limit", err)
		}
		time.Sleep(time.Second)
		nodetest.Must(t, bus.Publish(t.Context(), "another", nil, nil))
		if got := bus.Stats(); got.Topics != events.MaxTopics || got.Refused != 1 {
			t.Errorf("Stats() = %+v, want MaxTopics topics and 1 refused event", got)
		}
	})
}

func TestRefusalsAreReported(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		g := newCluster(s, 1, func(cfg *gossip.Config) { cfg.Limits.WriterBytes = 16 << 10 }).App(0)
		bus, slow := events.For(g), &events.Options{Capacity: 1}
		canceled, cancel := context.WithCancel(s.Context())
		cancel()
		brief, cancel := context.WithTimeout(s.Context(), 500*time.Millisecond)
		defer cancel()
		var want uint64
		for _, tc := range []struct {
			ctx       context.Context
			topic     string
			size      int
			opts      *events.Options
			err       error
			isRefused bool
		}{
			{ctx: s.Context(), topic: "slow", opts: slow},
			{ctx: canceled, topic: "slow", err: context.Canceled},
			{ctx: s.Context(), topic: "a", opts: &events.Options{Replicas: 1}, err: gossip.ErrTooFewPeers}, // but published
			{ctx: brief, topic: "slow", err: context.DeadlineExceeded, isRefused: true},
			{ctx: s.Context(), topic: "a b", err: events.ErrBadTopic, isRefused: true},
			{ctx: s.Context(), topic: "a", opts: slow, err: gossip.ErrConfig, isRefused: true},
			{ctx: s.Context(), topic: "a", size: events.MaxPayload + 1, err: gossip.ErrTooLarge, isRefused: true},
			{ctx: s.Context(), topic: "a", size: events.MaxPayload, err: gossip.ErrLimit, isRefused: true},
		} {
			if err := bus.Publish(tc.ctx, tc.topic, make([]byte, tc.size), tc.opts); !errors.Is(err, tc.err) {
				s.Fatalf("Publish = %v, want %v", err, tc.err)
			}
			if tc.isRefused {
				want++
			}
			var got hook.CurrentProblem
			for _, p := range hook.Of(g).Problems() {
				if p.Text == "events are refused" {
					got = p
				}
			}
			if n := bus.Stats().Refused; n != want || got.Count != want || tc.isRefused && !errors.Is(got.Cause, tc.err) {
				s.Errorf("after %v, Refused = %d and the problem is %+v, want %d refusals", tc.err, n, got, want)
			}
		}
	})
}

func TestSubscribeErrors(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r, bus := subscribe(s, c.App(0), nil).read(0), events.For(c.App(0))
		publish(s, c.App(0), numbers(nil), 1, 1)
		s.RunFor(time.Second)
		check := func(topic string, opts *events.SubscribeOptions, want error) {
			if _, err := bus.Subscribe(s.Context(), topic, opts); !errors.Is(err, want) {
				s.Errorf("Subscribe(%q, %v) = %v, want %v", topic, opts, err, want)
			}
		}
		check("a:b", nil, events.ErrBadTopic)
		check("other", &events.SubscribeOptions{From: r.position()}, events.ErrBadPosition)
		if _, err := (events.Topic[int]{}).Subscribe(s.Context(), bus, nil); !errors.Is(err, gossip.ErrConfig) {
			s.Errorf("Subscribe on the zero Topic = %v, want ErrConfig", err)
		}
		_ = c.Stop(0)
		check("numbers", nil, gossip.ErrStopped)
		if err := bus.Publish(s.Context(), "numbers", nil, nil); !errors.Is(err, gossip.ErrStopped) {
			s.Errorf("Publish on a stopped node = %v, want ErrStopped", err)
		}
		s.RunFor(time.Second)
		if n := bus.Stats().Subscriptions; n != 0 {
			s.Errorf("the stopped node has %d subscriptions", n)
		}
	})
}

func TestUndecodableEventIsAGap(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r := subscribe(s, c.App(1), nil).read(0)
		publish(s, c.App(0), numbers(nil), 1, 1)
		if err := events.For(c.App(0)).Publish(s.Context(), "numbers", nil, nil); err != nil {
			s.Fatal(err)
		}
		publish(s, c.App(0), numbers(nil), 3, 3)
		s.RunFor(time.Second)
		r.want("1", "undecodable 1", "3")
		if _, err := r.got[1].Value(); !errors.As(err, new(*gossip.DecodeError)) {
			s.Errorf("Value() = %v, want a DecodeError", err)
		}
	})
}

func TestReplicasOutliveTheSender(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r := subscribe(s, c.App(1), nil).read(0)
		err := events.For(c.App(2)).Publish(s.Context(), "other", nil, &events.Options{Replicas: 3})
		if !errors.Is(err, gossip.ErrTooFewPeers) {
			s.Errorf("Publish with 3 replicas in a cluster of 3 = %v, want ErrTooFewPeers", err)
		}
		publish(s, c.App(0), numbers(&events.Options{Replicas: 1}), 1, 1)
		c.Partition(0)
		c.Crash(0)
		s.RunFor(time.Minute)
		r.want("1", "sender lost 0")
	})
}

func TestCanceledPublishDoesNotBlockTheTopic(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r, topic := subscribe(s, c.App(1), nil).read(0), numbers(&events.Options{Capacity: 1})
		publish(s, c.App(0), topic, 1, 1)
		ctx, cancel := context.WithTimeout(s.Context(), 100*time.Millisecond)
		defer cancel()
		if err := topic.Publish(ctx, events.For(c.App(0)), 99); !errors.Is(err, context.DeadlineExceeded) {
			s.Errorf("throttled Publish = %v, want DeadlineExceeded", err)
		}
		publish(s, c.App(0), topic, 2, 2)
		s.RunFor(time.Minute)
		r.want("1-2")
		if n := events.For(c.App(0)).Stats().Throttled; n != 2 {
			s.Errorf("Throttled = %d, want 2", n)
		}
	})
}

// A topic takes at most Capacity writes per second from Limits.WriteRate, however hard its publisher tries.
func TestEventsLeaveRoomForOtherWrites(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		g := newCluster(s, 1, func(cfg *gossip.Config) { cfg.Limits.WriteRate = 100 }).App(0)
		ctx, cancel := context.WithCancel(s.Context())
		defer cancel()
		go func() {
			for events.For(g).Publish(ctx, "flood", nil, &events.Options{Capacity: 40}) == nil {
			}
		}()
		for i := range 500 {
			s.RunFor(20 * time.Millisecond)
			if err := g.AddInfo("own", fmt.Append(nil, i), 0); err != nil {
				s.Fatal(err)
			}
		}
		if n := events.For(g).Stats().Published; n < 400 || n > 440 {
			s.Errorf("published %d events in 10s, want 40 per second", n)
		}
		cancel()
		s.RunFor(time.Second)
	})
}
