package persist_test

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// In these tests, a store is 90% full, and its entries keep changing. Whatever else happens, it must keep the room for a compaction.

// rewriteLimit is the time in which such a store must take all of its entries again. They pass through a tenth of their size or less, which
// is free again only after twelve seconds.
const rewriteLimit = 6 * time.Minute

// A faultyDisk is 90% full, and fails a call if isFailing returns true.
type faultyDisk struct {
	limitedDisk
	isFailing func(method, key string) bool
}

// fillNearly gives h a store of the first format with the given number of megabytes, and returns its quota.
func (h *host) fillNearly(megabytes int, isFailing func(method, key string) bool) (quota int) {
	h.values = largeOldStore(megabytes, 10_300)
	quota = h.size() * 100 / 90
	h.cfg.Store = &faultyDisk{limitedDisk{&h.disk, quota}, isFailing}
	return quota
}

func (d *faultyDisk) Put(ctx context.Context, key string, value []byte) error {
	if d.isFailing("Put", key) {
		return errBroken
	}
	return d.limitedDisk.Put(ctx, key, value)
}

func (d *faultyDisk) Delete(ctx context.Context, key string) error {
	if d.isFailing("Delete", key) {
		return errBroken
	}
	return d.limitedDisk.Delete(ctx, key)
}

// failing returns a function that fails the first count calls of a method whose keys have the prefix.
func failing(count int, method, prefix string) func(method, key string) bool {
	return func(m, key string) bool {
		if m != method || !strings.HasPrefix(key, prefix) {
			return false
		}
		count--
		return count >= 0
	}
}

// burst overwrites count entries of a largeOldStore.
func (h *host) burst(count int, letter string) {
	for i := range count {
		h.change(fmt.Sprint("k", i, "=", strings.Repeat(letter, 10_300)))
	}
}

// wantBurstStored starts a node on the given values, and overwrites count entries.
func wantBurstStored(t *testing.T, values map[string][]byte, quota, count int) {
	withHost(t, func(h *host) {
		h.values, h.cfg.Store = values, &limitedDisk{&h.disk, quota}
		h.start()
		defer h.stop()
		h.burst(count, "x")
		h.confirm(t, "knew=1", max(2*time.Minute, rewriteLimit*time.Duration(count)/2000))
	})
}

func TestBurstRightAfterUpgrade(t *testing.T) {
	for _, prefix := range shortrun.Rows(3, []string{"gossip.log.", "gossip.spare.", "none"}) {
		t.Run("failed Put: "+prefix, func(t *testing.T) {
			withHost(t, func(h *host) {
				h.fillNearly(20, failing(1, "Put", prefix))
				h.start()
				defer h.stop()
				if prefix == "gossip.log." {
					h.change("kfirst=1")
					h.Entries.Await(2)
					h.pass(0)
				}
				h.burst(2000, "w")
				h.confirm(t, "knew=1", rewriteLimit)
			})
		})
	}
}

func TestBurstAtStopLeavesRoom(t *testing.T) {
	for _, wait := range []time.Duration{0, 3 * time.Minute} {
		var values map[string][]byte
		var quota int
		withHost(t, func(h *host) {
			quota = h.fillNearly(20, failing(0, "", ""))
			h.start()
			h.pass(wait)
			h.burst(2000, "w")
			h.stop()
			values = h.clone().values
		})
		wantBurstStored(t, values, quota, 40)
	}
}

// hotKeys overwrites the entries of a largeOldStore of 14 chunks, except for those of the first chunk. A step therefore needs a whole spare.
type hotKeys struct{ next int }

func (k *hotKeys) change(h *host, count int) {
	for ; count > 0; k.next++ {
		if k.next%14 != 0 {
			h.change(fmt.Sprint("k", k.next, "=", strings.Repeat("w", 10_300)))
			count--
		}
	}
}

// wantStored starts a node on the given values, and makes writes of 100 KB until it has had to compact the store.
func (k hotKeys) wantStored(t *testing.T, values map[string][]byte, quota int) {
	withHost(t, func(h *host) {
		h.values, h.cfg.Store = values, &limitedDisk{&h.disk, quota}
		h.start()
		defer h.stop()
		for range 25 {
			k.change(h, 10)
			h.confirm(t, "knew=1", 2*time.Minute)
			h.pass(2 * time.Second)
		}
	})
}

func TestSmallWritesLeaveRoom(t *testing.T) {
	shortrun.Skip(t, "rewrites tens of megabytes")
	var values, stopped map[string][]byte
	var quota int
	var keys hotKeys
	withHost(t, func(h *host) {
		quota = h.fillNearly(14, failing(0, "", ""))
		h.start()
		h.pass(3 * time.Minute)
		keys.change(h, (quota-h.size())/10_400-1)
		h.confirm(t, "knew=1", time.Second)
		values = h.clone().values
		keys.change(h, 10) // the last write finds the store full
		h.stop()
		stopped = h.clone().values
	})
	keys.wantStored(t, values, quota)
	keys.wantStored(t, stopped, quota)
}

