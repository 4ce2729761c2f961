package overlaptest

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"
)

// This file checks that the rules for overlaps cost a store no room that it does not have.

// TestCompactionResumesAfterTakeover overwrites all entries again and again, in a store of eight times their size. If the store
// grew much before its next compaction, it would have no room for that compaction.
func TestCompactionResumesAfterTakeover(t *testing.T) {
	aimed(t, func(w *world) {
		w.db.setCapacity(8 << 20)
		old := w.start("old", pod())
		old.load("key", 10, 100_000)
		next := w.start("new", pod())
		old.fill("old", 3, 100)
		w.must(old.shutdown())
		next.wantStoring()
		for range 20 {
			next.load("key", 10, 100_000)
			time.Sleep(5 * time.Second)
		}
		w.wantIntact(pod())
	})
}

// TestFailedCompactionLeavesRoom checks that the chunks of a compaction that does not fit make way for the next append.
func TestFailedCompactionLeavesRoom(t *testing.T) {
	aimed(t, func(w *world) {
		p := w.start("alone", pod())
		for _, count := range []int{40, 40, 3} { // a compaction is then due
			p.load("key", count, 100_000)
		}
		w.db.setCapacity(w.db.size() + 2_050_000)
		if err := p.commit(change{key: "new", value: valueOf("new", 100_000)}, patience); err != nil {
			w.t.Errorf("Put of 100 kB with 2 MB free = %v, want nil", err)
		}
	})
}

// TestLostChunkWithoutRoomForRewrite loses a tenth of the entries, in a store that has room for little more than those.
func TestLostChunkWithoutRoomForRewrite(t *testing.T) {
	for _, free := range []int{300_000, 2_500_000} {
		t.Run(fmt.Sprint(free), func(t *testing.T) {
			aimed(t, func(w *world) {
				p := w.start("alone", pod())
				p.load("key", 100, 100_000)
				w.db.setCapacity(w.db.size() + free)
				w.db.drop("gossip.infos.3")
				time.Sleep(time.Minute)
				p.wantStoring()
				w.wantIntact(pod())
			})
		})
	}
}

// TestLateChunkOfCompaction crashes a process during a compaction, whose last Put lands after the next start. The next process must
// still delete the chunks of that compaction, or it has no room for its own.
func TestLateChunkOfCompaction(t *testing.T) {
	const count, size = 30, 600_000
	skipLargeIfShort(t, size)
	aimed(t, func(w *world) {
		w.db.setCapacity(count * size * 36 / 10)
		first := w.start("first", pod())
		first.load("key", count, size)
		first.load("key", count, size)
		var writes atomic.Int64
		first.inject(func(c call, _ *rand.Rand) fault {
			switch {
			case writes.Load() == 25:
				return fault{outcome: crashes}
			case c.isWrite() && writes.Add(1) == 25:
				return fault{outcome: landsLate, lateBy: 2 * time.Second}
			}
			return fault{}
		})
		_ = first.storeNew(time.Second) // it crashes
		first.crash()

		second := w.start("second", pod())
		time.Sleep(10 * time.Second)
		for i := range 2 * count {
			key := fmt.Sprint("key", i%count)
			w.must(second.commit(change{key: key, value: valueOf(fmt.Sprint(i), size)}, maxOutage))
		}
	})
}
