package sim_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestLargeValueOverASlowLine checks that a value crosses a slow line in fragments, in little more than the time
// that its bytes need, and that the statistics count it once and as payload.
func TestLargeValueOverASlowLine(t *testing.T) {
	const size, rate = 200_000, 25_000
	value := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(value) // random bytes cannot be compressed
	for name, begin := range map[string]func(*sim.Swarm){
		"started": func(s *sim.Swarm) { s.StartAll(0) },
		"placed":  (*sim.Swarm).Place,
	} {
		fragments := 0
		s := sim.New(sim.Options{Nodes: 2, Seed: 1, OnEvent: func(e sim.Event) {
			if e.Parts&sim.Fragment == 0 {
				return
			}
			fragments++
			if e.Control < 0 || e.Control > 200 {
				t.Errorf("%s: a fragment of %d bytes has %d bytes of overhead, want 0 to 200", name, e.Bytes, e.Control)
			}
		}})
		begin(s)
		s.RunFor(5 * second)
		s.SetHostRate(1, rate)
		before := s.Stats()
		if err := s.Add(0, "large", value, 0); err != nil {
			t.Fatal(err)
		}
		s.RunFor(12 * second)
		u, _ := s.Update("large")
		if line := size / rate * second; u.Nodes != 1 || u.Copies != 1 || u.Total < line || u.Total > line+500*time.Millisecond {
			t.Errorf("%s: %d copies reached %d nodes after %v, want one after about %v", name, u.Copies, u.Nodes, u.Total, line)
		}
		after := s.Stats()
		if control := after.Control - before.Control; fragments < 10 || control < 0 || control > size/20 {
			t.Errorf("%s: %d fragments and %d bytes of overhead, want at least 10 and at most %d", name, fragments, control, size/20)
		}
	}
}
