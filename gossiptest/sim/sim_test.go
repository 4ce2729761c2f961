package sim_test

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

const (
	second = time.Second
	minute = time.Minute
)

// assembled returns a Swarm whose nodes have started and know each other.
func assembled(t testing.TB, opts sim.Options) *sim.Swarm {
	t.Helper()
	s := sim.New(opts)
	s.StartAll(10 * time.Millisecond)
	within(t, s, minute, allKnowAll(s))
	return s
}

// allKnowAll returns a condition that is true once every node is running and the nodes have converged on one entry
// per node.
func allKnowAll(s *sim.Swarm) func() bool {
	return func() bool {
		for i := range s.Len() {
			if s.Count(i) < s.Len() {
				return false
			}
		}
		return s.Converged()
	}
}

func within(t testing.TB, s *sim.Swarm, limit time.Duration, cond func() bool) {
	t.Helper()
	if err := s.RunUntil(cond, limit); err != nil {
		t.Fatal(err)
	}
}

func add(t testing.TB, s *sim.Swarm, node int, key, value string) {
	t.Helper()
	if err := s.Add(node, key, []byte(value), 0); err != nil {
		t.Fatal(err)
	}
}

// holds returns a condition that is true once all the given nodes have value for key. An empty value means that
// they must have no entry.
func holds(s *sim.Swarm, key, value string, nodes []int) func() bool {
	return func() bool {
		for _, n := range nodes {
			if got, ok := s.Get(n, key); string(got) != value || ok != (value != "") {
				return false
			}
		}
		return true
	}
}

// all returns the numbers of n nodes except the given ones.
func all(n int, but ...int) (nodes []int) {
	for i := range n {
		if !slices.Contains(but, i) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

func TestParentsOutOfRange(t *testing.T) {
	for _, n := range []int{0, 3} {
		func() {
			want := fmt.Sprintf("sim: Options.Parents(1) is %d, want 1 or 2", n)
			defer func() {
				if got := recover(); got != want {
					t.Errorf("with %d parents, starting a node gives %v, want a panic %q", n, got, want)
				}
			}()
			sim.New(sim.Options{Nodes: 2, Parents: func(int) int { return n }}).Start(1)
		}()
	}
}

// TestNaNIsRejected checks that NaN is neither a valid share nor a valid fraction.
func TestNaNIsRejected(t *testing.T) {
	for want, f := range map[string]func(){
		"sim: Options.Jitter is NaN, want at most 1": func() { sim.New(sim.Options{Nodes: 1, Jitter: math.NaN()}) },
		"sim: Churn: share is NaN, want 0 to 1":      func() { sim.New(sim.Options{Nodes: 1}).Churn(math.NaN(), 0, second) },
	} {
		func() {
			defer func() {
				if got := recover(); got != want {
					t.Errorf("recover() = %v, want %q", got, want)
				}
			}()
			f()
		}()
	}
}

func TestInfoSpreads(t *testing.T) {
	s := assembled(t, sim.Options{Nodes: 3, Seed: 1})
	add(t, s, 1, "color", "red")
	within(t, s, second, holds(s, "color", "red", all(3)))
	if got, want := s.Keys(2), []string{"color", "node:1", "node:2", "node:3"}; !slices.Equal(got, want) {
		t.Errorf("Keys(2) = %q, want %q", got, want)
	}
	add(t, s, 2, "color", "blue")
	within(t, s, second, holds(s, "color", "blue", all(3)))
	if err := s.Delete(0, "color"); err != nil {
		t.Fatal(err)
	}
	within(t, s, second, holds(s, "color", "", all(3)))
	u, ok := s.Update("color")
	if !ok || u.Node != 0 || u.Nodes != 2 || u.Copies != 2 || u.Hops > 2 || !u.Deleted {
		t.Errorf("Update(color) = %+v, %v, want a deletion by node 0 with 2 copies at 2 nodes", u, ok)
	}
	within(t, s, second, s.Converged)
}

func TestInfoExpires(t *testing.T) {
	s := assembled(t, sim.Options{Nodes: 5, Seed: 1})
	if err := s.Add(3, "lease", []byte("mine"), 2*second); err != nil {
		t.Fatal(err)
	}
	within(t, s, second, holds(s, "lease", "mine", all(5)))
	s.RunFor(second + 900*time.Millisecond)
	within(t, s, 200*time.Millisecond, holds(s, "lease", "", all(5)))
}

// TestColdStart checks that all nodes learn of each other from the addresses of three.
func TestColdStart(t *testing.T) {
	tests := []struct {
		nodes  int
		dial   time.Duration
		late   bool          // the seeds start together with the others, not before them
		limit  time.Duration // time limit for the slowest run
		copies float64       // mean copies of a descriptor for each node
	}{
		{nodes: 2, limit: 40 * time.Millisecond, copies: 1},
		{nodes: 10, limit: 100 * time.Millisecond, copies: 1.1},
		{nodes: 10, dial: 20 * time.Millisecond, limit: 150 * time.Millisecond, copies: 1.1},
		{nodes: 10, late: true, limit: 200 * time.Millisecond, copies: 1.1},
		{nodes: 100, limit: 200 * time.Millisecond, copies: 1.05},
		{nodes: 100, dial: 20 * time.Millisecond, limit: 300 * time.Millisecond, copies: 1.05},
		{nodes: 100, late: true, limit: 300 * time.Millisecond, copies: 1.05},
	}
	for _, tt := range tests {
		t.Run(fmt.Sprintf("nodes=%d,dial=%v,late=%t", tt.nodes, tt.dial, tt.late), func(t *testing.T) {
			skipIfShort(t, tt.nodes > 10, "large cluster")
			const seeds = 8
			var slowest time.Duration
			infos := 0
			for seed := range uint64(seeds) {
				s := sim.New(sim.Options{Nodes: tt.nodes, Seed: seed, DialLatency: tt.dial})
				if !tt.late {
					s.Start(all(min(3, tt.nodes))...)
				}
				s.StartAll(10 * time.Millisecond)
				within(t, s, tt.limit, allKnowAll(s))
				slowest = max(slowest, s.Now())
				infos += s.Stats().Infos
			}
			copies := float64(infos) / float64(seeds*tt.nodes*(tt.nodes-1))
			if copies > tt.copies {
				t.Errorf("each node received %.3f copies of a descriptor, want at most %.3f", copies, tt.copies)
			}
			t.Logf("%v at most, %.3f copies", slowest, copies)
		})
	}
}
