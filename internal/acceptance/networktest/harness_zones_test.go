package networktest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// A layout places the nodes of a simulated cluster. Zones are 1.5 ms apart, and regions 40 ms.
type layout struct {
	nodes      int
	zone       func(node int) int  // nil means three zones of equal size
	region     func(zone int) int  // nil means one region
	unlabeled  func(node int) bool // nil means that every node has a label
	firewalled func(node int) bool // nil means that every node can be dialed
}

// A zoned is a simulated cluster that follows its writes through the network. It counts frames between machines in
// different zones, whatever their labels, and knows nothing about gateways.
type zoned struct {
	*sim.Swarm
	layout
	t      *testing.T
	rng    *rand.Rand
	writes map[int]*spread // by sim.Event.Write
	last   *spread         // the latest write

	bytesAcross int
	onEvent     func(sim.Event) // optional
}

// A spread is the fate of one write.
type spread struct {
	writer  int
	at      time.Duration
	across  int                   // copies that crossed between zones
	arrived map[int]time.Duration // by node
}

// newZoned returns a cluster that has started from nothing and has been running for half a minute.
func newZoned(t *testing.T, seed uint64, l layout) *zoned {
	sample.Admit(t)
	if l.zone == nil {
		l.zone = func(node int) int { return node % 3 }
	}
	z := &zoned{layout: l, t: t, rng: rand.New(rand.NewPCG(seed, 0)), writes: map[int]*spread{}}
	z.Swarm = sim.New(sim.Options{
		Nodes: l.nodes, Seed: seed, Latency: 500 * time.Microsecond, OnEvent: z.record,
		Zone: func(node int) string {
			if l.unlabeled != nil && l.unlabeled(node) {
				return ""
			}
			return fmt.Sprint("zone-", l.zone(node))
		},
		Distance: func(a, b int) time.Duration {
			switch a, b := l.zone(a), l.zone(b); {
			case a == b:
				return 50 * time.Microsecond
			case l.region == nil || l.region(a) == l.region(b):
				return 1500 * time.Microsecond
			}
			return 40 * time.Millisecond
		},
	})
	t.Cleanup(func() {
		if err := z.Err(); err != nil {
			t.Error(err)
		}
	})
	for node := range l.nodes {
		z.SetFirewall(node, l.firewalled != nil && l.firewalled(node))
	}
	z.StartAll(time.Millisecond)
	z.RunFor(30 * time.Second)
	return z
}

func (z *zoned) record(e sim.Event) {
	switch {
	case e.Kind == sim.InfoWritten && strings.HasPrefix(e.Key, "probe/"):
		z.last = &spread{writer: e.Node, at: e.At, arrived: map[int]time.Duration{e.Node: e.At}}
		z.writes[e.Write] = z.last
	case e.Kind == sim.InfoLearned:
		if w := z.writes[e.Write]; w != nil && w.arrived[e.Node] == 0 {
			w.arrived[e.Node] = e.At
		}
	case e.Kind == sim.FrameReceived && z.zone(e.Node) != z.zone(e.Peer):
		z.bytesAcross += e.Bytes
		for _, id := range e.Writes {
			if w := z.writes[id]; w != nil {
				w.across++
			}
		}
	}
	if z.onEvent != nil {
		z.onEvent(e)
	}
}

// write writes a new key on a node, and then lets the time d pass.
func (z *zoned) write(node int, d time.Duration) *spread {
	z.t.Helper()
	if err := z.Add(node, fmt.Sprint("probe/", len(z.writes)), make([]byte, 100), 0); err != nil {
		z.t.Fatal(err)
	}
	z.RunFor(d)
	return z.last
}

// running returns the running nodes in random order.
func (z *zoned) running() []int {
	return slices.DeleteFunc(z.rng.Perm(z.nodes), func(node int) bool { return !z.Running(node) })
}

// forever is the delay of a write that has not arrived.
const forever = time.Hour

// delay returns how long w took to reach the last of the given nodes.
func (w *spread) delay(nodes []int) (d time.Duration) {
	for _, node := range nodes {
		if w.arrived[node] == 0 {
			return forever
		}
		d = max(d, w.arrived[node]-w.at)
	}
	return d
}

// A summary describes how several writes reached a set of nodes.
type summary struct {
	meanAcross          float64
	mostAcross          int
	meanDelay, maxDelay time.Duration
}

func summarize(writes []*spread, nodes []int) (s summary) {
	for _, w := range writes {
		s.meanAcross += float64(w.across) / float64(len(writes))
		s.mostAcross = max(s.mostAcross, w.across)
		s.meanDelay += w.delay(nodes) / time.Duration(len(writes))
		s.maxDelay = max(s.maxDelay, w.delay(nodes))
	}
	return s
}

func (s summary) String() string {
	return fmt.Sprintf("%.2f copies cross (at most %d); the last node has it after %v (at most %v)",
		s.meanAcross, s.mostAcross, s.meanDelay.Round(100*time.Microsecond), s.maxDelay.Round(100*time.Microsecond))
}

// round writes once on each of the given nodes, and summarizes how the writes reached the running nodes.
func (z *zoned) round(writers []int) summary {
	var writes []*spread
	for _, node := range writers {
		writes = append(writes, z.write(node, 400*time.Millisecond))
	}
	z.RunFor(time.Second)
	return summarize(writes, z.running())
}
