package presencetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// wantHidden waits for d, and checks the number of hidden entries on the given pods.
func (f fleet) wantHidden(d time.Duration, want int, pods ...int) {
	f.s.Helper()
	f.s.RunFor(d)
	for _, i := range pods {
		if u, status := f.App(i).Usage(), f.App(i).Status(); u.Hidden != want || u.Bytes != status.Bytes || u.Infos != status.Infos {
			f.s.Fatalf("pod %d has %d hidden entries, want %d; Usage counts %d entries with %d bytes, and Status %d with %d",
				i, u.Hidden, want, u.Infos, u.Bytes, status.Infos, status.Bytes)
		}
	}
}

// forget makes pod i forget the member with the given ID.
func (f fleet) forget(i int, id gossip.NodeID) {
	f.s.Helper()
	view, err := members.New(f.App(i).Gossip, nil)
	f.must(err)
	f.must(view.Forget(id))
}

// TestCrashLoop has one key for each connection, which together take more than half of a limit.
func TestCrashLoop(t *testing.T) {
	for name, l := range map[string]gossip.Limits{
		"Bytes": {Bytes: 256 << 10}, "Infos": {Infos: 1000}, "WriterBytes": {WriterBytes: 256 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRows(t, "Bytes")
			play(t, 3, []option{limits(l)}, func(f fleet) {
				for run := range shortrun.Size(2, 4) {
					f.connect(2, fmt.Sprintf("socket:%d-", run), 700)
					f.wantCount(time.Second, "socket:", 700)
					f.Crash(2)
					f.s.RunFor(time.Duration(run) * 5 * time.Second)
					f.Start(2)
					f.wantHidden(3*time.Second, 0, 0, 1, 2)
				}
				f.s.RunFor(detection)
				if n := f.bytesSent(time.Minute); n > 30_000 {
					f.s.Errorf("the idle cluster has sent %d bytes in a minute", n)
				}
			})
		})
	}
}

func TestHiddenEntriesAreAccountedFor(t *testing.T) {
	for name, l := range map[string]gossip.Limits{"Bytes": {Bytes: 256 << 10}, "Infos": {Infos: 1000}} {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRows(t, "Infos")
			play(t, 3, []option{limits(l)}, func(f fleet) {
				id := f.App(2).GetNodeID()
				f.connect(2, "online:", 700)
				f.s.RunFor(time.Second)
				f.Crash(2)
				f.wantHidden(detection, 700, 0, 1)
				if u := f.App(0).Usage(); u.Writers[0].NodeID != id || u.Writers[0].Hidden != 700 || u.Prefixes[0].Bytes != u.HiddenBytes {
					f.s.Errorf("Usage() = %+v, want the failed pod and its prefix first", u)
				}
				var err error
				for i := 0; err == nil; i++ {
					err = f.App(0).Put(f.s.Context(), fmt.Sprint("flag:", i), nil, nil)
				}
				if !errors.Is(err, gossip.ErrLimit) || !strings.Contains(err.Error(), "700 hidden entries") {
					f.s.Errorf("Put() = %v, want ErrLimit and the number of hidden entries", err)
				}
				f.connect(0, "online:", 100) // a user who reconnects needs no more room
				f.wantHidden(time.Second, 600, 0, 1)

				f.forget(1, id)
				f.wantHidden(time.Second, 0, 0, 1)
				f.wantCount(0, "online:", 100)
				f.must(f.App(0).Put(f.s.Context(), "flag:next", make([]byte, 100<<10), nil))
			})
		})
	}
}

func TestForget(t *testing.T) {
	for name, then := range map[string]func(f fleet, forget func()){
		"just crashed": func(f fleet, forget func()) {
			f.Crash(2)
			forget()
			f.wantHidden(6*time.Second, 0, 0, 1)
			f.wantCount(0, "online:", 0)
		},
		"by a pod that stops": func(f fleet, forget func()) {
			f.Crash(2)
			forget()
			f.shutDown(0)
			f.wantHidden(detection, 0, 1)
		},
		"alive": func(f fleet, forget func()) {
			forget()
			f.wantCount(detection, "online:", 300)
			if n := f.App(0).Status().Tombstones; n > 1 {
				f.s.Errorf("the entries of a live member have left %d tombstones", n)
			}
		},
		"partitioned": func(f fleet, forget func()) {
			f.Partition(2)
			f.s.RunFor(detection)
			forget()
			f.wantHidden(time.Minute, 0, 0, 1) // long enough for most withdrawals to be evicted
			f.Heal()
			f.wantCount(time.Minute, "online:", 300)
		},
	} {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRows(t, "by a pod that stops", "partitioned")
			play(t, 3, []option{limits(gossip.Limits{Tombstones: 100})}, func(f fleet) {
				id := f.App(2).GetNodeID()
				f.connect(2, "online:", 300)
				f.s.RunFor(time.Second)
				then(f, func() { f.forget(0, id) })
			})
		})
	}
}

