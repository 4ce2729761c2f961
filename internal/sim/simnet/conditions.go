package simnet

import "time"

// SetLoss sets the share of frames that are lost from now on. A stream sends a lost frame again: it
// arrives four mean latencies later, eight if it is lost twice, and so on. All later frames in that
// direction of the link wait for it. A lost datagram is gone, and its link stays up.
func (n *Net) SetLoss(stream, datagram float64) { n.opts.Loss, n.opts.DatagramLoss = stream, datagram }

// Loss returns the shares of frames that are lost now.
func (n *Net) Loss() (stream, datagram float64) { return n.opts.Loss, n.opts.DatagramLoss }

// Slow multiplies the latency of all frames sent from now on to or from the host by factor; 1
// restores the normal latency. Dials take no longer.
func (n *Net) Slow(host int, factor float64) {
	if factor == 1 {
		factor = 0
	}
	n.hosts[host].slow = factor
}

// Partition splits the network: host i belongs to part(i). It replaces an earlier partition, and
// keeps one-way cuts.
func (n *Net) Partition(part func(host int) int) {
	for i := range n.hosts {
		n.hosts[i].part = int32(part(i))
	}
}

// OneWay stops all frames from each host of from to each host of to, but not in the other
// direction. It adds to earlier cuts and to a partition.
func (n *Net) OneWay(from, to []int) {
	for _, i := range from {
		n.hosts[i].cutsFrom.add(n.cuts)
	}
	for _, i := range to {
		n.hosts[i].cutsTo.add(n.cuts)
	}
	n.cuts++
}

// cutSet is a set of one-way cuts, one bit each.
type cutSet []uint64

func (c *cutSet) add(n int) {
	for len(*c) <= n/64 {
		*c = append(*c, 0)
	}
	(*c)[n/64] |= 1 << (n % 64)
}

func (c cutSet) share(other cutSet) bool {
	for i := range min(len(c), len(other)) {
		if c[i]&other[i] != 0 {
			return true
		}
	}
	return false
}

// Heal ends the partition and all one-way cuts. A link that lost something to a cut stays dead: in
// both directions if both were cut, otherwise in the direction that was cut.
func (n *Net) Heal() {
	for i := range n.hosts {
		h := &n.hosts[i]
		h.part, h.cutsFrom, h.cutsTo = 0, h.cutsFrom[:0], h.cutsTo[:0]
	}
	n.cuts = 0
}

// Reset ends, as broken and at both ends, each link that lost something to a cut and whose hosts
// can reach each other again in both directions. This is what TCP does: the hosts retransmit, and
// are answered by a reset.
func (n *Net) Reset() {
	for i := range n.links {
		l := &n.links[i]
		if l.refs > 0 && (l.ends[0].cut || l.ends[1].cut) && n.linkReaches(l, 0) && n.linkReaches(l, 1) {
			n.sendEnd(int32(i), 0, true)
			n.sendEnd(int32(i), 1, true)
		}
	}
}

// Break ends each link between two hosts as broken, at both ends, after what is in flight. It
// returns the number of these links.
func (n *Net) Break(a, b int) (links int) {
	for i := range n.links {
		l := &n.links[i]
		from, to := int(l.ends[0].host), int(l.ends[1].host)
		if l.refs > 0 && l.ends[0].state == open && l.ends[1].state == open && (from == a && to == b || from == b && to == a) {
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

// Disorder is the share of datagrams that links duplicate or reorder, against the transport contract.
type Disorder struct {
	Duplicate float64 // arrive twice
	Reorder   float64 // arrive one latency late, after frames sent later
}

// SetDisorder sets the duplication and reordering of frames sent from now on.
func (n *Net) SetDisorder(s Disorder) { n.opts.disorder = s }

// burst is the duration of a loss burst, see SetBursts.
const burst = 50 * time.Millisecond

// SetBursts makes streams lose everything they send during bursts of 50 ms, which take up the given
// share of time. Lost data is sent again.
func (n *Net) SetBursts(share float64) { n.opts.bursts = share }

// bursting reports whether a loss burst is in progress.
func (n *Net) bursting() bool {
	return n.opts.bursts > 0 && chance(Hash(n.opts.Seed, saltBurst, uint64(n.now/int64(burst))), n.opts.bursts)
}

// SetBandwidth limits what the host sends from now on to rate bytes a second, one frame after the
// other; 0 removes the limit.
func (n *Net) SetBandwidth(host int, rate float64) {
	h := &n.hosts[host]
	h.bandwidth, h.freeAt = rate, max(h.freeAt, n.now)
}

// departure returns when a frame of the given size has left its host.
func (n *Net) departure(h *host, bytes int) int64 {
	if h.bandwidth == 0 {
		return n.now
	}
	h.freeAt = max(h.freeAt, n.now) + int64(float64(bytes)/h.bandwidth*float64(time.Second))
	return h.freeAt
}

// Pause freezes a host: its events are postponed until Resume.
func (n *Net) Pause(host int) { n.hosts[host].paused = true }

// Resume ends a pause.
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
