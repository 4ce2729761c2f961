package ratelimit_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// wantWarning checks that a node warns of the limiter with a cause that contains the given text, or of nothing if the text is "".
func (c *cluster) wantWarning(node int, cause string) {
	c.s.Helper()
	var got string
	for _, p := range hook.Of(c.App(node).Gossip).Problems() {
		if p.Text == "a rate limiter is inaccurate" && p.Subject == "api" {
			got = p.Cause.Error()
		}
	}
	if !strings.Contains(got, cause) || cause == "" && got != "" {
		c.s.Errorf("node %d warns of %q, want %q", node, got, cause)
	}
}

// Each tenant sends 12 requests in 24 seconds, at random times and to three nodes in turn. An exact bucket admits 5.
func TestManyActiveTenants(t *testing.T) {
	shortrun.Skip(t, "simulates many nodes or tenants")
	for _, tenants := range []int{30_000, 100_000}[:sized(1, 1, 2)] {
		simulate(t, func(s *gossiptest.Sim) {
			const seconds, steps = 24, 200
			c := newCluster(s, 3, 5, time.Hour, nil)
			before, admitted := c.bytesSent(), 0
			for range 4 {
				orders := [][]int{s.Rand().Perm(tenants), s.Rand().Perm(tenants), s.Rand().Perm(tenants)}
				for i := range steps {
					for node, order := range orders {
						for _, tenant := range order[i*tenants/steps : (i+1)*tenants/steps] {
							admitted += c.burst(strconv.Itoa(tenant), 1, node)
						}
					}
					s.RunFor(seconds * time.Second / 4 / steps)
				}
			}
			c.wantCount(fmt.Sprint("admitted for ", tenants, " tenants"), admitted, 5*tenants*99/100, 5*tenants*110/100)
			c.wantCount("bytes per second of all nodes", (c.bytesSent()-before)/seconds, 1, 1_500_000)
			c.wantWarning(0, "")
		})
	}
}

// Four reports a second with every tenant would take 8 MB/s on all links together.
func TestTrafficIsBounded(t *testing.T) {
	shortrun.Skip(t, "simulates many nodes or tenants")
	simulate(t, func(s *gossiptest.Sim) {
		const tenants, seconds = 30_000, 6
		c := newCluster(s, 3, 100, time.Hour, nil)
		var before int
		for second := -2; second < seconds; second++ {
			if second == 0 {
				before = c.bytesSent()
			}
			for i := range tenants {
				c.burst(strconv.Itoa(i), 1, c.all()...)
			}
			s.RunFor(time.Second)
		}
		c.wantCount("bytes per second of all nodes", (c.bytesSent()-before)/seconds, 1, 1_500_000)
		c.wantWarning(0, "700 kB/s")
	})
}

// A report has room for 46 of the tenants. Each node must still learn of every request, once.
func TestPostponedRequestsCount(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		const tenants = 300
		c := newCluster(s, 3, 10, day, func(cfg *gossip.Config) { cfg.Limits.Value = 512 })
		for i := range tenants {
			c.burst(strconv.Itoa(i), 2, c.all()...)
		}
		s.RunFor(5 * time.Second)
		for i := range tenants * c.Len() {
			if left := c.left(strconv.Itoa(i/c.Len()), i%c.Len()); left != 4 {
				s.Fatalf("tenant %d has %d requests left on node %d, want 4", i/c.Len(), left, i%c.Len())
			}
		}
		c.wantWarning(0, "Limits.Value")
		s.RunFor(hook.ProblemTime)
		c.wantWarning(0, "")
	})
}

// Every name of the flood uses more than the tenants before it. Tenants with their own limits are safe even if they come later.
func TestFloodRefillsNoBucket(t *testing.T) {
	shortrun.Skip(t, "simulates many nodes or tenants")
	simulate(t, func(s *gossiptest.Sim) {
		const tenants = 100_000
		c := newCluster(s, 1, 10, day, rarePings)
		l, names := c.App(0).limiter, 0
		flood := func(n int) {
			for range n {
				names++
				l.AllowN(fmt.Sprint("name-", names), 10)
			}
		}
		for i := range tenants {
			l.AllowN(strconv.Itoa(i), 1+i%10)
		}
		flood(sized(0, 200_000, 2_600_000))
		c.setTenantLimit("late", 10, day, 0)
		l.Allow("late")
		flood(150_000)
		for i := range tenants {
			if left := c.left(strconv.Itoa(i), 0); left != 9-i%10 {
				s.Fatalf("tenant %d has %d requests left, want %d", i, left, 9-i%10)
			}
		}
		c.wantCount("requests left of the late tenant", c.left("late", 0), 9, 9)
		c.wantCount("admitted for a new tenant", c.burst("new", 20, 0), 10, 10)
		c.wantCount("Stats().Tenants", l.Stats().Tenants, 1, 262_144+1)
		s.RunFor(1500 * time.Millisecond)
		c.wantWarning(0, "262144 tenants")
	})
}

// A request, or a peer's report, can create a tenant's bucket before the program sets the tenant's limit.
func TestFloodSparesTenantsWhoseLimitsCameLate(t *testing.T) {
	shortrun.Skip(t, "simulates many nodes or tenants")
	simulate(t, func(s *gossiptest.Sim) {
		const tenants = 1000
		c := newCluster(s, 1, 10, day, rarePings)
		l := c.App(0).limiter
		for i := range 400_000 {
			l.AllowN(fmt.Sprint("name-", i), 10)
			if i >= 200_000 && i < 200_000+tenants {
				l.AllowN(strconv.Itoa(i), 3)
				c.setTenantLimit(strconv.Itoa(i), 3, day, 0)
			}
		}
		admitted := 0
		for i := range tenants {
			admitted += c.burst(strconv.Itoa(200_000+i), 1, 0)
		}
		c.wantCount("admitted beyond the limits", admitted, 0, 0)
	})
}

// The tenants outnumber the buckets for the default limit. The second node copies them before it learns their limits.
func TestEveryTenantWithALimitHasABucket(t *testing.T) {
	shortrun.Skip(t, "simulates many nodes or tenants")
	simulate(t, func(s *gossiptest.Sim) {
		tenants := sized(0, 270_000, 1<<20)
		c := newCluster(s, 2, 100, time.Minute, nil)
		must(s, c.Stop(1))
		for i := range tenants {
			c.setTenantLimit(strconv.Itoa(i), 3, day, 0)
			c.App(0).limiter.AllowN(strconv.Itoa(i), 3)
		}
		s.RunFor(time.Duration(3+tenants/60_000) * time.Second) // for the reports
		c.Start(1)
		s.RunFor(2 * time.Second)
		admitted := 0
		for i := range tenants {
			c.setTenantLimit(strconv.Itoa(i), 3, day, 1)
			admitted += c.burst(strconv.Itoa(i), 1, 0, 1)
		}
		c.wantCount("admitted beyond the limits", admitted, 0, 0)
	})
}
