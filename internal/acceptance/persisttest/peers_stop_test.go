package persisttest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
)

// leaveAndStop returns a function that has a node leave, and then stops it.
func leaveAndStop(t *testing.T, g *gossip.Gossip, stop func()) func() {
	return func() {
		t.Helper()
		if _, err := g.Leave(context.Background()); err != nil {
			t.Errorf("node %d: %v", g.GetNodeID(), err)
		}
		stop()
	}
}

// storesPeer reports whether a store has the address of a node.
func storesPeer(t *testing.T, store storage.Store, id gossip.NodeID) bool {
	t.Helper()
	value, err := store.Get(t.Context(), peersKey)
	if err != nil {
		t.Error(err)
	}
	return strings.Contains(string(value), fmt.Sprintf(`"n%d"`, id))
}

// TestClusterReformsAfterEarlyStop stops all nodes almost simultaneously, a second after they start. They must have
// persisted enough peer addresses to form a cluster again without resolvers.
func TestClusterReformsAfterEarlyStop(t *testing.T) {
	for _, leaves := range []bool{false, true} {
		runRow(t, fmt.Sprint("leaves=", leaves), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				stores := make([]storage.Memory, 12)
				var nodes []*gossip.Gossip
				var stops []func()
				for i := range stores {
					cfg := config(net, gossip.NodeID(1+i))
					cfg.Store = &stores[i]
					g, stop := nodetest.Run(t, cfg)
					if leaves {
						stop = leaveAndStop(t, g, stop)
					}
					nodes, stops = append(nodes, g), append(stops, stop)
				}
				pass(time.Second)
				var stopping sync.WaitGroup
				for i, stop := range stops {
					pass(time.Duration(i%3) * 700 * time.Microsecond) // stagger the stops, so that some nodes see others stop
					stopping.Go(stop)
				}
				stopping.Wait()
				for i := range nodes {
					for j := range i {
						if !storesPeer(t, &stores[i], gossip.NodeID(1+j)) && !storesPeer(t, &stores[j], gossip.NodeID(1+i)) {
							t.Errorf("nodes %d and %d were members, and neither stores the other", 1+i, 1+j)
						}
					}
				}

				var restarted []*gossip.Gossip
				for i := range stores {
					cfg := config(net, gossip.NodeID(1+i))
					cfg.Store, cfg.Resolvers = &stores[i], nil
					restarted = append(restarted, start(t, cfg))
				}
				mustAdd(t, restarted[0], "k", "v")
				pass(10 * time.Second)
				for _, g := range restarted {
					wantInfo(t, g, "k", "v")
				}
			})
		})
	}
}

// TestNodeComesBackAfterLeave makes a node leave and stop before its first periodic write of peer addresses. It
// must still rejoin without resolvers.
func TestNodeComesBackAfterLeave(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		mustAdd(t, start(t, config(net, 1)), "k", "v")
		cfg := config(net, 2)
		cfg.Store = new(storage.Memory)
		g, stop := nodetest.Run(t, cfg)
		pass(3 * time.Second)
		leaveAndStop(t, g, stop)()

		cfg.Transport, cfg.Resolvers = net.Listen("n2"), nil
		g = start(t, cfg)
		pass(2 * time.Second)
		wantInfo(t, g, "k", "v")
	})
}

// TestStopStoresCurrentPeers stops a node less than a minute after it persisted its only peer, which has since been
// replaced. Stopping must persist the new peer.
func TestStopStoresCurrentPeers(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := new(peersStore)
		cfg := config(net, 1)
		cfg.Store = store
		_, stop := nodetest.Run(t, cfg)
		_, stopSecond := nodetest.Run(t, config(net, 2))
		pass(10 * time.Second)
		start(t, config(net, 3))
		pass(time.Second)
		stopSecond()
		pass(30 * time.Second)
		stop()
		value, err := store.Memory.Get(t.Context(), peersKey)
		if want := `{"version":1,"peers":[{"network":"mem","address":"n3"}]}`; err != nil || withoutSeeds(value) != want {
			t.Errorf("the store has %s, %v, want %s", value, err, want)
		}
	})
}

