package networktest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// forEachSize runs f on three equal zones, for each cluster size and a few seeds. The largest size needs
// GRAPEVINE_FULL=1.
func forEachSize(t *testing.T, f func(t *testing.T, z *zoned)) {
	runs := [][2]int{{60, 1}, {99, 2}}
	if os.Getenv("GRAPEVINE_FULL") != "" {
		runs = append(runs, [][2]int{{60, 3}, {60, 4}, {99, 5}, {99, 6}, {999, 7}}...)
	}
	for _, r := range runs {
		t.Run(fmt.Sprintf("nodes=%d,seed=%d", r[0], r[1]), func(t *testing.T) {
			f(t, newZoned(t, uint64(r[1]), layout{nodes: r[0]}))
		})
	}
}

func TestZonesAtRest(t *testing.T) {
	forEachSize(t, func(t *testing.T, z *zoned) {
		writers := z.running()[:20]
		for n := 1; n <= 6; n++ {
			got := z.round(writers)
			t.Logf("update %d of each writer: %v", n, got)
			if got.mostAcross > 3 || got.maxDelay > 100*time.Millisecond {
				t.Errorf("update %d of each writer: %v; want at most 3 copies and 100ms", n, got)
			}
		}
	})
}

// In each second, 1% of the nodes crash, and they restart five seconds later.
func TestZonesUnderChurn(t *testing.T) {
	forEachSize(t, func(t *testing.T, z *zoned) {
		steady := z.running()
		z.onEvent = func(e sim.Event) {
			if e.Kind == sim.NodeDown {
				steady = slices.DeleteFunc(steady, func(node int) bool { return node == e.Node })
			}
		}
		z.Churn(0.01, 5*time.Second, 20*time.Second)
		var writes []*spread
		for range 80 {
			writes = append(writes, z.write(steady[z.rng.IntN(10)], 250*time.Millisecond))
		}
		z.RunFor(10 * time.Second)
		writes = slices.DeleteFunc(writes, func(w *spread) bool { return !slices.Contains(steady, w.writer) })
		got := summarize(writes, steady)
		t.Log(got)
		if got.meanAcross > 5 || got.maxDelay > time.Second {
			t.Errorf("%v; want at most 5 copies on average, and 1s", got)
		}
	})
}

// Machines lose power, so their peers notice only when the links time out. Writes go on throughout.
func TestZonesSurviveFailures(t *testing.T) {
	tests := []struct {
		name    string
		victims func(z *zoned, writer int) []int
	}{
		{"a zone", func(z *zoned, writer int) []int {
			return slices.DeleteFunc(z.running(), func(node int) bool { return z.zone(node) != (z.zone(writer)+1)%3 })
		}},
		{"the nodes through which writes enter", func(z *zoned, writer int) (victims []int) {
			z.onEvent = func(e sim.Event) {
				if e.Kind == sim.FrameReceived && z.zone(e.Node) != z.zone(e.Peer) && len(e.Writes) > 0 && z.writes[e.Writes[0]] == z.last {
					victims = append(victims, e.Node)
				}
			}
			z.write(writer, time.Second)
			return victims
		}},
		{"the twelve nodes after the writer on the ring", func(z *zoned, writer int) []int {
			ring := z.Ring()
			return slices.Concat(ring, ring)[slices.Index(ring, writer)+1:][:12]
		}},
		{"half of the nodes", func(z *zoned, writer int) []int {
			return slices.DeleteFunc(z.running()[:z.nodes/2], func(node int) bool { return node == writer })
		}},
	}
	for _, tt := range tests {
		for seed := range uint64(3) {
			t.Run(fmt.Sprintf("%s,seed=%d", tt.name, seed), func(t *testing.T) {
				z := newZoned(t, seed, layout{nodes: 60})
				writer := z.running()[0]
				z.round(slices.Repeat([]int{writer}, 6))
				victims := tt.victims(z, writer)
				if len(victims) == 0 {
					t.Fatal("no node was chosen to fail")
				}
				var detectedAt time.Duration // when the first failure was noticed
				z.onEvent = func(e sim.Event) {
					if e.Kind == sim.InfoWritten && strings.HasPrefix(e.Key, "suspect:") && detectedAt == 0 {
						detectedAt = e.At
					}
				}
				for _, node := range victims {
					z.Silence(node)
				}
				var writes []*spread
				for range 60 {
					writes = append(writes, z.write(writer, 250*time.Millisecond))
				}
				for _, w := range writes {
					if late := w.at + w.delay(z.running()) - max(w.at, detectedAt); late >= time.Second {
						t.Fatalf("the write at %v arrived %v late; the failure was detected at %v", w.at, late, detectedAt)
					}
				}
				if got := summarize(writes[50:], z.running()); got.mostAcross > 3 || got.maxDelay > 20*time.Millisecond {
					t.Errorf("after the repair, %v; want at most 3 copies and 20ms", got)
				}
			})
		}
	}
}

