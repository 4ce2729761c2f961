package overlaptest

import (
	"fmt"
	"testing"
	"time"
)

// This file has the deploys in which either process suffers a fault, a stall or a stop at each of its calls of the store.

// A mishap is a series of equal faults of consecutive calls.
type mishap struct {
	name  string
	fault fault
	calls int
}

func mishaps() []mishap {
	return []mishap{
		{name: "fails", fault: fault{outcome: fails}, calls: 1},
		{name: "fails_4_times", fault: fault{outcome: fails}, calls: 4},
		{name: "fails_after_effect", fault: fault{outcome: failsAfterEffect}, calls: 1},
		{name: "lands_late", fault: fault{outcome: landsLate, lateBy: 500 * time.Millisecond}, calls: 2},
		{name: "lands_very_late", fault: fault{outcome: landsLate, lateBy: 45 * time.Second}, calls: 3},
		{name: "stalls", fault: fault{stall: 55 * time.Second}, calls: 1},
		{name: "times_out", fault: fault{stall: 70 * time.Second, outcome: fails}, calls: 1},
		{name: "hangs", fault: fault{outcome: hangs}, calls: 1},
		{name: "crashes", fault: fault{outcome: crashes}, calls: 1},
		{name: "crashes_after_effect", fault: fault{outcome: crashesAfterEffect}, calls: 1},
	}
}

// at returns an injector that counts all calls, and begins the mishap at the target. The call after the mishap suffers next.
func (m mishap) at(tg *target, next fault) injector {
	return func(call) fault {
		switch distance := tg.count(); {
		case distance >= 0 && distance < m.calls:
			return m.fault
		case distance == m.calls:
			return next
		}
		return fault{}
	}
}

// TestSurvivorFaultAtEveryCall begins a mishap at each call of the survivor, from its discovery of the other's writes until it
// is idle. The survivor then goes on, or crashes at its next call. Nothing that was confirmed may be lost, and the
// survivor or its replacement must store again.
func TestSurvivorFaultAtEveryCall(t *testing.T) {
	t.Parallel()
	rows := newTable(t)
	for _, m := range mishaps() {
		for _, tt := range []struct {
			name string
			size int
			next fault
		}{
			{name: "small", size: 100},
			{name: "small_then_crashes", size: 100, next: fault{outcome: crashes}},
			{name: "large", size: 50_000},
			{name: "large_then_crashes", size: 50_000, next: fault{outcome: crashes}},
		} {
			rows.add(m.name+"/"+tt.name, func(t *testing.T) {
				skipIfLarge(t, tt.size)
				atEveryCall(t, func(w *world, tg *target) {
					next := w.survivor(pod(), tt.size)
					next.inject(m.at(tg, tt.next))
					w.RunFor(maxOutage)
					next.inject(nil)
					w.RunFor(70 * time.Second) // a stall may have just begun
					w.wantIntact(pod())

					if !next.isRunning() {
						next = w.start("third", pod())
					}
					next.wantStoring()
					w.must(next.waitStored(patience))
					next.wantShown()
					w.wantIntact(pod())
				})
			})
		}
	}
	rows.run()
}

// TestSurvivorStopsAtEveryCall stops the survivor at each call after the other process has gone. That call may also hang. The stop
// must not take long, and may return nil only if the store has the queued writes.
func TestSurvivorStopsAtEveryCall(t *testing.T) {
	t.Parallel()
	const maxStop = 10 * time.Second
	rows := newTable(t)
	for name, stop := range map[string]func(*process) error{"Shutdown": (*process).shutdown, "Close": (*process).close} {
		for _, stall := range []time.Duration{0, 20 * time.Millisecond, time.Hour} {
			rows.add(fmt.Sprintf("%s/stall_%v", name, stall), func(t *testing.T) {
				atEveryCall(t, func(w *world, tg *target) {
					next := w.survivor(pod(), workload{short: 100, complete: 100, full: 50_000}.size())
					next.inject(tg.suffers(fault{stall: stall}))
					tg.await(maxOutage)
					next.inject(nil)

					began := time.Now()
					_ = stop(next) // the ledger takes nil for a confirmation
					if got := time.Since(began); got > maxStop {
						w.Errorf("%s took %v, want at most %v", name, got, maxStop)
					}
					w.wantIntact(pod())
				})
			})
		}
	}
	rows.run()
}

