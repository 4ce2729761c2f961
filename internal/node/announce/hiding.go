package announce

import (
	"cmp"
	"math"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	// sweepWrites is the number of writes that a sweep examines before the loop turns to other work.
	sweepWrites = 256

	// cutOffPings is the number of ping intervals without a link after which a dial-only node hides the entries of all other
	// nodes. That is about as long as it takes to detect a failure.
	cutOffPings = 2 * core.RefutePings

	// resumeDelay is how long it goes on hiding them once it has a link again. It would otherwise show the users who have left
	// in the meantime, until it has received their withdrawals. A longer delay would make programs report that the others have left.
	resumeDelay = time.Second
)

// Hidden holds the announced entries that the core has and readers do not see. Any goroutine may read it, and
// only the event loop modifies it. An entry that moves to or from Gossip.records is briefly in both, and never in neither.
type Hidden struct {
	readindex.Index
	bytes atomic.Int64
}

// Bytes returns the size of the entries, as counted for Limits.Bytes.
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
// return (rules J4 and J5 in gossip/DESIGN.md). The core keeps and forwards a hidden entry, so it reappears without any traffic.
// To the rest of the loop, a hidden entry has expired, so reads and watches need no rule of their own. Only the event loop
// may use a Hider.
//
// It keeps nothing for a visible entry, because the core lists the writes of each run. When the state of a run changes, a
// sweep applies that to its entries in batches, so that a node with many users cannot stall the loop by failing.
type Hider struct {
	cfg Config

	runs     map[runID]*announcer // the runs whose announced entries may not have expired yet
	runsPeak shrink.Peak
	unswept  []*announcer // the runs that await a sweep; a call of sweep is queued unless this is empty
	isQueued bool         // whether a call of sweep is queued

	timer    *jobs.Timer // fires when the state of a run is next due to change; may be nil
	isStale  bool        // whether check is due
	cutOffAt int64       // monotonic time from which this dial-only node hides all other runs, or 0 while it has a link
	resumeAt int64       // monotonic time until which it still hides them although it has a link, or 0
}

// NewHider returns a Hider that knows no runs.
func NewHider(cfg Config) *Hider { return &Hider{cfg: cfg, runs: make(map[runID]*announcer)} }

// A runID identifies one run of a node.
type runID struct {
	node        uint64
	incarnation uint64
}

// A runState says what becomes of the announced entries of a run.
type runState uint8

const (
	runAlive     runState = iota // readers see the entries
	runMissing                   // the run is unknown or has failed, but may return, so the entries are hidden
	runForgotten                 // the run is missing, and this node has removed its member, so it withdraws the entries
	runOver                      // the run has left or has a successor, so every node expires its own copies
)

// An announcer is a run that has written announced entries.
type announcer struct {
	runID
	state     runState
	isUnswept bool   // whether the run is in Hider.unswept
	swept     uint64 // if so, the sequence number up to which the entries agree with state

	// The remaining fields are monotonic times.
	since    int64 // when the first entry arrived
	expires  int64 // when the last entry expires
	forgetAt int64 // from when the run counts as forgotten if it is missing, or 0
}

// Note returns the change that readers see in place of c, which has a nil Record if they see none. The caller must apply
// that change to the read index, and then pass the second result to NoteShown.
func (h *Hider) Note(c core.Change) (seen core.Change, unhidden *core.Record) {
	rec := c.Record
	if c.Kind == core.Unchanged {
		return c, nil
	}
	old := h.cfg.Hidden.Find(rec.Key())
	switch {
	case IsAnnounced(rec) && h.track(rec):
		h.cfg.Hidden.replace(old, rec)
		if old != nil || c.Kind == core.Added {
			return core.Change{}, nil
		}
		return core.Change{Kind: core.Expired, Record: rec.AsExpired()}, nil
	case old == nil:
		return c, nil
	case rec.State == wire.Live:
		return core.Change{Kind: core.Added, Record: rec}, old
	}
	return core.Change{Kind: core.AddedDead, Record: rec}, old
}