// A write is made just as its gateway and both backups crash, and no later write of the same node brings it along.
func TestZonesLoseAllBackups(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			z := newZoned(t, seed, layout{nodes: 36})
			ring, first := z.Ring(), int(seed)*4
			ring = slices.Concat(ring[first:], ring[:first])
			writer := ring[0]
			z.round(slices.Repeat([]int{writer}, 6))
			for _, node := range slices.DeleteFunc(ring, func(node int) bool { return z.zone(node) != (z.zone(writer)+1)%3 })[:3] {
				z.Crash(node)
			}
			if d := z.write(writer, 5*time.Second).delay(z.running()); d > 500*time.Millisecond {
				t.Errorf("the write arrived after %v, want at most 500ms", d)
			}
		})
	}
}

// A firewall that blocks dials to some nodes leaves gaps in the ring.
func TestZonesBehindFirewalls(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			z := newZoned(t, seed, layout{nodes: 45, firewalled: func(node int) bool { return node >= 25 }})
			z.RunFor(30 * time.Second)
			for n := 1; n <= 3; n++ {
				if got := z.round(z.running()); got.maxDelay >= time.Second {
					t.Errorf("update %d of each writer: %v; want less than 1s", n, got)
				}
			}
		})
	}
}

// Every node writes once per second. The bytes that cross include adverts, pings and anti-entropy.
func TestZonesSaveTraffic(t *testing.T) {
	measure := func(unlabeled bool) (bytesPerWrite int) {
		z := newZoned(t, 1, layout{nodes: 60, unlabeled: func(int) bool { return unlabeled }})
		const warmUp, seconds = 6, 15
		for second := range warmUp + seconds {
			if second == warmUp {
				z.bytesAcross = 0
			}
			for node := range z.nodes {
				z.write(node, time.Second/time.Duration(z.nodes))
			}
		}
		return z.bytesAcross / seconds / z.nodes
	}
	without, with := measure(true), measure(false)
	t.Logf("for each write of 100 bytes, %d bytes cross with labels and %d without", with, without)
	if with > 500 {
		t.Errorf("for each write of 100 bytes, %d bytes cross; want at most 500 (%d cross without labels)", with, without)
	}
}

// A joining node downloads the entries from its own zone, although all its seeds are in another.
func TestJoinStaysInZone(t *testing.T) {
	const size = 2_000_000
	z := newZoned(t, 1, layout{nodes: 30})
	for i := range 200 {
		must(t, z.Add(i%z.nodes, fmt.Sprint("data/", i), make([]byte, size/200), 0))
	}
	z.RunFor(5 * time.Second)
	for _, node := range []int{10, 11, 13, 14} {
		z.Crash(node)
		z.SetSeeds(node, 0)
		z.SetBandwidth(node, 100*mbit)
		z.RunFor(10 * time.Second)
		z.bytesAcross = 0
		z.Restart(node)
		z.RunFor(3 * time.Second)
		if !z.Converged() || z.bytesAcross > size/50 {
			t.Errorf("n%d: %d bytes crossed for a join of %d, want at most 2%%; diverged: %q", node, z.bytesAcross, size, z.Diverged())
		}
	}
}

