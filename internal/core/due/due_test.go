package due_test

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/due"
)

type value int

func (v value) Compare(x value) int { return cmp.Compare(v, x) }

// TestList checks the heap against a sorted slice.
func TestList(t *testing.T) {
	type timed struct {
		at int64
		v  value
	}
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 4))
		var h due.List[value]
		var all []timed
		for range 200 {
			if rng.IntN(3) > 0 {
				x := timed{rng.Int64N(20), value(rng.IntN(5))}
				h.Push(x.at, x.v)
				all = append(all, x)
				slices.SortFunc(all, func(a, b timed) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.v, b.v)) })
			}
			now := rng.Int64N(20)
			isDue := len(all) > 0 && all[0].at <= now
			if len(all) > 0 && h.First() != all[0].at {
				t.Fatalf("seed %d: first is %d, want %d", seed, h.First(), all[0].at)
			}
			at, v, ok := h.Pop(now)
			if ok != isDue || ok && (timed{at, v}) != all[0] {
				t.Fatalf("seed %d: popped %d at %d, %t; want %v of %v", seed, v, at, ok, isDue, all)
			}
			if ok {
				all = all[1:]
			}
		}
	}
}
