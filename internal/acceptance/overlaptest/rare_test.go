package overlaptest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// This file has the cases that need several coincidences, which the search rarely produces.

// TestCompactionDuringLongStall stalls each write of the old process for so long that the new one takes over, compacts and stops.
// The old process crashes when the write has arrived, so nobody is left to repair the store.
func TestCompactionDuringLongStall(t *testing.T) {
	const stall = 5 * time.Minute
	atEveryCall(t, 100, func(w *world, tg *target) {
		old := w.start("old", pod())
		old.load("before", 60, 2000)
		next := w.start("new", pod())
		old.fill("old", 10, 100)
		w.ledger.enter(duringRace)
		stalled := tg.suffers(fault{stall: stall})
		old.inject(func(c call, r *rand.Rand) fault {
			if !c.isWrite() {
				return fault{}
			}
			return stalled(c, r)
		})
		for i := 0; i < 20 && int(tg.calls.Load()) <= tg.number; i++ {
			_ = old.storeNew(time.Second)
			if i > 10 { // by then, the old process has extended its index
				_ = old.send(change{key: hotKey, value: valueOf(old.newKey(), 30_000)}, true, time.Second)
			}
		}
		arrival := time.Now().Add(stall)

		next.wantStoring()
		time.Sleep(130 * time.Second) // a process avoids compactions for two minutes after a takeover
		next.compact()
		next.compact()
		w.must(next.shutdown())
		time.Sleep(time.Until(arrival))
		old.crash()
		w.wantIntact(pod())
	})
}

// TestDenialBeforeLastWrite lets the store deny its keys from each call of a start on. A start that fails still makes a last write,
// which must not replace the entries if the store answers again by then.
func TestDenialBeforeLastWrite(t *testing.T) {
	atEveryCall(t, 4, func(w *world, tg *target) {
		first := w.start("first", pod())
		first.load("before", 20, 2000)
		w.must(first.shutdown())
		counted := w.start("counted", pod().with(tg.suffers(fault{})))
		counted.inject(nil)
		w.must(counted.shutdown())
		if tg.number >= int(tg.calls.Load()) {
			return
		}
		for length := range (workload{short: 1, complete: 40, full: 40}).size() {
			var calls atomic.Int64
			p, err := w.tryStart("denied", pod().with(func(call, *rand.Rand) fault {
				if distance := int(calls.Add(1)) - 1 - tg.number; distance >= 0 && distance <= length {
					return fault{outcome: isDenied}
				}
				return fault{}
			}))
			if err == nil {
				_ = p.shutdown() // the store may still deny the last write
			}
			w.wantIntact(pod())
		}
	})
}

// TestLeftoversRaiseNoAlarm crashes a process during a large rewrite. The next one cannot delete the leftovers at first.
func TestLeftoversRaiseNoAlarm(t *testing.T) {
	const size = 600_000
	skipLargeIfShort(t, size)
	aimed(t, func(w *world) {
		first := w.start("first", pod())
		first.load("before", 30, size)
		first.load("before", 30, size)
		first.inject(faultAtNth(20, call.isWrite, fault{outcome: crashes}))
		_ = first.storeNew(patience) // it crashes
		first.crash()

		var deletes atomic.Int64
		second := w.start("second", pod().with(func(c call, _ *rand.Rand) fault {
			if c.method == "Delete" && deletes.Add(1) <= 2 {
				return fault{outcome: fails}
			}
			return fault{}
		}))
		second.fill("after", 4, 100)
		w.must(second.shutdown())
		if err := second.falseAlarm(); err != nil {
			w.t.Error(err)
		}
		w.wantIntact(pod())
	})
}

// TestSeparateOverlapsStartNoHeartbeat withdraws two deploys, hours apart. No other process is there to stay.
func TestSeparateOverlapsStartNoHeartbeat(t *testing.T) {
	aimed(t, func(w *world) {
		old := w.start("old", pod())
		old.fill("before", 3, 100)
		for _, name := range []string{"first", "second"} {
			withdrawn := w.start(name, pod())
			withdrawn.fill(name, 3, 100)
			w.must(withdrawn.shutdown())
			old.wantStoring()
			time.Sleep(5 * time.Hour)
		}
		var writes atomic.Int64
		old.inject(func(c call, _ *rand.Rand) fault {
			if c.isWrite() {
				writes.Add(1)
			}
			return fault{}
		})
		time.Sleep(time.Hour)
		if got := writes.Load(); got > 60 {
			w.t.Errorf("writes in an idle hour = %d, want only those of two checkpoints", got)
		}
	})
}