// TestPartitionOfManyUsers has more users than a node hides or shows in one step.
func TestPartitionOfManyUsers(t *testing.T) {
	play(t, 3, nil, func(f fleet) {
		const users = 2500
		f.connect(2, "online:", users)
		f.s.RunFor(time.Second)
		f.Partition(2)
		f.wantHidden(detection, users, 0, 1)
		f.Heal()
		if n := f.bytesSent(2 * detection); n > 20*users {
			f.s.Errorf("healing has sent %d bytes, want the entries to return without being sent", n)
		}
		f.wantCount(0, "online:", users)

		// The descriptor is now the last write of pod 2, so a pod that joins receives the entries first.
		f.restart(1)
		f.must(hook.Of(f.App(1)).WaitCaughtUp(f.within(time.Minute)))
		if n := nodetest.CountInfos(f.App(1).Gossip, "online:"); n != users {
			f.s.Errorf("a pod that has just caught up lists %d users, want %d", n, users)
		}
	})
}

// TestSecondProcessWithSameID makes a running node raise its incarnation.
func TestSecondProcessWithSameID(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := nodetest.Start(t, nodetest.ConfigWithResolver(net, 1)), nodetest.Start(t, nodetest.ConfigWithResolver(net, 2))
		nodetest.Pass(time.Minute)
		_, err := b.Announce(t.Context(), "user", []byte("b"))
		nodetest.Must(t, err)
		before := b.Status().Incarnation

		cfg := nodetest.ConfigWithResolver(net, 3)
		cfg.NodeID = 2
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := nodetest.New(t, cfg).Run(ctx); !errors.Is(err, gossip.ErrDuplicateNodeID) {
			t.Fatalf("Run() of the second process = %v, want ErrDuplicateNodeID", err)
		}
		nodetest.Pass(detection)
		if b.Status().Incarnation == before {
			t.Fatal("the node has not raised its incarnation")
		}
		nodetest.WantInfo(t, a, "user", "b")
	})
}

// TestRestartAfterClockCorrection has a pod without a disk whose incarnation is lower than that of its previous run.
func TestRestartAfterClockCorrection(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := nodetest.NewCluster(s, 3, func(cfg *gossip.Config) { cfg.Store = nil })
		s.RunFor(3 * time.Second)
		s.Faults(fault.Fault{Kind: fault.Clock, At: s.Now(), For: 10 * time.Second, Nodes: []int{1}, Amount: 60})
		for _, wait := range []time.Duration{time.Millisecond, detection} {
			s.RunFor(wait)
			c.Crash(1)
			c.Start(1)
		}
		_, err := c.App(1).Announce(s.Context(), "online:a", nil) // before the node has joined
		nodetest.Must(s, err)
		s.RunFor(detection)
		if nodetest.CountInfos(c.App(0), "online:") != 1 {
			s.Error("the user of a healthy node is not listed")
		}
	})
}

// TestShutdownHandsOver has users with a tab on each of two pods, and stops the pod with the later tabs.
func TestShutdownHandsOver(t *testing.T) {
	for name, stop := range map[string]func(f fleet, leave func()){
		"Shutdown":              func(f fleet, _ func()) { f.shutDown(1) },
		"withdraw and Shutdown": func(f fleet, leave func()) { leave(); f.shutDown(1) },
		"Stop":                  func(f fleet, _ func()) { f.must(f.App(1).Stop(f.within(time.Minute))) },
		"Close":                 func(f fleet, _ func()) { f.must(f.Stop(1)) },
	} {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRows(t, "Shutdown")
			play(t, 3, nil, func(f fleet) {
				f.connect(0, "online:", 300)
				f.s.RunFor(time.Second)
				leave := f.connect(1, "online:", 300)
				own, other := f.countLeaves(0, "online:"), f.countLeaves(2, "online:")
				began := f.s.Now()
				stop(f, leave)
				if f.s.Now()-began > time.Second {
					f.s.Errorf("stopping took %v, although all keys were taken over", f.s.Now()-began)
				}
				f.wantCount(detection, "online:", 300, 0, 2)
				if own.Load()+other.Load() > 0 {
					f.s.Errorf("the pods saw %d and %d users leave", own.Load(), other.Load())
				}
			})
		})
	}
}

