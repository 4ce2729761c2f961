package presencetest

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

const missedText = "node may list announcements that have been withdrawn"

// wantWarned checks which pods have reported missed withdrawals, and returns the latest time that they have named.
func (f fleet) wantWarned(want ...bool) (until time.Time) {
	f.s.Helper()
	for i, want := range want {
		records := f.App(i).log.Records(missedText, slog.LevelWarn)
		if n := f.App(i).Stats().RetentionExceeded; len(records) > 0 != want || n > 0 != want {
			f.s.Fatalf("pod %d has logged %d warnings and counted %d, want any: %t", i, len(records), n, want)
		}
		for _, r := range records {
			if at := r.Attrs["until"].Time(); at.After(until) {
				until = at
			}
		}
	}
	return until
}

// deleteKeys writes and deletes n keys with the given prefix on pod 1.
func (f fleet) deleteKeys(prefix string, n int) {
	for i := range n {
		f.must(f.App(1).Put(f.s.Context(), fmt.Sprint(prefix, i), nil, nil))
		f.must(f.App(1).Delete(f.s.Context(), fmt.Sprint(prefix, i), nil))
	}
}

// TestLogoutsDuringPartition has the default limits, and 2,000 logouts a second before, during and after a minute's partition.
func TestLogoutsDuringPartition(t *testing.T) {
	shortrun.SkipUnlessFull(t, "makes 600,000 writes")
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var nodes []*gossip.Gossip
		var addrs []transport.Addr
		for id := range gossip.NodeID(3) {
			cfg := nodetest.ConfigWithResolver(net, id+1)
			nodes, addrs = append(nodes, nodetest.Start(t, cfg)), append(addrs, cfg.Transport.Addr())
		}
		early, err := nodes[0].Announce(t.Context(), "online:early", nil)
		nodetest.Must(t, err)
		nodetest.Pass(20 * time.Minute) // its entry now expires before those of all visitors
		visitors := 0
		serve := func(seconds int) {
			for range seconds {
				for range 2000 {
					visitors++
					withdraw, err := nodes[visitors%2].Announce(t.Context(), fmt.Sprint("online:", visitors), nil)
					nodetest.Must(t, err)
					withdraw()
				}
				nodetest.Pass(time.Second)
			}
		}
		serve(75)
		net.Partition(addrs[:2], addrs[2:])
		nodetest.Pass(time.Second)
		early()
		serve(60)
		net.Heal()
		serve(15)
		nodetest.Pass(detection)
		for _, g := range nodes {
			if n, stats := nodetest.CountInfos(g, "online:"), g.Stats(); n > 0 || stats.RetentionExceeded > 0 || stats.WithdrawalsEvicted == 0 {
				t.Errorf("node %d lists %d users, with RetentionExceeded = %d and WithdrawalsEvicted = %d, want only evictions",
					g.GetNodeID(), n, stats.RetentionExceeded, stats.WithdrawalsEvicted)
			}
		}
	})
}

