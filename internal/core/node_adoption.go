package core

import (
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file has the core's part in a store that all nodes share; see Config.SharesStore and package adoption. The driver reads the
// stores of other nodes, and the core treats their records like those of a disk that has returned.

// sharing is what catchUp knows about a shared store.
type sharing struct {
	hasAdopted bool      // InAllAdopted has arrived
	source     uint64    // see Core.Source
	anySeed    wire.Addr // the argument of InOnBroker, or the zero value
}

// AwaitsAdoption reports whether the start is waiting for the driver to pass the stores of other nodes in InAdopted, and then for
// InAllAdopted. The wait begins once the node has caught up, or has found no node to catch up from.
func (c *Core) AwaitsAdoption() bool { return c.restorer.phase == restoreAdopts && c.MayWrite() }

// Source returns the ID of a ready peer that shares a store, and whose entries this node has received before InAllAdopted. It returns
// 0 without such a peer. Any other ready peer proves nothing about the store, because it may have started empty after all nodes were lost.
func (c *Core) Source() uint64 { return c.catchUp.sharing.source }

// SharesStore reports whether the given node is a member that shares a store, and is neither suspected nor banned.
func (c *Core) SharesStore(node uint64) bool { return c.isPresent(node) && c.shares(node) }

// HasLeftLast reports whether the latest known run of a node has deleted its own descriptor.
func (c *Core) HasLeftLast(node uint64) bool {
	rec := c.store.Record(syskeys.Descriptor(node))
	return rec != nil && isDeparture(rec)
}

// shares reports whether the given node has a live descriptor with wire.CapShared.
func (e *env) shares(node uint64) bool {
	rec := e.liveInfo(syskeys.Descriptor(node))
	return rec != nil && capsOf(rec).Has(wire.CapShared)
}

// isPresent reports whether the given node has a live descriptor, and is neither suspected nor banned. No member suspects a banned
// node when it stops, because it has no links.
func (e *env) isPresent(node uint64) bool {
	rec := e.liveInfo(syskeys.Descriptor(node))
	return rec != nil && e.liveInfo(syskeys.Suspicion(node, rec.Stamp().Wall)) == nil && e.liveInfo(syskeys.Ban(node)) == nil
}

// lacksAdopted reports whether the node shares a store, and has yet to get InAllAdopted.
func (u *catchUp) lacksAdopted() bool { return u.cfg.SharesStore && !u.sharing.hasAdopted }

// noteSource is called when this node has everything that the peer of l had when it reported the given distances.
func (u *catchUp) noteSource(l *link, peer distances) {
	if u.lacksAdopted() && peer.isComplete() && u.shares(l.Node) {
		u.sharing.source = l.Node
	}
}

// announced returns the distances that the node tells its peers. A node that shares a store can catch up, and even be ready by the other
// rules, before it has published what that store holds. Until then, no peer may take its entries for all that there are.
//
// Any other node can be ready before it has republished its disk. It then reports a ready node at one hop, so that its peers neither
// become ready from it (rule U4) nor conclude that no node is ready (rule U6).
func (u *catchUp) announced() distances {
	if u.cfg.SharesStore && u.phase.isCaughtUp() && (!u.sharing.hasAdopted || u.restoring) {
		return distances{toReady: farBehind, toCaughtUp: farBehind, restoring: true}
	}
	d := u.distances()
	if u.restoring {
		d.toReady = max(d.toReady, 1)
	}
	return d
}

// isAdopting reports whether the peer of l shares a store, and has yet to publish what it finds there.
func (u *catchUp) isAdopting(l *link) bool {
	return isRestoring(l) && u.shares(l.Node)
}

// missesOnlyAnySeed reports whether the node has read the shared store, and waits for nothing but some node on its broker. That node
// could hold no write that was confirmed as stored, and that this one does not have.
func (u *catchUp) missesOnlyAnySeed() bool {
	return u.sharing.hasAdopted && len(u.missingSeeds) == 1 && u.missingSeeds[0].AsSeed() == u.sharing.anySeed
}

// allAdopted handles InAllAdopted. The node's own store comes last, because the others may have superseded its records.
func (c *Core) allAdopted() {
	c.catchUp.sharing.hasAdopted = true
	c.restorer.begin()
}

// adopt handles InAdopted.
func (c *Core) adopt(records []*Record) {
	var newest *Record // the first record of the current key
	for _, rec := range records {
		if newest == nil || newest.Key() != rec.Key() {
			newest = rec
		}
		switch {
		case !syskeys.IsReserved(rec.Key()):
			c.adoptRecord(rec, newest)
		case rec == newest || rec.Key() == syskeys.Absences:
			c.witness.adopt(rec)
		}
	}
	c.cfg.HadStore = c.cfg.HadStore || len(records) > 0
	c.extendCapacity()
}

// adoptRecord merges rec, an entry of the application. newest is the first record of its key in the input.
//
// Like restore, it ignores the limits, because the store may hold the last copy. Unlike mergeStored, it keeps all that rec says about
// older values, even if rec has expired or loses, because that store is about to be deleted.
func (c *Core) adoptRecord(rec, newest *Record) {
	k := c.dropOverdue(c.current(c.store.Key(rec.Key())), rec)
	switch {
	case k == nil && rec != newest && !store.Wins(rec, newest) && !c.yields(newest, rec):
		// The tombstone that rejects rec has been evicted as soon as it was added.
	case k == nil:
		ch := c.putStored(rec)
		ch.Redundant = false // the node's own store does not have it
		c.changed(ch, nil)
		if k = c.current(c.store.Key(rec.Key())); k != nil && c.mayRepublish(k.Record) {
			c.writeAsOwn(k, k.Record)
		}
	case c.yields(rec, k.Record):
	default:
		if store.Wins(rec, k.Record) || c.hasExpiredEarly(k.Record, rec) {
			c.writeAsOwn(k, rec)
		}
		if k = c.store.Key(rec.Key()); k != nil {
			c.changed(c.store.Absorb(k, c.now.Mono, rec))
		}
	}
}

// hasExpiredEarly reports whether stored is an expired record from a disk, and rec is the same write and has not expired. A wrong clock
// has then aged stored. A peer's copy of rec would win too.
func (c *Core) hasExpiredEarly(stored, rec *Record) bool {
	return stored.IsStored() && stored.State == wire.Expired && stored.Stamp() == rec.Stamp() &&
		rec.State == wire.Live && rec.Expires() > c.now.Mono
}

// listed handles InListed. The absences of the nodes that share the store follow its contents (rule G15): such a node is absent for
// as long as its store is an orphan.
//
// That also covers an orphan whose owner no running node has ever met, and an owner that is only cut off, and stores its entries again.
func (c *Core) listed(owners []uint64) {
	a, hasStore, isAbsent := &c.absences, map[uint64]bool{}, map[uint64]bool{}
	for _, node := range owners {
		hasStore[node] = true
	}
	for _, x := range a.open().List {
		switch {
		case !x.IsShared:
		case hasStore[x.Node] || c.isPresent(x.Node): // a member ends its absence itself
			isAbsent[x.Node] = true
		default:
			x.HasEnded = true
			a.merge(x)
		}
	}
	for _, node := range owners {
		if node != c.node && !isAbsent[node] && !c.SharesStore(node) {
			// The keys do not say which run has written last. Any run of the owner can end an absence of the lowest incarnation.
			x := wire.Absence{Node: node, Incarnation: 1, To: a.timeOf(0), IsShared: true}
			for _, y := range a.list {
				if y.Run == x.Run {
					x.To = max(x.To, y.To+1) // or it would pass for an absence that has ended
				}
			}
			a.merge(x)
			c.store.NoteDeparture(c.now.Mono)
		}
	}
}

// adopt takes over what another node knew of the absent members. rec is its stored list, or a descriptor.
//
// A member that was running when that node stopped may have gone missing while no node was watching. If it shares the store, Core.listed
// accounts for it.
func (w *witness) adopt(rec *Record) {
	if rec.Key() == syskeys.Absences {
		if stored := decodeStoredAbsences(rec.Value()); stored != nil {
			w.absences.mergeOpen(stored)
		}
		return
	}
	if descriptorOf(rec) == nil || capsOf(rec).Has(wire.CapShared) {
		return
	}
	known := w.store.Record(rec.Key())
	if (known == nil || known.Incarnation != rec.Incarnation) && !w.absences.names(wire.Run{Node: rec.Node, Incarnation: rec.Incarnation}) {
		w.missingSinceLastRun(rec)
	}
}