// TestConcurrentTabs has two pods announce the same keys, each before it has the other's entries.
func TestConcurrentTabs(t *testing.T) {
	play(t, 3, nil, func(f fleet) {
		f.inject(fault.Fault{Kind: fault.Partition, Nodes: []int{0}, For: time.Second})
		f.connect(0, "online:", 10)
		f.s.RunFor(100 * time.Millisecond)
		leave := f.connect(1, "online:", 10)
		f.s.RunFor(detection)
		leaves := f.countLeaves(2, "online:")
		leave()
		f.wantCount(detection, "online:", 10)
		if leaves.Load() > 0 {
			f.s.Errorf("a watcher saw %d users leave", leaves.Load())
		}
	})
}

// TestManyTabsRestoreTogether closes the latest of eight tabs. The other pods restore theirs concurrently, and the earliest wins
// each tie. The latest must not have to wait a second for each of them.
func TestManyTabsRestoreTogether(t *testing.T) {
	const pods = 8
	play(t, pods, nil, func(f fleet) {
		var leave func()
		for i := range pods {
			var err error
			leave, err = f.App(i).Announce(f.s.Context(), "online:user", []byte{byte(i)})
			f.must(err)
			f.s.RunFor(2 * time.Second)
		}
		leave()
		f.s.RunFor(900 * time.Millisecond)
		for i := range pods {
			if got, err := f.App(i).GetInfo("online:user"); !slices.Equal(got, []byte{pods - 2}) {
				f.s.Errorf("pod %d has the value %v, %v, want that of pod %d", i, got, err, pods-2)
			}
		}
	})
}

// TestHandoverUnderStoppedClock leaves with a handover that only a timer would end.
func TestHandoverUnderStoppedClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clk := gossiptest.NewClock(time.Now())
		opts := &gossiptest.NodeOptions{Network: gossiptest.NewNetwork(clk, nil)}
		c := []*gossiptest.Node{gossiptest.NewNode(t, opts), gossiptest.NewNode(t, opts)}
		withdraw, err := c[0].Announce(t.Context(), "user", nil)
		nodetest.Must(t, err)
		synctest.Wait()
		_, err = c[1].Announce(t.Context(), "user", nil)
		nodetest.Must(t, err)
		synctest.Wait()
		withdraw()
		began := time.Now()
		if _, err := c[1].Leave(t.Context()); err != nil || time.Since(began) > 100*time.Millisecond {
			t.Errorf("Leave() = %v after %v, want nil without waiting for the clock", err, time.Since(began))
		}
	})
}

// TestHandoverThatNobodyTakes stops a pod whose users have closed their earlier tabs.
func TestHandoverThatNobodyTakes(t *testing.T) {
	for _, timeout := range []time.Duration{time.Second, time.Minute} {
		play(t, 2, nil, func(f fleet) {
			leave := f.connect(0, "online:", 10)
			f.s.RunFor(time.Second)
			f.connect(1, "online:", 10)
			f.s.RunFor(time.Second)
			leave()
			leaveLate, stopping := f.connect(0, "late:", 1), f.App(1)
			go func() { // a handover that begins during the shutdown must not prolong it
				time.Sleep(time.Second)
				withdraw, _ := stopping.Announce(f.s.Context(), "late:0", nil)
				time.Sleep(500 * time.Millisecond)
				leaveLate()
				time.Sleep(100 * time.Millisecond)
				withdraw()
			}()
			began := f.s.Now()
			f.must(f.App(1).Shutdown(f.within(timeout)))
			if f.s.Now()-began > 2500*time.Millisecond {
				f.s.Errorf("Shutdown took %v", f.s.Now()-began)
			}
			f.wantCount(time.Second, "online:", 0, 0)
		})
	}
}
