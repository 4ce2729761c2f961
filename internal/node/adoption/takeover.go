package adoption

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/persist"
	"github.com/grapevine-go/grapevine/storage"
)

// This file takes orphans over while the node runs (rules D6 to D9). The node reads an orphan, copies its own entries, proves that the
// copy has lasted, and deletes what it has read.

const (
	// The keeper lists the table every intervalPings ping intervals, but no more often than every minInterval. It is the live owner
	// with the lowest ID. Each further owner waits for another standbyIntervals, in which the owners before it normally finish.
	minInterval      = 10 * time.Second
	intervalPings    = 10
	standbyIntervals = 12

	// copyDelay is how long a copy must have lasted before the orphans in it are deleted. A compaction waits as long for a replica.
	copyDelay = time.Minute

	// startDelay takes the place of copyDelay after a start from zero, so that short runs delete something too. A replica may be ten
	// seconds behind.
	startDelay = 12 * time.Second

	// proofLife is how long after the beginning of a proof's List a Delete may begin.
	proofLife = 5 * time.Second
)

// A copyOf is a copy of the node's entries, which serves all orphans that had been merged when it was begun. The node makes one at a time.
type copyOf struct {
	isMaking bool  // whether Entries.Copy has yet to report
	dueAt    int64 // the monotonic time from which the copy may be proved, or followed by another
	isValid  bool  // whether it has been made, and has not been lost since
	isStuck  bool  // whether a Delete has failed, so that later orphans should not wait for the earlier ones
}

func (a *Adopter) interval() time.Duration { return max(minInterval, intervalPings*a.cfg.Ping) }

// standby returns how long the node leaves an orphan to the live owners with lower IDs.
func (a *Adopter) standby() time.Duration {
	rank := len(a.filter(func(s *otherStore) bool { return s.owner < a.cfg.NodeID && !a.isOrphan(s) }))
	return time.Duration(rank) * standbyIntervals * a.interval()
}

// hasBeenQuiet reports whether the Lists have shown s as an orphan without a new key for at least d.
func (a *Adopter) hasBeenQuiet(s *otherStore, d time.Duration) bool {
	return s.sinceAt != 0 && time.Duration(a.listedAt-s.sinceAt) >= d && a.isOrphan(s)
}

// pending returns the keys of s that have been read, and have yet to be deleted. It includes those that a failover has brought back.
func (s *otherStore) pending() []string {
	return slices.DeleteFunc(slices.Clone(s.disposable), func(key string) bool { return !has(s.keys, key) })
}

// isInCopy reports whether s has keys that the latest copy allows the node to delete, once that has been proved.
func (a *Adopter) isInCopy(s *otherStore) bool {
	return s.copy != nil && s.copy == a.copy && a.isOrphan(s) && len(s.pending()) > 0
}

func (a *Adopter) beginKeeping() {
	if a.start.isFromZero {
		a.copyIfDue(startDelay)
	}
	a.cfg.Jobs.After(a.interval(), a.tick)
}

// tick begins a round if one is due. A node that knows of an orphan lists the table again even if the takeover is up to another
// node, so that its count of orphans does not stay out of date.
func (a *Adopter) tick() {
	a.cfg.Jobs.After(a.interval(), a.tick)
	a.countOrphans()
	wait := a.standby()
	switch {
	case a.err != nil, len(a.filter(a.isInCopy)) > 0:
		wait = 0
	case a.Orphans() > 0:
		wait = min(wait, standbyIntervals*a.interval())
	}
	if time.Duration(a.now()-a.listedAt) >= wait {
		a.round()
	}
}

// round takes each step that is due, unless another round is in progress.
func (a *Adopter) round() {
	if a.isBusy || !a.cfg.Core().MayWrite() {
		return
	}
	a.isBusy = true
	a.list(func(err error) {
		if err != nil {
			a.report(err)
			a.endRound(err)
			return
		}
		wait := max(a.standby(), a.interval()/2)
		a.readOrphans(a.filter(func(s *otherStore) bool {
			return s.state == unread && a.hasBeenQuiet(s, wait) && time.Duration(a.now()-s.failedAt) >= s.pause
		}))
	})
}

