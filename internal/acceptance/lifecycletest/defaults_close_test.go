package lifecycletest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// The first node has no seeds, so it is ready and empty after a restart. The last holder of the entry must find it.
func TestLastMemberHandsOverToARestartedFirstNode(t *testing.T) {
	for _, down := range []time.Duration{0, 2 * time.Second, 20 * time.Second} {
		for _, isChain := range []bool{false, true} {
			for _, isCutOff := range []bool{false, true} {
				t.Run(fmt.Sprint("down ", down, " chain ", isChain, " cut off ", isCutOff), func(t *testing.T) {
					shortrun.OnlyRows(t, "down 2s chain true cut off false", "down 0s chain false cut off true")
					onSite(t, func(s *site) {
						first := s.plain("first")
						last := s.plain("second", "first")
						if second := last; isChain {
							last = s.plain("third", "second")
							s.RunFor(time.Minute)
							s.must(second.Close())
						}
						s.put(first, "flag:pay")
						s.RunFor(time.Minute)
						s.must(first.Close())
						s.RunFor(down)
						if isCutOff {
							s.isolate("first")
						}
						first = s.plain("first")
						if err := last.Close(); !isCutOff {
							s.must(err)
							s.wantKey(first, "flag:pay")
						} else if !errors.Is(err, gossip.ErrTooFewPeers) {
							s.Errorf("Close returned %v, want ErrTooFewPeers", err)
						}
					})
				})
			}
		}
	}
}

// Away from loopback, only the descriptor tells that the silent address of a member which has just left may have a ready node.
func TestSilentFirstNodeOnAnotherMachine(t *testing.T) {
	for _, hasSeeds := range []bool{false, true} {
		gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
			s.SkipCheck()
			c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) *grapevine.Node {
				n, err := grapevine.Start(s.Context(), grapevine.Config{Cluster: "shop", Host: h, Configure: func(c *gossip.Config) {
					if h.Index() == 0 && !hasSeeds {
						c.Resolvers = nil
					}
				}})
				nodetest.Must(s, err)
				return n
			})
			nodetest.Must(s, c.App(0).Put(s.Context(), "flag:pay", nil, nil))
			nodetest.Must(s, c.Stop(0))
			c.Partition(0)
			if err := c.Stop(1); errors.Is(err, gossip.ErrTooFewPeers) == hasSeeds {
				s.Errorf("the first node has seeds: %t, and Close of the last node returned %v", hasSeeds, err)
			}
		})
	}
}

// The successor has never heard of the first node, so only the leaving node can bring the two together.
func TestLeavingNodeVisitsARestartedSeed(t *testing.T) {
	onSite(t, func(s *site) {
		first := s.plain("first")
		second := s.plain("second", "first")
		s.put(first, "flag:pay")
		s.must(first.Close())
		s.RunFor(time.Minute)
		s.plain("third", "second")
		first = s.plain("first")
		s.must(second.Close())
		s.wantKey(first, "flag:pay")
	})
}

func TestCloseReportsWritesThatMayBeLost(t *testing.T) {
	for _, cut := range []time.Duration{0, time.Minute} {
		for _, method := range []string{"Close", "Run", "Shutdown"} {
			t.Run(fmt.Sprint(method, " after ", cut), func(t *testing.T) {
				shortrun.OnlyRows(t, "Close after 0s", "Run after 1m0s")
				onSite(t, func(s *site) {
					s.plain("a")
					b := s.plain("b", "a")
					s.isolate("b")
					s.RunFor(cut)
					s.put(b, "order:7")
					ctx, cancel := context.WithTimeout(s.Context(), 20*time.Second)
					defer cancel()
					stop := map[string]func(context.Context) error{
						"Close": func(context.Context) error { return b.Close() }, "Run": b.Run, "Shutdown": b.Shutdown}
					if err := stop[method](ctx); !errors.Is(err, gossip.ErrTooFewPeers) {
						s.Errorf("got %v, want ErrTooFewPeers", err)
					}
				})
			})
		}
	}
}

// The last peer of the last node has stopped properly, but both have long taken the first node for failed.
func TestLastNodeOfAPartitionReportsItsWrites(t *testing.T) {
	onSite(t, func(s *site) {
		s.plain("a")
		b := s.plain("b", "a")
		c := s.plain("c", "b")
		s.isolate("a")
		s.RunFor(time.Minute)
		s.put(b, "order:7")
		s.must(b.Close())
		if err := c.Close(); !errors.Is(err, gossip.ErrTooFewPeers) {
			s.Errorf("Close returned %v, want ErrTooFewPeers", err)
		}
	})
}

