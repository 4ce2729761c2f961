package overlaptest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// This file has the situations in which a takeover has a known price. Each test checks that the damage goes no further.
// TestLateStranger covers one more.

// TestPriceOfShutdownInWait stops a survivor that still waits for the store. It may drop its unconfirmed writes, but must say so.
func TestPriceOfShutdownInWait(t *testing.T) {
	aimed(t, func(w *world) {
		old := w.start("old", pod())
		old.load("before", 30, 100)
		next := w.start("new", pod())
		old.fill("old", 1, 100)
		w.must(old.shutdown())

		next.queueNew()
		time.Sleep(5 * time.Second)
		if err := next.shutdown(); !errors.Is(err, gossip.ErrOtherStore) {
			w.t.Errorf("Shutdown = %v, want %v", err, gossip.ErrOtherStore)
		}
		w.wantIntact(pod())
	})
}

// TestPriceOfWithdrawnDeploy withdraws the new process after its takeover. Nothing that either process has confirmed
// may be lost.
func TestPriceOfWithdrawnDeploy(t *testing.T) {
	for _, writes := range []int{1, 12} {
		t.Run(fmt.Sprint(writes, "_writes"), func(t *testing.T) {
			aimed(t, func(w *world) {
				old := w.start("old", pod())
				old.load("before", 30, 100)
				next := w.start("new", pod())
				old.fill("old", writes, 100)
				next.wantStoring()
				w.must(next.shutdown())

				time.Sleep(5 * time.Minute)
				for range 5 {
					_ = old.storeNew(patience) // the ledger records which are confirmed
				}
				_ = old.shutdown()
				w.wantIntact(pod())

				restarted := w.start("restarted", pod())
				restarted.wantStoring()
				restarted.wantShown()
			})
		})
	}
}

// TestPriceOfEvictedTombstones lets the survivor delete keys during its wait, and then so many others that it evicts the
// tombstones. After very many deletions, the keys may return. The other entries must stay as they were confirmed.
func TestPriceOfEvictedTombstones(t *testing.T) {
	nodetest.SkipIfShort(t, "makes tens of thousands of writes")
	t.Parallel()
	for _, tt := range []struct {
		deletions int
		mayReturn bool
	}{
		{deletions: 5_000},
		{deletions: 40_000, mayReturn: true},
	} {
		t.Run(fmt.Sprint(tt.deletions, "_deletions"), func(t *testing.T) {
			aimed(t, func(w *world) {
				s := pod()
				s.maxTombstones = 1000
				next := w.survivor(s, 100)
				for range tt.deletions {
					key := next.newKey()
					w.must(next.send(change{key: key, value: "brief"}, false, patience))
					w.must(next.send(change{key: key}, false, patience))
				}
				if err := next.waitStored(maxOutage); err != nil {
					w.t.Errorf("WaitStored = %v, want nil", err)
				}
				if tt.mayReturn {
					w.ledger.attempt(change{key: "before1"})
				}
				next.wantShown()
				w.wantIntact(s)
			})
		})
	}
}

// TestPriceOfStaleSurvivor lets a process wait for longer than the other retains its tombstones. The process is then like an old
// disk, so the key that the other has deleted may return. No entry may be lost.
func TestPriceOfStaleSurvivor(t *testing.T) {
	nodetest.SkipIfShort(t, "simulates thousands of checkpoints")
	t.Parallel()
	aimed(t, func(w *world) {
		s := pod()
		s.tombstoneTTL = 10 * time.Second // tombstones are retained for five minutes
		live, stale := w.deploy(s, 100)
		for range 300 {
			live.churn(3000, false)
			time.Sleep(5 * time.Second)
		}
		w.must(live.shutdown())

		w.ledger.attempt(change{key: "before0"})
		stale.wantStoring()
		stale.wantShown()
		w.wantIntact(s)
	})
}
