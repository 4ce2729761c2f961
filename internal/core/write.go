package core

import (
	"math"

	"github.com/grapevine-go/grapevine/internal/core/store"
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
	stamped.Stamp = c.clock.stamp(old)
	c.writeAs(k, &stamped, state, 0)
}

// writeOwn writes an info that nodes write by themselves.
func (c *Core) writeOwn(k OwnInfo) {
	c.write(&Command{Key: k.Key, Value: k.Value, TTL: k.TTL}, wire.Live)
}

// writeAs writes the info or deletion of cmd with its Stamp, which has to be the newest of the key.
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
	seq := o.Covered + 1
	again := k != nil && k.LastWrite(o.Origin) > 0
	rec := &Record{
		Body:        wire.Body{Node: o.ID.Node, Seq: seq, Stamp: cmd.Stamp, TTL: ttl, Keep: keep, State: state, Again: again}.With(cmd.Key, cmd.Value),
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
	if k != nil {
		r := k.Record
		order := store.CompareStamp(cmd.Stamp, r.Stamp)
		isSame := r.State != wire.Live || state == wire.Live && r.Value() == cmd.Value
		if order < 0 || order == 0 && (isSame || r.Node > c.node) {
			return
		}
	}
	if c.clock.follow(cmd.Stamp) {
		c.event(Event{Kind: ClockAhead, Node: c.node, Text: cmd.Key})
	}
	c.writeAs(k, cmd, state, age)
}

// takeIn stores an info that came over l. If there is no room, it only forwards the info.
//
// A rule that refuses infos here has these traps:
//
//   - An info names its writer by ID only, and unsigned. The names that gossip.Admission checks are those of
//     the peer that has brought it.
//   - The frame's range covers a refused info, too, and the node passes that range on. If only some nodes
//     refuse the info, as beside earlier releases, nodes differ for good, and their digests need not show it.
//   - Writes that a frame names without their infos, its standins, do not come here: see Core.delta.
//   - Stored infos do not come here either, and the core has them without their writers: those of the disk
//     (Core.restore), and all that the node held before a long absence (Core.beginAnew).
//   - Writes of this node do not come here. Those of the application pass submit in gossip/writes.go, which
//     can return an error to the caller, and Core.writeFor. Core.writeAsOwn, Core.revive and Core.takeOver
//     write infos of others, or of a former ID. Nodes have to be able to write the keys of IsOwnKey.
func (c *Core) takeIn(in *wire.Info, o *origin, l *link) {
	now := c.now.Mono
	if in.Key() == keyClusterID && in.State == wire.Live && !c.sameCluster(in.Value()) {
		c.event(Event{Kind: InfoRefused, Link: l.id, Node: in.Node, Refusal: wire.OtherCluster, Text: in.Key()})
		return
	}
	k := c.defendStored(c.current(c.store.KeyOf(&in.Body)), in.Stamp)
	if ahead := c.clock.follow(in.Stamp); ahead && (k == nil || store.CompareStamp(in.Stamp, k.Record.Stamp) > 0) {
		c.event(Event{Kind: ClockAhead, Link: l.id, Node: in.Node, Text: in.Key()})
	}
	if k != nil && o.Wrote(k) && in.Seq == k.Record.Seq {
		c.closer(k, in, l)
		return
	}
	rec := &Record{
		Body: in.Body, Incarnation: o.ID.Incarnation, Hops: in.Hops, From: l.id,
		Born: now - min(in.Age, store.Longest), Taken: now,
	}
	switch passes := c.store.Passing(in.Key()); {
	case k == nil && rec.State == wire.Live && c.isFull(in.Key()):
		c.pass(in, rec, o, l)
	default:
		if passes != nil {
			c.store.DropPassing(passes) // there is room for it now
		}
		c.put(k, rec, o)
		if k == nil && in.Seq <= o.Covered && !o.Lacks(in.Seq-1) && l.exchange == nil {
			c.revive(rec)
		}
	}
	if o.pushedBy(l.id) {
		o.progress = now
	}
	if in.Seq > o.hopsSeq {
		o.hops, o.hopsSeq = in.Hops, in.Seq
	}
}

// revive writes an info again that this node had covered, and whose deletion it has forgotten: see
// exchangeAll. The peers of this node cover it, too, and would not get it otherwise.
func (c *Core) revive(rec *Record) {
	if rec.State != wire.Live || c.trees.self == nil || c.left || rec.Stamp.Logical == math.MaxInt32 {
		return
	}
	cmd := again(rec)
	cmd.Stamp.Logical++
	c.writeAs(c.store.KeyOf(&rec.Body), cmd, wire.Live, c.now.Mono-rec.Born)
}

// again returns the command that writes the info of rec once more, as one of this node.
func again(rec *Record) *Command {
	return &Command{Key: rec.Key(), Value: rec.Value(), TTL: rec.TTL, Stamp: rec.Stamp, Restored: true}
}

// closer notes that a known record also came over fewer hops.
func (c *Core) closer(k *store.Key, in *wire.Info, l *link) {
	if in.Hops >= k.Record.Hops || k.Record.From == 0 {
		return
	}
	rec := k.Reroute(in.Hops, l.id)
	if rec.State == wire.Live && !c.newcomers.isPending(rec.Key()) { // else readers do not have it
		c.out.Changes = append(c.out.Changes, Change{Kind: Moved, Record: rec})
	}
}

// pass holds an info for which there is no room until the peers have it: see passing.go.
func (c *Core) pass(in *wire.Info, rec *Record, o *origin, l *link) {
	if in.Seq > o.Covered { // else it has come again, since there was room for others
		c.event(Event{Kind: InfoRefused, Link: l.id, Node: in.Node, Refusal: wire.Busy, Text: in.Key()})
	}
	p := &c.passage
	if k, isNew := c.store.PutPassing(rec, o.Origin); isNew {
		p.infos = append(p.infos, passing{k, c.now.Mono})
		p.passed++
	}
}

// defendStored prepares the key of a stored record, if it is one, for another origin that has written it at
// stamp. If the stored record is newer, the node writes it as its own. It forgets the record if it cannot:
// without an ID, or if peers would refuse it.
func (c *Core) defendStored(k *store.Key, stamp wire.Stamp) *store.Key {
	switch {
	case k == nil || !k.Record.IsStored() || store.CompareStamp(stamp, k.Record.Stamp) >= 0:
		return k
	case c.trees.self == nil, !c.cfg.Limits.hold(&k.Record.Body):
		c.store.DropStored(k)
		return nil
	}
	c.writeAsOwn(k, k.Record)
	return k
}

// writeAsOwn writes the stored record rec of a key as an info of this node, with the stamp and the age that
// it has. What is left of an expired one keeps older infos out, as a deletion does.
func (c *Core) writeAsOwn(k *store.Key, rec *Record) {
	cmd := again(rec)
	if rec.State == wire.Live {
		c.writeAs(k, cmd, wire.Live, c.now.Mono-rec.Born)
		return
	}
	cmd.TTL = max(1, k.ForgetAt()-c.now.Mono)
	c.writeAs(k, cmd, wire.Tombstone, max(0, c.cfg.Timers.TombstoneTTL-cmd.TTL)) // as old as it is
}
