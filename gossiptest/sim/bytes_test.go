package sim_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// TestByteLimitLosesNoWrite has nodes with different limits write concurrently and across partitions. The oracle is
// a map of the acknowledged writes. Every node must match it or report that it is incomplete, must stay within its
// limit and margin, and must match it once deletions have made room.
func TestByteLimitLosesNoWrite(t *testing.T) {
	seeds := uint64(2)
	if os.Getenv("GRAPEVINE_FULL") == "1" {
		seeds = 100
	}
	var refused, incomplete int
	for seed := uint64(1); seed <= seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 1))
			nodes := 3 + r.IntN(14)
			limits := make([]int64, nodes)
			for i := range limits {
				limits[i] = 100_000 << r.IntN(3)
			}
			s := sim.New(sim.Options{Nodes: nodes, Seed: seed, Bytes: func(i int) int64 { return limits[i] }})
			s.StartAll(time.Second)
			s.RunFor(20 * time.Second)

			const keys = 120
			key := func(k int) string { return fmt.Sprint("k", k) }
			want := map[string]string{}
			differs := func(node int) string {
				for k := range keys {
					if got, _ := s.Get(node, key(k)); string(got) != want[key(k)] {
						return fmt.Sprintf("%s has %d bytes, want %d", key(k), len(got), len(want[key(k)]))
					}
				}
				return ""
			}
			for round := range 4 {
				if r.IntN(3) > 0 {
					s.Partition(r.Perm(nodes)[:1+r.IntN(nodes-1)])
					s.RunFor(time.Duration(r.IntN(20)) * time.Second)
				}
				for i := range 150 {
					node, k := r.IntN(nodes), key(r.IntN(keys))
					value := fmt.Sprint(round, ":", i, strings.Repeat("x", r.IntN(8000)))
					switch _, has := s.Get(node, k); {
					case has && r.IntN(6) == 0:
						if err := s.Delete(node, k); err != nil {
							t.Fatal(err)
						}
						delete(want, k)
					case s.Add(node, k, []byte(value), 0) == nil:
						want[k] = value
					default:
						refused++
					}
					s.RunFor(time.Duration(1+r.IntN(3)) * time.Millisecond) // so that the later write has the later timestamp
				}
				s.Heal()
				s.RunFor(time.Minute)
				for node := range nodes {
					if s.Incomplete(node) {
						incomplete++
					} else if d := differs(node); d != "" {
						t.Fatalf("round %d: n%d reports nothing, but %s", round, node, d)
					}
					held := 0
					for k := range keys {
						if v, ok := s.Get(node, key(k)); ok {
							held += len(key(k)) + len(v) + 200
						}
					}
					if int64(held) > limits[node]*5/4 {
						t.Fatalf("round %d: n%d holds %d bytes with a limit of %d", round, node, held, limits[node])
					}
				}
			}

			for k := 10; k < keys; k++ { // ten values fit on every node
				node := r.IntN(nodes)
				if err := s.Add(node, key(k), nil, 0); err != nil { // Delete ignores a key that the node does not have
					for node = range nodes {
						if _, has := s.Get(node, key(k)); has {
							break
						}
					}
				}
				if err := s.Delete(node, key(k)); err != nil {
					t.Fatal(err)
				}
				delete(want, key(k))
			}
			s.RunFor(90 * time.Second)
			for node := range nodes {
				if d := differs(node); d != "" || s.Incomplete(node) {
					t.Errorf("after the deletions, n%d is incomplete: %t; %s", node, s.Incomplete(node), d)
				}
			}
			if err := s.Err(); err != nil {
				t.Error(err)
			}
		})
	}
	if refused == 0 || incomplete == 0 {
		t.Errorf("%d writes were refused and %d nodes were incomplete, want some of each", refused, incomplete)
	}
}