// The node crashes in a compaction that has used the spare. The next run begins with a burst, or makes small writes.
func TestCrashInCompactionLeavesRoom(t *testing.T) {
	shortrun.Skip(t, "rewrites tens of megabytes")
	var crashes []map[string][]byte
	var quota int
	var keys hotKeys
	withHost(t, func(h *host) {
		isSpare := func(key string) bool { return strings.HasPrefix(key, "gossip.spare.") }
		quota = h.fillNearly(14, func(string, string) bool {
			if values := h.clone().values; !slices.ContainsFunc(slices.Collect(maps.Keys(values)), isSpare) {
				crashes = append(crashes, values)
			}
			return false
		})
		h.start()
		defer h.stop()
		h.pass(3 * time.Minute)
		for crashes = nil; len(crashes) == 0; {
			keys.change(h, 20)
			h.confirm(t, "knew=1", 2*time.Minute)
		}
	})
	for _, values := range crashes[:3] {
		wantBurstStored(t, maps.Clone(values), quota, 1400)
		keys.wantStored(t, maps.Clone(values), quota)
		withHost(t, func(h *host) { // a run that ends before the garbage is due
			time.Sleep(time.Hour)
			h.values, h.cfg.Store = values, &limitedDisk{&h.disk, quota}
			h.start()
			h.pass(12 * time.Second)
			h.change("klast=1")
			h.stop()
			if err := h.Entries.ReportFinal(); err != nil {
				t.Errorf("the last write of a short run: %v", err)
			}
		})
	}
}

// The store has plenty of room, but one Put of the spare fails in the last write.
func TestFailedSpareAtStop(t *testing.T) {
	withHost(t, func(h *host) {
		h.values = largeOldStore(1, 10_300)
		h.cfg.Store = &faultyDisk{limitedDisk{&h.disk, math.MaxInt}, failing(1, "Put", "gossip.spare.")}
		h.start()
		h.burst(20, "w")
		h.stop()
		if err := h.Entries.ReportFinal(); err != nil {
			t.Error(err)
		}
	})
}

// No Put succeeds in the first half minute, and the one that restores the spare after the first compaction fails too.
func TestFailuresLeaveRoom(t *testing.T) {
	shortrun.Skip(t, "rewrites tens of megabytes")
	withHost(t, func(h *host) {
		isFailing := failing(math.MaxInt, "Put", "")
		h.fillNearly(14, func(method, key string) bool { return isFailing(method, key) })
		h.start()
		defer h.stop()
		h.burst(1400, "w")
		h.pass(30 * time.Second)
		isFailing = failing(0, "", "")
		h.confirm(t, "knew=1", rewriteLimit)

		isFailing = failing(1, "Put", "gossip.spare.")
		for _, letter := range []string{"x", "y"} {
			h.burst(1400, letter)
			h.confirm(t, "k0="+letter, rewriteLimit)
		}
	})
}

// A step of the clock requires a rewrite, during which calls of Delete fail.
func TestPatchLeavesRoom(t *testing.T) {
	withHost(t, func(h *host) {
		h.fillNearly(20, failing(2, "Delete", "gossip.infos."))
		h.start()
		defer h.stop()
		h.pass(3 * time.Minute)
		h.setClock(5 * time.Second)
		h.pass(time.Minute)
		h.confirm(t, "knew=1", rewriteLimit)
	})
}

// A crash in a compaction has left no spare, and garbage in its room. Each later run gets ten seconds, as from a deadline of its start.
func TestLoadDoesNotWaitForRoom(t *testing.T) {
	var values map[string][]byte
	var quota int
	withHost(t, func(h *host) {
		quota = h.fillNearly(14, failing(0, "", ""))
		h.start()
		defer h.stop()
		h.pass(3 * time.Minute)
		h.burst(1400, "w")
		h.pass(30 * time.Second)
		values = h.clone().values
	})
	loads := 0
	for range 5 {
		withHost(t, func(h *host) {
			time.Sleep(time.Hour)
			h.values, h.cfg.Store = values, &limitedDisk{&h.disk, quota}
			defer time.AfterFunc(10*time.Second, h.cancel).Stop()
			began := time.Now()
			if _, _ = h.load(); time.Since(began) < 10*time.Second {
				loads++
			}
			values = h.clone().values
		})
	}
	if loads == 0 {
		t.Error("none of 5 starts has loaded the store within ten seconds")
	}
}

// Put fails for fifteen seconds during the compaction of a store that is 90% full.
func TestFailureDuringWaitForRoom(t *testing.T) {
	withHost(t, func(h *host) {
		var began, faultAt, resumedAt time.Time
		h.fillNearly(20, func(method, key string) bool {
			if began.IsZero() || method != "Put" {
				return false
			}
			if faultAt.IsZero() && time.Since(began) > 36*time.Second && strings.HasPrefix(key, "gossip.log.") {
				faultAt = time.Now()
			}
			isDown := !faultAt.IsZero() && time.Since(faultAt) < 15*time.Second
			if !isDown && !faultAt.IsZero() && resumedAt.IsZero() {
				resumedAt = time.Now()
			}
			return isDown
		})
		h.start()
		defer h.stop()
		h.pass(3 * time.Minute)
		began = time.Now()
		h.burst(2000, "w")
		h.confirm(t, "knew=1", rewriteLimit+time.Minute)
		if faultAt.IsZero() || resumedAt.Sub(faultAt) > time.Minute {
			t.Errorf("the fault began after %v, and the node went on %v later", faultAt.Sub(began), resumedAt.Sub(faultAt))
		}
	})
}

// An upgraded store of 30 MB is 90% full, and the entries of its last five chunks change.
func TestSmallWritesToFullUpgradedStore(t *testing.T) {
	shortrun.Skip(t, "rewrites tens of megabytes")
	withHost(t, func(h *host) {
		h.fillNearly(30, failing(0, "", ""))
		h.start()
		defer h.stop()
		h.pass(3 * time.Minute)
		for i := range 80 {
			for c := 25; c < 30; c++ {
				h.change(fmt.Sprint("k", 30*i+c, "=", strings.Repeat("w", 10_300)))
			}
			h.confirm(t, fmt.Sprint("knew=", i), 2*time.Minute)
			h.pass(2 * time.Second)
		}
	})
}
