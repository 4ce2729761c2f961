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