// A seed that has not noticed the loss of a zone redirects a joining node to dead members.
func TestJoinWhileZoneIsDown(t *testing.T) {
	z := newZoned(t, 1, layout{nodes: 30})
	for node := 1; node < z.nodes; node += 3 {
		z.Silence(node)
	}
	z.SetSeeds(4, 0)
	z.SetFirewall(4, true) // otherwise the other nodes would dial it
	z.Restart(4)
	if w := z.write(0, 1500*time.Millisecond); w.delay([]int{4}) == forever {
		t.Error("n4 has not joined after 1.5s")
	}
}

func TestZoneLayouts(t *testing.T) {
	tests := []struct {
		name       string
		layout     layout
		wantAcross float64 // mean number of copies that cross, once the trees have formed
	}{
		{"unequal zones", layout{nodes: 80, zone: func(node int) int { return min(max(node-66, 0)+9, 20) / 10 }}, 3},
		{"a zone of one node", layout{nodes: 61, zone: func(node int) int { return node%2 + node/60*2 }}, 3},
		{"three nodes", layout{nodes: 3}, 3},
		{"nine nodes", layout{nodes: 9}, 3},
		{"twelve zones", layout{nodes: 96, zone: func(node int) int { return node % 12 }}, 13},
		{"one unlabeled node", layout{nodes: 60, unlabeled: func(node int) bool { return node == 0 }}, 8},
		{"half unlabeled", layout{nodes: 60, unlabeled: func(node int) bool { return node%2 == 0 }}, 40},
		{"one labeled node", layout{nodes: 60, unlabeled: func(node int) bool { return node != 7 }}, 45},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			z := newZoned(t, 1, tt.layout)
			writers := append(z.running()[:min(z.nodes, 10)], 0, z.nodes-1)
			var got summary
			for n := 1; n <= 5; n++ {
				if got = z.round(writers); got.maxDelay > 100*time.Millisecond {
					t.Errorf("update %d of each writer: %v; want at most 100ms", n, got)
				}
			}
			if got.meanAcross > tt.wantAcross {
				t.Errorf("%v; want at most %v copies on average", got, tt.wantAcross)
			}
		})
	}
}

// Labels must not slow down delivery where some zones are far apart, neither to the far zones nor to the near ones.
func TestZonesInSeveralRegions(t *testing.T) {
	for _, perRegion := range []int{1, 3} {
		t.Run(fmt.Sprintf("zones=3x%d", perRegion), func(t *testing.T) {
			measure := func(unlabeled bool) (all, near summary) {
				z := newZoned(t, 1, layout{
					nodes:     63,
					zone:      func(node int) int { return node % (3 * perRegion) },
					region:    func(zone int) int { return zone % 3 },
					unlabeled: func(int) bool { return unlabeled },
				})
				z.RunFor(30 * time.Second)
				home := slices.DeleteFunc(z.running(), func(node int) bool { return node%3 != 0 })
				for range 6 {
					z.round(home)
				}
				var writes []*spread
				for _, node := range home {
					writes = append(writes, z.write(node, 400*time.Millisecond))
				}
				return summarize(writes, z.running()), summarize(writes, home)
			}
			allWithout, nearWithout := measure(true)
			all, near := measure(false)
			t.Logf("without labels, %v; with labels, %v", allWithout, all)
			// Two clusters never have the same links, so allow for the latency of one link between zones.
			const slack = 1500 * time.Microsecond
			if all.meanDelay > allWithout.meanDelay+slack || all.meanAcross > float64(3*perRegion+1) {
				t.Errorf("with labels, %v; without, %v", all, allWithout)
			}
			if near.maxDelay > nearWithout.maxDelay+2*slack {
				t.Errorf("within the writer's region, with labels, %v; without, %v", near, nearWithout)
			}
		})
	}
}

