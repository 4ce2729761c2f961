package core

import (
	"math"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Anti-entropy sends a peer only the writes that it does not cover. A record that no origin stands for, or
// a deletion that a peer covers but has collected, spreads only if some node writes it again as its own.

// again returns the command that writes the info of rec once more, as one of this node.
func again(rec *Record) *Command {
	return &Command{Key: rec.Key(), Value: rec.Value(), TTL: rec.TTL, Stamp: rec.Stamp, horizon: rec.Horizon, Restored: true}
}

// defendDeletion handles a live info rec of the origin o, which came over l and loses to the deletion or
// expired record under k.
func (c *Core) defendDeletion(k *store.Key, rec *Record, o *origin, l *link) {
	dead := k.Record
	switch {
	case l.exchange != nil || syskeys.IsReserved(k.Name()):
	case !l.retains && rec.Seq > o.Covered && c.isOldDeletion(dead):
		// A released node sets no horizon, and its new write may be an acknowledged import.
		rec.Horizon = dead.EndedAt()
		rec.Body = rec.Body.Encoded()
	case dead.IsStored() || c.trees.self == nil || c.left || dead.Stamp.Logical == math.MaxInt32:
	case store.CompareStamp(rec.Stamp, dead.Stamp) == 0: // a copy of an info that has expired here first
	case c.isRecent(max(dead.Taken, dead.Ended(c.now.Mono))): // the peer may not have had it yet
	default:
		by := c.trees.origin(dead.Node, dead.Incarnation)
		if l.of(by).known < dead.Seq || c.isRecent(by.resentAt) {
			return // the deletion has yet to be sent, or has crossed rec
		}
		// The peer covers the deletion, so it has collected it. The new tombstone is young, or a peer that is
		// short of room would evict it before forwarding it, and it must outrank the old one everywhere.
		cmd := &Command{Key: dead.Key(), Stamp: dead.Stamp, horizon: dead.EndedAt(), Restored: true}
		cmd.Stamp.Logical++
		c.writeAs(k, cmd, wire.Tombstone, 0)
	}
}

// defendValue writes the amended record of k again if it has just overridden the deletion rec. The sender of
// rec covers the value, but has deleted it because its copy had a lower horizon.
func (c *Core) defendValue(k *store.Key, rec *Record) {
	if k.Record.State == wire.Live && store.CompareStamp(rec.Stamp, k.Record.Stamp) > 0 && c.trees.self != nil && !c.left {
		c.store.Disown(k)
		c.writeAsOwn(k, k.Record)
	}
}

// noteLate reports a live info of an unknown key that is older than a deletion which this node has collected.
// Its sender was out of touch for longer than deletions were retained, so the key may have been deleted.
func (c *Core) noteLate(rec *Record, o *origin) {
	t, collected := &c.cfg.Timers, c.store.Collected
	if rec.Stamp.Wall >= collected || rec.State != wire.Live || c.now.Mono < c.warnAt || syskeys.IsReserved(rec.Key()) {
		return
	}
	isImport := rec.Horizon > collected-t.TombstoneTTL
	isJoining := !c.caughtUp || c.now.Mono-c.catchUp.began < unmet || o.Lacks(0)
	if !isImport && !isJoining && c.now.Mono-rec.Born > t.TombstoneTTL {
		c.warnAt = c.now.Mono + t.TombstoneTTL/24
		c.event(Event{Kind: RetentionExceeded, Node: rec.Node, Text: rec.Key()})
	}
}

// defendStored prepares k, if its record is a stored one, for a write of another origin: rec, or a standin if
// rec is nil. If the stored record wins, the node writes it as its own. A node without an ID, or whose peers
// would refuse the record, cannot do so and forgets it.
func (c *Core) defendStored(k *store.Key, rec *Record) *store.Key {
	switch {
	case k == nil || !k.Record.IsStored() || rec != nil && store.Wins(rec, k.Record):
		return k
	case c.trees.self == nil, !c.cfg.Limits.hold(&k.Record.Body):
		c.store.DropStored(k)
		return nil
	}
	c.writeAsOwn(k, k.Record)
	return c.store.Key(k.Name()) // the budget may have evicted it
}

// writeAsOwn writes the stored record rec of a key as an info of this node, with its stamp and age. An
// expired record becomes a tombstone.
func (c *Core) writeAsOwn(k *store.Key, rec *Record) {
	cmd := again(rec)
	if rec.State == wire.Live {
		c.writeAs(k, cmd, wire.Live, c.now.Mono-rec.Born)
		return
	}
	if cmd.TTL = 0; rec.State == wire.Expired {
		cmd.horizon = rec.EndedAt()
	}
	c.writeAs(k, cmd, wire.Tombstone, c.now.Mono-rec.Ended(c.now.Mono))
}
