package simnet

import "time"

// SetLoss sets the fractions of frames that are lost from now on.
//
// A stream loss is retransmitted: the frame arrives four mean latencies late for each time that it is lost, and
// later frames in that direction wait for it. A datagram loss is permanent, and the link stays up.
func (n *Net) SetLoss(stream, datagram float64) { n.opts.Loss, n.opts.DatagramLoss = stream, datagram }

// Loss returns the current loss rates; see [Net.SetLoss].
func (n *Net) Loss() (stream, datagram float64) { return n.opts.Loss, n.opts.DatagramLoss }

// Slow multiplies the latency of all later frames to or from the host by factor. A factor of 1 restores the normal
// latency. Dials are not slowed.
func (n *Net) Slow(host int, factor float64) {
	if factor == 1 {
		factor = 0
	}
	n.hosts[host].slow = factor
}

// Partition splits the network so that host i is in group part(i). It replaces any earlier partition, but keeps the
// blocks set by OneWay.
func (n *Net) Partition(part func(host int) int) {
	for i := range n.hosts {
		n.hosts[i].part = int32(part(i))
	}
}

// OneWay drops all frames that the senders send to the receivers. Frames in the opposite direction still arrive. The
// block adds to earlier one-way blocks and to any partition.
func (n *Net) OneWay(senders, receivers []int) {
	for _, i := range senders {
		n.hosts[i].cutsFrom.add(n.cuts)
	}
	for _, i := range receivers {
		n.hosts[i].cutsTo.add(n.cuts)
	}
	n.cuts++
}

// cutSet is a bit set with one bit for each call of OneWay.
type cutSet []uint64

func (c *cutSet) add(n int) {
	for len(*c) <= n/64 {
		*c = append(*c, 0)
	}
	(*c)[n/64] |= 1 << (n % 64)
}

func (c cutSet) intersects(other cutSet) bool {
	for i := range min(len(c), len(other)) {
		if c[i]&other[i] != 0 {
			return true
		}
	}
	return false
}

// Heal removes the partition and all one-way blocks. A link that lost data while it was blocked stays dead in each
// direction that was blocked; see [Net.Reset].
func (n *Net) Heal() {
	for i := range n.hosts {
		h := &n.hosts[i]
		h.part, h.cutsFrom, h.cutsTo = 0, h.cutsFrom[:0], h.cutsTo[:0]
	}
	n.cuts = 0
}

// Reset breaks every link that lost data to a partition and whose hosts can reach each other again. Both ends are
// notified. This models TCP, where a host retransmits and gets a reset in reply.
func (n *Net) Reset() {
	for i := range n.links {
		l := &n.links[i]
		if l.refs > 0 && (l.ends[0].cut || l.ends[1].cut) && n.linkReaches(l, 0) && n.linkReaches(l, 1) {
			n.sendEnd(int32(i), 0, true)
			n.sendEnd(int32(i), 1, true)
		}
	}
}

// Break breaks every link between hosts a and b, and returns the number of such links. Both ends are notified after
// the frames in flight have arrived.
func (n *Net) Break(a, b int) (links int) {
	for i := range n.links {
		l := &n.links[i]
		from, to := int(l.ends[0].host), int(l.ends[1].host)
		// A dial succeeds one latency before the other host accepts the link.
		established := l.ends[0].state == open && (l.ends[1].state == open || l.ends[1].state == opening)
		if l.refs > 0 && established && !l.loopback && (from == a && to == b || from == b && to == a) {
			links++
			n.sendEnd(int32(i), 0, true)
			n.sendEnd(int32(i), 1, true)
		}
	}
	return links
}

// Reaches reports whether both hosts are up and the first can reach the second.
func (n *Net) Reaches(from, to int) bool {
	a, b := &n.hosts[from], &n.hosts[to]
	return a.up && b.up && n.reaches(a, b)
}

// Disorder holds the fractions of frames that links duplicate or reorder, in violation of the transport contract.
type Disorder struct {
	Duplicate float64 // fraction of frames that arrive twice
	Reorder   float64 // fraction of frames that arrive one latency late, so that later frames overtake them
}

// SetDisorder sets the duplication and reordering of frames sent from now on.
func (n *Net) SetDisorder(s Disorder) { n.opts.disorder = s }

// burst is the duration of a loss burst; see SetBursts.
const burst = 50 * time.Millisecond

// SetBursts makes the network lose every frame during random 50 ms bursts, which cover the given fraction of the
// time. The lost frames are retransmitted.
func (n *Net) SetBursts(share float64) { n.opts.bursts = share }

// bursting reports whether a loss burst is in progress.
func (n *Net) bursting() bool {
	return n.opts.bursts > 0 && chance(Hash(n.opts.Seed, saltBurst, uint64(n.now/int64(burst))), n.opts.bursts)
}

// SetBandwidth limits the host's outgoing traffic to rate bytes per second, shared by all its links. A rate of 0
// removes the limit.
func (n *Net) SetBandwidth(host int, rate float64) {
	h := &n.hosts[host]
	h.bandwidth, h.freeAt = rate, max(h.freeAt, n.now)
}

// departure reserves bandwidth for a frame of the given size, and returns the time at which its last byte leaves
// the host.
func (n *Net) departure(h *host, bytes int) int64 {
	if h.bandwidth == 0 {
		return n.now
	}
	h.freeAt = max(h.freeAt, n.now) + int64(float64(bytes)/h.bandwidth*float64(time.Second))
	return h.freeAt
}

// Pause freezes a host: its events are postponed until Resume.
func (n *Net) Pause(host int) { n.hosts[host].paused = true }

// Resume ends a pause and schedules the postponed events for the current instant.
func (n *Net) Resume(host int) {
	h := &n.hosts[host]
	h.paused = false
	stash := h.postponed
	h.postponed = nil
	for _, e := range stash {
		if e.class() == evDeadline && e.at == h.scheduled {
			h.scheduled = n.now
		}
		n.schedule(e)
	}
}
