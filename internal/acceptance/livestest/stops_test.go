package livestest

// This file checks that every way to stop reports the same losses, and when it raises a false alarm.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/storage"
)

// A stopCall is one of the calls that end a node.
type stopCall struct {
	name   string
	isBare bool // it applies to a node from gossip.New
	call   func(context.Context, *pod) error
}

var stopCalls = []stopCall{
	{"Node.Shutdown", false, func(ctx context.Context, p *pod) error { return p.Shutdown(ctx) }},
	{"Node.Stop", false, func(ctx context.Context, p *pod) error { return p.Stop(ctx) }},
	{"Node.Close", false, func(_ context.Context, p *pod) error { return p.Close() }},
	{"Node.Run", false, func(ctx context.Context, p *pod) error {
		ctx, cancel := context.WithCancel(ctx)
		cancel()
		return p.Run(ctx)
	}},
	{"Gossip.Shutdown", true, func(ctx context.Context, p *pod) error { return p.Gossip.Shutdown(ctx) }},
	{"Gossip.Stop", true, func(ctx context.Context, p *pod) error { return p.Gossip.Stop(ctx) }},
	{"Gossip.Leave", true, func(ctx context.Context, p *pod) error {
		_, err := p.Leave(ctx)
		return err
	}},
	{"Gossip.Run", true, func(_ context.Context, p *pod) error { return p.stopRun() }},
}

// stop ends the process, and returns the result of the call.
func (c stopCall) stop(p *pod) error {
	defer p.interrupt()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return c.call(ctx, p)
}

// withEveryStop runs a life for every stopCall, with and without disks.
func withEveryStop(t *testing.T, kind seeding, name string, body func(*fleet, stopCall)) {
	t.Helper()
	for _, c := range stopCalls {
		for _, hasDisks := range []bool{true, false} {
			live(t, kind, fmt.Sprintf("%s, %s, disks %t", name, c.name, hasDisks), func(f *fleet) {
				if c.isBare {
					f.change(bare)
				}
				if !hasDisks {
					f.change(diskless)
				}
				body(f, c)
			})
		}
	}
}

// These are the outcomes of a stop: no error, or a part of the text of an error that wraps ErrTooFewPeers.
const (
	noReport      = ""
	mayBeGone     = "the other nodes are out of reach, or may simply be gone"
	peersAreUnfit = "have a failing store"
)

// wantStop ends the nodes together, and checks the outcome for each.
func (f *fleet) wantStop(c stopCall, want string, nodes ...int) {
	f.end(func(p *pod) {
		switch err := c.stop(p); {
		case want == noReport && err != nil:
			f.Errorf("%s of %s = %v, want nil", c.name, p.name, err)
		case want != noReport && (!errors.Is(err, gossip.ErrTooFewPeers) || !strings.Contains(err.Error(), want)):
			f.Errorf("%s of %s = %v, want ErrTooFewPeers with %q", c.name, p.name, err, want)
		}
	}, nodes...)
}

const orderKey = "order:7"

// TestOrdinaryStops ends all nodes of a healthy cluster, each just after a write.
func TestOrdinaryStops(t *testing.T) {
	for _, kind := range []seeding{service, names, fixed, first, loopback} {
		for _, order := range []struct {
			name   string
			groups [][]int
		}{
			{"in order", [][]int{{0}, {1}, {2}}},
			{"reversed", [][]int{{2}, {1}, {0}}},
			{"together", [][]int{{0, 1, 2}}},
		} {
			withEveryStop(t, kind, order.name, func(f *fleet, c stopCall) {
				f.found()
				for _, group := range order.groups {
					// The silent address of a first node may have a new process that is ready and empty.
					want := noReport
					if kind == first && order.name == "in order" && group[0] == 2 {
						want = mayBeGone
					}
					f.pods[group[0]].put(orderKey, "paid", nil)
					f.wantStop(c, want, group...)
					f.RunFor(10 * time.Second)
				}
			})
		}
	}
}

// TestSlowScaleToZero stops the last node long after its seeds have left DNS, when it has begun to dial their names.
func TestSlowScaleToZero(t *testing.T) {
	for _, kind := range []seeding{service, names} {
		withEveryStop(t, kind, "ten minutes apart", func(f *fleet, c stopCall) {
			f.found()
			f.stop(2, 1)
			f.RunFor(10 * time.Minute)
			f.pods[0].put(orderKey, "paid", nil)
			f.wantStop(c, noReport, 0)
		})
	}
}

