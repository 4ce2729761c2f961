package gossip_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestViewVersion(t *testing.T) {
	key := gossip.NewKey("svc", gossip.JSON[int](), &gossip.KeyOptions{Ephemeral: true, TTL: 20 * time.Second})
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		p := newPatternSim(s, 3, nil)
		view, err := key.View(p.App(0), &gossip.ViewOptions[int]{SkipGone: true})
		p.must(err)
		last := view.Version()
		step := func(what string, d time.Duration, want bool) {
			s.Helper()
			if d > 0 {
				s.RunFor(d)
			}
			was := last
			if last = view.Version(); last > was != want {
				s.Errorf("after %s, Version() went from %d to %d", what, was, last)
			}
		}
		step("the start", time.Second, true)
		p.must(key.For("a").Put(t.Context(), p.App(1), 1, nodetest.NoWait))
		step("a remote write", time.Second, true)
		p.must(p.App(0).AddInfo("other", nil, 0))
		step("a write to another key", 0, false)
		step("refreshes", 30*time.Second, false)
		p.must(key.For("b").Put(t.Context(), p.App(0), 1, nodetest.NoWait))
		step("a local write", 0, true)
		step("its publication", time.Second, true)
		p.Crash(1)
		step("a failure", 11*time.Second, true)
		p.must(key.For("b").Remove(t.Context(), p.App(0), nodetest.NoWait))
		step("a deletion", time.Second, true)
	})
}

func TestViewKeepWhenCutOff(t *testing.T) {
	key := gossip.NewKey("svc", gossip.JSON[int](), nil)
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		p := newPatternSim(s, 5, nil)
		for i := 1; i < p.Len(); i++ {
			p.must(key.For(fmt.Sprint(i)).Put(t.Context(), p.App(i), i, nodetest.NoWait))
		}
		view, err := key.View(p.App(0), &gossip.ViewOptions[int]{SkipGone: true, KeepWhenCutOff: true})
		p.must(err)
		var cached map[string]int // read only when Version says so
		var version uint64
		expect := func(d time.Duration, want string) {
			s.Helper()
			s.RunFor(d)
			if v := view.Version(); v != version {
				version, cached = v, maps.Collect(view.All())
			}
			if got := fmt.Sprint(maps.Collect(view.All())); got != want || fmt.Sprint(cached) != want {
				s.Fatalf("view = %v, cached copy = %v, want %v", got, cached, want)
			}
		}
		expect(time.Second, "map[1:1 2:2 3:3 4:4]")
		p.Crash(4)
		expect(15*time.Second, "map[1:1 2:2 3:3]")
		s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: 30 * time.Second, Nodes: []int{0}})
		for range 200 {
			expect(250*time.Millisecond, "map[1:1 2:2 3:3]")
		}
		p.Crash(3)
		expect(20*time.Second, "map[1:1 2:2]")
	})
}

func BenchmarkViewVersion(b *testing.B) {
	view, _ := gossip.NewKey("svc", gossip.JSON[int](), nil).View(gossiptest.NewNode(b, nil).Gossip, nil)
	for b.Loop() {
		view.Version()
	}
}

// BenchmarkViewVersionAfterJoin measures the scan of a View with SkipGone, in the first call after a node has joined.
func BenchmarkViewVersionAfterJoin(b *testing.B) {
	for _, keys := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			net := gossiptest.NewNetwork(nil, nil)
			start := func(id gossip.NodeID) (g *gossip.Gossip, stop func() error) {
				g = nodetest.New(b, nodetest.Config(net, id))
				return g, g.Start(b.Context())
			}
			g, stop := start(1)
			defer stop()
			view, err := gossip.NewKey("svc", gossip.Bytes(), nil).View(g, &gossip.ViewOptions[[]byte]{SkipGone: true})
			nodetest.Must(b, err)
			for i := range keys {
				nodetest.Must(b, g.Put(b.Context(), fmt.Sprint("svc:", i), nil, nil))
			}
			for last := uint64(0); view.Version() != last; { // until the watch has reported the existing entries
				nodetest.Must(b, g.Sync(b.Context()))
				last = view.Version()
			}

			for id := gossip.NodeID(2); b.Loop(); id++ {
				b.StopTimer()
				joined, stop := start(id)
				_, err := g.WaitFor(b.Context(), gossip.MakeNodeIDKey(id), nil)
				nodetest.Must(b, err)
				nodetest.Must(b, joined.WaitReady(b.Context())) // keeps the transfer of the entries out of the measurement
				b.StartTimer()
				view.Version()
				b.StopTimer()
				nodetest.Must(b, stop())
				b.StartTimer()
			}
		})
	}
}
