package ratelimit_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

func TestPartition(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, time.Second, nil)
		over, under := &load{tenant: "10x", rate: 1000}, &load{tenant: "80%", rate: 80}
		c.offer(2, over, under)
		c.Partition(0, 1)
		c.offer(8, over, under)
		c.wantMean(over, 4, 190, 210) // each side admits the limit
		c.Heal()
		c.offer(11, over, under)
		c.wantMean(over, 16, 95, 105) // and the tenant does not owe the difference
		c.wantRefused(under, 0, 0.01)
	})
}

func TestDepartedNodesHoldNoShare(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, time.Second, nil)
		l := &load{tenant: "10x", rate: 1000}
		c.offer(3, l)
		c.Crash(1)
		c.Crash(2)
		if err := c.Stop(3); err != nil {
			s.Fatal(err)
		}
		c.offer(3, l)
		c.wantMean(l, 3, 85, 115)
		s.RunFor(20 * time.Second)
		c.wantCount("burst on the last node", c.burst("new", 200, 0), 100, 100)
	})
}

func TestRollingRestart(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, time.Second, nil)
		over, under := &load{tenant: "10x", rate: 1000}, &load{tenant: "80%", rate: 80}
		c.offer(2, over, under)
		for i := range c.Len() {
			if err := c.Stop(i); err != nil {
				s.Fatal(err)
			}
			c.offer(1, over, under)
			c.Start(i)
			s.RunFor(20 * time.Millisecond) // the node joins before it serves
			c.offer(1, over, under)
		}
		c.wantMean(over, 2, 95, 130) // a new node admits too much until it has heard from its peers
		c.wantRefused(under, 0, 0.01)
	})
}

// A restarted node has no state, and the reports about a quiet tenant have long expired.
func TestRestartDoesNotRefillBucket(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, 24*time.Hour, nil)
		c.offer(2, &load{tenant: "a", rate: 100})
		s.RunFor(15 * time.Second)
		c.Crash(0)
		c.Start(0)
		s.RunFor(3 * time.Second)
		l := &load{tenant: "a", rate: 10, node: c.on(0)}
		c.offer(3, l)
		c.wantCount("admitted by the restarted node", sum(l.admitted), 0, 3)
	})
}

func TestNewLimiterCountsEarlierReportsOnce(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 20, time.Hour, nil)
		for i := 3; i >= 0; i-- { // the reverse of the order in which the reports are replayed
			c.burst("a", 2, i)
			s.RunFor(time.Second)
		}
		c.App(0).limiter.Close()
		c.App(0).limiter = newLimiter(s, c.App(0).Gossip, "api", 20, time.Hour)
		s.RunFor(time.Second)
		l := &load{tenant: "a", rate: 10, node: c.on(0)}
		c.offer(3, l)
		c.wantCount("admitted after 8 of 20", sum(l.admitted), 12, 13) // reports round the used tokens down
	})
}

// A tenant that kept trying while it was refused gets the difference when the limit is raised. A lowered limit
// applies to what a tenant has already used.
func TestChangedLimitAppliesImmediately(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, 10, time.Hour, nil)
		l := &load{tenant: "a", rate: 2}
		c.offer(25, l)
		s.RunFor(time.Second)
		change := func(limit int) {
			for i := range c.Len() {
				c.App(i).limiter.Close()
				c.App(i).limiter = newLimiter(s, c.App(i).Gossip, "api", limit, time.Hour)
			}
			s.RunFor(time.Millisecond)
		}
		change(20)
		c.offer(15, l)
		c.wantCount("admitted under the old limit", sum(l.admitted[:25]), 10, 10)
		c.wantCount("admitted in all", sum(l.admitted), 20, 21)

		c.burst("b", 8, 0)
		s.RunFor(time.Second)
		change(5)
		c.wantCount("admitted under a limit below the use", c.burst("b", 1, 0, 1), 0, 0)
	})
}

func TestLimitsDifferDuringRollout(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, time.Second, nil)
		for i := range 2 {
			c.App(i).limiter.Close()
			c.App(i).limiter = newLimiter(s, c.App(i).Gossip, "api", 300, time.Second)
		}
		over, between, under := &load{tenant: "over", rate: 3000}, &load{tenant: "between", rate: 160}, &load{tenant: "under", rate: 80}
		c.offer(8, over, between, under)
		c.wantMean(over, 3, 95, 310)
		c.wantMean(between, 3, 95, 160)
		c.wantRefused(under, 0, 0.01)

		// The nodes with the lower limit have not run up a debt without bound.
		after := &load{tenant: "over", rate: 40, node: c.on(2, 3)}
		c.offer(7, after)
		c.wantRefused(after, 5, 0.01)
	})
}

func TestClockSkew(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, time.Second, nil)
		s.Faults(fault.Fault{Kind: fault.Clock, At: 7 * time.Second, For: 5 * time.Second, Nodes: []int{0}, Amount: 3600},
			fault.Fault{Kind: fault.Clock, At: 9 * time.Second, For: time.Minute, Nodes: []int{1}, Amount: -3600})
		over, under := &load{tenant: "10x", rate: 1000}, &load{tenant: "80%", rate: 80}
		c.offer(12, over, under)
		c.wantMean(over, 2, 98, 102)
		c.wantRefused(under, 0, 0.01)
	})
}

// fill writes entries until the node refuses even a small one.
func fill(s *gossiptest.Sim, g *gossip.Gossip) {
	for i, size := 0, 4096; size > 0; i++ {
		if err := g.Put(s.Context(), fmt.Sprint("bulk:", i), make([]byte, size), nil); errors.Is(err, gossip.ErrLimit) {
			size /= 2
		} else if err != nil {
			s.Fatal(err)
		}
	}
}

