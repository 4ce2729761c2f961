package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// departure is how a node goes. Leave tells the network that it will not come back. Before a node
// only stops, it drains: its peers get what it holds and they lack, and say that it has arrived.
// Only then does the driver close the links, since a link that ends takes with it what is still on
// its way.
type departure struct {
	*env
	trees    *trees
	pings    *pings
	leaving  *pendingLeave // nil: no Leave waits
	draining *pendingDrain // nil: no drain waits
}

// pendingLeave is a Leave that waits for peers.
type pendingLeave struct {
	n     uint64 // the command
	peers int    // that have everything
}

// pendingDrain is a drain that waits for peers.
type pendingDrain struct {
	n uint64 // the command
}

// sent notes that all of o has been sent over l, or is being sent. The peer has to say that it has
// come if it is the last that this node writes.
func (d *departure) sent(l *link, o *origin) {
	if o != d.trees.self {
		return
	}
	if d.leaving != nil {
		l.drain.pending = l.phase == linked // it may be a new link
	}
	l.drain.pingID = 0 // whatever was asked before, this came later
}

// leave waits until all peers have what this node holds, and its last write. It reports whether
// there is no peer.
func (d *departure) leave(n uint64) (done bool) {
	d.leaving = &pendingLeave{n: n}
	if d.flushPeers() {
		return false
	}
	d.leaving = nil
	return true
}

// drain begins a drain, and reports whether there is nothing to wait for: no peer, or one that has
// just shown the same marks.
func (d *departure) drain(n uint64) (done bool) {
	digest := d.store.Digest()
	if slices.ContainsFunc(d.links.all, func(l *link) bool { return l.phase == linked && l.sync.commonDigest == digest }) {
		return true
	}
	d.draining = &pendingDrain{n: n}
	if d.flushPeers() {
		return false
	}
	d.draining = nil
	return true
}

// handOver has each origin that this node holds sent to a peer at least, and asks all peers whether they have
// what is on its way to them. It reports whether there is a peer.
func (d *departure) flushPeers() bool {
	var first *link
	for _, l := range d.links.all {
		if l.drain.pending = l.phase == linked; l.drain.pending && first == nil {
			first = l
		}
	}
	if first == nil {
		return false
	}
	for o := range d.trees.allOrigins() {
		gets := func(l *link) bool { return l.drain.pending && (l.of(o).known >= o.Covered || l.of(o).is(inPushes)) }
		if o.Covered > 0 && !slices.ContainsFunc(d.links.all, gets) {
			d.trees.push(first, o, true) // it has only been advertised
		}
	}
	for _, l := range d.links.all {
		d.askDrained(l)
	}
	return true
}

// askDrained asks the peer of a link that drains whether it has everything, once nothing is left to
// be sent.
func (d *departure) askDrained(l *link) {
	if l.drain.pending && l.drain.pingID == 0 && !l.out.hasBacklog() {
		l.drain.pingID = d.pings.ask(l)
		d.links.wake(l)
	}
}

// confirmed records that the peer of l has everything. A node that leaves then ends the link.
func (d *departure) confirmed(l *link) {
	if d.leaving != nil && l.drain.pending {
		d.leaving.peers++
		l.enter(leaving)
		l.out.queueBye(wire.Leaving)
		d.links.wake(l)
	}
	d.drained(l)
}

// drained records that the peer of l has everything, or is gone. The last such peer ends the wait.
func (d *departure) drained(l *link) {
	l.drain.pending = false
	if slices.ContainsFunc(d.links.all, func(l *link) bool { return l.drain.pending }) {
		return
	}
	if d.leaving != nil {
		d.out.Replies = append(d.out.Replies, Reply{N: d.leaving.n, Peers: d.leaving.peers})
	}
	if d.draining != nil {
		d.out.Replies = append(d.out.Replies, Reply{N: d.draining.n})
	}
	d.leaving, d.draining = nil, nil
}

// farewell is how far a node that leaves or stops has come with telling its peer.
type drainState struct {
	pending bool   // this node leaves or stops, and the peer may still lack something
	pingID  uint64 // ID of the ping that asks whether the peer has everything; 0: there still is something to send
}

// leave deletes the descriptor of this node and pushes that to each peer. It reports whether there
// is no peer to wait for.
func (c *Core) leave(n uint64) bool {
	if c.state.hasLeft() || c.trees.self == nil || c.ownInfos.descriptor.Key == "" {
		c.state.on(onLeave)
		c.overlay.Stop()
		return true
	}
	c.ownInfos.descriptor.Key = ""
	for _, l := range c.links.all {
		if l.Up {
			p := l.of(c.trees.self)
			p.choose(wire.Eager)
		}
	}
	c.write(&Command{Key: syskeys.Descriptor(c.node)}, wire.Tombstone)
	c.state.on(onLeave)
	c.overlay.Stop()
	return c.departure.leave(n)
}