// TestShortOutageLosesNoLogout fills a budget in various ways. Users of long standing then log out during a partition.
func TestShortOutageLosesNoLogout(t *testing.T) {
	count, bytes := gossip.Limits{Tombstones: 400}, gossip.Limits{Bytes: 256 << 10}
	for name, tt := range map[string]struct {
		limits gossip.Limits
		fill   func(fleet)
	}{
		"visitors":       {count, func(f fleet) { f.visit(0, 500) }},
		"jobs":           {count, func(f fleet) { f.deleteKeys("job:", 500) }},
		"visitors, size": {bytes, func(f fleet) { f.visit(0, 900); f.visit(0, 900); f.visit(0, 900) }},
		"jobs, size":     {bytes, func(f fleet) { f.deleteKeys("job:", 2000) }},
		"long sessions": {count, func(f fleet) {
			for i := range 500 {
				key := fmt.Sprint("session:", i)
				f.must(f.App(0).Put(f.s.Context(), key, nil, &gossip.WriteOptions{Ephemeral: true, TTL: 3 * time.Hour}))
				f.must(f.App(0).Delete(f.s.Context(), key, nil))
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRows(t, "visitors")
			play(t, 3, []option{limits(tt.limits)}, func(f fleet) {
				leave := f.connect(0, "online:", 150)
				f.s.RunFor(time.Minute)
				tt.fill(f)
				f.s.RunFor(detection)
				f.Partition(2)
				f.s.RunFor(time.Second)
				leave()
				f.s.RunFor(30 * time.Second)
				f.Heal()
				f.wantCount(detection, "online:", 0)
				f.wantWarned(false, false, false)
			})
		})
	}
}

func TestWithdrawalsEvictNoOtherTombstone(t *testing.T) {
	play(t, 2, []option{limits(gossip.Limits{Tombstones: 400})}, func(f fleet) {
		f.deleteKeys("blocked:", 390)
		if got := f.App(1).Status().WithdrawalRetention; got != time.Hour {
			f.s.Errorf("WithdrawalRetention = %v before any eviction, want 1h", got)
		}
		for range 10 {
			f.visit(0, 100)
			f.s.RunFor(9 * time.Second)
		}
		f.s.RunFor(time.Second)
		stats, status := f.App(1).Stats(), f.App(1).Status()
		if stats.TombstonesEvicted != 0 || stats.WithdrawalsEvicted != 800 || status.Tombstones != 590 {
			f.s.Errorf("evicted %d tombstones and %d withdrawals, and kept %d, want 0, 800 and 590",
				stats.TombstonesEvicted, stats.WithdrawalsEvicted, status.Tombstones)
		}
		if got := status.WithdrawalRetention.Round(time.Second); got != 30*time.Second {
			f.s.Errorf("WithdrawalRetention = %v, want the 30s since the third last batch", got)
		}
	})
}

// TestLongOutageIsReported cuts off two pods, which have larger budgets than the others and so evict nothing themselves.
func TestLongOutageIsReported(t *testing.T) {
	play(t, 5, []option{limits(gossip.Limits{Tombstones: 100}, 0, 1, 4)}, func(f fleet) {
		f.shutDown(4)
		leave := f.connect(0, "online:", 20)
		f.s.RunFor(time.Second)
		f.Partition(2, 3)
		f.s.RunFor(detection)
		leave()
		f.visit(0, 200)
		f.s.RunFor(detection)
		f.Heal()
		f.wantCount(2*detection, "online:", 20, 2, 3)
		f.Start(4) // a pod that joins has missed nothing
		f.wantCount(detection, "online:", 0, 0, 1)
		until := f.wantWarned(false, false, true, true, false)
		if wait := time.Until(until); wait > time.Hour {
			f.s.Fatalf("the warning names a time in %v, want at most an hour", wait)
		}
		if n := f.bytesSent(time.Minute); n > 60_000 {
			f.s.Errorf("the idle cluster has sent %d bytes in a minute", n)
		}
		if !testing.Short() {
			f.wantCount(time.Until(until)+time.Second, "online:", 0)
		}
	})
}

// TestReturningNodeEvictsToo has a backlog that takes several frames, and that exceeds the returning pod's budget.
func TestReturningNodeEvictsToo(t *testing.T) {
	shortrun.Skip(t, "sends megabytes")
	play(t, 2, []option{limits(gossip.Limits{Bytes: 1 << 20}, 0), limits(gossip.Limits{Tombstones: 100}, 1)}, func(f fleet) {
		leave := f.connect(0, "online:", 20)
		f.s.RunFor(time.Second)
		f.Partition(1)
		f.s.RunFor(detection)
		leave()
		for range 3 {
			f.connect(0, fmt.Sprintf("visitor:%s:%d-", strings.Repeat("x", 900), f.s.Now()), 600)()
			f.s.RunFor(time.Second)
		}
		f.Heal()
		f.wantCount(2*detection, "online:", 20, 1)
		f.wantWarned(false, true)
	})
}

// TestMissedLogoutsDoNotSpread lets both sides of a partition fill up while pod 2 lists users who have left. Once there is room,
// the pods ask each other for old writes again.
func TestMissedLogoutsDoNotSpread(t *testing.T) {
	shortrun.Skip(t, "fills three nodes")
	play(t, 3, []option{limits(gossip.Limits{Bytes: 128 << 10, Tombstones: 100})}, func(f fleet) {
		leave := f.connect(0, "online:", 20)
		f.s.RunFor(time.Second)
		f.Partition(2)
		f.s.RunFor(detection)
		leave()
		f.visit(0, 200)
		f.s.RunFor(detection)
		f.Heal()
		f.wantCount(2*detection, "online:", 20, 2)

		f.Partition(2)
		f.s.RunFor(detection)
		var fillers [3][]string
		for _, i := range []int{0, 2} {
			for {
				key := fmt.Sprintf("filler:%d-%d", i, len(fillers[i]))
				if f.App(i).Put(f.s.Context(), key, make([]byte, 500), nil) != nil {
					break
				}
				fillers[i] = append(fillers[i], key)
			}
		}
		f.Heal()
		f.s.RunFor(time.Minute)
		for i, keys := range fillers {
			for _, key := range keys {
				f.must(f.App(i).Delete(f.s.Context(), key, nil))
			}
		}
		f.wantCount(3*time.Minute, "online:", 0, 0, 1)
	})
}

// TestLargerBudgetHidesNobody has a pod that keeps the withdrawals of second tabs, which pod 3 never receives. That pod may or
// may not send them again when it rejects an older entry, so the restored entries must be newer in the first place.
func TestLargerBudgetHidesNobody(t *testing.T) {
	play(t, 4, []option{limits(gossip.Limits{Tombstones: 100}, 0, 1, 3), dialOnlyFrom(2)}, func(f fleet) {
		f.connect(3, "online:", 20)
		f.s.RunFor(time.Second)
		f.Partition(3)
		f.s.RunFor(detection)
		f.connect(0, "online:", 20)()
		f.s.RunFor(3 * time.Second)
		f.visit(0, 200)
		f.s.RunFor(90 * time.Second)
		healed := time.Now()
		f.Heal()
		f.wantCount(2*time.Minute, "online:", 20)
		for key, info := range f.App(2).Infos("online:") {
			if info.Stamp.Before(healed) {
				f.s.Fatalf("%s was restored with a timestamp from %v before the heal", key, healed.Sub(info.Stamp))
			}
		}
	})
}

// TestLongOutageHidesNobody has users who stay on pod 2, and whose second tabs on pod 0 close while pod 2 is cut off. Nothing
// that pod 2 receives afterward says that it must restore its entries.
func TestLongOutageHidesNobody(t *testing.T) {
	for _, opened := range []string{"before", "during"} {
		t.Run("tabs opened "+opened, func(t *testing.T) {
			shortrun.OnlyRows(t, "tabs opened during")
			// The outage is too short for pod 2 to hide the entries of pod 0, which would be another reason to restore its own.
			play(t, 3, []option{limits(gossip.Limits{Bytes: 64 << 10})}, func(f fleet) {
				f.connect(2, "online:", 20)
				f.s.RunFor(time.Second)
				var leave func()
				if opened == "before" {
					leave = f.connect(0, "online:", 20)
					f.s.RunFor(time.Second)
				}
				f.Partition(2)
				if opened == "during" {
					leave = f.connect(0, "online:", 20)
				}
				leave()
				f.s.RunFor(2100 * time.Millisecond) // until the handovers have ended
				for batch := range 5 {
					f.connect(0, fmt.Sprintf("visitor:%s:%d-", strings.Repeat("x", 900), batch), 20)()
				}
				f.Heal()
				f.wantCount(2*detection, "online:", 20)
			})
		})
	}
}
