package overlaptest

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"
)

// This file has the calls of the store that arrive late, or never return.

// TestOneDelayedWrite delays one Put or Delete of the old process, while the new process starts and writes. A second after that call
// has arrived, both processes end.
func TestOneDelayedWrite(t *testing.T) {
	t.Parallel()
	const delayedCalls = 24
	rows := newTable(t)
	for ending, end := range endings() {
		for _, size := range []int{300, 3000} {
			for _, writes := range []int{0, 3, 35} {
				rows.add(fmt.Sprintf("%s/%d_bytes/%d_writes", ending, size, writes), func(t *testing.T) {
					atEveryCall(t, func(w *world, tg *target) {
						old := w.start("old", pod())
						old.fill("before", 30, 100)
						w.RunFor(time.Minute)
						old.overwrite(8, size) // the first compaction deletes one key for each entry, which would make most runs alike

						release := make(chan struct{})
						delayed := tg.triggers(func() fault {
							<-release
							return fault{isCommitted: true}
						})
						old.inject(func(c call) fault {
							if !c.IsWrite() || tg.calls.Load() == delayedCalls {
								return fault{}
							}
							return delayed(c)
						})
						for tg.calls.Load() <= int64(min(tg.number, delayedCalls-1)) {
							_ = old.send(change{key: hotKey, value: valueOf(old.newKey(), size)}, true, time.Second)
						}

						next := w.start("new", pod())
						for range writes {
							next.churn(3000, true)
						}
						close(release)
						w.RunFor(time.Second)
						end(old)
						end(next)
						w.wantIntact(pod())
					})
				})
			}
		}
	}
	rows.run()
}

// TestLatePut lets a Put time out, and take effect after later writes of its entry have been confirmed.
func TestLatePut(t *testing.T) {
	const lateBy = 5 * time.Minute
	rows := newTable(t)
	for _, tt := range []struct {
		name          string
		version       time.Time
		maxTombstones int
		then          func() change
		deletions     int // of other keys
	}{
		{name: "overwritten", then: func() change { return change{value: "good"} }},
		{name: "deleted", then: func() change { return change{} }},
		{name: "repaired", version: farFuture, then: func() change { return change{value: "good", version: time.Now(), isRepair: true} }},
		{name: "evicted", maxTombstones: 16, then: func() change { return change{} }, deletions: 100},
	} {
		rows.add(tt.name, func(t *testing.T) {
			aimed(t, func(w *world) {
				s := pod()
				s.maxTombstones = tt.maxTombstones
				p := w.start("alone", s)
				p.load("cold", 1000, 100)
				isMistaken := carrying("mistaken")
				p.inject(faultAtNth(1, isMistaken, fault{outcome: landsLate, lateBy: lateBy}))
				w.must(p.commit(change{key: "x", value: "mistaken", version: tt.version}, patience))
				last := tt.then()
				last.key = "x"
				w.must(p.commit(last, patience))
				p.fill("brief", tt.deletions, 1)
				for i := range tt.deletions {
					w.must(p.erase(fmt.Sprint("brief", i)))
				}

				w.RunFor(lateBy)
				w.wantIntact(pod())
				p.overwrite(100, 3000)
				p.wantShown()
				w.must(p.shutdown())
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}

// deadCallKinds returns the outcomes of a call on a dead connection, by name.
func deadCallKinds() map[string]outcome {
	return map[string]outcome{"until_its_context_ends": hangs, "for_good": hangsForGood}
}

// TestDeadCall lets the next one or three calls of a method hang. All other calls work, so the node must store again within maxOutage
// of the last.
func TestDeadCall(t *testing.T) {
	rows := newTable(t)
	for name, kind := range deadCallKinds() {
		for _, method := range []string{"Get", "Put", "Delete", "List"} {
			for _, count := range []int64{1, 3} {
				rows.add(fmt.Sprintf("%s/%d_%s", name, count, method), func(t *testing.T) {
					aimed(t, func(w *world) {
						p := w.start("alone", pod())
						p.fill("before", 1, 100)
						began := time.Now()
						var calls atomic.Int64
						p.inject(func(c call) fault {
							if c.Method == method && calls.Add(1) <= count {
								return fault{outcome: kind}
							}
							return fault{}
						})
						for calls.Load() < count { // a Delete or a Get may come only after a compaction
							if calls.Load() > 0 && p.untroubledFor(began) > time.Hour {
								w.Fatalf("the node has not called %s again within an hour", method)
							}
							p.churn(16<<10, true)
							w.RunFor(5 * time.Second)
						}
						if err := p.storeNew(maxOutage - p.untroubledFor(began)); err != nil {
							w.Errorf("%v after the last dead call, Put with Stored = %v, want nil", maxOutage, err)
						}
						w.wantIntact(pod())
					})
				})
			}
		}
	}
	rows.run()
}

// TestDeadCallAtStart lets each call of a start hang. Start must get past the call, or fail, so that a supervisor can try again.
func TestDeadCallAtStart(t *testing.T) {
	t.Parallel()
	rows := newTable(t)
	for name, kind := range deadCallKinds() {
		rows.add(name, func(t *testing.T) {
			atEveryCall(t, func(w *world, tg *target) {
				first := w.start("first", pod())
				first.fill("before", 3, 100)
				w.must(first.shutdown())

				p := w.launch("second", pod().with(tg.suffers(fault{outcome: kind})))
				select {
				case <-p.started:
				case <-time.After(maxOutage):
					w.Fatalf("Start still waits after %v", maxOutage)
				}
				p.inject(nil)
				if p.startErr != nil {
					p = w.start("third", pod())
				}
				p.wantShown()
				p.wantStoring()
				w.wantIntact(pod())
			})
		})
	}
	rows.run()
}

// TestAbandonedPutArrives lets a Put ignore its context, and take effect an hour later.
func TestAbandonedPutArrives(t *testing.T) {
	aimed(t, func(w *world) {
		p := w.start("alone", pod())
		isSlow := carrying("slow")
		p.inject(faultAtNth(1, isSlow, fault{stall: time.Hour, isCommitted: true}))
		w.must(p.commit(change{key: "x", value: "slow"}, maxOutage))
		w.must(p.commit(change{key: "x", value: "last"}, patience))
		w.RunFor(2 * time.Hour)
		p.wantShown()
		w.wantIntact(pod())
	})
}

// TestVerySlowPuts checks that the deadline of a call does not stop a store that needs minutes for each Put.
func TestVerySlowPuts(t *testing.T) {
	aimed(t, func(w *world) {
		p := w.start("alone", pod())
		p.inject(func(c call) fault {
			if c.Method == "Put" {
				return fault{stall: 5 * time.Minute}
			}
			return fault{}
		})
		w.must(p.storeNew(time.Hour))
		w.wantIntact(pod())
	})
}
