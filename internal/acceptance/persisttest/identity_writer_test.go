package persisttest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// A rival is a node whose ID another process may use.
type rival struct {
	*gossip.Gossip
	view *gossip.View[string]
}

// Run goes on after the node has lost its ID, so that the test decides when the host goes down.
func (r *rival) Run(ctx context.Context) error {
	_ = r.Gossip.Run(ctx) // wantShown fails if the wrong node has stopped
	<-ctx.Done()
	return nil
}

// startRival creates a node, which writes the given backends before it joins.
func startRival(s *gossiptest.Sim, cfg gossip.Config, backends ...string) *rival {
	cfg.Interval = 0 // as in production, because the tests wait for minutes
	g, err := gossip.New(cfg)
	if err != nil {
		s.Fatal(err)
	}
	r := &rival{Gossip: g}
	for _, name := range backends {
		r.register(s, name)
	}
	if r.view, err = backendKey.View(g, &gossip.ViewOptions[string]{SkipGone: true}); err != nil {
		s.Fatal(err)
	}
	return r
}

func (r *rival) register(s *gossiptest.Sim, name string) {
	if err := backendKey.For(name).Put(s.Context(), r.Gossip, "up", &gossip.WriteOptions{NoWait: true}); err != nil {
		s.Fatal(err)
	}
}

// wantShown lets the cluster settle, and then checks the backends that each running host lists.
func wantShown(s *gossiptest.Sim, c *gossiptest.Cluster[*rival], want ...string) {
	s.Helper()
	s.RunFor(3 * time.Minute)
	for i := range c.Len() {
		if !c.Up(i) {
			continue
		}
		var shown []string
		for name := range c.App(i).view.All() {
			shown = append(shown, name)
		}
		if !slices.Equal(shown, want) {
			s.Errorf("host %d shows %q, want %q", i, shown, want)
		}
	}
}

// republish restarts the i'th host while it is cut off, so that it republishes what it has restored.
func republish(s *gossiptest.Sim, c *gossiptest.Cluster[*rival], i int) {
	c.Partition(i)
	c.Crash(i)
	c.Start(i)
	s.RunFor(3 * time.Minute)
	c.Heal()
}

// TestSkipGoneAfterRaisedIncarnation lets other processes use the ID of a writer, which keeps the ID under ever higher
// incarnations. All of its entries must be shown until it restarts, and none of those of the other processes.
func TestSkipGoneAfterRaisedIncarnation(t *testing.T) {
	for _, steps := range [][]string{
		{"duplicate"}, {"republish", "duplicate"}, {"duplicate", "republish"}, {"duplicate", "duplicate", "republish", "duplicate"},
	} {
		runRow(t, fmt.Sprint(steps), func(t *testing.T) {
			gossiptest.RunSeeds(t, sized(1, 1, 2), func(s *gossiptest.Sim) {
				c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *rival {
					cfg := nodetest.ConfigWithStore(h)
					if h.Index() < 3 {
						cfg.NodeID = gossip.NodeID(h.Index() + 1) // the copies of host 2 win ties
						return startRival(s, cfg)
					}
					cfg.NodeID = 1
					return startRival(s, cfg, "of a duplicate")
				})
				var want []string
				for i, step := range steps {
					want = append(want, fmt.Sprint(i))
					c.App(0).register(s, want[i])
					wantShown(s, c, want...)
					if step == "duplicate" {
						c.Add()
						s.RunFor(time.Minute)
						c.Crash(c.Len() - 1)
					} else {
						republish(s, c, 2)
					}
					wantShown(s, c, want...)
				}

				c.Crash(0)
				c.Start(0)
				wantShown(s, c)
			})
		})
	}
}

// TestSkipGoneAfterRename starts a writer from a copy of another node's saved ID, so that it takes a new one. Its entry must be
// shown for as long as it runs, and no longer.
func TestSkipGoneAfterRename(t *testing.T) {
	for _, isRepublished := range []bool{false, true} {
		runRow(t, fmt.Sprint("republished ", isRepublished), func(t *testing.T) {
			gossiptest.RunSeeds(t, sized(1, 2, 8), func(s *gossiptest.Sim) {
				saved := map[string][]byte{}
				c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *rival {
					cfg := nodetest.ConfigWithStore(h)
					switch h.Index() {
					case 0:
						cfg.NodeID, cfg.KeepNodeID = 0, true
					case 2:
						cfg.NodeID = 1<<63 - 1 // its copies win ties
					case 3:
						cfg.NodeID, cfg.KeepNodeID = 0, true
						for key, value := range saved {
							if err := cfg.Store.Put(s.Context(), key, value); err != nil {
								s.Fatal(err)
							}
						}
						return startRival(s, cfg, "a")
					}
					return startRival(s, cfg)
				})
				s.RunFor(time.Minute)
				_, err := c.Ask(0, func(*rival) (any, error) {
					store := c.Host(0).Store()
					keys, err := store.List(s.Context(), "gossip.self")
					for i := 0; i < len(keys) && err == nil; i++ {
						saved[keys[i]], err = store.Get(s.Context(), keys[i])
					}
					return nil, err
				})
				if err != nil || len(saved) == 0 {
					s.Fatalf("copied %d keys of the saved ID: %v", len(saved), err)
				}

				c.Add()
				wantShown(s, c, "a")
				if isRepublished {
					republish(s, c, 2)
					wantShown(s, c, "a")
				}
				c.Crash(3)
				wantShown(s, c)
			})
		})
	}
}
