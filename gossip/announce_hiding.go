package gossip

import (
	"cmp"
	"container/list"
	"math"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// announcers hides an announced entry from readers while its writer has failed, left or restarted (rule J4 in
// DESIGN.md). The core keeps and forwards the entry, so it reappears without any traffic if the writer returns. To
// the rest of the loop, a hidden entry has expired, so reads, watches and views need no rule of their own. Only the event
// loop may use announcers.
type announcers struct {
	loopEnv
	roster         *roster
	publishChanges func([]core.Change, core.Now)

	entries map[string]*list.Element // the element in announcer.entries of each announced key, except this node's own
	runs    map[runID]*announcer     // the runs that have entries
	timer   *jobs.Timer              // fires when the next suspected run fails; may be nil
	isStale bool                     // whether check is due

	entriesPeak, runsPeak shrink.Peak
}

// A runID identifies one run of a node. The zero runID stands for a writer that is always gone.
type runID struct {
	node        NodeID
	incarnation uint64
}

// An announcer is a run of another node that has written announced entries.
type announcer struct {
	runID
	entries list.List // of *core.Record, in order of arrival
	isGone  bool      // whether the entries are hidden
}

// announcerOf returns the run on which the announced entry rec depends.
func announcerOf(rec *core.Record) runID {
	if isRepublished(rec) {
		return runID{}
	}
	return runID{NodeID(rec.Node), rec.Incarnation}
}

// filter returns the changes as readers must see them. It does not modify changes.
func (h *announcers) filter(changes []core.Change) []core.Change {
	var result []core.Change // nil as long as it would equal changes
	for i, c := range changes {
		seen, ok := h.note(c)
		if result == nil && (!ok || seen != c) {
			result = append(make([]core.Change, 0, len(changes)), changes[:i]...)
		}
		if result != nil && ok {
			result = append(result, seen)
		}
	}
	if result == nil {
		return changes
	}
	return result
}

// note records the change c. It returns the change that readers see, or false if they see none.
func (h *announcers) note(c core.Change) (core.Change, bool) {
	rec := c.Record
	if c.Kind == core.Unchanged || len(h.entries) == 0 && !isAnnounced(rec) {
		return c, true
	}
	wasHidden, isHidden := h.remove(rec.Key()), h.add(rec)
	switch {
	case isHidden && (wasHidden || c.Kind == core.Added):
		return c, false
	case isHidden:
		return hide(rec), true
	case wasHidden && rec.State == wire.Live:
		return core.Change{Kind: core.Added, Record: rec}, true
	case wasHidden:
		return core.Change{Kind: core.AddedDead, Record: rec}, true
	}
	return c, true
}

// hide returns the change that removes rec from the view of readers.
func hide(rec *core.Record) core.Change {
	return core.Change{Kind: core.Expired, Record: rec.AsExpired()}
}

// add tracks rec if it is an announced entry that may have to be hidden, and reports whether it is hidden.
func (h *announcers) add(rec *core.Record) (isHidden bool) {
	if !isAnnounced(rec) || isOwn(rec) && !isRepublished(rec) {
		return false
	}
	id := announcerOf(rec)
	a := h.runs[id]
	if a == nil {
		isGone, until := h.isGone(id, h.now())
		a = &announcer{runID: id, isGone: isGone}
		h.runs[id], h.isStale = a, h.isStale || until != math.MaxInt64
	}
	h.entries[rec.Key()] = a.entries.PushBack(rec)
	return a.isGone
}

// remove stops tracking the entry under key, and reports whether it was hidden.
func (h *announcers) remove(key string) (wasHidden bool) {
	e := h.entries[key]
	if e == nil {
		return false
	}
	shrink.Delete(&h.entries, &h.entriesPeak, key)
	a := h.runs[announcerOf(e.Value.(*core.Record))]
	if a.entries.Remove(e); a.entries.Len() == 0 {
		shrink.Delete(&h.runs, &h.runsPeak, a.runID)
	}
	return a.isGone
}

// isGone reports whether a run has failed or ended, or is not known yet. If the run is suspected, the second result is the
// monotonic time at which it fails. Otherwise that is math.MaxInt64.
func (h *announcers) isGone(id runID, now core.Now) (isGone bool, until int64) {
	incarnation, until := h.roster.liveIncarnation(id.node, now)
	return incarnation == 0 || incarnation > id.incarnation, until
}

// membersChanged makes check due, because a descriptor or a suspicion has changed.
func (h *announcers) membersChanged() { h.isStale = len(h.runs) > 0 }

// check returns the changes that hide the entries of the runs that are now gone, and show those of the runs that are back.
func (h *announcers) check(now core.Now) (changes []core.Change) {
	if !h.isStale {
		return nil
	}
	h.isStale = false
	var changed []*announcer
	next := int64(math.MaxInt64)
	for id, a := range h.runs {
		isGone, until := h.isGone(id, now)
		if next = min(next, until); isGone != a.isGone {
			a.isGone, changed = isGone, append(changed, a)
		}
	}
	slices.SortFunc(changed, func(a, b *announcer) int {
		return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.incarnation, b.incarnation))
	})
	for _, a := range changed {
		for e := a.entries.Front(); e != nil; e = e.Next() {
			if rec := e.Value.(*core.Record); a.isGone {
				changes = append(changes, hide(rec))
			} else {
				changes = append(changes, core.Change{Kind: core.Added, Record: rec})
			}
		}
	}
	if h.timer.Stop(); next != math.MaxInt64 {
		h.timer = h.jobs.After(time.Duration(next-now.Mono), func() {
			h.isStale = true
			h.publishChanges(nil, h.now())
		})
	}
	return changes
}
