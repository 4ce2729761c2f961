package overlaptest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"
)

// A ledger is the oracle. It knows only which writes were attempted, and which of them a call has confirmed as stored. The
// writes of one key must not be concurrent, so the ledger needs no rule for conflicts. It is safe for concurrent use.
type ledger struct {
	mu            sync.Mutex // guards the following fields
	isOverlapping bool
	confirmed     map[string]confirmation // holds a key only if its last write was confirmed
}

type confirmation struct {
	change
	at            time.Time
	isOverlapping bool
}

func newLedger() *ledger { return &ledger{confirmed: make(map[string]confirmation)} }

// setOverlapping says whether the later confirmations count as those of an overlap.
func (l *ledger) setOverlapping(isOverlapping bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isOverlapping = isOverlapping
}

// attempt records that a write has begun. Until it is confirmed, its key may have any value.
func (l *ledger) attempt(c change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.confirmed, c.key)
}

// confirm records that a process has confirmed a write as stored.
func (l *ledger) confirm(c change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed[c.key] = confirmation{change: c, at: time.Now(), isOverlapping: l.isOverlapping}
}

// forgetSince gives up the writes that were confirmed at or after t.
func (l *ledger) forgetSince(t time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.confirmed, func(_ string, c confirmation) bool { return !c.at.Before(t) })
}

// until returns a copy of l with only the writes that were confirmed at or before t.
func (l *ledger) until(t time.Time) *ledger {
	l.mu.Lock()
	defer l.mu.Unlock()
	earlier := &ledger{confirmed: maps.Clone(l.confirmed)}
	earlier.forgetSince(t.Add(time.Nanosecond))
	return earlier
}

// An audit is the difference between a ledger and what a node shows. Its lists hold keys, in order.
type audit struct {
	lost   []string // entries that are missing, or have another value
	undone []string // deletions whose key is present

	overlapping int // the number of writes that were confirmed during an overlap
}

// audit compares the ledger with the entries of a node.
func (l *ledger) audit(have entries) audit {
	l.mu.Lock()
	defer l.mu.Unlock()
	var a audit
	for _, key := range slices.Sorted(maps.Keys(l.confirmed)) {
		want := l.confirmed[key]
		if want.isOverlapping {
			a.overlapping++
		}
		switch {
		case have[key] == want.value:
		case want.isDeletion():
			a.undone = append(a.undone, key)
		default:
			a.lost = append(a.lost, key)
		}
	}
	return a
}

// err describes the losses. It returns nil if there are none.
func (a audit) err() error {
	return errors.Join(wantNone("confirmed writes lost", a.lost), wantNone("confirmed deletions undone", a.undone))
}

// wantNone returns an error that names the first few keys, or nil if there are none.
func wantNone(what string, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	return fmt.Errorf("%s = %d, want 0; the keys include %q", what, len(keys), keys[:min(len(keys), 4)])
}

// TestLedger checks that the oracle reports each kind of loss, and excuses only the writes that are unconfirmed.
func TestLedger(t *testing.T) {
	l := newLedger()
	for _, c := range []change{
		{key: "kept", value: "v"},
		{key: "missing", value: "v"},
		{key: "reverted", value: "new"},
		{key: "doubtful", value: "v"},
		{key: "deleted"},
		{key: "revived"},
	} {
		l.confirm(c)
	}
	l.attempt(change{key: "doubtful"})
	l.setOverlapping(true)
	l.confirm(change{key: "overwritten", value: "v"})

	got := l.audit(entries{"kept": "v", "reverted": "old", "revived": "v"})
	want := audit{
		lost:        []string{"missing", "overwritten", "reverted"},
		undone:      []string{"revived"},
		overlapping: 1,
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("audit = %+v, want %+v", got, want)
	}
}
