package overlaptest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/transport"
)

// This file has the deploys in which no call of the store fails or stalls.

// deploy starts two processes in turn. The old one stores 30 entries of the given size before the new one starts, and twelve
// more afterward. It also deletes the key "before0". The new process knows of neither, and has not written yet.
func (w *world) deploy(oldSettings settings, size int) (old, next *process) {
	w.t.Helper()
	old = w.start("old", oldSettings)
	old.load("before", 30, size)
	next = w.start("new", oldSettings.of(current))
	old.fill("old", 12, 100)
	w.must(old.commit(change{key: "before0"}, time.Hour))
	return old, next
}

// survivor returns the new process of a deploy, after the old one has gone. It has queued an entry and the deletion of the key
// "before1", and is about to find that the store has changed.
func (w *world) survivor(s settings, size int) *process {
	w.t.Helper()
	old, next := w.deploy(s, size)
	_ = old.shutdown() // its last, empty write times out if the store is very slow
	next.queueNew()
	next.queue(change{key: "before1"})
	return next
}

// TestTakeover checks the course of a takeover: the survivor is refused and says so, warns once, and then has both its own
// writes and those of its predecessor.
func TestTakeover(t *testing.T) {
	withEachPredecessor(t, func(t *testing.T, s settings) {
		aimed(t, func(w *world) {
			old, next := w.deploy(s, 100)
			if err := next.storeNew(5 * time.Second); !errors.Is(err, gossip.ErrOtherStore) {
				w.t.Errorf("beside the old process, Put with Stored = %v, want %v", err, gossip.ErrOtherStore)
			}
			if len(next.logged(refusalText)) == 0 {
				w.t.Errorf("the log is %q, want a line with %q", next.logged(""), refusalText)
			}
			w.must(old.shutdown())

			next.wantStoring()
			next.wantShown()
			w.wantIntact(pod())
			lines := next.logged(takeoverText)
			if len(lines) != 1 || !strings.HasPrefix(lines[0], `level=WARN msg="`+takeoverText) {
				w.t.Errorf("the takeover has logged %q, want one warning that begins with %q", lines, takeoverText)
			}
		})
	})
}

// TestNoTakeoverFromBusyProcess checks that a process does not take the store from one that keeps writing.
func TestNoTakeoverFromBusyProcess(t *testing.T) {
	withEachPredecessor(t, func(t *testing.T, s settings) {
		aimed(t, func(w *world) {
			old, next := w.deploy(s, 100)
			next.queueNew()
			for range 120 {
				time.Sleep(5 * time.Second)
				w.must(old.storeNew(time.Second))
			}
			if got := w.takeovers(); got != 0 {
				w.t.Errorf("takeovers = %d, want 0", got)
			}
			w.must(old.shutdown())
			next.wantStoring()
			w.wantIntact(pod())
		})
	})
}

