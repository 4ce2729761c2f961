package search_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/sim/search"
)

// TestHandover checks that nodes merge the partial states that they received from a crashed node, even while they
// write continuously.
func TestHandover(t *testing.T) {
	for seed := range unlessShort[uint64](10, 1) {
		if _, err := search.Run(search.Handover(seed)); err != nil {
			t.Error(err)
		}
	}
}
