package presencetest

import (
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// TestRestartFromDisk persists the prefix of the announcements, and restarts pods that have no users.
func TestRestartFromDisk(t *testing.T) {
	persist := func(_ int, cfg *grapevine.Config) { cfg.Dir, cfg.Persist = "data", []string{"chat:"} }
	play(t, 5, []option{persist}, func(f fleet) {
		f.connect(0, "chat:online:", 50)
		f.connect(1, "chat:online:b", 50)
		f.s.RunFor(5 * time.Second)
		leaves := f.countLeaves(0, "chat:")
		for i := 2; i < shortrun.Size(3, 5); i++ {
			f.Crash(i)
			f.inject(fault.Fault{Kind: fault.Partition, Nodes: []int{i}, For: 31 * time.Second})
			f.Start(i) // waits 25 s for the former members
			f.wantCount(5*time.Second, "chat:", 0, i)
			f.wantCount(2*detection, "chat:", 100)
		}
		if n := leaves.Load(); n > 0 {
			f.s.Errorf("a watcher saw %d users leave", n)
		}
	})
}

func TestBackupOmitsAnnouncements(t *testing.T) {
	bootstrap := func(_ int, cfg *grapevine.Config) { cfg.Setup = (*grapevine.Node).Bootstrap } // the pod restarts alone
	play(t, 2, []option{bootstrap}, func(f fleet) {
		f.connect(0, "app:online:", 1)
		f.must(f.App(0).Put(f.s.Context(), "app:code", nil, &gossip.WriteOptions{TTL: time.Hour}))
		f.s.RunFor(time.Second)
		backup := maps.Collect(f.App(1).Infos("app:"))
		if user, code := backup["app:online:0"], backup["app:code"]; !user.Announced || user.TTL != time.Hour || code.Announced {
			f.s.Errorf("Infos() = %+v, want only the user marked, and true TTLs", backup)
		}
		f.Crash(0)
		f.restart(1)
		result, err := f.App(1).Import(f.s.Context(), maps.All(backup))
		if err != nil || result.Written != 1 || fmt.Sprint(result.Expired) != "[app:online:0]" {
			f.s.Errorf("Import() = %+v, %v, want the user skipped", result, err)
		}
		f.wantCount(0, "app:online:", 0)
	})
}

// TestSkipUnchangedReplacesAnnouncement puts an entry that differs from the announced one only in its kind.
func TestSkipUnchangedReplacesAnnouncement(t *testing.T) {
	play(t, 1, nil, func(f fleet) {
		leave := f.connect(0, "online:", 1)
		f.must(f.App(0).Put(f.s.Context(), "online:0", []byte("n0"), &gossip.WriteOptions{TTL: time.Hour, SkipUnchanged: true}))
		leave()
		f.wantCount(0, "online:", 1)
	})
}

func TestKeepWhenCutOff(t *testing.T) {
	for name, opts := range map[string][]option{"member": nil, "dial-only": {dialOnlyFrom(3)}} {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRows(t, "member")
			play(t, 4, opts, func(f fleet) {
				backends := gossip.NewKey("backend", gossip.JSON[int](), nil)
				var withdraw [3]func()
				for i := range withdraw {
					var err error
					withdraw[i], err = backends.For(fmt.Sprint(i)).Announce(f.s.Context(), f.App(i), i)
					f.must(err)
				}
				view, err := backends.View(f.App(3).Gossip, &gossip.ViewOptions[int]{SkipGone: true, KeepWhenCutOff: true})
				f.must(err)
				changes, err := view.Changes(f.s.Context())
				f.must(err)
				var derived atomic.Int64 // the size of the view at the last batch of changes
				go func() {
					for range changes {
						derived.Store(int64(len(maps.Collect(view.All()))))
					}
				}()
				want := func(d time.Duration, n int) {
					f.s.Helper()
					f.s.RunFor(d)
					_, hasFirst := view.Get("0")
					if all := maps.Collect(view.All()); len(all) != n || !hasFirst || derived.Load() != int64(n) {
						f.s.Fatalf("the view has %v, Get finds the first: %t, and the last change left %d, want %d", all, hasFirst, derived.Load(), n)
					}
				}
				want(time.Second, 3)
				f.Partition(3)
				for range 90 {
					want(time.Second, 3)
				}
				f.wantCount(0, "backend:", 0, 3)
				withdraw[1]()
				f.Heal()
				want(2*detection, 2)
				f.Crash(2)
				want(2*detection, 1)
			})
		})
	}
}

func TestDialOnlyNodeIsCutOff(t *testing.T) {
	play(t, 5, []option{dialOnlyFrom(3)}, func(f fleet) {
		for i := range 5 {
			f.connect(i, fmt.Sprintf("online:%d-", i), 10)
		}
		f.wantCount(time.Second, "online:", 50)
		f.Partition(4)
		f.wantCount(2*detection, "online:", 10, 4)
		f.wantCount(0, "online:", 40, 0, 1, 2, 3)
		f.Heal()
		f.wantCount(2*detection, "online:", 50)
	})
}

