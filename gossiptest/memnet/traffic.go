package memnet

import (
	"cmp"
	"slices"
	"syscall"

	"github.com/grapevine-go/grapevine/internal/sim/agenda"
)

// traffic is everything in flight in a network. Network.mu guards it.
type traffic struct {
	serial uint64                // serial number of the last parcel
	queue  agenda.Queue[*parcel] // on their way
	held   []*parcel             // held back by a cut or by silence
	sweep  int                   // length of held at which moot parcels are removed
	alarm  agenda.Alarm          // for the first parcel of queue
}

// parcel is something in flight: a frame, the end of a link, or half of a dial.
type parcel struct {
	agenda.Item // due is the time of arrival
	route       pair
	sender      *endpoint // nil: the network itself, which answers for an address without endpoint
	receiver    *endpoint // nil: the one that listens at the address when the parcel arrives
	link        *link     // the end that receives it; nil: there is no link yet
	dial        *dial     // for halves of a dial
	arrive      func()
}

// post sends p. Network.mu is held, and the caller calls run after the last post.
func (n *Network) post(p *parcel) {
	n.serial++
	p.Serial = n.serial
	if p.link != nil {
		p.link.transit = append(p.link.transit, p)
	}
	n.dispatch(p)
}

// dispatch schedules the arrival of p, or holds it back.
func (n *Network) dispatch(p *parcel) {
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
		if p.Due.Before(l.last) {
			p.Due = l.last
		}
		l.last = p.Due
	}
	n.queue.Add(p)
}

// isBlocked reports whether a cut, or silence at either end, stops p.
func (n *Network) isBlocked(p *parcel) bool {
	receiver := cmp.Or(p.receiver, n.endpoints[p.route.to])
	return p.sender != nil && p.sender.silent || receiver != nil && receiver.silent || n.cut(p.route)
}

// hold keeps p until release. It removes parcels that nobody waits for any more before they make up
// half of held.
func (n *Network) hold(p *parcel) {
	if n.held = append(n.held, p); len(n.held) > n.sweep {
		n.held = slices.DeleteFunc(n.held, (*parcel).moot)
		n.sweep = 2*len(n.held) + 64
	}
}

// run delivers everything that is due, and sets the alarm for the rest.
func (n *Network) run() {
	for len(n.queue) > 0 {
		next := n.queue[0]
		if wait := next.Due.Sub(n.clock.Now()); wait > 0 { // Now advances meanwhile
			n.alarm.Set(n.clock, next.Due, wait, n.ring)
			return
		}
		n.queue.Remove(next)
		switch {
		case next.moot():
		case n.isBlocked(next):
			n.hold(next)
		case next.link != nil && next.link.transit[0] != next: // an earlier one was held back
			next.Due = next.link.last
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
func (n *Network) ring() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.alarm.Fired()
	n.run()
}

// release dispatches all parcels that were held back again.
func (n *Network) release() {
	held := n.held
	n.held = nil
	slices.SortFunc(held, func(a, b *parcel) int { return cmp.Compare(a.Serial, b.Serial) })
	for _, p := range held {
		if !p.moot() {
			n.dispatch(p)
		}
	}
	n.run()
}

// moot reports whether nobody waits for p any more.
func (p *parcel) moot() bool {
	return p.link != nil && p.link.closed || p.dial != nil && p.dial.over
}

// dialArrived answers a dial, and opens a link if an endpoint accepts it.
func (n *Network) dialArrived(d *dial) {
	answer := &parcel{route: pair{d.to, d.endpoint.addr}, receiver: d.endpoint, dial: d, arrive: func() { d.finish(nil) }}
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