// TestDenialDuringTakeover lets the store deny its keys from each call of a takeover on, and then crashes the survivor before it
// can store a chunk. A survivor that took the store for empty would have replaced the index by then.
func TestDenialDuringTakeover(t *testing.T) {
	for _, length := range []int{4, 7, 9} {
		t.Run(fmt.Sprint(length, "_calls"), func(t *testing.T) {
			atEveryCall(t, 100, func(w *world, tg *target) {
				old := w.start("old", pod())
				old.load("before", 30, 100)
				old.compact() // without an index, a node finds a log only if that begins at the first chunk
				next := w.start("new", pod())
				old.fill("old", 12, 100)
				w.must(old.shutdown())
				next.pause(2 * time.Minute)
				next.inject(func(c call, _ *rand.Rand) fault {
					switch distance := tg.count(); {
					case distance >= 0 && distance < length:
						return fault{outcome: isDenied}
					case c.method == "Put" && strings.HasPrefix(c.value, "grapevine"):
						return fault{outcome: crashes}
					}
					return fault{}
				})
				next.queueNew()
				time.Sleep(5 * time.Minute)
				w.wantIntact(pod())
			})
		})
	}
}

// TestFirstWriteDuringLargeRewrite starts the new process while the index of a large rewrite is on its way. Its first write deletes
// the chunks of that rewrite as leftovers. When the index has arrived, the old process crashes, either immediately or as soon as it
// has deleted the old log. The store must be whole without a repair.
func TestFirstWriteDuringLargeRewrite(t *testing.T) {
	const size, stall = 600_000, 3 * time.Second
	skipLargeIfShort(t, size)
	for _, arrival := range []outcome{succeeds, crashesAfterEffect} {
		aimed(t, func(w *world) {
			old := w.start("old", pod())
			old.load("before", 30, size)
			w.ledger.enter(duringRace)
			var isStalled atomic.Bool
			old.inject(func(c call, _ *rand.Rand) fault {
				isRewrite := c.method == "Put" && c.key == "gossip.infos" && !strings.Contains(c.value, `"first":1,`)
				switch {
				case isRewrite && !isStalled.Swap(true):
					return fault{stall: stall, outcome: arrival}
				case isStalled.Load() && !c.isWrite() && w.db.snapshot()["gossip.infos.1"] == "":
					return fault{outcome: crashes}
				}
				return fault{}
			})
			for !isStalled.Load() {
				_ = old.send(change{key: hotKey, value: valueOf(old.newKey(), size)}, true, time.Second)
			}
			next := w.start("new", pod())
			next.queueNew()
			w.must(next.shutdown()) // unlike another write, the last one does not compact
			time.Sleep(stall)
			old.crash()
			w.wantIntact(pod())
		})
	}
}

// TestEmptiedDuringInspection empties the store at each call of a process that has not written yet.
func TestEmptiedDuringInspection(t *testing.T) {
	atEveryCall(t, 100, func(w *world, tg *target) {
		first := w.start("first", pod())
		first.fill("before", 5, 100)
		w.must(first.shutdown())
		second := w.start("second", pod())
		second.inject(tg.triggers(func() fault {
			w.db.drop(slices.Collect(maps.Keys(w.db.snapshot()))...)
			return fault{}
		}))
		time.Sleep(20 * time.Second)
		second.inject(nil)
		second.wantStoring()
		w.wantIntact(pod())
	})
}

// TestLateFirstChunkRaisesNoAlarm lets the very first Put of an earlier process land late, and stalls each call of the next write.
func TestLateFirstChunkRaisesNoAlarm(t *testing.T) {
	atEveryCall(t, 100, func(w *world, tg *target) {
		isFirstChunk := func(c call) bool { return c.method == "Put" && c.key == "gossip.infos.1" }
		first := w.start("first", pod().with(faultAtNth(1, isFirstChunk, fault{outcome: landsLate, lateBy: 2 * time.Second})))
		_ = first.storeNew(300 * time.Millisecond)
		first.crash()
		second := w.start("second", pod())
		time.Sleep(3 * time.Second)
		second.inject(tg.suffers(fault{stall: 11 * time.Second}))
		second.wantStoring()
		if lines := second.logged(refusalText); len(lines) > 0 {
			w.t.Errorf("the process has logged %.300s, want no refusal", lines[0])
		}
	})
}
