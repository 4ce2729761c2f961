package announce

import (
	"math"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Hidden holds the announced entries that the core has and readers do not see. The zero value is empty. Any goroutine may read
// it, and only the event loop modifies it. An entry that moves to or from [Config.Records] is briefly in both, and never in
// neither.
type Hidden struct {
	readindex.Index // only a Hider may call Set and Remove

	bytes atomic.Int64 // the result of Bytes

	// includesOwn makes the Hider hide this node's entries too; see Publisher.AbandonShared. Only the event loop may use it.
	includesOwn bool
}

// Bytes returns the size of the hidden entries in bytes, as counted for gossip.Limits.Bytes.
func (x *Hidden) Bytes() int64 { return x.bytes.Load() }

// replace makes rec, which may be nil, the hidden entry in place of old, which may be nil too.
func (x *Hidden) replace(old, rec *core.Record) {
	switch {
	case rec != nil:
		x.Set(rec)
	case old != nil:
		x.Remove(old.Key())
	default:
		return
	}
	x.bytes.Add(rec.LiveBytes() - old.LiveBytes())
}

// Find returns the hidden entry under key, or nil. It is cheap if no entry is hidden.
func (x *Hidden) Find(key string) *core.Record {
	if x.Len() == 0 {
		return nil
	}
	return x.Get(key)
}

// A Hider hides an announced entry from readers while its writer is gone, and frees the entry once its writer cannot
// return (rules J4 and J5 in docs/internals/protocol.md). The core keeps and forwards a hidden entry, so it reappears without any traffic.
// To the rest of the loop, a hidden entry has expired, so reads and watches need no rule of their own. Only the event loop
// may use a Hider.
//
// A Hider keeps nothing for a visible entry, because the core lists the writes of each run. When the state of a run changes,
// a sweep applies the new state to the run's entries in batches, so that the failure of a node with many users cannot stall
// the loop.
type Hider struct {
	cfg Config

	runs     map[runID]*announcer // the runs whose announced entries may not have expired yet
	runsPeak shrink.Peak          // of runs
	unswept  []*announcer         // the runs that await a sweep; a call of sweep is queued unless this is empty
	isQueued bool                 // whether a call of sweep is queued

	timer    *jobs.Timer // fires when the state of a run is next due to change; may be nil
	isStale  bool        // whether Check has work to do
	cutOffAt int64       // monotonic time from which this dial-only node hides all other runs, or 0 while it has a link
	resumeAt int64       // monotonic time until which the node still hides those runs although it has a link, or 0
}

// NewHider returns a Hider that knows no runs.
func NewHider(cfg Config) *Hider {
	return &Hider{cfg: cfg, runs: make(map[runID]*announcer)}
}

// Note translates c, a change in the core, into the change that readers see, which has a nil Record if they see none. It adds
// the record of c to [Config.Hidden] if that record must be hidden. The result unhidden is a hidden entry that c ends or
// reveals, or nil. The caller must apply seen to [Config.Records], and then pass unhidden to [Hider.NoteShown].
func (h *Hider) Note(c core.Change) (seen core.Change, unhidden *core.Record) {
	rec := c.Record
	if c.Kind == core.Unchanged {
		return c, nil
	}

	old := h.cfg.Hidden.Find(rec.Key())
	mustHide := false
	if IsAnnounced(rec) {
		mustHide = h.track(rec)
	}

	switch {
	case mustHide:
		h.cfg.Hidden.replace(old, rec)
		if old != nil || c.Kind == core.Added {
			return core.Change{}, nil // readers did not see the key before either
		}
		return core.Change{Kind: core.Expired, Record: rec.AsExpired()}, nil
	case old == nil:
		return c, nil
	case rec.State == wire.Live:
		return core.Change{Kind: core.Added, Record: rec}, old
	}
	return core.Change{Kind: core.AddedDead, Record: rec}, old
}

// NoteShown removes unhidden, the second result of [Hider.Note], from [Config.Hidden]. It does nothing if unhidden is nil. It is
// a separate call so that a concurrent reader always finds a revealed entry in one of the two indexes.
func (h *Hider) NoteShown(unhidden *core.Record) {
	h.cfg.Hidden.replace(unhidden, nil)
}

// track records the run of the announced entry rec, and reports whether rec must be hidden.
func (h *Hider) track(rec *core.Record) (isHidden bool) {
	if readindex.IsOwn(rec) && !IsRepublished(rec) {
		return h.cfg.Hidden.includesOwn
	}

	id := runID{rec.Node, rec.Incarnation}
	a := h.runs[id]
	if a == nil {
		a = &announcer{runID: id, since: rec.Taken, expires: rec.Expires()}
		state, until := h.stateOf(a, h.cfg.Jobs.Now())
		a.state = state
		h.runs[id] = a
		if until != math.MaxInt64 {
			h.isStale = true // makes Check set the timer
		}
	}
	a.expires = max(a.expires, rec.Expires())

	state := a.stateFor(rec)
	if state > runMissing {
		h.queueSweep(a, rec.Seq-1)
	}
	return state != runAlive
}

// IsGone reports whether the live record rec is hidden, and will stay hidden unless a member changes.
func (h *Hider) IsGone(rec *core.Record) bool {
	if readindex.IsOwn(rec) && !IsRepublished(rec) { // see Publisher.AbandonShared
		return h.cfg.Hidden.Find(rec.Key()) != nil
	}
	a := h.runs[runID{rec.Node, rec.Incarnation}]
	return a != nil && a.stateFor(rec) != runAlive && h.cfg.Hidden.Find(rec.Key()) != nil
}

// HeldUntil returns the monotonic time by which the entries that readers see, or may see again, will have expired, or 0 if no
// such entry exists. It considers only the runs whose first announced entry arrived before the monotonic time now.
func (h *Hider) HeldUntil(now int64) (until int64) {
	for _, a := range h.runs {
		if a.since < now && a.expires > now && a.state != runOver {
			until = max(until, a.expires)
		}
	}
	return until
}
