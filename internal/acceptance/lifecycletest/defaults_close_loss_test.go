package lifecycletest_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// beginRestart starts the node "b" from disk with the seed "a", and returns as soon as it has a link, before it is ready.
func (s *site) beginRestart(disk storage.Store) nodetest.Started {
	s.Helper()
	s.setLatency(20 * time.Millisecond)
	g := s.bare("b", persisting(disk), "a")
	for end := s.Now() + time.Second; len(g.Status().Links) == 0 && s.Now() < end; {
		s.RunFor(time.Millisecond)
	}
	if len(g.Status().Links) == 0 || g.CheckReady() == nil {
		s.Fatalf("the node has the links %v, and CheckReady = %v; want a link and an error", g.Status().Links, g.CheckReady())
	}
	return g
}

// persisting returns the settings of a node that persists all entries.
func persisting(disk storage.Store) gossip.Config {
	return gossip.Config{Store: disk, KeepInfos: []string{""}}
}

func countOrders(n *grapevine.Node) (total int) {
	for range n.Infos("order:") {
		total++
	}
	return total
}

// Only the store of b has the orders. An operator who gets nil may delete that store.
func TestStopBeforeReadinessHandsOverOrReports(t *testing.T) {
	for _, tt := range []struct {
		orders int
		want   error
	}{{1, nil}, {200, nil}, {1000, gossip.ErrTooFewPeers}} {
		for _, how := range []string{"Shutdown", "Run"} {
			t.Run(fmt.Sprint(how, " ", tt.orders), func(t *testing.T) {
				shortrun.OnlyRows(t, "Run 1", "Shutdown 1000")
				onSite(t, func(s *site) {
					disk := new(storage.Memory)
					b := s.start("b", grapevine.Config{Store: disk})
					for i := range tt.orders {
						s.put(b, fmt.Sprint("order:", i))
					}
					s.must(b.Close())
					a := s.plain("a")

					g := s.beginRestart(disk)
					stop := g.StopRun
					if how == "Shutdown" {
						stop = func() error { return g.Shutdown(s.Context()) }
					}
					err := stop()
					if got := countOrders(a); !errors.Is(err, tt.want) || (got == tt.orders) != (err == nil) {
						s.Fatalf("%s = %v, and %d of %d orders have arrived; want %v", how, err, got, tt.orders, tt.want)
					}
					if err != nil {
						s.wantText(err, "start a node from that store again")
						s.start("b", grapevine.Config{Store: disk}, "a")
						s.RunFor(time.Second)
						if got := countOrders(a); got != tt.orders {
							s.Errorf("after another start, %d of %d orders have arrived", got, tt.orders)
						}
					}
				})
			})
		}
	}
}

// A node that hands over its store before it has caught up must not bring back what the cluster has deleted.
func TestStopBeforeReadinessRevivesNothing(t *testing.T) {
	onSite(t, func(s *site) {
		disk := new(storage.Memory)
		a := s.plain("a")
		b := s.start("b", grapevine.Config{Store: disk}, "a")
		s.put(b, "order:1")
		s.must(b.Close())
		s.must(a.Delete(s.Context(), "order:1", nil))
		s.RunFor(time.Minute)

		g := s.beginRestart(disk)
		s.must(g.Shutdown(s.Context()))
		if got := countOrders(a); got != 0 {
			s.Errorf("%d deleted orders are back, want 0", got)
		}
	})
}

// On a busy machine, a node that has left keeps its port for a while, and closes every connection that it accepts.
func TestLastNodeOutlastsAPeerThatIsExiting(t *testing.T) {
	onSite(t, func(s *site) {
		first := s.start("first", grapevine.Config{Configure: func(c *gossip.Config) {
			base := c.Transport
			c.Transport = &gossipfake.Transport{Base: base, CloseFunc: func() error {
				time.Sleep(300 * time.Millisecond)
				return base.Close()
			}}
		}})
		last := s.plain("last", "first")
		s.put(last, "flag:pay")

		s.At(s.Now(), func() { first.Close() })
		s.RunFor(20 * time.Millisecond)
		s.must(last.Close())
	})
}

