package memnet

import (
	"cmp"
	"slices"
	"syscall"

	"github.com/grapevine-go/grapevine/internal/sim/agenda"
)

// traffic is everything in flight in a network. Network.mu guards it.
type traffic struct {
	serial    uint64                // serial number of the last parcel
	queue     agenda.Queue[*packet] // on their way
	held      []*packet             // held back by a cut or by silence
	compactAt int                   // length of held at which moot parcels are removed
	alarm     agenda.Alarm          // for the first parcel of queue
}

// parcel is something in flight: a frame, the end of a link, or half of a dial.
type packet struct {
	agenda.Item // due is the time of arrival
	route       route
	sender      *endpoint // nil: the network itself, which answers for an address without endpoint
	receiver    *endpoint // nil: the one that listens at the address when the parcel arrives
	link        *link     // the end that receives it; nil: there is no link yet
	dial        *dial     // for halves of a dial
	arrive      func()
}

// post sends p. Network.mu is held, and the caller calls run after the last post.
func (n *Network) post(p *packet) {
	n.serial++
	p.Serial = n.serial
	if p.link != nil {
		p.link.transit = append(p.link.transit, p)
	}
	n.dispatch(p)
}

// dispatch schedules the arrival of p, or holds it back.
func (n *Network) dispatch(p *packet) {
	if n.isBlocked(p) {
		n.hold(p)
		return
	}
	latency := n.latency
	if opts, ok := n.links[p.route]; ok {
		latency = opts.Latency
	}
	p.Due = n.clock.Now().Add(latency)
	if l := p.link; l != nil { // nothing overtakes on a link
		if p.Due.Before(l.lastDue) {
			p.Due = l.lastDue
		}
		l.lastDue = p.Due
	}
	n.queue.Add(p)
}

// isBlocked reports whether a cut, or silence at either end, stops p.
func (n *Network) isBlocked(p *packet) bool {
	receiver := cmp.Or(p.receiver, n.endpoints[p.route.to])
	return p.sender != nil && p.sender.silent || receiver != nil && receiver.silent || n.cut(p.route)
}

// hold keeps p until release. It removes parcels that nobody waits for any more before they make up
// half of held.
func (n *Network) hold(p *packet) {
	if n.held = append(n.held, p); len(n.held) > n.compactAt {
		n.held = slices.DeleteFunc(n.held, (*packet).obsolete)
		n.compactAt = 2*len(n.held) + 64
	}
}

// run delivers everything that is due, and sets the alarm for the rest.
func (n *Network) run() {
	for len(n.queue) > 0 {
		next := n.queue[0]
		if wait := next.Due.Sub(n.clock.Now()); wait > 0 { // Now advances meanwhile
			n.alarm.Set(n.clock, next.Due, wait, n.onAlarm)
			return
		}
		n.queue.Remove(next)
		switch {
		case next.obsolete():
		case n.isBlocked(next):
			n.hold(next)
		case next.link != nil && next.link.transit[0] != next: // an earlier one was held back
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

// ring is called by the alarm.
func (n *Network) onAlarm() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.alarm.Fired()
	n.run()
}

// release dispatches all parcels that were held back again.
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

// moot reports whether nobody waits for p any more.
func (p *packet) obsolete() bool {
	return p.link != nil && p.link.closed || p.dial != nil && p.dial.finished
}

// dialArrived answers a dial, and opens a link if an endpoint accepts it.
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
