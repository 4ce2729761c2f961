package overlaptest

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"
)

// This file tests how a process merges the entries that another has stored with its own.

// A keyHistory is the writes of one key during a deploy, in order of time, and their result.
type keyHistory struct {
	key      string
	before   []change // by the old process, before the new one starts
	newFirst []change // by the new process
	old      []change // by the old process
	newLast  []change // by the new process

	want    string // the value after the deploy, or "" for none
	expires bool   // whether that value has a TTL of longTTL
}

const (
	shortTTL = 5 * time.Second
	longTTL  = 10 * time.Minute
)

func keyHistories() []keyHistory {
	set := func(value string, ttl time.Duration) []change { return []change{{value: value, ttl: ttl}} }
	base := set("base", 0)
	deletion := set("", 0)
	return []keyHistory{
		{key: "oldDeletes", before: base, old: deletion},
		{key: "oldDeletesTTL", before: set("base", time.Hour), old: deletion},
		{key: "oldShortens", before: base, old: set("old", shortTTL)},
		{key: "oldSetsTTL", before: base, old: set("old", longTTL), want: "old", expires: true},
		{key: "oldRenews", before: set("base", 20*time.Second), old: set("old", longTTL), want: "old", expires: true},
		{key: "oldMakesPermanent", before: set("base", 20*time.Second), old: set("old", 0), want: "old"},
		{key: "oldAddsBrief", old: set("old", shortTTL)},
		{key: "oldAddsLong", old: set("old", longTTL), want: "old", expires: true},

		{key: "newDeletes", before: base, newLast: deletion},
		{key: "newDeletesTTL", before: set("base", time.Hour), newLast: deletion},
		{key: "newShortens", before: base, newLast: set("new", shortTTL)},
		{key: "newAddsLong", newLast: set("new", longTTL), want: "new", expires: true},

		{key: "newSetsOldDeletes", before: base, newFirst: set("new", 0), old: deletion},
		{key: "newAddsOldSets", newFirst: set("new", 0), old: set("old", 0), want: "old"},
		{key: "oldDeletesNewSets", before: base, old: deletion, newLast: set("new", 0), want: "new"},
		{key: "oldSetsNewDeletes", before: base, old: set("old", 0), newLast: deletion},
		{key: "oldAddsNewDeletes", old: set("old", 0), newLast: deletion},
		{key: "oldAddsNewShortens", old: set("old", 0), newLast: set("new", shortTTL)},
		{key: "oldAddsNewShortensAndDeletes", old: set("old", 0), newLast: append(set("new", shortTTL), deletion...)},
	}
}

// TestTTLsAndTombstones checks that the later write of each key wins, also if it is a deletion or has expired, and that an entry
// expires at its time. The clocks of the processes differ by less than the time between their writes.
func TestTTLsAndTombstones(t *testing.T) {
	t.Parallel()
	rows := newTable(t)
	for _, skew := range []time.Duration{0, 300 * time.Millisecond, -300 * time.Millisecond} {
		rows.add(fmt.Sprint("skew_", skew), func(t *testing.T) {
			aimed(t, func(w *world) {
				play := func(p *process, isStored bool, changes func(keyHistory) []change) {
					for _, h := range keyHistories() {
						for _, c := range changes(h) {
							c.key = h.key
							w.must(p.send(c, isStored, patience))
						}
					}
					w.RunFor(time.Second)
				}
				s := pod()
				s.tombstoneTTL = time.Minute
				old := w.start("old", s)
				play(old, true, func(h keyHistory) []change { return h.before })
				s.skew = skew
				next := w.start("new", s)
				old.fill("filler", 12, 10)
				play(next, false, func(h keyHistory) []change { return h.newFirst })
				play(old, true, func(h keyHistory) []change { return h.old })
				play(next, false, func(h keyHistory) []change { return h.newLast })
				w.must(old.shutdown())

				began := time.Now()
				ages := []time.Duration{maxOutage, longTTL - 10*time.Second, longTTL + 10*time.Second, 40 * time.Minute}
				for _, age := range ages[:workload{short: 1, complete: 3, full: 4}.size()] {
					w.RunFor(time.Until(began.Add(age)))
					w.wantMerged("the survivor", age, next.node.entries())
					w.wantMerged("a fresh node", age, w.read(s))
				}
			})
		})
	}
	rows.run()
}

// wantMerged compares the entries of a node with the results of keyHistories, at the given time after the deploy.
func (w *world) wantMerged(who string, age time.Duration, got entries) {
	w.Helper()
	want := make(entries)
	for _, h := range keyHistories() {
		if h.want != "" && (!h.expires || age < longTTL) {
			want[h.key] = h.want
		}
	}
	maps.DeleteFunc(got, func(key, _ string) bool { return strings.HasPrefix(key, "filler") })
	if !maps.Equal(got, want) {
		w.Errorf("after %v, the entries of %s = %v, want %v", age, who, got, want)
	}
}