// A loss is returned once by the call that stops the node. Leave does not stop it, and its result is often ignored.
func TestCloseRepeatsOnlyTheLossOfLeave(t *testing.T) {
	for name, tt := range map[string]struct {
		call func(context.Context, *grapevine.Node) error
		want error
	}{
		"Shutdown": {func(ctx context.Context, n *grapevine.Node) error { return n.Shutdown(ctx) }, nil},
		"Stop":     {func(ctx context.Context, n *grapevine.Node) error { return n.Stop(ctx) }, nil},
		"Leave": {func(ctx context.Context, n *grapevine.Node) error {
			_, err := n.Leave(ctx)
			return err
		}, gossip.ErrTooFewPeers},
	} {
		onSite(t, func(s *site) {
			s.plain("a")
			b := s.plain("b", "a")
			s.isolate("b")
			s.put(b, "flag:pay")
			if err := tt.call(s.Context(), b); !errors.Is(err, gossip.ErrTooFewPeers) {
				s.Errorf("%s = %v, want ErrTooFewPeers", name, err)
			}
			if err := b.Close(); !errors.Is(err, tt.want) {
				s.Errorf("Close after %s = %v, want %v", name, err, tt.want)
			}
		})
	}
}

// A handover takes a step for each dial, so a step must not decode the descriptors of all members.
func TestCloseWithUnreachablePeersIsCheap(t *testing.T) {
	if testing.Short() {
		t.Skip("starts 100 nodes")
	}
	nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
		last := mustStart(t, onNetwork(network, "last"))
		var others []*grapevine.Node
		for i := range 99 {
			others = append(others, mustStart(t, onNetwork(network, fmt.Sprint("n", i), "last")))
		}
		nodetest.Must(t, last.Put(t.Context(), "flag:pay", nil, nil))
		time.Sleep(10 * time.Second)

		// The others end behind a partition, so that only the work of one node is counted.
		network.Partition([]transport.Addr{transport.MakeAddr("mem", "last")})
		for i := range others {
			network.Crash(transport.MakeAddr("mem", fmt.Sprint("n", i)))
		}
		var wg sync.WaitGroup
		for _, n := range others {
			wg.Go(func() { n.Close() })
		}
		wg.Wait()

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := last.Close()
		runtime.ReadMemStats(&after)
		if got := after.Mallocs - before.Mallocs; got > 150_000 || !errors.Is(err, gossip.ErrTooFewPeers) {
			t.Errorf("Close = %v after %d allocations, want ErrTooFewPeers after at most 150,000", err, got)
		}
	})
}

// A node that stops as soon as it has read its store must still look for its cluster.
func TestStopBeforeTheFirstLookUp(t *testing.T) {
	for _, isCutOff := range []bool{false, true} {
		onSite(t, func(s *site) {
			disk := new(storage.Memory)
			b := s.start("b", grapevine.Config{Store: disk})
			s.put(b, "order:1")
			s.must(b.Close())
			a := s.plain("a")
			want, wantErr := 1, error(nil)
			if isCutOff {
				s.isolate("b")
				want, wantErr = 0, gossip.ErrTooFewPeers
			}

			cfg, seed := persisting(disk), transport.MakeAddr("tcp", s.address("a"))
			cfg.Resolvers = []resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
				time.Sleep(50 * time.Millisecond)
				return []transport.Addr{seed}, nil
			})}
			if err := s.bare("b", cfg, "").StopRun(); !errors.Is(err, wantErr) || countOrders(a) != want {
				s.Errorf("cut off %t: stop = %v, and %d orders have arrived; want %v and %d", isCutOff, err, countOrders(a), wantErr, want)
			}
		})
	}
}

