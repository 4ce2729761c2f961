package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// Crash kills the node's process. The node loses its entries unless [Options.KeepInfos] is set, and its peers see
// their links to it close. Crash does nothing if the node is already down.
func (s *Swarm) Crash(node int) {
	n := &s.nodes[node]
	if !n.running() {
		return
	}
	s.logUpDown(n, NodeDown, "crash")
	s.net.Crash(node)
	s.halt(n)
}

// Silence stops the node and turns its host into a black hole: its peers are not notified, and dials to it time
// out.
func (s *Swarm) Silence(node int) {
	n := &s.nodes[node]
	if n.running() {
		s.logUpDown(n, NodeDown, "silence")
		s.halt(n)
	}
	s.net.Silence(node)
}

// Restart starts the node again, crashing it first if it is running. The node remembers only its previous
// incarnation number and, with [Options.KeepInfos], its persisted entries. A peer that still has a link to an
// earlier incarnation discovers that the link is closed when it next sends a frame.
func (s *Swarm) Restart(node int) {
	s.Crash(node)
	s.boot(&s.nodes[node])
}

// Wipe erases the node's store, so that it next starts without its previous incarnation number or any persisted
// entries.
func (s *Swarm) Wipe(node int) { s.nodes[node].stored = 0 }

// Churn crashes random running nodes for the duration d. In each second, the given share of all nodes crashes, at
// random times. Each crashed node restarts after the given pause. Churn panics unless share is between 0 and 1.
//
// The random choices for a node depend only on the seed, the node and the number of seconds since the call, so
// Churn and other faults do not affect each other's choices.
func (s *Swarm) Churn(share float64, pause, d time.Duration) {
	if !(share >= 0 && share <= 1) {
		panic(fmt.Sprintf("sim: Churn: share is %v, want 0 to 1", share))
	}
	s.churn(share, pause, s.deadline(d), 0)
}

// churn schedules the crashes for the nth second of a Churn call, and then schedules itself for the next second.
func (s *Swarm) churn(share float64, pause time.Duration, end time.Duration, n uint64) {
	if s.Now() >= end {
		return
	}
	per := share * float64(len(s.nodes))
	whole := int(per*float64(n+1)+1e-9) - int(per*float64(n)+1e-9)
	type draw struct {
		node int32
		h    uint64
	}
	var draws []draw
	for i := range s.nodes {
		if s.nodes[i].running() {
			draws = append(draws, draw{int32(i), simnet.Hash(s.opts.Seed, saltChurn, n, uint64(i))})
		}
	}
	slices.SortFunc(draws, func(a, b draw) int { return cmp.Compare(a.h, b.h) })
	for _, v := range draws[:min(whole, len(draws))] {
		at := time.Duration(simnet.Below(simnet.Hash(s.opts.Seed, saltChurn, n, uint64(v.node), 1), int64(time.Second)))
		if s.Now()+at >= end {
			continue
		}
		s.After(at, func() {
			if !s.nodes[v.node].running() {
				return
			}
			s.Crash(int(v.node))
			s.After(pause, func() { s.Start(int(v.node)) })
		})
	}
	s.After(time.Second, func() { s.churn(share, pause, end, n+1) })
}

// SetLoss sets the fractions of frames that are lost from now on. It panics unless stream is between 0 and 0.9 and
// datagram is between 0 and 1.
//
// A stream loss is repaired by retransmission: the frame arrives four mean latencies late, eight if it is lost
// twice, and so on, and it blocks all later frames in that direction of the link. A datagram loss is permanent and
// leaves the link open, which simulates a transport that violates the link contract.
func (s *Swarm) SetLoss(stream, datagram float64) {
	checkLoss(stream, datagram)
	s.net.SetLoss(stream, datagram)
}

// Loss returns the current loss rates, as set by [Swarm.SetLoss] or in [Options].
func (s *Swarm) Loss() (stream, datagram float64) { return s.net.Loss() }

func checkLoss(stream, datagram float64) {
	if !(stream >= 0 && stream <= 0.9 && datagram >= 0 && datagram <= 1) {
		panic(fmt.Sprintf("sim: loss rates are %v and %v, want at most 0.9 for streams and 1 for datagrams", stream, datagram))
	}
}

// Slow multiplies the latency of future frames to and from the node by factor. A factor of 1 restores the normal
// latency. Dials are not affected. Slow panics unless factor is between 1 and 1000.
func (s *Swarm) Slow(node int, factor float64) {
	if !(factor >= 1 && factor <= 1000) {
		panic(fmt.Sprintf("sim: Slow: factor of n%d is %v, want 1 to 1000", node, factor))
	}
	s.net.Slow(node, factor)
}

// SetBandwidth limits the node to sending rate bytes per second, one frame at a time. A rate of 0 removes the
// limit. SetBandwidth panics if rate is negative or NaN.
func (s *Swarm) SetBandwidth(node int, rate float64) {
	checkRate("SetBandwidth", node, rate)
	s.net.SetBandwidth(node, rate)
}

