package memorytest

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A fleet is a cluster whose members and keys do not change.
type fleet struct {
	t       *testing.T
	rng     *rand.Rand
	started time.Time
	nodes   []*gossip.Gossip
}

// writers is the number of members of a fleet that write. The others only refresh their descriptors.
const writers = 3

// uptimeTimers make idle time cheap to simulate. The refreshes of descriptors and the retention of tombstones are as usual.
// A node frees unused memory every 60 ping intervals, and must have done so once before the first measurement.
var uptimeTimers = gossip.Timers{Ping: 100 * time.Second, Resolve: 10 * time.Minute, Sentinel: time.Hour, ClusterID: time.Hour}

// startFleet starts a cluster whose nodes follow the members and some keys, as an application would.
func startFleet(t *testing.T, size int) *fleet {
	ctx := t.Context()
	f := &fleet{t: t, rng: rand.New(rand.NewPCG(1, 2)), started: time.Now()}
	network := memnet.New(clock.System(), &memnet.Options{Latency: time.Millisecond})
	var seeds []transport.Addr
	for i := range size {
		name := fmt.Sprint("web-", i)
		tr := network.Listen(name)
		if i < writers {
			seeds = append(seeds, tr.Addr())
		}
		g, err := gossip.New(gossip.Config{
			ClusterID: "uptime", Name: name, Transport: tr, Seed: uint64(i + 1), Logger: slog.New(slog.DiscardHandler),
			Resolvers: []resolver.Resolver{resolver.Static(seeds...)},
			Timers:    uptimeTimers,
		})
		must(t, err)
		f.nodes = append(f.nodes, g)
		stop := g.Start(context.Background())
		t.Cleanup(func() { must(t, stop()) })
		must(t, hook.Of(g).WaitCaughtUp(ctx))
		view, err := members.New(g, nil)
		must(t, err)
		_, err = view.Start(ctx)
		must(t, err)
		loads, err := g.Watch(ctx, "^load:", nil)
		must(t, err)
		go drain(view.Watch(ctx))
		go drain(loads)
		if i == 0 {
			jobs, err := events.For(g).Subscribe(ctx, "jobs", nil)
			must(t, err)
			go drain(jobs)
		}
		must(t, calls.For(g).Handle("hello", func(context.Context, calls.Caller, []byte) ([]byte, error) { return nil, nil }, nil))
	}
	return f
}

// work makes the i-th member use each feature once. The amount of live data is the same after every call.
func (f *fleet) work(i int) {
	t, ctx, g := f.t, f.t.Context(), f.nodes[i]
	value := []byte(key(f.rng.Int()))
	must(t, g.Put(ctx, fmt.Sprint("load:", i), value, &gossip.WriteOptions{TTL: 2 * time.Hour}))
	must(t, g.Put(ctx, fmt.Sprint("worker:", i), value, &gossip.WriteOptions{Ephemeral: true, TTL: time.Hour}))
	must(t, g.Put(ctx, "config", value, nil))
	must(t, g.Put(ctx, "lock", value, nil))
	must(t, g.Delete(ctx, "lock", nil))
	must(t, events.For(g).Publish(ctx, "jobs", value, &events.Options{Capacity: 2})) // the ring is full within two hours
	hits, err := counter.NewExpiring(g, "hits", 2*time.Hour)
	must(t, err)
	hits.Add(1)
	hits.Value()
	_, err = calls.For(g).Call(ctx, f.nodes[f.rng.IntN(len(f.nodes))].GetNodeID(), "hello", nil)
	must(t, err)
}

// runUntil lets the writers work once an hour, until the fleet has the given age.
func (f *fleet) runUntil(age time.Duration) {
	for time.Since(f.started) < age {
		for i := range writers {
			f.work(i)
		}
		time.Sleep(time.Hour)
	}
}

// A node whose data does not grow must not grow either, although every member rewrites its descriptor once an hour.
func TestUptimeDoesNotGrowMemory(t *testing.T) {
	size, age := 32, 18*time.Hour
	switch {
	case os.Getenv("GRAPEVINE_FULL") != "":
		size, age = 48, 7*24*time.Hour
	case testing.Short():
		t.Skip("long simulation")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // each new thread would add to the heap
	synctest.Test(t, func(t *testing.T) {
		empty := heap.Live()
		f := startFleet(t, size)
		f.runUntil(2 * time.Hour)
		early := (heap.Live() - empty) / size
		// A list that is emptied whenever it is full may be short again at the end, so also look at the times in between.
		late, peak := early, early
		for at := 6 * time.Hour; at <= age; at += 6 * time.Hour {
			f.runUntil(at)
			late = (heap.Live() - empty) / size
			peak = max(peak, late)
		}
		t.Logf("each of %d nodes takes %d B after two hours, %.3f times as much after %v, and at most %.3f times as much",
			size, early, float64(late)/float64(early), age, float64(peak)/float64(early))
		if peak > early+early*8/100 {
			t.Error("want a growth of at most 8%")
		}
	})
}