// An activity is what the old process of a deploy does with its store while the new one runs.
type activity struct {
	name     string
	size     int  // of the entries from before the deploy
	appends  int  // the number of small writes that precede the activity
	rewrites bool // whether the store is so bloated that the next write compacts it
}

func activities() []activity {
	return []activity{
		{name: "append", size: 100},
		{name: "merge", size: 100, appends: 45},
		{name: "rewrite", size: 100, rewrites: true},
		{name: "large_rewrite", size: 200_000, rewrites: true},
	}
}

// begin makes the old process begin the activity with the given injector, and starts the new process once the target has been reached.
// For every second target, the new process has started first instead.
func (a activity) begin(w *world, s settings, tg *target, inject injector) (old, next *process) {
	w.Helper()
	old = w.start("old", s)
	old.load("before", 30, a.size)
	if tg.number%2 == 0 {
		next = w.start("new", pod())
	}
	old.fill("small", 12+a.appends, 100)
	w.must(old.erase("before0"))
	if a.rewrites {
		old.load("bloat", 30, max(3*a.size, 1000))
	}

	old.inject(inject)
	if a.rewrites {
		for i := range 30 {
			old.queue(change{key: fmt.Sprint("bloat", i), value: "small"})
		}
	}
	// Ten writes include a merge if one is almost due. Each waits for the last, so that a stall leaves the store quiet.
	go func() {
		for range 10 {
			if old.storeNew(time.Second) != nil {
				return
			}
		}
	}()
	tg.await(5 * time.Second)
	if next == nil {
		next = w.start("new", pod())
	}
	next.queueNew()
	return old, next
}

// TestOtherStallsAtEveryCall stalls the old process in each call of an append, a merge or a rewrite. The new process writes
// meanwhile, and the call then succeeds. Both processes crash soon afterward or much later, so that
// neither can repair what the call has done.
func TestOtherStallsAtEveryCall(t *testing.T) {
	t.Parallel()
	const stall = 100 * time.Second
	withEachPredecessor(t, func(t *testing.T, s settings) {
		rows := newTable(t)
		for _, a := range activities() {
			for _, crashAfter := range []time.Duration{300 * time.Millisecond, 10 * time.Minute} {
				rows.add(fmt.Sprintf("%s/crash_after_%v", a.name, crashAfter), func(t *testing.T) {
					skipIfLarge(t, a.size)
					atEveryCall(t, func(w *world, tg *target) {
						old, next := a.begin(w, s, tg, tg.suffers(fault{stall: stall, isCommitted: true}))
						old.inject(nil)
						end := time.Now().Add(stall + crashAfter)
						w.must(next.storeNew(patience))
						w.RunFor(time.Until(end))
						old.crash()
						next.crash()
						w.wantIntact(pod())
					})
				})
			}
		}
		rows.run()
	})
}

// TestOtherFaultAtEveryCall begins a mishap at each call of the old process, which goes away a minute later. The survivor must
// store again, and have every older entry.
func TestOtherFaultAtEveryCall(t *testing.T) {
	t.Parallel()
	withEachPredecessor(t, func(t *testing.T, s settings) {
		rows := newTable(t)
		for _, a := range activities()[1:3] { // the merge includes appends, and the large rewrite is slow
			for _, m := range mishaps() {
				rows.add(a.name+"/"+m.name, func(t *testing.T) {
					atEveryCall(t, func(w *world, tg *target) {
						old, next := a.begin(w, s, tg, m.at(tg, fault{}))
						w.RunFor(time.Minute)
						old.crash()
						w.RunFor(m.fault.lateBy)
						w.wantIntact(pod())

						next.wantStoring()
						next.wantShown()
						w.wantIntact(pod())
					})
				})
			}
		}
		rows.run()
	})
}

// TestOtherStopsAtEveryCall shuts the old process down at each of its calls.
func TestOtherStopsAtEveryCall(t *testing.T) {
	t.Parallel()
	withEachPredecessor(t, func(t *testing.T, s settings) {
		rows := newTable(t)
		for _, a := range activities()[1:3] {
			rows.add(a.name, func(t *testing.T) {
				atEveryCall(t, func(w *world, tg *target) {
					old, next := a.begin(w, s, tg, tg.suffers(fault{}))
					old.inject(nil)
					_ = old.shutdown() // the ledger takes nil for a confirmation

					next.wantStoring()
					next.wantShown()
					w.wantIntact(pod())
				})
			})
		}
		rows.run()
	})
}
