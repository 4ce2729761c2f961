package core

import (
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file keeps a dead record from disk from deleting a versioned write that the cluster has rightly accepted (rule G16).
//
// Node A deletes an ephemeral entry, and node B stores the tombstone and stops. A minute later, A has collected the tombstone, so it
// accepts a write of the key with yesterday's version. When B starts, its tombstone has not aged (rule G3), and has the later
// timestamp. Only a versioned write can meet this fate, because any other write would have a later timestamp than the tombstone.

// retentionEnd returns the wall time at which running nodes collect the record that has ended the entry rec, or never if they
// keep that record until they evict it. rec is a dead record, or a value that has expired.
func (c *Core) retentionEnd(rec *Record) int64 {
	switch {
	case rec.IsBounded():
		return store.After(rec.EndedAt(), rec.TTL())
	case rec.State == wire.Tombstone:
		return never
	}
	end := store.After(rec.EndedAt(), c.cfg.Timers.TombstoneTTL)
	if rec.HasReplacedLongerLived() {
		end = max(end, store.After(rec.Stamp().Wall, rec.Keep()))
	}
	return end
}

// isOverdue reports whether the wall clock says that running nodes have collected rec, a record from disk.
//
// The clock may be wrong, so the node keeps an overdue record. It publishes the record only to defend it; see Core.defendStored.
func (c *Core) isOverdue(rec *Record) bool {
	hasEnded := rec.State != wire.Live || rec.Expires() <= c.now.Mono
	return hasEnded && c.retentionEnd(rec) <= c.clock.wall()
}

// yields reports whether stored, a record from disk, gives way to rec although rec may have an earlier timestamp. The values that
// stored has replaced all end within its retention, so it rejects them however wrong this node's clock is. Their ends are on the clocks
// of their writers, which may have been ahead by Timers.MaxSkew.
func (c *Core) yields(stored, rec *Record) bool {
	return isVersioned(rec) && c.isOverdue(stored) && rec.EndedAt() > store.After(c.retentionEnd(stored), c.cfg.Timers.MaxSkew)
}

// dropOverdue removes k if its record is from disk and wins against rec, but yields to it. It returns k, or nil if k is nil or has
// been removed.
func (c *Core) dropOverdue(k *store.Key, rec *Record) *store.Key {
	if k == nil || !k.Record.IsStored() || store.Wins(rec, k.Record) || !c.yields(k.Record, rec) {
		return k
	}
	c.store.EvictKeys([]*store.Key{k})
	return nil
}

// isVersioned reports whether the application has supplied the timestamp of rec, or of a value that rec has replaced. A version that
// is close to the Unix epoch may have no horizon, but no clock that has been set shows such a time.
func isVersioned(rec *Record) bool { return rec.Horizon() != 0 || rec.Stamp().Wall < FirstTime }
