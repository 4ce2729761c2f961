package livestest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// The first node has a disk, and no seeds or only itself. The other node never stops, and is always in reach.
func TestFirstNodeAsksItsFormerPeers(t *testing.T) {
	for _, seeds := range [][]string{nil, {ip(1)}} {
		for name, change := range inOrder(map[string]func(*spec){"Start": func(*spec) {}, "WaitReady": strict, "gossip.New": bare}) {
			liveWith(t, 2, first, fmt.Sprint(name, ", seeds ", seeds), func(f *fleet) {
				f.change(change)
				f.specs[0].Seeds = seeds
				f.missRevocation()
				f.RunFor(time.Minute)
				f.ordered(0)
				f.wantConfirmed(0)
			})
		}
	}
}

// The second for the former peers begins when the node can dial them.
func TestFirstNodeWithASlowDisk(t *testing.T) {
	liveWith(t, 2, first, "it has stopped last, and the other node runs", func(f *fleet) {
		f.found()
		f.stop(1, 0)
		bootstrapped(&f.specs[1])
		f.ordered(1)
		f.revoke(1)
		f.RunFor(time.Minute)
		disk := f.specs[0].disk
		f.specs[0].disk = &gossipfake.Store{Base: disk, PutFunc: func(ctx context.Context, key string, value []byte) error {
			time.Sleep(1200 * time.Millisecond)
			return disk.Put(ctx, key, value)
		}}
		f.ordered(0)
	})
}

func TestBootstrapWhileTheFirstNodeCatchesUp(t *testing.T) {
	liveWith(t, 2, first, "the link is slow", func(f *fleet) {
		const keys = 20
		f.missRevocation()
		for i := range keys {
			f.pods[1].put(fmt.Sprint("key:", i), strings.Repeat("x", 10_000), nil)
		}
		f.specs[0].rate = 20_000
		f.begin(0)
		f.RunFor(2 * time.Second)
		f.must(f.pods[0].Bootstrap())
		f.await(0)
		if last := fmt.Sprint("key:", keys-1); f.pods[0].get(last) == "" {
			f.Errorf("the node was ready without %s, want it to finish catching up", last)
		}
	})
}

// Both nodes crash during the first join of node 1. It returns first, and for half a minute the service lists no other pod.
func TestHalfJoinedNodeReturnsFirst(t *testing.T) {
	const rows = 600
	for name, change := range inOrder(map[string]func(*spec){"Start": func(*spec) {}, "WaitReady": strict}) {
		for _, after := range []time.Duration{4 * time.Second, 6 * time.Second} {
			liveWith(t, 2, service, fmt.Sprint(name, ", killed after ", after), func(f *fleet) {
				f.change(change)
				f.ordered(0)
				for i := range rows {
					f.pods[0].put(fmt.Sprint("row:", i), strings.Repeat("x", 1000), nil)
				}
				f.RunFor(10 * time.Second)
				f.specs[1].rate = 50_000
				f.begin(1)
				if f.pods[1].wait(after) {
					f.Fatal("the first start has ended, want it to be interrupted")
				}
				f.crash(0, 1)

				f.begin(1)
				if !f.pods[1].wait(30 * time.Second) {
					f.begin(0)
				}
				f.await(1)
				if got := nodetest.CountInfos(f.pods[1].Gossip, "row:"); got != rows {
					f.Errorf("the node is ready after %v with %d of %d rows, want it to wait for its former peer", f.pods[1].took, got, rows)
				}
			})
		}
	}
}

// The seed of a new node is the local port of a sidecar, which starts after the service.
func TestNewNodeWaitsForItsSidecar(t *testing.T) {
	for _, isDialOnly := range []bool{false, true} {
		for _, d := range []time.Duration{2 * time.Second, 22 * time.Second} {
			liveWith(t, 2, first, fmt.Sprintf("DialOnly %v, late by %v", isDialOnly, d), func(f *fleet) {
				f.ordered(0)
				f.pods[0].put(token, "valid", nil)
				upAt, sidecar := f.Now()+d, transport.MakeAddr("tcp", "127.0.0.1:7946")
				f.specs[1].wrap = func(base transport.Transport) transport.Transport {
					return &gossipfake.Transport{Base: base, DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
						if to == sidecar && f.Now() >= upAt {
							to = transport.MakeAddr("tcp", f.pods[0].Addr())
						}
						return base.Dial(ctx, to)
					}}
				}
				f.specs[1].Seeds, f.specs[1].DialOnly = []string{"127.0.0.1"}, isDialOnly
				f.ordered(1)
				if got := f.pods[1].get(token); got != "valid" {
					f.Errorf("the node is ready after %v with the token %q, want it to wait for its sidecar", f.pods[1].took, got)
				}
			})
		}
	}
}

