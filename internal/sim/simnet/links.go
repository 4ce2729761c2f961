package simnet

import (
	"fmt"
	"slices"
	"time"
)

// link is a connection between two hosts. Side 0 is the host that dialed, and side 1 is the host that accepted.
type link struct {
	// dial is n if this link came from the n-th dial that the dialing host made to the accepting host. It
	// distinguishes links between the same two hosts.
	dial uint32
	// refs is the number of queued events that refer to the link, plus the number of sides that are not down. The
	// link is freed when it reaches zero.
	refs   int32
	num    uint32 // number of the link, unique within the Net
	stream bool   // whether the link carries a byte stream, whose losses are always retransmitted
	// retransmit is true if Net.Retransmit was called for the link.
	retransmit bool
	loopback   bool // whether the link came from DialLoopback
	ends       [2]end
}

// end is one end of a link.
type end struct {
	host        int32
	id          ID
	state       state
	busy        bool   // a frame was passed to Send and has not left the host yet
	closing     bool   // Close was called while a frame was being sent
	endSent     bool   // the other side needs no further close notification
	broken      bool   // the other side will see the link as broken rather than closed
	aborted     bool   // Abort was called, so a close or crash of this end breaks the link
	watched     bool   // Watcher.LinkDown is called when this end goes down
	cut         bool   // a partition dropped data sent from this end, so later frames are dropped too
	sent        uint32 // number of frames sent from this end
	latency     int64  // mean latency of frames sent from this end, in nanoseconds
	lastArrival int64  // latest arrival time of anything sent from this end; keeps frames in order

	backlog *backlog // what waits for a retransmission to this end; nil if nothing does
}

// state is the state of one end of a link.
type state uint8

const (
	opening state = iota // the driver has not been told about the link yet
	open
	closing // the driver has closed the link, and Driver.Down has not been called yet
	down
)

func (l *link) direction(side uint8) Direction {
	return Direction{Link: int(l.num), From: int(l.ends[side].host), To: int(l.ends[1-side].host), Stream: l.stream}
}

// newLink creates a link from the dialer to the target, and returns its index in n.links.
func (n *Net) newLink(dialer, target int32, dial uint32) int32 {
	n.linksMade++
	l := link{dial: dial, refs: 2, num: n.linksMade, ends: [2]end{
		{host: dialer, latency: n.distance(dialer, target)}, {host: target, latency: n.distance(target, dialer)},
	}}
	if k := len(n.freeLinks); k > 0 {
		i := n.freeLinks[k-1]
		n.freeLinks = n.freeLinks[:k-1]
		n.links[i] = l
		return i
	}
	n.links = append(n.links, l)
	return int32(len(n.links) - 1)
}

// release drops one reference to link i, and frees the link if no references remain.
func (n *Net) release(i int32) {
	l := &n.links[i]
	l.refs--
	if l.refs == 0 {
		*l = link{}
		n.freeLinks = append(n.freeLinks, i)
	}
}

func (n *Net) setDown(i int32, side uint8) {
	if e := &n.links[i].ends[side]; e.state != down {
		e.state = down
		if n.links[i].ends[1-side].state == down {
			n.discardFlows(i)
		}
		n.release(i)
	}
}

// scheduleAtEnd schedules an event at one end of a link.
func (n *Net) scheduleAtEnd(at int64, c Class, i int32, side uint8, k uint32, frame []byte) {
	l := &n.links[i]
	l.refs++
	lo := uint64(l.dial)<<33 | uint64(side)<<32 | uint64(k)
	n.schedule(newEvent(at, c, l.ends[side].host, l.ends[1-side].host, lo, n.payloads.put(payload{frame: frame, link: i, side: side})))
}

// arrival returns the time at which the k-th message from one side of a link reaches the other side. The message
// takes a random latency plus the extra delay "late", in nanoseconds, but never overtakes an earlier message.
func (n *Net) arrival(l *link, side uint8, k uint32, late int64) int64 {
	e := &l.ends[side]
	d := int64(loopbackLatency)
	if !l.loopback {
		d = n.slowed(late+n.latency(e.latency, l.path(side), k), l.ends[0].host, l.ends[1].host)
	}
	e.lastArrival = max(e.lastArrival, n.now+d)
	return e.lastArrival
}

