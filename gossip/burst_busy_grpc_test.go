//go:build unix

package gossip_test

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
)

// TestBurstBusyGRPC writes infos of 100 to 256 random bytes at one of 16 nodes, as fast as AddInfo
// takes them. The nodes are linked over gRPC on loopback. All infos have to arrive at all nodes, and
// no node may refuse another. GRAPEVINE_BURST is the number of infos. .ci/full runs the test with
// 300,000, beside processes that keep all processors busy. Only then does the test hold the nodes to
// what differs from run to run: how many copies arrive, how many links end, and how much memory a
// delivery takes. In a short burst, that depends on when links and trees settle.
func TestBurstBusyGRPC(t *testing.T) {
	skipIfShort(t, "uses real sockets and real time")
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
		c.settle(7 * time.Second) // nodes end surplus links up to five seconds after the last node has joined
	}
	done := c.waitForInfos(t, gossip.MakePrefixPattern("burst"), infos)
	before, ended := c.received(), c.ended.Load()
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
			time.Sleep(10 * time.Millisecond) // the node processes its queue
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
			if still++; now != last {
				last, still = now, 0
			}
			if testing.Verbose() && time.Now().Unix()%5 == 0 {
				got := c.received()
				t.Logf("%v: %.3f taken, %.3f copies, %d links ended",
					time.Since(begin).Round(time.Second), float64(now)/deliveries,
					float64(got.InfosReceived-before.InfosReceived)/deliveries,
					c.ended.Load()-ended)
			}
		}
	}
	got := c.received()
	copies := float64(got.InfosReceived-before.InfosReceived) / deliveries
	runtime.ReadMemStats(&memoryAfter)
	allocs := float64(memoryAfter.Mallocs-memory.Mallocs) / deliveries
	bytes := float64(memoryAfter.TotalAlloc-memory.TotalAlloc) / deliveries
	t.Logf("%d infos at %d nodes after %v: %.3f copies of each, %d links ended, %.2f allocations and %.0f bytes a delivery",
		infos, nodes, time.Since(begin).Round(time.Millisecond), copies, c.ended.Load()-ended, allocs, bytes)
	if share := float64(taken()) / deliveries; share < 1 {
		t.Errorf("%.1f %% of all infos have arrived, and none in the last minute", 100*share)
	}
	if n := c.refused.Load(); n > 0 {
		t.Errorf("nodes have refused each other %d times, want none", n)
	}
	if text == "" {
		return
	}
	if copies > 1.2 {
		t.Errorf("each node received %.3f copies of each info, want 1.2 at most", copies)
	}
	if allocs > 5.5*copies || bytes > 2800*copies { // each further copy costs, too
		t.Errorf("a delivery takes %.2f allocations and %.0f bytes, want %.2f and %.0f at most", allocs, bytes, 5.5*copies, 2800*copies)
	}
	if n := c.ended.Load() - ended; n > 0 {
		t.Errorf("%d links have ended, want none", n)
	}
}
