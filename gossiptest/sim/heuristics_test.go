package sim_test

import (
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A benefit is a figure that a heuristic improves. The limit lies about halfway between the figure's values with and
// without the heuristic, so that it holds for other seeds too.
type benefit struct {
	rule   string // in docs/internals/protocol.md
	figure string
	limit  float64
}

// TestHeuristics checks that the heuristics of the broadcast trees and the overlay achieve what they are for.
//
// To judge a change to one of them, run the test with -v and GRAPEVINE_FULL=1 before and after the change. It then
// prints every figure of every setting, as the mean of eight seeds, or of one seed for a thousand nodes.
func TestHeuristics(t *testing.T) {
	shortrun.Skip(t, "simulates for about a second in each setting")
	tests := map[string]struct {
		seeds    uint64
		until    string // the last phase that the benefits need
		benefits []benefit
	}{
		"small": {seeds: 3, benefits: []benefit{
			{"T7, shorter paths", "steady.last", 31},
			{"T8 and T11, backup parents", "healed.last", 50},
			{"T10, one end of a link advertises later", "steady.bytes", 560},
			{"T14, the tree of join links", "cold.time", 132},
			{"O2, no further links while members arrive", "cold.bytes", 1280},
		}},
		"lossy": {seeds: 8, benefits: []benefit{
			{"T3, crossed prunes", "healed.last", 113},
			{"T5, a longer timeout until a tree is stable", "joined.copies", 1.13},
			{"T5, an adaptive timeout", "crash.copies", 1.35},
			{"T5, waiting for a parent that is sending", "burst.copies", 1.54},
			{"O7, closing the link with the fewest trees", "healed.mean", 52},
			{"O7, shedding", "healed.bytes", 5000},
			{"O11, dialing suspected members", "shed.hot", 1.38},
		}},
		"narrow": {seeds: 1, until: "batch", benefits: []benefit{
			{"S6, waiting for a slow parent", "batch.copies", 1.2},
		}},
		"regions": {seeds: 1, until: "young", benefits: []benefit{
			{"O17 and O18, near links and parents", "young.cross", 0.26},
			{"O17, a near link replaces a far one", "young.dials", 1.9},
		}},
		"zones": {seeds: 1, until: "scale", benefits: []benefit{
			{"Z2, joining within the zone", "scale.cross", 0.3},
			{"Z3, advertising to a new gateway immediately", "young.last", 11.5},
			{"Z4, rebuilding the zone's tree", "rare.last", 28},
		}},
		"large": {seeds: 1, until: "steady", benefits: []benefit{
			{"T9, muting", "steady.bytes", 1270},
			{"O4, spreading redirects", "cold.time", 290},
		}},
	}
	isFull := os.Getenv("GRAPEVINE_FULL") != ""
	for _, set := range settings {
		tt := tests[set.name]
		switch {
		case isFull && set.nodes >= 1000:
			tt.seeds = 1
		case isFull:
			tt.seeds, tt.until = 8, ""
		case tt.seeds == 0:
			continue
		}
		t.Run(set.name, func(t *testing.T) {
			mean := figures{}
			for seed := range tt.seeds {
				for name, value := range newLife(t, set, seed+1).run(tt.until) {
					mean[name] += value / float64(tt.seeds)
				}
			}
			for _, b := range tt.benefits {
				if got, ok := mean[b.figure]; !ok || got > b.limit {
					t.Errorf("rule %s: %s = %.4g, want at most %v", b.rule, b.figure, got, b.limit)
				}
			}
			if isFull {
				for _, name := range slices.Sorted(maps.Keys(mean)) {
					t.Logf("%s = %.4g", name, mean[name])
				}
			}
		})
	}
}
