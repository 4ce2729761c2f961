package core

import (
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// restorePhase is the progress of republishing the entries loaded from disk. A node that loaded any goes from
// restoreWaits to restoreWrites to nothingStored.
type restorePhase uint8

const (
	nothingStored restorePhase = iota // nothing was loaded, or everything has been republished
	restoreWaits                      // waiting to catch up, because peers may have newer entries
	restoreWrites                     // republishing, in batches, the entries that the cluster is missing
)

// restorer republishes the entries that the node loaded from disk, [Config].Stored.
//
// Local readers see these entries from the start. Peers may hold the same or newer ones, so the node sends nothing
// about them until it has caught up, or until it is clear that there is no node to catch up from. It then writes,
// as its own, each entry that has not been superseded.
type restorer struct {
	*env
	phase   restorePhase
	records []*Record // the records still to be considered, in order
	at      int64     // monotonic time of the next batch, in phase restoreWrites
}

// next returns when the next batch is due.
func (r *restorer) next() int64 {
	if r.phase != restoreWrites || r.state.hasLeft() {
		return never // restoreDue writes the first batch in the step that ends the wait
	}
	return r.at
}

// begin starts republishing.
func (r *restorer) begin() { r.phase, r.at = restoreWrites, r.now.Mono }

const (
	// A node republishes restoreBatch entries and then pauses for restorePause nanoseconds. The pause lets it
	// receive the entries that other nodes are republishing, so that it can skip them.
	restoreBatch = 256
	restorePause = 2e6
)

// restore loads Config.Stored into the store at startup. The records must have a zero Node, and a Born time on the
// current monotonic clock. They are later republished in the order of the slice.
func (c *Core) restore() {
	c.restorer.records, c.cfg.Stored = c.cfg.Stored, nil
	skipped := 0
	for i, rec := range c.restorer.records {
		if c.store.Key(rec.Key()) != nil {
			continue // the key is in Config.Base, or appears twice
		}
		// Skip entries that do not fit. The capacity includes Limits.Spare, because entries from peers may have
		// filled that space before the restart.
		if rec.State == wire.Live && c.store.Filled() >= c.cfg.Limits.capacity() {
			skipped++
			continue
		}
		rec.Taken = c.now.Mono
		if rec.State == wire.Live && rec.Expires() < c.now.Mono {
			// The entry expired while the node was down. Treat it as expiring now, so that its record is kept long
			// enough to override older values that other nodes load from disk.
			rec.Born = c.now.Mono - rec.TTL()
		}
		ch := c.store.PutStored(c.now.Mono, rec)
		c.restorer.records[i] = ch.Record // differs from rec if the entry has expired
		c.changed(ch, nil)
		c.restorer.phase = restoreWaits
	}
	if skipped > 0 {
		c.event(Event{Kind: LimitHit, Node: c.node, Text: "infos"})
	}
	if c.restorer.phase == nothingStored {
		c.restorer.records = nil
	}
}

// restoreDue republishes the next batch of persisted entries, once the node has caught up or has no node to catch
// up from.
func (c *Core) restoreDue() {
	r := &c.restorer
	if r.phase == restoreWaits && c.trees.self != nil &&
		(c.catchUp.done || c.overlay.HasPeers() && c.catchUp.noneAhead || c.Alone()) {
		r.begin()
	}
	if c.now.Mono < r.next() {
		return
	}
	for written := 0; len(r.records) > 0 && written < restoreBatch; r.records = r.records[1:] {
		rec := r.records[0]
		r.records[0] = nil // or the node would hold every entry twice until the last one is republished
		k := c.current(c.store.Key(rec.Key()))
		switch {
		case k == nil: // the record has been garbage-collected
			continue
		case k.Record.IsStored() && k.Record.State == wire.Expired:
			// Skip it, because it may only appear expired on account of a wrong clock. Core.defendStored publishes
			// it if it later conflicts with another write.
			continue
		case !k.Record.IsStored() && !store.Wins(rec, k.Record):
			continue // the cluster already has this entry or a newer one
		case c.trees.self == nil: // a node without an ID cannot write
			continue
		// The entry exceeds the current size limits, so it is not published and only local readers see it.
		case !c.cfg.Limits.allow(rec):
			c.event(Event{Kind: StoredTooLarge, Node: c.node, Text: rec.Key()})
			continue
		}
		if k.Record.IsStored() {
			// Use the store's copy, because a conflict with another write may have raised its Horizon field.
			rec = k.Record
		}
		c.writeAsOwn(k, rec)
		written++
	}
	r.at = c.now.Mono + restorePause
	if len(r.records) == 0 {
		r.phase, r.records = nothingStored, nil
		c.catchUp.checkSoon()
	}
}
