package core

import (
	"iter"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// Deletions returns how many keys of deleted and expired infos the node remembers.
func (c *Core) Deletions() int { return c.store.Buried() }

// Tombstones returns how many of these count as deletions, and not as merely expired.
func (c *Core) Tombstones() int { return c.store.Deletions() }

// Graves iterates over the records of deleted and expired infos. It may yield a record twice.
func (c *Core) Graves() iter.Seq[*Record] { return c.store.Graves() }

// Collected returns the wall time of the newest deletion that the node has forgotten, or 0.
func (c *Core) Collected() int64 { return c.store.Collected }

// NewestStamp returns the wall time of the hybrid clock, which the stamp of the next write must exceed, and
// what the node adds to its wall clock for stamps.
func (c *Core) NewestStamp() (newest, correction int64) {
	return c.clock.newest.Wall, c.clock.correction
}

// LinkInfo describes a link to the application.
type LinkInfo struct {
	Link        LinkID
	Node        uint64
	Incarnation uint64
	Addr        wire.Addr // what the peer advertises
	Dialed      bool
	Reason      wire.Reason
	Admitted    bool
	Caller      bool  // no link, but a place held by unary exchanges; Link is 0
	RoundTrip   int64 // ns, the shortest measured; 0: none was
}

// Links lists the links in order of LinkID, those that are not up included, and behind them the
// callers, which take part by unary exchanges. The slice is the caller's.
func (c *Core) Links() []LinkInfo {
	infos := make([]LinkInfo, 0, len(c.links.all))
	for _, l := range c.links.all {
		if l.exchange != nil {
			continue
		}
		infos = append(infos, LinkInfo{
			Link: l.id, Node: l.Node, Incarnation: l.hs.inc, Addr: l.Addr,
			Dialed: l.IsDialed, Reason: l.Reason, Admitted: l.Up, RoundTrip: 2 * l.Latency,
		})
	}
	for _, k := range c.overlay.Callers() {
		infos = append(infos, LinkInfo{Node: k.Node, Incarnation: k.Incarnation, Addr: k.Addr, Admitted: true, Caller: true})
	}
	return infos
}

// Grafts returns how many requests for announced infos the node has sent.
func (c *Core) Grafts() uint64 { return c.trees.graftsSent }

// CaughtUp reports whether the node holds what its network held when it joined. Once true, it
// stays true.
func (c *Core) CaughtUp() bool { return c.catchUp.done }

// Alone reports whether nobody answers this node: it has no link, and has tried each address that the
// resolvers name twice, or has looked for others for five seconds.
func (c *Core) Alone() bool {
	u := &c.catchUp
	if !u.state.started() || c.overlay.Degree() > 0 {
		return false
	}
	return c.now.Mono-u.began >= bootstrapTimeout || !c.overlay.HasResolvers() || u.others == NoOthers || u.others == AllOthers && c.overlay.AreSeedsMute()
}

// Restored reports whether everything that was stored is written, or has turned out to be replaced. A node
// without an ID writes nothing, and so has nothing to wait for.
func (c *Core) Restored() bool {
	return c.restorer.phase == nothingStored || c.trees.self == nil || c.state.hasLeft()
}

// This file shows the state of a core to tests and simulations. Drivers do not need it.

// OriginInfo is what a node knows of one origin: one life of a node.
type OriginInfo struct {
	Node, Incarnation uint64
	Covered           uint64 // every write up to this one is held or covered
	Parent            LinkID // link that its writes come over; 0: none
	Second            LinkID // the other one, where there are to be two
}

// Origins calls yield for each origin that is known, in the order in which they became so, until it
// returns false.
func (c *Core) Origins(yield func(OriginInfo) bool) {
	for i := range c.store.Indexes() {
		o := c.store.At(i)
		if o.ID.Node == 0 {
			continue // it was dropped
		}
		info := OriginInfo{Node: o.ID.Node, Incarnation: o.ID.Incarnation, Covered: o.Covered}
		if c.store.Copied(i) != nil {
			info.Parent, info.Second = c.trees.of(o).parent, c.trees.of(o).secondParent
		}
		if !yield(info) {
			return
		}
	}
}

// Digest returns what the node tells of its marks.
func (c *Core) Digest() uint64 { return c.store.Digest() }

// Record returns what stands under key, expired records and tombstones included; nil: nothing.
func (c *Core) Record(key string) *Record {
	return c.store.Record(key)
}

// Records calls yield for what stands under each key, expired records and tombstones included, in no
// order, until it returns false.
func (c *Core) Records(yield func(*Record) bool) {
	for k := range c.store.Keys() {
		if !yield(c.store.Record(k.Name())) {
			return
		}
	}
}

// Incarnation returns the incarnation the core writes under, 0 before InStart.
func (c *Core) Incarnation() uint64 { return c.inc }

// Backlog returns the length of the longest queue of origins that wait for the link: there are no
// others.
func (c *Core) Backlog(id LinkID) int {
	l := c.links.find(id)
	if l == nil {
		return 0
	}
	return max(len(l.out.pushes), len(l.out.adverts), len(l.out.prunes), len(l.out.grafts))
}
