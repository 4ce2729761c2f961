package overlaptest

import (
	"fmt"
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
