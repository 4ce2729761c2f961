package overlaptest

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// This file has the deploys in which no call of the store fails or stalls.

// deploy starts two processes in turn. The old one stores 30 entries of the given size before the new one starts, and twelve
// more afterward. It also deletes the key "before0". The new process knows of neither, and has not written yet.
func (w *world) deploy(oldSettings settings, size int) (old, next *process) {
	w.Helper()
	old = w.start("old", oldSettings)
	old.load("before", 30, size)
	next = w.start("new", oldSettings.of(current))
	old.fill("old", 12, 100)
	w.must(old.erase("before0"))
	return old, next
}

// survivor returns the new process of a deploy, after the old one has gone. It has queued an entry and the deletion of the key
// "before1", and is about to find that the store has changed.
func (w *world) survivor(s settings, size int) *process {
	w.Helper()
	old, next := w.deploy(s, size)
	_ = old.shutdown() // its last, empty write times out if the store is very slow
	next.queueNew()
	next.queue(change{key: "before1"})
	return next
}

// endings returns the ways in which a process ends, by name.
func endings() map[string]func(*process) {
	return map[string]func(*process){
		"stopped": func(p *process) { _ = p.shutdown() }, // the ledger takes nil for a confirmation
		"killed":  (*process).crash,
	}
}

// TestBothStore checks that neither process of a deploy waits for the other or reports a problem, and that each shows the other's
// writes once it has written itself.
func TestBothStore(t *testing.T) { withEachPredecessor(t, testBothStore) }

func testBothStore(t *testing.T, s settings) {
	aimed(t, func(w *world) {
		old, next := w.deploy(s, 100)
		for range (workload{short: 20, complete: 150, full: 150}).size() {
			for _, p := range []*process{old, next} {
				w.must(p.storeNew(time.Second))
				w.RunFor(1100 * time.Millisecond) // a write within a second of a List makes none
				p.wantShown()
			}
		}
		w.must(old.shutdown())
		w.must(next.shutdown())
		w.wantIntact(pod())
		for _, p := range []*process{old, next} {
			if err := p.falseAlarm(); err != nil || p.node.storeErrors() > 0 {
				w.Errorf("%s: StoreErrors = %d, want 0, and no alarm: %v", p.label, p.node.storeErrors(), err)
			}
		}
	})
}

// TestEarlyShutdown stops the survivor before it has looked at the store again. It must store its queued writes.
func TestEarlyShutdown(t *testing.T) {
	aimed(t, func(w *world) {
		w.must(w.survivor(pod(), 100).shutdown())
		w.wantIntact(pod())
	})
}

// TestWithdrawnDeploy withdraws the new process, twice. The old one must go on storing, and be as quiet as before.
func TestWithdrawnDeploy(t *testing.T) {
	aimed(t, func(w *world) {
		old := w.start("old", pod())
		old.load("before", 30, 100)
		for _, name := range []string{"first", "second"} {
			withdrawn := w.start(name, pod())
			withdrawn.fill(name, 12, 100)
			withdrawn.compact()
			w.must(withdrawn.shutdown())
			w.must(old.storeNew(time.Second))
			w.RunFor(5 * time.Hour)
		}
		old.wantShown()
		w.wantIntact(pod())

		var writes atomic.Int64
		old.inject(func(c call) fault {
			if c.IsWrite() {
				writes.Add(1)
			}
			return fault{}
		})
		w.RunFor(time.Hour)
		if got := writes.Load(); got > 60 {
			w.Errorf("writes in an idle hour = %d, want only those of two checkpoints", got)
		}
	})
}

// TestLastWritesOfPredecessor checks that the new process does not overwrite what the old one has confirmed after the new one
// has loaded the store. The two never write at the same time. A node merges its small writes from time to time, which
// hides how many it has made, so the test tries a range of earlier and later writes.
func TestLastWritesOfPredecessor(t *testing.T) {
	t.Parallel()
	step := 7
	if isExhaustive() {
		step = 1
	}
	rows := newTable(t)
	for _, later := range []int{1, 3, 12, 40} {
		for earlier := 0; earlier < 140; earlier += step {
			rows.add(fmt.Sprintf("%d_earlier_%d_later", earlier, later), func(t *testing.T) {
				aimed(t, func(w *world) {
					old := w.start("old", pod())
					old.fill("before", 1+earlier, 100)
					next := w.start("new", pod())
					old.fill("old", later, 100)
					w.must(old.shutdown())
					for range 12 {
						w.must(next.storeNew(maxOutage))
					}
					w.must(next.shutdown())
					w.wantIntact(pod())
				})
			})
		}
	}
	rows.run()
}

// TestIdlePredecessor checks that the Shutdown of a predecessor which has changed no entry does not disturb the survivor.
func TestIdlePredecessor(t *testing.T) {
	withEachPredecessor(t, func(t *testing.T, s settings) {
		aimed(t, func(w *world) {
			old := w.start("old", s)
			old.load("before", 30, 100)
			next := w.start("new", pod())
			w.RunFor(5 * time.Second)
			w.must(old.shutdown())
			w.RunFor(20 * time.Minute)
			w.must(next.storeNew(time.Second))
			w.must(next.shutdown())
			w.wantIntact(pod())
		})
	})
}

