//go:build unix

package gossip_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// An importNode is a node into which a block list is imported. It also has ten entries under an unrelated prefix.
type importNode struct {
	*gossip.Gossip
	imported, unrelated *gossip.View[[]byte]
}

// BenchmarkImport imports a block list of 60,000 clients into a new node, alone and beside four readers that each read once per
// millisecond. It reports the CPU time of the whole process, including the readers.
//
// The readers named "whole" return all keys that have been imported so far. Their own work therefore grows with the import,
// and takes as much CPU time as it gets.
func BenchmarkImport(b *testing.B) {
	clients := make([]string, 60_000)
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range clients {
		clients[i] = fmt.Sprintf("blocked:%08x:", rng.Uint32())
	}

	for _, readers := range []struct {
		name string
		read func(n importNode, i int)
	}{
		{"none", nil},
		{"unrelated-Infos", func(n importNode, _ int) { drain(n.Infos("svc:")) }},
		{"unrelated-All", func(n importNode, _ int) { drain(n.unrelated.All()) }},
		{"unrelated-Version", func(n importNode, _ int) { n.unrelated.Version() }},
		{"client-Infos", func(n importNode, i int) { drain(n.Infos(clients[i*7919%len(clients)])) }},
		{"imported-Version", func(n importNode, _ int) { n.imported.Version() }},
		{"whole-Infos", func(n importNode, _ int) { drain(n.Infos("blocked:")) }},
		{"whole-All", func(n importNode, _ int) { drain(n.imported.All()) }},
	} {
		b.Run("readers="+readers.name, func(b *testing.B) {
			var cpu time.Duration
			var reads int64
			for b.Loop() {
				c, r := importBeside(b, clients, readers.read)
				cpu += c
				reads += r
			}
			b.ReportMetric(float64(cpu)/float64(b.N*len(clients)), "cpu-ns/key")
			b.ReportMetric(float64(reads)/float64(b.N), "reads/op")
		})
	}
}

// importBeside does one iteration of BenchmarkImport. There are no readers if read is nil.
func importBeside(b *testing.B, clients []string, read func(importNode, int)) (cpu time.Duration, reads int64) {
	b.StopTimer()
	defer b.StartTimer()
	n := importNode{Gossip: nodetest.New(b, gossip.Config{NodeID: 1, Transport: gossiptest.NewNetwork(nil, nil).Listen("")})}
	stop := n.Start(b.Context())
	defer func() { nodetest.Must(b, stop()) }()
	var err error
	n.imported, err = gossip.NewKey("blocked", gossip.Bytes(), nil).View(n.Gossip, nil)
	nodetest.Must(b, err)
	n.unrelated, err = gossip.NewKey("svc", gossip.Bytes(), nil).View(n.Gossip, nil)
	nodetest.Must(b, err)
	for i := range 10 {
		nodetest.Must(b, n.Put(b.Context(), fmt.Sprint("svc:", i), []byte("address"), nil))
	}
	runtime.GC()

	b.StartTimer()
	start := processCPUTime(b)
	ctx, cancel := context.WithCancel(b.Context())
	var count atomic.Int64
	var wg sync.WaitGroup
	for i := 0; i < 4 && read != nil; i++ {
		wg.Go(func() {
			for ctx.Err() == nil {
				read(n, int(count.Add(1)))
				time.Sleep(time.Millisecond)
			}
		})
	}
	err = n.AddInfos(ctx, func(yield func(string, gossip.Info) bool) {
		for _, client := range clients {
			if !yield(client+"1", gossip.Info{}) {
				return
			}
		}
	})
	cancel()
	wg.Wait()
	cpu = processCPUTime(b) - start
	b.StopTimer()

	nodetest.Must(b, err)
	return cpu, count.Load()
}

// drain iterates to the end.
func drain[V any](all func(yield func(string, V) bool)) {
	for range all {
	}
}

func processCPUTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	nodetest.Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
