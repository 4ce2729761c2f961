package overlaptest

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// This file has the stores that break their contract: they go back in time, damage a value, or list too few keys.

// failedOver returns a process whose store has just gone back to a state with 30 entries of the given size. The process has compacted
// the store since then, and deleted what that state holds.
func (w *world) failedOver(size int) *process {
	p := w.start("alone", pod())
	p.load("before", 30, size)
	w.RunFor(time.Minute)
	replica := w.db.Dump()
	if size < 1000 {
		p.overwrite(70, size)
	} else {
		p.overwrite(12, 5*size)
	}
	w.RunFor(3 * time.Minute)
	w.db.Restore(replica)
	return p
}

// TestCrashAfterFailover crashes a process at each call after a failover. That may cost the writes that the replica lacks, but never
// the entries that it has.
func TestCrashAfterFailover(t *testing.T) {
	t.Parallel()
	rows := newTable(t)
	for _, size := range []int{100, 150_000} {
		rows.add(fmt.Sprint(size, "_bytes"), func(t *testing.T) {
			skipIfLarge(t, size)
			atEveryCall(t, func(w *world, tg *target) {
				p := w.failedOver(size)
				p.inject(tg.suffers(fault{outcome: crashes}))
				p.churn(100, true)
				w.RunFor(3 * time.Minute)
				p.crash()
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}

// TestFailoverToFullReplica fails over to a replica that is out of memory, and so refuses Put but not Delete.
func TestFailoverToFullReplica(t *testing.T) {
	rows := newTable(t)
	for _, runs := range []time.Duration{0, time.Hour} {
		rows.add(runs.String(), func(t *testing.T) {
			aimed(t, func(w *world) {
				p := w.failedOver(100)
				w.db.SetCapacity(1)
				p.churn(100, false)
				w.RunFor(runs)
				_ = p.shutdown() // it cannot store
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}

// TestFailoverAtEveryCall fails over to a lagging replica at each call of a process that writes, compacts and deletes. The process crashes
// a few calls later. No write may be lost that is older than the lag.
func TestFailoverAtEveryCall(t *testing.T) {
	t.Parallel()
	rows := newTable(t)
	for _, lag := range []time.Duration{5 * time.Millisecond, 2 * time.Second, 10 * time.Second} {
		for _, calls := range []int{1, 2, 4, 20} {
			rows.add(fmt.Sprintf("lag_%v/crash_after_%d_calls", lag, calls), func(t *testing.T) {
				atEveryCall(t, func(w *world, tg *target) {
					p := w.start("alone", pod())
					p.load("before", 30, 100)
					w.RunFor(time.Minute)
					oldest := make(chan time.Time, 1) // when the first write that the replica may lack was made
					p.inject(func(call) fault {
						switch tg.count() {
						case 0:
							w.db.FailOver(lag)
							oldest <- time.Now().Add(-lag)
						case calls:
							return fault{outcome: crashes}
						}
						return fault{}
					})
					for i := 0; i < 40 && p.isRunning(); i++ {
						p.churn(10_000, true)
						_ = p.storeNew(patience) // the ledger records which are confirmed
						w.RunFor(3 * time.Second)
					}
					p.crash()
					select {
					case since := <-oldest:
						w.ledger.forgetSince(since)
					default:
					}
					w.wantIntact(pod())
				})
			})
		}
	}
	rows.run()
}

// TestDamageIsRepaired checks that a node reports a damaged value at one start, and not at every later one.
func TestDamageIsRepaired(t *testing.T) {
	aimed(t, func(w *world) {
		first := w.start("first", pod())
		first.load("before", 30, 100)
		w.must(first.shutdown())
		w.spoilLargest(keyPrefix+"before", truncate)

		second := w.start("second", pod())
		second.load("before", 30, 100)
		if second.node.storeErrors() == 0 {
			w.Error("StoreErrors after the damage = 0, want at least 1")
		}
		w.RunFor(time.Hour)
		w.must(second.shutdown())
		w.wantNoErrorsAtStart(pod())
		w.wantIntact(pod())
	})
}

// TestListThatReturnsNothing checks that a node does not start with a List that was added only to satisfy the compiler. It would confirm
// writes, and be empty after a restart.
func TestListThatReturnsNothing(t *testing.T) {
	aimed(t, func(w *world) {
		_, err := w.tryStart("alone", pod().with(func(c call) fault {
			if c.Method == "List" {
				return fault{outcome: isDenied}
			}
			return fault{}
		}))
		if err == nil || !strings.Contains(err.Error(), "List") {
			w.Errorf("Start = %v, want an error that names List", err)
		}
	})
}

// TestListThatReturnsOnePage runs a node whose List omits all but the first keys. No entry may be missing once List has been corrected.
func TestListThatReturnsOnePage(t *testing.T) {
	withEachPredecessor(t, func(t *testing.T, s settings) {
		aimed(t, func(w *world) {
			first := w.start("first", s)
			first.fill("before", 25, 400)
			w.must(first.shutdown())

			faulty, err := w.tryStart("faulty", pod().with(func(call) fault { return fault{outcome: listsOnePage} }))
			if err == nil {
				_ = faulty.storeNew(patience) // the ledger records whether it is confirmed
				faulty.compact()
				w.RunFor(10 * time.Minute)
				_ = faulty.shutdown() // it may have noticed the fault
			}
			corrected := w.start("corrected", pod())
			corrected.wantShown()
			w.RunFor(2 * time.Hour)
			w.must(corrected.shutdown())
			w.wantIntact(pod())
		})
	})
}

// TestOutageIsNoFullStore ends an outage after each number of calls. The node must not conclude that its store is full. It would then
// delete replaced segments immediately when Put fails again, which it does just before a failover.
func TestOutageIsNoFullStore(t *testing.T) {
	rows := newTable(t)
	for failures := range int64(24) {
		rows.add(fmt.Sprint(failures), func(t *testing.T) {
			aimed(t, func(w *world) {
				p := w.start("alone", pod())
				p.load("before", 30, 100)
				p.compact()
				w.RunFor(15 * time.Second)
				var calls atomic.Int64
				p.inject(func(call) fault {
					if calls.Add(1) <= failures {
						return fault{outcome: fails}
					}
					return fault{}
				})
				w.must(p.storeNew(maxOutage))
				p.inject(nil)
				w.RunFor(2 * time.Minute)

				p.compact()
				var puts atomic.Int64
				var once sync.Once
				p.inject(func(c call) fault {
					switch {
					case c.Method == "Delete":
						once.Do(func() { w.db.FailOver(10 * time.Second) })
					case c.Method == "Put" && puts.Add(1) <= 3:
						return fault{outcome: fails}
					case c.Method == "Put":
						return fault{outcome: crashes}
					}
					return fault{}
				})
				p.churn(100, true)
				p.crash()
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}
