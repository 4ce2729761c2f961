package overlaptest

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// This file tests how a takeover merges the entries of the store with those of the survivor.

// A keyHistory is the writes of one key during a deploy, in order of time, and their result.
type keyHistory struct {
	key      string
	before   []change // by the old process, before the new one starts
	newFirst []change // by the new process
	old      []change // by the old process
	newLast  []change // by the new process

	want    string // the value after the takeover, or "" for none
	expires bool   // whether that value has a TTL of longTTL
}

const (
	shortTTL = 5 * time.Second
	longTTL  = 10 * time.Minute
)

func keyHistories() []keyHistory {
	set := func(value string, ttl time.Duration) []change { return []change{{value: value, ttl: ttl}} }
	base := set("base", 0)
	deletion := set("", 0)
	return []keyHistory{
		{key: "oldDeletes", before: base, old: deletion},
		{key: "oldDeletesTTL", before: set("base", time.Hour), old: deletion},
		{key: "oldShortens", before: base, old: set("old", shortTTL)},
		{key: "oldSetsTTL", before: base, old: set("old", longTTL), want: "old", expires: true},
		{key: "oldRenews", before: set("base", 20*time.Second), old: set("old", longTTL), want: "old", expires: true},
		{key: "oldMakesPermanent", before: set("base", 20*time.Second), old: set("old", 0), want: "old"},
		{key: "oldAddsBrief", old: set("old", shortTTL)},
		{key: "oldAddsLong", old: set("old", longTTL), want: "old", expires: true},

		{key: "newDeletes", before: base, newLast: deletion},
		{key: "newDeletesTTL", before: set("base", time.Hour), newLast: deletion},
		{key: "newShortens", before: base, newLast: set("new", shortTTL)},
		{key: "newAddsLong", newLast: set("new", longTTL), want: "new", expires: true},

		{key: "newSetsOldDeletes", before: base, newFirst: set("new", 0), old: deletion},
		{key: "newAddsOldSets", newFirst: set("new", 0), old: set("old", 0), want: "old"},
		{key: "oldDeletesNewSets", before: base, old: deletion, newLast: set("new", 0), want: "new"},
		{key: "oldSetsNewDeletes", before: base, old: set("old", 0), newLast: deletion},
		{key: "oldAddsNewDeletes", old: set("old", 0), newLast: deletion},
		{key: "oldAddsNewShortens", old: set("old", 0), newLast: set("new", shortTTL)},
		{key: "oldAddsNewShortensAndDeletes", old: set("old", 0), newLast: append(set("new", shortTTL), deletion...)},
	}
}

// TestTTLsAndTombstones checks that the later write of each key wins, also if it is a deletion or has expired, and that an entry
// expires at its time. The clocks of the processes differ by less than the time between their writes.
func TestTTLsAndTombstones(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{0, 300 * time.Millisecond, -300 * time.Millisecond} {
		t.Run(fmt.Sprint("skew_", skew), func(t *testing.T) {
			aimed(t, func(w *world) {
				play := func(p *process, isStored bool, changes func(keyHistory) []change) {
					for _, h := range keyHistories() {
						for _, c := range changes(h) {
							c.key = h.key
							w.must(p.send(c, isStored, patience))
						}
					}
					time.Sleep(time.Second)
				}
				s := pod()
				s.tombstoneTTL = time.Minute
				old := w.start("old", s)
				play(old, true, func(h keyHistory) []change { return h.before })
				s.skew = skew
				next := w.start("new", s)
				old.fill("filler", 12, 10)
				play(next, false, func(h keyHistory) []change { return h.newFirst })
				play(old, true, func(h keyHistory) []change { return h.old })
				play(next, false, func(h keyHistory) []change { return h.newLast })
				w.must(old.shutdown())

				began := time.Now()
				for _, age := range []time.Duration{maxOutage, longTTL - 10*time.Second, longTTL + 10*time.Second, 40 * time.Minute} {
					time.Sleep(time.Until(began.Add(age)))
					wantMerged(w.t, "the survivor", age, next.node.entries())
					wantMerged(w.t, "a fresh node", age, w.read(s))
				}
			})
		})
	}
}

// wantMerged compares the entries of a node with the results of keyHistories, at the given time after the deploy.
func wantMerged(t *testing.T, who string, age time.Duration, got entries) {
	t.Helper()
	want := make(entries)
	for _, h := range keyHistories() {
		if h.want != "" && (!h.expires || age < longTTL) {
			want[h.key] = h.want
		}
	}
	maps.DeleteFunc(got, func(key, _ string) bool { return strings.HasPrefix(key, "filler") })
	if !maps.Equal(got, want) {
		t.Errorf("after %v, the entries of %s = %v, want %v", age, who, got, want)
	}
}

// TestCollectedTombstone lets the survivor delete a key, and wait for the store for longer than it retains the tombstone. The
// takeover must not bring the key back.
func TestCollectedTombstone(t *testing.T) {
	nodetest.SkipIfShort(t, "simulates thousands of checkpoints")
	t.Parallel()
	aimed(t, func(w *world) {
		s := pod()
		s.tombstoneTTL = 10 * time.Second // tombstones are retained for five minutes
		old, next := w.deploy(s, 100)
		next.queue(change{key: "before1"})
		for range 1500 {
			old.churn(10, false)
			time.Sleep(5 * time.Second)
		}
		w.must(old.shutdown())
		if err := next.waitStored(maxOutage); err != nil {
			w.t.Errorf("WaitStored = %v, want nil", err)
		}
		// The old process has collected its own tombstone too, so its key may return; see TestPriceOfStaleSurvivor.
		w.ledger.attempt(change{key: "before0"})
		next.wantShown()
		w.wantIntact(s)
	})
}

// TestUnionAboveLimit checks that a takeover drops nothing if the two processes together have more entries than Limits.Infos.
func TestUnionAboveLimit(t *testing.T) {
	aimed(t, func(w *world) {
		s := pod()
		s.maxInfos = 200
		old := w.start("old", s)
		old.fill("before", 1, 10)
		next := w.start("new", s)
		old.fill("old", 180, 10)
		w.must(old.shutdown())
		for range 180 {
			next.queueNew()
		}
		if err := next.waitStored(maxOutage); err != nil {
			w.t.Errorf("WaitStored = %v, want nil", err)
		}
		w.wantIntact(pod())
	})
}
