package ratelimit_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// An adjustment describes a controller that changes a limit all the time.
type adjustment struct {
	nodes     int
	low, high int
	period    time.Duration
	every     time.Duration // between two changes; at most one period
	stagger   time.Duration // between the nodes
	isRandom  bool          // the limit takes any value from low to high, instead of alternating
	ownLimits bool          // the controller calls SetTenantLimit
}

// run compares what a greedy tenant gets with an exact bucket whose limit and rate change with those of the first node,
// and which never forgives anything. A modest tenant must not be refused.
func (a adjustment) run(s *gossiptest.Sim, duration time.Duration) {
	s.Logf("%+v", a)
	c := newCluster(s, a.nodes, a.low, a.period, rarePings)
	limit := a.low
	for turn := range int(duration / a.every) {
		next := []int{a.high, a.low}[turn%2]
		if a.isRandom {
			next = a.low + s.Rand().IntN(a.high-a.low+1)
		}
		for i := range a.nodes {
			s.At(s.Now()+time.Duration(turn)*a.every+time.Duration(i)*a.stagger, func() {
				if i == 0 {
					limit = next
				}
				if !a.ownLimits {
					must(s, c.App(i).limiter.SetLimit(next, a.period))
					return
				}
				c.setTenantLimit("greedy", next, a.period, i)
				c.setTenantLimit("modest", next, a.period, i)
			})
		}
	}

	var exact, budget exactBucket
	var got, want, offered, admitted int
	rateOf := func(limit int) float64 { return float64(limit) / a.period.Seconds() }
	for end := s.Now() + duration; s.Now() < end; s.RunFor(step) {
		for range int(3*rateOf(a.high)*step.Seconds() + s.Rand().Float64()) {
			got += c.burst("greedy", 1, s.Rand().IntN(a.nodes))
			if exact.take(1, float64(limit), rateOf(limit), s.Now()) {
				want++
			}
		}
		exact.refill(rateOf(limit), s.Now())
		for budget.take(1, float64(a.low)/10, rateOf(a.low)/2, s.Now()) {
			offered, admitted = offered+1, admitted+c.burst("modest", 1, s.Rand().IntN(a.nodes))
		}
	}
	// At the end, either side may be ahead by a part of the bucket.
	c.wantCount(fmt.Sprintf("%+v: admitted for the greedy tenant, instead of %d", a, want), got, want*95/100-a.high/2, want*105/100+a.high/2)
	c.wantCount("admitted for the modest tenant", admitted, offered*99/100, offered)
}

func TestLimitIsAdjustedAllTheTime(t *testing.T) {
	for _, ownLimits := range []bool{false, true} {
		simulate(t, func(s *gossiptest.Sim) {
			adjustment{nodes: 3, low: 30, high: 90, period: 4 * time.Second, every: time.Second / 2, stagger: 20 * time.Millisecond,
				ownLimits: ownLimits}.run(s, 20*time.Second)
		})
	}
}

func TestPlansWithAdjustedLimits(t *testing.T) {
	shortrun.Skip(t, "simulates a large workload")
	gossiptest.RunSeeds(t, 5, func(s *gossiptest.Sim) {
		s.MaxSteps(math.MaxInt)
		a := adjustment{nodes: pick(s, 1, 2, 4, 6), low: pick(s, 30, 100, 300), period: pick(s, time.Second, 3*time.Second, 10*time.Second),
			stagger: pick(s, 0, 5*time.Millisecond, 15*time.Millisecond), isRandom: pick(s, true, false), ownLimits: pick(s, true, false)}
		a.high, a.every = a.low*pick(s, 11, 15, 30, 100)/10, a.period/pick[time.Duration](s, 1, 2, 5, 10)
		a.run(s, max(15*a.period, 40*time.Second))
	})
}

// A tenant that stays near the mean of two very different quotas gets what an exact bucket gives it, no less.
func TestQuotaKeepsJumping(t *testing.T) {
	for _, other := range []struct {
		limit  int
		period time.Duration
	}{{100, 10 * time.Second}, {10, time.Second}, {100, math.MaxInt64}} {
		simulate(t, func(s *gossiptest.Sim) {
			const tick = 20 * time.Millisecond
			c := newCluster(s, 1, 100, time.Second, rarePings)
			length := time.Duration(sized(10, 30, 30)) * time.Second
			var exact exactBucket
			var got, want int
			for at := time.Duration(0); at < length; at += tick {
				limit, period := 100, time.Second
				if at%time.Second >= time.Second/2 {
					limit, period = other.limit, other.period
				}
				must(s, c.App(0).limiter.SetLimit(limit, period))
				rate := float64(limit) / period.Seconds()
				got += c.burst("a", 1, 0)
				if exact.take(1, float64(limit), rate, s.Now()) {
					want++
				}
				s.RunFor(tick)
				exact.refill(rate, s.Now())
			}
			c.wantCount(fmt.Sprintf("%+v: admitted, instead of %d", other, want), got, want*95/100, want*105/100)
		})
	}
}

// The guide translates a rate of 0 to the longest period. What was used meanwhile must not be remembered for that long.
func TestPauseLeavesNothing(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 1, 100, time.Second, rarePings)
		l := c.App(0).limiter
		must(s, l.SetLimit(100, math.MaxInt64))
		c.wantCount("admitted in the pause", c.burst("a", 200, 0), 100, 100)
		must(s, l.SetLimit(100, time.Second))
		s.RunFor(2 * time.Minute)
		c.wantCount("buckets after the pause", l.Stats().Tenants, 0, 0)
	})
}

// Each node admits a request that costs the whole limit. Adjustments must not cancel the debt of five periods.
func TestAdjustmentsForgiveNoBurst(t *testing.T) {
	eachSetter(t, "by a tenth", func(s *gossiptest.Sim, set func(*cluster, int, rate)) {
		c := newCluster(s, 6, 100, 10*time.Second, rarePings)
		for i := range c.Len() {
			c.App(i).limiter.AllowN("a", 100)
		}
		for turn := range 19 {
			for i := range c.Len() {
				set(c, i, rate{[]int{110, 100}[turn%2], 10 * time.Second})
				c.burst("a", 1, i)
				s.RunFor(time.Second / 6)
			}
		}
		// 600 tokens were used, and 200 have been refilled. The rest exceeds the limit by 26 seconds of refill.
		c.wantCount("seconds until the next request", int(c.App(0).limiter.Delay("a", 1).Seconds()), 24, 27)
	})
}
