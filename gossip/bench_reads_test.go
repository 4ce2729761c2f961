package gossip_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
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

// BenchmarkViewAll scans the loads of some workers beside 10,000 other entries, as a router does for each request. Before each scan,
// nothing changes, two workers report, or a worker replaces another. The times cover only the scans, but the allocations also the writes.
func BenchmarkViewAll(b *testing.B) {
	type load struct {
		Queue int
		Cache float64
	}
	loads := gossip.NewKey("load", gossip.JSON[load](), &gossip.KeyOptions{TTL: time.Hour})
	worker := func(i int) gossip.Key[load] { return loads.For(fmt.Sprintf("worker-%08x", uint32(i)*2654435761)) }
	for _, workers := range []int{200, 1500} {
		for _, change := range []string{"none", "values", "keys"} {
			b.Run(fmt.Sprint("entries=", workers, "/change=", change), func(b *testing.B) {
				g, ctx := benchNodes(b, 1)[0], b.Context()
				view, err := loads.View(g, nil)
				nodetest.Must(b, err)
				for i := range 10_000 {
					nodetest.Must(b, g.Put(ctx, fmt.Sprint("session:", i), nil, nodetest.NoWait))
				}
				for i := range workers {
					nodetest.Must(b, worker(i).Put(ctx, g, load{Queue: 1}, nil))
				}
				scan := func() time.Duration {
					began, busy := time.Now(), 0
					for _, l := range view.All() {
						busy += min(l.Queue, 1)
					}
					if busy != workers {
						b.Fatalf("All yields %d busy workers, want %d", busy, workers)
					}
					return time.Since(began)
				}
				for range 20 { // the first scans build an index
					scan()
				}

				b.ReportAllocs()
				var total time.Duration
				var times []time.Duration
				for i := 0; b.Loop(); i++ {
					switch change {
					case "values":
						nodetest.Must(b, worker(2*i%workers).Put(ctx, g, load{Queue: 2 + i}, nil))
						nodetest.Must(b, worker((2*i+1)%workers).Put(ctx, g, load{Queue: 2 + i}, nil))
					case "keys":
						nodetest.Must(b, worker(i).Remove(ctx, g, nil))
						nodetest.Must(b, worker(workers+i).Put(ctx, g, load{Queue: 1}, nil))
					}
					times = append(times, scan())
					total += times[i]
				}
				slices.Sort(times)
				b.ReportMetric(float64(total)/float64(len(times)), "ns/op")
				b.ReportMetric(float64(times[len(times)/2]), "median-ns")
			})
		}
	}
}
