package liveness

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file keeps a program that deletes every key from removing live members (rules F10 to F12 in DESIGN.md).
// Deleting a descriptor is also how a program removes a dead member, and a member that has just crashed looks alive.
// Such a deletion is therefore postponed until it is known whether the member is alive: by Removals on the node that
// deletes, and by heldChanges on the nodes that receive a tombstone, which may come from an earlier release.

// IsProtected reports whether the cluster depends on the entry under key, so that an ordinary deletion must not remove
// it now.
func (r *Tracker) IsProtected(key string) bool {
	if !syskeys.IsReserved(key) {
		return false
	}
	if id, ok := descriptorNode(key); ok {
		// A tombstone of this node's own descriptor would tell the others that it has left.
		return id == r.cfg.Self() || r.livingDescriptor(id) != nil
	}
	rec := r.cfg.Records.Get(key)
	if !readindex.IsLive(rec, r.now().Mono) {
		return false
	}
	if id, stamp, ok := syskeys.ParseSuspicion(key); ok { // without its suspicion, a failed member would count as alive
		about := r.cfg.Records.Get(syskeys.Descriptor(id))
		return about != nil && about.Stamp().Wall == stamp
	}
	// A sentinel that never expires hides partitions, so it must remain possible to delete it.
	return key == syskeys.ClusterID || key == syskeys.Sentinel && rec.TTL() > 0
}

// livingDescriptor returns the descriptor that a member has published, or nil if the member is unknown or has failed.
func (r *Tracker) livingDescriptor(id uint64) *core.Record {
	rec := r.cfg.Records.Get(syskeys.Descriptor(id))
	if incarnation, _ := r.LiveIncarnation(id, r.now()); incarnation == 0 || rec == nil || rec.Node != id {
		return nil
	}
	return rec
}

// removalPings is how many ping intervals a removal waits for the member to be suspected. It exceeds the minute after
// which a node without links suspects the members that were not its peers.
const removalPings = 90

// Removals holds the application's deletions of the descriptors of members that have not failed. It performs such a
// deletion if the member fails, and discards it if the member turns out to be alive. Only the event loop may use it.
type Removals struct {
	cfg LoopConfig

	waiting map[uint64]removal
	timer   *jobs.Timer // may be nil
}

// NewRemovals returns a Removals that holds no deletions.
func NewRemovals(cfg LoopConfig) *Removals {
	return &Removals{cfg: cfg, waiting: make(map[uint64]removal)}
}

// A removal is a deletion of a descriptor that waits for the member to fail.
type removal struct {
	stamp wire.Stamp // of the descriptor
	at    int64      // monotonic time of the deletion
}

// Add takes over the deletion c of a protected key. It has no effect unless the key is another member's descriptor.
func (r *Removals) Add(c *core.Command, isVersioned bool) {
	id, ok := descriptorNode(c.Key)
	rec := r.cfg.Tracker.cfg.Records.Get(c.Key)
	if !ok || id == r.cfg.Tracker.cfg.Self() || rec == nil || isVersioned && c.Stamp.Wall < rec.Stamp().Wall {
		return
	}
	if len(r.waiting) == 0 {
		r.timer.Stop()
		r.timer = r.cfg.Jobs.After(r.cfg.Ping, r.check)
	}
	r.waiting[id] = removal{stamp: rec.Stamp(), at: r.cfg.Jobs.Now().Mono}
}

// HeardFrom discards the removal of a member from which a frame arrived at the given monotonic time. A frame that
// arrives within a ping interval of the deletion proves nothing, because the member may have crashed after sending it.
func (r *Removals) HeardFrom(id uint64, at int64) {
	if w, ok := r.waiting[id]; ok && at-w.at > int64(r.cfg.Ping) {
		delete(r.waiting, id)
	}
}

// check deletes the descriptors of the members that have failed, and discards the removals of those that have
// published a newer descriptor or are still not suspected after removalPings.
func (r *Removals) check() {
	now, next := r.cfg.Jobs.Now(), int64(r.cfg.Ping)
	for _, id := range slices.Sorted(maps.Keys(r.waiting)) {
		incarnation, failsAt := r.cfg.Tracker.LiveIncarnation(id, now)
		if incarnation == 0 || !r.isCurrent(id) {
			r.perform(id)
		} else if r.cfg.Tracker.IsAlive(id) && now.Mono-r.waiting[id].at >= removalPings*int64(r.cfg.Ping) {
			delete(r.waiting, id)
		} else {
			next = min(next, failsAt-now.Mono)
		}
	}
	if len(r.waiting) > 0 {
		r.timer = r.cfg.Jobs.After(time.Duration(next), r.check)
	}
}

