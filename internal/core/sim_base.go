package core

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Base is an initial state for simulated nodes. It is immutable, so thousands of cores can share one copy.
//
// A core that starts from a Base behaves as if it had received the entries from its first peer, except that its
// broadcast trees have no parents yet and it reports no Changes for the entries.
type Base struct {
	*store.Base
	at       Now              // the time at which the snapshot was taken
	clock    wire.Stamp       // the highest timestamp issued or seen at that time
	members  *overlay.Base    // all members, including the nodes that start from this base
	dialOnly []dialOnlyMember // the dial-only members, which are not in members
	limits   []memberLimit    // the members' limits on bytes, lowest first
}

// NewBase returns a base that contains the given live records, whose keys must be distinct. For each origin, the
// records must include every write up to the highest sequence number. The argument "at" is the time of the
// snapshot, on the same clock as the times in the records.
func NewBase(at Now, records []*Record) *Base {
	b := &Base{Base: store.NewBase(records), at: at}
	for _, rec := range records {
		if store.CompareStamp(rec.Stamp(), b.clock) > 0 {
			b.clock = rec.Stamp()
		}
	}
	b.addMembers()
	return b
}

// addMembers derives the members, and whether each is suspected, from the entries in the base.
func (b *Base) addMembers() {
	var members []overlay.Member
	for _, rec := range b.Live() {
		if d := descriptorOf(rec); d != nil {
			said := b.Record(syskeys.Suspicion(rec.Node, rec.Stamp().Wall))
			isLost := said != nil && said.State == wire.Live
			if d.DialOnly {
				b.dialOnly = append(b.dialOnly, dialOnlyMemberOf(d, isLost))
			} else {
				members = append(members, memberOf(rec, d, isLost))
			}
			if m := limitOf(rec, d); m.bytes > 0 {
				b.limits = append(b.limits, m)
			}
		}
	}
	slices.SortStableFunc(b.limits, func(x, y memberLimit) int { return cmp.Compare(x.bytes, y.bytes) })
	b.members = overlay.NewBase(members)
}

// Members returns the IDs of the nodes with a live descriptor in the base, in ring order. It omits dial-only nodes.
func (b *Base) Members() []uint64 { return b.members.Nodes() }

// Degree returns the target number of links per node in a cluster of n nodes.
func Degree(n int) int { return overlay.Degree(n) }

// Base returns a snapshot of the core's entries, from which other cores or a later incarnation of this node can
// start.
func (c *Core) Base() *Base {
	b := &Base{Base: c.store.Snapshot(c.now.Mono), at: c.now, clock: c.clock.newest}
	b.addMembers()
	return b
}

// loadBase initializes the core from Config.Base, if that is set. Entries that have expired since the snapshot are
// removed by the next call of Core.expire.
func (c *Core) loadBase() {
	b := c.cfg.Base
	if b == nil {
		return
	}
	c.store.Begin(b.Base, c.now.Mono-b.at.Mono-max(0, c.now.Wall-b.at.Wall))
	if b.clock.Wall-c.clock.wall() <= c.cfg.Timers.MaxSkew {
		c.clock.newest = b.clock
	}
	for _, id := range b.OutOfOrder() {
		c.trees.origin(id.Node, id.Incarnation)
	}
	c.store.Flush()
	if c.overlay.Begin(b.members) {
		c.trees.lastLearned = c.now.Mono
	}
	for _, m := range b.dialOnly {
		if m.node != c.node {
			c.dialOnly.set(m)
		}
	}
	c.dialOnly.checkSoon()
	for _, m := range b.limits {
		if m.bytes >= c.cfg.Limits.Bytes {
			break
		}
		c.bytes.described(m.descriptor.Node, m, true)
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

// resume handles InResume. The node continues as incarnation inc, whose writes are all in the base, as if it had
// been running and caught up all along.
func (c *Core) resume(inc uint64) {
	c.state.on(onPersisted)
	c.catchUp.phase.on(onNoneUnheard)
	c.setIdentity(c.node, inc)
	c.firstRun = wire.Run{Node: c.node, Incarnation: inc}
	c.loadBase()
	c.trees.self = c.trees.origin(c.node, inc)
	c.trees.self.own = true
	c.duplicates.resume()
	c.ownInfos.renew()
	key, own := syskeys.Descriptor(c.node), &c.ownInfos.descriptor
	if rec := c.store.Record(key); rec != nil && rec.State == wire.Live && rec.Node == c.node && rec.Incarnation == inc {
		*own = ownInfo{Key: key, Value: rec.Value(), at: c.now.Mono + descriptorPeriod(c.clusterSize()), wrote: rec.Born}
		if rec.TTL() != 0 {
			own.at = rec.Born + rec.TTL()/2
		}
	}
	c.overlay.Resume()
	c.overlay.Start()
	c.sentinel.wake()
}

// resumed handles InLinked, which gives a resumed node an established link without a handshake.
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
