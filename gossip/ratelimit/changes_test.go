package ratelimit_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

type rate struct {
	limit  int
	period time.Duration
}

// eachSetter runs body with a function that changes a node's default limit, and with one that changes only the limit
// of the tenant "a".
func eachSetter(t *testing.T, name string, body func(s *gossiptest.Sim, set func(c *cluster, node int, r rate))) {
	t.Run(name+"/default", func(t *testing.T) {
		simulate(t, func(s *gossiptest.Sim) {
			body(s, func(c *cluster, i int, r rate) { must(s, c.App(i).limiter.SetLimit(r.limit, r.period)) })
		})
	})
	t.Run(name+"/own", func(t *testing.T) {
		simulate(t, func(s *gossiptest.Sim) {
			body(s, func(c *cluster, i int, r rate) { c.setTenantLimit("a", r.limit, r.period, i) })
		})
	})
}

// One node has the lower limit long before the others. The tenant stays within the higher one.
func TestLimitIsLoweredNodeByNode(t *testing.T) {
	shortrun.Skip(t, "simulates a large workload")
	steady := func(c *cluster) { c.offer(15, &load{tenant: "a", rate: 16}) }
	for name, tc := range map[string]struct {
		high, low rate
		send      func(c *cluster)
	}{
		"steady":        {rate{120, 6 * time.Second}, rate{12, 6 * time.Second}, steady},
		"longer period": {rate{20, time.Second}, rate{20, time.Minute}, steady},
		"one burst":     {rate{1200, time.Hour}, rate{120, time.Hour}, func(c *cluster) { c.burst("a", 100, 1, 2, 3); c.s.RunFor(time.Second) }},
	} {
		eachSetter(t, name, func(s *gossiptest.Sim, set func(*cluster, int, rate)) {
			c := newCluster(s, 4, tc.high.limit, tc.high.period, nil)
			set(c, 0, tc.low)
			tc.send(c)
			for i := range c.Len() {
				set(c, i, tc.low)
			}
			s.RunFor(time.Second)
			for i := range c.Len() {
				c.wantCount("Delay in ms", int(c.App(i).limiter.Delay("a", 1).Milliseconds()), 0, int(tc.low.period.Milliseconds())*11/10)
			}
		})
	}
}

// One node has the lower limit long before the others. The tenant sends batches that are far within the higher one.
func TestLimitIsLoweredBetweenBatches(t *testing.T) {
	eachSetter(t, "batches", func(s *gossiptest.Sim, set func(*cluster, int, rate)) {
		low := rate{100, time.Hour}
		c := newCluster(s, 4, 1000, time.Second, nil)
		set(c, 0, low)
		for range 4 {
			c.wantCount("admitted", c.burst("a", 50, 1, 2, 3), 150, 150)
			s.RunFor(5 * time.Second)
		}
		for i := range c.Len() {
			set(c, i, low)
		}
		c.wantCount("minutes until the next request", int(c.App(0).limiter.Delay("a", 1).Minutes()), 0, 61)
	})
}

// The last reports about requests under the old limit arrive when all nodes have the new one.
func TestLimitIsLoweredEverywhereUnderLoad(t *testing.T) {
	eachSetter(t, "steady", func(s *gossiptest.Sim, set func(*cluster, int, rate)) {
		c := newCluster(s, 4, 10_000, time.Second, nil)
		c.offer(2, &load{tenant: "a", rate: 1000})
		for i := range c.Len() {
			set(c, i, rate{20, time.Minute})
		}
		s.RunFor(time.Second)
		c.wantCount("seconds until the next request", int(c.App(0).limiter.Delay("a", 1).Seconds()), 0, 63)
	})
}

// A node has admitted requests under the old limit while its reports were stalled, and reports them under the new one.
func TestStalledReportFromBeforeTheChange(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, 6, time.Minute, nil)
		const abc = "\xba\x78\x16\xbf\x8f\x01\xcf\xea"
		must(s, c.App(1).AddInfo("ratelimit:api:9", []byte("\x01\x01"+abc+"\x32\x00\x06"), 0)) // 50 admitted, and 6 used
		s.RunFor(time.Second)
		c.wantCount("seconds until the next request", int(c.App(0).limiter.Delay("abc", 1).Seconds()), 60, 70)
	})
}

// The node that hears last must not hold the requests against the tenant that the higher limit has long refilled.
func TestLimitIsRaisedNodeByNode(t *testing.T) {
	eachSetter(t, "steady", func(s *gossiptest.Sim, set func(*cluster, int, rate)) {
		c := newCluster(s, 3, 10, time.Hour, nil)
		set(c, 1, rate{100, time.Second})
		set(c, 2, rate{100, time.Second})
		before, after := &load{tenant: "a", rate: 40, node: c.on(1, 2)}, &load{tenant: "a", rate: 40}
		c.offer(10, before)
		set(c, 0, rate{100, time.Second})
		c.offer(3, after)
		c.wantRefused(before, 0, 0.01)
		c.wantRefused(after, 0, 0.01)
	})
}

// A new node that admits a few requests before it has the buckets is no reason to forgive the debt of a burst.
func TestNewNodeDoesNotCancelDebt(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 5, 100, 100*time.Second, nil)
		for i := range 4 {
			c.App(i).limiter.AllowN("a", 100)
		}
		s.RunFor(5 * time.Second)
		must(s, c.Stop(4))
		c.Start(4)
		c.wantCount("admitted by the new limiter", c.burst("a", 1, 4), 1, 1)
		s.RunFor(time.Second)
		c.wantCount("seconds until the next request", int(c.App(0).limiter.Delay("a", 1).Seconds()), 290, 300)
	})
}

