package networktest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// This file measures the figures of "Efficient broadcast" in docs/benchmarks.md. The workload is that of challenges 3d and 3e of
// Gossip Glomers (https://fly.io/dist-sys/3d), but it runs in the protocol simulator and not in Maelstrom.

const (
	challengeNodes   = 25
	challengeLatency = 100 * time.Millisecond

	// The clients make 100 operations a second for 20 s. Half of them are reads, which send nothing and so are only counted.
	challengeWrites     = 1000
	challengeGap        = 20 * time.Millisecond // mean time between two writes
	challengeOperations = 2 * challengeWrites

	// challengeRecovery is how long Maelstrom waits for its final reads. The messages of that time count too.
	challengeRecovery = 10 * time.Second

	defaultAdvert = 20 * time.Millisecond
	advisedAdvert = 200 * time.Millisecond // from "Slow or metered links" in docs/cluster.md
)

// A score is the result of one run, or the limits that the result must stay below.
type score struct {
	messages        float64       // frames per operation
	median, maximum time.Duration // time from a write until the last node has it
}

var (
	challenge3d = score{30, 400 * time.Millisecond, 600 * time.Millisecond}
	challenge3e = score{20, time.Second, 2 * time.Second}
)

func (s score) isBelow(limit score) bool {
	return s.messages < limit.messages && s.median < limit.median && s.maximum < limit.maximum
}

func (s score) String() string {
	return fmt.Sprintf("%.1f messages per operation, median %v, maximum %v", s.messages, s.median, s.maximum)
}

// A challenge is a simulated cluster of the size that the challenges prescribe.
type challenge struct {
	*sim.Swarm
	t       *testing.T
	rng     *rand.Rand
	writes  int // number of writes so far, which makes the keys unique
	adverts int // number of frames so far that had adverts but no entries
}

// newChallenge starts all nodes together, and returns before they have joined. The first seedNodes nodes are the seed addresses.
func newChallenge(t *testing.T, seed uint64, seedNodes int, latency, advert time.Duration) *challenge {
	c := &challenge{t: t, rng: rand.New(rand.NewPCG(seed, 0))}
	c.Swarm = sim.New(sim.Options{
		Nodes: challengeNodes, Seed: seed, Seeds: seedNodes,
		Latency: latency, Jitter: -1, DialLatency: 2 * latency,
		Sentinel: 10 * time.Second, // as on a real node
		Timers:   sim.Timers{Advert: advert},
		OnEvent: func(e sim.Event) {
			if e.Kind == sim.FrameReceived && e.Parts&(sim.Adverts|sim.Infos) == sim.Adverts {
				c.adverts++
			}
		},
	})
	for node := range challengeNodes {
		c.Start(node)
	}
	return c
}

// write writes a new key at the node, and returns the key.
func (c *challenge) write(node int) string {
	c.t.Helper()
	c.writes++
	key := fmt.Sprint("m:", c.writes)
	must(c.t, c.Add(node, key, nil, 0))
	return key
}

// writeRandomly makes n writes at random running nodes and at random intervals with the given mean. It returns their keys.
func (c *challenge) writeRandomly(n int, gap time.Duration) (keys []string) {
	c.t.Helper()
	for len(keys) < n {
		if node := c.rng.IntN(challengeNodes); c.Running(node) {
			c.RunFor(time.Duration(c.rng.Int64N(int64(2 * gap))))
			keys = append(keys, c.write(node))
		}
	}
	return keys
}

// deliveryTimes returns how long each write took to reach its last node. It fails the test if a running node lacks a key.
func (c *challenge) deliveryTimes(keys []string) (times []time.Duration) {
	c.t.Helper()
	must(c.t, c.Err())
	for _, key := range keys {
		for node := range challengeNodes {
			if _, ok := c.Get(node, key); !ok && c.Running(node) {
				c.t.Fatalf("seed %d: node %d has not received %s", c.Seed(), node, key)
			}
		}
		u, _ := c.Update(key)
		times = append(times, (u.Last - u.At).Round(time.Millisecond))
	}
	return times
}

func median[T cmp.Ordered](values []T) T { return slices.Sorted(slices.Values(values))[len(values)/2] }