// A node whose seeds list only itself, and that has never had a peer, is its whole cluster even before it is ready.
func TestLoneNodeStopsQuietlyAtAnyTime(t *testing.T) {
	onSite(t, func(s *site) {
		memory := new(storage.Memory)
		disk := &gossipfake.Store{Base: memory, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
			time.Sleep(10 * time.Millisecond)
			return memory.Get(ctx, key)
		}}
		for i := range 20 {
			g := s.bare("a", persisting(disk), "a")
			if i%2 == 0 {
				s.must(g.Put(s.Context(), fmt.Sprint("order:", i), nil, nil))
			}
			s.RunFor(time.Duration(i/2) * 5 * time.Millisecond)
			if err := g.StopRun(); err != nil {
				s.Errorf("stop %d = %v, want nil", i, err)
			}
		}
	})
}

// A call that is made while the store is loading reaches the core before the node's descriptor does.
func TestLeaveBeforeTheDescriptorHandsOverOrReports(t *testing.T) {
	for _, isCutOff := range []bool{false, true} {
		onSite(t, func(s *site) {
			a := s.plain("a")
			want, wantErr := 1, error(nil)
			if isCutOff {
				s.isolate("b")
				want, wantErr = 0, gossip.ErrTooFewPeers
			}
			g := s.bare("b", gossip.Config{Store: slowToLoad(6 * time.Second)}, "a") // Start waits for five
			s.must(g.AddInfo("order:1", nil, 0))
			if _, err := g.Leave(s.Context()); !errors.Is(err, wantErr) || countOrders(a) != want {
				s.Errorf("cut off %t: Leave = %v, and %d orders have arrived; want %v and %d", isCutOff, err, countOrders(a), wantErr, want)
			}
		})
	}
}

// slowToLoad returns an empty store that answers no read for the given time.
func slowToLoad(d time.Duration) storage.Store {
	memory, end := new(storage.Memory), time.Now().Add(d)
	return &gossipfake.Store{Base: memory, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
		select {
		case <-time.After(time.Until(end)):
		case <-ctx.Done():
		}
		return memory.Get(ctx, key)
	}}
}

// AddInfo has returned nil, so only the stop can report that the node has dropped the write.
func TestStopWhileTheStoreLoadsReportsDroppedWrites(t *testing.T) {
	for name, tt := range map[string]struct {
		write func(*gossip.Gossip) error
		want  error
	}{
		"AddInfo":     {func(g *gossip.Gossip) error { return g.AddInfo("order:1", nil, 0) }, gossip.ErrTooFewPeers},
		"SetDraining": {func(g *gossip.Gossip) error { return g.SetDraining(true) }, nil},
	} {
		onSite(t, func(s *site) {
			s.plain("a")
			g := s.bare("b", gossip.Config{Store: slowToLoad(time.Minute)}, "a")
			s.must(tt.write(g.Gossip))
			if err := g.StopRun(); !errors.Is(err, tt.want) {
				s.Errorf("stop after %s = %v, want %v", name, err, tt.want)
			}
		})
	}
}

// A fake clock need not implement clock.Manual. No handover can end while it stands still.
func TestRunReportsNoLossWhileAFakeClockStandsStill(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
		a, manual := mustStart(t, onNetwork(network, "a")), gossiptest.NewClock(time.Now())
		g, stop := nodetest.StartStop(t, gossip.Config{
			ClusterID: "shop", Name: "b", Transport: network.Listen("b"), Clock: struct{ clock.Clock }{manual},
			Resolvers: []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "a"))},
		})
		nodetest.MustAdd(t, g, "order:1", "")
		for range 300 {
			time.Sleep(10 * time.Millisecond)
			manual.Advance(10 * time.Millisecond)
		}
		if err := stop(); err != nil || countOrders(a) != 1 {
			t.Errorf("stop = %v, and %d orders have arrived; want nil and 1", err, countOrders(a))
		}
	})
}
