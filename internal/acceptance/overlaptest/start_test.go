package overlaptest

import (
	"testing"
	"time"
)

// This file has the starts beside a running process.

// TestStartDuringCompaction lets the old process merge or rewrite its store at each call of the new one's start. The new process
// must show every older entry. It then compacts the store itself, which would make the loss of an entry that it lacks final.
func TestStartDuringCompaction(t *testing.T) {
	t.Parallel()
	withEachPredecessor(t, func(t *testing.T, s settings) {
		rows := newTable(t)
		for _, tt := range []struct {
			name         string
			writes, size int
		}{
			{name: "merge_in_5_writes", writes: 5, size: 100},
			{name: "merge_in_10_writes", writes: 10, size: 100},
			{name: "merge_in_40_writes", writes: 40, size: 100},
			{name: "rewrite", writes: 12, size: 50_000},
		} {
			rows.add(tt.name, func(t *testing.T) {
				atEveryCall(t, func(w *world, tg *target) {
					old := w.start("old", s)
					old.fill("before", 124, 1000) // its second merge is almost due
					next := w.start("new", pod().with(tg.triggers(func() fault {
						for range tt.writes {
							old.churn(tt.size, true)
						}
						return fault{}
					})))
					next.inject(nil)
					next.wantShown()

					w.must(old.shutdown())
					next.wantStoring()
					next.compact()
					w.must(next.shutdown())
					w.wantIntact(pod())
				})
			})
		}
		rows.run()
	})
}

// TestStartKeepsLiveEntries lets the old process write on at each call of the new one's start, beyond all that the new one has
// read. The start must not delete those writes as the leftovers of a crash. The old process then crashes, so it repairs nothing.
func TestStartKeepsLiveEntries(t *testing.T) {
	t.Parallel()
	withEachPredecessor(t, func(t *testing.T, s settings) {
		rows := newTable(t)
		for _, tt := range []struct {
			name          string
			appends, size int
		}{
			{name: "appends", appends: 7, size: 100},
			{name: "rewrite", appends: 5, size: 50_000},
		} {
			rows.add(tt.name, func(t *testing.T) {
				atEveryCall(t, func(w *world, tg *target) {
					old := w.start("old", s)
					old.load("before", 50, 100)
					old.fill("small", tt.appends, 100)
					next := w.start("new", pod().with(tg.triggers(func() fault {
						for range 4 {
							old.churn(tt.size, true)
						}
						for range 10 {
							_ = old.storeNew(time.Second) // the ledger records which are confirmed
						}
						return fault{}
					})))
					next.inject(nil)
					old.crash()
					w.must(next.shutdown())
					w.wantIntact(pod())
				})
			})
		}
		rows.run()
	})
}

// TestStartFaultAtEveryCall begins a mishap at each call of a start, while the old process keeps writing and compacting. The
// start may fail, but must delete nothing that is live. If it succeeds, the process must show every older entry.
func TestStartFaultAtEveryCall(t *testing.T) {
	t.Parallel()
	rows := newTable(t)
	for _, m := range mishaps() {
		rows.add(m.name, func(t *testing.T) {
			atEveryCall(t, func(w *world, tg *target) {
				old := w.start("old", pod())
				old.load("before", 30, 100)
				old.fill("small", 12, 100)

				next := w.launch("new", pod().with(m.at(tg, fault{})))
				for range 20 {
					old.churn(2000, false)
					_ = old.storeNew(time.Second) // the ledger records which are confirmed
				}
				<-next.started
				next.inject(nil)
				old.crash()
				w.RunFor(m.fault.lateBy)
				w.wantIntact(pod())

				if !next.isRunning() {
					next = w.start("third", pod())
				}
				if have := next.node.entries(); have.count("before")+have.count("small") != 42 {
					w.Errorf("the new process shows %d of the 42 older entries", have.count("before")+have.count("small"))
				}
				next.wantStoring()
				next.wantShown()
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}

// TestStartBesideStalledCall stalls the old process in each call of a few large writes of one key. The new
// process starts during the stall, and its first write may compact the store. The stalled call
// then succeeds, and must not replace the only copy of an entry. Both processes crash before they can repair anything.
func TestStartBesideStalledCall(t *testing.T) {
	t.Parallel()
	const stall = 20 * time.Second
	withEachPredecessor(t, func(t *testing.T, s settings) {
		atEveryCall(t, func(w *world, tg *target) {
			old := w.start("old", s)
			old.load("before", 30, 100)

			old.inject(tg.suffers(fault{stall: stall}))
			go func() {
				for range 6 {
					old.churn(20_000, true)
				}
			}()
			tg.await(time.Second)
			old.inject(nil)
			end := time.Now().Add(stall + 300*time.Millisecond)

			next := w.start("new", pod())
			next.churn(10, true) // leaves most of the store as garbage
			w.RunFor(time.Until(end))
			old.crash()
			next.crash()
			w.wantIntact(pod())
		})
	})
}
