package overlay

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

const maxHistory = 1 << 12

func (o *Overlay) historyOf(addr wire.Addr) *history {
	if h := o.history[addr]; h != nil {
		return h
	}
	h := &history{}
	o.history[addr] = h
	o.dialed = append(o.dialed, addr)
	if len(o.dialed) > maxHistory {
		delete(o.history, o.dialed[0])
		o.dialed = o.dialed[1:]
	}
	return h
}

// RestsUntil returns until when an address is left alone because links to it did not last, 0 if
// they did.
func (o *Overlay) RestsUntil(addr wire.Addr) int64 {
	if h := o.history[addr]; h != nil && h.shortLinks > 0 {
		return h.backoffUntil
	}
	return 0
}

// Block leaves alone for a while a peer that has done what it must not, or that does not want this
// node.
func (o *Overlay) Block(addr wire.Addr, node uint64) {
	if addr.Address != "" {
		h := o.historyOf(addr)
		h.fails++
		h.backoffUntil = o.now + blockTime
	}
	if m := o.members.member(node); m != nil && m.Addr != addr {
		o.historyOf(m.Addr).backoffUntil = o.now + blockTime
	}
}

// Cut notes that the peer or the network has ended a link that was up. That the peer had admitted
// this node is no reason to dial it at once: it may end each link for the same cause, such as an
// info over its limits. Only a link that has lasted for a ping period is one.
func (o *Overlay) Cut(p *Peer) {
	if !p.IsDialed || o.Linked(p.Node) != nil {
		return
	}
	hasLasted := o.now-p.UpAt >= o.cfg.Ping
	for _, addr := range slices.Compact([]wire.Addr{p.To, p.DialAddr()}) {
		h := o.historyOf(addr)
		if h.shortLinks++; hasLasted {
			h.shortLinks = 0
			continue
		}
		o.backOff(&h.backoffUntil, o.cfg.Resolve, maxBackoff, h.shortLinks-1)
	}
}

const (
	maxBackoff = 8e9
	blockTime  = 8e9
)

// doubled returns a time that was doubled so many times, and longest at most.
func doubled(first int64, times int, longest int64) int64 {
	if times = min(times, 20); first > longest>>times {
		return longest
	}
	return first << times
}

// backOff sets a time: about first from now, doubled so many times, and longest at most.
func (o *Overlay) backOff(until *int64, first, longest int64, times int) {
	d := doubled(first, times, longest)
	if d <= 0 {
		d = longest
	}
	*until = max(*until, o.now+d*3/4+o.rng.Int64N(d/2+1))
}

// mayDial reports whether an address may be dialled now for more than to join; see isChord for
// chords.
func (o *Overlay) mayDial(addr wire.Addr) bool {
	h := o.history[addr]
	return o.mayJoin(addr) && (h == nil || h.fullUntil <= o.now)
}

// mayJoin reports whether an address may be dialled now to join there.
func (o *Overlay) mayJoin(addr wire.Addr) bool {
	h := o.history[addr]
	return addr.Address != "" && addr != o.cfg.Addr && (h == nil || h.backoffUntil <= o.now)
}

// isChord reports whether m may be dialled for a chord.
func (o *Overlay) mayDialChord(m *member) bool {
	if h := o.history[m.Addr]; h != nil && h.noChordUntil > o.now {
		return false
	}
	return !m.IsLost && o.Linked(m.Node) == nil && !o.IsDialing(m.Addr) && o.mayDial(m.Addr) && !o.isReplaced(m)
}

// isReplaced reports whether another node is at the address of a live member: the member has begun
// again with a new ID, another process has its place, or both advertise one address. The other one
// would answer, and each dial would be a new link that ends the one before.
func (o *Overlay) isReplaced(m *member) bool {
	if h := o.history[m.Addr]; h == nil || h.node == 0 || h.node == m.Node {
		return false // nobody else has answered there
	} else if o.Linked(h.node) != nil {
		return true
	}
	for x := range o.members.all() {
		if x.Node != m.Node && !x.IsLost && x.Addr == m.Addr {
			return true
		}
	}
	return false
}

// Dial begins a dial if there is room for one more link, and reports whether there is.
func (o *Overlay) Dial(d Dial) bool {
	if o.stopped || !o.mayDialMore(d.Reason) {
		return false
	}
	o.lastDial++
	d.ID, d.At = o.lastDial, o.now
	o.dials = append(o.dials, &d)
	o.newDials = append(o.newDials, &d)
	return true
}

func (m *member) dial(why wire.Reason) Dial {
	return Dial{Addr: m.Addr, Node: m.Node, Incarnation: m.Incarnation, Reason: why}
}

// NewDials iterates over the dials that have begun since the last call.
func (o *Overlay) NewDials(yield func(*Dial) bool) {
	for _, d := range o.newDials {
		if !yield(d) {
			break
		}
	}
	o.newDials = o.newDials[:0]
}

// Find returns a dial under way, nil if there is none with that ID.
func (o *Overlay) Find(id uint32) *Dial {
	i := slices.IndexFunc(o.dials, func(d *Dial) bool { return d.ID == id })
	if i < 0 {
		return nil
	}
	return o.dials[i]
}

// End notes that a dial is not under way any more, which may have been so before.
func (o *Overlay) End(d *Dial) {
	if i := slices.Index(o.dials, d); i >= 0 {
		o.dials = slices.Delete(o.dials, i, i+1)
	}
}

// mayDialMore reports whether the node may dial one more link. One that has dialled MaxPeers still
// dials one at a time: a probe, which becomes no link, and for the ring or another part of the
// network, if another link can go once somebody has answered, see [Overlay.TooManyDialed].
//
// A node that has been late lately dials one at a time, too. On a busy machine, dials that compete for the
// processor all take too long: then the work for them was in vain, and is done again.
func (o *Overlay) mayDialMore(why wire.Reason) bool {
	_, out := o.counts()
	all, _ := o.countDials()
	switch {
	case o.lagging && all > 0 && why != wire.Join:
		return false
	case out+all < o.cfg.MaxPeers:
		return true
	case all > 0:
		return false
	case why == wire.Probe:
		return true
	}
	return (why == wire.Ring || why == wire.Heal) && out > 1 && len(o.evictableDialed()) > 0
}

// IsDialing reports whether a dial of an address is under way.
func (o *Overlay) IsDialing(addr wire.Addr) bool {
	return slices.ContainsFunc(o.dials, func(d *Dial) bool { return d.Addr == addr })
}

// IsCrossing reports whether this node is dialling that life of a node, or a newer one, and its
// dial is the one to stay: of two that cross, that of the lower ID. A dial without an answer for a
// ping period is not: nobody may be able to dial the peer.
func (o *Overlay) IsCrossing(node, inc uint64) bool {
	if node == 0 || o.self == 0 || o.self > node {
		return false
	}
	return slices.ContainsFunc(o.dials, func(d *Dial) bool {
		return d.Node == node && d.Incarnation >= inc && o.now-d.At < o.cfg.Ping
	})
}

func (o *Overlay) isPending(why wire.Reason) bool {
	return slices.ContainsFunc(o.dials, func(d *Dial) bool { return d.Reason == why })
}

// underWay returns how many dials are under way, and how many of them are likely to become links:
// few of the lost members answer.
func (o *Overlay) countDials() (all, hopeful int) {
	for _, d := range o.dials {
		if d.Reason != wire.Heal && d.Reason != wire.Probe {
			hopeful++
		}
	}
	return len(o.dials), hopeful
}
