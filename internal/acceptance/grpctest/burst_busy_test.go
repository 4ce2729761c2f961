//go:build unix

package grpctest_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// TestBurstBusyGRPC writes entries of 100 to 256 random bytes on one of 16 nodes, as fast as AddInfo accepts them,
// over gRPC on loopback. Every entry must reach every node, and no node may refuse another. GRAPEVINE_BURST sets
// the number of entries; "make race" uses 300,000 while other processes load all CPUs. The limits on duplicates,
// lost links and allocations are checked only if it is set, because in a short burst they depend on when the
// broadcast trees stabilize.
func TestBurstBusyGRPC(t *testing.T) {
	shortrun.Skip(t, "uses real sockets and real time")
	const nodes = 16
	infos := 3000
	text := os.Getenv("GRAPEVINE_BURST")
	if text != "" {
		n, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		infos = n
	}
	c := startCluster(t, nodes)
	defer c.stop(t)
	if text != "" {
		c.settle(7 * time.Second) // nodes begin to close surplus links five seconds after the last join
	}
	done := c.waitForInfos(t, gossip.MakePrefixPattern("burst"), infos)
	before, lost := c.received(), c.lost.Load()
	var memory, memoryAfter runtime.MemStats
	runtime.ReadMemStats(&memory)
	begin := time.Now()
	rng := rand.New(rand.NewPCG(1, 2))
	val := make([]byte, 256)
	for i := range infos {
		for k := range val {
			val[k] = byte(rng.Uint32())
		}
		key, value := fmt.Sprint("burst:", i), val[:100+rng.IntN(157)]
		err := c.nodes[0].AddInfo(key, value, time.Hour)
		for ; errors.Is(err, gossip.ErrLimit); err = c.nodes[0].AddInfo(key, value, time.Hour) {
			time.Sleep(10 * time.Millisecond) // let the node drain its queue
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("written after %v", time.Since(begin))
	deliveries := float64((nodes - 1) * infos)
	taken := func() uint64 { return c.received().InfosTaken - before.InfosTaken }
	for last, still := uint64(0), 0; still < 60; {
		select {
		case <-done:
			still = 100
		case <-time.After(time.Second):
			now := taken()
			still++
			if now != last {
				last, still = now, 0
			}
			if testing.Verbose() && time.Now().Unix()%5 == 0 {
				got := c.received()
				t.Logf("%v: %.3f taken, %.3f copies, %d links lost",
					time.Since(begin).Round(time.Second), float64(now)/deliveries,
					float64(got.InfosReceived-before.InfosReceived)/deliveries,
					c.lost.Load()-lost)
			}
		}
	}
	got := c.received()
	copies := float64(got.InfosReceived-before.InfosReceived) / deliveries
	runtime.ReadMemStats(&memoryAfter)
	allocs := float64(memoryAfter.Mallocs-memory.Mallocs) / deliveries
	bytes := float64(memoryAfter.TotalAlloc-memory.TotalAlloc) / deliveries
	t.Logf("%d entries at %d nodes after %v: %.3f copies of each, %d links lost, %.2f allocations and %.0f bytes a delivery",
		infos, nodes, time.Since(begin).Round(time.Millisecond), copies, c.lost.Load()-lost, allocs, bytes)
	if share := float64(taken()) / deliveries; share < 1 {
		t.Errorf("%.1f %% of all entries have arrived, and none in the last minute", 100*share)
	}
	if n := c.refused.Load(); n > 0 {
		t.Errorf("nodes refused each other %d times, want none", n)
	}
	if text == "" {
		return
	}
	if copies > 1.2 {
		t.Errorf("each node received %.3f copies of each entry, want 1.2 at most", copies)
	}
	if allocs > 5.5*copies || bytes > 2800*copies { // duplicates allocate too
		t.Errorf("a delivery takes %.2f allocations and %.0f bytes, want %.2f and %.0f at most", allocs, bytes, 5.5*copies, 2800*copies)
	}
	if n := c.lost.Load() - lost; n > 0 {
		t.Errorf("%d links were lost, want none", n)
	}
}
