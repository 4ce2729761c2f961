package overlaptest

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"
)

// This file checks that a node needs little room in its store beyond that for its entries.

// TestCompactionResumesAfterDeploy overwrites all entries again and again, in a store of eight times their size. If the store
// grew much before its next compaction, it would have no room for that compaction.
func TestCompactionResumesAfterDeploy(t *testing.T) {
	aimed(t, func(w *world) {
		w.db.SetCapacity(8 << 20)
		old := w.start("old", pod())
		old.load("key", 10, 100_000)
		next := w.start("new", pod())
		old.fill("old", 3, 100)
		w.must(old.shutdown())
		next.wantStoring()
		for range 20 {
			next.load("key", 10, 100_000)
			w.RunFor(5 * time.Second)
		}
		w.wantIntact(pod())
	})
}

// TestFailedCompactionLeavesRoom checks that a compaction that does not fit leaves room for the next append.
func TestFailedCompactionLeavesRoom(t *testing.T) {
	aimed(t, func(w *world) {
		p := w.start("alone", pod())
		for _, count := range []int{40, 40, 3} { // a compaction is then due
			p.load("key", count, 100_000)
		}
		w.db.SetCapacity(w.storedBytes() + 2_050_000)
		if err := p.commit(change{key: "new", value: valueOf("new", 100_000)}, patience); err != nil {
			w.Errorf("Put of 100 kB with 2 MB free = %v, want nil", err)
		}
	})
}

// TestLossWithoutRoomForRewrite loses or damages the largest value, in a store that has room for little more than those. A store
// of over 12 MiB takes no new write without 1 MiB for compactions, but must get the lost entries back even then.
func TestLossWithoutRoomForRewrite(t *testing.T) {
	rows := newTable(t)
	for name, spoil := range map[string]func(rows map[string]string, key string){
		"missing": func(rows map[string]string, key string) { delete(rows, key) },
		"damaged": truncate,
	} {
		for _, free := range []int{600_000, 2_500_000} {
			rows.add(fmt.Sprint(name, "/", free), func(t *testing.T) {
				aimed(t, func(w *world) {
					p := w.start("alone", pod())
					p.load("key", workload{short: 40, complete: 40, full: 400}.size(), 100_000)
					size := w.storedBytes()
					w.db.SetCapacity(size + free)
					w.spoilLargest(keyPrefix+"key", spoil)
					w.RunFor(time.Hour)
					if size > 12<<20 && free < 1<<20 {
						w.wantIntact(pod())
						w.db.SetCapacity(size + 1_100_000)
					}
					p.wantStoring()
					w.wantIntact(pod())
				})
			})
		}
	}
	rows.run()
}

// TestOverwritesInNearlyFullStore overwrites every entry of a store that is 90% full. The data does not grow, so the node must keep storing.
func TestOverwritesInNearlyFullStore(t *testing.T) {
	const size = 100_000
	skipIfLarge(t, size)
	t.Parallel()
	aimed(t, func(w *world) {
		const count = 400
		p := w.start("alone", pod())
		p.load("key", count, size)
		w.setFullness(90)
		for i := range count {
			if err := p.commit(change{key: fmt.Sprint("key", i), value: valueOf("new", size)}, maxOutage); err != nil {
				w.Fatalf("overwrite %d = %v, want nil", i, err)
			}
		}
		w.wantIntact(pod())
	})
}

// TestFullStoreRecovers fills the store with new entries. The node must store all of them once there is room again.
func TestFullStoreRecovers(t *testing.T) {
	aimed(t, func(w *world) {
		p := w.start("alone", pod())
		p.load("key", 10, 100_000)
		w.setFullness(90)
		p.queue(change{key: "large", value: valueOf("large", 600_000)})
		if p.waitStored(time.Hour) == nil {
			w.Fatal("WaitStored = nil for an entry that does not fit, want an error")
		}
		w.db.SetCapacity(0)
		w.must(p.waitStored(maxOutage))
		w.must(p.erase("key0"))
		w.wantIntact(pod())
	})
}

// TestKilledRewritesDoNotFillTheStore crashes ten processes in a row, each during a rewrite. A rewrite begins when the store has twice the
// size of the entries, and the unfinished ones must not add up.
func TestKilledRewritesDoNotFillTheStore(t *testing.T) {
	const count, size = 120, 50_000
	skipIfLarge(t, size)
	t.Parallel()
	aimed(t, func(w *world) {
		p := w.start("first", pod())
		p.load("key", count, size)
		p.crash()
		limit := 2*w.storedBytes() + 3<<20
		for run := range 10 {
			p = w.start(fmt.Sprint("ip", run), pod())
			w.RunFor(3 * time.Minute) // what the last process has replaced stays for a while
			if got := w.storedBytes(); got > limit {
				w.Fatalf("after %d crashes, the size of the store = %d bytes, want at most %d", run, got, limit)
			}
			isOfRewrite := func(c call) bool { return len(c.Value) > 400_000 }
			p.inject(faultAtNth(1+run%4, isOfRewrite, fault{outcome: crashesAfterEffect}))
			for p.isRunning() {
				p.churn(300_000, true)
			}
		}
		w.wantIntact(pod())
	})
}

// TestLatePutOfCompaction crashes a process during a compaction, whose last Put lands after the next start. The next process must
// still delete what that compaction has replaced, or it has no room for its own.
func TestLatePutOfCompaction(t *testing.T) {
	const count, size = 30, 600_000
	skipIfLarge(t, size)
	aimed(t, func(w *world) {
		w.db.SetCapacity(count * size * 36 / 10)
		first := w.start("first", pod())
		first.load("key", count, size)
		first.load("key", count, size)
		var writes atomic.Int64
		first.inject(func(c call) fault {
			switch {
			case writes.Load() == 25:
				return fault{outcome: crashes}
			case c.IsWrite() && writes.Add(1) == 25:
				return fault{outcome: landsLate, lateBy: 2 * time.Second}
			}
			return fault{}
		})
		_ = first.storeNew(time.Second) // it crashes
		first.crash()

		second := w.start("second", pod())
		w.RunFor(10 * time.Second)
		for i := range 2 * count {
			key := fmt.Sprint("key", i%count)
			w.must(second.commit(change{key: key, value: valueOf(fmt.Sprint(i), size)}, maxOutage))
		}
	})
}
