package core

import (
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// restorePhase is how far a node has come with its stored infos.
type restorePhase uint8

const (
	nothingStored restorePhase = iota // there are none, or all are written
	restoreWaits                      // the network may have newer ones
	restoreWrites                     // the node writes what the network lacks, a part at a time
)

// restorer writes stored infos as those of the node.
type restorer struct {
	*env
	phase   restorePhase
	records []*Record // that may have to be written, in that order
	at      int64     // Mono of the next part, in the phase restoreWrites
}

// next returns when the next part is due.
func (r *restorer) next() int64 {
	if r.phase != restoreWrites || r.state.hasLeft() {
		return never // the step in which the node has caught up begins to write
	}
	return r.at
}

// begin begins to write.
func (r *restorer) begin() { r.phase, r.at = restoreWrites, r.now.Mono }

// A node that starts holds what its disk had, [Config].Stored, before it has a link. Its peers may have
// the same, or newer infos, so it tells them nothing of it until it has caught up. It stops waiting if nobody
// answers, or if all nodes have just started. It then writes the infos that nobody has replaced, as its own.

const (
	// restoredAtOnce is how many stored infos a node writes between two pauses, and restorePause is how
	// long one takes. It lets the infos come that other nodes restore.
	restoreBatch = 256
	restorePause = 2e6
)

// restore puts the infos of Config.Stored in, as the node starts. Their Node is 0, Born is a Mono of this
// life, and the node later writes them as its own in the order of the list.
func (c *Core) restore() {
	c.restorer.records, c.cfg.Stored = c.cfg.Stored, nil
	skipped := 0
	for _, rec := range c.restorer.records {
		switch {
		case c.store.KeyOf(&rec.Body) != nil:
			continue // Config.Base has it, or it is there twice
		}
		if rec.State == wire.Live && c.store.Filled() >= c.cfg.Limits.capacity() { // peers may have filled the spare room
			skipped++
			continue
		}
		rec.Taken = c.now.Mono
		if rec.State == wire.Live && rec.Expires() < c.now.Mono {
			rec.Born = c.now.Mono - rec.TTL // it ends now: what it has replaced may be on other disks
		}
		c.changed(c.store.PutStored(c.now.Mono, rec), nil)
		c.restorer.phase = restoreWaits
	}
	if skipped > 0 {
		c.event(Event{Kind: LimitHit, Node: c.node, Text: "infos"})
	}
	if c.restorer.phase == nothingStored {
		c.restorer.records = nil
	}
}

// restoreDue writes the next part of the stored infos, if the node may.
func (c *Core) restoreDue() {
	r := &c.restorer
	if r.phase == restoreWaits && c.trees.self != nil &&
		(c.catchUp.done || c.overlay.Degree() > 0 && c.catchUp.noneAhead || c.Alone()) {
		r.begin()
	}
	if c.now.Mono < r.next() {
		return
	}
	for written := 0; len(r.records) > 0 && written < restoreBatch; r.records = r.records[1:] {
		rec := r.records[0]
		k := c.current(c.store.KeyOf(&rec.Body))
		switch {
		case k == nil: // it was forgotten
			continue
		case k.Record.IsStored() && k.Record.State == wire.Expired:
			continue // perhaps only by a wrong clock; defendStored uses what is left of it
		case !k.Record.IsStored() && !store.Wins(rec, k.Record):
			continue // the network has it, or a newer one
		case c.trees.self == nil: // a node without an ID writes nothing
			continue
		case !c.cfg.Limits.allow(&rec.Body): // it was written with higher limits; readers of this node keep it
			c.event(Event{Kind: StoredTooLarge, Node: c.node, Text: rec.Key()})
			continue
		}
		if k.Record.IsStored() {
			rec = k.Record // it may have inherited something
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
