package infodb_test

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A run has ended right after a compaction, whose garbage fills the store. Each later run lasts for five seconds.
func TestShortRunsOnStoreFullOfGarbage(t *testing.T) {
	for _, count := range []int{20, 1400} {
		s := newStore()
		n := s.start(t)
		n.fill(t, count, 10_000)
		n.idle(t, 10*time.Minute)
		must(t, n.rewrite(t))
		s.quota = s.size() + 2000 // the incarnation still fits
		failed := 0
		for range 3 {
			s.elapsed += time.Hour
			n = s.start(t)
			n.idle(t, 5*time.Second)
			last := note
			last.IsFinal = true
			_, err := n.Refresh(t.Context(), owner.Cluster, true, true)
			must(t, err)
			recs := []*core.Record{n.change("last", strings.Repeat("v", 30_000))}
			if n.Append(t.Context(), last, recs) != nil && n.Rewrite(t.Context(), last, n.memory) != nil {
				failed++
			}
		}
		if failed > 0 {
			t.Errorf("%d entries: the last write has failed in %d of 3 runs, with %d of %d bytes live", count, failed, n.Size(), s.quota)
		}
	}
}
