package simnet

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
)

// Retransmission across a cut. The first timeout is that of Linux. The backoff stops far below its maximum of two
// minutes, so that a test need not wait long after a cut has ended.
const (
	firstTimeout = 200 * time.Millisecond
	maxTimeout   = 1600 * time.Millisecond
	giveUpAfter  = 15 * time.Minute
)

// A backlog holds what a cut keeps from arriving at one end of a link. While it is not empty, exactly one
// retransmission is scheduled, and later arrivals queue up in it so that they keep their order.
type backlog struct {
	arrivals []heldArrival
	since    int64         // time at which the first arrival was held
	timeout  time.Duration // time between the last retransmission and the next
}

// heldArrival is an event of class evOpen, evFrame or evEnd. It keeps its reference to the link.
type heldArrival struct {
	class Class
	payload
}

// retransmitBit is the frame number of a retransmission event, which gives the event a distinct key.
const retransmitBit = 1 << 30

// RetransmitStreams makes all byte streams behave as described at [Net.Retransmit].
func (n *Net) RetransmitStreams() { n.retransmit = true }

// Retransmit makes a link survive cuts, as a TCP connection does: what a cut drops arrives late and in order, at
// the first retransmission after the cut has ended. After 15 minutes, the data is lost as on any other link.
func (n *Net) Retransmit(host int, id ID) {
	if r, ok := n.hosts[host].ref(id); ok {
		n.links[r.link].retransmit = true
	}
}

// retransmits reports whether the given side of l sends again what a cut drops.
func (n *Net) retransmits(l *link, side uint8) bool {
	e := &l.ends[side]
	return (l.retransmit || l.stream && n.retransmit) && !e.cut && !n.hosts[e.host].silent
}

// arrive handles an event of class evOpen, evFrame or evEnd.
func (n *Net) arrive(h *host, c Class, v payload) {
	l := &n.links[v.link]
	e := &l.ends[v.side]
	switch {
	case v.retransmission:
		n.onRetransmission(h, v)
	case c == evEnd && (e.state == closing || e.state == down): // the host's own Close does not cross the network
		n.deliver(h, c, v)
	case e.backlog != nil:
		e.backlog.arrivals = append(e.backlog.arrivals, heldArrival{c, v})
	case n.retransmits(l, 1-v.side) && !n.linkReaches(l, 1-v.side):
		e.backlog = &backlog{arrivals: []heldArrival{{c, v}}, since: n.now, timeout: firstTimeout}
		n.scheduleRetransmission(firstTimeout, v)
	default:
		n.deliver(h, c, v)
	}
}

func (n *Net) deliver(h *host, c Class, v payload) {
	switch c {
	case evOpen:
		n.onOpen(h, v)
	case evFrame:
		n.onFrame(h, v)
	default:
		n.onEnd(h, v)
	}
}

// scheduleRetransmission schedules the next attempt to deliver the backlog of the end that v refers to.
func (n *Net) scheduleRetransmission(d time.Duration, v payload) {
	l := &n.links[v.link]
	next := payload{link: v.link, side: v.side, retransmission: true}
	lo := uint64(l.dial)<<33 | uint64(v.side)<<32 | retransmitBit
	n.schedule(newEvent(n.instantAfter(d), evFrame, l.ends[v.side].host, l.ends[1-v.side].host, lo, n.payloads.put(next)))
}

// onRetransmission delivers the oldest arrival of a backlog, or backs off if the cut persists.
func (n *Net) onRetransmission(h *host, v payload) {
	l := &n.links[v.link]
	b := l.ends[v.side].backlog
	if n.retransmits(l, 1-v.side) && !n.linkReaches(l, 1-v.side) && n.now-b.since < int64(giveUpAfter) {
		n.counts.Resent++
		b.timeout = backoff.New(firstTimeout, maxTimeout).After(b.timeout)
		n.scheduleRetransmission(b.timeout, v)
		return
	}
	first := b.arrivals[0]
	if b.arrivals = b.arrivals[1:]; len(b.arrivals) == 0 {
		l.ends[v.side].backlog = nil
	} else {
		n.scheduleRetransmission(0, v)
	}
	n.deliver(h, first.class, first.payload)
}