// TestLastWritesOfPredecessor checks that the new process does not overwrite what the old one has confirmed after the new one
// has loaded the store. The two never write at the same time. A node merges its small writes from time to time, which
// hides how many it has made, so the test tries a range of earlier and later writes.
func TestLastWritesOfPredecessor(t *testing.T) {
	t.Parallel()
	step := workload{short: 57, complete: 5, full: 1}.size()
	for _, later := range []int{1, 3, 12, 40} {
		for earlier := 0; earlier < 140; earlier += step {
			t.Run(fmt.Sprintf("%d_earlier_%d_later", earlier, later), func(t *testing.T) {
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
}

// TestIdlePredecessor checks that a predecessor which has changed no entry costs the survivor no wait, although its Shutdown
// writes to the store.
func TestIdlePredecessor(t *testing.T) {
	withEachPredecessor(t, func(t *testing.T, s settings) {
		aimed(t, func(w *world) {
			old := w.start("old", s)
			old.load("before", 30, 100)
			next := w.start("new", pod())
			time.Sleep(5 * time.Second)
			w.must(old.shutdown())
			time.Sleep(20 * time.Minute)
			if err := next.storeNew(time.Second); err != nil {
				w.t.Errorf("Put with Stored = %v, want nil", err)
			}
			if err := next.shutdown(); err != nil {
				w.t.Errorf("Shutdown = %v, want nil", err)
			}
			w.wantIntact(pod())
		})
	})
}

// TestNearlyFull checks that a takeover needs no room for a second copy of the entries.
func TestNearlyFull(t *testing.T) {
	for _, tt := range []struct{ entries, percent int }{
		{entries: 100, percent: 60},
		{entries: 100, percent: 90},
		{entries: 600, percent: 90},
	} {
		t.Run(fmt.Sprintf("%d_entries_%d_percent", tt.entries, tt.percent), func(t *testing.T) {
			aimed(t, func(w *world) {
				old := w.start("old", pod())
				old.load("before", tt.entries, 10_000)
				before := w.db.size()
				w.db.setFullness(tt.percent)
				next := w.start("new", pod())
				old.fill("old", 1, 100)
				w.must(old.shutdown())

				next.wantStoring()
				time.Sleep(10 * time.Minute)
				next.wantStoring()
				if got, limit := w.db.size(), before+before/100; got > limit {
					w.t.Errorf("the size of the store = %d bytes, want at most %d", got, limit)
				}
				w.must(next.shutdown())
				w.wantIntact(pod())
				w.start("third", pod()).wantStoring()
			})
		})
	}
}

// TestSlowStore checks that a takeover also ends on a store whose calls all take long.
func TestSlowStore(t *testing.T) {
	for _, latency := range []time.Duration{200 * time.Millisecond, time.Second, 5 * time.Second} {
		t.Run(latency.String(), func(t *testing.T) {
			aimed(t, func(w *world) {
				w.latency = latency
				next := w.survivor(pod(), workload{short: 100, complete: 200_000, full: 200_000}.size())
				if err := next.waitStored(time.Hour); err != nil {
					w.t.Errorf("WaitStored = %v, want nil", err)
				}
				w.wantIntact(pod())
			})
		})
	}
}

// TestTwoTakeOver lets two processes wait for a third, so that they take the store over at almost the same time.
func TestTwoTakeOver(t *testing.T) {
	t.Parallel()
	const window = 24 * time.Millisecond
	step := window / time.Duration(workload{short: 2, complete: 16, full: 96}.size())
	for offset := time.Duration(0); offset < window; offset += step {
		t.Run(offset.String(), func(t *testing.T) {
			aimed(t, func(w *world) {
				old := w.start("old", pod())
				old.load("before", 30, 40_000)
				a := w.start("a", pod())
				b := w.start("b", pod())
				old.fill("old", 12, 100)
				w.must(old.shutdown())

				w.ledger.enter(duringRace)
				for range 5 {
					a.queue(change{key: a.newKey(), value: valueOf("a", 40_000)})
				}
				time.Sleep(offset)
				b.queueNew()
				time.Sleep(maxOutage)
				if w.takeovers() == 0 {
					w.t.Error("takeovers = 0, want at least 1")
				}
				_ = a.shutdown() // one of the two has been refused the store
				_ = b.shutdown()
				w.wantIntact(pod())
			})
		})
	}
}

// TestOneOfTwoStops lets two processes with one name run apart for a while, and then reach each other.
func TestOneOfTwoStops(t *testing.T) {
	t.Parallel()
	for _, seed := range seeds(t, workload{short: 5, complete: 40, full: 200}) {
		inWorld(t, seed, func(w *world) {
			r := w.random()
			w.connect(pair)
			w.net.Partition([]transport.Addr{transport.MakeAddr("mem", "old")}, []transport.Addr{transport.MakeAddr("mem", "new")})
			old := w.start("old", pod())
			old.load("before", 5, 100)
			next := w.start("new", pod())
			time.Sleep(10*time.Second + upTo(r, 30*time.Second))
			w.net.Heal()
			time.Sleep(time.Minute)
			if old.isRunning() == next.isRunning() {
				w.t.Errorf("%s: both processes have isRunning = %t, want exactly one to run", replay(seed), old.isRunning())
			}
			w.wantIntact(pod())
		})
	}
}

// TestOtherWakesAtEveryCall lets an idle process make one write at each call of the new process's takeover. Then both stop, as
// in a deploy that is abandoned. The write may be lost in the race, but nothing older may.
func TestOtherWakesAtEveryCall(t *testing.T) {
	t.Parallel()
	withEachPredecessor(t, func(t *testing.T, s settings) {
		for _, size := range []int{100, 40_000} {
			for _, lead := range []time.Duration{0, 2 * time.Millisecond} {
				t.Run(fmt.Sprintf("%d_bytes_%v_ahead", size, lead), func(t *testing.T) {
					atEveryCall(t, 16, func(w *world, tg *target) {
						old, next := w.deploy(s, size)
						w.ledger.enter(duringRace)
						next.queueNew()
						next.inject(tg.triggers(func() fault {
							w.tasks.Go(func() { _ = old.storeNew(patience) })
							return fault{stall: lead}
						}))
						time.Sleep(time.Minute)
						next.inject(nil)
						_ = old.shutdown() // one of the two has been refused the store
						_ = next.shutdown()
						w.wantIntact(pod())
					})
				})
			}
		}
	})
}
