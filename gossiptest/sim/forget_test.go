package sim_test

import (
	"os"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

const day = 24 * time.Hour

// TestEndedLivesAreForgotten has one node after another end, in a network of ten. After two days, what the
// others remember of these nodes grows no more, nor does what a new node has to be told. GRAPEVINE_FULL=1
// runs it for ten years and a month.
func TestEndedLivesAreForgotten(t *testing.T) {
	const others = 9
	isFull := os.Getenv("GRAPEVINE_FULL") != ""
	for _, tt := range []struct {
		name        string
		every       time.Duration
		restarts    bool // it is the same node each time
		short, full time.Duration
	}{
		{name: "restarts", every: time.Hour, restarts: true, short: 4 * day, full: 3650 * day},
		{name: "new nodes", every: 10 * time.Minute, short: 4 * day},
		{name: "new nodes each minute", every: time.Minute, full: 30 * day},
	} {
		total := tt.short
		if isFull {
			total = tt.full
		}
		if total == 0 {
			continue
		}
		t.Run(tt.name, func(t *testing.T) {
			skipIfShort(t, true, "simulates four days")
			nodes := others + 2
			if !tt.restarts {
				nodes = others + 1 + int(total/tt.every)
			}
			s := sim.New(sim.Options{Nodes: nodes, Seed: 1, Timers: sim.Timers{Ping: tt.every / 6}})
			for i := range others {
				s.Start(i)
			}
			joiner, next := others, others+1
			var first [2]int
			for s.Now() < total {
				for end := s.Now() + day; s.Now() < end; {
					s.Start(next)
					s.RunFor(tt.every)
					s.Crash(next)
					if !tt.restarts {
						next++
					}
				}
				origins, bytes := join(s, joiner)
				switch now := [2]int{origins, bytes}; {
				case s.Now() <= 2*day:
				case first == [2]int{}:
					first = now
				case origins > first[0]+10 || bytes > first[1]*3/2:
					t.Fatalf("after %v, a new node is told of %d lives in %d bytes; after two days, it was %d in %d",
						s.Now(), origins, bytes, first[0], first[1])
				}
			}
			t.Logf("a new node was told of %d lives in %d bytes after two days", first[0], first[1])
			if err := s.Err(); err != nil {
				t.Error(err)
			}
		})
	}
}

// join has a node join, without anything from before, and leave no trace but its descriptor. It returns how
// many lives of nodes it knows then, and how many bytes the network has sent meanwhile: the fewest of three
// times, since something else may happen at that moment.
func join(s *sim.Swarm, node int) (origins, bytes int) {
	for range 3 {
		s.Wipe(node)
		before := s.Stats().Bytes
		s.Start(node)
		s.RunFor(2 * time.Second)
		origins = 0
		s.Origins(node, func(sim.Origin) bool { origins++; return true })
		if sent := s.Stats().Bytes - before; bytes == 0 || sent < bytes {
			bytes = sent
		}
		s.Crash(node)
	}
	return origins, bytes
}
