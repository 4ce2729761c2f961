package sim_test

import (
	"os"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

const day = 24 * time.Hour

// TestEndedLivesAreForgotten repeatedly stops nodes in a ten-node cluster. After two days, the state
// that the others keep about past incarnations must stop growing, and so must the amount of data that a new node
// receives. With GRAPEVINE_FULL=1, it simulates ten years and a month.
func TestEndedLivesAreForgotten(t *testing.T) {
	const others = 9
	isFull := os.Getenv("GRAPEVINE_FULL") != ""
	for _, tt := range []struct {
		name        string
		every       time.Duration
		restarts    bool // the same node restarts each time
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
					t.Fatalf("after %v, a new node learns of %d incarnations in %d bytes; after two days, it was %d in %d",
						s.Now(), origins, bytes, first[0], first[1])
				}
			}
			t.Logf("a new node learned of %d incarnations in %d bytes after two days", first[0], first[1])
			if err := s.Err(); err != nil {
				t.Error(err)
			}
		})
	}
}

// join adds a temporary node with empty state. It returns how many incarnations the node learns of and how many
// bytes the cluster sends during the join. It takes the minimum of three attempts, because unrelated traffic may
// coincide with one of them.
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