// Finish performs the remaining removals when the node stops, so that a tool that removes a crashed member need not
// wait for its failure. The nodes that receive the tombstones give each member time to object; see heldChanges.
func (r *Removals) Finish() {
	for _, id := range slices.Sorted(maps.Keys(r.waiting)) {
		r.perform(id)
	}
}

// isCurrent reports whether the member still has the descriptor that the application deleted.
func (r *Removals) isCurrent(id uint64) bool {
	rec := r.cfg.Tracker.cfg.Records.Get(syskeys.Descriptor(id))
	return rec != nil && rec.Stamp() == r.waiting[id].stamp
}

// perform ends the removal of a member, and deletes its descriptor unless that has changed.
func (r *Removals) perform(id uint64) {
	isCurrent := r.isCurrent(id)
	delete(r.waiting, id)
	if isCurrent {
		r.cfg.Write(core.Command{Op: core.OpDelete, Key: syskeys.Descriptor(id)})
	}
}

// heldChanges hides from readers that a peer has deleted the sentinel, or has deleted or replaced the descriptor of
// another living member. A live owner writes the entry again, so that readers see only a refresh. Otherwise the change
// becomes visible after a timeout. The core stores and forwards it without delay, or the owner would never learn of it.
// Only the event loop may use heldChanges.
type heldChanges struct {
	cfg LoopConfig

	held []*heldChange // in order of arrival
}

type heldChange struct {
	rec     *core.Record // the latest record of the key, which readers do not see
	timer   *jobs.Timer
	overdue bool
}

// timeout returns how long the record rec may be hidden, in nanoseconds, or 0 if it must be visible.
func (h *heldChanges) timeout(rec *core.Record) int64 {
	if rec.From == 0 || rec.From == core.FromBase || rec.State == wire.Expired {
		return 0
	}
	if rec.Key() == syskeys.Sentinel && rec.State == wire.Tombstone && h.cfg.Tracker.IsProtected(syskeys.Sentinel) {
		return min(h.cfg.Tracker.cfg.Records.Get(syskeys.Sentinel).Expires()-h.cfg.Jobs.Now().Mono, int64(h.cfg.Sentinel))
	}
	id, ok := descriptorNode(rec.Key())
	if !ok || id == rec.Node || core.IsForced(rec) || h.cfg.Tracker.livingDescriptor(id) == nil {
		return 0
	}
	now := h.cfg.Jobs.Now()
	_, failsAt := h.cfg.Tracker.LiveIncarnation(id, now)
	return min(failsAt-now.Mono, core.RefutePings*int64(h.cfg.Ping))
}

// filter returns the changes to publish after a step of the core: those of the step that need not be hidden, followed by
// one for each key that need not be hidden any longer. It does not modify changes.
func (h *heldChanges) filter(changes []core.Change) []core.Change {
	if len(h.held) == 0 && !slices.ContainsFunc(changes, h.mustHide) {
		return changes
	}
	var result []core.Change
	for _, c := range changes {
		i := slices.IndexFunc(h.held, func(k *heldChange) bool { return k.rec.Key() == c.Record.Key() })
		switch {
		case i >= 0:
			h.held[i].rec = c.Record
		case h.mustHide(c):
			k := &heldChange{rec: c.Record}
			k.timer = h.cfg.Jobs.After(time.Duration(h.timeout(c.Record)), func() {
				k.overdue = true
				h.cfg.Publish(nil, h.cfg.Jobs.Now())
			})
			h.held = append(h.held, k)
		default:
			result = append(result, c)
		}
	}
	h.held = slices.DeleteFunc(h.held, func(k *heldChange) bool {
		// The core reports no change when a tombstone replaces another, as happens if the member leaves meanwhile.
		k.rec = cmp.Or(h.cfg.Core().Record(k.rec.Key()), k.rec)
		if !k.overdue && h.timeout(k.rec) > 0 {
			return false
		}
		k.timer.Stop()
		result = append(result, h.changeTo(k.rec))
		return true
	})
	return result
}

// mustHide reports whether c is a change of a visible entry that has to wait.
func (h *heldChanges) mustHide(c core.Change) bool {
	return (c.Kind == core.Deleted || c.Kind == core.Updated || c.Kind == core.Refreshed) && h.timeout(c.Record) > 0
}

// changeTo returns the change from the record that readers see to rec.
func (h *heldChanges) changeTo(rec *core.Record) core.Change {
	c := core.Change{Kind: core.Updated, Record: rec}
	switch visible := h.cfg.Tracker.cfg.Records.Get(rec.Key()); {
	case rec.State == wire.Tombstone:
		c.Kind = core.Deleted
	case rec.State == wire.Expired:
		c.Kind = core.Expired
	case visible == nil:
		c.Kind = core.Added
	case visible.Value() == rec.Value():
		c.Kind = core.Refreshed
	}
	return c
}