// slowed applies the factors that Slow has set for hosts a and b to the delay d.
func (n *Net) slowed(d int64, a, b int32) int64 {
	for _, h := range [...]int32{a, b} {
		if f := n.hosts[h].slow; f != 0 {
			d = int64(float64(d) * f)
		}
	}
	return d
}

// RoundTrip returns the mean time from host a to host b and back.
func (n *Net) RoundTrip(a, b int) time.Duration {
	i, j := int32(a), int32(b)
	return time.Duration(n.slowed(n.distance(i, j)+n.distance(j, i), i, j))
}

// reaches reports whether host a can currently reach host b.
func (n *Net) reaches(a, b *host) bool {
	return !a.silent && !b.silent && !a.isCutFrom(b)
}

// isCutFrom reports whether a partition or a cut drops what h sends to b.
func (h *host) isCutFrom(b *host) bool { return h.part != b.part || h.cutsFrom.intersects(b.cutsTo) }

// linkReaches reports whether one end of a link can currently reach the other.
func (n *Net) linkReaches(l *link, side uint8) bool {
	return l.loopback || n.reaches(&n.hosts[l.ends[side].host], &n.hosts[l.ends[1-side].host])
}

// endDirection marks one direction of a link as dead after a partition has dropped data, so that nothing more from
// that side is delivered. If the opposite direction is blocked too, it is marked as well.
func (n *Net) endDirection(l *link, side uint8) {
	l.ends[side].cut = true
	if !n.linkReaches(l, 1-side) {
		l.ends[1-side].cut = true
	}
}

// noHost is the host index of an address that belongs to no host.
const noHost = -1

// Dial starts a dial from the given host to the target host. The driver chooses dialID and gets it back in
// Driver.Dialed or Driver.DialFailed. Whether the target answers is decided after DialLatency. If the target is
// negative, the dial fails immediately.
func (n *Net) Dial(host int, dialID uint64, target int) {
	h := &n.hosts[host]
	v := n.newDial(h, dialID, target)
	if target < 0 {
		n.task(n.now, evDialFailed, h, 0, uint64(v.nth), v)
		return
	}
	n.task(n.now+n.dialTime(h.id, v.link), evDialed, h, 0, uint64(v.nth), v)
}

// DialNobody is like Dial for an address that no host has. The dial is refused almost immediately, or else times out.
func (n *Net) DialNobody(host int, dialID uint64, isRefused bool) {
	h := &n.hosts[host]
	v := n.newDial(h, dialID, noHost)
	v.refused = isRefused
	wait := int64(n.opts.DialTimeout)
	if isRefused {
		wait = int64(2 * loopbackLatency)
	}
	n.task(n.now+wait, evDialFailed, h, 0, uint64(v.nth), v)
}

// newDial counts a dial of h, and returns the payload of its events.
func (n *Net) newDial(h *host, dialID uint64, target int) payload {
	h.dials++
	n.counts.Dials++
	return payload{num: dialID, link: int32(max(target, noHost)), nth: h.dials}
}

// Refused reports, during a call of Driver.DialFailed, whether the target refused the dial instead of not answering.
func (n *Net) Refused() bool { return n.refused }

