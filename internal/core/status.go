package core

import "github.com/grapevine-go/grapevine/internal/wire"

// Deletions returns how many keys of deleted and expired infos the node remembers.
func (c *Core) Deletions() int { return c.store.Buried() }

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

// CaughtUp reports whether the node holds what its network held when it joined. That stays so until
// the node begins anew after a long absence. Status.CaughtUp of package gossip stays true then.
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

// HasCompared reports whether the node has compared all that was stored with what the network has, or has
// found that there is none. Until then, the disk has to keep what it says of the uptime of the network.
func (c *Core) HasCompared() bool { return c.restorer.phase == nothingStored }

// Restored reports whether everything that was stored is written, or has turned out to be replaced. A node
// without an ID writes nothing, and so has nothing to wait for.
func (c *Core) Restored() bool {
	return c.HasCompared() || c.trees.self == nil || c.left
}
