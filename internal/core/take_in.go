package core

import (
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// takeIn stores an info that came over l. If there is no room, it only forwards the info.
//
// A rule that refuses infos here has these traps:
//
//   - An info names its writer by ID only, and unsigned. The names that gossip.Admission checks are those of
//     the peer that has brought it.
//   - The frame's range covers a refused info, too, and the node passes that range on. If only some nodes
//     refuse the info, as beside earlier releases, nodes differ for good, and their digests need not show it.
//   - Writes that a frame names without their infos, its standins, do not come here: see Core.delta.
//   - Stored infos do not come here either, and the core has them without their writers: see Core.restore.
//   - Writes of this node do not come here. Those of the application pass submit in gossip/writes.go, which
//     can return an error to the caller, and Core.writeFor. Core.writeAsOwn, Core.defendDeletion and Core.takeOver
//     write infos of others, or of a former ID. Nodes have to be able to write the keys of syskeys.IsReserved.
func (c *Core) takeIn(in *wire.Info, o *origin, l *link) {
	now := c.now.Mono
	if in.Key() == syskeys.ClusterID && in.State == wire.Live && !c.sameCluster(in.Value()) {
		c.event(Event{Kind: InfoRefused, Link: l.id, Node: in.Node, Refusal: wire.OtherCluster, Text: in.Key()})
		return
	}
	k := c.current(c.store.KeyOf(&in.Body))
	if k != nil && o.Wrote(k) && in.Seq == k.Record.Seq && in.Horizon <= k.Record.Horizon {
		c.clock.follow(in.Stamp)
		c.closer(k, in, l)
		return
	}
	rec := &Record{
		Body: in.Body, Incarnation: o.ID.Incarnation, Hops: in.Hops, From: l.id,
		Born: now - min(in.Age, store.Longest), Taken: now,
	}
	if k == nil {
		c.noteLate(rec, o)
	} else if rec.State == wire.Live && k.Record.State != wire.Live && !store.Wins(rec, k.Record) {
		c.defendDeletion(k, rec, o, l)
		k = c.store.KeyOf(&in.Body) // the budget may have evicted it
	}
	k = c.defendStored(k, rec)
	if ahead := c.clock.follow(in.Stamp); ahead && (k == nil || store.CompareStamp(in.Stamp, k.Record.Stamp) > 0) {
		c.event(Event{Kind: ClockAhead, Link: l.id, Node: in.Node, Text: in.Key()})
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
			c.revive(rec, o, l)
		}
		if k != nil && k.Record.Amended {
			c.defendValue(k, rec)
		}
	}
	if o.pushedBy(l.id) {
		o.progress = now
	}
	if in.Seq > o.hopsSeq {
		o.hops, o.hopsSeq = in.Hops, in.Seq
	}
}

// revive forwards an info of o that came over from, although this node had covered it: the node has collected
// the deletion (see exchangeAll). Its other peers cover the info too, so no tree would bring it to them.
func (c *Core) revive(rec *Record, o *origin, from *link) {
	if rec.State != wire.Live {
		return
	}
	for _, l := range c.links.all {
		if l != from && l.phase == linked && l.of(o).known >= rec.Seq {
			l.coversOnly(o, rec.Seq-1)
			c.trees.push(l, o, true)
		}
	}
}

// closer notes that a known record also came over fewer hops.
func (c *Core) closer(k *store.Key, in *wire.Info, l *link) {
	if in.Hops >= k.Record.Hops || k.Record.From == 0 {
		return
	}
	rec := k.Reroute(in.Hops, l.id)
	if rec.State == wire.Live && !c.newcomers.isPending(rec.Key()) { // else readers do not have it
		c.out.Changes = append(c.out.Changes, Change{Kind: Moved, Record: rec, Redundant: true})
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
