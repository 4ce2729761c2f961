package gossip_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// BenchmarkInfos lists some of 10,000 entries. It also reports the memory that the node then holds for each entry.
func BenchmarkInfos(b *testing.B) {
	const entries = 10_000
	for _, tt := range []struct {
		prefix  string
		results int
	}{{"list:x", 0}, {"list:000", 10}, {"list:0", 1000}} {
		b.Run(fmt.Sprint("results=", tt.results), func(b *testing.B) {
			g := benchNodes(b, 1)[0]
			before := heap.Live()
			for i := range entries {
				nodetest.Must(b, g.Put(b.Context(), fmt.Sprintf("list:%04d", i), []byte("value"), nil))
			}

			b.ReportAllocs()
			for b.Loop() {
				count := 0
				for range g.Infos(tt.prefix) {
					count++
				}
				if count != tt.results {
					b.Fatalf("Infos(%q) yields %d entries, want %d", tt.prefix, count, tt.results)
				}
			}
			b.ReportMetric(float64(heap.Live()-before)/entries, "B/entry")
		})
	}
}
