package overlaptest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
)

// A period says when a write was confirmed, and thereby whether it may be lost.
type period int

const (
	beforeRace period = iota // the write must survive
	duringRace               // another process may overwrite the write, in a race that no reading can prevent
	afterRace                // the write must survive
)

// A ledger is the oracle. It knows only which writes were attempted, and which of them a call has confirmed as stored. The
// writes of one key must not be concurrent, so the ledger needs no rule for conflicts. It is safe for concurrent use.
//
// In a scenario that never calls enter, every confirmed write must survive.
type ledger struct {
	mu        sync.Mutex // guards the following fields
	period    period
	confirmed map[string]confirmation // holds a key only if its last write was confirmed
}

type confirmation struct {
	change
	period period
}

func newLedger() *ledger { return &ledger{confirmed: make(map[string]confirmation)} }

// enter sets the period of the later confirmations.
func (l *ledger) enter(p period) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.period = p
}

// attempt records that a write has begun. Until it is confirmed, its key may have any value.
func (l *ledger) attempt(c change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.confirmed, c.key)
}

// confirm records that a write has been confirmed as stored.
func (l *ledger) confirm(c change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed[c.key] = confirmation{change: c, period: l.period}
}

// An audit is the difference between a ledger and what a node shows. Its lists hold keys, in order.
type audit struct {
	olderLost []string // entries from before the race that are missing, or have another value
	undone    []string // deletions from before the race whose key is present
	laterLost []string // writes from after the race that are not in effect

	raced     int      // the number of writes that were confirmed during the race
	racedLost []string // those of them that are not in effect
}

// audit compares the ledger with the entries of a node.
func (l *ledger) audit(have entries) audit {
	l.mu.Lock()
	defer l.mu.Unlock()
	var a audit
	for _, key := range slices.Sorted(maps.Keys(l.confirmed)) {
		want := l.confirmed[key]
		if want.period == duringRace {
			a.raced++
		}
		switch {
		case have[key] == want.value:
		case want.period == duringRace:
			a.racedLost = append(a.racedLost, key)
		case want.period == afterRace:
			a.laterLost = append(a.laterLost, key)
		case want.isDeletion():
			a.undone = append(a.undone, key)
		default:
			a.olderLost = append(a.olderLost, key)
		}
	}
	return a
}

// err describes the losses that no race excuses. It returns nil if there are none.
func (a audit) err() error {
	return errors.Join(
		wantNone("older entries lost", a.olderLost),
		wantNone("older deletions undone", a.undone),
		wantNone("writes lost that were confirmed after the overlap", a.laterLost),
	)
}

// wantNone returns an error that names the first few keys, or nil if there are none.
func wantNone(what string, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	return fmt.Errorf("%s = %d, want 0; the keys include %q", what, len(keys), keys[:min(len(keys), 4)])
}

// TestLedger checks that the oracle reports each kind of loss, and excuses a write that was not confirmed.
func TestLedger(t *testing.T) {
	l := newLedger()
	for _, c := range []confirmation{
		{period: beforeRace, change: change{key: "kept", value: "v"}},
		{period: beforeRace, change: change{key: "missing", value: "v"}},
		{period: beforeRace, change: change{key: "reverted", value: "new"}},
		{period: beforeRace, change: change{key: "doubtful", value: "v"}},
		{period: beforeRace, change: change{key: "deleted"}},
		{period: beforeRace, change: change{key: "revived"}},
		{period: duringRace, change: change{key: "won", value: "v"}},
		{period: duringRace, change: change{key: "overwritten", value: "v"}},
		{period: afterRace, change: change{key: "later", value: "v"}},
	} {
		l.enter(c.period)
		l.confirm(c.change)
	}
	l.attempt(change{key: "doubtful"})

	got := l.audit(entries{"kept": "v", "reverted": "old", "revived": "v", "won": "v"})
	want := audit{
		olderLost: []string{"missing", "reverted"},
		undone:    []string{"revived"},
		laterLost: []string{"later"},
		raced:     2,
		racedLost: []string{"overwritten"},
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("audit = %+v, want %+v", got, want)
	}
}
