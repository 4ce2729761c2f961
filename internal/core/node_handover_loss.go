package core

import (
	"cmp"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file decides whether a node that stops may take writes with it (rule H6). The decision does not depend on the call that
// stops the node. That the node persists a write is no excuse in itself, because a deploy may never read its store again.

// A Loss is the reason why the nodes that keep running may be missing writes of a node that stops.
type Loss uint8

// Results of [Core.Loss].
const (
	NoLoss          Loss = iota
	NoAnswer             // no node that stays has confirmed the writes; the others may be out of reach, or gone
	PeersCannotHold      // the peers that stay are full, have smaller size limits, or have a failing store
	NotRepublished       // the node has a successor, but has yet to republish entries from its disk
)

// Loss returns the outcome of the handover, or the outcome that it would have if it ended now. It returns NoLoss before OpLeave.
// The function isStored reports whether the node's store has the latest change to a key.
func (c *Core) Loss(isStored func(key string) bool) Loss {
	d := &c.departure
	h := cmp.Or(d.leaving, d.ended)
	if h == nil {
		return NoLoss
	}
	if h == d.leaving {
		d.assess()
	}
	isExcused := func(rec *Record) bool { return h.excusedAt != 0 && rec.Taken < h.excusedAt && isStored(rec.Key()) }
	switch {
	case h.isSafe && c.omitsRestored():
		return NotRepublished
	case h.risk != NoLoss && (c.omitsRestored() || d.holdsAny(func(rec *Record) bool { return !isExcused(rec) && d.answersFor(h, rec) })):
		return h.risk
	}
	return NoLoss
}

// HasLastCopies reports whether the node answers for a write that no successor has confirmed. Unlike [Core.Loss], it also counts
// the writes of the last node that runs.
func (c *Core) HasLastCopies() bool {
	d := &c.departure
	h := cmp.Or(d.leaving, d.ended, new(handover))
	return c.omitsRestored() || !h.isSafe && d.holdsAny(func(rec *Record) bool { return d.answersFor(h, rec) })
}

// omitsRestored reports whether the node has entries from its disk that it has neither republished nor received from a peer. No
// handover includes them.
func (c *Core) omitsRestored() bool {
	return c.restorer.phase != nothingStored &&
		c.departure.holdsAny(func(rec *Record) bool { return rec.IsStored() && !c.isOverdue(rec) })
}

// assess sets the fields risk and excusedAt of the handover. They depend on links and members, which change after the handover has ended.
func (d *departure) assess() {
	h := d.leaving
	h.risk, h.excusedAt = NoLoss, 0
	isUseless := func(l *link) bool {
		return l.Up && l.Node != 0 && l.drain.confirmed && d.stays(l) && !d.hasRoom(l)
	}
	switch {
	case !d.lacksSuccessor():
	case slices.ContainsFunc(d.links.all, isUseless):
		h.risk = PeersCannotHold
	default:
		h.risk = NoAnswer
		if d.areOthersGone() {
			h.excusedAt = min(d.commonAt, d.firstFailure())
		}
	}
}

// lacksSuccessor reports whether no successor has confirmed the writes, although another node may keep running.
func (d *departure) lacksSuccessor() bool {
	return !d.leaving.isSafe && (d.anyRemains() || d.mayMissSuccessor() || d.mayMissAbsentee())
}

// areOthersGone reports whether every member has failed, and every absentee refuses connections or has been removed from the
// seeds. That is how a crash of all other members looks.
//
// It is no proof, because a firewall or a sidecar refuses connections too, and DNS may omit the nodes behind a partition. It therefore
// excuses only the writes that a peer has received before any member failed. If the others are running after all, they have those writes.
// If they have crashed, their copies may be gone, so the node must also have stored the writes.
func (d *departure) areOthersGone() bool {
	if d.commonAt == 0 || len(d.dialOnly.all) > 0 || d.anyRemains() {
		return false
	}
	d.addFailedMembers()
	h := d.leaving
	mayRun := func(a wire.Addr) bool { return h.mayRunAt(a) && !d.overlay.IsDelisted(a) }
	return len(h.absent) > 0 && !slices.ContainsFunc(h.absent, mayRun)
}

// firstFailure returns a monotonic time at which all members were still in reach, apart from those that have stopped in good order.
func (d *departure) firstFailure() int64 {
	at := d.now.Mono
	for m := range d.overlay.MembersAfter(d.node) {
		if rec := d.suspicions.descriptorRecord(m.Node); rec != nil && !descriptorOf(rec).GetDraining() {
			at = min(at, d.suspicions.suspectedAt(rec)-noticePings*d.cfg.Timers.Ping)
		}
	}
	return at
}

// answersFor reports whether the node answers for rec, because it has no evidence that a node which stays holds that write.
func (d *departure) answersFor(h *handover, rec *Record) bool {
	isShared := h.sharedAt != 0 && rec.Taken < h.sharedAt
	return !isShared && !d.isHeldByWriter(h, rec)
}

// holdsAny reports whether the node holds a write of an application for which the function returns true. The writes that
// end with their writer do not count, and neither do the reports of rate limiters, which are of use only for a moment.
func (d *departure) holdsAny(is func(*Record) bool) bool {
	for k := range d.store.Keys() {
		rec := d.store.Record(k.Name())
		switch {
		case rec == nil || rec.State != wire.Live && rec.State != wire.Tombstone:
		case rec.IsAnnounced() || rec.IsBounded():
		case syskeys.IsReserved(rec.Key()) || strings.HasPrefix(rec.Key(), syskeys.RateLimitPrefix):
		case is(rec):
			return true
		}
	}
	return false
}

// lastShared returns the latest monotonic time at which a peer that stays had all of this node's writes, or 0. It is always 0
// unless the clock may stand still. No confirmation arrives while it does, so an earlier one has to suffice.
func (d *departure) lastShared() (at int64) {
	for _, l := range d.links.all {
		if d.cfg.Immediate && l.phase == linked && l.Node != 0 && d.stays(l) {
			at = max(at, l.sync.commonAt)
		}
	}
	return at
}

// isHeldByWriter reports whether the process that has written rec has responded during the handover, and is not about to stop. That
// it is still a member would not suffice: a writer that is out of reach looks like one that has lost power.
// With Config.Immediate, the clock may stand still, so that no response can arrive. It then suffices that the writer has not failed.
func (d *departure) isHeldByWriter(h *handover, rec *Record) bool {
	writer := d.suspicions.descriptorRecord(rec.Node)
	if rec.Node == d.node || writer == nil || d.store.LatestIncarnation(rec.Node) != rec.Incarnation {
		return false
	}
	m, _ := d.overlay.Member(rec.Node)
	if h.outcomes[rec.Node] == memberStops || h.absentees[m.Addr].isEmpty || descriptorOf(writer).GetDraining() {
		return false
	}
	return !d.suspicions.hasFailed(writer) && (h.responders[rec.Node] == rec.Incarnation || d.cfg.Immediate)
}