func (a *Adopter) readOrphans(orphans []*otherStore) {
	if len(orphans) > 0 {
		a.read(orphans[0], func(bool) { a.readOrphans(orphans[1:]) })
		return
	}
	a.merge(func() {
		a.copyIfDue(copyDelay)
		if c := a.copy; c != nil && c.isValid && a.now() >= c.dueAt && len(a.filter(a.isInCopy)) > 0 {
			a.prove()
		} else {
			a.endRound(nil)
		}
	})
}

// endRound ends the round with err, or else with the error of an orphan.
func (a *Adopter) endRound(err error) {
	a.isBusy = false
	for _, s := range a.filter(a.isOrphan) {
		err = cmp.Or(err, s.err)
	}
	a.noteResult(err)
}

// copyIfDue begins a copy if an orphan needs one, and the latest copy has served its purpose (rule D7). The new one may be proved once
// it has lasted for the given delay. No other copy follows before then, or two idle sides of a partition would copy without a pause, each
// because the other's copy is a new key.
func (a *Adopter) copyIfDue(delay time.Duration) {
	last := cmp.Or(a.copy, new(copyOf))
	isInUse := last.isValid && !last.isStuck && len(a.filter(a.isInCopy)) > 0
	if last.isMaking || isInUse || a.now() < last.dueAt {
		return
	}
	standby := a.standby()
	orphans := a.filter(func(s *otherStore) bool {
		return s.state == merged && len(s.pending()) > 0 && (a.hasBeenQuiet(s, standby) || a.isInCopy(s))
	})
	if !slices.ContainsFunc(orphans, func(s *otherStore) bool { return s.copy != last || !last.isValid }) {
		return
	}

	c := &copyOf{isMaking: true}
	a.copy = c
	var unkept []string
	for _, s := range orphans {
		unkept = append(unkept, s.unkept...)
		s.copy, s.unkept = c, nil // the node persists those keys from now on, even if the copy fails
	}
	a.own.Entries.Copy(unkept, func(isMade bool) {
		c.isMaking, c.isValid, c.dueAt = false, isMade, a.now()+int64(delay)
		a.cfg.Jobs.After(delay, a.round)
	})
}

// prove continues the round with a proof of the copy (rule D8).
func (a *Adopter) prove() {
	a.own.Entries.Prove(func(listedAt int64, err error) {
		switch {
		case errors.Is(err, persist.ErrCopyLost): // package persist has reported the loss
			a.copy.isValid = false
			a.copyIfDue(copyDelay)
			a.endRound(nil)
		case err != nil:
			err = fmt.Errorf("check the node's own store: %w", err)
			a.report(err)
			a.endRound(err)
		case a.cfg.Core().MayWrite():
			a.delete(listedAt + int64(proofLife))
		}
	})
}

var errSlowProof = fmt.Errorf("the store has taken more than %v for a List, which is too long to delete anything safely", proofLife)

// delete deletes the pending keys of the orphans in the copy, in their order, until the given monotonic time (rule D9). It stops at the
// first error, which may be the sign of a failover.
func (a *Adopter) delete(until int64) {
	orphans := a.filter(a.isInCopy)
	slices.SortStableFunc(orphans, func(s, t *otherStore) int { return cmp.Compare(s.failedAt, t.failedAt) }) // one bad key holds up no other store
	pending := make([][]string, len(orphans))
	for i, s := range orphans {
		pending[i] = s.pending()
	}

	finished, deleted := 0, 0 // the numbers of stores and of keys
	a.run(func(ctx context.Context, table storage.Store) error {
		for ; finished < len(orphans); finished++ {
			p := partOf(table, orphans[finished].owner)
			for _, key := range pending[finished] {
				if a.now() >= until {
					return nil
				}
				if err := p.Delete(ctx, key); err != nil {
					return fmt.Errorf("delete %q from the store: %w", p.key(key), err)
				}
				deleted++
			}
		}
		return nil
	}, func(err error) {
		for _, s := range orphans[:finished] {
			s.err = nil
			a.cfg.Log.Report(nodelog.Event{Level: slog.LevelInfo, Text: "took over the store of an absent node", Args: []any{"node", s.owner}})
		}
		if err == nil && deleted == 0 && finished < len(orphans) {
			err = errSlowProof
		}
		if a.copy.isStuck = err != nil && deleted == 0; err != nil {
			orphans[finished].err, orphans[finished].failedAt = err, a.now()
			a.report(err)
		}
		a.own.Entries.Inspect() // if a failover has followed the proof, only the node's memory may have the entries now
		a.endRound(nil)
		if deleted > 0 {
			a.round()
		}
	})
}