func TestCloseIsQuietIfNothingIsLost(t *testing.T) {
	alone := func(seeds ...string) func(*site) []*grapevine.Node {
		return func(s *site) []*grapevine.Node {
			a := s.plain("a", seeds...)
			s.put(a, "flag:pay")
			return []*grapevine.Node{a}
		}
	}
	for name, setUp := range map[string]func(*site) []*grapevine.Node{
		"alone":            alone(),
		"alone with seeds": alone("a", "b", "c"),
		"cut off with an ephemeral entry": func(s *site) []*grapevine.Node {
			s.plain("a")
			b := s.plain("b", "a")
			s.isolate("b")
			s.must(b.Put(s.Context(), "load:b", nil, &gossip.WriteOptions{Ephemeral: true}))
			return []*grapevine.Node{b}
		},
		"the writer responds, but cannot be the successor": func(s *site) []*grapevine.Node {
			return []*grapevine.Node{readerOfFailingWriter(s)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(s *site) { s.must(setUp(s)[0].Close()) })
		})
	}
}

// readerOfFailingWriter starts the node "b", which holds a write of "a". The stores of "a" and of the slower "d" fail, and the member "c"
// is out of reach, so a handover of "b" searches for a successor in vain.
func readerOfFailingWriter(s *site) *grapevine.Node {
	var isFull atomic.Bool
	failing := func() grapevine.Config {
		disk := new(storage.Memory)
		return grapevine.Config{Store: &gossipfake.Store{Base: disk, PutFunc: func(ctx context.Context, key string, value []byte) error {
			if isFull.Load() {
				return syscall.ENOSPC
			}
			return disk.Put(ctx, key, value)
		}}}
	}
	a := s.start("a", failing())
	b := s.plain("b", "a")
	s.plain("c", "a")
	s.start("d", failing(), "b")
	s.Impose(fault.Fault{Kind: fault.Slow, Nodes: []int{s.Index(s.address("d"))}, Amount: 20})
	s.isolate("c")
	isFull.Store(true)
	s.put(a, "of:a")
	s.RunFor(time.Minute)
	return b
}

func TestWriterThatEndsAfterItsResponseIsReported(t *testing.T) {
	onSite(t, func(s *site) {
		b := readerOfFailingWriter(s)
		s.At(s.Now()+100*time.Millisecond, func() { // its link breaks, and its machine is silent from then on
			s.Break(s.Index(s.address("a")), s.Index(s.address("b")))
			s.At(s.Now()+1500*time.Microsecond, func() { s.Partition(s.address("a")) }) // after the news, and before a new dial arrives
		})
		if err := b.Close(); !errors.Is(err, gossip.ErrTooFewPeers) {
			s.Errorf("Close() = %v, want ErrTooFewPeers", err)
		}
	})
}

func TestWholeClusterClosesQuietly(t *testing.T) {
	for _, size := range []int{2, 3, shortrun.FullSize(12, 5, 5)} {
		for _, order := range []string{"forward", "backward", "slowly", "concurrently", "staggered"} {
			t.Run(fmt.Sprint(size, " ", order), func(t *testing.T) {
				shortrun.OnlyRows(t, "3 concurrently", "3 staggered", "2 backward")
				onSite(t, func(s *site) {
					var nodes []*grapevine.Node
					var seeds []string
					for i := range size {
						n := s.plain(fmt.Sprint("n", i), seeds...)
						s.put(n, fmt.Sprint("key:", i))
						nodes, seeds = append(nodes, n), append(seeds, fmt.Sprint("n", i))
					}
					if order == "backward" {
						slices.Reverse(nodes)
					}
					closeNode := func(n *grapevine.Node) {
						began := s.Now()
						if err := n.Close(); err != nil || s.Now()-began > time.Second {
							s.Errorf("Close of %s returned %v after %v of virtual time", n.Addr(), err, s.Now()-began)
						}
					}
					gap, overlaps := map[string]time.Duration{"concurrently": 0, "staggered": 3 * time.Millisecond, "slowly": time.Minute}[order]
					if !overlaps {
						for _, n := range nodes {
							closeNode(n)
						}
						return
					}
					nodetest.Together(s.Sim, nodes, func(n *grapevine.Node) {
						s.RunFor(time.Duration(slices.Index(nodes, n)) * gap)
						closeNode(n)
					})
				})
			})
		}
	}
}

// Each run restarts every node of a cluster twice, in a random order and at a random pace, with partitions that heal after a while.
// Unless a call has returned an error, all nodes must end up ready, and with every write.
func TestDefaultsSurviveReplacements(t *testing.T) {
	isChecked := map[uint64]bool{} // by seed, because a seed may run more than once
	gossiptest.RunSeeds(t, shortrun.FullSize(30, 6, 1), func(s *gossiptest.Sim) { isChecked[s.Seed()] = replaceAll(newSite(s), s.Rand()) })
	checked := 0
	for _, is := range isChecked {
		if is {
			checked++
		}
	}
	if checked < len(isChecked)/3 {
		t.Errorf("only %d of %d runs ended without an error from Close", checked, len(isChecked))
	}
}

