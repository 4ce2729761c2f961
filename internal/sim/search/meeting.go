package search

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/sim/check"
)

// Meeting is the result of [Meet]. It describes how disconnected components of a cluster merged.
type Meeting struct {
	Nodes    int           // number of running nodes
	Parts    int           // number of components at the time when merging became possible
	Apart    time.Duration // duration of the preceding partition, or zero if there was none
	Balanced bool          // whether all resolvers return a single load-balanced address
	Took     time.Duration // time until the cluster was connected, in whole seconds
	Trace    uint64        // the result of [sim.Swarm.Trace]
}

// Limits of the scenarios that Meet generates.
const (
	maxMeeting   = 20 // maximum number of running nodes
	deadNodes    = 3  // number of nodes that never run
	maxPartition = 3 * time.Hour
	maxMergeTime = time.Hour // time after which Meet gives up
)

// Meet tests that disconnected parts of a cluster find each other, using a random scenario of 4 to 20 nodes
// determined by seed.
//
// Each resolver returns some of the nodes, no nodes, nodes that are not running, or a load-balanced address, and
// its results change over time. In half of the scenarios, the nodes start in groups whose resolvers return only
// members of the same group. There may be a partition of up to three hours. Finally, the network is healed, and at
// least one resolver in each component returns a node in another component or the load-balanced address.
//
// Meet returns the first [check.Violation], for example if the components have not merged an hour later.
func Meet(seed uint64) (Meeting, error) { return new(meeting).run(seed) }

func (m *meeting) run(seed uint64) (Meeting, error) {
	g := rand.New(rand.NewPCG(seed, 0x6d656574))
	m.Rand, m.n = g, 4+g.IntN(maxMeeting-3)
	m.s = sim.New(sim.Options{Nodes: m.n + deadNodes, Seed: seed, Batch: batchTime})
	m.checker = check.Watch(m.s)
	m.Nodes, m.Balanced = m.n, g.IntN(4) == 0

	m.drawResolvers()
	if g.IntN(2) == 0 {
		m.splitResolvers(2 + g.IntN(2))
	}
	for i := range m.n {
		m.s.After(time.Duration(g.Int64N(int64(5*time.Second))), func() { m.s.Start(i) })
	}
	m.s.RunFor(time.Minute)
	if g.IntN(3) > 0 {
		m.Apart = time.Duration(float64(time.Second) * math.Pow(maxPartition.Seconds(), g.Float64()))
		m.s.Partition(m.randomNodes(1 + g.IntN(m.n-1)))
		m.s.RunFor(m.Apart / 2)
		m.drawResolvers()
		m.s.RunFor(m.Apart / 2)
		m.s.Heal()
	}
	m.drawResolvers()
	m.connectResolvers()

	m.Parts = len(m.s.Parts())
	for from := m.s.Now(); len(m.s.Parts()) > 1 && m.Took < maxMergeTime && m.s.Err() == nil; m.Took = m.s.Now() - from {
		m.s.RunFor(time.Second)
	}
	if err := m.s.Err(); err != nil {
		return m.Meeting, err
	}
	if err := m.checker.Together(); err != nil {
		return m.Meeting, err
	}
	if err := m.s.RunUntil(m.s.Converged, Limit); err != nil {
		return m.Meeting, err
	}
	m.Trace = m.s.Trace()
	return m.Meeting, m.checker.Err()
}

type meeting struct {
	*rand.Rand
	Meeting
	n       int
	s       *sim.Swarm
	checker *check.Checker
}

func (m *meeting) randomNodes(n int) []int { return m.Perm(m.n)[:n] }

func (m *meeting) drawResolvers() {
	for i := range m.n {
		var seeds []int
		switch draw := m.IntN(6); {
		case m.Balanced || draw == 0:
			seeds = []int{sim.Anyone}
		case draw < 3:
			seeds = m.randomNodes(1 + m.IntN(3))
		case draw == 3: // no seeds
		case draw == 4:
			seeds = []int{m.n + m.IntN(deadNodes)}
		default:
			seeds = append(m.randomNodes(1+m.IntN(m.n)), m.n, m.n+1, m.n+2)
		}
		m.s.SetSeeds(i, seeds...)
	}
}

// splitResolvers splits the nodes into groups, and makes each resolver return only nodes of its own group.
func (m *meeting) splitResolvers(groups int) {
	for i := range m.n {
		first := i % groups
		m.s.SetSeeds(i, first, first+groups*m.IntN(m.n/groups))
	}
}

// connectResolvers ensures that each connected component has at least one resolver that returns a node in another
// component.
func (m *meeting) connectResolvers() {
	parts := m.s.Parts()
	for k, part := range parts {
		names := func(i int) bool {
			return slices.ContainsFunc(m.s.Seeds(i), func(seed int) bool {
				return seed == sim.Anyone || seed < m.n && !slices.Contains(part, seed)
			})
		}
		if len(parts) == 1 || slices.ContainsFunc(part, names) {
			continue
		}
		other := parts[(k+1+m.IntN(len(parts)-1))%len(parts)]
		i := part[m.IntN(len(part))]
		m.s.SetSeeds(i, append(m.s.Seeds(i), other[m.IntN(len(other))])...)
	}
}

// String describes the meeting in one line.
func (m Meeting) String() string {
	return fmt.Sprintf("%d components of %d nodes, partitioned for %v, load-balanced %t: one network after %v",
		m.Parts, m.Nodes, m.Apart.Round(time.Second), m.Balanced, m.Took)
}
