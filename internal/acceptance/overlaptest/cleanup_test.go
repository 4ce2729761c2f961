package overlaptest

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// This file checks that a node keeps its store small, and that neither a write nor a Shutdown waits for that.

// TestShutdownDuringCompaction shuts a process down at each call of its compactions, and makes the store slow from then on.
func TestShutdownDuringCompaction(t *testing.T) {
	const size = 100_000
	skipIfLarge(t, size)
	atEveryCall(t, func(w *world, tg *target) {
		p := w.start("alone", pod())
		p.load("before", 40, size)
		w.must(p.erase("before0"))
		p.overwrite(5, 6*size)
		p.inject(func(call) fault {
			if tg.count() >= 0 {
				return fault{stall: 200 * time.Millisecond}
			}
			return fault{}
		})
		var writer sync.WaitGroup
		writer.Go(func() {
			for range 6 {
				p.churn(6*size, true)
				_ = p.storeNew(patience) // the ledger records which are confirmed
			}
		})
		tg.await(time.Minute)
		_ = p.shutdown() // the ledger takes nil for a confirmation
		writer.Wait()
		w.wantIntact(pod())
	})
}

// TestShutdownDuringCleanup shuts a process down while it deletes many keys from a slow store. It must store its last change.
func TestShutdownDuringCleanup(t *testing.T) {
	aimed(t, func(w *world) {
		p := w.start("alone", pod())
		p.fill("before", 40, 500)
		p.overwrite(1, 100_000)
		deleting := make(chan struct{})
		var isSlow atomic.Bool
		p.inject(func(c call) fault {
			if c.Method == "Delete" && !isSlow.Swap(true) {
				close(deleting)
			}
			if isSlow.Load() {
				return fault{stall: 200 * time.Millisecond}
			}
			return fault{}
		})
		p.churn(1, false) // most of the store is now obsolete
		<-deleting

		p.queueNew()
		began := time.Now()
		w.must(p.shutdown())
		if got, limit := time.Since(began), 2*time.Second; got > limit {
			w.Errorf("Shutdown took %v, want at most %v", got, limit)
		}
		w.wantIntact(pod())
	})
}

// TestWriteAfterOutageOfDelete lets Delete fail for a thousand writes. No later write may wait for the whole cleanup, which must finish.
func TestWriteAfterOutageOfDelete(t *testing.T) {
	aimed(t, func(w *world) {
		p := w.start("alone", pod())
		p.load("before", 900, 1000)
		p.inject(func(c call) fault {
			if c.Method == "Delete" {
				return fault{outcome: fails}
			}
			return fault{}
		})
		p.overwrite(workload{short: 150, complete: 400, full: 1000}.size(), 10)
		w.RunFor(5 * time.Minute)

		p.inject(func(call) fault { return fault{stall: 20 * time.Millisecond} })
		for range 100 {
			w.must(p.storeNew(5 * time.Second))
			w.RunFor(time.Second)
		}
		w.RunFor(time.Hour)
		if got := w.db.Stats().Keys; got > maxIdleKeys {
			w.Errorf("keys in the store = %d, want at most %d", got, maxIdleKeys)
		}
	})
}

// TestValueSizeAfterFailedPuts checks that failed calls leave nothing behind in later values, which must keep the size that the contract
// of the store names.
func TestValueSizeAfterFailedPuts(t *testing.T) {
	skipUnlessFull(t, "makes thousands of writes")
	t.Parallel()
	aimed(t, func(w *world) {
		first := w.start("first", pod())
		first.load("key", 900, 1000)
		var puts atomic.Int64
		first.inject(func(c call) fault {
			if c.Method == "Put" && puts.Add(1)%5 == 0 {
				return fault{outcome: fails}
			}
			return fault{}
		})
		first.overwrite(3500, 10)
		first.inject(nil)
		w.must(first.shutdown())

		second := w.start("second", pod())
		for i := range 3 {
			w.must(second.commit(change{key: "large", value: valueOf(fmt.Sprint(i), 1<<20-1)}, patience))
			second.load("key", 900, 1000)
		}
		second.overwrite(640, 10)
		if got, limit := w.largestPut, 1<<20+8<<10; got > limit {
			w.Errorf("the largest value has %d bytes, want at most %d", got, limit)
		}
	})
}

// maxIdleKeys limits the keys in the store of an idle node that has less than a megabyte of entries.
const maxIdleKeys = 100

// TestYear checks that neither the number of keys nor the size of the store grows with the age of a node. The node writes and deletes
// every day, and is deployed every third day, with an overlap. Only the exhaustive tests last for a year.
func TestYear(t *testing.T) {
	t.Parallel()
	rest := time.Duration(workload{short: 1, complete: 24, full: 24}.size()) * time.Hour
	days := workload{short: 2, complete: 4, full: 40}.size()
	if isExhaustive() {
		days = 365
	}
	aimed(t, func(w *world) {
		s := pod()
		s.ping = time.Hour
		p := w.start("first", s)
		p.load("before", workload{short: 300, complete: 1000, full: 1000}.size(), 100)
		firstSize := w.storedBytes()

		keys, size := 0, 0
		for i := range days {
			if i%3 == 1 {
				old := p
				p = w.start(fmt.Sprint("ip", i), s)
				old.overwrite(3, 100)
				p.wantStoring()
				endings()[[]string{"stopped", "killed"}[i%2]](old)
			}
			p.overwrite(30, 100)
			key := fmt.Sprint("day", i)
			w.must(p.commit(change{key: key, value: key}, patience))
			w.must(p.erase(key))
			w.RunFor(rest)
			keys, size = max(keys, w.db.Stats().Keys), max(size, w.storedBytes())
		}
		w.Logf("in %d days, the store had at most %d keys and %d bytes, for %d bytes at first", days, keys, size, firstSize)
		if keys > maxIdleKeys || size > 2*firstSize {
			w.Errorf("want at most %d keys and %d bytes", maxIdleKeys, 2*firstSize)
		}
		w.wantIntact(s)
	})
}
