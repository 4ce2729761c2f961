package infodb_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// Old chunks and concurrent segments have keys that the node has forgotten. A start follows each call of a compaction.
func TestForgottenKeysAtEveryCall(t *testing.T) {
	for seed := range shortrun.Size[uint64](60, 4) {
		r := rand.New(rand.NewPCG(seed, 1))
		pads := 0
		write := func(n *node) {
			pads++
			a := n.change(fmt.Sprint("k", r.IntN(5)), []string{"", fmt.Sprint(pads)}[r.IntN(2)])
			b := n.change(fmt.Sprint("pad", pads%5), strings.Repeat("p", 300_000))
			must(t, n.Append(t.Context(), note, append(sortedRecords(nil), a, b)))
		}
		s := writtenOldStore(t, func(n *node) {
			for range 8 {
				write(n)
			}
		})
		pair := []*node{s.start(t), s.start(t)}
		for range r.IntN(6) {
			write(pair[r.IntN(2)])
		}
		n := s.start(t)
		s.elapsed += time.Minute
		_, _ = n.Refresh(t.Context(), owner.Cluster, true, false)
		before, isRewrite := s.values(t), seed%2 == 0
		want := valuesOf(sortedRecords(n.memory))
		for _, rec := range sortedRecords(n.memory) {
			if rec.Value() == "" || isRewrite && rec.Key()[0] == 'k' && r.IntN(3) == 0 {
				delete(n.memory, rec.Key())
				delete(want, rec.Key())
			}
		}
		s.before = func(method, _ string) error {
			if method == "Put" || method == "Delete" {
				got := s.values(t)
				for key := range got {
					if got[key] != before[key] {
						t.Errorf("seed %d: %s=%.9s is back", seed, key, got[key])
					}
				}
				for key := range want {
					if got[key] != want[key] {
						t.Errorf("seed %d: %s is lost", seed, key)
					}
				}
			}
			return nil
		}
		if isRewrite {
			must(t, n.Rewrite(t.Context(), note, n.memory))
		} else {
			must(t, n.Compact(t.Context(), note, n.memory, nil))
		}
		n.idle(t, 2*time.Minute)
		if !maps.Equal(s.values(t), want) {
			t.Errorf("seed %d: the store differs from the node", seed)
		}
	}
}
