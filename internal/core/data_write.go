package core

import (
	"cmp"
	"math"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// lastStamp is the highest stamp: nothing can replace an info that has it.
var lastStamp = wire.Stamp{Wall: math.MaxInt64, Logical: math.MaxInt32}

// write stores the info or deletion of cmd, which replaces what stands there, and publishes it.
func (c *Core) write(cmd *Command, state wire.State) {
	k := c.current(c.store.Key(cmd.Key))
	var old *Record
	if k != nil {
		old = k.Record
	}
	stamped := *cmd
	switch at := (wire.Stamp{Wall: cmd.At}); {
	case cmd.At == 0:
		stamped.Stamp = c.clock.stamp(old)
	case old == nil || store.CompareStamp(at, old.Stamp) > 0:
		stamped.Stamp = at
		c.clock.follow(at)
	case old.From != 0 && old.From != FromBase && !syskeys.IsReserved(cmd.Key) &&
		(old.State == wire.Live || old.Stamp.Wall <= c.clock.newest.Wall):
		return // a newer write of a peer has arrived since the call
	default: // old was there before the call, and the driver did not know it: the write must still replace it
		stamped.Stamp = c.clock.stamp(old)
	}
	if state == wire.Tombstone && stamped.Stamp.Wall-c.clock.wall() > c.cfg.Timers.MaxSkew {
		stamped.horizon = max(c.clock.wall(), 1) // the stamp does not tell when the deletion was made
	}
	c.writeAs(k, &stamped, state, 0)
}

// writeOwn writes an info that nodes write by themselves.
func (c *Core) writeOwn(k OwnInfo) {
	c.write(&Command{Key: k.Key, Value: k.Value, TTL: k.TTL}, wire.Live)
}

// writeAs writes the info or deletion of cmd with its Stamp, which has to win: see store.Wins.
// age is the age of the write. k is nil if there is nothing under the key. Body.Keep says how long the info
// that the write replaces may live elsewhere: earlier releases remember the key until then.
func (c *Core) writeAs(k *store.Key, cmd *Command, state wire.State, age int64) {
	o, born, ttl := c.trees.self, c.now.Mono-age, cmd.TTL
	keep := int64(0) // from born on
	if k != nil {
		if until := max(k.ShutOutUntil, k.Record.Expires()); until == never {
			keep = never
		} else {
			keep = max(0, until-born)
		}
	}
	if state == wire.Tombstone { // earlier releases forget a tombstone when its ttl ends
		if ttl == 0 {
			ttl = c.cfg.Timers.TombstoneTTL
		}
		ttl, keep = max(keep, ttl), 0
		if ttl == never {
			ttl = 0
		}
	} else {
		if ttl == 0 || keep <= max(ttl, c.cfg.Timers.TombstoneTTL) {
			keep = 0 // its lifetime, or the time that each expired record stays, is long enough
		}
		keep = max(keep, age) // so receivers know how old the info was when it was written
	}
	horizon := cmd.horizon
	if state == wire.Tombstone && k != nil && k.Record.State != wire.Tombstone &&
		k.Record.Horizon >= cmp.Or(horizon, cmd.Stamp.Wall) {
		horizon = store.After(k.Record.Horizon, 1) // a deletion applies to the value it has seen, whatever the clocks say
	}
	seq := o.Covered + 1
	again := k != nil && k.LastWrite(o.Origin) > 0
	rec := &Record{
		Body:        wire.Body{Node: o.ID.Node, Seq: seq, Stamp: cmd.Stamp, TTL: ttl, Keep: keep, Horizon: horizon, State: state, Again: again}.With(cmd.Key, cmd.Value),
		Incarnation: c.inc, Born: born, Taken: c.now.Mono,
	}
	if cmd.Restored {
		rec.From = FromBase
	}
	c.put(k, rec, o)
	c.trees.claim(o, o.Covered, seq)
	c.store.Tidy()
	c.trees.published(o)
}

// writeVersion is write for a command with a stamp of the application. It writes nothing if the info
// loses to what stands there, or is the same.
func (c *Core) writeVersion(k *store.Key, cmd *Command, state wire.State) {
	age := cmd.Age
	switch {
	case state == wire.Tombstone:
		age = 0 // it keeps older infos out from now on
	case age == 0:
		age = max(0, c.clock.wall()-cmd.Stamp.Wall)
	}
	versioned := *cmd
	if state == wire.Tombstone {
		versioned.horizon = max(c.clock.wall(), 1)
	} else if horizon := c.clock.wall() - c.cfg.Timers.TombstoneTTL; horizon >= cmd.Stamp.Wall {
		versioned.horizon = horizon
	}
	if k != nil {
		r := k.Record
		order := store.CompareStamp(cmd.Stamp, r.Stamp)
		isSame := r.State != wire.Live || state == wire.Live && r.Value() == cmd.Value
		switch {
		case order <= 0 && state == wire.Live && c.isOldDeletion(r):
			versioned.horizon = max(versioned.horizon, r.EndedAt())
		case order == 0 && state == wire.Tombstone && c.isOldDeletion(r): // a value may have overridden it elsewhere
			c.store.Disown(k)
		case order < 0, order == 0 && (isSame || r.Node > c.node):
			// Nothing is sent, but r takes over what the write would have protected: a repeated import still
			// overrides an old deletion that has yet to arrive, and a deletion still holds after r expires.
			if r.State != wire.Tombstone && (order == 0 || state == wire.Tombstone) {
				body := wire.Body{Stamp: cmd.Stamp, TTL: cmd.TTL, State: state, Horizon: versioned.horizon}
				c.changed(c.store.Absorb(k, c.now.Mono, &Record{Body: body, Born: c.now.Mono - age}))
			}
			return
		}
	}
	if c.clock.follow(cmd.Stamp) {
		c.event(Event{Kind: ClockAhead, Node: c.node, Text: cmd.Key})
	}
	c.writeAs(k, &versioned, state, age)
}

// isOldDeletion reports whether rec was deleted, or expired, more than Timers.TombstoneTTL ago. Released nodes
// have collected such a record, so versioned writes take effect over it.
func (c *Core) isOldDeletion(rec *Record) bool {
	return rec.Grave == store.Aged ||
		rec.State != wire.Live && rec.EndedAt() <= c.clock.wall()-c.cfg.Timers.TombstoneTTL
}

// Anti-entropy sends a peer only the writes that it does not cover. A record that no origin stands for, or
// a deletion that a peer covers but has collected, spreads only if some node writes it again as its own.

// again returns the command that writes the info of rec once more, as one of this node.
func rewriteCommand(rec *Record) *Command {
	return &Command{Key: rec.Key(), Value: rec.Value(), TTL: rec.TTL, Stamp: rec.Stamp, horizon: rec.Horizon, Restored: true}
}

// defendDeletion handles a live info rec of the origin o, which came over l and loses to the deletion or
// expired record under k.
func (c *Core) defendDeletion(k *store.Key, rec *Record, o *origin, l *link) {
	dead := k.Record
	switch {
	case l.exchange != nil || syskeys.IsReserved(k.Name()):
	case !l.hs.retains && rec.Seq > o.Covered && c.isOldDeletion(dead):
		// A released node sets no horizon, and its new write may be an acknowledged import.
		rec.Horizon = dead.EndedAt()
		rec.Body = rec.Body.Encoded()
	case dead.IsStored() || c.trees.self == nil || c.state.hasLeft() || dead.Stamp.Logical == math.MaxInt32:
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
	if k.Record.State == wire.Live && store.CompareStamp(rec.Stamp, k.Record.Stamp) > 0 && c.trees.self != nil && !c.state.hasLeft() {
		c.store.Disown(k)
		c.writeAsOwn(k, k.Record)
	}
}

// noteLate reports a live info of an unknown key that is older than a deletion which this node has collected.
// Its sender was out of touch for longer than deletions were retained, so the key may have been deleted.
func (c *Core) warnIfResurrected(rec *Record, o *origin) {
	t, collected := &c.cfg.Timers, c.store.Collected
	if rec.Stamp.Wall >= collected || rec.State != wire.Live || c.now.Mono < c.warnAt || syskeys.IsReserved(rec.Key()) {
		return
	}
	isImport := rec.Horizon > collected-t.TombstoneTTL
	isJoining := !c.catchUp.done || c.now.Mono-c.catchUp.began < bootstrapTimeout || o.Lacks(0)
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
	case c.trees.self == nil, !c.cfg.Limits.allow(&k.Record.Body):
		c.store.DropStored(k)
		return nil
	}
	c.writeAsOwn(k, k.Record)
	return c.store.Key(k.Name()) // the budget may have evicted it
}

// writeAsOwn writes the stored record rec of a key as an info of this node, with its stamp and age. An
// expired record becomes a tombstone.
func (c *Core) writeAsOwn(k *store.Key, rec *Record) {
	cmd := rewriteCommand(rec)
	if rec.State == wire.Live {
		c.writeAs(k, cmd, wire.Live, c.now.Mono-rec.Born)
		return
	}
	if cmd.TTL = 0; rec.State == wire.Expired {
		cmd.horizon = rec.EndedAt()
	}
	c.writeAs(k, cmd, wire.Tombstone, c.now.Mono-rec.Ended(c.now.Mono))
}
