package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// departure implements graceful shutdown. A node either leaves, which tells the cluster that it will not return, or
// drains before it stops. In both cases it pushes the writes that its peers are missing and waits until they
// confirm receipt. Only then does the driver close the links, because closing a link discards any data still in
// flight.
type departure struct {
	*env
	trees    *trees
	pings    *pings
	leaving  *pendingDeparture // nil unless an OpLeave is in progress
	draining *pendingDeparture // nil unless an OpDrain is in progress
}

// pendingDeparture is an OpLeave or OpDrain command that is waiting for peers to confirm.
type pendingDeparture struct {
	n     uint64 // the N of the command
	peers int    // for OpLeave, the number of peers that have confirmed
}

// sent is called when all writes of o have been written to frames for l. If o is this node, the method discards any
// outstanding request for confirmation. That request predates these writes, so a new one must be sent.
func (d *departure) sent(l *link, o *origin) {
	if o != d.trees.self {
		return
	}
	if d.leaving != nil {
		l.drain.pending = l.phase == linked // also wait for a link that was established after OpLeave began
	}
	l.drain.pingID = 0
}

// leave starts handling the OpLeave command whose N is n. It returns true if there is no peer to wait for.
// Otherwise the reply is sent when all peers have confirmed.
func (d *departure) leave(n uint64) (done bool) {
	if !d.flushPeers() {
		return true
	}
	d.leaving = &pendingDeparture{n: n}
	return false
}

// drain starts handling the OpDrain command whose N is n. It returns true if there is nothing to wait for, because
// the node has no peer or because one peer is known to have the same digest.
func (d *departure) drain(n uint64) (done bool) {
	digest := d.store.Digest()
	if slices.ContainsFunc(d.links.all, func(l *link) bool { return l.phase == linked && l.sync.commonDigest == digest }) {
		return true
	}
	if !d.flushPeers() {
		return true
	}
	d.draining = &pendingDeparture{n: n}
	return false
}

// flushPeers makes sure that the writes of every origin reach at least one peer, and asks every peer to confirm
// what it was sent. It reports whether there is any peer.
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
			d.trees.push(first, o, true) // no peer has these writes or is about to receive them
		}
	}
	for _, l := range d.links.all {
		d.askDrained(l)
	}
	return true
}

// askDrained pings the peer of a draining link once all queued writes have been sent. Links preserve order, so the
// response confirms that the writes arrived.
func (d *departure) askDrained(l *link) {
	if l.drain.pending && l.drain.pingID == 0 && !l.out.hasBacklog() {
		l.drain.pingID = d.pings.ask(l)
		d.links.wake(l)
	}
}

// confirmed records that the peer of l has received everything. If this node is leaving, it then says Bye on l.
func (d *departure) confirmed(l *link) {
	if d.leaving != nil && l.drain.pending {
		d.leaving.peers++
		l.enter(leaving)
		l.out.queueBye(wire.Leaving)
		d.links.wake(l)
	}
	d.drained(l)
}

// drained stops waiting for l, because its peer has confirmed or the link is down. After the last such link, it
// replies to the pending commands.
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

// drainState is the progress of a graceful shutdown on one link. It belongs to departure.
type drainState struct {
	pending bool   // the shutdown is waiting for this peer to confirm
	pingID  uint64 // ID of the ping that requests the confirmation, or 0 while writes remain to be sent
}

// leave handles the OpLeave command n: it deletes this node's descriptor and pushes the tombstone to every peer. It
// returns true if there is no peer to wait for.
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
