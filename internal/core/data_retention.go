package core

import (
	"math"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file tells the operator when deletions hold for less than the retention period, or soon will.

// TombstoneUse describes how the tombstones of a node fit their budget.
type TombstoneUse struct {
	// Prefix is the prefix of the keys whose tombstones are evicted next; see store.Busiest. It is "" unless the
	// tombstones are close to their budget, and Oldest is then 0.
	Prefix string
	Oldest int64 // age of the oldest tombstone with Prefix, in nanoseconds

	// EvictedTo is the monotonic time at which the newest evicted deletion of an application's key was made, or
	// math.MinInt64. A node whose budget is full assumes that its peers, or its previous run, have evicted all older ones.
	EvictedTo int64

	WithdrawalsEvicted   uint64 // number of evicted tombstones of announced entries
	WithdrawalsEvictedTo int64  // monotonic time at which the newest of them was written, or math.MinInt64
}

// TombstoneUse returns the node's use of its tombstone budget. It is cheap enough to call after every step.
func (c *Core) TombstoneUse() TombstoneUse {
	u := TombstoneUse{EvictedTo: min(c.store.EvictedTo, c.now.Mono),
		WithdrawalsEvicted: c.store.WithdrawalsEvicted, WithdrawalsEvictedTo: c.store.WithdrawalsEvictedTo}
	if b := &c.gc.busiest; b.Oldest != nil {
		ended := b.Oldest.Ended(c.now.Mono)
		u.Prefix, u.Oldest = b.Prefix, c.now.Mono-ended
		if load, _ := c.store.Load(); load >= fullLoad && u.EvictedTo == math.MinInt64 && !syskeys.IsReserved(b.Oldest.Key()) {
			u.EvictedTo = ended
		}
	}
	return u
}

// checkLoad updates f.busiest, and reports a DeletionsCrowded event when the tombstones approach their budget. They must
// fall well below that level before the event is repeated.
func (f *originGC) checkLoad() {
	wasCrowded := f.busiest.Prefix != ""
	_, load := f.store.Load()
	if load < crowdedLoad && (!wasCrowded || load < relievedLoad) {
		f.busiest = store.Busiest{}
		return
	}
	if b, ok := f.store.Busiest(); ok {
		f.busiest = b
		if !wasCrowded {
			f.event(Event{Kind: DeletionsCrowded, Node: f.node})
		}
	}
}

// warnIfResurrected reports a RetentionExceeded event if a live entry for an unknown key is older than a tombstone
// that this node has garbage-collected. Its sender was disconnected for longer than tombstones are retained, so the
// key may have been deleted in the meantime.
func (c *Core) warnIfResurrected(rec *Record, o *origin) {
	t := &c.cfg.Timers
	// The age of the entry must confirm its timestamp, which may come from a clock that is behind.
	isOld := c.now.Mono-rec.Born > t.TombstoneTTL || rec.Born < c.store.EvictedTo && !c.isRecent(rec.Born)
	if !isOld || rec.State != wire.Live || c.now.Mono < c.warnAt || syskeys.IsReserved(rec.Key()) {
		return
	}
	collected := c.store.CollectedFor(rec.Key())
	isImport := rec.IgnoresDeletionsTo() > collected-t.TombstoneTTL
	isJoining := !c.catchUp.phase.isCaughtUp() || c.now.Mono-c.catchUp.began < bootstrapTimeout || o.HasMissingAfter(0)
	if rec.Stamp().Wall < collected && !isImport && !isJoining {
		c.warnAt = c.now.Mono + t.TombstoneTTL/24
		c.event(Event{Kind: RetentionExceeded, Node: rec.Node, Text: rec.Key()})
	}
}