// NoteShown removes a hidden entry, which may be nil, once the read index has the record that replaces it.
func (h *Hider) NoteShown(unhidden *core.Record) { h.cfg.Hidden.replace(unhidden, nil) }

// track records the run of the announced entry rec, and reports whether rec must be hidden.
func (h *Hider) track(rec *core.Record) (isHidden bool) {
	if readindex.IsOwn(rec) && !IsRepublished(rec) {
		return false
	}
	id := runID{rec.Node, rec.Incarnation}
	a := h.runs[id]
	if a == nil {
		var until int64
		now := h.cfg.Jobs.Now()
		a = &announcer{runID: id, since: rec.Taken, expires: rec.Expires()}
		a.state, until = h.stateOf(a, now)
		h.runs[id], h.isStale = a, h.isStale || until != math.MaxInt64
	}
	a.expires = max(a.expires, rec.Expires())
	state := a.stateFor(rec)
	if state > runMissing {
		h.queueSweep(a, rec.Seq-1)
	}
	return state != runAlive
}

// stateFor returns the state that applies to rec, an announced entry of a.
func (a *announcer) stateFor(rec *core.Record) runState {
	if IsRepublished(rec) {
		return runOver
	}
	return a.state
}

// stateOf returns the current state of a, and the monotonic time at which a timeout changes it, or math.MaxInt64.
func (h *Hider) stateOf(a *announcer, now core.Now) (state runState, until int64) {
	incarnation, until := h.cfg.Tracker.LiveIncarnation(a.node, now)
	if incarnation != 0 && incarnation <= a.incarnation {
		a.forgetAt = 0
		switch {
		case now.Mono < h.resumeAt:
			return runMissing, h.resumeAt
		case a.state == runMissing && until != math.MaxInt64: // hidden entries return only once the suspicion is refuted
			return runMissing, until
		case a.state == runMissing && now.Mono < h.awaitsWritesUntil(a.node):
			h.isStale = true // the writes can arrive without any change of a member
			return runMissing, h.awaitsWritesUntil(a.node)
		case h.cutOffAt == 0:
			return runAlive, until
		case now.Mono < h.cutOffAt:
			return runAlive, min(until, h.cutOffAt)
		}
		return runMissing, math.MaxInt64
	}
	// Only the node's own word counts. Any other node may be wrong about it.
	if rec := h.cfg.Core().Record(syskeys.Descriptor(a.node)); rec != nil && rec.Node == a.node &&
		(rec.Incarnation > a.incarnation || h.cfg.Core().HasLeft(a.node, a.incarnation)) {
		return runOver, math.MaxInt64
	}
	if a.forgetAt != 0 && a.forgetAt <= now.Mono {
		return runForgotten, math.MaxInt64
	}
	return runMissing, cmp.Or(a.forgetAt, math.MaxInt64)
}

// awaitsWritesUntil returns 0 if this node has the whole range of writes in which the given live member's descriptor has arrived.
// Otherwise it returns the monotonic time until which it waits for the rest, which may withdraw entries that are now hidden.
func (h *Hider) awaitsWritesUntil(id uint64) int64 {
	rec := h.cfg.Records.Get(syskeys.Descriptor(id))
	if h.cfg.Core().HasWritesBefore(&core.Record{Node: rec.Node, Incarnation: rec.Incarnation, Seq: rec.Seq + 1}) {
		return 0
	}
	return rec.Taken + core.RefutePings*int64(h.cfg.Ping)
}

// MembersChanged makes check due, because a descriptor or a suspicion has changed.
func (h *Hider) MembersChanged() { h.isStale = len(h.runs) > 0 }

// Forget is called when this node has deleted the descriptor of a member. Unless the member has already failed, it gets as
// long to object as a suspected one.
func (h *Hider) Forget(id uint64) {
	now := h.cfg.Jobs.Now().Mono
	for _, a := range h.runs {
		if a.node != id {
			continue
		}
		a.forgetAt = now
		if a.state == runAlive {
			a.forgetAt += core.RefutePings * int64(h.cfg.Ping)
		}
	}
}