// newScore returns the score of a run that sent the given number of frames, and had the given delivery times.
func newScore(frames int, times []time.Duration) score {
	return score{float64(frames) / challengeOperations, median(times), slices.Max(times)}
}

// trials returns the number of random seeds that a measurement uses. The published figures are for GRAPEVINE_FULL=1.
func trials() uint64 {
	switch {
	case testing.Short():
		return 1
	case os.Getenv("GRAPEVINE_FULL") == "":
		return 3
	}
	return 30
}

// Challenge 3e holds with the setting that the guide advises. Maelstrom starts its workload as soon as the processes run, so the
// challenge must also hold if the nodes have yet to join. The rows with the default setting are only logged, for comparison.
func TestBroadcastChallenges(t *testing.T) {
	for _, row := range []struct {
		name      string
		settle    time.Duration // time from the start of the nodes to the start of the workload
		seedNodes int
		advert    time.Duration
	}{
		{"starting, advised", 0, 3, advisedAdvert},
		{"starting, default", 0, 3, defaultAdvert},
		{"running, advised", time.Minute, 3, advisedAdvert},
		{"running, default", time.Minute, 3, defaultAdvert},
		{"running, advised, every node is a seed", time.Minute, challengeNodes, advisedAdvert},
	} {
		t.Run(row.name, func(t *testing.T) {
			sample.Admit(t)
			t.Parallel()
			var worst score
			var worstLate time.Duration // the maximum for the second half of the writes, when the trees have formed
			var frames, adverts, met3d, met3e int
			for seed := range trials() {
				c := newChallenge(t, seed, row.seedNodes, challengeLatency, row.advert)
				c.RunFor(row.settle)
				before := c.Stats().Frames
				c.adverts = 0
				keys := c.writeRandomly(challengeWrites, challengeGap)
				c.RunFor(challengeRecovery)

				times := c.deliveryTimes(keys)
				s := newScore(c.Stats().Frames-before, times)
				worst = score{max(worst.messages, s.messages), max(worst.median, s.median), max(worst.maximum, s.maximum)}
				worstLate = max(worstLate, slices.Max(times[challengeWrites/2:]))
				frames += c.Stats().Frames - before
				adverts += c.adverts
				if s.isBelow(challenge3d) {
					met3d++
				}
				if s.isBelow(challenge3e) {
					met3e++
				} else if row.advert == advisedAdvert {
					t.Errorf("seed %d: %v, want less than %v", seed, s, challenge3e)
				}
			}
			t.Logf("worst of %d runs: %v (%v in the second half); %d%% adverts; %d runs meet 3d, and %d meet 3e",
				trials(), worst, worstLate, 100*adverts/frames, met3d, met3e)
		})
	}
}

// Real nodes meet challenge 3e too, so the result does not depend on a simplification of the simulator. The Go scheduler orders
// simultaneous events, which makes runs differ slightly. The cluster therefore forms first, which leaves a wide margin.
func TestBroadcastChallengeWithRealNodes(t *testing.T) {
	shortrun.Skip(t, "too slow for a short run")
	nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
		network.SetLatency(challengeLatency)
		var mu sync.Mutex
		arrived := map[string]time.Time{} // for each key, when it last reached a node
		var nodes []*gossip.Gossip
		var addrs []transport.Addr
		var configs []gossip.Config
		for id := range gossip.NodeID(challengeNodes) {
			configs = append(configs, nodetest.Config(network, id+1))
			addrs = append(addrs, configs[id].Transport.Addr())
		}
		for _, cfg := range configs {
			cfg.Resolvers = []resolver.Resolver{resolver.Static(addrs[:3]...)}
			cfg.Timers.Advert = advisedAdvert
			g := nodetest.Start(t, cfg)
			g.RegisterCallback("^m:", func(key string, _ []byte) {
				mu.Lock()
				defer mu.Unlock()
				arrived[key] = time.Now()
			})
			nodes = append(nodes, g)
		}
		time.Sleep(time.Minute)

		before := network.Stats().Frames
		rng := rand.New(rand.NewPCG(1, 0))
		written := map[string]time.Time{}
		for i := range challengeWrites {
			time.Sleep(time.Duration(rng.Int64N(int64(2 * challengeGap))))
			key := fmt.Sprint("m:", i)
			written[key] = time.Now()
			nodetest.MustAdd(t, nodes[rng.IntN(challengeNodes)], key, "")
		}
		time.Sleep(challengeRecovery)

		for i, g := range nodes {
			if n := nodetest.CountInfos(g, "m:"); n != challengeWrites {
				t.Fatalf("node %d has %d entries, want %d", i+1, n, challengeWrites)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		var times []time.Duration
		for key, at := range written {
			times = append(times, arrived[key].Sub(at).Round(time.Millisecond))
		}
		s := newScore(int(network.Stats().Frames-before), times)
		t.Log(s)
		if !s.isBelow(challenge3e) {
			t.Errorf("%v, want less than %v", s, challenge3e)
		}
	})
}

