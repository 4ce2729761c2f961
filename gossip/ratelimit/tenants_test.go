package ratelimit_test

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// setTenantLimit gives a tenant its own limit on the given nodes.
func (c *cluster) setTenantLimit(tenant string, limit int, period time.Duration, nodes ...int) {
	for _, i := range nodes {
		must(c.s, c.App(i).limiter.SetTenantLimit(tenant, limit, period))
	}
}

// The default limit is 20 an hour. Each step changes the tenant's limit, waits, and then sends requests.
func TestSetTenantLimit(t *testing.T) {
	type step struct {
		limit        int
		period, wait time.Duration
		send, want   int
	}
	for name, steps := range map[string][]step{
		"lowered while in use":        {{100, time.Hour, 0, 1, 1}, {10, time.Hour, 0, 99, 9}},
		"raised when used up":         {{1000, day, 0, 2000, 1000}, {10_000, day, 0, 20_000, 9000}},
		"only the period changes":     {{16, time.Hour, 0, 99, 16}, {16, 16 * time.Second, 3 * time.Second, 99, 3}},
		"removed and set again":       {{30, time.Hour, 0, 15, 15}, {0, 0, 0, 99, 5}, {150, time.Hour, 0, 999, 130}},
		"set again without a change":  {{5, time.Hour, 0, 9, 5}, {5, time.Hour, 0, 9, 0}, {5, time.Hour, 0, 9, 0}},
		"briefly much lower":          {{1000, day, 0, 900, 900}, {1, time.Second, time.Minute, 0, 0}, {1000, day, 0, 999, 100}},
		"briefly much higher":         {{5, day, 0, 9, 5}, {1e9, time.Second, time.Minute, 0, 0}, {5, day, 0, 9, 0}},
		"raised after a long lockout": {{1000, day, 0, 1000, 1000}, {10, time.Minute, 2 * time.Minute, 0, 0}, {12, time.Minute, 0, 99, 12}},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := open(t, gossiptest.NewNode(t, nil).Gossip, "api", 20, time.Hour)
			for i, s := range steps {
				nodetest.Must(t, l.SetTenantLimit("a", s.limit, s.period))
				time.Sleep(s.wait)
				if got := admitted(l, "a", s.send); got != s.want {
					t.Errorf("%s: step %d admitted %d, want %d", name, i, got, s.want)
				}
			}
			if got := admitted(l, "other", 99); got != 20 {
				t.Errorf("%s: another tenant gets %d, want 20", name, got)
			}
		})
	}
}

func TestTenantLimitIsIndependentOfTheDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, gossiptest.NewNode(t, nil).Gossip, "api", 10, time.Second)
		nodetest.Must(t, l.SetTenantLimit("big", 100, 100*time.Second))
		nodetest.Must(t, l.SetTenantLimit("small", 2, time.Second))
		nodetest.Must(t, l.SetTenantLimit("same", 10, time.Second))
		l.Allow("same")
		time.Sleep(time.Minute) // a limit outlasts the bucket
		l.Allow("same")
		nodetest.Must(t, l.SetLimit(5, time.Second))
		for _, bad := range [][2]int{{-1, 1e9}, {1e9 + 1, 1e9}, {1, 0}} {
			if err := l.SetTenantLimit("same", bad[0], time.Duration(bad[1])); !errors.Is(err, gossip.ErrConfig) {
				t.Errorf("SetTenantLimit(%d, %dns) = %v, want ErrConfig", bad[0], bad[1], err)
			}
		}
		if got := admitted(l, "same", 99); got != 9 {
			t.Errorf("admitted %d after 1 of 10, want 9", got)
		}
		if ok, delay := l.AllowN("big", 100), l.Delay("big", 50); !ok || delay != 50*time.Second {
			t.Errorf("AllowN(100) = %t, and then Delay(50) = %v, want true and 50s", ok, delay)
		}
		if ok, delay := l.AllowN("small", 3), l.Delay("small", 3); ok || delay != ratelimit.InfDuration {
			t.Errorf("AllowN(3) = %t and Delay(3) = %v under a limit of 2, want false and InfDuration", ok, delay)
		}
	})
}