// TestCollectedTombstone lets the survivor delete a key while the old process keeps writing, for longer than either retains a
// tombstone. No deleted key may come back.
func TestCollectedTombstone(t *testing.T) {
	skipUnlessFull(t, "simulates thousands of checkpoints")
	t.Parallel()
	aimed(t, func(w *world) {
		s := pod()
		s.tombstoneTTL = 10 * time.Second // tombstones are retained for five minutes
		old, next := w.deploy(s, 100)
		next.queue(change{key: "before1"})
		for range 1500 {
			old.churn(10, false)
			w.RunFor(5 * time.Second)
		}
		w.must(old.shutdown())
		if err := next.waitStored(maxOutage); err != nil {
			w.Errorf("WaitStored = %v, want nil", err)
		}
		next.wantShown()
		w.wantIntact(s)
	})
}

// TestUnionAboveLimit checks that nothing is dropped if the two processes together have more entries than Limits.Infos.
func TestUnionAboveLimit(t *testing.T) {
	aimed(t, func(w *world) {
		s := pod()
		s.maxInfos = 200
		old := w.start("old", s)
		old.fill("before", 1, 10)
		next := w.start("new", s)
		old.fill("old", 180, 10)
		w.must(old.shutdown())
		for range 180 {
			next.queueNew()
		}
		if err := next.waitStored(maxOutage); err != nil {
			w.Errorf("WaitStored = %v, want nil", err)
		}
		w.wantIntact(pod())
	})
}

// TestIdleSurvivorLearnsOfDeletion leaves a process idle for longer than the other retains the tombstone of a key that both have loaded.
func TestIdleSurvivorLearnsOfDeletion(t *testing.T) {
	skipUnlessFull(t, "simulates thousands of checkpoints")
	t.Parallel()
	aimed(t, func(w *world) {
		s := pod()
		s.tombstoneTTL = 10 * time.Second // tombstones are retained for five minutes
		busy, idle := w.deploy(s, 100)
		for range 300 {
			busy.churn(3000, false)
			w.RunFor(5 * time.Second)
		}
		w.must(busy.shutdown())
		idle.wantStoring()
		idle.wantShown()
		w.wantIntact(s)
	})
}

// TestEvictedTombstones lets the survivor delete a key, and then so many others that it evicts the tombstone.
func TestEvictedTombstones(t *testing.T) {
	skipUnlessFull(t, "makes tens of thousands of writes")
	t.Parallel()
	rows := newTable(t)
	for _, deletions := range []int{5_000, 40_000} {
		rows.add(fmt.Sprint(deletions, "_deletions"), func(t *testing.T) {
			aimed(t, func(w *world) {
				s := pod()
				s.maxTombstones = 1000
				next := w.survivor(s, 100)
				for range deletions {
					key := next.newKey()
					w.must(next.send(change{key: key, value: "brief"}, false, patience))
					w.must(next.send(change{key: key}, false, patience))
				}
				w.must(next.waitStored(maxOutage))
				next.wantShown()
				w.wantIntact(s)
			})
		})
	}
	rows.run()
}

// TestOtherSettings lets the old process confirm writes after the new one has started. The new one has other settings, with which it
// cannot hold or would not persist those entries, and then compacts the store.
func TestOtherSettings(t *testing.T) {
	t.Parallel()
	rows := newTable(t)
	for _, tt := range []struct {
		name    string
		change  func(old, next *settings)
		entries int
	}{
		{name: "narrower_Persist", change: func(_, next *settings) { next.persists = hotKey }, entries: 200},
		{name: "few_entries", change: func(_, next *settings) { next.maxInfos = 64 }, entries: 200},
		{name: "few_bytes", change: func(_, next *settings) { next.maxBytes = 1 << 20 }, entries: 5000},
		{name: "small_values", change: func(_, next *settings) { next.maxValue = 4096 }, entries: 200},
		{name: "few_tombstones", change: func(_, next *settings) { next.maxTombstones = 4 }, entries: 200},
		{name: "old_clock_ahead", change: func(old, _ *settings) { old.skew = 24 * time.Hour }, entries: 200},
		{name: "new_clock_ahead", change: func(_, next *settings) { next.skew = 24 * time.Hour }, entries: 200},
		{name: "many_entries", change: func(_, _ *settings) {}, entries: 100_000},
	} {
		for ending, end := range endings() {
			rows.add(tt.name+"/"+ending, func(t *testing.T) {
				skipIfLarge(t, tt.entries)
				aimed(t, func(w *world) {
					oldSettings, nextSettings := pod(), pod()
					tt.change(&oldSettings, &nextSettings)
					old := w.start("old", oldSettings)
					old.overwrite(1, 3000)
					old.load("gone", 20, 100)
					old.fill("expiring", 1, 10)
					next := w.start("new", nextSettings)

					old.load("old", tt.entries, 100)
					old.fill("large", 1, 10_000)
					brief := change{key: "expiring0", value: "brief", ttl: time.Second}
					w.must(old.commit(brief, patience))
					w.ledger.attempt(brief) // it may have expired, or not
					for i := range 20 {
						w.must(old.erase(fmt.Sprint("gone", i)))
					}
					w.must(old.shutdown())
					w.RunFor(2 * time.Second)

					if tt.entries == 100_000 { // the compactions begin while the merge is still queued
						next.overwrite(40, 1_000_000)
					}
					next.overwrite(100, 3000)
					end(next)
					w.wantIntact(pod())
					if got := w.read(pod())[brief.key]; got != "" && got != brief.value {
						w.Errorf("the entry that has expired = %q, want none", got)
					}
				})
			})
		}
	}
	rows.run()
}

