package counter_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// TestCostUnderChurn replaces one of three pods after the other, and every fourth crashes. Each pod adds once. The test
// reports what a counter adds to a join, compared with the same churn without a counter.
func TestCostUnderChurn(t *testing.T) {
	shortrun.Skip(t, "long simulation")
	t.Setenv("GOSSIPTEST_CHECK", "none")
	const pods, perPeriod, interval = 40, 10, 10 * time.Second

	// churn returns the bytes of a join after the given number of pods, and after twice as many.
	churn := func(add func(s *gossiptest.Sim, g *gossip.Gossip, pod int)) (joins [2]int) {
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			id := 0
			joins = [2]int{}
			c := nodetest.NewCluster(s, 3, func(cfg *gossip.Config) {
				id++
				cfg.NodeID, cfg.Store = gossip.MakeNodeID(fmt.Sprint("pod-", id)), nil
				cfg.Timers.TombstoneTTL = time.Minute
			})
			s.RunFor(interval)
			for pod := range 2 * pods {
				host := pod % c.Len()
				if pod%4 == 3 {
					c.Crash(host)
				} else {
					nodetest.Must(s, c.Stop(host))
				}
				c.Start(host)
				g := c.App(host)
				nodetest.Must(s, hook.Of(g).WaitCaughtUp(s.Context()))
				if pod%pods >= pods-perPeriod {
					joins[pod/pods] += int(g.Stats().BytesReceived) / perPeriod
				}
				add(s, g, pod)
				s.RunFor(interval)
			}
		})
		return joins
	}
	none := churn(func(*gossiptest.Sim, *gossip.Gossip, int) {})
	permanent := churn(func(_ *gossiptest.Sim, g *gossip.Gossip, _ int) { open(g, "hits", 0).Add(1) })
	expiring := churn(func(s *gossiptest.Sim, g *gossip.Gossip, pod int) {
		ofPeriod := func(n int) *counter.Counter { return open(g, fmt.Sprint("hits:", n), 2*perPeriod*interval) }
		period := pod / perPeriod
		ofPeriod(period).Add(1)
		if got := ofPeriod(period - 1).Value(); period > 0 && got != perPeriod {
			s.Errorf("pod %d reads %d for the previous period, want %d", pod, got, perPeriod)
		}
	})

	perPod := func(joins [2]int) int { return (joins[1] - none[1] - (joins[0] - none[0])) / pods }
	t.Logf("joins take %v bytes without a counter, %v with a permanent one, and %v with expiring ones", none, permanent, expiring)
	t.Logf("each pod adds %d bytes with a permanent counter, and %d with expiring ones", perPod(permanent), perPod(expiring))
	if got := perPod(permanent); got < 40 || got > 150 {
		t.Errorf("with a permanent counter, each pod adds %d bytes to a join, want 40 to 150", got)
	}
	if got := perPod(expiring); got > 25 { // joins vary by a few hundred bytes with the seed
		t.Errorf("with expiring counters, each pod adds %d bytes to a join, want none", got)
	}
}

// withPastRuns returns the counter "hits" on a lone node that holds the shares of the given number of other runs.
func withPastRuns(tb testing.TB, runs int) *counter.Counter {
	g := nodetest.New(tb, gossip.Config{ClusterID: "past", NodeID: 1, Transport: gossiptest.NewNetwork(clock.System(), nil).Listen("")})
	stop := g.Start(context.Background())
	tb.Cleanup(func() { _ = stop() })
	for run := range uint64(runs) {
		nodetest.Must(tb, g.Put(tb.Context(), fmt.Sprintf("hits:%016x", run*0x9e3779b97f4a7c15), []byte("12345"), nil))
	}
	return open(g, "hits", 0)
}

func BenchmarkPastRuns(b *testing.B) {
	for _, runs := range []int{10, 1000, 10_000} {
		hits := withPastRuns(b, runs)
		b.Run(fmt.Sprint("Add/runs=", runs), func(b *testing.B) {
			for b.Loop() {
				hits.Add(1)
			}
		})
		b.Run(fmt.Sprint("Value/runs=", runs), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				hits.Value()
			}
		})
	}
}