// SetHostRate puts the node behind a line that carries rate bytes per second in each direction. The node's links
// share the line equally, and a link that needs less leaves the rest to the others. A send completes once at most a
// socket buffer of 16 KiB remains to be sent on its link. A rate of 0 removes the limit. SetHostRate panics if rate
// is negative or NaN.
func (s *Swarm) SetHostRate(node int, rate float64) {
	checkRate("SetHostRate", node, rate)
	s.net.SetHostRate(node, rate)
}

// SetLinkRate is like [Swarm.SetHostRate], but limits only the traffic between nodes a and b. It panics if neither
// node exists.
func (s *Swarm) SetLinkRate(a, b int, rate float64) {
	checkRate("SetLinkRate", a, rate)
	s.checkPath("SetLinkRate", a, b)
	s.net.SetLinkRate(a, b, rate)
}

func (s *Swarm) checkPath(caller string, a, b int) {
	exists := func(node int) bool { return node >= 0 && node < len(s.nodes) }
	if !exists(a) && !exists(b) {
		panic(fmt.Sprintf("sim: %s: neither n%d nor n%d exists in a swarm of %d", caller, a, b, len(s.nodes)))
	}
}

func checkRate(caller string, node int, rate float64) {
	if !(rate >= 0) {
		panic(fmt.Sprintf("sim: %s: rate of n%d is %v, want 0 or more", caller, node, rate))
	}
}

// SetMTU makes the path between nodes a and b drop packets of more than size bytes. As with TCP, a direction of a
// link stalls at its first larger frame, and resumes when the limit is lifted. A size of 0 removes the limit. SetMTU
// panics if size is negative, or if neither node exists.
func (s *Swarm) SetMTU(a, b, size int) {
	if size < 0 {
		panic(fmt.Sprintf("sim: SetMTU: size between n%d and n%d is %d, want 0 or more", a, b, size))
	}
	s.checkPath("SetMTU", a, b)
	s.net.SetMTU(a, b, size)
}

// SetFirewall sets whether dials to the node time out. The node's own dials and its open links are not affected.
// The firewall of a dial-only node (see [Options.DialOnly]) cannot be turned off.
func (s *Swarm) SetFirewall(node int, on bool) { s.net.SetFirewall(node, on || s.opts.dialOnly(node)) }

// Busy simulates CPU load. From now on, each step of the node occupies its processor for cost. A step handles a
// received frame, a completed send, a timer or a completed dial. Opening a link or abandoning a dial costs twelve
// times as much. Meanwhile, the inputs of all nodes on that processor are queued in order, and a dial that waits
// longer than [Options.DialTimeout] fails. A cost of 0 makes steps instantaneous again. Busy panics if cost is
// negative.
//
// For reference, a step of a real node takes tens of microseconds, or ten times as long if other programs use 90%
// of the CPU.
func (s *Swarm) Busy(node int, cost time.Duration) {
	if cost < 0 {
		panic(fmt.Sprintf("sim: Busy: cost of n%d is %v, must not be negative", node, cost))
	}
	s.net.SetWork(node, cost)
}

// Partition splits the network into the given groups of nodes. Nodes that are not listed form one additional group.
// The partition replaces any earlier one; blocks set by [Swarm.OneWay] remain.
func (s *Swarm) Partition(groups ...[]int) {
	part := make([]int, len(s.nodes))
	for g, nodes := range groups {
		for _, i := range nodes {
			part[i] = g + 1
		}
	}
	s.net.Partition(func(node int) int { return part[node] })
}

// OneWay blocks all frames that the nodes listed in "from" send to the nodes listed in "to". Frames in the reverse
// direction still arrive. The block adds to earlier one-way blocks and to any partition. Dials time out in both
// directions, because a dial needs a round trip.
func (s *Swarm) OneWay(from, to []int) { s.net.OneWay(from, to) }

// Heal removes the partition and all one-way blocks. A link that dropped a frame while it was blocked stays dead in
// each direction that was blocked, and the nodes must detect the failure themselves.
func (s *Swarm) Heal() { s.net.Heal() }

// SetClock sets the node's wall clock to the Swarm's time plus offset, which may be negative. The monotonic clock
// does not jump. From now on, both clocks gain drift seconds per second. The settings survive crashes. SetClock
// panics unless drift is between -0.5 and 1.
func (s *Swarm) SetClock(node int, offset time.Duration, drift float64) {
	if !(drift >= -0.5 && drift <= 1) {
		panic(fmt.Sprintf("sim: SetClock: drift of n%d is %v, want -0.5 to 1", node, drift))
	}
	s.net.SetClock(node, offset, drift)
}

// Clock returns how far the node's wall clock is ahead of the Swarm's time.
func (s *Swarm) Clock(node int) time.Duration { return s.net.Clock(node) }