// onDialed completes a dial, or schedules its failure.
func (n *Net) onDialed(h *host, v payload) {
	to := &n.hosts[v.link]
	if !v.loopback && n.waited > int64(n.opts.DialTimeout)-n.dialTime(h.id, to.id) { // the dial timed out while waiting for the processor
		n.refused = false
		n.opts.Driver.DialFailed(int(h.id), v.num)
		return
	}
	if !v.loopback && (!n.reaches(h, to) || !n.reaches(to, h) || to.firewall) {
		wait := int64(n.opts.DialTimeout) - n.dialTime(h.id, to.id)
		n.task(n.now+wait, evDialFailed, h, 0, uint64(v.nth), v)
		return
	}
	pair := uint64(h.id)<<32 | uint64(to.id)
	n.dials[pair]++
	dial := n.dials[pair]
	if !to.up || n.opts.Refuses != nil && n.opts.Refuses(int(h.id), v.num, int(to.id)) { // a refusal takes one round trip
		v.refused = true
		trip := int64(2 * loopbackLatency)
		if !v.loopback {
			trip = n.latency(n.distance(h.id, to.id), pathOf(h.id, to.id, dial, 0), 0) +
				n.latency(n.distance(to.id, h.id), pathOf(h.id, to.id, dial, 1), 0)
		}
		n.task(n.now+trip, evDialFailed, h, 0, uint64(v.nth), v)
		return
	}
	i := n.newLink(h.id, to.id, dial)
	n.links[i].loopback = v.loopback
	n.scheduleAtEnd(n.arrival(&n.links[i], 0, 0, 0), evOpen, i, 1, 0, nil)
	n.opts.Driver.Dialed(int(h.id), v.num, n.openEnd(h, i, 0))
}

// openEnd opens one end of a link for its host, under a new ID.
func (n *Net) openEnd(h *host, i int32, side uint8) ID {
	h.lastID++
	l := &n.links[i]
	h.refs = append(h.refs, ref{id: h.lastID, link: i, side: side, peer: l.ends[1-side].host, dial: l.dial})
	e := &l.ends[side]
	e.id, e.state = h.lastID, open
	return h.lastID
}

// Link connects two hosts immediately, as if the link had been open for a long time. It does not notify the driver.
func (n *Net) Link(from, to int) (dialed, accepted ID) {
	a, b := &n.hosts[from], &n.hosts[to]
	pair := uint64(a.id)<<32 | uint64(b.id)
	n.dials[pair]++
	i := n.newLink(a.id, b.id, n.dials[pair])
	return n.openEnd(a, i, 0), n.openEnd(b, i, 1)
}

// onOpen handles a connection request that arrives at the dialed host.
func (n *Net) onOpen(h *host, v payload) {
	defer n.release(v.link)
	l := &n.links[v.link]
	switch {
	case !n.linkReaches(l, 0):
		n.endDirection(l, 0)
		n.setDown(v.link, 1)
	case !h.up:
		n.setDown(v.link, 1)
		n.sendEnd(v.link, 1, true)
	default:
		n.opts.Driver.Accepted(int(h.id), n.openEnd(h, v.link, 1))
	}
}

// Send sends a frame on a link. It retains the slice, so the caller must not modify it. The frame leaves the host
// immediately, or as soon as the limit of SetBandwidth allows, and then Driver.Sent is called. If a rate or an MTU
// holds the frame back, Driver.Sent is called once the unsent data fits in the [SocketBuffer]. Sending another frame
// on the link before that call is an error, reported by Err, unless the link carries a byte stream.
func (n *Net) Send(host int, id ID, frame []byte) { n.SendLate(host, id, frame, 0, false) }

// SendLate is like Send, but adds extraDelay to the frame's latency, which also holds up later frames. If lost is true,
// the frame is dropped.
func (n *Net) SendLate(host int, id ID, frame []byte, extraDelay time.Duration, lost bool) {
	h := &n.hosts[host]
	r, ok := h.ref(id)
	if !ok || n.links[r.link].ends[r.side].state != open || n.links[r.link].ends[r.side].closing {
		n.Fail(fmt.Errorf("n%d sends on link %d, which is not open", host, id))
		return
	}
	l := &n.links[r.link]
	e := &l.ends[r.side]
	if e.busy && !l.stream {
		n.Fail(fmt.Errorf("n%d sends on link %d before the last frame is sent", host, id))
		return
	}
	e.busy = true
	e.sent++
	if w := n.opts.Watcher; w != nil {
		w.FrameSent(l.direction(r.side), frame)
	}
	if l.loopback {
		n.scheduleAtEnd(n.now, evSent, r.link, r.side, e.sent, nil)
		n.scheduleAtEnd(n.arrival(l, r.side, e.sent-1, 0), evFrame, r.link, 1-r.side, e.sent, frame)
		return
	}
	o := outgoing{frame: frame, number: e.sent, leftAt: n.departure(h, len(frame)), late: extraDelay, lost: lost}
	if !n.buffer(r.link, r.side, o) {
		n.scheduleAtEnd(o.leftAt, evSent, r.link, r.side, e.sent, nil)
		n.transmit(r.link, r.side, o)
	}
}

