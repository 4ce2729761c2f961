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
			Link: l.id, Node: l.Node, Incarnation: l.inc, Addr: l.Addr,
			Dialed: l.IsDialed, Reason: l.Reason, Admitted: l.Up, RoundTrip: 2 * l.Latency,
		})
	}
	for _, k := range c.overlay.Callers() {
		infos = append(infos, LinkInfo{Node: k.Node, Incarnation: k.Incarnation, Addr: k.Addr, Admitted: true, Caller: true})
	}
	return infos
}

// Grafts returns how many requests for announced infos the node has sent.
func (c *Core) Grafts() uint64 { return c.trees.asked }

// CaughtUp reports whether the node holds what its network held when it joined. Once true, it
// stays true.
func (c *Core) CaughtUp() bool { return c.caughtUp }

// Alone reports whether nobody answers this node: it has no link, and has tried each address that the
// resolvers name twice, or has looked for others for five seconds.
func (c *Core) Alone() bool {
	u := &c.catchUp
	if !u.started || c.overlay.Degree() > 0 {
		return false
	}
	return c.now.Mono-u.began >= unmet || !c.overlay.HasResolvers() || u.others == NoOthers || u.others == AllOthers && c.overlay.AreSeedsMute()
}

// Restored reports whether everything that was stored is written, or has turned out to be replaced. A node
// without an ID writes nothing, and so has nothing to wait for.
func (c *Core) Restored() bool {
	return c.restorer.phase == nothingStored || c.trees.self == nil || c.left
}
