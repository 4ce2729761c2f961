package livestest

// A holder is a node whose disk has entries that no other node has. This file checks that those entries reach the cluster as soon as
// the holder does, however the nodes economize on republishing.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	held = 300 // the entries that only the holder has; they take more than one batch to republish
	ms   = time.Millisecond
)

// sweep runs a life of four nodes for each delay, on a fast network.
func sweep(t *testing.T, name string, delays []time.Duration, body func(f *fleet, delay time.Duration)) {
	t.Helper()
	for _, delay := range shortrun.Rows(len(delays), delays) {
		t.Run(fmt.Sprint(name, " ", delay), func(t *testing.T) {
			gossiptest.RunSeeds(t, shortrun.FullSize(8, 2, 1), func(s *gossiptest.Sim) {
				f := newFleet(s, 4, fixed)
				f.setLatency(ms)
				body(f, delay)
			})
		})
	}
}

// crashHolder makes node 0 store entries while it is cut off from nodes 1 and 2, and then crashes it. Its next start is cut off too.
func (f *fleet) crashHolder() {
	f.parallel(0, 1, 2)
	f.RunFor(3 * time.Second)
	f.pods[0].cut()
	f.pods[0].fill("held:", held, "x")
	f.crash(0)
	f.specs[0].isCutOff = true
}

// linkHolder restarts the holder, ends the partition once the holder is ready, and returns the given time after its first link.
func (f *fleet) linkHolder(delay time.Duration) {
	f.ordered(0)
	f.pods[0].heal()
	f.pods[0].awaitLink()
	f.RunFor(delay)
}

func TestNewNodeIsReadyWithTheEntriesOfItsSeed(t *testing.T) {
	sweep(t, "after", []time.Duration{0, 20 * ms, 100 * ms, 500 * ms}, func(f *fleet, delay time.Duration) {
		f.crashHolder()
		f.linkHolder(delay)
		f.specs[3].Seeds = []string{ip(1)}
		f.ordered(3)
		f.pods[3].wantCount("held:", held)
	})
}

// The new node replaces node 1, and cannot dial for a moment, so the holder may dial first. Node 2 stays cut off, because it is
// ready too, and the new node may become ready from it before the holder has any link (rule U4).
func TestNewNodeIsReadyWithTheEntriesOfASeedThatHasDialedIt(t *testing.T) {
	sweep(t, "after", []time.Duration{0, 300 * ms, time.Second, 3 * time.Second}, func(f *fleet, delay time.Duration) {
		f.crashHolder()
		f.crash(1)
		f.pods[2].cut()
		f.ordered(0)
		f.specs[1] = f.newSpec(1, f.specs[1].Name)
		f.specs[1].Seeds = []string{ip(1)}
		f.begin(1)
		f.RunFor(delay)
		f.pods[0].heal()
		f.await(1)
		f.pods[1].wantCount("held:", held)
	})
}

func TestNewNodeIsReadyWithTheEntriesOfALinkedMember(t *testing.T) {
	sweep(t, "after", []time.Duration{100 * ms, 500 * ms}, func(f *fleet, delay time.Duration) {
		f.crashHolder()
		f.linkHolder(delay)
		f.specs[3].Seeds = []string{ip(2)}
		f.ordered(3)
		f.pods[3].wantCount("held:", held)
	})
}

// If Shutdown returns nil while other members run, the operator may delete the disk.
func TestShutdownOfAHolderThatIsNotReady(t *testing.T) {
	for link, isLate := range inOrder(map[string]bool{"late link": true, "prompt link": false}) {
		sweep(t, link, []time.Duration{0, 5 * ms, 20 * ms, 200 * ms}, func(f *fleet, delay time.Duration) {
			f.crashHolder()
			f.specs[0].isCutOff, f.specs[0].WaitReady = isLate, true
			f.begin(0)
			if isLate {
				f.RunFor(10 * time.Second)
				f.pods[0].heal()
			}
			f.pods[0].awaitLink()
			f.RunFor(delay)
			if f.pods[0].Shutdown(f.Context()) == nil {
				f.RunFor(5 * time.Second)
				f.pods[1].wantCount("held:", held)
			}
		})
	}
}

