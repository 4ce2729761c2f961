package networktest

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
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
				detected := map[string]time.Duration{} // by the key of the suspicion
				z.onEvent = func(e sim.Event) {
					if e.Kind == sim.InfoWritten && len(e.Key) > 8 && e.Key[:8] == "suspect:" && z.Running(e.Node) && !slices.Contains(victims, e.Node) && detected[e.Key] == 0 {
						detected[e.Key] = e.At
					}
				}
				for _, node := range victims {
					z.Silence(node)
				}
				failedAt := z.Now()
				var writes []*spread
				for range 80 {
					writes = append(writes, z.write(writer, 250*time.Millisecond))
				}
				survivors := slices.DeleteFunc(z.running(), func(node int) bool { return slices.Contains(victims, node) })
				first, last := forever, time.Duration(0)
				for _, at := range detected {
					first, last = min(first, at), max(last, at)
				}
				var until time.Duration // when the last write that took a second or more had arrived
				for _, w := range writes {
					if d := w.delay(survivors); d >= time.Second {
						until = max(until, w.at+d-failedAt)
					}
				}
				t.Logf("failures detected after %v to %v; delivery stalled for %v; %v; at the end %v", first-failedAt, last-failedAt, until, summarize(writes, survivors), summarize(writes[70:], survivors))
			})
		}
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
				if got = z.round(writers); got.maxDelay > 200*time.Millisecond {
					t.Errorf("update %d of each writer: %v; want at most 200ms", n, got)
				}
				t.Log(got)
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
		for seed := range uint64(3) {
		t.Run(fmt.Sprintf("zones=3x%d", perRegion), func(t *testing.T) {
			measure := func(unlabeled bool) (all, near summary) {
				z := newZoned(t, seed, layout{
					nodes:     99,
					zone:      func(node int) int { return node % (3 * perRegion) },
					region:    func(zone int) int { return zone % 3 },
					unlabeled: func(int) bool { return unlabeled },
				})
				z.RunFor(time.Minute)
				home := slices.DeleteFunc(z.running(), func(node int) bool { return node%3 != 0 })
				t.Log("first", z.round(home[:15]))
				for range 6 {
					z.round(home[:15])
				}
				var writes []*spread
				for _, node := range home[:15] {
					writes = append(writes, z.write(node, time.Second))
				}
				return summarize(writes, z.running()), summarize(writes, home)
			}
			allWithout, nearWithout := measure(true)
			all, near := measure(false)
			t.Logf("without labels: %v\nwithin the region: %v", allWithout, nearWithout)
			t.Logf("with labels: %v\nwithin the region: %v", all, near)
		})
		}
	}
}
