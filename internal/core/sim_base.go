package core

import (
	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Base is what cores can begin with instead of with nothing: all that one has held, or a list of
// infos. It is immutable, and any number of cores share it. A core that begins with one is as if
// its first link had told it, but that nobody has become the parent of an origin's tree; it says
// nothing of it in its Changes.
type Base struct {
	*store.Base
	at      Now           // when it was as it is
	clock   wire.Stamp    // newest one given or seen
	members *overlay.Base // all of them; the nodes that begin with it are among them
}

// NewBase returns a base of live infos with different keys. For each origin in the list, the list has
// all writes of that origin up to the highest Seq. The times of the records count from at.
func NewBase(at Now, records []Record) *Base {
	b := &Base{Base: store.NewBase(records), at: at}
	for _, rec := range records {
		if store.CompareStamp(rec.Stamp, b.clock) > 0 {
			b.clock = rec.Stamp
		}
	}
	b.addMembers()
	return b
}

// addMembers adds the members whose descriptors are in the base, and which of them are suspected.
func (b *Base) addMembers() {
	var members []overlay.Member
	for _, rec := range b.Live() {
		if d := descriptorOf(rec); d != nil {
			said := b.Record(syskeys.Suspicion(rec.Node, rec.Stamp.Wall))
			members = append(members, memberOf(rec, d, said != nil && said.State == wire.Live))
		}
	}
	b.members = overlay.NewBase(members)
}

// Members lists the nodes whose descriptors are live in the base, in the order of the ring.
func (b *Base) Members() []uint64 { return b.members.Nodes() }

// Degree returns how many links a node wants in a network of n.
func Degree(n int) int { return overlay.Degree(n) }

// Base returns what the core holds now, for others to begin with, or for another life of the same
// node.
func (c *Core) Base() *Base {
	b := &Base{Base: c.store.Snapshot(c.now.Mono), at: c.now, clock: c.clock.newest}
	b.addMembers()
	return b
}

// begin takes up the base, if there is one. What has expired since it was made, the next step
// finds.
func (c *Core) loadBase() {
	b := c.cfg.Base
	if b == nil {
		return
	}
	c.store.Begin(b.Base, c.now.Mono-b.at.Mono-max(0, c.now.Wall-b.at.Wall))
	if b.clock.Wall-c.clock.wall() <= c.cfg.Timers.MaxSkew {
		c.clock.newest = b.clock
	}
	for _, id := range b.Uncovered() {
		c.trees.origin(id.Node, id.Incarnation)
	}
	c.store.Tidy()
	if c.overlay.Begin(b.members) {
		c.trees.lastLearned = c.now.Mono
	}
	if rec := c.store.Record(syskeys.ClusterID); rec != nil && rec.State == wire.Live {
		c.adoptCluster(rec.Value())
	}
	switch rec := c.store.Record(syskeys.Sentinel); {
	case rec == nil:
	case rec.State == wire.Live:
		c.sentinel.changed(Added, rec)
	default:
		c.sentinel.foundDead()
	}
}

// resume goes on with a life that the base knows everything of.
func (c *Core) resume(inc uint64) {
	c.state.on(onPersisted)
	c.catchUp.resume()
	c.setIdentity(c.node, inc)
	c.loadBase()
	c.trees.self = c.trees.origin(c.node, inc)
	c.trees.self.own = true
	c.duplicates.resume()
	c.ownInfos.renew()
	key, own := syskeys.Descriptor(c.node), &c.ownInfos.descriptor
	if rec := c.store.Record(key); rec != nil && rec.State == wire.Live && rec.Node == c.node && rec.Incarnation == inc {
		*own = ownInfo{OwnInfo: OwnInfo{Key: key, Value: rec.Value()}, at: c.now.Mono + descriptorPeriod(c.overlay.Size()), wrote: rec.Born}
		if rec.TTL != 0 {
			own.at = rec.Born + rec.TTL/2
		}
	}
	c.overlay.Resume()
	c.overlay.Start()
	c.sentinel.wake()
}

// resumed takes in a link of a node that was resumed.
func (c *Core) resumed(id LinkID, f *wire.Frame) {
	l, h := c.addLink(id), f.Hello
	l.IsDialed, l.Reason = h.Verdict == wire.Admitted, h.Reason
	l.introduce(f)
	c.admit(l)
	c.clock.record(l, h.Wall, 0)
	if h.Digest == c.store.Digest() {
		c.sync.equal(l)
	} else {
		c.sync.compareSoon(l)
	}
}
