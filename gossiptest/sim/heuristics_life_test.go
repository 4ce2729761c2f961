package sim_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// This file measures what the heuristics of the broadcast trees and the overlay are for. It takes a cluster through
// the phases of its life, on several kinds of network, and records the same figures in each phase.

// A setting is a kind of cluster and network.
type setting struct {
	name      string
	nodes     int
	zones     int           // number of zones, or 0
	near, far time.Duration // latency within a zone and between zones
	labels    bool          // the nodes know their zones
	regions   bool          // zones 2k and 2k+1 are only 1.5 ms apart
	loss      float64       // fraction of frames that are retransmitted; latencies then have a heavy tail too
	bandwidth float64       // bytes per second that each node can send, or 0
	cost      time.Duration // CPU time of a step, on processors that four nodes share, or 0
	maxPeers  int
	drops     float64 // fraction of frames that are lost for good
	walled    bool    // every third node, except the seeds, cannot be dialed
}

var settings = []setting{
	{name: "small", nodes: 12},
	{name: "large", nodes: 104},
	{name: "regions", nodes: 48, zones: 3, near: time.Millisecond, far: 30 * time.Millisecond},
	{name: "zones", nodes: 36, zones: 3, near: 100 * time.Microsecond, far: 1500 * time.Microsecond, labels: true},
	{name: "global", nodes: 36, zones: 4, near: 100 * time.Microsecond, far: 30 * time.Millisecond, labels: true, regions: true},
	{name: "lossy", nodes: 30, loss: 0.05},
	{name: "narrow", nodes: 16, bandwidth: 2e6},
	{name: "busy", nodes: 24, cost: 400 * time.Microsecond},
	{name: "tight", nodes: 30, maxPeers: 3},
	{name: "walled", nodes: 24, walled: true, maxPeers: 4},
	{name: "leaky", nodes: 16, bandwidth: 1e6, drops: 0.02},
	{name: "continents", nodes: 111, zones: 3, near: time.Millisecond, far: 30 * time.Millisecond},
	{name: "thousand", nodes: 1000},
}

// figures maps "phase.figure" to a measurement, for which lower is better. Times are in milliseconds.
//
//	mean, last  time until a node has a write, and until all have it; both are averages over the writes
//	copies      copies of entries received, for each one that was needed
//	bytes       control bytes for each node, without pings
//	cross       copies that crossed between zones, for each one that was needed
//	hot         frames sent by the busiest node, relative to the average
//	dials       dials for each node
//	time        time until the nodes that started have all entries
type figures map[string]float64

// A life is one simulation of a setting.
type life struct {
	setting
	tb      testing.TB
	s       *sim.Swarm
	rand    *rand.Rand
	figures figures
	writers []int // the nodes that write often; they never crash
	others  []int // the remaining initial nodes, in the order of their turns to write
	writes  int
	since   []time.Duration // when each node last started

	// These fields describe the current phase.
	from     time.Duration
	arrivals map[int]time.Duration // the longest delay of each write
	total    time.Duration         // the sum of the delays
	timed    int                   // the number of delays
	learned  int
	crossed  int
	sent     []int
}

// joiners is the number of nodes that join a cluster in the course of its life.
const joiners = 8

func newLife(tb testing.TB, set setting, seed uint64) *life {
	all := set.nodes + joiners
	l := &life{setting: set, tb: tb, rand: rand.New(rand.NewPCG(seed, 1)), figures: figures{}, since: make([]time.Duration, all)}
	opts := sim.Options{Nodes: all, Seed: seed, MaxPeers: set.maxPeers, Loss: set.loss, DatagramLoss: set.drops, OnEvent: l.count, OnLearn: l.learn}
	if set.loss > 0 {
		opts.Spread, opts.Jitter = sim.LogNormal, 0.5
	}
	if set.zones > 0 {
		opts.Distance = l.distance
	}
	if set.labels {
		opts.Zone = func(node int) string { return fmt.Sprint("zone-", node%set.zones) }
	}
	if set.cost > 0 {
		opts.Processors, opts.Batch = set.nodes/4, time.Millisecond
	}
	l.s = sim.New(opts)
	for i := range all {
		l.s.SetBandwidth(i, set.bandwidth)
		l.s.Busy(i, set.cost)
		l.s.SetFirewall(i, set.walled && i > 2 && i%3 == 0)
	}
	order := l.rand.Perm(set.nodes)
	n := min(8, set.nodes/3)
	l.writers, l.others = order[:n], order[n:]
	return l
}

func (l *life) distance(a, b int) time.Duration {
	switch a, b = a%l.zones, b%l.zones; {
	case a == b:
		return l.near
	case l.regions && a/2 == b/2:
		return 1500 * time.Microsecond
	}
	return l.far
}

func (l *life) count(e sim.Event) {
	switch e.Kind {
	case sim.NodeUp:
		l.since[e.Node] = e.At
	case sim.FrameSent:
		l.sent[e.Node]++
	case sim.FrameReceived:
		if l.zones > 0 && e.Peer >= 0 && l.distance(e.Node, e.Peer) == l.far {
			l.crossed += len(e.Writes)
		}
	}
}

func (l *life) learn(e sim.Learned) {
	l.learned++
	if strings.HasPrefix(e.Key, "w/") && e.Written >= l.since[e.Node] {
		delay := e.At - max(e.Written, l.from)
		l.arrivals[e.N] = max(l.arrivals[e.N], delay)
		l.total += delay
		l.timed++
	}
}

