package overlaptest

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// This file has the upgrades of a store that the previous release has written, and the attempts to go back.

// upgradable returns after the previous release has stored entries of the given size, deleted one of them, and stopped.
func (w *world) upgradable(count, size int) {
	w.t.Helper()
	old := w.start("old", pod().of(previous))
	old.load("before", count, size)
	old.fill("small", 5, 100)
	w.must(old.erase("before0"))
	w.must(old.shutdown())
}

// TestRollbackIsRefused checks that the previous release never starts without the writes of the current one.
func TestRollbackIsRefused(t *testing.T) {
	previous.need(t)
	for _, origin := range []string{"upgraded", "created"} {
		for _, runs := range []time.Duration{0, 24 * time.Hour} {
			for ending, end := range endings() {
				t.Run(fmt.Sprintf("%s/%s_after_%v", origin, ending, runs), func(t *testing.T) {
					aimed(t, func(w *world) {
						if origin == "upgraded" {
							w.upgradable(30, 100)
						}
						next := w.start("new", pod())
						next.wantStoring()
						time.Sleep(runs)
						end(next)

						_, err := w.tryStart("rollback", pod().of(previous))
						if err == nil || !strings.Contains(err.Error(), "format 2") {
							w.t.Errorf("Start of the previous release = %v, want an error that names format 2", err)
						}
						w.wantIntact(pod())
					})
				})
			}
		}
	}
}

// TestRunningPredecessorIsRefused checks that a process of the previous release confirms no write after an upgrade has started.
func TestRunningPredecessorIsRefused(t *testing.T) {
	previous.need(t)
	aimed(t, func(w *world) {
		old := w.start("old", pod().of(previous))
		old.fill("before", 30, 100)
		next := w.start("new", pod())
		for range 20 {
			if err := old.storeNew(time.Minute); err == nil {
				w.t.Fatal("the previous release has confirmed a write after the upgrade")
			}
			next.wantStoring()
			time.Sleep(time.Minute)
		}
		w.wantIntact(pod())
	})
}

// TestCrashDuringUpgrade crashes the current code at each call from its first start until it has replaced the old layout.
func TestCrashDuringUpgrade(t *testing.T) {
	previous.need(t)
	t.Parallel()
	for name, crash := range map[string]outcome{"before": crashes, "after": crashesAfterEffect} {
		t.Run(name, func(t *testing.T) {
			atEveryCall(t, 32, func(w *world, tg *target) {
				w.upgradable(30, workload{short: 100, complete: 50_000, full: 100_000}.size())
				if p, err := w.tryStart("new", pod().with(tg.suffers(fault{outcome: crash}))); err == nil {
					_ = p.erase("before1") // the ledger records whether it is confirmed
					for range 8 {
						p.churn(600_000, true)
					}
					time.Sleep(5 * time.Minute)
					p.crash()
				}
				w.wantIntact(pod())

				// The previous release may start only while it would miss nothing.
				if have, err := w.tryRead(pod().of(previous)); err == nil {
					w.must(w.ledger.audit(have).err())
				}
				w.start("third", pod()).wantStoring()
				w.wantIntact(pod())
			})
		})
	}
}

// TestUpgradeOfNearlyFullStore checks that an upgrade needs no room for a second copy of the entries.
func TestUpgradeOfNearlyFullStore(t *testing.T) {
	previous.need(t)
	const size = 100_000
	skipLargeIfShort(t, size)
	for _, percent := range []int{60, 90} {
		t.Run(fmt.Sprint(percent, "_percent"), func(t *testing.T) {
			aimed(t, func(w *world) {
				w.upgradable(400, size)
				w.db.setFullness(percent)
				next := w.start("new", pod())
				next.wantStoring()
				time.Sleep(2 * time.Hour)
				next.load("new", 20, size)
				w.must(next.shutdown())
				w.wantIntact(pod())
			})
		})
	}
}

// TestPredecessorRewritesDuringClosing delays each call of the first start, while the previous release rewrites the store.
func TestPredecessorRewritesDuringClosing(t *testing.T) {
	previous.need(t)
	atEveryCall(t, 32, func(w *world, tg *target) {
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
		time.Sleep(5 * time.Minute)
		w.wantIntact(pod())
	})
}

// TestFailoverDuringClosing fails over at each call of the first start, to a replica that has missed the last rewrite of the
// previous release.
func TestFailoverDuringClosing(t *testing.T) {
	previous.need(t)
	atEveryCall(t, 32, func(w *world, tg *target) {
		old := w.start("old", pod().of(previous))
		old.load("before", 30, 100)
		time.Sleep(time.Minute)
		w.db.addReplica()
		old.compact()
		w.must(old.shutdown())
		next, err := w.tryStart("new", pod().with(tg.triggers(func() fault {
			w.db.failOver(10 * time.Second)
			return fault{}
		})))
		if next.inject(nil); err != nil { // the store has lost the key with which the start proves that List works
			w.start("again", pod())
		}
		time.Sleep(5 * time.Minute)
		w.wantIntact(pod())
	})
}

// TestBackupRestoredOverSegments goes back to the previous release by copying a backup over the upgraded store, and later upgrades again.
// The segments that are left say that the chunks are replaced, although those now hold other entries.
func TestBackupRestoredOverSegments(t *testing.T) {
	previous.need(t)
	aimed(t, func(w *world) {
		w.upgradable(30, 100)
		backup := w.db.snapshot()
		next := w.start("new", pod())
		next.compact()
		time.Sleep(time.Hour)
		w.must(next.shutdown())

		rows := w.db.snapshot()
		maps.Copy(rows, backup)
		w.db.restore(rows)
		w.ledger = newLedger() // the upgrade is undone
		again := w.start("rollback", pod().of(previous))
		again.fill("later", 100, 100)
		w.must(again.shutdown())

		for range 2 {
			if _, err := w.tryRead(pod()); !errors.Is(err, gossip.ErrOtherStore) {
				w.t.Fatalf("Start = %v, want %v", err, gossip.ErrOtherStore)
			}
			_, _ = w.tryStart(fmt.Sprint("refused", len(w.processes)), pod()) // must not hide the problem from the next start
		}
		rows = w.db.snapshot()
		maps.DeleteFunc(rows, func(key, _ string) bool { return strings.HasPrefix(key, "gossip.log.") })
		w.db.restore(rows)
		w.wantIntact(pod())
	})
}
