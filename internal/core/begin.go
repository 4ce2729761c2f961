package core

import (
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Base returns what the core holds now, for others to begin with, or for another life of the same
// node.
func (c *Core) Base() *Base {
	b := &Base{Base: c.store.Snapshot(c.now.Mono), at: c.now, clock: c.clock.newest}
	b.addMembers()
	return b
}

// begin takes up the base, if there is one. What has expired since it was made, the next step
// finds.
func (c *Core) begin() {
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
		c.sentinel.buried()
	}
}

// resume goes on with a life that the base knows everything of.
func (c *Core) resume(inc uint64) {
	c.catchUp.started, c.durable, c.caughtUp = true, true, true
	c.live(c.node, inc)
	c.begin()
	c.trees.self = c.trees.origin(c.node, inc)
	c.trees.self.own, c.idSince = true, inc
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
		l.compareAt = c.now.Mono + 4*c.cfg.Timers.Graft
	}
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