// TestDialOnlyNodeReturns checks that the users who have gone while a dial-only pod was cut off do not appear again.
func TestDialOnlyNodeReturns(t *testing.T) {
	for _, how := range []string{"logout", "crash"} {
		t.Run(how, func(t *testing.T) {
			shortrun.OnlyRows(t, "logout")
			play(t, 5, []option{dialOnlyFrom(3)}, func(f fleet) {
				leave := f.connect(3, "online:", 10)
				f.s.RunFor(time.Second)
				f.Partition(4)
				f.wantCount(detection, "online:", 0, 4)
				if how == "crash" {
					f.Crash(3)
				} else {
					leave()
				}
				leaves := f.countLeaves(4, "online:")
				f.s.RunFor(2 * detection)
				f.Heal()
				f.wantCount(3*detection, "online:", 0)
				if leaves.Load() > 0 {
					f.s.Errorf("%d users have appeared and left again", leaves.Load())
				}
			})
		})
	}
}

// TestDescriptorOvertakesWithdrawals lets more users of a pod log out, while it is cut off, than one frame can report.
func TestDescriptorOvertakesWithdrawals(t *testing.T) {
	play(t, 3, []option{dialOnlyFrom(2)}, func(f fleet) {
		leave := f.connect(2, "online:"+strings.Repeat("x", 500), 600)
		f.s.RunFor(time.Second)
		f.Partition(2)
		f.s.RunFor(90 * time.Second)
		leave()
		leaves := f.countLeaves(1, "online:")
		f.Heal()
		f.wantCount(time.Minute, "online:", 0)
		if leaves.Load() > 0 {
			f.s.Errorf("%d users have appeared and left again", leaves.Load())
		}
	})
}

// TestReplacementDoesNotFit has a user whose first tab is on a pod that cannot store the entry of the second one.
func TestReplacementDoesNotFit(t *testing.T) {
	for limit, l := range map[string]gossip.Limits{"Bytes": {Bytes: 64 << 10}, "Value": {Value: 1024}} {
		for how, end := range map[string]func(fleet, int){"crash": fleet.Crash, "restart": fleet.restart} {
			t.Run(limit+"/"+how, func(t *testing.T) {
				shortrun.OnlyRows(t, "Bytes/crash")
				play(t, 3, []option{limits(l, 2)}, func(f fleet) {
					f.connect(2, "online:", 1)
					f.s.RunFor(time.Second)
					f.Partition(2)
					f.s.RunFor(2 * time.Minute)
					for i := range 200 {
						f.must(f.App(0).Put(f.s.Context(), fmt.Sprint("filler:", i), make([]byte, 400), nil))
					}
					f.Heal()
					f.s.RunFor(time.Minute)
					_, err := f.App(1).Announce(f.s.Context(), "online:0", make([]byte, 3000))
					f.must(err)
					f.s.RunFor(time.Minute)
					if value, _ := f.App(0).GetInfo("online:0"); len(value) != 3000 {
						f.s.Fatalf("pod 0 reads %q, want the later tab", value)
					}
					end(f, 1)
					f.wantCount(2*detection, "online:", 1)
				})
			})
		}
	}
}

// TestRevisionOfEndedAnnouncement waits on a pod that has seen the entry, and on one that has started since.
func TestRevisionOfEndedAnnouncement(t *testing.T) {
	for name, end := range map[string]func(fleet){
		"crash":    func(f fleet) { f.Crash(2) },
		"restart":  func(f fleet) { f.restart(2) },
		"shutdown": func(f fleet) { f.shutDown(2) },
	} {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRows(t, "restart")
			play(t, 4, nil, func(f fleet) {
				f.shutDown(3)
				f.connect(2, "code:", 1)
				revision, err := f.App(2).Revision(f.s.Context(), "code:0")
				f.must(err)
				f.s.RunFor(time.Second)
				end(f)
				f.s.RunFor(detection)
				f.Start(3)
				f.wantCount(detection, "code:", 0)
				own, err := f.App(0).Revision(f.s.Context(), "code:0")
				f.must(err)
				for _, i := range []int{0, 3} {
					f.must(f.App(i).WaitRevision(f.within(time.Second), "code:0", revision))
					f.must(f.App(i).WaitRevision(f.within(time.Second), "code:0", own))
				}
			})
		})
	}
}

func TestReplayedHasNoSuffix(t *testing.T) {
	play(t, 1, nil, func(f fleet) {
		lobby := gossip.NewKey("room", gossip.JSON[bool](), nil).For("lobby")
		changes, err := lobby.FollowFamily(f.s.Context(), f.App(0), &gossip.WatchOptions{Mark: true})
		f.must(err)
		for e := range changes {
			if e.Kind != gossip.Replayed || e.Suffix != "" {
				f.s.Errorf("the empty room reports %v with the suffix %q, want the mark without one", e.Kind, e.Suffix)
			}
			break
		}
	})
}
