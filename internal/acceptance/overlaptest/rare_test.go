package overlaptest

import (
	"fmt"
	"math/rand/v2"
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