// transmit schedules the arrival of a frame from one side of link i, unless a fault drops the frame.
func (n *Net) transmit(i int32, side uint8, o outgoing) {
	l, frame, late, lost := &n.links[i], o.frame, o.late, o.lost
	e := &l.ends[side]
	if !n.linkReaches(l, side) && !n.retransmits(l, side) {
		n.endDirection(l, side)
		n.dropFrame(l, side, frame, Cut)
		return
	}
	p, k := l.path(side), o.number-1
	if lost && l.stream { // a stream retransmits the frame
		late, lost = late+time.Duration(resendTime*e.latency), false
	}
	if lost {
		n.dropFrame(l, side, frame, DroppedByRule)
		return
	}
	if n.opts.DatagramLoss > 0 && !l.stream && n.dropped(p, k) {
		n.dropFrame(l, side, frame, RandomLoss)
		return
	}
	delay := int64(late) + max(o.leftAt-n.now, 0)
	if n.opts.Loss > 0 || n.opts.bursts > 0 {
		times := n.resent(p, k)
		if n.bursting() {
			times = max(times, 1)
		}
		n.counts.Resent += int(times)
		delay += times * resendTime * e.latency
	}
	before := e.lastArrival
	// The first frame uses the same latency draw as the connection request, so the two arrive together if they are
	// sent at the same instant.
	at := n.arrival(l, side, k, delay)
	if s := n.opts.disorder; s != (Disorder{}) && !l.stream {
		if chance(Hash(n.opts.Seed, saltDuplicate, p.pair, p.dial, uint64(k)), s.Duplicate) {
			n.scheduleAtEnd(at+e.latency, evFrame, i, 1-side, o.number|duplicateBit, frame)
		}
		if chance(Hash(n.opts.Seed, saltReorder, p.pair, p.dial, uint64(k)), s.Reorder) {
			at, e.lastArrival = at+e.latency, before
		}
	}
	n.scheduleAtEnd(at, evFrame, i, 1-side, o.number, frame)
}

// Stream marks the link as a byte stream: lost data is retransmitted, and nothing is duplicated or reordered.
func (n *Net) Stream(host int, id ID) {
	if r, ok := n.hosts[host].ref(id); ok {
		n.links[r.link].stream = true
	}
}

// SkipFrame counts a frame that was delivered outside the simulated network. Later frames then get the same random
// draws as if the frame had been passed to Send.
func (n *Net) SkipFrame(host int, id ID) {
	if r, ok := n.hosts[host].ref(id); ok {
		n.links[r.link].ends[r.side].sent++
	}
}

// duplicateBit is set in the frame number of a duplicated frame, to give its event a distinct key.
const duplicateBit = 1 << 31

func (n *Net) dropFrame(l *link, side uint8, frame []byte, why DropReason) {
	n.counts.Lost++
	if w := n.opts.Watcher; w != nil {
		w.FrameLost(l.direction(side), frame, why)
	}
}

func (n *Net) onSent(v payload) {
	defer n.release(v.link)
	e := &n.links[v.link].ends[v.side]
	host, id, over := int(e.host), e.id, e.closing
	e.busy = false
	if e.state == open {
		n.opts.Driver.Sent(host, id)
	}
	if e := &n.links[v.link].ends[v.side]; over && e.state == open {
		n.closeEnd(v.link, v.side)
	}
}

// accepts reports whether a frame that arrives now at the given side of a link is delivered to the driver.
func (n *Net) accepts(l *link, side uint8) bool {
	return n.linkReaches(l, 1-side) && l.ends[side].state == open && !l.ends[1-side].cut
}