// formTrees lets the nodes join, and makes each of them write until its broadcast tree is stable.
func (c *challenge) formTrees() {
	c.t.Helper()
	c.RunFor(5 * time.Second)
	for range 5 {
		for node := range challengeNodes {
			c.write(node)
		}
		c.RunFor(2 * time.Second)
	}
	c.RunFor(15 * time.Second) // for the links to become quiet
}

// busiestLink returns the ends of the link that belongs to the most broadcast trees in one direction.
func (c *challenge) busiestLink() (parent, child int) {
	var trees [challengeNodes][challengeNodes]int // indexed by parent and child
	for node := range challengeNodes {
		c.Origins(node, func(o sim.Origin) bool {
			if o.Parent >= 0 {
				trees[o.Parent][node]++
				if trees[o.Parent][node] > trees[parent][child] {
					parent, child = o.Parent, node
				}
			}
			return true
		})
	}
	return parent, child
}

// A node learns from an advert that its parent has failed to push a write, so later adverts mean later repairs. With the advised
// setting, adverts must still repair the trees well before a silent link times out, which takes about three seconds.
func TestAdvertDelayAfterFaults(t *testing.T) {
	const limit = 2 * time.Second
	none := func(*challenge, int, int) {}
	crash := func(c *challenge, parent, _ int) { c.Crash(parent) }
	hang := func(c *challenge, parent, _ int) { c.Silence(parent) }
	cut := func(c *challenge, parent, child int) {
		c.OneWay([]int{parent}, []int{child})
		c.OneWay([]int{child}, []int{parent})
	}
	for _, row := range []struct {
		name    string
		latency time.Duration
		fault   func(c *challenge, parent, child int) // applied to the busiest link
	}{
		{"hung host", challengeLatency, hang},
		{"crash", challengeLatency, crash},
		{"lost link", challengeLatency, cut},
		{"no fault", challengeLatency, none},
		{"hung host, fast links", time.Millisecond, hang},
		{"no fault, fast links", time.Millisecond, none},
	} {
		for _, rate := range []int{2, 50} { // writes per second in the whole cluster
			t.Run(fmt.Sprintf("%s, %d writes a second", row.name, rate), func(t *testing.T) {
				sample.Admit(t)
				t.Parallel()
				for _, advert := range []time.Duration{defaultAdvert, advisedAdvert} {
					var slowest []time.Duration // for each seed, the longest delivery time
					var frames []int            // for each seed, the frames per write
					for seed := range trials() {
						c := newChallenge(t, seed, 3, row.latency, advert)
						c.formTrees()
						parent, child := c.busiestLink()
						row.fault(c, parent, child)
						before := c.Stats().Frames
						keys := c.writeRandomly(10*rate, time.Second/time.Duration(rate))
						frames = append(frames, (c.Stats().Frames-before)/len(keys))
						c.RunFor(challengeRecovery)
						d := slices.Max(c.deliveryTimes(keys))
						if d >= limit {
							t.Errorf("Advert %v, seed %d: the slowest write took %v, want less than %v", advert, seed, d, limit)
						}
						slowest = append(slowest, d)
					}
					t.Logf("Advert %v: the slowest write takes %v in the median run, and at most %v; %d frames per write",
						advert, median(slowest), slices.Max(slowest), median(frames))
				}
			})
		}
	}
}