// TestStopStoresOtherMembers stops a node that has fewer links than the number of addresses it may persist. It must
// fill the list with other members.
func TestStopStoresOtherMembers(t *testing.T) {
	shortrun.Skip(t, "starts thirty nodes")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		for id := gossip.NodeID(2); id <= 30; id++ {
			start(t, config(net, id))
		}
		store := new(peersStore)
		cfg := config(net, 1)
		cfg.Store = store
		g, stop := nodetest.Run(t, cfg)
		pass(4 * time.Second)
		links := len(g.Status().Links)
		stop()
		value, err := store.Memory.Get(t.Context(), peersKey)
		if got := strings.Count(string(value), "address"); err != nil || got != 16 || links >= got {
			t.Errorf("after %d links, the store has %d addresses, want 16: %s, %v", links, got, value, err)
		}
	})
}

// TestFinalPeersReplaceWriteInFlight stops a node during a slow write of peer addresses, after another peer has
// joined. The Store must end up with the newer list.
func TestFinalPeersReplaceWriteInFlight(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var begun atomic.Bool
		store := newDatabase(nil).Connect(nil, func(c gossiptest.StoreCall) gossiptest.StoreVerdict {
			if c.Method == "Put" && c.Key == peersKey && !begun.Swap(true) {
				return gossiptest.StoreVerdict{Stall: 2 * time.Second, IgnoresContext: true}
			}
			return gossiptest.StoreVerdict{}
		})
		cfg := config(net, 1)
		cfg.Store = store
		_, stop := nodetest.Run(t, cfg)
		start(t, config(net, 2))
		for !begun.Load() {
			pass(100 * time.Millisecond)
		}
		start(t, config(net, 3))
		pass(time.Second)
		stop()
		value, err := store.Get(t.Context(), peersKey)
		if want := `{"version":1,"peers":[{"network":"mem","address":"n2"},{"network":"mem","address":"n3"}]}`; err != nil ||
			withoutSeeds(value) != want {
			t.Errorf("the store has %s, %v, want %s", value, err, want)
		}
	})
}

// TestStopWhenPersistingPeersFails stops a node whose Store rejects the peer addresses. Run must return nil, and
// the error must be counted and logged.
func TestStopWhenPersistingPeersFails(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		start(t, config(net, 1))
		cfg := config(net, 2)
		cfg.Store = &peersStore{put: func(context.Context) error { return errors.New("disk full") }}
		var log nodetest.Log
		cfg.Logger = log.Logger(slog.LevelDebug)
		g, stop := nodetest.Run(t, cfg)
		pass(time.Second)
		stop()
		if got := g.Stats().StoreErrors; got != 2 || !strings.Contains(log.String(), "disk full") {
			t.Errorf("%d store errors, want 2 (at the first link and at the stop) and a log line:\n%s", got, &log)
		}
	})
}

// TestLeaveReturnsWhileOthersLeave makes most nodes write, leave and stop within milliseconds. Leave must not wait
// for a peer that has itself left.
func TestLeaveReturnsWhileOthersLeave(t *testing.T) {
	shortrun.Skip(t, "runs many scenarios")
	for round := range 10 {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			const all, stay = 16, 4
			var nodes []*gossip.Gossip
			var stops []func()
			for id := range gossip.NodeID(all) {
				g, stop := nodetest.Run(t, config(net, 1+id))
				nodes, stops = append(nodes, g), append(stops, stop)
			}
			pass(time.Duration(3+round%5) * time.Second)
			var leaving sync.WaitGroup
			for i, g := range nodes[stay:] {
				mustAdd(t, g, fmt.Sprint("k", i), "v")
				pass(time.Duration(round%4) * 500 * time.Microsecond)
				leaving.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					if _, err := g.Leave(ctx); err != nil {
						t.Errorf("round %d: node %d: %v", round, g.GetNodeID(), err)
					}
					stops[stay+i]()
				})
			}
			leaving.Wait()
		})
	}
}
