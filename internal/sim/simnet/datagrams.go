package simnet

import "time"

// SendDatagram sends a datagram, which needs no link and is never retransmitted, so that every kind of loss drops
// it. The arguments late and lost are those of SendLate. For each copy that arrives while the receiver is up,
// SendDatagram calls deliver in an event of the receiver. It retains the slice.
//
// Datagrams are subject to SetBandwidth and SetMTU, but not to the rates of hosts and links.
func (n *Net) SendDatagram(from, to int, frame []byte, late time.Duration, lost bool, deliver func()) {
	n.sendDatagram(from, to, frame, late, lost, unordered, deliver)
}

// SendInOrder is like [Net.SendDatagram], but the datagram arrives after those that earlier calls have sent between the same
// hosts, unless [Disorder] or a pause of the receiver changes the order.
func (n *Net) SendInOrder(from, to int, frame []byte, late time.Duration, lost bool, deliver func()) {
	n.sendDatagram(from, to, frame, late, lost, ordered, deliver)
}

// SendStored is like SendInOrder for a frame that a third party has stored, and which therefore arrives even if its sender is silent.
func (n *Net) SendStored(from, to int, frame []byte, late time.Duration, lost bool, deliver func()) {
	n.sendDatagram(from, to, frame, late, lost, stored, deliver)
}

// A datagramMode says which guarantees a datagram has.
type datagramMode int

const (
	unordered datagramMode = iota
	ordered                // see SendInOrder
	stored                 // see SendStored
)

// Passes reports whether the network would carry a datagram from one host to another, whether or not they are up.
func (n *Net) Passes(from, to int) bool { return n.reaches(&n.hosts[from], &n.hosts[to]) }

// carries is like Passes for a datagram with the given mode.
func (n *Net) carries(from, to int, mode datagramMode) bool {
	a, b := &n.hosts[from], &n.hosts[to]
	return n.reaches(a, b) || mode == stored && !b.silent && !a.isCutFrom(b)
}

func (n *Net) sendDatagram(from, to int, frame []byte, late time.Duration, lost bool, mode datagramMode, deliver func()) {
	a, b := &n.hosts[from], &n.hosts[to]
	p := pathOf(a.id, b.id, 0, 0) // the dials of links are numbered from 1
	if n.datagrams == nil {
		n.datagrams, n.lastInOrder = make(map[uint64]uint32), make(map[uint64]int64)
	}
	n.datagrams[p.pair]++
	k := n.datagrams[p.pair]
	drop := func(why DropReason) {
		n.counts.Lost++
		if w := n.opts.Watcher; w != nil {
			w.FrameLost(Direction{From: from, To: to}, frame, why)
		}
	}
	if w := n.opts.Watcher; w != nil {
		w.FrameSent(Direction{From: from, To: to}, frame)
	}
	leftAt := n.departure(a, len(frame))
	switch {
	case !n.carries(from, to, mode):
		drop(Cut)
		return
	case !b.up:
		drop(NoReceiver)
		return
	case lost:
		drop(DroppedByRule)
		return
	case n.dropped(p, k) || n.resent(p, k) > 0 || n.bursting() || n.shaper.stalls(route{a.id, b.id}, frame):
		drop(RandomLoss)
		return
	}
	mean := n.distance(a.id, b.id)
	at := leftAt + n.slowed(int64(late)+n.latency(mean, p, k), a.id, b.id)
	if mode != unordered {
		at = max(at, n.lastInOrder[p.pair]+1) // the events of one instant may be shuffled
		n.lastInOrder[p.pair] = at
	}
	arrive := payload{call: func() {
		if n.carries(from, to, mode) {
			deliver()
		} else {
			drop(Cut)
		}
	}}
	key := MixBytes(uint64(k), frame) // makes the trace depend on the contents
	if chance(Hash(n.opts.Seed, saltDuplicate, p.pair, p.dial, uint64(k)), n.opts.disorder.Duplicate) {
		n.task(at+mean, Leave, b, a.id, key+1, arrive)
	}
	if chance(Hash(n.opts.Seed, saltReorder, p.pair, p.dial, uint64(k)), n.opts.disorder.Reorder) {
		at += mean
	}
	n.task(at, Leave, b, a.id, key, arrive)
}
