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
func (c *Core) apply(in *wire.Info, o *origin, l *link) {
	now := c.now.Mono
	if in.Key() == syskeys.ClusterID && in.State == wire.Live && !c.sameCluster(in.Value()) {
		c.event(Event{Kind: InfoRefused, Link: l.id, Node: in.Node, Refusal: wire.OtherCluster, Text: in.Key()})
		return
	}
	k := c.current(c.store.KeyOf(&in.Body))
	if k != nil && o.Wrote(k) && in.Seq == k.Record.Seq && in.Horizon <= k.Record.Horizon {
		c.clock.follow(in.Stamp)
		c.noteShorterPath(k, in, l)
		return
	}
	rec := &Record{
		Body: in.Body, Incarnation: o.ID.Incarnation, Hops: in.Hops, From: l.id,
		Born: now - min(in.Age, store.Longest), Taken: now,
	}
	if k == nil {
		c.warnIfResurrected(rec, o)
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
		c.relayInfo(in, rec, o, l)
	default:
		if passes != nil {
			c.store.DropPassing(passes) // there is room for it now
		}
		c.put(k, rec, o)
		if k == nil && in.Seq <= o.Covered && !o.Lacks(in.Seq-1) && l.exchange == nil {
			c.forwardResurrected(rec, o, l)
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
func (c *Core) forwardResurrected(rec *Record, o *origin, from *link) {
	if rec.State != wire.Live {
		return
	}
	for _, l := range c.links.all {
		if l != from && l.phase == linked && l.of(o).known >= rec.Seq {
			l.resetKnown(o, rec.Seq-1)
			c.trees.push(l, o, true)
		}
	}
}

// closer notes that a known record also came over fewer hops.
func (c *Core) noteShorterPath(k *store.Key, in *wire.Info, l *link) {
	if in.Hops >= k.Record.Hops || k.Record.From == 0 {
		return
	}
	rec := k.Reroute(in.Hops, l.id)
	if rec.State == wire.Live && !c.moves.isPending(rec.Key()) { // else readers do not have it
		c.out.Changes = append(c.out.Changes, Change{Kind: Moved, Record: rec, Redundant: true})
	}
}

// put stores a record under its key, nil if there is none yet, and handles the change.
func (c *Core) put(k *store.Key, rec *Record, o *origin) {
	c.changed(c.store.Put(k, c.now.Mono, rec, o.Origin))
}

// expiredAtOnce is how many keys expire handles before the driver takes its next messages. Where more end
// at one time, the core asks for another step at once, and frames and timers get their turn in between.
const maxExpiredPerBatch = 2048

// expire expires the infos whose time has come, and handles the changes. Some may be left. So code that
// changes a key calls current first, code that reads one uses liveInfo, and frames get their infos by bodyOf.
func (c *Core) expire() {
	for ; c.expired < maxExpiredPerBatch && c.store.FirstExpiry() <= c.now.Mono; c.expired++ {
		ch, old, ok := c.store.Expire(c.now.Mono)
		if !ok {
			return
		}
		c.changed(ch, old)
	}
}

// current returns k as it is now, nil if its time is over: expire may not have come to it yet. k may be nil.
func (c *Core) current(k *store.Key) *store.Key {
	k, ch, old := c.store.ExpireKey(c.now.Mono, k)
	c.changed(ch, old)
	return k
}

// changed handles a change of what stands under a key, where old stood before: it reports the
// change, and acts on keys that mean something to the protocol.
func (c *Core) changed(ch Change, old *Record) {
	rec := ch.Record
	switch ch.Kind {
	case store.Unchanged:
		return
	case store.Buried:
		if rec.Key() == syskeys.Sentinel {
			c.sentinel.foundDead()
		}
		if c.cfg.Buried || rec.From == FromBase && rec.Node == c.node { // a rewritten deletion is a write of this node
			c.out.Changes = append(c.out.Changes, ch)
		}
		return
	}
	delayed := c.moves.delay(&ch, old)
	c.out.Changes = append(c.out.Changes, ch)
	if !delayed {
		c.memberChanged(rec, old)
	}
	own := &c.ownInfos.descriptor
	if c.suspicions.changed(rec) && own.Key != "" {
		c.event(Event{Kind: Refuting, Node: rec.Node})
		own.at = c.now.Mono // written again, it makes the suspicion void
	}
	c.duplicates.idClaimed(rec)
	switch rec.Key() {
	case own.Key:
		c.duplicates.described(rec)
		if isOwn := rec.Node == c.node && rec.Incarnation == c.inc; !isOwn && rec.Key() != "" {
			// An earlier life wrote it, when the clock was ahead, or another node did.
			own.at = max(c.now.Mono, own.wrote+c.cfg.Timers.Ping)
			if c.duplicates.lostToPredecessor(rec) {
				own.at = c.now.Mono // peers have not heard yet where this life is
			}
		}
	case syskeys.ClusterID:
		if rec.State == wire.Live {
			c.adoptCluster(rec.Value())
		}
	case syskeys.Sentinel:
		if rec.State == wire.Live && rec.Value() == DefaultSentinel && rec.From != 0 {
			c.ownInfos.refreshNow(syskeys.Sentinel) // another node keeps it by default
		}
		c.sentinel.changed(ch.Kind, rec)
	}
}

// adoptCluster sets the cluster of a node that has none, and tells its peers that have none either.
func (c *Core) adoptCluster(id string) {
	if c.cluster == "" && id != "" {
		c.cluster = id
		c.event(Event{Kind: ClusterAdopted, Text: id})
		for _, l := range c.links.all {
			if l.Up && l.hs.cluster == "" {
				l.out.queueReintroduction()
				c.links.wake(l)
			}
		}
	}
}
