package events_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

type cluster = gossiptest.Cluster[*gossip.Gossip]

func isFull() bool { return os.Getenv("GRAPEVINE_FULL") != "" }

// newCluster starts n nodes and lets them join. The function configure may be nil.
func newCluster(s *gossiptest.Sim, n int, configure func(*gossip.Config)) *cluster {
	c := nodetest.NewCluster(s, n, configure)
	s.RunFor(20 * time.Second)
	return c
}

// named gives each node a name, such as "web-1".
func named(cfg *gossip.Config) { cfg.Name = fmt.Sprint("web-", cfg.NodeID) }

func numbers(opts *events.Options) events.Topic[int] {
	return events.NewTopic("numbers", gossip.JSON[int](), opts)
}

// publish publishes the numbers from first to last.
func publish(s *gossiptest.Sim, g *gossip.Gossip, topic events.Topic[int], first, last int) {
	s.Helper()
	for i := first; i <= last; i++ {
		if err := topic.Publish(s.Context(), events.For(g), i); err != nil {
			s.Fatal(err)
		}
	}
}

// A reader records what a subscription delivers.
type reader struct {
	s      *gossiptest.Sim
	events iter.Seq[events.Event[int]]
	cancel func()

	mu  sync.Mutex // guards got
	got []events.Event[int]
}

// subscribe starts a subscription, but does not read from it.
func subscribe(s *gossiptest.Sim, g *gossip.Gossip, opts *events.SubscribeOptions) *reader {
	s.Helper()
	ctx, cancel := context.WithCancel(s.Context())
	all, err := numbers(nil).Subscribe(ctx, events.For(g), opts)
	if err != nil {
		s.Fatal(err)
	}
	return &reader{s: s, events: all, cancel: cancel}
}

// read starts to read in the background, and spends the given time on each event.
func (r *reader) read(work time.Duration) *reader {
	go func() {
		for e := range r.events {
			r.mu.Lock()
			r.got = append(r.got, e)
			r.mu.Unlock()
			select {
			case <-time.After(work):
			case <-r.s.Context().Done():
			}
		}
	}()
	return r
}

// filter returns a reader with the events that r has received so far and for which keep returns true.
func (r *reader) filter(keep func(events.Event[int]) bool) *reader {
	r.mu.Lock()
	defer r.mu.Unlock()
	drop := func(e events.Event[int]) bool { return !keep(e) }
	return &reader{s: r.s, got: slices.DeleteFunc(slices.Clone(r.got), drop)}
}

// position returns the position of the last event, after a round trip through its text.
func (r *reader) position() (p events.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := p.UnmarshalText([]byte(r.got[len(r.got)-1].Position.String())); err != nil {
		r.s.Fatal(err)
	}
	return p
}

// want checks everything that has been delivered. A run of consecutive numbers is written as "1-5", and a gap as
// its reason and size, such as "missed 3" or "sender lost 0".
func (r *reader) want(want ...string) {
	r.s.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	var got []string
	var first, last int
	for _, e := range r.got {
		n, err := e.Value()
		var gap *events.Gap
		switch {
		case errors.As(err, &gap):
			got, last = append(got, fmt.Sprint(gap.Reason, gap.Count)), 0
		case last != 0 && n == last+1:
			got[len(got)-1], last = fmt.Sprintf("%d-%d", first, n), n
		default:
			got, first, last = append(got, fmt.Sprint(n)), n, n
		}
	}
	if !slices.Equal(got, want) {
		r.s.Errorf("at %v, the subscriber has received %q, want %q", r.s.Now(), got, want)
	}
}
