package memnet

import (
	"cmp"
	"slices"
	"syscall"

	"github.com/grapevine-go/grapevine/internal/sim/agenda"
)

// traffic holds the packets in flight on a Network. Network.mu guards it.
type traffic struct {
	serial    uint64                // serial number of the last packet sent
	queue     agenda.Queue[*packet] // packets scheduled for delivery, by arrival time
	held      []*packet             // packets blocked by Partition, OneWay or Silence
	compactAt int                   // obsolete packets are removed when len(held) exceeds this
	alarm     agenda.Alarm          // fires when the first packet in queue is due
}

// A packet is a unit of traffic: a frame, a close notification, or the request or response of a dial.
type packet struct {
	agenda.Item // Due is the arrival time
	route       route
	sender      *endpoint // nil for a refused dial, which the network answers itself
	receiver    *endpoint // nil for a dial request, which goes to whichever endpoint is listening when it arrives
	link        *link     // the receiving end of the link; nil for a dial request or refusal
	dial        *dial     // the dial that this packet is a request or response for, if any
	arrive      func()
}

// post sends p. The caller must hold Network.mu, and must call n.run once it has posted all its packets.
func (n *Network) post(p *packet) {
	n.serial++
	p.Serial = n.serial
	if p.link != nil {
		p.link.transit = append(p.link.transit, p)
	}
	n.dispatch(p)
}

// dispatch schedules the delivery of p, or holds p back if its route is blocked.
func (n *Network) dispatch(p *packet) {
	if n.isBlocked(p) {
		n.hold(p)
		return
	}
	p.Due = n.clock.Now().Add(n.latencyOf(p.route))
	if l := p.link; l != nil { // do not overtake earlier packets on the link, even if the latency has decreased
		if p.Due.Before(l.lastDue) {
			p.Due = l.lastDue
		}
		l.lastDue = p.Due
	}
	n.queue.Add(p)
}

// isBlocked reports whether p is blocked by Partition or OneWay, or because Silence was called for its sender or
// receiver.
func (n *Network) isBlocked(p *packet) bool {
	receiver := cmp.Or(p.receiver, n.endpoints[p.route.to])
	return p.sender != nil && p.sender.silent || receiver != nil && receiver.silent || n.isCut(p.route)
}

// hold adds p to n.held, where it stays until the next call to n.release. Whenever the list has doubled in size,
// hold removes obsolete packets, so that packets for canceled dials and closed links do not accumulate during a
// long partition.
func (n *Network) hold(p *packet) {
	if n.held = append(n.held, p); len(n.held) > n.compactAt {
		n.held = slices.DeleteFunc(n.held, (*packet).obsolete)
		n.compactAt = 2*len(n.held) + 64
	}
}

// run delivers all packets that are due and sets the alarm for the next one.
func (n *Network) run() {
	for len(n.queue) > 0 {
		next := n.queue[0]
		if wait := next.Due.Sub(n.clock.Now()); wait > 0 { // read the clock each time, because a real clock advances during the loop
			n.alarm.Set(n.clock, next.Due, wait, n.onAlarm)
			return
		}
		n.queue.Remove(next)
		switch {
		case next.obsolete():
		case n.isBlocked(next):
			n.hold(next)
		// An earlier packet on this link was held back and is now due later. Requeue this one after it.
		case next.link != nil && next.link.transit[0] != next:
			next.Due = next.link.lastDue
			n.queue.Add(next)
		default:
			if next.link != nil {
				next.link.transit = slices.Delete(next.link.transit, 0, 1)
			}
			next.arrive()
		}
	}
}

// onAlarm runs when the alarm fires.
func (n *Network) onAlarm() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.alarm.Fired()
	n.run()
}

// release dispatches the held packets again, in the order in which they were sent. Packets that are still blocked
// go back to the held list.
func (n *Network) release() {
	held := n.held
	n.held = nil
	slices.SortFunc(held, func(a, b *packet) int { return cmp.Compare(a.Serial, b.Serial) })
	for _, p := range held {
		if !p.obsolete() {
			n.dispatch(p)
		}
	}
	n.run()
}

// obsolete reports whether p can be discarded because its receiving link is closed or its dial has finished.
func (p *packet) obsolete() bool {
	return p.link != nil && p.link.closed || p.dial != nil && p.dial.finished
}

// dialArrived handles a dial request that has reached its destination. It opens a link if an endpoint there can
// accept one, and sends the response.
func (n *Network) dialArrived(d *dial) {
	answer := &packet{route: route{d.to, d.endpoint.addr}, receiver: d.endpoint, dial: d, arrive: func() { d.finish(nil) }}
	defer n.post(answer)
	ep := n.endpoints[d.to]
	if ep == nil || ep.closed || len(ep.backlog) == maxBacklog {
		answer.arrive = func() { d.finish(syscall.ECONNREFUSED) }
		return
	}
	n.stats.Links++
	near, far := newLink(d.endpoint, d.to), newLink(ep, d.endpoint.addr)
	near.peer, far.peer = far, near
	d.link = near
	answer.sender, answer.link = ep, near
	ep.backlog = append(ep.backlog, far)
	ep.incoming.Signal()
}