// phase runs f, waits for the nodes to converge, and records the figures.
func (l *life) phase(name string, f func()) {
	l.from, l.arrivals, l.sent = l.s.Now(), map[int]time.Duration{}, make([]int, l.s.Len())
	l.total, l.timed, l.learned, l.crossed = 0, 0, 0, 0
	before := l.s.Stats()
	f()
	l.converge(name)
	l.s.RunFor(300 * time.Millisecond) // for late duplicates
	after, nodes := l.s.Stats(), float64(l.nodes)
	set := func(figure string, value float64) { l.figures[name+"."+figure] = value }
	set("bytes", float64(after.Control-after.Quiet-before.Control+before.Quiet)/nodes)
	set("dials", float64(after.Dials-before.Dials)/nodes)
	frames := 0
	for _, n := range l.sent {
		frames += n
	}
	set("hot", float64(slices.Max(l.sent))*nodes/float64(max(frames, 1)))
	if l.learned > 0 {
		set("copies", float64(after.Infos-before.Infos)/float64(l.learned))
	}
	if l.learned > 0 && l.zones > 0 {
		set("cross", float64(l.crossed)/float64(l.learned))
	}
	if l.timed > 0 {
		var last time.Duration
		for _, d := range l.arrivals {
			last += d
		}
		set("mean", millis(l.total)/float64(l.timed))
		set("last", millis(last)/float64(len(l.arrivals)))
	}
}

func millis(d time.Duration) float64 { return d.Seconds() * 1e3 }

func (l *life) converge(phase string) {
	if err := l.s.RunUntil(l.s.Converged, time.Minute); err != nil {
		l.tb.Fatalf("%s, phase %s: %v", l.name, phase, err)
	}
}

// write writes one entry of the given size on each of the running nodes, with a pause after each.
func (l *life) write(nodes []int, size int, pause time.Duration) {
	for _, node := range nodes {
		if !l.s.Running(node) {
			continue
		}
		l.writes++
		if err := l.s.Add(node, fmt.Sprint("w/", l.writes), make([]byte, size), 0); err != nil {
			l.tb.Fatal(err)
		}
		l.s.RunFor(pause)
	}
}

// rounds lets the frequent writers write n times each.
func (l *life) rounds(n int) { l.write(slices.Repeat(l.writers, n), 100, 100*time.Millisecond) }

// rare lets some of the nodes write that hardly ever do, and whose trees have therefore not been repaired.
func (l *life) rare() {
	n := min(8, len(l.others)/4)
	l.write(l.others[:n], 100, 100*time.Millisecond)
	l.others = slices.Concat(l.others[n:], l.others[:n])
}

// start starts the nodes in the range [from, to) within one latency, and returns how long they take to converge.
func (l *life) start(from, to int) float64 {
	begin := l.s.Now()
	for i := from; i < to; i++ {
		l.s.After(time.Duration(l.rand.Int64N(int64(10*time.Millisecond))), func() { l.s.Start(i) })
	}
	l.s.RunFor(10 * time.Millisecond)
	l.converge("start")
	return millis(l.s.Now() - begin)
}

// run takes the cluster through the phases up to the one named last, or through all of them if last is "".
func (l *life) run(last string) figures {
	const ms = time.Millisecond
	var victims []int
	phases := []struct {
		name string
		run  func()
	}{
		{"cold", func() { l.figures["cold.time"] = l.start(0, l.nodes) }},
		{"settle", func() { l.s.RunFor(8 * time.Second) }},
		{"rare", l.rare},
		{"young", func() { l.rounds(4) }},
		{"steady", func() { l.rounds(2) }},
		{"batch", func() { l.write(slices.Repeat(l.writers[:1], 4000/l.nodes), 2000, 0) }},
		{"burst", func() { l.write(slices.Repeat(l.writers[:3], 2400/l.nodes), 100, ms/2) }},
		{"join", func() {
			for i := range joiners / 2 {
				l.figures["join.time"] += l.start(l.nodes+i, l.nodes+i+1) / (joiners / 2)
				l.s.RunFor(600 * ms)
			}
		}},
		{"scale", func() { l.figures["scale.time"] = l.start(l.nodes+joiners/2, l.nodes+joiners) }},
		{"joined", func() { l.write([]int{l.nodes, l.nodes + 1, l.nodes + 6, l.nodes + 7}, 100, 100*ms); l.rare() }},
		{"crash", func() {
			victims = l.others[len(l.others)-l.nodes/6:]
			l.write(l.writers, 100, ms)
			for _, node := range victims {
				l.s.Crash(node)
			}
			l.write(slices.Repeat(l.writers, 3), 100, 4*ms)
		}},
		{"crashed", func() { l.rounds(2); l.rare() }},
		{"restart", func() {
			l.s.Start(victims...)
			l.write(slices.Repeat(l.writers, 4), 100, 20*ms)
		}},
		{"split", func() {
			l.s.Partition(l.rand.Perm(l.nodes)[:l.nodes/2])
			l.write(slices.Repeat(l.writers, 2), 100, 3*time.Second/time.Duration(len(l.writers)))
			l.s.Heal()
			l.from, l.total, l.timed = l.s.Now(), 0, 0 // time only what had to wait for the partition to heal
			clear(l.arrivals)
		}},
		{"shed", func() { l.s.RunFor(7 * time.Second) }},
		{"healed", func() { l.rounds(2); l.rare() }},
	}
	for _, p := range phases {
		l.phase(p.name, p.run)
		if p.name == last {
			break
		}
	}
	return l.figures
}