// TestNearlyFull checks that a deploy needs no room for a second copy of the entries.
func TestNearlyFull(t *testing.T) {
	rows := newTable(t)
	for _, tt := range []struct{ entries, percent int }{
		{entries: 100, percent: 60},
		{entries: 100, percent: 90},
		{entries: 600, percent: 90},
	} {
		rows.add(fmt.Sprintf("%d_entries_%d_percent", tt.entries, tt.percent), func(t *testing.T) {
			aimed(t, func(w *world) {
				old := w.start("old", pod())
				old.load("before", tt.entries, 10_000)
				before := w.storedBytes()
				w.setFullness(tt.percent)
				next := w.start("new", pod())
				old.fill("old", 1, 100)
				w.must(old.shutdown())

				next.wantStoring()
				w.RunFor(10 * time.Minute)
				next.wantStoring()
				// The node reserves up to a twelfth for its compactions.
				if got, limit := w.storedBytes(), before+before/10; got > limit {
					w.Errorf("the size of the store = %d bytes, want at most %d", got, limit)
				}
				w.must(next.shutdown())
				w.wantIntact(pod())
				w.start("third", pod()).wantStoring()
			})
		})
	}
	rows.run()
}

// TestSlowStore checks that the survivor also stores on a store whose calls all take long.
func TestSlowStore(t *testing.T) {
	rows := newTable(t)
	for _, latency := range []time.Duration{200 * time.Millisecond, time.Second, 5 * time.Second} {
		rows.add(latency.String(), func(t *testing.T) {
			aimed(t, func(w *world) {
				w.db.Latency = latency
				next := w.survivor(pod(), workload{short: 100, complete: 100, full: 200_000}.size())
				if err := next.waitStored(time.Hour); err != nil {
					w.Errorf("WaitStored = %v, want nil", err)
				}
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}

// TestTwoSuccessors lets two processes find the writes of a third, and compact the store, at almost the same time.
func TestTwoSuccessors(t *testing.T) {
	t.Parallel()
	const window = 24 * time.Millisecond
	step := window / 16
	if isExhaustive() {
		step = window / 96
	}
	rows := newTable(t)
	for offset := time.Duration(0); offset < window; offset += step {
		rows.add(offset.String(), func(t *testing.T) {
			aimed(t, func(w *world) {
				old := w.start("old", pod())
				old.load("before", 30, 4000)
				a := w.start("a", pod())
				b := w.start("b", pod())
				old.fill("old", 12, 100)
				w.must(old.shutdown())

				var writers sync.WaitGroup
				for _, p := range []*process{a, b} {
					p.queueNew()
					writers.Go(p.compact)
					w.RunFor(offset)
				}
				writers.Wait()
				w.RunFor(maxOutage)
				w.must(a.shutdown())
				w.must(b.shutdown())
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}

// TestOneOfTwoStops lets two processes with one name run apart for a while, and then reach each other.
func TestOneOfTwoStops(t *testing.T) {
	t.Parallel()
	inWorlds(t, workload{short: 1, complete: 5, full: 40}.size(), func(w *world) {
		w.connect(pair)
		old := w.start("old", pod())
		old.load("before", 5, 100)
		w.hosts.Partition(old.index)
		next := w.start("new", pod())
		w.RunFor(10*time.Second + upTo(w.Rand(), 30*time.Second))
		w.hosts.Heal()
		w.RunFor(time.Minute)
		if old.isRunning() == next.isRunning() {
			w.Errorf("both processes have isRunning = %t, want exactly one to run", old.isRunning())
		}
		w.wantIntact(pod())
	})
}

// TestOtherWakesAtEveryCall lets an idle process make one write at each call of the new process's first write. Then both stop,
// as in a deploy that is abandoned.
func TestOtherWakesAtEveryCall(t *testing.T) {
	t.Parallel()
	withEachPredecessor(t, func(t *testing.T, s settings) {
		rows := newTable(t)
		for _, size := range []int{100, 40_000} {
			for _, lead := range []time.Duration{0, 2 * time.Millisecond} {
				rows.add(fmt.Sprintf("%d_bytes_%v_ahead", size, lead), func(t *testing.T) {
					atEveryCall(t, func(w *world, tg *target) {
						old, next := w.deploy(s, size)
						next.queueNew()
						next.inject(tg.triggers(func() fault {
							go func() { _ = old.storeNew(patience) }()
							return fault{stall: lead}
						}))
						w.RunFor(time.Minute)
						next.inject(nil)
						w.must(old.shutdown())
						w.must(next.shutdown())
						w.wantIntact(pod())
					})
				})
			}
		}
		rows.run()
	})
}