// The seeds on loopback are other nodes of the same machine, which start one at a time.
func TestFirstDayWithLoopbackSeeds(t *testing.T) {
	ordinary(t, loopback, "the node has another address", waited, func(f *fleet) {
		f.specs[0].ip = ip(1)
		f.ordered(0)
		f.wantPartitioned(true, 0)
	})
}

// A program writes as soon as its node is ready. If the write were dated by the node's wrong clock, it would beat later ones.
func TestFirstWriteHasACorrectedTimestamp(t *testing.T) {
	for _, offset := range []time.Duration{time.Hour, -time.Hour} {
		for name, change := range inOrder(map[string]func(*spec){"Start": func(*spec) {}, "gossip.New": bare}) {
			live(t, fixed, fmt.Sprint(name, ", offset ", offset), func(f *fleet) {
				f.specs[2].Clock = nodetest.AheadClock{By: offset}
				change(&f.specs[2])
				bootstrapped(&f.specs[0])
				f.ordered(0, 1, 2)
				f.pods[2].put(token, "valid", nil)
				now := time.Now()
				f.RunFor(time.Second)
				e, err := f.pods[0].Explain(token)
				f.must(err)
				if off := e.Info.Stamp.Sub(now); off.Abs() > time.Second {
					f.Errorf("the write is dated %v from the right time, want at most 1s", off)
				}
			})
		}
	}
}

// The deadline of Start shortens the wait, whichever clock measures it.
func TestDeadlineOfStart(t *testing.T) {
	const timeout = 12 * time.Second
	const decades = -20 * 365 * 24 * time.Hour
	for _, tt := range []struct {
		name          string
		offset        time.Duration // of the node's clock
		isOnNodeClock bool
	}{
		{name: "the node's clock is ahead", offset: time.Hour},
		{name: "the node's clock is behind", offset: -time.Hour},
		{name: "the context comes from the node's clock", offset: decades, isOnNodeClock: true},
	} {
		live(t, first, tt.name, func(f *fleet) {
			f.change(func(s *spec) { s.Clock = nodetest.AheadClock{By: tt.offset} })
			f.powerLoss()
			f.specs[0].deadline = timeout
			if tt.isOnNodeClock {
				f.specs[0].shift = tt.offset
			}
			f.ordered(0)
			if took, want := f.pods[0].took, timeout*5/6; (took - want).Abs() > 100*time.Millisecond {
				f.Errorf("Start took %v, want %v", took, want)
			}
		})
	}
}

func TestSimulatedHostsStartOneAtATime(t *testing.T) {
	type cluster = gossiptest.Cluster[*grapevine.Node]
	for name, end := range map[string]func(*cluster, int){
		"Crash":    (*cluster).Crash,
		"PowerOff": (*cluster).PowerOff,
		"Stop":     func(c *cluster, i int) { c.Stop(i) },
	} {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRows(t, "Crash")
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *grapevine.Node {
					ctx, cancel := context.WithTimeout(context.Background(), patience)
					defer cancel()
					n, err := grapevine.Start(ctx, grapevine.Config{Host: h, Cluster: "shop", Dir: "data", Logger: slog.New(slog.DiscardHandler)})
					nodetest.Must(s, err)
					return n
				})
				nodetest.Must(s, c.App(0).Put(s.Context(), token, []byte("valid"), nil))
				s.RunFor(5 * time.Second)
				for i := range 3 {
					end(c, i)
				}
				began := s.Now()
				for i := range 3 {
					c.Start(i)
				}
				s.Eventually(waited, "all hosts have the token", func() (err error) {
					for i := range 3 {
						_, missing := c.App(i).GetInfo(token)
						err = errors.Join(err, c.App(i).CheckReady(), missing)
					}
					return err
				})
				if took := s.Now() - began; took > waited {
					s.Errorf("the starts took %v, want at most %v", took, waited)
				}
			})
		})
	}
}

// The first node hands out IDs once it is ready. The other node is its seed, and has no ID until then.
func TestFirstNodeIsReadyBeforeItHandsOutIDs(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		seeds := []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "a"), transport.MakeAddr("mem", "b"))}
		a, b := net.Listen("a"), net.Listen("b")
		g := nodetest.Start(t, gossip.Config{ClusterID: "shop", NodeID: 1, Transport: a, Resolvers: seeds})
		nodetest.Start(t, gossip.Config{ClusterID: "shop", Transport: b, Resolvers: seeds})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		nodetest.Must(t, g.WaitReady(ctx))
	})
}
