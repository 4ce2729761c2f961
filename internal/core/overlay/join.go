package overlay

import "github.com/grapevine-go/grapevine/internal/wire"

// join dials a seed, or a member known from before, unless the node has joined or is about to.
func (o *Overlay) join() {
	if o.HasJoined() || o.isPending(wire.Join) && !o.waitsForSeed() {
		return
	}
	var to []wire.Addr
	for _, a := range o.seeds {
		if o.isLinked(a) {
			if o.self == 0 && o.Degree() == 0 {
				continue // only leaves are linked, and none of them may know a node with an ID
			}
			o.joined = true // that seed has joined through this node
			return
		}
		if o.mayJoin(a) && !o.IsDialing(a) {
			to = append(to, a)
		}
	}
	if len(to) == 0 && o.Degree() == 0 {
		for m := range o.members.all() {
			if o.mayJoin(m.Addr) && !o.IsDialing(m.Addr) && !o.isDropped(m.Addr) {
				to = append(to, m.Addr)
			}
		}
	}
	if len(to) > 0 {
		o.Dial(Dial{Addr: to[o.rng.IntN(len(to))], Reason: wire.Join})
	} else if !o.isPending(wire.Join) { // otherwise, one of the others may answer yet
		o.resolveAt = o.now + o.retry()
		if o.Degree() > 0 {
			o.resolveAt += tick
		}
	}
}

// slowSeed is for how long a node that joins waits for the answer of one seed until it dials another
// one, too. It does so at its next step, which comes within a ping period. A node that is late waits for
// lateSeed.
const (
	seedTimeout        = 250e6
	laggingSeedTimeout = 2e9
)

// waitsForSeed reports whether the node has no link, and the last seed that it dialled to join has not
// answered for a while.
func (o *Overlay) waitsForSeed() bool {
	last, wait := int64(0), int64(seedTimeout)
	if o.lagging {
		wait = laggingSeedTimeout
	}
	for _, d := range o.dials {
		if d.Reason == wire.Join {
			if last != 0 {
				wait *= 2
			}
			last = max(last, d.At)
		}
	}
	return last != 0 && o.now-last >= wait && !o.HasJoined()
}

// IsLate reports whether a seed answers a dial after the node has joined through another one, which it
// has dialled since.
func (o *Overlay) IsLate(d *Dial) bool {
	return d.Reason == wire.Join && o.now-d.At >= seedTimeout && o.HasJoined()
}

// HasJoined reports whether the node has joined through a peer, and has a link.
func (o *Overlay) HasJoined() bool { return o.joined && o.Degree() > 0 }

// Joined notes that the node has joined through a peer, and returns the first such peer.
func (o *Overlay) Joined(p *Peer) (sponsor uint64) {
	p.Joined, o.joined = true, true
	if o.contact == 0 {
		o.contact = p.Node
	}
	return o.contact
}
