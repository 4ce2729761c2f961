package overlaptest

import (
	"fmt"
	"testing"
	"time"
)

// This file has the upgrades of a store that the previous release has written, and the way back.

// upgradable returns after the previous release has stored entries of the given size, deleted one of them, and stopped.
func (w *world) upgradable(count, size int) {
	w.Helper()
	old := w.start("old", pod().of(previous))
	old.load("before", count, size)
	old.fill("small", 5, 100)
	w.must(old.erase("before0"))
	w.must(old.shutdown())
}

// TestRollback checks that the previous release starts with the writes of the current one, and adds to them. The two have the same
// format, because their processes share a store during an upgrade.
func TestRollback(t *testing.T) {
	previous.need(t)
	rows := newTable(t)
	for _, origin := range []string{"upgraded", "created"} {
		for _, runs := range []time.Duration{0, 24 * time.Hour} {
			for ending, end := range endings() {
				rows.add(fmt.Sprintf("%s/%s_after_%v", origin, ending, runs), func(t *testing.T) {
					aimed(t, func(w *world) {
						if origin == "upgraded" {
							w.upgradable(30, 100)
						}
						next := w.start("new", pod())
						next.wantStoring()
						w.RunFor(runs)
						end(next)

						back := w.start("rollback", pod().of(previous))
						back.wantShown()
						back.wantStoring()
						w.wantIntact(pod())
					})
				})
			}
		}
	}
	rows.run()
}

// TestCrashDuringUpgrade crashes the current code at each call from its first start until it has replaced the segments of the previous release.
func TestCrashDuringUpgrade(t *testing.T) {
	previous.need(t)
	t.Parallel()
	rows := newTable(t)
	for name, crash := range map[string]outcome{"before": crashes, "after": crashesAfterEffect} {
		rows.add(name, func(t *testing.T) {
			atEveryCall(t, func(w *world, tg *target) {
				w.upgradable(30, workload{short: 100, complete: 100, full: 100_000}.size())
				if p, err := w.tryStart("new", pod().with(tg.suffers(fault{outcome: crash}))); err == nil {
					_ = p.erase("before1") // the ledger records whether it is confirmed
					for range 8 {
						p.churn(600_000, true)
					}
					w.RunFor(5 * time.Minute)
					p.crash()
				}
				w.wantIntact(pod())
				w.wantIntact(pod().of(previous))
				w.start("third", pod()).wantStoring()
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}

// TestUpgradeOfNearlyFullStore checks that an upgrade needs no room for a second copy of the entries.
func TestUpgradeOfNearlyFullStore(t *testing.T) {
	previous.need(t)
	const size = 100_000
	skipIfLarge(t, size)
	rows := newTable(t)
	for _, percent := range []int{60, 90} {
		rows.add(fmt.Sprint(percent, "_percent"), func(t *testing.T) {
			aimed(t, func(w *world) {
				w.upgradable(400, size)
				w.setFullness(percent)
				next := w.start("new", pod())
				next.wantStoring()
				w.RunFor(2 * time.Hour)
				next.load("new", 20, size)
				w.must(next.shutdown())
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}

// TestPredecessorRewritesDuringUpgrade delays each call of the first start, while the previous release rewrites the store.
func TestPredecessorRewritesDuringUpgrade(t *testing.T) {
	previous.need(t)
	atEveryCall(t, func(w *world, tg *target) {
		old := w.start("old", pod().of(previous))
		old.load("before", 30, 100)
		next := w.launch("new", pod().with(tg.suffers(fault{stall: 2 * time.Second})))
		tg.await(time.Second)
		old.compact()
		<-next.started
		w.must(next.startErr)
		next.inject(nil)
		old.crash()
		next.compact()
		w.RunFor(5 * time.Minute)
		w.wantIntact(pod())
	})
}

// TestFailoverDuringUpgrade fails over at each call of the first start, to a replica that has missed the last rewrite of the
// previous release.
func TestFailoverDuringUpgrade(t *testing.T) {
	previous.need(t)
	atEveryCall(t, func(w *world, tg *target) {
		old := w.start("old", pod().of(previous))
		old.load("before", 30, 100)
		w.RunFor(time.Minute)
		old.compact()
		w.must(old.shutdown())
		next, err := w.tryStart("new", pod().with(tg.triggers(func() fault {
			w.db.FailOver(10 * time.Second)
			return fault{}
		})))
		next.inject(nil)
		if err != nil { // the store has lost the key with which the start proves that List works
			w.start("again", pod())
		}
		w.RunFor(5 * time.Minute)
		w.wantIntact(pod())
	})
}
