package kittest

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
)

// In production, a node without a store keeps nothing, and one with a store keeps the bans and the entries that it has selected.
func TestHostPersistsWhatProductionDoes(t *testing.T) {
	type node struct {
		gossiptest.App
		*gossip.Gossip
	}
	type creator func(h *gossiptest.Host, own storage.Store) node
	bare := func(change func(cfg *gossip.Config, h *gossiptest.Host, own storage.Store)) creator {
		return func(h *gossiptest.Host, own storage.Store) node {
			cfg := h.Config()
			change(&cfg, h, own)
			g := nodetest.New(h.Sim(), cfg)
			return node{g, g}
		}
	}
	started := func(cfg grapevine.Config) creator {
		return func(h *gossiptest.Host, _ storage.Store) node {
			cfg.Host, cfg.Cluster = struct{ *gossiptest.Host }{h}, "test"
			n, err := grapevine.Start(h.Sim().Context(), cfg)
			nodetest.Must(h.Sim(), err)
			return node{n, n.Gossip}
		}
	}
	for name, tt := range map[string]struct {
		create creator
		want   string
	}{
		"New":                        {bare(func(*gossip.Config, *gossiptest.Host, storage.Store) {}), ""},
		"New with the host's store":  {bare(func(c *gossip.Config, h *gossiptest.Host, _ storage.Store) { c.Store = h.Store() }), "flag:a lock:a barred:99"},
		"New with its own store":     {bare(func(c *gossip.Config, _ *gossiptest.Host, own storage.Store) { c.Store = own }), "flag:a lock:a barred:99"},
		"Start":                      {started(grapevine.Config{}), ""},
		"Start with Dir":             {started(grapevine.Config{Dir: "/data"}), "flag:a lock:a barred:99"},
		"Start with Dir and Persist": {started(grapevine.Config{Dir: "/data", Persist: []string{"flag:"}}), "flag:a barred:99"},
	} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				own := new(storage.Memory)
				var g *gossip.Gossip
				c := gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) gossiptest.App {
					n := tt.create(h, own)
					g = n.Gossip
					return n.App
				})
				nodetest.Must(s, errors.Join(g.Put(s.Context(), "flag:a", nil, nil), g.Put(s.Context(), "lock:a", nil, nil), g.Bar(99, "stolen")))
				s.RunFor(3 * time.Second)
				c.Crash(0)
				c.Start(0)
				s.RunFor(time.Second)
				var kept []string
				for _, key := range []string{"flag:a", "lock:a", "barred:99"} {
					if _, err := g.GetInfo(key); err == nil {
						kept = append(kept, key)
					}
				}
				if got := strings.Join(kept, " "); got != tt.want {
					s.Errorf("after a crash, the node has %q, want %q", got, tt.want)
				}
			})
		})
	}
}

func TestMissingStoreNamesTheRemedy(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		gossiptest.NewCluster(s, 1, func(h *gossiptest.Host) runFunc {
			cfg := h.Config()
			cfg.KeepInfos = []string{"flag:"}
			_, newErr := gossip.New(cfg)
			_, startErr := grapevine.Start(s.Context(), grapevine.Config{Host: struct{ grapevine.Host }{h}, Cluster: "test", Dir: "/data"})
			for want, err := range map[string]error{"set Store to the result of Host.Store": newErr, "must embed it": startErr} {
				if !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), want) {
					s.Errorf("the error is %v, want ErrConfig with %q", err, want)
				}
			}
			return func(ctx context.Context) error {
				<-ctx.Done()
				return nil
			}
		})
	})
}
