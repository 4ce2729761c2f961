package core

import (
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// identity is what this node is to others.
type identity struct {
	node      uint64 // its ID, 0: it has none yet
	inc       uint64 // its incarnation, 0 before InStart
	durable   bool   // the incarnation is stored: frames may be sent
	left      bool
	caughtUp  bool   // see catchUp; once true, it stays so
	searched  bool   // somebody waits, and the node has tried each address that its resolvers name: see catchUp
	restoring bool   // infos from its disk are still to be written, see restorer
	renames   bool   // the node takes another ID in this step, see rename
	idSince   uint64 // the incarnation that the node took when it was last apart, see duplicates
	newUntil  int64  // Mono until which the node counts as new, see duplicates
	cluster   string
}

// start begins life under an incarnation newer than the one remembered.
func (c *Core) start(remembered uint64) {
	c.catchUp.started = true
	c.begin()
	c.restore()
	const latest = maxIncarnation - 1<<32 // for a clock that is centuries ahead: there is room for what comes after it
	c.beginLife(max(uint64(min(max(c.now.Wall, 1), latest)), min(remembered, maxIncarnation-2)+1))
	c.adoptSelf()
	c.catchUp.begin()
}

func (c *Core) persisted(inc uint64) {
	if inc != c.inc {
		return // the incarnation was raised meanwhile, and is being stored
	}
	c.durable = true
	for _, l := range c.links.all {
		c.links.wake(l)
	}
	c.overlay.Start()
}

// live sets the ID and incarnation of this node.
func (c *Core) live(node, inc uint64) {
	c.node, c.inc = node, inc
	c.store.SetSelf(node, inc)
}

// beginLife begins another life of the node, and has the driver make it durable.
func (c *Core) beginLife(inc uint64) {
	c.live(c.node, c.spread(inc))
	c.durable, c.out.Persist = false, c.inc
}

// adoptSelf has the node write as the origin of its ID and incarnation, and write again what it
// keeps.
func (c *Core) adoptSelf() {
	if c.node == 0 || c.inc == 0 {
		return
	}
	if inc := c.store.LatestIncarnation(c.node); inc >= c.inc && inc < maxIncarnation-1 && (c.trees.self == nil || inc != c.trees.self.ID.Incarnation) {
		c.beginLife(inc + 1) // the ID is new to this process, but not to its peers
	}
	switch {
	case c.trees.self == nil:
		c.duplicates.begin()
	case c.duplicates.isApart():
		c.idSince = c.inc // whoever has taken the ID meanwhile keeps it
	}
	c.trees.self = c.trees.origin(c.node, c.inc)
	c.trees.self.tree, c.trees.self.own = true, true
	c.ownInfos.renew()
	c.sentinel.wake()
}

// raise takes an incarnation newer than seen, which an earlier life of this node or another process
// has used.
func (c *Core) raise(seen uint64) {
	if seen < c.inc || seen >= maxIncarnation-1 || c.left {
		return
	}
	c.beginLife(seen + 1)
	c.event(Event{Kind: IncarnationRaised, Node: c.node})
	c.adoptSelf()
	for _, l := range c.links.all {
		l.announce = true
	}
}

// setDescriptor gives the node its ID, tells the peers, and writes the descriptor.
func (c *Core) setDescriptor(cmd *Command) Problem {
	switch {
	case c.left:
		return Left
	case c.node != 0 && c.node != cmd.Node:
		return NodeIDSet
	}
	if c.node == 0 {
		c.live(cmd.Node, c.inc)
		c.adoptSelf()
		if c.trees.self != nil {
			c.trees.self.Sponsor = c.overlay.Sponsor()
		}
		for _, l := range c.links.all {
			l.announce = true
			c.links.wake(l)
		}
		c.overlay.SetSelf(c.node)
	}
	c.ownInfos.descriptor.OwnInfo, c.ownInfos.descriptor.at = OwnInfo{Key: cmd.Key, Value: cmd.Value}, c.now.Mono
	c.ownInfosDue()
	return OK
}

// rename gives the node another ID and descriptor, since another process keeps the ID that it had.
//
// Peers refuse an ID that changes on a link. So rename ends all links. The node sends nothing until
// the driver has made Outputs.Persist durable, which it does behind the new ID, and then joins anew.
func (c *Core) rename(cmd *Command) Problem {
	if c.left {
		return Left
	}
	c.renames = true
	for _, l := range c.links.all {
		if l.exchange == nil {
			c.end(l, 0)
		}
	}
	c.renames = false
	former := c.ownInfos.descriptor.Key
	c.node, c.trees.self, c.ownInfos.descriptor = 0, nil, ownInfo{}
	c.duplicates.endAt, c.duplicates.contested, c.duplicates.clockLate = 0, false, false
	c.setDescriptor(cmd)
	c.durable, c.out.Persist = false, c.inc
	if rec := c.store.Record(former); rec != nil {
		if _, ok := c.newcomers.drop(former); ok {
			c.out.Changes = append(c.out.Changes, Change{Kind: Updated, Record: rec})
		}
		c.memberChanged(rec, nil) // the former ID is that of a peer now
	}
	for o := range c.trees.allOrigins() {
		if o.own && o != c.trees.self {
			c.takeOver(o)
		}
	}
	return OK
}

// takeOver writes the infos of a former life of this process again, as those of the present one.
// They keep their age and their exact stamp: a higher one could undo a deletion of that version.
// The descriptor and the claims of the former ID are left to
// the process that keeps it.
func (c *Core) takeOver(former *origin) {
	for _, w := range slices.Clone(former.After(0)) {
		if !w.IsLast(former.Origin) || !former.Wrote(w.Key) {
			continue
		}
		rec := w.Key.Record
		if strings.HasPrefix(rec.Key(), syskeys.DescriptorPrefix) || strings.HasPrefix(rec.Key(), syskeys.ClaimPrefix) ||
			rec.State != wire.Live && rec.State != wire.Tombstone {
			continue
		}
		cmd := again(rec)
		cmd.Restored = rec.From == FromBase
		c.store.Disown(w.Key)
		c.writeAs(w.Key, cmd, rec.State, c.now.Mono-rec.Born)
	}
}
