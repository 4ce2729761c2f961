package overlay

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// longestSample is the longest round trip that counts, in graft timers: the peer decides when it
// answers.
const maxSample = 200

// Answered notes which node has answered a dial, and how far it is.
func (o *Overlay) Answered(d *Dial, p *Peer, isRefused bool) {
	h := o.historyOf(d.Addr)
	h.latency = p.Latency
	h.node, h.fails, h.backoffUntil = p.Node, 0, 0
	if !isRefused {
		h.busy, h.fullUntil, h.noChordUntil = 0, 0, 0
	}
	sample := min(o.now-d.At, maxSample*o.cfg.Graft)
	if o.roundTrip == 0 {
		o.roundTrip = sample
	}
	o.roundTrip += (sample - o.roundTrip) / 4
}

// Failed notes that nobody has answered a dial, leaves the address alone for a while, and looks for
// another one.
func (o *Overlay) Failed(d *Dial) {
	longest := int64(maxBackoff)
	if d.Reason == wire.Heal {
		longest = o.cfg.Resolve
	}
	h := o.historyOf(d.Addr)
	o.backOff(&h.backoffUntil, o.cfg.Resolve, longest, h.fails)
	h.fails++
	o.tryAgain(d.Reason, o.Latency())
}

// Refused does what follows from the refusal of a dial by p.
func (o *Overlay) Refused(d *Dial, p *Peer, why wire.Refusal) {
	switch why {
	case wire.DuplicateLink:
		if o.Linked(p.Node) != nil {
			o.joined = o.joined || d.Reason == wire.Join
			return
		}
	case wire.Busy:
		if d.Reason == wire.Probe {
			if d.Node == 0 {
				o.seedAnswered(d, p)
			} else {
				o.distanceProbed(d, p.Node)
			}
			return
		}
		h := o.historyOf(d.Addr)
		until := &h.fullUntil
		switch d.Reason {
		case wire.Join: // a node that joins finds room where others do not
			until = &h.backoffUntil
		case wire.Chord, wire.Near: // and so does the next one in the ring
			until = &h.noChordUntil
		}
		o.backOff(until, 10*o.cfg.Graft, maxBackoff, h.busy)
		h.busy++
	case wire.Self:
		if d.Reason != wire.Probe { // the address may lead to another node next time
			h := o.historyOf(d.Addr)
			o.backOff(&h.backoffUntil, o.cfg.Resolve/2, maxBackoff, h.busy)
			h.busy++
		}
	case wire.DuplicateNode:
		// With a newer incarnation the same address is worth another try at once.
	default:
		o.Block(d.Addr, p.Node)
	}
	o.tryAgain(d.Reason, 2*o.Latency())
}

// maxRedirects is how often in a row a node that joins goes where it is sent.
const maxRedirects = 12

// Redirected dials the first of the alternates that is worth it. If all peers send this node
// elsewhere, it begins anew, less and less often.
func (o *Overlay) Redirected(d *Dial, alternates []wire.Member) {
	if d.Reason != wire.Join {
		o.tryAgain(d.Reason, o.Latency())
		return
	}
	if len(d.via) < maxRedirects {
		via := append(d.via, d.Addr)
		for _, m := range alternates {
			if m.NodeID == o.self && o.self != 0 || o.Linked(m.NodeID) != nil || o.IsDialing(m.Addr) || !o.mayJoin(m.Addr) || slices.Contains(via, m.Addr) {
				continue
			}
			if o.Dial(Dial{Addr: m.Addr, Node: m.NodeID, Reason: wire.Join, via: via}) {
				return
			}
		}
	}
	o.tryAgain(wire.Join, doubled(o.Latency(), o.redirects, maxBackoff))
	o.redirects++
}

// tryAgain looks for another peer in so long, or up to twice that.
func (o *Overlay) tryAgain(why wire.Reason, in int64) {
	at := max(o.now+in+o.rng.Int64N(in+1), 1)
	switch why {
	case wire.Join:
		o.joinAt = at
	case wire.Heal, wire.Probe, wire.Near: // the overlay does not need these: the next tick is soon enough
	default:
		o.maintainIn(at - o.now)
	}
}
