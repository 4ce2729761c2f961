package core

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// absences is the list of the members that may return with old data (rule G15). Its result is a single wall time, neededTo. No
// absent member holds a value that was written after that time, so a tombstone that rejects only such values need not stay exposed.
//
// Every node adds the departures that it sees, and merges its list with those of its peers. The list therefore outlives its
// witnesses, and the descriptors of the members in it. Only the absent member itself ends an absence: by confirming that it has
// caught up (see data_returns.go), or by leaving in good order if it persists nothing. The exception is a member whose store another
// node has taken over; see Core.listed.
//
// Whatever the list cannot name raises the floor, a time below which neededTo never falls. That is always safe, and costs only
// the tombstones of the keys that are live at that time.
type absences struct {
	*env
	list  []absence // ordered by version, and at most maxAbsences long
	floor int64     // a wall time, or 0 until the node has learned or chosen one

	latest int64 // the latest wall time in a timestamp that this run has seen or restored

	version uint64 // counts the changes to list and floor
	at      int64  // the monotonic time at which witness.due must run next, or 0
}

// minSharedGrace is the least time, in nanoseconds, for which the absence of a node that shares a store counts after its end. An owner
// that is still running needs one List to notice that its store is gone, and the keeper needs another to find the new one.
const minSharedGrace = 30e9

// An absence is an element of the list.
type absence struct {
	wire.Absence
	version uint64 // the value of absences.version at its last change

	// These fields are monotonic times.
	changedAt int64 // when this node learned of the absence, or of its end
	countsTo  int64 // until when the absence counts toward absences.neededTo; it is never until the absence ends
}

// changed records a change that the peers must learn of, and returns its version.
func (a *absences) changed() uint64 {
	a.version++
	a.wake(a.now.Mono)
	return a.version
}

// wake makes witness.due run no later than at the given monotonic time.
func (a *absences) wake(at int64) { a.at = min(cmp.Or(a.at, never), max(at, 1)) }

// raiseFloor records that unnamed members may hold the values that were written up to the given wall time.
func (a *absences) raiseFloor(to int64) {
	if to <= a.floor {
		return
	}
	a.floor = to
	a.store.NeededTo = max(a.store.NeededTo, to)
	a.list = slices.DeleteFunc(a.list, func(x absence) bool { return x.To <= to && !x.IsFinal })
	a.changed()
}

// merge adds x to the list, or ends the absences that x ends.
func (a *absences) merge(x wire.Absence) {
	x.HasEnded = x.HasEnded || x.IsFinal
	isCovered := func(y absence) bool {
		return y.Run == x.Run && (y.IsFinal || y.To == x.To && (y.HasEnded || !x.HasEnded))
	}
	if x.To <= a.floor && !x.IsFinal || slices.ContainsFunc(a.list, isCovered) {
		return
	}
	added := absence{Absence: x, changedAt: a.now.Mono, countsTo: never}
	if x.HasEnded {
		added.countsTo = 0
		a.list = slices.DeleteFunc(a.list, func(y absence) bool {
			isEnded := y.Run == x.Run && (x.IsFinal || y.To == x.To)
			if isEnded && y.countsTo > a.now.Mono {
				// The member may have brought old values, or absences that only it knew of. Both need time to spread.
				added.To, added.countsTo = max(added.To, y.To), a.now.Mono+a.store.Blind
				if y.IsShared {
					added.countsTo = max(added.countsTo, a.now.Mono+minSharedGrace)
				}
			}
			return isEnded
		})
		if added.countsTo == 0 && x.To < a.wall()-a.cfg.Timers.TombstoneTTL {
			return // or nodes that restart every day would pass the news around forever
		}
	}
	if !x.HasEnded {
		a.store.NeededTo = max(a.store.NeededTo, x.To) // the same frame may go on with deletions
	}
	added.version = a.changed()
	a.list = append(a.list, added)
	if len(a.list) > maxAbsences {
		a.shorten()
	}
}

// mergeOpen merges the floor and the open absences of a stored list.
func (a *absences) mergeOpen(stored *wire.Absences) {
	a.raiseFloor(stored.Floor)
	for _, x := range stored.List {
		if !x.HasEnded {
			a.merge(x)
		}
	}
}

// names reports whether the list has an absence of the given run, which may have ended.
func (a *absences) names(run wire.Run) bool {
	return slices.ContainsFunc(a.list, func(x absence) bool { return x.Run == run })
}