// farFuture is a version that only a repair can replace. It is less than a day after the start of a bubble, so nodes accept it.
var farFuture = time.Date(2000, 1, 1, 23, 0, 0, 0, time.UTC)

// TestOldProcessUndoesNoDeletion lets the new process delete a key. The old one, which has been idle, then writes other keys.
func TestOldProcessUndoesNoDeletion(t *testing.T) {
	for _, version := range []time.Time{{}, farFuture} {
		aimed(t, func(w *world) {
			old := w.start("old", pod())
			w.must(old.commit(change{key: "x", value: "mistaken", version: version}, patience))
			w.RunFor(time.Hour)
			next := w.start("new", pod())
			w.must(next.erase("x"))
			old.overwrite(100, 100)
			w.must(old.shutdown())
			w.must(next.shutdown())
			w.wantIntact(pod())
		})
	}
}

// TestRepairAfterOverlap repairs a key during an overlap, which the old process may undo, as the comment of WriteOptions.Repair says. A second
// repair after the overlap must last.
func TestRepairAfterOverlap(t *testing.T) {
	aimed(t, func(w *world) {
		old := w.start("old", pod())
		w.must(old.commit(change{key: "x", value: "mistaken", version: farFuture}, patience))
		w.RunFor(time.Hour)
		next := w.start("new", pod())
		repair := func() {
			w.must(next.commit(change{key: "x", value: "good", version: time.Now(), isRepair: true}, patience))
		}
		repair()
		old.overwrite(100, 100)
		w.must(old.shutdown())

		next.wantStoring()
		repair()
		w.wantIntact(pod())
		next.compact()
		w.RunFor(time.Hour)
		next.wantShown()
		w.wantIntact(pod())
	})
}

// TestWriteCostAfterNarrowerPersist links the two processes, of which the new one persists fewer keys. It keeps the other entries in the
// store, but must not rewrite them with each small write.
func TestWriteCostAfterNarrowerPersist(t *testing.T) {
	skipUnlessFull(t, "simulates hours")
	aimed(t, func(w *world) {
		w.connect(pair)
		old := w.start("old", settings{cluster: "prod"})
		old.overwrite(1, 10)
		w.RunFor(time.Minute)
		next := w.start("new", settings{cluster: "prod", persists: hotKey})
		w.RunFor(3 * time.Second)
		old.load("former", 1000, 1000)
		w.RunFor(time.Second)
		next.wantShown()
		w.must(old.shutdown())
		w.RunFor(2 * time.Hour)

		const writes, limit = 100, 50_000
		before := w.db.Stats().BytesWritten
		next.overwrite(writes, 10)
		if got := (w.db.Stats().BytesWritten - before) / writes; got > limit {
			w.Errorf("a write of 10 bytes stores %d bytes, want at most %d", got, limit)
		}
	})
}

// TestBothCompactRestoredEntries lets two processes compact the same restored entries at the same time, so that each finds a copy of
// them in the other's segment. Neither may then leave the entries to the other.
func TestBothCompactRestoredEntries(t *testing.T) {
	aimed(t, func(w *world) {
		first := w.start("first", pod())
		first.load("before", 30, 2000)
		w.must(first.shutdown())

		both := []*process{w.start("old", pod()), w.start("new", pod())}
		for range 140 {
			var writers sync.WaitGroup
			for _, p := range both {
				writers.Go(p.wantStoring)
			}
			writers.Wait()
		}
		for _, p := range both {
			w.must(p.shutdown())
		}
		w.wantIntact(pod())
	})
}
