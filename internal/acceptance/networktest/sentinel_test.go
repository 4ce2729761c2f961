package networktest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// haveSentinel returns an error unless every server in all has a live sentinel and is ready.
func haveSentinel(all ...*server) error {
	for _, p := range all {
		if _, err := p.GetInfo(gossip.KeySentinel); err != nil || !hook.Of(p).IsConnected() {
			return fmt.Errorf("server %d: sentinel: %v; ready: %v", p.id, err, hook.Of(p).IsConnected())
		}
	}
	return nil
}

// All hubs are down until the sentinel has expired, so the only sentinel that they receive after their restart is
// an expired one. They must resume a default sentinel, but must not stand in for a configured keeper.
func TestSentinelAfterAllHubsWereDown(t *testing.T) {
	for _, c := range []struct {
		back      int // number of hubs that return
		hasKeeper bool
	}{{back: 1}, {back: hubs}, {back: 2, hasKeeper: true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				s.configure = func(id int, cfg *gossip.Config) {
					cfg.DialOnly, cfg.KeepSentinel = id > hubs, c.hasKeeper && id == hubs
				}
				all := s.grow(1, hubs+3)
				s.leave(all[:hubs]...)
				t.RunFor(15 * time.Second)
				if !c.hasKeeper {
					s.grow(1, c.back)
				} else {
					// Two hubs that meet before any other node has found them would rightly act as a new cluster.
					for id := 1; id <= c.back; id++ {
						s.grow(id, id)
					}
					for _, p := range all[hubs:] {
						if st := p.Status(); !st.Partitioned || len(st.Links) == 0 {
							t.Errorf("no keeper: server %d has %d links, Partitioned = %v, want links and true",
								p.id, len(st.Links), st.Partitioned)
						}
					}
					s.grow(hubs, hubs)
				}
				must(t, haveSentinel(s.running()...))
			})
		})
	}
}

// A server that is left alone stops writing the sentinel. Its replacements each stop their predecessor as soon as
// they have caught up, so they never see a live sentinel. When the cluster grows again, it must get one.
func TestSentinelAfterRollingUpdatesOfOneServer(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.leave(s.grow(1, 2)[1])
		t.RunFor(15 * time.Second)
		s.configure = func(id int, cfg *gossip.Config) { cfg.Resolvers = seeds(id - 1) }
		for id := 2; id <= 4; id++ {
			must(t, hook.Of(s.start(id)).WaitCaughtUp(t.Context()))
			s.leave(s.all[id-1])
			t.RunFor(15 * time.Second)
		}
		s.start(5)
		within(t, 5*time.Second, "the sentinel is back", func() error { return haveSentinel(s.running()...) })
	})
}

// After a scale-down to one server, DNS lists only that server. Nothing remains that it could be partitioned from.
func TestLastServerIsNotPartitioned(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		var listed atomic.Int32
		listed.Store(2)
		s.configure = func(_ int, cfg *gossip.Config) {
			cfg.Resolvers = []resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
				return []transport.Addr{address(1), address(2)}[:listed.Load()], nil
			})}
		}
		all := s.grow(1, 2)
		s.leave(all[1])
		t.RunFor(15 * time.Second)
		if !all[0].Status().Partitioned {
			t.Error("a server without links is not partitioned, although DNS lists another")
		}
		listed.Store(1)
		t.RunFor(15 * time.Second)
		must(t, haveSentinel(all[0]))
	})
}
