package search_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/search"
)

// withIdlePeriods returns the schedule of search.Draw, with a pause of one to three minutes before its first fault and at
// two random times. Faults keep their durations, so the cluster recovers and becomes quiet in each pause.
func withIdlePeriods(seed uint64) search.Schedule {
	s, r := search.Draw(seed), rand.New(rand.NewPCG(seed, 0x69646c65))
	s.Busy = 0
	late := time.Duration(r.Int64N(int64(s.For)))
	for _, from := range []time.Duration{late, time.Duration(r.Int64N(int64(late) + 1)), 0} {
		pause := time.Minute + time.Duration(r.IntN(120_000))*time.Millisecond
		for i := range s.Faults {
			if f := &s.Faults[i]; f.At >= from {
				f.At += pause
			}
		}
		for i := range s.Writes {
			if w := &s.Writes[i]; w.At >= from {
				w.At += pause
			}
		}
		s.For += pause
	}
	return s
}

// TestIdlePeriods runs random schedules whose faults and writes hit a cluster with quiet links.
func TestIdlePeriods(t *testing.T) { trySeeds(t, withIdlePeriods) }