// replaceAll performs a run of TestDefaultsSurviveReplacements, and reports whether all calls have returned nil.
func replaceAll(s *site, rng *rand.Rand) bool {
	names := []string{"a", "b", "c", "d"}[:2+rng.IntN(3)]
	seeds, nodes := make([][]string, len(names)), make([]*grapevine.Node, len(names))
	for i, name := range names {
		if rng.IntN(4) == 0 {
			seeds[i] = names
		} else if i > 0 {
			seeds[i] = []string{names[rng.IntN(i)]}
		}
		nodes[i] = s.plain(name, seeds[i]...)
	}
	s.Log("the seeds are", seeds)
	var keys []string
	wroteAlone := make([]bool, len(names))
	pause := func() time.Duration {
		return []time.Duration{0, 0, 0, 50 * time.Millisecond, 2 * time.Second, 20 * time.Second}[rng.IntN(6)]
	}
	step := func() {
		s.RunFor(pause())
		if rng.IntN(8) == 0 {
			name, length := names[rng.IntN(len(names))], pause()
			s.Do(fmt.Sprint(name, " is cut off for ", length), func() {
				s.isolate(name)
				s.healAfter(length)
			})
		}
	}
	for _, i := range append(rng.Perm(len(names)), rng.Perm(len(names))...) {
		writer := rng.IntN(len(names))
		keys = append(keys, fmt.Sprint("key:", len(keys)))
		s.put(nodes[writer], keys[len(keys)-1])
		wroteAlone[writer] = wroteAlone[writer] || len(nodes[writer].Members()) == 1
		step()
		s.Logf("%s has written %s, and %s restarts", names[writer], keys[len(keys)-1], names[i])
		// A node that has met no other cannot know that they exist, so it must not be the only one with a write.
		for began := time.Now(); wroteAlone[i] && len(nodes[i].Members()) == 1; s.RunFor(time.Second) {
			if time.Since(began) > 5*time.Minute {
				s.Fatalf("node %s stays alone", names[i])
			}
		}
		wroteAlone[i] = false
		if err := nodes[i].Close(); errors.Is(err, gossip.ErrTooFewPeers) {
			return false
		} else {
			s.must(err)
		}
		step()
		nodes[i] = s.plain(names[i], seeds[i]...)
	}
	s.RunFor(3 * time.Minute) // longer than the longest pause between two probes of a seed
	for _, n := range nodes {
		s.must(n.CheckReady())
		for _, key := range keys {
			s.wantKey(n, key)
		}
	}
	return true
}

// With a manual clock, a node that only reads counts on the writers of its entries, although they cannot respond.
func TestReaderWithAManualClockClosesQuietly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := gossiptest.NewClock(time.Time{})
		network := gossiptest.NewNetwork(clk, &gossiptest.NetworkOptions{Latency: time.Millisecond})
		start := func(name string) *grapevine.Node {
			cfg := onNetwork(network, name, "a")
			cfg.Clock = clk
			return mustStart(t, cfg)
		}
		writer, reader := start("a"), start("b")
		gossiptest.Advance(t, clk, 5*time.Second)
		nodetest.Must(t, writer.Put(t.Context(), "key", nil, nil))
		gossiptest.Advance(t, clk, 20*time.Millisecond)
		_, err := reader.GetInfo("key")
		nodetest.Must(t, err)
		nodetest.Must(t, reader.Close())
		writer.Close() // reports that no node has confirmed the write
	})
}

// While a manual clock stands still, nothing crosses a network that has latency, so no peer can confirm anything during Close.
func TestCloseWithAManualClockAndLatency(t *testing.T) {
	for _, hasSpread := range []bool{true, false} {
		t.Run(fmt.Sprint("the writes have spread: ", hasSpread), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clk := gossiptest.NewClock(time.Time{})
				network := gossiptest.NewNetwork(clk, &gossiptest.NetworkOptions{Latency: time.Millisecond})
				var nodes []*grapevine.Node
				for _, name := range []string{"a", "b", "c"} {
					cfg := onNetwork(network, name, "a")
					cfg.Clock = clk
					nodes = append(nodes, mustStart(t, cfg))
				}
				gossiptest.Advance(t, clk, 5*time.Second)
				for _, n := range nodes {
					nodetest.Must(t, n.Put(t.Context(), "of:"+n.Addr(), nil, nil))
				}
				if hasSpread {
					gossiptest.Advance(t, clk, 3*time.Second)
				}
				for _, n := range nodes {
					if err := n.Close(); errors.Is(err, gossip.ErrTooFewPeers) == hasSpread {
						t.Errorf("Close of %s returned %v", n.Addr(), err)
					}
				}
			})
		})
	}
}

// The name of the seed is also a part of the words "timed out after".
func TestFailedStartNamesTheSeedAndReportsNoLoss(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
		cfg := onNetwork(network, "b", "a")
		cfg.Setup = func(n *grapevine.Node) error { return n.Put(t.Context(), "route:b", nil, nodetest.NoWait) }
		network.Partition([]transport.Addr{cfg.Transport.Addr()})
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		_, err := grapevine.Start(ctx, cfg)
		if !strings.Contains(fmt.Sprint(err), "(a: timed out") || errors.Is(err, gossip.ErrTooFewPeers) {
			t.Errorf("Start returned %v, want the seed's timeout, and no report of lost writes", err)
		}
	})
}
