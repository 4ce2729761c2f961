package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestMissedDeletionCostsLittle isolates a node for an hour, during which one of 2000 entries is deleted. Catching
// up must transfer only that deletion.
func TestMissedDeletionCostsLittle(t *testing.T) {
	const infos = 2000
	for _, down := range []bool{false, true} {
		s := sim.New(sim.Options{Nodes: 5, Seed: 1, KeepInfos: true, Timers: sim.Timers{Ping: time.Second}})
		s.StartAll(10 * time.Millisecond)
		s.RunFor(time.Minute)
		for i := range infos {
			if err := s.Add(0, fmt.Sprint("k", i), []byte("v"), 0); err != nil {
				t.Fatal(err)
			}
		}
		s.RunFor(time.Minute)
		s.Partition([]int{4})
		s.RunFor(10 * time.Minute)
		if down {
			if err := s.Delete(1, "k7"); err != nil {
				t.Fatal(err)
			}
		}
		s.RunFor(10 * time.Minute)
		before := s.Stats().Infos
		s.Heal()
		s.RunFor(10 * time.Minute)
		n := s.Stats().Infos - before
		t.Logf("deletes %t: %d infos are sent", down, n)
		if n > 100 {
			t.Errorf("deletes %t: %d infos are sent, want a few", down, n)
		}
	}
}
