package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
)

// forgetPings is how often a node looks for origins to forget, in ping periods.
const gcPings = 60

// forgetter frees what this node knows of origins that have ended: lives of nodes all of whose infos are
// replaced, or expired and forgotten. A node forgets one by itself, since peers that still know the origin
// do not miss it: see store.Counts.
//
// Releases before this rule show the marks of all origins for ever. As long as a member runs one, nobody
// forgets an origin.
type originGC struct {
	*env
	trees  *trees
	legacy map[uint64]bool // members of such releases
	at     int64           // Mono of the next look

	pressureAt int64 // Mono from which the node looks earlier, if there is little room
}

// described notes whether a member says in its descriptor that it forgets origins. d is nil if the node is no
// member any more.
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

// due forgets the origins that nobody has needed since the last look. If there is little room for others, it
// forgets all that nobody needs now, and then the first deletions, to free their origins.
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
		if f.pressureAt = 0; f.store.Known() > limit*3/4 { // nearly all are needed
			f.pressureAt = f.now.Mono + f.cfg.Timers.Ping/4
		}
	}
}

// forgetUnused forgets the origins that nobody needs, and has needed at the last look. With atOnce, the
// latter does not matter.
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

// inUse reports whether o is a life of this process or of a peer, or a graft or a prune of it is due later.
func (f *originGC) inUse(o *origin) bool {
	return o.own || o.graftAt != 0 ||
		slices.ContainsFunc(f.trees.delayedPrunes, func(p delayedPrune) bool { return p.o == o }) ||
		slices.ContainsFunc(f.links.all, func(l *link) bool {
			return l.Node == o.ID.Node && l.hs.inc == o.ID.Incarnation
		})
}

// forget drops o from the store, the trees and the links, with what waits to be sent about it:
// peers that know o do not miss that, and the others do not need to know it.
func (f *originGC) collect(o *origin) {
	for _, l := range f.links.all {
		l.dropQueued(o)
		l.in.dropOrigin(o)
		l.sync.dropOrigin(o)
		l.catchUp.dropOrigin(o)
	}
	f.trees.origins[o.Slot] = nil
	f.store.Drop(o.Origin)
}