func TestCrashSoonAfterTheFirstLink(t *testing.T) {
	sweep(t, "after", []time.Duration{100 * ms, 500 * ms, time.Second, 1500 * ms}, func(f *fleet, delay time.Duration) {
		f.crashHolder()
		f.linkHolder(delay)
		f.crash(0)
		f.pods[1].wantCount("held:", held)
	})
}

// A node that stops before it has caught up must not bring back what the cluster has deleted.
func TestEarlyShutdownRevivesNothing(t *testing.T) {
	sweep(t, "after", []time.Duration{0, 5 * ms, 200 * ms}, func(f *fleet, delay time.Duration) {
		f.parallel(0, 1, 2)
		f.pods[0].fill("old:", held, "x")
		f.stop(0)
		for i := range held {
			f.must(f.pods[1].Delete(f.Context(), fmt.Sprint("old:", i), nil))
		}
		f.RunFor(time.Minute)
		f.begin(0)
		f.pods[0].awaitLink()
		f.RunFor(delay)
		f.stop(0)
		f.pods[1].wantCount("old:", 0)
	})
}

// The overwrites make the holder compact its store in each of two runs.
func TestHolderKeepsItsEntriesThroughARewrite(t *testing.T) {
	live(t, fixed, "it is cut off", func(f *fleet) {
		f.crashHolder()
		for range 2 {
			f.ordered(0)
			for range 8 {
				f.pods[0].fill("busy:", 100, strings.Repeat("x", 200))
				f.RunFor(time.Second)
			}
			f.crash(0)
		}
		f.specs[0].isCutOff = false
		f.ordered(0)
		f.RunFor(5 * time.Second)
		f.pods[1].wantCount("held:", held)
	})
}

// holdDials makes the dials of node i wait for the next d, as on a network that comes up late. They then complete together.
func (f *fleet) holdDials(i int, d time.Duration) {
	up := f.Now() + d
	f.specs[i].wrap = func(t transport.Transport) transport.Transport {
		return &gossipfake.Transport{Base: t, DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			select {
			case <-time.After(up - f.Now()):
				return t.Dial(ctx, to)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}}
	}
}

// A stale seed must not cost a node its link to a good one, if its dials of both complete together.
func TestLateNetworkWithASeedOfAnotherCluster(t *testing.T) {
	sweep(t, "after", []time.Duration{300 * ms, 700 * ms, 1500 * ms, 3 * time.Second, 4500 * ms, 8 * time.Second, 25 * time.Second}, func(f *fleet, delay time.Duration) {
		f.specs[0].Seeds = nil
		f.ordered(0)
		f.pods[0].fill("key:", 10, "x")
		f.Start(ip(2), grapevine.Config{Cluster: "other"})
		f.specs[2].Seeds = []string{ip(1), ip(2)}
		f.holdDials(2, delay)
		f.ordered(2)
		f.pods[2].wantCount("key:", 10)
	})
}

// A restarted node must not wait for its other seeds so long that it gives up on them, and serves its stale store.
func TestLateRefusalFailsARestart(t *testing.T) {
	sweep(t, "after", []time.Duration{16 * time.Second, 2 * time.Second, 6 * time.Second, 12 * time.Second}, func(f *fleet, delay time.Duration) {
		f.found()
		f.crash(0)
		f.revoke(1)
		up := f.Now() + delay
		f.specs[0].isCutOff = true
		f.specs[0].wrap = func(t transport.Transport) transport.Transport {
			return &gossipfake.Transport{Base: t, DialFunc: func(context.Context, transport.Addr) (transport.Link, error) {
				if f.Now() < up {
					return nil, syscall.ENETUNREACH
				}
				return nil, transport.ErrUnauthorized
			}}
		}
		f.begin(0)
		if _, err := f.pods[0].process.Wait(patience); !errors.Is(err, transport.ErrUnauthorized) {
			f.Errorf("Start() = %v, want ErrUnauthorized", err)
		}
	})
}

