package core

import "github.com/grapevine-go/grapevine/internal/core/store"

// This file lets a history cause in one step what would otherwise take many writes.

// SetFull makes the node refuse new keys of the application, or ends that.
func (c *Core) SetFull(isFull bool) {
	c.cfg.Limits.Infos, c.cfg.Limits.Spare = 1<<20, 0
	if isFull {
		const spare = 100 // the room for reserved keys is proportional to it
		c.cfg.Limits.Infos, c.cfg.Limits.Spare = c.store.Filled()-spare, spare
	}
}

// EvictWithdrawals evicts all withdrawals, as a rush of further ones would.
func (c *Core) EvictWithdrawals() {
	s := c.store
	budget, isUnsent := s.Budget, s.IsUnsent
	s.Budget.Withdrawn = -1
	s.IsUnsent = func(*store.Record) bool { return false }
	s.TrimDeletions()
	s.Flush()
	s.Budget, s.IsUnsent = budget, isUnsent
}

// SetExpiredBudget sets the limit on expired records. With -1, the node evicts each as soon as it expires.
func (c *Core) SetExpiredBudget(n int) { c.store.Budget.Lapsed = n }

// ResendAll exchanges all records with every peer, as if another key had made the hashes of each origin differ (rule G8).
func (c *Core) ResendAll() {
	for _, l := range c.links.all {
		for o := range c.trees.allOrigins() {
			if l.phase == linked && c.store.Holds(o.Index) && c.withheld.isComplete() {
				c.sync.exchangeAll(l, o)
			}
		}
	}
}

// HasMarker reports whether the node has only a marker for the newest record of key (rule M1).
func (c *Core) HasMarker(key string) bool { return c.withheld.markers[key] != nil }