func TestReportsUseTheReserve(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, time.Second, func(cfg *gossip.Config) { cfg.Limits.Bytes, cfg.Limits.WriteRate = 64<<10, 50 })
		if err := c.App(0).Put(s.Context(), "busy", nil, nil); err != nil {
			s.Fatal(err)
		}
		fill(s, c.App(0).Gossip)
		for step := range 700 { // the application uses up WriteRate
			s.At(s.Now()+time.Duration(step)*10*time.Millisecond, func() { _ = c.App(0).AddInfo("busy", nil, 0) })
		}
		over, under := &load{tenant: "10x", rate: 1000}, &load{tenant: "80%, on one node", rate: 80, node: c.on(0)}
		c.offer(7, over, under)
		c.wantMean(over, 2, 96, 104)
		c.wantRefused(under, 1, 0.01)
		if err := c.App(0).limiter.Stats().Err; err != nil {
			s.Errorf("Stats().Err = %v, want nil", err)
		}
	})
}

func TestRefusedReportsDivideTheLimit(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, time.Second, func(cfg *gossip.Config) { cfg.Limits.WriterBytes = 4096 })
		use := func(do func(g *gossip.Gossip, key string) error) { // applies do until it fails
			for i := range c.Len() {
				for n := 0; n < 30 && do(c.App(i).Gossip, fmt.Sprint(i, ":", n)) == nil; n++ {
				}
			}
		}
		use(func(g *gossip.Gossip, key string) error {
			return g.Put(s.Context(), key, nil, &gossip.WriteOptions{Ephemeral: true})
		})
		l := &load{tenant: "10x", rate: 1000}
		c.offer(6, l)
		c.wantMean(l, 2, 95, 105)
		if err := c.App(0).limiter.Stats().Err; !errors.Is(err, gossip.ErrLimit) {
			s.Errorf("Stats().Err = %v, want ErrLimit", err)
		}
		c.wantWarning(0, "WriterBytes")
		s.RunFor(15 * time.Second)
		if c.App(0).limiter.Stats().Err != nil {
			s.Errorf("Stats().Err of an idle limiter = %v, want nil", c.App(0).limiter.Stats().Err)
		}

		use(func(g *gossip.Gossip, key string) error { return g.Delete(s.Context(), key, nil) })
		one := &load{tenant: "80%, on one node", rate: 80, node: c.on(0)}
		c.offer(3, one)
		c.wantRefused(one, 1, 0.01)
		if err := c.App(0).limiter.Stats().Err; err != nil {
			s.Errorf("Stats().Err with capacity = %v, want nil", err)
		}
	})
}

func TestTinyWriteRate(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, time.Second, func(cfg *gossip.Config) { cfg.Limits.WriteRate = 1 })
		l := &load{tenant: "10x", rate: 1000}
		c.offer(sized(24, 24, 64), l)
		c.wantMean(l, 4, 85, 115)
	})
}

func TestReportExceedsValueLimit(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, time.Second, func(cfg *gossip.Config) { cfg.Limits.Value = 512 })
		heavy := &load{tenant: "10x", rate: 1000}
		loads := []*load{heavy}
		for i := range 300 {
			loads = append(loads, &load{tenant: fmt.Sprint(i), rate: 10})
		}
		c.offer(7, loads...)
		c.wantMean(heavy, 2, 96, 104)
		c.wantRefused(loads[1], 0, 0.01)
		if stats := c.App(0).limiter.Stats(); stats.Omitted == 0 || stats.Err != nil {
			s.Errorf("Stats() = %+v, want omitted tenants and no error", stats)
		}
	})
}

func TestIdleLimiterLeavesNothing(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, time.Second, nil)
		idle := func() int {
			before := c.bytesSent()
			s.RunFor(30 * time.Second)
			return c.bytesSent() - before
		}
		baseline := idle()
		for i := range 2000 {
			c.burst(fmt.Sprint("visitor-", i), 1, i%4)
		}
		s.RunFor(time.Second)
		if err := c.Stop(3); err != nil {
			s.Fatal(err)
		}
		s.RunFor(15 * time.Second)
		for i := range 3 {
			c.wantCount("Stats().Tenants", c.App(i).limiter.Stats().Tenants, 0, 0)
			c.wantCount("tombstones", c.App(i).Status().Tombstones, 0, 0)
			for key := range c.App(i).Infos("ratelimit:") {
				s.Errorf("node %d still has %s", i, key)
			}
		}
		c.wantCount("idle bytes", idle(), 0, baseline)
	})
}

// The run is repeated, which checks that the limiter keeps simulations reproducible.
func TestChaos(t *testing.T) {
	shortrun.Skip(t, "simulates many nodes or tenants")
	gossiptest.RunSeeds(t, sized(1, 1, 20), func(s *gossiptest.Sim) {
		c := newCluster(s, 3, 20, time.Second, nil)
		s.Chaos(fault.Chaos{Profile: fault.Realistic})
		over, under := &load{tenant: "5x", rate: 100}, &load{tenant: "50%", rate: 10}
		c.offer(20, over, under)
		s.Quiet()
		over, under = &load{tenant: "5x", rate: 100}, &load{tenant: "50%", rate: 10}
		s.RunFor(20 * time.Second)
		c.offer(8, over, under)
		c.wantMean(over, 2, 17, 23)
		c.wantRefused(under, 0, 0.01)
	})
}