func (n *Net) onFrame(h *host, v payload) {
	defer n.release(v.link)
	l := &n.links[v.link]
	e := &l.ends[v.side]
	switch {
	case n.accepts(l, v.side):
		n.opts.Driver.Frame(int(h.id), e.id, v.frame)
	case !n.linkReaches(l, 1-v.side):
		n.endDirection(l, 1-v.side)
		n.dropFrame(l, 1-v.side, v.frame, Cut)
	case e.state == down: // reply with a reset, so that the sender learns that the link is gone
		n.dropFrame(l, 1-v.side, v.frame, NoReceiver)
		n.sendEnd(v.link, v.side, true)
	case l.ends[1-v.side].cut:
		n.dropFrame(l, 1-v.side, v.frame, LinkBroken)
	default:
		n.dropFrame(l, 1-v.side, v.frame, NoReceiver)
	}
}

// Close closes a link once the frame that is being sent, if any, has left the host. Driver.Down is called at that
// instant. Close does not wait for frames that a rate or an MTU holds back; they reach the peer before the close
// notification does. Closing a link that is not open is an error, reported by Err.
func (n *Net) Close(host int, id ID) {
	h := &n.hosts[host]
	r, ok := h.ref(id)
	if !ok || n.links[r.link].ends[r.side].state != open || n.links[r.link].ends[r.side].closing {
		n.Fail(fmt.Errorf("n%d closes link %d, which is not open", host, id))
		return
	}
	if e := &n.links[r.link].ends[r.side]; e.busy {
		e.closing = true
		n.unblock(n.shaper.flowOf(r.link, r.side)) // a stalled link would otherwise never close
		return
	}
	n.closeEnd(r.link, r.side)
}

// Abort makes the peer see the link as broken when the host closes the link or crashes.
func (n *Net) Abort(host int, id ID) {
	if r, ok := n.hosts[host].ref(id); ok {
		n.links[r.link].ends[r.side].aborted = true
	}
}

func (n *Net) closeEnd(i int32, side uint8) {
	n.links[i].ends[side].state = closing
	n.scheduleAtEnd(n.now, evEnd, i, side, 0, nil)
	n.sendEnd(i, side, false)
}

// sendEnd notifies the other side that the link has closed, unless it has been notified already.
//
// isBroken is false for Close and Crash. It is true for Break and Reset, and when the other side has sent something to a
// host that no longer knows the link. That happens if the host's crash went unnoticed, because it was silent, or
// occurred during a partition or before the link was established.
func (n *Net) sendEnd(i int32, side uint8, isBroken bool) {
	l := &n.links[i]
	e := &l.ends[side]
	if e.endSent {
		return
	}
	if !n.linkReaches(l, side) && !n.retransmits(l, side) {
		n.endDirection(l, side)
		return
	}
	e.endSent, e.broken = true, isBroken || e.aborted
	if f := n.shaper.flowOf(i, side); f != nil {
		f.queue = append(f.queue, outgoing{}) // the notification must not overtake buffered frames
		return
	}
	n.transmitEnd(i, side)
}

// transmitEnd schedules the arrival of the close notification from one side of link i.
func (n *Net) transmitEnd(i int32, side uint8) {
	l := &n.links[i]
	e := &l.ends[side]
	n.scheduleAtEnd(n.arrival(l, side, e.sent, 0), evEnd, i, 1-side, e.sent+1, nil)
}

func (n *Net) onEnd(h *host, v payload) {
	defer n.release(v.link)
	l := &n.links[v.link]
	e := &l.ends[v.side]
	if e.state == open && !n.linkReaches(l, 1-v.side) { // a partition drops the close notification
		n.endDirection(l, 1-v.side)
		l.ends[1-v.side].endSent = false
		return
	}
	was, id, broken := e.state, e.id, l.ends[1-v.side].broken
	e.endSent = true
	if w := n.opts.Watcher; w != nil && e.watched {
		w.LinkDown(l.direction(v.side))
	}
	n.setDown(v.link, v.side)
	if was != open && was != closing {
		return
	}
	h.refs = slices.DeleteFunc(h.refs, func(r ref) bool { return r.id == id })
	n.opts.Driver.Down(int(h.id), id, broken)
}
