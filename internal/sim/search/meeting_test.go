package search_test

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/search"
)

var meetings = flag.Int("meetings", 12, "`number` of networks of TestMeet, from the seed -base on; with -v, it prints each")

// TestMeet checks that disconnected parts of a cluster merge within minutes once they are able to, regardless of
// what their resolvers returned earlier.
func TestMeet(t *testing.T) {
	var took, balanced []time.Duration
	n := count("meetings", *meetings, 2)
	for i := range n {
		seed := *base + uint64(i)
		m, network, err := search.MeetOn(seed)
		if err == nil {
			err = checkRecovery(network, meetingDials)
		}
		if err != nil {
			t.Errorf("seed %d: %v: %v", seed, m, err)
		}
		if m.Parts < 2 {
			continue
		}
		t.Logf("seed %d: %v", seed, m)
		most := 3 * time.Minute
		if m.Balanced {
			most = 15 * time.Minute
			balanced = append(balanced, m.Took)
		} else {
			took = append(took, m.Took)
		}
		if m.Took > most {
			t.Errorf("seed %d: %v, want at most %v", seed, m, most)
		}
	}
	all := slices.Concat(took, balanced)
	if len(all) < n/10 {
		t.Fatalf("%d of %d networks had parts", len(all), n)
	}
	for _, d := range [][]time.Duration{took, balanced, all} {
		slices.Sort(d)
		if len(d) > 0 {
			t.Logf("%d: median %v, 99 %% within %v, longest %v", len(d), d[len(d)/2], d[len(d)*99/100], d[len(d)-1])
		}
	}
	if median := all[len(all)/2]; median > time.Minute {
		t.Errorf("the median is %v, want at most a minute", median)
	}
}
