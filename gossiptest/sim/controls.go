package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// Crash ends the process of the node. The node loses everything it holds, except what
// [Options.KeepInfos] names, and its peers see their links end. Crash does nothing if the node is down.
func (s *Swarm) Crash(node int) {
	n := &s.nodes[node]
	if !n.running() {
		return
	}
	s.logLife(n, NodeDown, "crash")
	s.net.Crash(node)
	s.halt(n)
}

// Silence ends the node together with its host: its peers are not notified, and dials to it time out.
func (s *Swarm) Silence(node int) {
	n := &s.nodes[node]
	if n.running() {
		s.logLife(n, NodeDown, "silence")
		s.halt(n)
	}
	s.net.Silence(node)
}

// Restart starts the node again: empty, and remembering only the incarnation of its last run, and what
// [Options.KeepInfos] names. If the node is running, it crashes first. A peer that still has a link with
// an earlier run learns that it has ended when it next sends a frame.
func (s *Swarm) Restart(node int) {
	s.Crash(node)
	s.boot(&s.nodes[node])
}

// Wipe empties the node's store: its next run will know neither the incarnation of this one nor its infos.
func (s *Swarm) Wipe(node int) { s.nodes[node].stored = 0 }

// Churn makes random running nodes crash during d. Each second, the given share of all nodes
// crashes, spread over that second. Each of them restarts empty after pause. The draws for a node
// depend only on the node and the number of seconds since the call. So other faults do not
// change them, and Churn does not change the draws of other faults.
func (s *Swarm) Churn(share float64, pause, d time.Duration) {
	if !(share >= 0 && share <= 1) {
		panic(fmt.Sprintf("sim: Churn: share is %v, want 0 to 1", share))
	}
	s.churn(share, pause, s.in(d), 0)
}

// churn schedules the crashes of second n, and then the next call.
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

// SetLoss sets the share of frames that are lost from now on. A stream sends a lost frame again: it arrives
// four mean latencies later, eight if it is lost twice, and so on. All later frames in that direction of the
// link wait for it. A lost datagram is gone, and its link stays up; this simulates a transport that breaks
// the contract of a link. SetLoss panics unless stream is from 0 to 0.9 and datagram from 0 to 1.
func (s *Swarm) SetLoss(stream, datagram float64) {
	checkLoss(stream, datagram)
	s.net.SetLoss(stream, datagram)
}

// Loss returns the shares of frames that are lost now, as passed to SetLoss or set in [Options].
func (s *Swarm) Loss() (stream, datagram float64) { return s.net.Loss() }

func checkLoss(stream, datagram float64) {
	if !(stream >= 0 && stream <= 0.9 && datagram >= 0 && datagram <= 1) {
		panic(fmt.Sprintf("sim: losses of %v and %v, want at most 0.9 for streams and 1 for datagrams", stream, datagram))
	}
}

// Slow multiplies the latency of all frames sent from now on to or from the node by factor; 1
// restores the normal latency. Dials take no longer. Slow panics unless factor is from 1 to 1000.
func (s *Swarm) Slow(node int, factor float64) {
	if !(factor >= 1 && factor <= 1000) {
		panic(fmt.Sprintf("sim: Slow: factor of n%d is %v, want 1 to 1000", node, factor))
	}
	s.net.Slow(node, factor)
}

// SetBandwidth limits what the node sends from now on to rate bytes a second, one frame after the
// other; 0 removes the limit. It panics if rate is negative or NaN.
func (s *Swarm) SetBandwidth(node int, rate float64) {
	if !(rate >= 0) {
		panic(fmt.Sprintf("sim: SetBandwidth: rate of n%d is %v, want 0 or more", node, rate))
	}
	s.net.SetBandwidth(node, rate)
}

// Busy makes each step of the node take cost of its processor's time from now on: for a frame that arrives
// or has been sent, a timer, or the end of a dial. To open a link, or to give up a dial, takes twelve times
// as long. What happens to the nodes of that processor meanwhile waits, in order, and a dial that has waited
// for longer than [Options.DialTimeout] fails. 0 restores steps that take no time. Busy panics if cost is
// negative.
//
// A step of a real node takes tens of microseconds. If busy loops of other programs leave a tenth of the
// processor to the nodes, it takes ten times as long.
func (s *Swarm) Busy(node int, cost time.Duration) {
	if cost < 0 {
		panic(fmt.Sprintf("sim: Busy: cost of n%d is %v, want no negative one", node, cost))
	}
	s.net.SetWork(node, cost)
}

// Partition splits the network into the given groups of nodes. Nodes in no group form another one.
// It replaces an earlier partition, and keeps one-way cuts.
func (s *Swarm) Partition(groups ...[]int) {
	part := make([]int, len(s.nodes))
	for g, nodes := range groups {
		for _, i := range nodes {
			part[i] = g + 1
		}
	}
	s.net.Partition(func(node int) int { return part[node] })
}

// OneWay stops all frames from each node of from to each node of to, but not in the other
// direction. It adds to earlier cuts and to a partition. A dial in either direction times out,
// since its answer has to come back.
func (s *Swarm) OneWay(from, to []int) { s.net.OneWay(from, to) }

// Heal ends the partition and all one-way cuts. A link that lost something to a cut stays dead, and the nodes
// have to find out: in both directions if both were cut, otherwise in the direction that was cut.
func (s *Swarm) Heal() { s.net.Heal() }

// SetClock sets the node's wall clock ahead of the time of the Swarm by offset, or behind if offset
// is negative. From now on both clocks of the node gain drift seconds each second. So the wall
// clock jumps, and the monotonic clock does not. A node keeps its clocks across crashes. SetClock
// panics unless drift is from -0.5 to 1.
func (s *Swarm) SetClock(node int, offset time.Duration, drift float64) {
	if !(drift >= -0.5 && drift <= 1) {
		panic(fmt.Sprintf("sim: SetClock: drift of n%d is %v, want -0.5 to 1", node, drift))
	}
	s.net.SetClock(node, offset, drift)
}

// Clock returns how far the node's wall clock is ahead of the time of the Swarm.
func (s *Swarm) Clock(node int) time.Duration { return s.net.Clock(node) }