// shorten removes the earliest element that no longer counts, or else the earliest of all, which the floor then covers.
//
// The order must be the same on all nodes. If it were the order of arrival, two nodes with full lists would keep sending each other
// the elements that the other has just removed.
func (a *absences) shorten() {
	counts := func(x absence) bool { return x.countsTo > a.now.Mono }
	first := slices.MinFunc(a.list, func(x, y absence) int {
		switch {
		case counts(x) == counts(y):
			return cmp.Or(cmp.Compare(x.To, y.To), cmp.Compare(x.Node, y.Node), cmp.Compare(x.Incarnation, y.Incarnation))
		case counts(x):
			return 1
		}
		return -1
	})
	a.list = slices.DeleteFunc(a.list, func(x absence) bool { return x == first })
	if counts(first) {
		a.raiseFloor(first.To)
	}
}

// neededTo returns the wall time up to which an absent member may hold values. It also forgets the absences that ended long ago.
func (a *absences) neededTo() int64 {
	now, to := a.now.Mono, a.floor
	a.list = slices.DeleteFunc(a.list, func(x absence) bool {
		return x.countsTo <= now && now-x.changedAt > a.cfg.Timers.TombstoneTTL
	})
	for _, x := range a.list {
		if x.countsTo > now {
			to = max(to, x.To)
			a.wake(x.countsTo)
		}
	}
	return to
}

// wall returns the current wall time, with this node's correction.
func (a *absences) wall() int64 { return a.now.Mono + a.store.WallOffset }

// timeOf returns Absence.To for a departure that was published with the given wall time.
//
// All witnesses should choose the same time, so that their absences are one element. A witness that hears of the departure late,
// or whose clock is ahead of the writer's, may meanwhile have stored newer values. It uses its own time, and rounds it for the same reason.
//
// The member may also hold values whose timestamps lie ahead, as when all clocks have been set back. The result then covers those. It still
// depends on published, or a second absence of the same run would pass for one that has ended.
func (a *absences) timeOf(published int64) int64 {
	blind := a.store.Blind
	switch {
	case a.latest-blind/2 > max(published, a.wall()):
		return store.After(a.latest/blind*blind, 2*blind+max(published, 0)%blind)
	case published >= max(a.wall(), a.latest)-blind/2:
		return store.After(published, blind)
	}
	return store.After(a.wall()/blind*blind, 2*blind)
}

// absenceLink is the progress of sending the list over one link. One part is in flight at a time, and is repeated until the peer
// acknowledges it, because a link may lose frames.
type absenceLink struct {
	sent, acked uint64 // versions of this node's list
	sentAt      int64  // a monotonic time
}

// offer queues the next part of the list for l, if the peer is missing one and none is in flight.
func (a *absences) offer(l *link) {
	s := &l.absences
	if l.phase != linked || !l.hs.caps.Has(wire.CapAbsences) || s.acked == a.version {
		return
	}
	if s.sent == s.acked || !a.isRecent(s.sentAt) {
		part := l.out.queueAbsences()
		part.Seq, part.Floor, part.List = a.version, a.floor, nil
		for _, x := range a.list {
			if x.version <= s.acked {
				continue
			}
			if len(part.List) == absencesPerFrame {
				part.Seq = x.version - 1
				break
			}
			part.List = append(part.List, x.Absence)
		}
		s.sent, s.sentAt = part.Seq, a.now.Mono
		a.links.wake(l)
	}
	a.wake(s.sentAt + silentPings*a.cfg.Timers.Ping)
}

// partIn merges a part that has arrived on l, and acknowledges it.
func (a *absences) partIn(l *link, part *wire.Absences) {
	a.raiseFloor(part.Floor)
	for _, x := range part.List {
		a.merge(x)
	}
	if part.Seq != 0 {
		l.out.queueAbsences().Ack = part.Seq
		a.links.wake(l)
	}
	if part.Ack == l.absences.sent {
		l.absences.acked = part.Ack
		a.offer(l)
	}
}

// open returns the floor and the absences that have not ended, which is what must survive a restart.
func (a *absences) open() wire.Absences {
	all := wire.Absences{Floor: a.floor}
	for _, x := range a.list {
		if !x.HasEnded {
			all.List = append(all.List, x.Absence)
		}
	}
	return all
}
