package memorytest

import (
	"context"
	"fmt"
	"log/slog"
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
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// churnTimers scales a day down to ten minutes, and makes idle time cheap to simulate.
var churnTimers = gossip.Timers{
	TombstoneTTL: 10 * time.Minute, Ping: 10 * time.Second, Sentinel: 10 * time.Minute, ClusterID: 10 * time.Minute,
}

// keysOf returns all keys of a store.
func keysOf(t *testing.T, store storage.Store) []string {
	keys, err := store.List(t.Context(), "")
	must(t, err)
	return keys
}

// sizeOf returns the total length of the keys and values in a store.
func sizeOf(t *testing.T, store storage.Store) (n int) {
	for _, key := range keysOf(t, store) {
		value, _ := store.Get(t.Context(), key) // the node may have deleted the key since
		n += len(key) + len(value)
	}
	return n
}

// A service is a cluster of three permanent nodes that pods join.
type service struct {
	t      *testing.T
	net    *memnet.Network
	seeds  []transport.Addr
	nodes  []*gossip.Gossip
	stops  []func() error
	stores [3]storage.Memory
}

func (s *service) newNode(name string, store storage.Store) (*gossip.Gossip, transport.Addr) {
	tr := s.net.Listen(name)
	cfg := gossip.Config{ClusterID: "churn", Name: name, Transport: tr, Timers: churnTimers, Store: store,
		Resolvers: []resolver.Resolver{resolver.Static(s.seeds...)}}
	if store != nil {
		cfg.KeepInfos = []string{"config:", "hits", "worker:", events.KeyPrefix}
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	g, err := gossip.New(cfg)
	must(s.t, err)
	return g, tr.Addr()
}

// startService starts the permanent nodes. Each follows everything that the pods do, as an application would.
func startService(t *testing.T) *service {
	s, ctx := &service{t: t, net: memnet.New(clock.System(), nil)}, context.Background()
	for i := range s.stores {
		g, addr := s.newNode(fmt.Sprint("server-", i), &s.stores[i])
		s.seeds, s.nodes, s.stops = append(s.seeds, addr), append(s.nodes, g), append(s.stops, g.Start(ctx))
		must(t, hook.Of(g).WaitCaughtUp(ctx))
		view, err := members.New(g, nil)
		must(t, err)
		_, err = view.Start(ctx)
		must(t, err)
		workers, err := g.Watch(ctx, "^worker:", nil)
		must(t, err)
		jobs, err := events.For(g).Subscribe(ctx, "jobs", nil)
		must(t, err)
		go drain(view.Watch(ctx))
		go drain(workers)
		go drain(jobs)
		must(t, calls.For(g).Handle("hello", func(context.Context, calls.Caller, []byte) ([]byte, error) { return nil, nil }, nil))
	}
	for i := range 300 {
		must(t, s.nodes[0].Put(ctx, "config:"+key(i), []byte(key(-i)), nil))
	}
	return s
}

func drain[T any](all func(func(T) bool)) {
	for range all {
	}
}

// runPod runs the n-th pod from start to end.
func (s *service) runPod(n int, crashes bool) {
	t, ctx, name := s.t, s.t.Context(), fmt.Sprint("pod-", n)
	g, addr := s.newNode(name, nil)
	stop := g.Start(ctx)
	must(t, hook.Of(g).WaitCaughtUp(ctx))
	must(t, g.Put(ctx, "worker:"+name, nil, &gossip.WriteOptions{Ephemeral: true}))
	for _, topic := range []string{"jobs", name} {
		must(t, events.For(g).Publish(ctx, topic, []byte("done"), nil))
	}
	server := s.nodes[n%len(s.nodes)]
	must(t, events.For(server).Publish(ctx, name, []byte("welcome"), nil))
	for _, add := range []struct {
		g    *gossip.Gossip
		name string
	}{{g, "hits"}, {g, "hits/" + name}, {server, "hits/" + name}} {
		c, err := counter.NewExpiring(add.g, add.name, time.Minute)
		must(t, err)
		c.Add(1)
		c.Value()
	}
	_, err := calls.For(g).Call(ctx, server.GetNodeID(), "hello", nil)
	must(t, err)
	time.Sleep(time.Second)
	if crashes {
		s.net.Crash(addr)
		_ = stop() // reports the crash
	} else {
		must(t, g.Shutdown(ctx))
		must(t, stop())
	}
}

// joinBytes returns the number of bytes that a new node receives until it has caught up.
func (s *service) joinBytes(name string) int {
	g, _ := s.newNode(name, nil)
	stop := g.Start(s.t.Context())
	must(s.t, hook.Of(g).WaitCaughtUp(s.t.Context()))
	time.Sleep(5 * time.Second)
	n := g.Stats().BytesReceived
	must(s.t, g.Shutdown(s.t.Context()))
	must(s.t, stop())
	return int(n)
}

// heapWithoutStores empties the Stores, which stand for disks, and returns the size of the live heap.
func (s *service) heapWithoutStores() int {
	for i := range s.stores {
		for _, key := range keysOf(s.t, &s.stores[i]) {
			must(s.t, s.stores[i].Delete(s.t.Context(), key))
		}
	}
	return heap.Live()
}

// A footprint holds sizes in bytes.
type footprint struct{ heap, join, stored int }

// measureChurn returns the footprint of a service after the given number of pods, of which one in crashEvery crashes, and the given
// idle time. The heap is what stopping the permanent nodes frees, which leaves out the memory of the runtime, the network and the Stores.
func measureChurn(t *testing.T, pods, crashEvery int, idle time.Duration) (f footprint) {
	synctest.Test(t, func(t *testing.T) {
		s := startService(t)
		for n := range pods {
			s.runPod(n, n%crashEvery == 0)
		}
		time.Sleep(idle)
		f.stored = sizeOf(t, &s.stores[0])
		f.heap = s.heapWithoutStores()
		f.join = s.joinBytes("probe")
		for _, stop := range s.stops {
			must(t, stop())
		}
		s.nodes, s.stops = nil, nil
		time.Sleep(time.Hour)
		f.heap -= s.heapWithoutStores()
		runtime.KeepAlive(s)
	})
	return f
}

// TestChurnLeavesNothingBehind allows only for the list of absences (rule G15), to which each crash adds two, up to 512.
func TestChurnLeavesNothingBehind(t *testing.T) {
	const crashesToFillList = 256
	pods := 40
	switch {
	case os.Getenv("GRAPEVINE_FULL") != "":
		pods = 2000
	case testing.Short():
		t.Skip("long simulation")
	}
	// A node frees an origin in the second garbage collection pass after its last tombstone. With the default timers,
	// that adds two minutes to the 30 days.
	twoPasses := 125 * churnTimers.Ping
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // each new thread would add to the heap
	measureChurn(t, 1, 1, 0)                        // fills the caches that the process keeps for good
	idle := 30*churnTimers.TombstoneTTL + twoPasses
	start := measureChurn(t, 0, 1, twoPasses)
	base := start
	if pods/4 > crashesToFillList {
		base = measureChurn(t, crashesToFillList, 1, idle)
	}
	end := measureChurn(t, pods, 4, idle)
	t.Logf("at the start: %+v; base: %+v; after %d pods: %+v", start, base, pods, end)
	if end.heap > base.heap+start.heap/10 || end.join > base.join+start.join/10 {
		t.Errorf("want the heap and the bytes of a join to exceed the base by at most 10%% of the start")
	}
	if end.stored > 2*base.stored { // a Store grows to twice its data between compactions
		t.Errorf("want at most twice as many stored bytes as in the base")
	}
}
