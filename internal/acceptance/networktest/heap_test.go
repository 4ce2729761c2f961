package networktest

// The tests in this file do not run in a simulation, whose record of every write would count toward the heap.

import (
	"fmt"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// withDefaults starts a node with the default gossip interval. It logs to log, unless that is nil.
func withDefaults(t *testing.T, network *gossiptest.Network, log *nodetest.Log) *gossip.Gossip {
	cfg := grapevine.Config{Configure: func(c *gossip.Config) { c.Interval = 0 }}
	if log != nil {
		cfg.Logger = log.Logger(slog.LevelInfo)
	}
	return gossiptest.StartNode(t, network, cfg).Gossip
}

// TestOneWriterUsesUpTheMemory checks that a node with the default settings warns before it holds more than 512 MiB,
// names the writer, and still accepts the writes.
func TestOneWriterUsesUpTheMemory(t *testing.T) {
	shortrun.Skip(t, "needs a gigabyte of memory")
	nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
		var log nodetest.Log
		g := withDefaults(t, network, &log)
		must(t, fill(g, "dump:", 511, 1<<20, 0))
		synctest.Sleep(time.Second)
		if log.Count("Limits.Bytes") > 0 {
			t.Errorf("warning below 512 MiB:\n%s", &log)
		}
		must(t, fill(g, "more:", 2, 1<<20, 0))
		synctest.Sleep(time.Second)
		if log.Count("approaching Limits.Bytes") != 1 || log.Count("dump:") == 0 {
			t.Errorf("want one warning that names the prefix:\n%s", &log)
		}
	})
}

// TestDeadBytesTrackTheHeap is like TestHeapPerCountedByte in package memorytest, for tombstones and expired entries.
func TestDeadBytesTrackTheHeap(t *testing.T) {
	shortrun.Skip(t, "measures the heap of large stores")
	const n, size = 8000, 500
	for name, ttl := range map[string]time.Duration{"tombstones": 0, "expired": time.Second} {
		t.Run(name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
				all := []*gossip.Gossip{withDefaults(t, network, nil), withDefaults(t, network, nil)}
				time.Sleep(30 * time.Second)
				write := func(prefix string) (used int, counted int64) {
					must(t, fill(all[0], prefix, n, size, ttl))
					for i := 0; ttl == 0 && i < n; i++ {
						must(t, all[0].Delete(t.Context(), fmt.Sprint(prefix, i), nodetest.NoWait))
					}
					time.Sleep(11 * time.Minute) // until the nodes have freed the capacity of their backlogs
					for _, g := range all {
						counted += g.Status().Bytes + g.Status().DeletionBytes
					}
					return heap.Live(), counted
				}
				used, counted := write("one:") // also grows the buffers of the links, which are not counted
				moreUsed, moreCounted := write("two:")
				ratio := float64(moreUsed-used) / float64(moreCounted-counted)
				t.Logf("the heap grew by %.2f times the %d bytes counted", ratio, moreCounted-counted)
				if ratio < 0.6 || ratio > 1.5 {
					t.Error("want 0.6 to 1.5")
				}
			})
		})
	}
}

// TestCostOfPastRuns measures the figures in docs/benchmarks.md, which are for GRAPEVINE_FULL=1. It compares entries
// that have one writer with the same entries from as many past runs.
func TestCostOfPastRuns(t *testing.T) {
	runs := 500
	if os.Getenv("GRAPEVINE_FULL") != "" {
		runs = 10_000
	}
	type cost struct{ heap, join, idle int }
	measure := func(write func(g *gossip.Gossip, run int) error) (c cost) {
		nodetest.Bubble(t, func(t *testing.T, network *gossiptest.Network) {
			first := withDefaults(t, network, nil)
			withDefaults(t, network, nil)
			withDefaults(t, network, nil)
			for run := range runs {
				must(t, write(first, run))
			}
			time.Sleep(30 * time.Second)
			before := heap.Live()
			g := withDefaults(t, network, nil)
			time.Sleep(10 * time.Second)
			c.heap, c.join = heap.Live()-before, int(g.Stats().BytesReceived)
			sent := network.Stats().Bytes
			time.Sleep(time.Minute)
			c.idle = int(network.Stats().Bytes-sent) / 60 / 4
			if got := nodetest.CountInfos(g, "run:"); got != runs {
				t.Errorf("the new node has %d entries, want %d", got, runs)
			}
		})
		return c
	}
	one := measure(func(g *gossip.Gossip, run int) error { return g.AddInfo(fmt.Sprintf("run:%016x", run), []byte("1"), 0) })
	many := measure(pastRun)
	t.Logf("bytes for one more node, and per idle second, with %d entries: of one writer %+v, of past runs %+v", runs, one, many)
	if many.heap > one.heap+1500*runs || many.join > one.join+40*runs || many.idle > one.idle*11/10 {
		t.Error("a past run costs more than 1,500 bytes of heap or 40 bytes per join, or adds idle traffic")
	}
}
