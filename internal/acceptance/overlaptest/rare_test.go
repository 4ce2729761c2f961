package overlaptest

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"
)

// This file has the cases that need several coincidences, which the search rarely produces.

// TestCompactionDuringLongStall stalls each write of the old process for so long that the new one compacts and stops.
// The old process crashes when the write has arrived, so nobody is left to repair the store.
func TestCompactionDuringLongStall(t *testing.T) {
	const stall = 5 * time.Minute
	atEveryCall(t, func(w *world, tg *target) {
		old := w.start("old", pod())
		old.load("before", 60, 2000)
		next := w.start("new", pod())
		old.fill("old", 10, 100)
		stalled := tg.suffers(fault{stall: stall, isCommitted: true})
		old.inject(func(c call) fault {
			if !c.IsWrite() {
				return fault{}
			}
			return stalled(c)
		})
		for i := 0; i < 20 && int(tg.calls.Load()) <= tg.number; i++ {
			_ = old.storeNew(time.Second)
			if i > 10 { // these writes make the old process compact
				_ = old.send(change{key: hotKey, value: valueOf(old.newKey(), 30_000)}, true, time.Second)
			}
		}
		arrival := time.Now().Add(stall)

		next.wantStoring()
		next.compact()
		next.compact()
		w.RunFor(130 * time.Second) // the process deletes what it has replaced
		w.must(next.shutdown())
		w.RunFor(time.Until(arrival))
		old.crash()
		w.wantIntact(pod())
	})
}

// TestDenialBeforeLastWrite lets the store deny its keys from each call of a start on. A start that fails still makes a last write,
// which must not replace the entries if the store answers again by then.
func TestDenialBeforeLastWrite(t *testing.T) {
	atEveryCall(t, func(w *world, tg *target) {
		first := w.start("first", pod())
		first.load("before", 20, 2000)
		w.must(first.shutdown())
		counted := w.start("counted", pod().with(tg.suffers(fault{})))
		counted.inject(nil)
		w.must(counted.shutdown())
		if tg.number >= int(tg.calls.Load()) {
			return
		}
		for length := range (workload{short: 1, complete: 10, full: 40}).size() {
			var calls atomic.Int64
			p, err := w.tryStart("denied", pod().with(func(call) fault {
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
	skipIfLarge(t, size)
	aimed(t, func(w *world) {
		first := w.start("first", pod())
		first.load("before", 30, size)
		first.load("before", 30, size)
		first.inject(faultAtNth(20, call.IsWrite, fault{outcome: crashes}))
		_ = first.storeNew(patience) // it crashes
		first.crash()

		var deletes atomic.Int64
		second := w.start("second", pod().with(func(c call) fault {
			if c.Method == "Delete" && deletes.Add(1) <= 2 {
				return fault{outcome: fails}
			}
			return fault{}
		}))
		second.fill("after", 4, 100)
		w.must(second.shutdown())
		if err := second.falseAlarm(); err != nil {
			w.Error(err)
		}
		w.wantIntact(pod())
	})
}

// TestDenialAfterDeploy lets the store deny its keys from each call of the survivor on, and then crashes the survivor at
// its next Put. A survivor that took the store for empty must not have deleted anything by then.
func TestDenialAfterDeploy(t *testing.T) {
	rows := newTable(t)
	for _, length := range []int{4, 7, 9} {
		rows.add(fmt.Sprint(length, "_calls"), func(t *testing.T) {
			atEveryCall(t, func(w *world, tg *target) {
				old := w.start("old", pod())
				old.load("before", 30, 100)
				old.compact()
				next := w.start("new", pod())
				old.fill("old", 12, 100)
				w.must(old.shutdown())
				next.inject(func(c call) fault {
					switch distance := tg.count(); {
					case distance >= 0 && distance < length:
						return fault{outcome: isDenied}
					case c.Method == "Put":
						return fault{outcome: crashes}
					}
					return fault{}
				})
				next.queueNew()
				next.pause(2 * time.Minute)
				w.RunFor(5 * time.Minute)
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}

// TestStartDuringLargeRewrite stalls each write of a rewrite of many segments. Meanwhile, the new process starts, writes, and has the time
// to delete what it takes for garbage. The old process crashes when its write has arrived, so the store must be whole without a repair.
func TestStartDuringLargeRewrite(t *testing.T) {
	const count, size, stall = 8, 600_000, 3 * time.Minute
	skipIfLarge(t, size)
	atEveryCall(t, func(w *world, tg *target) {
		old := w.start("old", pod())
		old.load("before", count, size)
		stalled := tg.suffers(fault{stall: stall, isCommitted: true, outcome: crashesAfterEffect})
		old.inject(func(c call) fault {
			if !c.IsWrite() {
				return fault{}
			}
			return stalled(c)
		})
		for i := 0; i < count+4 && int(tg.calls.Load()) <= tg.number; i++ {
			_ = old.send(change{key: hotKey, value: valueOf(old.newKey(), size)}, true, time.Second)
		}
		next := w.start("new", pod())
		next.wantStoring()
		w.RunFor(stall - time.Second)
		next.crash()
		w.RunFor(2 * time.Second)
		old.crash()
		w.wantIntact(pod())
	})
}

// TestEmptiedDuringInspection empties the store at each call of a process that has not written yet.
func TestEmptiedDuringInspection(t *testing.T) {
	atEveryCall(t, func(w *world, tg *target) {
		first := w.start("first", pod())
		first.fill("before", 5, 100)
		w.must(first.shutdown())
		second := w.start("second", pod())
		second.inject(tg.triggers(func() fault {
			w.db.Restore(nil)
			return fault{}
		}))
		w.RunFor(20 * time.Second)
		second.inject(nil)
		second.wantStoring()
		w.wantIntact(pod())
	})
}

// TestLateFirstWriteRaisesNoAlarm lets the first entry of an earlier process land late, and stalls each call of the next write.
func TestLateFirstWriteRaisesNoAlarm(t *testing.T) {
	atEveryCall(t, func(w *world, tg *target) {
		hasEntry := carrying("first/1")
		first := w.start("first", pod().with(faultAtNth(1, hasEntry, fault{outcome: landsLate, lateBy: 2 * time.Second})))
		_ = first.storeNew(300 * time.Millisecond)
		first.crash()
		second := w.start("second", pod())
		w.RunFor(3 * time.Second)
		second.inject(tg.suffers(fault{stall: 11 * time.Second}))
		second.wantStoring()
		second.inject(nil)
		w.RunFor(time.Minute) // the stall may have just begun
		w.must(second.shutdown())
		if err := second.falseAlarm(); err != nil {
			w.Error(err)
		}
	})
}