// Real nodes start one after another. They have their labels from the start, or get them from a Locality with further
// tiers after they have linked at random. Mimir's users asked for zones to cut their bills (dskit#762, mimir#13129).
func TestZonesOfRealNodes(t *testing.T) {
	t.Run("Config.Zone", func(t *testing.T) { testZonesOfRealNodes(t, false) })
	t.Run("Locality", func(t *testing.T) { testZonesOfRealNodes(t, true) })
}

func testZonesOfRealNodes(t *testing.T, labelsLate bool) {
	play(t, func(t *gossiptest.Sim, s *site) {
		const size = 50_000
		s.setDistance(func(from, to int) time.Duration {
			if from%3 == to%3 {
				return 100 * time.Microsecond
			}
			return 600 * time.Microsecond
		})
		if !labelsLate {
			s.configure = func(id int, c *gossip.Config) { c.Zone = fmt.Sprint(id % 3) }
		}
		all := s.grow(1, 30)
		for _, p := range all {
			if !labelsLate {
				break
			}
			must(t, p.SetNodeDescriptor(&gossip.NodeDescriptor{Locality: &gossippb.Locality{Tiers: []*gossippb.Tier{
				{Key: "region", Value: "eu"}, {Key: "zone", Value: fmt.Sprint(p.id % 3)}, {Key: "host", Value: fmt.Sprint(p.id)},
			}}}))
		}
		t.RunFor(5 * time.Second)
		stop := s.countBytes(func(from, to int) bool { return from%3 != to%3 })
		spread := 100 * time.Millisecond
		if labelsLate {
			// The trees are older than the labels. The gateways of both other zones may in turn wait for a former parent, each
			// for an advert and three graft timeouts.
			spread = 150 * time.Millisecond
		}
		for i, p := range all {
			value := strings.Repeat("x", size+i)
			p.put(t, "ring", value)
			t.RunFor(spread)
			must(t, have("ring", value, all...))
			t.RunFor(2 * time.Second) // a node waits longer for a parent that has just sent it a large value
		}
		if copies := float64(stop()) / 30 / size; copies > 3 {
			t.Errorf("%.1f copies of each update cross between zones, want at most 3", copies)
		}
	})
}

// During a rollout, a seed may name members that have just stopped, or may be starting itself. A new server must
// still download the cluster's entries within its own zone.
func TestJoinsStayInZoneDuringARollout(t *testing.T) {
	const size = 500_000
	for name, prepare := range map[string]func(s *site) (seed int){
		"most members of the zone have just stopped": func(s *site) int { s.end(s.all[4], s.all[6]); return 1 },
		"the seed is starting": func(s *site) int {
			s.start(7)
			return 7
		},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				seed := 1
				s.configure = func(id int, c *gossip.Config) { c.Zone, c.Resolvers = fmt.Sprint(id%2), seeds(seed) }
				must(t, s.grow(1, 6)[0].fill("row:", 50, size/50, 0))
				t.RunFor(5 * time.Second)
				s.setDistance(func(from, to int) time.Duration {
					if from == 7 && to == 1 {
						return 20 * time.Millisecond // the seed takes a while to join
					}
					return 500 * time.Microsecond
				})
				stop := s.countBytes(func(from, to int) bool { return from%2 != to%2 })
				seed = prepare(s)
				for _, p := range []*server{s.start(8), s.start(10), s.start(12)} {
					must(t, hook.Of(p).WaitCaughtUp(t.Context()))
				}
				if crossed := stop(); crossed > size/2 {
					t.Errorf("%d bytes crossed between the zones, want far less than the %d of one copy", crossed, size)
				}
			})
		})
	}
}