// The seeds are two halves of a cluster that cannot reach each other.
func TestLateNetworkWithSeedsInTwoHalves(t *testing.T) {
	sweep(t, "after", []time.Duration{700 * ms, 1500 * ms, 3 * time.Second, 4500 * ms}, func(f *fleet, delay time.Duration) {
		f.change(func(s *spec) { s.Seeds = []string{ip(1), ip(2)} })
		f.parallel(0, 1)
		left, right := []int{f.Index(ip(1))}, []int{f.Index(ip(2))}
		f.Impose(fault.Fault{Kind: fault.OneWay, Nodes: left, To: right})
		f.Impose(fault.Fault{Kind: fault.OneWay, Nodes: right, To: left})
		f.pods[0].fill("key:left:", 100, "x")
		f.pods[1].fill("key:right:", 100, "x")
		f.RunFor(30 * time.Second)
		f.holdDials(2, delay)
		f.ordered(2)
		f.pods[2].wantCount("key:", 200)
	})
}

// In each round, the nodes store writes during a partition. Some crash and restart, and soon after the partition has ended, they crash
// again or shut down. A node whose Shutdown returns nil loses its disk. All nodes must end with the last write of each key.
func TestRestartsKeepConfirmedWrites(t *testing.T) {
	gossiptest.RunSeeds(t, shortrun.FullSize(60, 6, 1), func(s *gossiptest.Sim) {
		f, want := newFleet(s, 5, fixed), map[string]string{}
		f.setLatency(ms)
		f.parallel(f.all()...)
		for range shortrun.Size(4, 2) {
			f.restartRandomly(s.Rand(), want)
			f.RunFor(70 * time.Second)
			for _, p := range f.pods {
				f.must(p.whyNotReady())
				for key, value := range inOrder(want) {
					if got := p.get(key); got != value {
						f.Fatalf("%s has %q under %s, want %q", p.name, got, key, value)
					}
				}
			}
		}
	})
}

// restartRandomly plays one round of TestRestartsKeepConfirmedWrites, and records its writes in want.
func (f *fleet) restartRandomly(rng *rand.Rand, want map[string]string) {
	pause := func(most time.Duration) { f.RunFor(time.Duration(rng.Int64N(int64(most)>>rng.IntN(10) + 1))) }
	restart := func(i int) {
		f.specs[i].WaitReady = rng.IntN(2) == 0
		f.begin(i)
	}
	order := rng.Perm(len(f.pods))
	var heals []func()
	for side := range slices.Chunk(order, 1+rng.IntN(3)) {
		var ips []string
		for _, i := range side {
			ips = append(ips, f.specs[i].ip)
		}
		heals = append(heals, f.Partition(ips...))
	}
	for range 20 {
		key, p := fmt.Sprint("key:", rng.IntN(40)), f.pods[rng.IntN(len(f.pods))]
		if rng.IntN(4) == 0 {
			want[key] = ""
			f.must(p.Delete(f.Context(), key, stored))
		} else {
			want[key] = f.Now().String()
			p.put(key, want[key], stored)
		}
		f.RunFor(ms)
	}

	victims := order[:1+rng.IntN(len(order))]
	f.crash(victims...)
	for _, i := range victims {
		restart(i)
		pause(5 * time.Second)
	}
	f.RunFor([]time.Duration{0, 2, 7, 20, 58}[rng.IntN(5)] * time.Second)
	for _, heal := range heals {
		heal()
	}
	for _, i := range victims[:min(len(victims), 1+rng.IntN(2))] {
		pause(2 * time.Second)
		if rng.IntN(4) > 0 && f.pods[i].Node != nil && f.pods[i].Shutdown(f.Context()) == nil {
			f.specs[i] = f.newSpec(i, f.specs[i].Name)
			f.RunFor(2 * time.Second) // the successor stores what it was given
		}
		restart(i)
	}
}
