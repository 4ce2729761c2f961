//go:build unix

package main

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// eachStore runs f on an empty store in PostgreSQL, and for comparison on one in files. Both flush their writes to disk.
func eachStore(b *testing.B, f func(*testing.B, storage.Store)) {
	b.Run("store=files", func(b *testing.B) {
		store, err := filestore.Open(b.TempDir())
		check(b, err)
		b.Cleanup(func() { store.Close() })
		f(b, store)
	})
	b.Run("store=postgres", func(b *testing.B) {
		server := startServer(b, kindPostgres)
		server.kill()
		server.argv = append(server.argv, "--fsync=on")
		server.start(b)
		f(b, openStore(b, server.addr, "node"))
	})
}

// A meteredStore counts the calls of a store.
type meteredStore struct {
	storage.Store
	reads, writes atomic.Int64
	isFrozen      atomic.Bool // whether writes are discarded
}

func (s *meteredStore) Get(ctx context.Context, key string) ([]byte, error) {
	if !s.isFrozen.Load() {
		s.reads.Add(1)
	}
	return s.Store.Get(ctx, key)
}

func (s *meteredStore) List(ctx context.Context, prefix string) ([]string, error) {
	if !s.isFrozen.Load() {
		s.reads.Add(1)
	}
	return s.Store.List(ctx, prefix)
}

func (s *meteredStore) Put(ctx context.Context, key string, value []byte) error {
	if s.isFrozen.Load() {
		return nil
	}
	s.writes.Add(1)
	return s.Store.Put(ctx, key, value)
}

func (s *meteredStore) Delete(ctx context.Context, key string) error {
	if s.isFrozen.Load() {
		return nil
	}
	s.writes.Add(1)
	return s.Store.Delete(ctx, key)
}

func (s *meteredStore) report(b *testing.B) {
	b.ReportMetric(float64(s.reads.Load())/float64(b.N), "reads/op")
	b.ReportMetric(float64(s.writes.Load())/float64(b.N), "writes/op")
}

// startLone starts a node that has no peers, and logs nothing.
func startLone(b *testing.B, store storage.Store) *grapevine.Node {
	b.Helper()
	node, err := grapevine.Start(b.Context(), grapevine.Config{Cluster: cluster, Name: "lone", Listen: "127.0.0.1:0",
		Store: store, Persist: []string{"kept:"}, Logger: slog.New(slog.DiscardHandler)})
	check(b, err)
	return node
}

// BenchmarkPutStored adds entries of 200 bytes, and waits until each is persisted.
func BenchmarkPutStored(b *testing.B) {
	eachStore(b, func(b *testing.B, base storage.Store) {
		store := &meteredStore{Store: base}
		node := startLone(b, store)
		defer node.Close()
		value, opts := make([]byte, 200), &gossip.WriteOptions{Stored: true}
		check(b, node.Put(b.Context(), "kept:first", value, opts))
		store.reads.Store(0)
		store.writes.Store(0)
		for i := 0; b.Loop(); i++ {
			check(b, node.Put(b.Context(), fmt.Sprint("kept:", i), value, opts))
		}
		store.report(b)
	})
}

// BenchmarkStart measures how long a node takes to start with persisted entries of 200 bytes. The last 60 entries were
// stored one by one, and the node has not merged them yet, so a start reads each of them separately.
func BenchmarkStart(b *testing.B) {
	for _, entries := range []int{1000, 100_000} {
		b.Run(fmt.Sprint("entries=", entries), func(b *testing.B) {
			eachStore(b, func(b *testing.B, base storage.Store) { benchmarkStart(b, base, entries) })
		})
	}
}

func benchmarkStart(b *testing.B, base storage.Store, entries int) {
	const singles = 60
	random := rand.NewChaCha8([32]byte{})
	newValue := func() []byte {
		value := make([]byte, 200)
		random.Read(value)
		return value
	}
	node := startLone(b, base)
	check(b, node.AddInfos(b.Context(), func(yield func(string, gossip.Info) bool) {
		for i := singles; i < entries; i++ {
			if !yield(fmt.Sprint("kept:", i), gossip.Info{Value: newValue()}) {
				return
			}
		}
	}))
	check(b, node.WaitStored(b.Context()))
	for i := range singles {
		check(b, node.Put(b.Context(), fmt.Sprint("kept:", i), newValue(), &gossip.WriteOptions{Stored: true}))
	}
	check(b, node.Close())

	store := &meteredStore{Store: base}
	for b.Loop() {
		node := startLone(b, store)
		check(b, node.WaitRestored(b.Context()))
		b.StopTimer()
		store.isFrozen.Store(true) // a node that stops writes to its store, which would change what the next start reads
		got := 0
		for range node.Infos("kept:") {
			got++
		}
		node.Close() // may notice that its writes are discarded
		if got != entries {
			b.Fatalf("the node has %d entries, want %d", got, entries)
		}
		store.isFrozen.Store(false)
		b.StartTimer()
	}
	store.report(b)
}
