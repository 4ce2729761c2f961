package ratelimit_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// eachLimit runs body with fast and slow limits, on nodes whose reports wait for the next round.
func eachLimit(t *testing.T, body func(tr *trial)) {
	limits := []struct {
		limit  int
		period time.Duration
	}{{1, second}, {2, second}, {20, second}, {5, 5 * second}}
	for _, l := range limits[:sized(1, 4, 4)] {
		for _, allowance := range []float64{0, 1, 0.01}[:sized(1, 3, 3)] {
			c := setting{nodes: 3, latency: 40 * ms, allowance: allowance}
			t.Run(fmt.Sprint(l.limit, " per ", l.period, ", ", c), func(t *testing.T) {
				simulate(t, func(s *gossiptest.Sim) {
					tr := newTrial(s, c, l.limit, l.period)
					tr.background(12 * second)
					body(tr)
				})
			})
		}
	}
}

func TestPollingAtTheLimitIsAdmitted(t *testing.T) {
	eachLimit(t, func(tr *trial) {
		for i := range 3 {
			tr.every(fmt.Sprint("cheap ", i), tr.period/time.Duration(tr.limit), tr.upTo(second), 12*second, 1, tr.atRandom())
			tr.every(fmt.Sprint("expensive ", i), tr.period, tr.upTo(second), 12*second, tr.limit, tr.inTurn())
		}
		got := tr.play()
		tr.wantCount("admitted", got.admitted, got.offered, got.offered)
	})
}

func TestBatchesAtTheLimitAreAdmitted(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		tr := newTrial(s, setting{nodes: 3, latency: 40 * ms, allowance: 1}, 5, 5*second)
		for i := range 4 {
			tr.spread("a", 5, time.Duration(i)*tr.period, 0, func() int { return i % 3 })
		}
		tr.wantCount("admitted", tr.play().admitted, 20, 20)
	})
}

// The next node has a late replica, and has heard of the client's refusals.
func TestRetryAfterHoldsOnEveryNode(t *testing.T) {
	eachLimit(t, func(tr *trial) {
		for _, excess := range []int{1, 20, 200} {
			tr.obey(fmt.Sprint(excess), tr.limit+excess, 12*second, tr.inTurn())
		}
		tr.wantCount("waits in vain", tr.play().inVain, 0, 0)
	})
}

// The third node's replica is late by many requests.
func TestDelayOfADebtHoldsOnEveryNode(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		tr := newTrial(s, setting{nodes: 3, latency: 100 * ms, allowance: 1}, 100, second)
		tr.burst("a", 100, 0, 1)
		s.RunFor(400 * ms)
		s.RunFor(tr.App(0).limiter.Delay("a", 1))
		tr.wantCount("admitted", tr.burst("a", 100, 2), 1, 1)
	})
}

func TestDelayHoldsOnANodeThatCopiedALateReplica(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 3, 1, 20*second, nil)
		c.restart(1) // makes node 0 the oldest
		s.RunFor(2 * second)
		c.burst("other", 1, 1) // starts a round, so that the next request waits for its report
		s.RunFor(10 * ms)
		c.burst("a", 1, 1)
		s.RunFor(15 * second)
		c.restart(2)
		s.RunFor(c.App(1).limiter.Delay("a", 1))
		c.wantCount("admitted", c.burst("a", 2, 2), 1, 1)
	})
}

func TestLoanIsBoundedAndRepaid(t *testing.T) {
	for _, tt := range []struct {
		name    string
		tenants int
		most    time.Duration
	}{{name: "idle", most: 500 * ms}, {name: "heavy traffic", tenants: 4500, most: second}} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.tenants > 0 {
				shortrun.Skip(t, "simulates many nodes or tenants")
			}
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, 3, 1, 10*second, nil)
				c.burst("a", 1, 0)
				began := s.Now()
				for step := 0; step < 2 || c.App(1).limiter.Delay("a", 1) > 0; step++ {
					for i := step % 10; i < tt.tenants; i += 10 {
						c.burst(fmt.Sprint(i), 1, c.all()...)
					}
					s.RunFor(100 * ms)
				}
				early := 10*second - (s.Now() - began)
				c.wantCount("milliseconds early", int(early/ms), int(tt.most/ms)-200, int(tt.most/ms))
				c.wantCount("admitted", c.burst("a", 2, 1), 1, 1)
				due := s.Now() + c.App(1).limiter.Delay("a", 1) - began
				c.wantCount("milliseconds until the third request", int(due/ms), 20_000, 20_100)
			})
		})
	}
}

// A client that waits would get no token if early retries could borrow as much as they are apart.
func TestEarlyRetryBorrowsLess(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, 1, 10*second, nil)
		c.burst("a", 1, 0)
		s.RunFor(9100 * ms)
		for _, want := range []int{0, 0, 1} {
			c.wantCount("admitted", c.burst("a", 1, 1), want, want)
			s.RunFor(500 * ms)
		}
	})
}

func TestLoanDoesNotEnlargeABurst(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, 1000, second, nil)
		c.burst("a", 1, 0)
		s.RunFor(600 * ms)
		if l := c.App(1).limiter; !l.AllowN("a", 650) || l.AllowN("a", 650) {
			s.Error("a full bucket of 1,000 must admit exactly one request of 650")
		}
	})
}

func TestRefusedExpensiveRequestsDoNotStarveCheapOnes(t *testing.T) {
	for _, tt := range []struct {
		name             string
		limit            int
		period           time.Duration
		expensive, cheap int
		retry, gap       time.Duration
	}{
		{name: "tight retry loop", limit: 100, period: minute, expensive: 90, cheap: 1, retry: 10 * ms, gap: second},
		{name: "soon affordable", limit: 10_000, period: minute, expensive: 1000, cheap: 10, retry: 200 * ms, gap: 200 * ms},
		{name: "limit per second", limit: 1000, period: second, expensive: 900, cheap: 5, retry: 100 * ms, gap: 50 * ms},
		{name: "patient retries", limit: 1000, period: second, expensive: 900, cheap: 10, retry: 700 * ms, gap: 50 * ms},
		{name: "a third of the bucket", limit: 10_000, period: time.Hour, expensive: 9000, cheap: 400, retry: 100 * ms, gap: 8 * second},
	}[:sized(1, 5, 5)] {
		t.Run(tt.name, func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				tr := newTrial(s, setting{nodes: 3, latency: ms}, tt.limit, tt.period)
				tr.send("a", tt.limit*9/10, 0)
				tr.every("a", tt.retry, 500*ms, 15*second, tt.expensive, func() int { return 0 })
				tr.every("a", tt.gap, 1010*ms, 15*second, tt.cheap, func() int { return 1 })
				got := tr.play()
				tr.wantCount("admitted", got.admitted, (9*got.expected+9)/10, got.offered)
			})
		})
	}
}
