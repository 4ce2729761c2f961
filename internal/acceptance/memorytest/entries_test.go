package memorytest

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// shortValue is the value of the entries in this file. It has 9 bytes, and is a JSON string.
const shortValue = `"gateway"`

// A replica is a node that receives entries from a writer. The writer has stopped by the time of each measurement, so only
// the replica's memory counts. Unlike a pair, it also works in real time, which a benchmark needs.
type replica struct {
	*gossip.Gossip
	tb      testing.TB
	net     *memnet.Network
	addr    transport.Addr
	entries int
	empty   int // the live heap without the entries, in bytes
}

// newReplica starts a replica for the given number of entries. It runs until the test ends.
func newReplica(tb testing.TB, entries int) *replica {
	r := &replica{tb: tb, net: memnet.New(clock.System(), nil), entries: entries}
	cfg := r.config(1)
	r.addr = cfg.Transport.Addr()
	r.Gossip = nodetest.Start(tb, cfg)
	must(tb, hook.Of(r).WaitCaughtUp(tb.Context()))
	r.empty = heap.Live()
	return r
}

func (r *replica) config(id gossip.NodeID) gossip.Config {
	cfg := gossip.Config{ClusterID: "memory", NodeID: id, Transport: r.net.Listen("")}
	cfg.Limits.Infos = 2 * r.entries
	cfg.Timers.Ping = 200 * time.Millisecond // an unused origin is dropped after at most 120 of these
	return nodetest.Seeded(r.tb, cfg)
}

// fill starts a new run of the writer, writes every key, and stops the writer once the replica has the entries and has
// dropped the origin of any earlier run. It returns the replica's live heap in bytes per entry, with the key and the value.
func (r *replica) fill(ttl time.Duration) float64 {
	ctx := r.tb.Context()
	cfg := r.config(2)
	cfg.Resolvers = []resolver.Resolver{resolver.Static(r.addr)}
	writer, err := gossip.New(cfg)
	must(r.tb, err)
	stop := writer.Start(context.Background())
	must(r.tb, hook.Of(writer).WaitCaughtUp(ctx))

	must(r.tb, writer.AddInfos(ctx, func(yield func(string, gossip.Info) bool) {
		for i := range r.entries {
			if !yield(key(i), gossip.Info{Value: []byte(shortValue), TTL: ttl}) {
				return
			}
		}
	}))
	deadline := time.Now().Add(5 * time.Minute)
	for s := r.Status(); s.Infos < r.entries || s.Origins > 2; s = r.Status() {
		if time.Now().After(deadline) {
			r.tb.Fatalf("the replica has %d entries and %d origins, want %d and 2", s.Infos, s.Origins, r.entries)
		}
		time.Sleep(time.Second)
	}

	must(r.tb, stop())
	time.Sleep(time.Second) // lets the replica close its link
	return float64(heap.Live()-r.empty) / float64(r.entries)
}

// readView reads every entry through a new View, and returns the live heap of the View in bytes per key. That includes the
// decoded strings.
func (r *replica) readView() float64 {
	family := gossip.NewKey("e", gossip.JSON[string](), nil)
	view, err := family.View(r.Gossip, nil)
	must(r.tb, err)

	before := heap.Live()
	for i := range r.entries {
		suffix, _ := family.Suffix(key(i))
		if _, ok := view.Get(suffix); !ok {
			r.tb.Fatalf("the View lacks %s", key(i))
		}
	}
	after := heap.Live()
	runtime.KeepAlive(view)
	return float64(after-before) / float64(r.entries)
}

// BenchmarkMemory reports the live heap of a node with 500,000 entries. The figures include keys of 20 bytes and values of 9.
// They hardly vary, so run it with -benchtime=1x.
func BenchmarkMemory(b *testing.B) {
	const entries = 500_000
	run := func(name, unit string, measure func(*replica) float64) {
		b.Run(name, func(b *testing.B) {
			var bytes float64
			for range b.N {
				bytes = measure(newReplica(b, entries))
			}
			b.ReportMetric(bytes, unit)
			b.ReportMetric(0, "ns/op")
		})
	}

	run("plain", "B/entry", func(r *replica) float64 { return r.fill(0) })
	run("ttl", "B/entry", func(r *replica) float64 { return r.fill(time.Hour) })
	run("rewritten", "B/entry", func(r *replica) float64 {
		r.fill(0)
		return r.fill(0)
	})
	run("view", "B/key", func(r *replica) float64 {
		r.fill(0)
		return r.readView()
	})
}