// A burst on a large cluster causes a larger debt than one on a small cluster can. A new node must copy all of it.
func TestDebtSurvivesScaleDownAndDeploy(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 8, 100, 100*time.Second, nil)
		for i := range 8 {
			c.App(i).limiter.AllowN("a", 100)
		}
		s.RunFor(5 * time.Second)
		for i := 2; i < 8; i++ {
			must(s, c.Stop(i))
		}
		c.restart(1)
		s.RunFor(5 * time.Second)
		want := int(c.App(0).limiter.Delay("a", 1).Seconds())
		c.wantCount("seconds until the next request on the old node", want, 600, 700)
		c.wantCount("seconds until the next request on the new node", int(c.App(1).limiter.Delay("a", 1).Seconds()), want-1, want+1)
	})
}

// Some nodes lower their limit only after a burst, and forgive a part of it. When they admit the next burst, the other nodes must
// not take that for a higher limit and forgive the new burst too.
func TestUnequalDebtsDoNotCancelTheNextBurst(t *testing.T) {
	eachSetter(t, "burst", func(s *gossiptest.Sim, set func(*cluster, int, rate)) {
		low := rate{100, 10 * time.Second}
		c := newCluster(s, 10, 150, low.period, nil)
		burst := func(on []int) {
			for _, i := range on {
				if !c.App(i).limiter.AllowN("a", low.limit) {
					s.Fatalf("node %d has refused its part of the burst", i)
				}
			}
			s.RunFor(time.Second)
		}

		early, late := c.all()[:6], c.all()[6:]
		for _, i := range early {
			set(c, i, low)
		}
		c.burst("other", 1, late...) // a node counts as new for some time after its first report
		s.RunFor(2 * time.Second)
		burst(early)
		for _, i := range late {
			set(c, i, low)
		}
		s.RunFor(4 * low.period)

		burst(late)
		for i := range c.Len() { // three periods are owed, and on the early nodes up to two more
			c.wantCount("seconds until the next request", int(c.App(i).limiter.Delay("a", 1).Seconds()), 28, 50)
		}
	})
}

// The program starts with a built-in limit. All nodes are replaced twice before any of them learns the real one.
func TestLimitArrivesAfterTheDeploy(t *testing.T) {
	for name, builtIn := range map[string]rate{
		"lower": {1, day}, "lower and faster": {1, time.Second}, "faster": {10, time.Second}, "huge": {1e9, time.Second},
	} {
		eachSetter(t, name, func(s *gossiptest.Sim, set func(*cluster, int, rate)) {
			c := newCluster(s, 2, builtIn.limit, builtIn.period, rarePings)
			set(c, 0, rate{10, day})
			set(c, 1, rate{10, day})
			c.use("a", 7, 0)
			for i := range 2 * c.Len() {
				c.restart(i % c.Len())
				s.RunFor(40 * time.Second)
			}
			for i := range c.Len() {
				set(c, i, rate{10, day})
				c.wantCount("requests left", c.left("a", i), 3, 3)
			}
		})
	}
}

// The node hears in reports of more use than its own limit has room for.
func TestLimitArrivesAfterTheReports(t *testing.T) {
	eachSetter(t, "lower", func(s *gossiptest.Sim, set func(*cluster, int, rate)) {
		c := newCluster(s, 2, 1, time.Second, nil)
		set(c, 0, rate{10, day})
		c.use("a", 7, 0)
		set(c, 1, rate{10, day})
		c.wantCount("requests left", c.left("a", 1), 3, 4) // reports round the used tokens down
	})
}

// Each tenant is active only during the partition, on one side. The oldest node is replaced last, so all others copy
// from it.
func TestDeployAfterANodeWasCutOff(t *testing.T) {
	for _, d := range []time.Duration{0, 11 * time.Second, 90 * time.Second} {
		t.Run(fmt.Sprint("for ", d), func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, 3, 10, day, nil)
				for i := range c.Len() { // so that the first node is the oldest
					c.restart(i)
					s.RunFor(time.Second)
				}
				c.Partition(0)
				for range 7 {
					c.burst("majority", 1, 1)
					c.burst("minority", 1, 0)
					s.RunFor(100 * time.Millisecond)
				}
				s.RunFor(500 * time.Millisecond)
				c.burst("last", 1, 0, 1) // overwrites the reports
				s.Break(0, 1)            // discards the frames that wait for the partition to end
				s.Break(0, 2)
				s.RunFor(d)
				c.Heal()
				s.RunFor(time.Minute)
				for i := range c.Len() {
					c.restart(c.Len() - 1 - i)
					s.RunFor(2 * time.Second)
				}
				for i := range c.Len() {
					c.wantCount("requests left of the majority's tenant", c.left("majority", i), 3, 3)
					c.wantCount("requests left of the minority's tenant", c.left("minority", i), 3, 3)
				}
			})
		})
	}
}

// Repairs must not become background traffic.
func TestHealthyClusterNeedsNoRepairs(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 100, time.Minute, nil)
		c.offer(5, &load{tenant: "a", rate: 20})
		c.restart(0)
		before := c.fetches()
		c.offer(10, &load{tenant: "a", rate: 20})
		c.wantCount("transfers", c.fetches()-before, 1, 1)
	})
}