// TestStopsAfterACrash ends the only survivor. If it has written since the crash, its view is that of a life in TestLosses.
func TestStopsAfterACrash(t *testing.T) {
	for _, kind := range []seeding{service, names, fixed} {
		withEveryStop(t, kind, "idle", func(f *fleet, c stopCall) {
			f.found()
			f.crash(1, 2)
			f.RunFor(2 * time.Minute)
			want := noReport
			if f.specs[0].disk == nil { // the survivor has the last copy
				want = mayBeGone
			}
			f.wantStop(c, want, 0)
		})
		withEveryStop(t, kind, "writes", func(f *fleet, c stopCall) {
			f.found()
			f.crash(1, 2)
			f.RunFor(2 * time.Minute)
			f.pods[0].put(orderKey, "paid", nil)
			f.wantStop(c, mayBeGone, 0)
		})
	}
}

// The survivor has the last copy of a write that its store has failed to take. These calls do not return the error of the store itself.
func TestStopsAfterACrashWithABadDisk(t *testing.T) {
	for name, fault := range inOrder(map[string]func(context.Context) error{
		"full": func(context.Context) error { return syscall.ENOSPC },
		"hung": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
	}) {
		for _, call := range []string{"Gossip.Shutdown", "Gossip.Stop", "Gossip.Leave"} {
			c := stopCalls[slices.IndexFunc(stopCalls, func(c stopCall) bool { return c.name == call })]
			live(t, fixed, name+", "+call, func(f *fleet) {
				f.change(bare)
				var isBad atomic.Bool
				disk := f.specs[0].disk
				f.specs[0].disk = &gossipfake.Store{Base: disk, PutFunc: func(ctx context.Context, key string, value []byte) error {
					if isBad.Load() {
						return fault(ctx)
					}
					return disk.Put(ctx, key, value)
				}}
				f.found()
				isBad.Store(true)
				f.pods[0].put(orderKey, "paid", nil)
				f.RunFor(time.Minute)
				f.crash(1, 2)
				f.RunFor(2 * time.Minute)
				f.wantStop(c, mayBeGone, 0)
			})
		}
	}
}

// TestLosses ends node 0 while the ready node 1 lacks one of its writes.
func TestLosses(t *testing.T) {
	wantLoss := func(f *fleet, c stopCall, key, want string) {
		f.wantStop(c, want, 0)
		f.RunFor(10 * time.Second)
		if other := f.pods[1]; !other.isReady() || other.get(key) != "" {
			f.Errorf("node 1 has %q, and CheckReady = %v; want it ready without the write", other.get(key), other.whyNotReady())
		}
	}
	lose := func(f *fleet, c stopCall, want string) {
		f.pods[0].put(orderKey, "paid", nil)
		wantLoss(f, c, orderKey, want)
	}

	withEveryStop(t, fixed, "cut off just now", func(f *fleet, c stopCall) {
		f.found()
		f.pods[0].cut()
		lose(f, c, mayBeGone)
	})
	withEveryStop(t, service, "cut off for two minutes", func(f *fleet, c stopCall) {
		f.found()
		f.pods[0].cut()
		f.RunFor(2 * time.Minute)
		lose(f, c, mayBeGone)
	})
	withEveryStop(t, service, "cut off, and DNS omits the others", func(f *fleet, c stopCall) {
		f.found()
		f.pods[0].cut()
		f.pods[1].noteGone()
		f.pods[2].noteGone()
		f.RunFor(2 * time.Minute)
		lose(f, c, mayBeGone)
	})
	withEveryStop(t, fixed, "a stopped sidecar refuses every dial", func(f *fleet, c stopCall) {
		f.found()
		f.pods[0].reject()
		f.RunFor(2 * time.Minute)
		lose(f, c, mayBeGone)
	})
	withEveryStop(t, first, "restarts cut off", func(f *fleet, c stopCall) {
		f.found()
		f.stop(0)
		f.specs[0].isCutOff = true
		f.ordered(0)
		want := mayBeGone
		if f.specs[0].disk == nil {
			want = noReport // with neither seeds nor a disk, the node cannot know of its cluster
		}
		lose(f, c, want)
	})
	withEveryStop(t, service, "restarts cut off, and DNS omits the others", func(f *fleet, c stopCall) {
		f.specs[0].disk = new(storage.Memory)
		f.found()
		f.stop(0)
		f.pods[1].noteGone()
		f.pods[2].noteGone()
		f.specs[0].isCutOff = true
		bootstrapped(&f.specs[0])
		f.ordered(0)
		f.RunFor(10 * time.Minute) // the stored peers are no longer seeds
		lose(f, c, mayBeGone)
	})
	restartAlone := func(f *fleet) {
		f.specs[1].isBare, f.specs[1].isCutOff = false, true
		bootstrapped(&f.specs[1])
		f.ordered(1)
		f.RunFor(20 * time.Second)
	}
	withEveryStop(t, fixed, "the others have left, and one is back, bootstrapped and cut off", func(f *fleet, c stopCall) {
		f.found()
		f.stop(2, 1)
		restartAlone(f)
		lose(f, c, mayBeGone)
	})
	for _, name := range []string{"Gossip.Stop", "Gossip.Run"} {
		ended := stopCalls[slices.IndexFunc(stopCalls, func(c stopCall) bool { return c.name == name })]
		withEveryStop(t, fixed, "the others have ended with "+name+", and one is back, bootstrapped and cut off", func(f *fleet, c stopCall) {
			bare(&f.specs[1])
			bare(&f.specs[2])
			f.found()
			f.wantStop(ended, noReport, 2, 1)
			restartAlone(f)
			lose(f, c, mayBeGone)
		})
	}
	for _, delay := range []time.Duration{0, time.Minute} {
		withEveryStop(t, fixed, fmt.Sprint("a firewall has rejected node 1 for ", delay, ", and node 2 gets the write and crashes"), func(f *fleet, c stopCall) {
			f.found()
			f.pods[1].reject()
			f.RunFor(delay)
			f.pods[0].put(orderKey, "paid", nil)
			f.RunFor(time.Minute)
			f.crash(2)
			f.RunFor(time.Minute)
			wantLoss(f, c, orderKey, mayBeGone)
		})
	}
	withEveryStop(t, names, "the others have left, and one is back in DNS, bootstrapped and cut off", func(f *fleet, c stopCall) {
		f.found()
		f.stop(2, 1)
		restartAlone(f)
		lose(f, c, mayBeGone)
	})
	withEveryStop(t, fixed, "the others had the write and have crashed, and one is back, empty and cut off", func(f *fleet, c stopCall) {
		f.found()
		f.crash(1, 2)
		diskless(&f.specs[1])
		restartAlone(f)
		f.RunFor(time.Minute)
		wantLoss(f, c, token, mayBeGone)
	})
}