// Finish withdraws the entries of the forgotten members before this node stops, because no other node would. It must not be
// called during a step.
func (h *Hider) Finish() {
	now := h.cfg.Jobs.Now()
	for _, a := range h.runs {
		a.forgetAt = min(a.forgetAt, now.Mono)
	}
	h.MembersChanged()
	h.Check(now)
	for slices.ContainsFunc(h.unswept, func(a *announcer) bool { return a.state == runForgotten }) {
		h.sweepBatch()
	}
}

// LinksChanged tracks for how long a dial-only node has been cut off. Such a node suspects only its hubs.
func (h *Hider) LinksChanged(hasLink bool, now core.Now) {
	if !h.cfg.DialOnly || hasLink == (h.cutOffAt == 0) {
		return
	}
	switch ping := int64(h.cfg.Ping); {
	case !hasLink && now.Mono < h.resumeAt:
		h.cutOffAt = now.Mono
	case !hasLink:
		h.cutOffAt = now.Mono + cutOffPings*ping
	case now.Mono >= h.cutOffAt && len(h.runs) > 0:
		h.cutOffAt, h.resumeAt = 0, now.Mono+min(int64(resumeDelay), 2*ping)
	default:
		h.cutOffAt = 0
	}
	h.MembersChanged()
	h.Check(now)
}

// Check updates the states of the runs, and queues a sweep for each run whose state has changed.
func (h *Hider) Check(now core.Now) {
	if !h.isStale {
		return
	}
	h.isStale = false
	var changed []*announcer
	next := int64(math.MaxInt64)
	for id, a := range h.runs {
		if a.expires < now.Mono {
			shrink.Delete(&h.runs, &h.runsPeak, id)
			continue
		}
		state, until := h.stateOf(a, now)
		next = min(next, until)
		if state != a.state {
			a.state, changed = state, append(changed, a)
		}
	}
	slices.SortFunc(changed, func(a, b *announcer) int {
		return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.incarnation, b.incarnation))
	})
	for _, a := range changed {
		h.queueSweep(a, 0)
	}
	h.timer.Stop()
	if next != math.MaxInt64 {
		h.timer = h.cfg.Jobs.After(time.Duration(next-now.Mono), func() {
			h.MembersChanged()
			h.Check(h.cfg.Jobs.Now())
		})
	}
}

// queueSweep makes a sweep visit the writes of a whose sequence numbers exceed after.
func (h *Hider) queueSweep(a *announcer, after uint64) {
	if a.isUnswept {
		a.swept = min(a.swept, after)
		return
	}
	a.isUnswept, a.swept = true, after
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

// IsSweeping reports whether readers have yet to see the effect of some change of a member.
func (h *Hider) IsSweeping() bool { return len(h.unswept) > 0 }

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
	h.unswept, a.isUnswept = h.unswept[1:], !isDone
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

// nextBatch advances a.swept. It returns the entries to free, and a change for each other entry that readers see but must
// not, or the reverse. The method Note turns that change into the right kind.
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
		if state := a.stateFor(rec); state > runMissing {
			freed = append(freed, rec)
		} else if (state == runMissing) != (h.cfg.Hidden.Find(rec.Key()) != nil) {
			changes = append(changes, core.Change{Kind: core.Moved, Record: rec})
		}
	}
	return changes, freed, true
}

// IsGone reports whether the live record rec is hidden, and will stay hidden unless a member changes.
func (h *Hider) IsGone(rec *core.Record) bool {
	a := h.runs[runID{rec.Node, rec.Incarnation}]
	return a != nil && a.stateFor(rec) != runAlive && h.cfg.Hidden.Find(rec.Key()) != nil
}

// HeldUntil returns the monotonic time by which the announced entries of the runs that were known before now will have
// expired, or 0 if readers cannot see any such entry again.
func (h *Hider) HeldUntil(now int64) (until int64) {
	for _, a := range h.runs {
		if a.since < now && a.expires > now && a.state != runOver {
			until = max(until, a.expires)
		}
	}
	return until
}
