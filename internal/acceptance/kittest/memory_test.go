package kittest

import (
	"bytes"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A simulation keeps every written value for its report and for the comparison of runs. Both must share one copy.
func TestWrittenValueIsRetainedOnce(t *testing.T) {
	const size = 256 << 10
	writes := shortrun.Size(100, 20)
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		s.SkipCheck()
		c := startCluster(s, nil)
		c.Crash(1) // the simulation would also keep the frames
		before := heap.Live()
		for i := range writes {
			if err := c.App(0).Put(s.Context(), "k", bytes.Repeat([]byte{byte(i)}, size), nil); err != nil {
				s.Fatal(err)
			}
		}
		if copies := float64(heap.Live()-before) / float64(writes*size); copies > 1.5 {
			s.Errorf("the heap has grown by %.2f copies of each value, want about 1", copies)
		}
	})
}