func TestTenantLimitsAreBounded(t *testing.T) {
	shortrun.Skip(t, "sets a million limits")
	l := open(t, gossiptest.NewNode(t, nil).Gossip, "api", 10, time.Second)
	for i := range 1 << 20 {
		if err := l.SetTenantLimit(strconv.Itoa(i), 1, time.Second); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.SetTenantLimit("new", 1, time.Second); !errors.Is(err, gossip.ErrLimit) {
		t.Errorf("SetTenantLimit() for one tenant too many = %v, want ErrLimit", err)
	}
	nodetest.Must(t, l.SetTenantLimit("1", 2, time.Second))
	nodetest.Must(t, l.SetTenantLimit("2", 0, 0))
	nodetest.Must(t, l.SetTenantLimit("new", 1, time.Second))
}

// Every tenant has another limit, and sends three times as much, so that each node reports it in nearly every round.
func TestThreeHundredTenantLimits(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 3, 1e9, time.Second, nil)
		var loads []*load
		for i := range 300 {
			loads = append(loads, &load{tenant: fmt.Sprint(i), rate: 3 * float64(20+i) / 2})
			c.setTenantLimit(fmt.Sprint(i), 20+i, 2*time.Second, c.all()...)
		}
		warmup, seconds := sized(1, 4, 10), sized(2, 10, 60)
		c.offer(warmup, loads...)
		before := c.bytesSent()
		c.offer(seconds, loads...)
		c.wantCount("bytes per second of all nodes", (c.bytesSent()-before)/seconds, 1, 150_000)
		for i, l := range loads {
			exact := float64(20+i) * (1 + float64(warmup+seconds)/2) // the bucket and the refills
			if got := float64(sum(l.admitted)); got < 0.93*exact || got > 1.07*exact+float64(20+i)/4 {
				s.Errorf("tenant %d got %v, want about %v", i, got, exact)
			}
		}
	})
}

// The oracle is a second limiter on the same nodes, which has the tenant's limit as its default.
func TestTenantLimitIsAsAccurateAsTheDefault(t *testing.T) {
	shortrun.Skip(t, "simulates a large workload")
	for _, defaultLimit := range []int{1, 1e9} {
		simulate(t, func(s *gossiptest.Sim) {
			c := newCluster(s, 5, defaultLimit, time.Second, nil)
			c.setTenantLimit("huge", 1e9, time.Second, c.all()...)
			c.setTenantLimit("a", 20, 4*time.Second, c.all()...)
			var plain []*ratelimit.Limiter
			for i := range c.Len() {
				plain = append(plain, newLimiter(s, c.App(i).Gossip, "plain", 20, 4*time.Second))
			}
			s.RunFor(time.Second)
			got, want := 0, 0
			for range 300 {
				i, n := s.Rand().IntN(c.Len()), pick(s, 0, 0, 1, 1, 1, 8)
				c.App(i).limiter.AllowN("huge", 1e8)
				got, want = got+c.burst("a", n, i), want+admitted(plain[i], "a", n)
				s.RunFor(50 * time.Millisecond)
			}
			c.wantCount("admitted", got, want-3, want+3)
		})
	}
}

// Only a few records fit in a report, and the large tenants use far more tokens than the small one.
func TestLargeTenantsDoNotDisplaceASmallOneFromReports(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, 1e6, time.Second, func(cfg *gossip.Config) { cfg.Limits.Value = 512 })
		c.setTenantLimit("small", 20, time.Second, c.all()...)
		small := &load{tenant: "small", rate: 100}
		for round := range 40 {
			s.At(s.Now()+time.Duration(round)*200*time.Millisecond, func() {
				for i := range 100 * c.Len() {
					c.App(i%c.Len()).limiter.AllowN(fmt.Sprint(i/c.Len()), 1000)
				}
			})
		}
		c.offer(8, small)
		c.wantMean(small, 2, 18, 22)
	})
}

// Each name of the flood uses more tokens than the small tenant, and a larger part of its limit than the large one.
func TestFloodOfNamesSparesTenantLimits(t *testing.T) {
	shortrun.Skip(t, "simulates many nodes or tenants")
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 1, 100, day, nil)
		l := c.App(0).limiter
		c.setTenantLimit("small", 2, day, 0)
		c.setTenantLimit("large", 1e6, day, 0)
		l.AllowN("small", 2)
		l.AllowN("large", 1000)
		for i := range 400_000 {
			l.AllowN(fmt.Sprint("name-", i), 10)
		}
		if l.Allow("small") || l.AllowN("large", 1e6) {
			s.Error("the flood has refilled a bucket")
		}
	})
}
