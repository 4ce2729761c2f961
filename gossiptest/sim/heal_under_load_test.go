package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestPartitionHealsUnderWriteLoad heals a partition after one side has garbage-collected a tombstone, while nodes
// write continuously. In the end, either every node or no node must have the deleted entry.
func TestPartitionHealsUnderWriteLoad(t *testing.T) {
	for _, every := range []time.Duration{0, 200 * time.Millisecond, 50 * time.Millisecond} {
		t.Run(fmt.Sprint("each ", every), func(t *testing.T) {
			skipIfShort(t, true, "simulates 20 nodes and 1,000 entries for two hours")
			t.Parallel()
			const nodes = 20
			s := sim.New(sim.Options{Nodes: nodes, Seed: 1, Timers: sim.Timers{TombstoneTTL: time.Hour}})
			s.StartAll(10 * time.Millisecond)
			s.RunFor(10 * time.Second)
			if err := s.Add(1, "deleted", []byte("v"), 0); err != nil {
				t.Fatal(err)
			}
			for i := range 1000 {
				if err := s.Add(1, fmt.Sprint("k", i), []byte("v"), 0); err != nil {
					t.Fatal(err)
				}
			}
			s.RunFor(10 * time.Second)
			var half []int
			for i := range nodes / 2 {
				half = append(half, i)
			}
			s.Partition(half)
			s.RunFor(time.Minute)
			if err := s.Delete(0, "deleted"); err != nil {
				t.Fatal(err)
			}
			s.RunFor(2 * time.Hour)
			before := s.Stats()
			s.Heal()
			holders := func() (n int) {
				for i := range nodes {
					if _, ok := s.Get(i, "deleted"); ok {
						n++
					}
				}
				return n
			}
			for at := range 10 {
				end := s.Now() + time.Minute
				for n := 0; s.Now() < end; n++ {
					if every == 0 {
						s.RunFor(time.Minute)
						break
					}
					if err := s.Add(n%nodes, fmt.Sprint("busy", n%nodes), []byte(fmt.Sprint(n)), 0); err != nil {
						t.Fatal(err)
					}
					s.RunFor(every)
				}
				t.Logf("after %d minutes: %d nodes have the info, %d bytes",
					at+1, holders(), s.Stats().Bytes-before.Bytes)
			}
			if n := holders(); n != 0 && n != nodes {
				t.Errorf("ten minutes after the parts have met, %d of %d nodes hold the info", n, nodes)
			}
		})
	}
}
