package deletiontest

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/storage"
)

// BenchmarkFullBudgets fills both default budgets for tombstones on one node, with keys of 20 bytes. It reports the node's heap
// and store, and the time in which another node joins. The larger number of ordinary tombstones lasts only for a day.
func BenchmarkFullBudgets(b *testing.B) {
	const exposed = 8 << 17
	for _, ordinary := range []int{1 << 17, 10 << 17} {
		b.Run(fmt.Sprint("ordinary=", ordinary), func(b *testing.B) {
			check := func(err error) {
				if err != nil {
					b.Fatal(err)
				}
			}
			net, store := memnet.New(nil, nil), new(storage.Memory)
			start := func(name string, store storage.Store, seeds ...string) *grapevine.Node {
				n, err := grapevine.Start(b.Context(), grapevine.Config{
					Cluster: "shop", Name: name, Transport: net.Listen(name), Store: store, Seeds: seeds, Logger: slog.New(slog.DiscardHandler),
				})
				check(err)
				return n
			}
			empty := heap.Live()
			n := start("full", store)
			defer n.Close()
			for i := range exposed + ordinary {
				key, opts := fmt.Sprintf("job:%016x", i), &gossip.WriteOptions{NoWait: true}
				if i < exposed {
					opts.Version = time.Unix(1, 0) // an absent node may hold a value that is so old
				}
				check(n.Put(b.Context(), key, nil, opts))
				check(n.Delete(b.Context(), key, &gossip.WriteOptions{NoWait: true}))
				if i%10_000 == 0 {
					check(n.Sync(b.Context()))
				}
			}
			check(n.WaitStored(b.Context()))
			if got := n.Status().Tombstones; got != exposed+ordinary {
				b.Fatalf("the node holds %d tombstones, want %d", got, exposed+ordinary)
			}
			stored := 0
			for _, value := range valuesOf(b, store) {
				stored += len(value)
			}
			used := heap.Live() - empty - stored

			for i := 0; b.Loop(); i++ {
				joiner := start(fmt.Sprint("joiner-", i), nil, "mem:full")
				b.StopTimer()
				check(joiner.Close())
				b.StartTimer()
			}
			b.ReportMetric(float64(used)/1e6, "heap-MB")
			b.ReportMetric(float64(stored)/1e6, "store-MB")
		})
	}
}
