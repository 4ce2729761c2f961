package core

import (
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// runState x
type runState uint8

const (
	created        runState = iota // x
	persisting                     // x
	running                        // x
	leftPersisting                 // x
	left                           // x
)

// runEvent x
type runEvent uint8

const (
	onPersist   runEvent = iota // x
	onPersisted                 // x
	onLeave                     // x
)

// transitions x
var transitions = [...][3]runState{
	created:        {onPersist: persisting, onPersisted: running, onLeave: leftPersisting},
	persisting:     {onPersist: persisting, onPersisted: running, onLeave: leftPersisting},
	running:        {onPersist: persisting, onPersisted: running, onLeave: left},
	leftPersisting: {onPersist: leftPersisting, onPersisted: left, onLeave: leftPersisting},
	left:           {onPersist: leftPersisting, onPersisted: left, onLeave: left},
}

func (s *runState) on(e runEvent) { *s = transitions[*s][e] }

func (s runState) started() bool { return s != created }
func (s runState) maySend() bool { return s == running || s == left }
func (s runState) hasLeft() bool { return s >= leftPersisting }

// identity x
type identity struct {
	node    uint64 // x
	inc     uint64 // x
	cluster string // x
}

// persist x
func (c *Core) persist() {
	c.state.on(onPersist)
	c.out.Persist = c.inc
}

// start begins life under an incarnation newer than the one remembered.
func (c *Core) start(remembered uint64) {
	c.loadBase()
	c.restore()
	const latest = maxIncarnation - 1<<32 // for a clock that is centuries ahead: there is room for what comes after it
	c.newIncarnation(max(uint64(min(max(c.now.Wall, 1), latest)), min(remembered, maxIncarnation-2)+1))
	c.adoptSelf()
	c.catchUp.begin()
}

func (c *Core) persisted(inc uint64) {
	if inc != c.inc {
		return // the incarnation was raised meanwhile, and is being stored
	}
	c.state.on(onPersisted)
	for _, l := range c.links.all {
		c.links.wake(l)
	}
	c.overlay.Start()
}

// live sets the ID and incarnation of this node.
func (c *Core) setIdentity(node, inc uint64) {
	c.node, c.inc = node, inc
	c.store.SetSelf(node, inc)
}

// beginLife begins another life of the node, and has the driver make it durable.
func (c *Core) newIncarnation(inc uint64) {
	c.setIdentity(c.node, c.jitterIncarnation(inc))
	c.persist()
}

// adoptSelf has the node write as the origin of its ID and incarnation, and write again what it
// keeps.
func (c *Core) adoptSelf() {
	if c.node == 0 || c.inc == 0 {
		return
	}
	if inc := c.store.LatestIncarnation(c.node); inc >= c.inc && inc < maxIncarnation-1 && (c.trees.self == nil || inc != c.trees.self.ID.Incarnation) {
		c.newIncarnation(inc + 1) // the ID is new to this process, but not to its peers
	}
	c.duplicates.newOrigin()
	c.trees.self = c.trees.origin(c.node, c.inc)
	c.trees.self.hasTree, c.trees.self.own = true, true
	c.ownInfos.renew()
	c.sentinel.wake()
}

// raise takes an incarnation newer than seen, which an earlier life of this node or another process
// has used.
func (c *Core) raiseIncarnation(seen uint64) {
	if seen < c.inc || seen >= maxIncarnation-1 || c.state.hasLeft() {
		return
	}
	c.newIncarnation(seen + 1)
	c.event(Event{Kind: IncarnationRaised, Node: c.node})
	c.adoptSelf()
	for _, l := range c.links.all {
		l.out.queueReintroduction()
	}
}

// setDescriptor gives the node its ID, tells the peers, and writes the descriptor.
func (c *Core) setDescriptor(cmd *Command) Problem {
	switch {
	case c.state.hasLeft():
		return Left
	case c.node != 0 && c.node != cmd.Node:
		return NodeIDSet
	}
	if c.node == 0 {
		c.setIdentity(cmd.Node, c.inc)
		c.adoptSelf()
		if c.trees.self != nil {
			c.trees.self.Sponsor = c.overlay.Sponsor()
		}
		for _, l := range c.links.all {
			l.out.queueReintroduction()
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
	if c.state.hasLeft() {
		return Left
	}
	for _, l := range c.links.all {
		if l.exchange == nil {
			c.closeLinkAs(l, 0, Renamed)
		}
	}
	former := c.ownInfos.descriptor.Key
	c.node, c.trees.self, c.ownInfos.descriptor = 0, nil, ownInfo{}
	c.duplicates.renamed()
	c.setDescriptor(cmd)
	c.persist()
	if rec := c.store.Record(former); rec != nil {
		if _, ok := c.moves.drop(former); ok {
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
		cmd := rewriteCommand(rec)
		cmd.Restored = rec.From == FromBase
		c.store.Disown(w.Key)
		c.writeAs(w.Key, cmd, rec.State, c.now.Mono-rec.Born)
	}
}
