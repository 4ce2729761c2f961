package core

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/store"
)

// The model is a map from node IDs to origins. Slots are reused, and the number of a node's incarnations crosses maxSearched
// in both directions.
func TestDeclarationsMatchMap(t *testing.T) {
	const nodes, incarnations = 12, 2 * maxSearched
	rng := rand.New(rand.NewPCG(1, 2))
	s := store.New(1)
	var d declarations
	model := map[uint64]*store.Origin{}
	for step := range 20_000 {
		node, inc := 1+rng.Uint64N(nodes), 1+rng.Uint64N(incarnations)
		switch o := s.Origin(node, inc); {
		case o == nil:
			s.AddOrigin(node, inc) // as if another link had declared it
		case rng.IntN(2) == 0:
			d.add(o)
			model[node] = o
		default:
			d.remove(o)
			s.Drop(o)
			if model[node] == o {
				delete(model, node)
			}
		}
		if step%1000 == 0 {
			d.freeUnused()
		}
		if got := d.find(s.Newest(node)); got != model[node] {
			t.Fatalf("after step %d, node %d refers to %v, want %v", step, node, got, model[node])
		}
	}
	for _, o := range slices.Clone(s.Origins()) {
		if !o.IsDropped() {
			d.remove(o)
		}
	}
	d.freeUnused()
	if len(d.bits) > 0 || d.cache != nil {
		t.Errorf("%d words and %d cached results remain without any origin, want none", len(d.bits), len(d.cache))
	}
}
