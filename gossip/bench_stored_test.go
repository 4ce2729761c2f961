package gossip_test

import (
	"context"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// BenchmarkPutStored overwrites 10,000 keys in turn, and waits until each write is persisted. The store in memory shows the
// cost of the node alone.
func BenchmarkPutStored(b *testing.B) { benchmarkStores(b, benchmarkPutStored) }

// benchmarkStores runs f on an empty store in memory, and on one in files.
func benchmarkStores(b *testing.B, f func(*testing.B, storage.Store)) {
	b.Run("store=memory", func(b *testing.B) { f(b, new(storage.Memory)) })
	b.Run("store=files", func(b *testing.B) {
		store, err := filestore.Open(b.TempDir())
		nodetest.Must(b, err)
		b.Cleanup(func() { store.Close() })
		f(b, store)
	})
}

func benchmarkPutStored(b *testing.B, store storage.Store) {
	g, keys, value := storingNode(b, store), benchKeys("put:"), make([]byte, 256)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		if err := g.Put(b.Context(), keys[i%len(keys)], value, &gossip.WriteOptions{Stored: true}); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkStoredBurst overwrites 10,000 entries of 256 bytes without waiting, and then waits until all are persisted.
func BenchmarkStoredBurst(b *testing.B) { benchmarkStores(b, benchmarkStoredBurst) }

func benchmarkStoredBurst(b *testing.B, store storage.Store) {
	g, keys, value := storingNode(b, store), benchKeys("put:"), make([]byte, 256)
	for b.Loop() {
		value[0]++
		for _, key := range keys {
			nodetest.Must(b, g.AddInfo(key, value, 0))
		}
		nodetest.Must(b, g.WaitStored(b.Context()))
	}
}

// storingNode starts a node that persists all entries in store.
func storingNode(b *testing.B, store storage.Store) *gossip.Gossip {
	g := nodetest.New(b, gossip.Config{ClusterID: "bench", NodeID: 1, Transport: gossiptest.NewNetwork(nil, nil).Listen(""),
		Store: store, KeepInfos: []string{"put:"}})
	stop := g.Start(context.Background())
	b.Cleanup(func() { nodetest.Must(b, stop()) })
	return g
}
