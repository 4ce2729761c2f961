package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
)

// gcPings is the time between garbage collection passes, in ping intervals.
const gcPings = 60

// originGC garbage-collects origins (node incarnations) that have stopped and whose writes have all been
// overwritten or have expired and been removed. Each node does this independently. No coordination is needed,
// because such an origin is not part of the digest that nodes compare; see store.Counts.
//
// Releases 1 and 2 of this library (see the CHANGELOG) include every origin in their digests forever. While any
// member runs one of those releases, no node collects origins, because the digests would then never agree.
type originGC struct {
	*env
	trees  *trees
	legacy map[uint64]bool // IDs of the members that never collect origins
	at     int64           // monotonic time of the next regular pass

	// pressureAt is the earliest monotonic time for an extra pass, which runs when the number of origins is close
	// to Limits.Origins.
	pressureAt int64
}

// described records whether a member garbage-collects origins, according to its descriptor d. d is nil if the node
// is no longer a member.
func (f *originGC) described(node uint64, d *gossippb.NodeDescriptor) {
	if node == f.node || d == nil || d.Forgets {
		delete(f.legacy, node)
	} else {
		if f.legacy == nil {
			f.legacy = map[uint64]bool{}
		}
		f.legacy[node] = true
	}
	f.store.KeepAll(len(f.legacy) > 0)
}

// due garbage-collects the origins that have been unused for two consecutive passes. If the number of origins is
// close to Limits.Origins, it collects every unused origin immediately, and then evicts the oldest tombstones to
// free the origins that wrote them.
func (f *originGC) due() {
	limit := f.cfg.Limits.Origins
	isCrowded := f.store.Known() > limit*7/8 && f.now.Mono >= f.pressureAt
	if n := f.store.Evicted; n > 0 {
		f.store.Evicted = 0
		f.event(Event{Kind: DeletionsEvicted, Node: f.node, Count: n})
	}
	if f.now.Mono < f.at && !isCrowded {
		return
	}
	f.at = f.now.Mono + gcPings*f.cfg.Timers.Ping
	f.collectUnused(isCrowded)
	if isCrowded {
		for f.store.Known() > limit*3/4 && f.store.Evict(limit/8+1) {
			f.collectUnused(true)
		}
		if f.pressureAt = 0; f.store.Known() > limit*3/4 { // most origins are in use, so do not retry in every step
			f.pressureAt = f.now.Mono + f.cfg.Timers.Ping/4
		}
	}
}

// collectUnused collects the origins that are unused now and were also unused in the previous pass. If atOnce is
// true, it ignores the previous pass.
func (f *originGC) collectUnused(atOnce bool) {
	for _, o := range f.store.Origins() {
		if !f.store.CanDrop(o) {
			continue
		}
		switch x := f.trees.of(o); {
		case f.inUse(x):
			x.unused = false
		case x.unused || atOnce:
			f.collect(x)
		default:
			x.unused = true
		}
	}
}

// inUse reports whether o is an incarnation of this process or of a linked peer, or has a graft or prune scheduled.
func (f *originGC) inUse(o *origin) bool {
	return o.own || o.graftAt != 0 || o.withheldTo != 0 ||
		slices.ContainsFunc(f.trees.delayedPrunes, func(p delayedPrune) bool { return p.o == o }) ||
		slices.ContainsFunc(f.links.all, func(l *link) bool {
			return l.Node == o.ID.Node && l.hs.inc == o.ID.Incarnation
		})
}

// collect removes o from the store, the trees and the links. Queued messages about o are discarded, because no peer
// needs to learn of an origin that has no records.
func (f *originGC) collect(o *origin) {
	for _, l := range f.links.all {
		l.dropQueued(o)
		l.in.dropOrigin(o)
		l.sync.dropOrigin(o)
		l.catchUp.dropOrigin(o)
	}
	f.trees.backlog.dropOrigin(o)
	f.trees.origins[o.Slot] = nil
	f.store.Drop(o.Origin)
}