// TestPeerWithAFullDiskIsNoSuccessor stops node 0 while no write to the disk of node 1 succeeds.
func TestPeerWithAFullDiskIsNoSuccessor(t *testing.T) {
	for _, tt := range []struct {
		name                string
		isKnown, isRepaired bool // node 1 has noticed the fault before the stop; the fault has ended
		hasThird            bool
		want                string
	}{
		{name: "full for a minute", isKnown: true, want: peersAreUnfit},
		{name: "full just now", want: peersAreUnfit},
		{name: "a third node stays", isKnown: true, hasThird: true, want: noReport},
		{name: "repaired", isKnown: true, isRepaired: true, want: noReport},
	} {
		withEveryStop(t, fixed, tt.name, func(f *fleet, c stopCall) {
			var isFull atomic.Bool
			disk := new(storage.Memory)
			f.specs[1].disk = &gossipfake.Store{Base: disk, PutFunc: func(ctx context.Context, key string, value []byte) error {
				if isFull.Load() {
					return syscall.ENOSPC
				}
				return disk.Put(ctx, key, value)
			}}
			f.found()
			if !tt.hasThird {
				f.stop(2)
			}
			isFull.Store(true)
			if tt.isKnown {
				f.pods[0].put("order:6", "paid", nil)
				f.RunFor(time.Minute)
			}
			if tt.isRepaired {
				isFull.Store(false)
				f.RunFor(time.Minute)
			}
			f.pods[0].put(orderKey, "paid", nil)
			f.wantStop(c, tt.want, 0)
			if got := f.pods[1].get(orderKey); got != "paid" {
				f.Errorf("node 1 has %q in memory, want paid", got)
			}
		})
	}
}

// TestStopsDoNotWaitForDisks replaces a node ten times, while every write to a disk takes longer than a stop may.
func TestStopsDoNotWaitForDisks(t *testing.T) {
	withEveryStop(t, fixed, "slow disks", func(f *fleet, c stopCall) {
		disk := new(storage.Memory)
		f.specs[1].disk = &gossipfake.Store{Base: disk, PutFunc: func(ctx context.Context, key string, value []byte) error {
			time.Sleep(600 * time.Millisecond)
			return disk.Put(ctx, key, value)
		}}
		f.found()
		f.stop(2)
		for i := range 10 {
			f.pods[0].put(orderKey, fmt.Sprint(i), nil)
			began := f.Now()
			if err, took := c.stop(f.pods[0]), f.Now()-began; err != nil || took > 20*latency {
				f.Errorf("stop %d = %v after %v of virtual time, want nil within %v", i, err, took, 20*latency)
			}
			f.ordered(0)
		}
	})
}
