package announce

import (
	"runtime"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// sweepWrites is the number of writes that a sweep examines before the loop turns to other work.
const sweepWrites = 256

// queueSweep makes a sweep visit the writes of a whose sequence numbers exceed after.
func (h *Hider) queueSweep(a *announcer, after uint64) {
	if a.isUnswept {
		a.swept = min(a.swept, after)
		return
	}

	a.isUnswept = true
	a.swept = after
	h.unswept = append(h.unswept, a)
	h.continueSweep()
}

// continueSweep queues a call of sweep behind the messages that are already waiting, if any run needs one.
func (h *Hider) continueSweep() {
	if h.IsSweeping() && !h.isQueued {
		h.isQueued = true
		h.cfg.Jobs.Post(h.sweep)
	}
}

// IsSweeping reports whether some entries have yet to be hidden, shown or freed.
func (h *Hider) IsSweeping() bool { return len(h.unswept) > 0 }

// sweep processes one batch, and queues another call if more remain.
func (h *Hider) sweep() {
	if h.IsSweeping() {
		h.sweepBatch()
	}
	h.isQueued = false
	h.continueSweep()

	// The loop does not block during a sweep, so a caller that it has just answered would wait until Go preempts the loop.
	// A simulation does its own scheduling.
	if h.cfg.Jobs.Scheduler == nil {
		runtime.Gosched()
	}
}

// sweepBatch hides, shows or frees the next batch of entries. The runs take turns, so that a large one does not delay the others.
func (h *Hider) sweepBatch() {
	a := h.unswept[0]
	changes, freed, isDone := h.nextBatch(a)

	h.unswept[0] = nil
	h.unswept = h.unswept[1:]
	a.isUnswept = !isDone
	if !isDone {
		h.unswept = append(h.unswept, a)
	}

	h.cfg.Show(changes, h.cfg.Jobs.Now())
	for _, rec := range freed {
		c := core.Command{Op: core.OpExpire, Key: rec.Key()}
		if a.stateFor(rec) == runForgotten { // the run may be alive after all, and must then learn what to restore
			c = newWithdrawal(rec)
		}
		h.cfg.Write(c, true)
	}
}

// nextBatch examines up to sweepWrites writes of a, and advances a.swept. It returns the entries to free, and a change for each
// entry that must be hidden or shown. The changes have the kind core.Moved, which Note replaces with the kind that readers see.
func (h *Hider) nextBatch(a *announcer) (changes []core.Change, freed []*core.Record, isDone bool) {
	examined := 0
	for seq, rec := range h.cfg.Core().WritesOf(a.node, a.incarnation, a.swept) {
		examined++
		if examined > sweepWrites {
			return changes, freed, false
		}
		a.swept = seq
		if rec == nil || !IsAnnounced(rec) || readindex.IsOwn(rec) && !IsRepublished(rec) {
			continue
		}

		state := a.stateFor(rec)
		if state > runMissing {
			freed = append(freed, rec)
			continue
		}
		mustHide := state == runMissing
		isHidden := h.cfg.Hidden.Find(rec.Key()) != nil
		if mustHide != isHidden {
			changes = append(changes, core.Change{Kind: core.Moved, Record: rec})
		}
	}
	return changes, freed, true
}
