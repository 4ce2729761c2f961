package lifecycletest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// watchedSource is a source of seeds that reports its changes.
type watchedSource struct {
	seed     atomic.Pointer[transport.Addr]
	changed  atomic.Pointer[func()] // nil unless Watch is running
	lookups  atomic.Int64
	duration time.Duration // how long a lookup takes after it has read the seed
}

func (s *watchedSource) Resolve(context.Context) ([]transport.Addr, error) {
	s.lookups.Add(1)
	seed := s.seed.Load()
	time.Sleep(s.duration)
	if seed == nil {
		return nil, nil
	}
	return []transport.Addr{*seed}, nil
}

func (s *watchedSource) Watch(ctx context.Context, changed func()) error {
	s.changed.Store(&changed)
	defer s.changed.Store(nil)
	<-ctx.Done()
	return ctx.Err()
}

func (s *watchedSource) notify() { (*s.changed.Load())() }

// startWatching starts a node whose periodic lookups are at least 45 seconds apart.
func startWatching(t *testing.T, net *gossiptest.Network, r resolver.Resolver) *gossip.Gossip {
	cfg := config(net, 2)
	cfg.Resolvers, cfg.Timers.Resolve = []resolver.Resolver{r}, time.Minute
	return start(t, cfg)
}

func TestWatcherTriggersLookup(t *testing.T) {
	for name, changeAt := range map[string]time.Duration{"idle": 3 * time.Second, "during a lookup": time.Second / 2} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				first, source := config(net, 1), &watchedSource{duration: time.Second}
				start(t, first)
				g := startWatching(t, net, &gossipfake.Resolver{Base: source})
				pass(changeAt)
				seed := first.Transport.Addr()
				source.seed.Store(&seed)
				source.notify()
				pass(2 * time.Second)
				if peers := g.Outgoing(); len(peers) != 1 {
					t.Errorf("Outgoing = %v, want node 1", peers)
				}
			})
		})
	}
}

func TestWatcherIsRateLimitedAndStopped(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		source := new(watchedSource)
		g := startWatching(t, net, source)
		pass(time.Second)
		for range 100 {
			source.notify()
			pass(100 * time.Millisecond)
		}
		if n := source.lookups.Load(); n != 2 {
			t.Errorf("made %d lookups, want one at the start and one for the changes", n)
		}
		if err := g.SetResolvers(nil); err != nil {
			t.Fatal(err)
		}
		pass(time.Hour)
		if source.changed.Load() != nil || source.lookups.Load() != 2 || g.Stats().ResolverErrors != 0 {
			t.Error("the node still uses the resolver that SetResolvers replaced, or counted it as failed")
		}
	})
}

func TestFailedWatcherIsRestarted(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var calls atomic.Int64
		g := startWatching(t, net, &gossipfake.Resolver{WatchFunc: func(context.Context, func()) error {
			switch calls.Add(1) {
			case 1:
				return errors.New("connection lost")
			case 2:
				panic("bug")
			}
			return nil
		}})
		pass(10 * time.Minute)
		if n, errs := calls.Load(), g.Stats().ResolverErrors; n != 3 || errs != 2 {
			t.Errorf("Watch was called %d times with %d errors, want 3 and 2", n, errs)
		}
	})
}
