package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage/filestore"
)

// benchNodes starts n nodes in real time, on a network without latency. It returns once each node
// knows all others.
func benchNodes(b *testing.B, n int) []*gossip.Gossip {
	b.Helper()
	net := gossiptest.NewNetwork(nil, nil)
	var known sync.WaitGroup
	var nodes []*gossip.Gossip
	for id := range gossip.NodeID(n) {
		cfg := gossip.Config{ClusterID: "bench", NodeID: id + 1, Transport: net.Listen("")}
		cfg.Limits.Infos = 1 << 26 // a long BenchmarkBurst would otherwise wait forever for refused writes
		if id > 0 {
			cfg.Resolvers = []resolver.Resolver{net.Resolver()}
		}
		g := nodetest.New(b, cfg)
		nodes = append(nodes, g)
		known.Add(n)
		if _, err := g.RegisterCallback(gossip.MakePrefixPattern(gossip.KeyNodeIDPrefix),
			func(string, []byte) { known.Done() }); err != nil {
			b.Fatal(err)
		}
		stop := g.Start(context.Background())
		b.Cleanup(func() {
			if err := stop(); err != nil {
				b.Error(err)
			}
		})
	}
	known.Wait()
	return nodes
}

// BenchmarkBurst adds entries of 256 bytes at one node, and waits until all nodes have all of them.
func BenchmarkBurst(b *testing.B) {
	const infos = 10_000
	for _, n := range []int{1, 2, 16} {
		b.Run(fmt.Sprintf("nodes=%d", n), func(b *testing.B) {
			nodes := benchNodes(b, n)
			val := make([]byte, 256)
			run := 0
			var before uint64
			for _, g := range nodes {
				before += g.Stats().InfosReceived
			}
			for b.Loop() {
				b.StopTimer()
				run++
				var told sync.WaitGroup
				told.Add(n)
				for _, g := range nodes {
					left := infos
					unregister, err := g.RegisterCallback(fmt.Sprintf("^burst%d:", run),
						func(string, []byte) {
							left--
							if left == 0 {
								told.Done()
							}
						})
					if err != nil {
						b.Fatal(err)
					}
					defer unregister()
				}
				b.StartTimer()
				for i := range infos {
					err := nodes[0].AddInfo(fmt.Sprintf("burst%d:%d", run, i), val, time.Hour)
					if err != nil {
						b.Fatal(err)
					}
				}
				told.Wait()
			}
			deliveries := float64(run * infos * n)
			b.ReportMetric(float64(b.Elapsed().Microseconds())/deliveries, "µs/delivery")
			if n > 1 {
				var after uint64
				for _, g := range nodes {
					after += g.Stats().InfosReceived
				}
				b.ReportMetric(float64(after-before)/(float64(run*infos*(n-1))), "copies")
			}
		})
	}
}

func BenchmarkGetInfo(b *testing.B) {
	g := benchNodes(b, 1)[0]
	mustAddB(b, g, 10_000)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := g.GetInfo("key5000"); err != nil {
				b.Error(err)
			}
		}
	})
}

// mustAddB adds n entries, and returns when the node has processed them.
func mustAddB(b *testing.B, g *gossip.Gossip, n int) {
	b.Helper()
	var told sync.WaitGroup
	told.Add(n)
	unregister, err := g.RegisterCallback("^key", func(string, []byte) { told.Done() })
	if err != nil {
		b.Fatal(err)
	}
	defer unregister()
	for i := range n {
		if err := g.AddInfo(fmt.Sprint("key", i), []byte("value"), 0); err != nil {
			b.Fatal(err)
		}
	}
	told.Wait()
}

// BenchmarkRestart measures how long Start takes with entries of 200 bytes on a local disk.
func BenchmarkRestart(b *testing.B) {
	for _, infos := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint("infos=", infos), func(b *testing.B) { benchRestart(b, infos) })
	}
}

func benchRestart(b *testing.B, infos int) {
	dir := b.TempDir()
	boot := func() (*gossip.Gossip, func()) {
		store, err := filestore.Open(dir)
		if err != nil {
			b.Fatal(err)
		}
		cfg := gossip.Config{ClusterID: "bench", NodeID: 1, Transport: gossiptest.NewNetwork(nil, nil).Listen(""), Store: store, KeepInfos: []string{"kept:"}}
		cfg.Limits.Infos = 2 * infos
		g := nodetest.New(b, cfg)
		stop := g.Start(b.Context())
		return g, func() {
			if err := errors.Join(stop(), store.Close()); err != nil {
				b.Fatal(err)
			}
		}
	}
	g, stop := boot()
	rng := rand.NewChaCha8([32]byte{})
	if err := g.AddInfos(b.Context(), func(yield func(string, gossip.Info) bool) {
		for i := range infos {
			value := make([]byte, 200)
			rng.Read(value)
			yield(fmt.Sprint("kept:", i), gossip.Info{Value: value})
		}
	}); err != nil {
		b.Fatal(err)
	}
	if err := g.WaitStored(b.Context()); err != nil {
		b.Fatal(err)
	}
	stop()
	for b.Loop() {
		g, stop := boot()
		if err := g.WaitRestored(b.Context()); err != nil { // Start waits only five seconds for the Store
			b.Fatal(err)
		}
		b.StopTimer()
		if n := nodetest.CountInfos(g, "kept:"); n != infos {
			b.Fatalf("the node has %d entries, want %d", n, infos)
		}
		stop()
		b.StartTimer()
	}
}
