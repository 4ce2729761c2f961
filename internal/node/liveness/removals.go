package liveness

import (
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// removalPings is how many ping intervals a removal waits for the member to be suspected. It exceeds the minute after
// which a node without links suspects the members that were not its peers.
const removalPings = 90

// Removals holds the application's deletions of the descriptors of members that have not failed. It performs such a
// deletion if the member fails, and discards it if the member turns out to be alive. Only the event loop may use it.
type Removals struct {
	cfg LoopConfig

	waiting map[uint64]removal // by the ID of the member
	timer   *jobs.Timer        // calls check; nil until the first removal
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

// Add takes over the deletion c of a key for which [Tracker.IsProtected] is true. It has no effect unless the key is
// another member's descriptor. If isVersioned is set, c has its own timestamp, and is ignored if it is older than the
// descriptor. Add does not retain c.
func (r *Removals) Add(c *core.Command, isVersioned bool) {
	id, ok := descriptorNode(c.Key)
	rec := r.cfg.Tracker.record(c.Key)
	if !ok || id == r.cfg.Tracker.self() || rec == nil {
		return
	}
	if isVersioned && c.Stamp.Wall < rec.Stamp().Wall {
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
	now := r.cfg.Jobs.Now()
	next := int64(r.cfg.Ping) // the time until the next check
	for _, id := range slices.Sorted(maps.Keys(r.waiting)) {
		incarnation, failsAt := r.cfg.Tracker.LiveIncarnation(id, now)
		switch {
		case incarnation == 0 || !r.isCurrent(id):
			r.perform(id)
		case r.cfg.Tracker.IsAlive(id) && now.Mono-r.waiting[id].at >= removalPings*int64(r.cfg.Ping):
			delete(r.waiting, id)
		default:
			next = min(next, failsAt-now.Mono)
		}
	}

	if len(r.waiting) > 0 {
		r.timer = r.cfg.Jobs.After(time.Duration(next), r.check)
	}
}

// Finish performs the remaining removals when the node stops, so that a tool that removes a crashed member need not
// wait for its failure. The nodes that receive the tombstones give each member time to rewrite its descriptor; see
// [Delays].
func (r *Removals) Finish() {
	for _, id := range slices.Sorted(maps.Keys(r.waiting)) {
		r.perform(id)
	}
}

// isCurrent reports whether the member still has the descriptor that the application deleted.
func (r *Removals) isCurrent(id uint64) bool {
	rec := r.cfg.Tracker.record(syskeys.Descriptor(id))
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
