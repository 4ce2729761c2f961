package ratelimit_test

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

func open(t *testing.T, g *gossip.Gossip, name string, limit int, period time.Duration) *ratelimit.Limiter {
	t.Helper()
	l, err := ratelimit.New(g, name, limit, period)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

func admitted(l *ratelimit.Limiter, tenant string, requests int) (n int) {
	for range requests {
		if l.Allow(tenant) {
			n++
		}
	}
	return n
}

func TestNewChecksArguments(t *testing.T) {
	g := gossiptest.NewNode(t, nil).Gossip
	for _, tc := range []struct {
		g      *gossip.Gossip
		name   string
		limit  int
		period time.Duration
		want   string
	}{
		{nil, "api", 1, time.Second, "nil node"},
		{g, "", 1, time.Second, "name"},
		{g, strings.Repeat("x", 2000), 1, time.Second, "name"},
		{g, "api", 0, time.Second, "limit is 0"},
		{g, "api", math.MaxInt32, time.Second, "limit is"},
		{g, "api", 1, 60, "period is 60ns"},
	} {
		if _, err := ratelimit.New(tc.g, tc.name, tc.limit, tc.period); !errors.Is(err, gossip.ErrConfig) || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("New(%.10q, %d, %v) = %v, want ErrConfig with %q", tc.name, tc.limit, tc.period, err, tc.want)
		}
	}
}

// The oracle counts in integers: a token is six seconds of credit.
func TestSingleNodeIsExact(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 1, 10, time.Minute, rarePings)
		credit := 60
		for range 100 {
			requests := s.Rand().IntN(5) * s.Rand().IntN(4)
			want := min(requests, credit/6)
			if got := c.burst("a", requests, 0); got != want {
				s.Fatalf("admitted %d of %d requests, want %d", got, requests, want)
			}
			pause := s.Rand().IntN(5) * s.Rand().IntN(20)
			s.RunFor(time.Duration(pause) * time.Second)
			credit = min(credit-6*want+pause, 60)
		}
	})
}

// The oracle counts in integers: a token is six seconds of credit.
func TestCostAndDelayAreExactOnOneNode(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		l, credit := newCluster(s, 1, 10, time.Minute, rarePings).App(0).limiter, 60
		for range 200 {
			cost := s.Rand().IntN(11)
			wait := time.Duration(max(6*cost-credit, 0)) * time.Second
			if got := l.Delay("a", cost); (got-wait).Abs() > time.Microsecond || wait == 0 && got != 0 {
				s.Fatalf("Delay(%d) = %v, want %v", cost, got, wait)
			}
			if got := l.AllowN("a", cost); got != (wait == 0) {
				s.Fatalf("AllowN(%d) = %t with a delay of %v", cost, got, wait)
			} else if got {
				credit -= 6 * cost
			}
			pause := s.Rand().IntN(3) * s.Rand().IntN(20)
			s.RunFor(time.Duration(pause) * time.Second)
			credit = min(credit+pause, 60)
		}
	})
}

func TestImpossibleCost(t *testing.T) {
	l := open(t, gossiptest.NewNode(t, nil).Gossip, "api", 10, time.Hour)
	for _, n := range []int{11, -1, math.MaxInt, math.MinInt} {
		if ok, delay := l.AllowN("a", n), l.Delay("a", n); ok || delay != ratelimit.InfDuration {
			t.Errorf("AllowN(%d) = %t and Delay() = %v, want false and InfDuration", n, ok, delay)
		}
	}
	if got, want := l.Stats(), (ratelimit.Stats{Refused: 4}); got != want {
		t.Errorf("Stats() = %+v, want %+v", got, want)
	}
}

// A client that waits as long as it is told is admitted, whichever rule has refused it.
func TestRetryAfterDelaySucceeds(t *testing.T) {
	for name, overload := range map[string]func(c *cluster){
		"burst on one node":  func(c *cluster) { c.burst("a", 100, 0) },
		"burst on all nodes": func(c *cluster) { c.burst("a", 100, c.all()...); c.s.RunFor(100 * time.Millisecond) },
		"steady overload":    func(c *cluster) { c.offer(5, &load{tenant: "a", rate: 2000}) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, 6, 100, time.Second, nil)
				overload(c)
				c.burst("a", 100, 0)
				delay := c.App(0).limiter.Delay("a", 1)
				c.wantCount("Delay in ms", int(delay.Milliseconds()), 1, 3000)
				s.RunFor(delay)
				c.wantCount("admitted after the delay", c.burst("a", 1, 0), 1, 1)
			})
		})
	}
}

func TestSetLimit(t *testing.T) {
	for _, tc := range []struct {
		limit     int
		period    time.Duration
		wantLeft  int
		wantDelay time.Duration // after what is left has been used
	}{
		{limit: 100, period: 100 * time.Hour, wantLeft: 40, wantDelay: time.Hour},
		{limit: 100, period: 100 * time.Second, wantLeft: 40, wantDelay: time.Second},
		{limit: 120, period: 120 * time.Hour, wantLeft: 60, wantDelay: time.Hour},
		{limit: 50, period: 50 * time.Hour, wantDelay: 11 * time.Hour},
		{limit: 5, period: 5 * time.Hour, wantDelay: 6 * time.Hour}, // the debt is limited to one period
	} {
		synctest.Test(t, func(t *testing.T) {
			l := open(t, gossiptest.NewNode(t, nil).Gossip, "api", 100, time.Hour)
			admitted(l, "a", 60)
			if err := l.SetLimit(tc.limit, tc.period); err != nil {
				t.Fatal(err)
			}
			if left, delay := admitted(l, "a", 200), l.Delay("a", 1).Round(time.Millisecond); left != tc.wantLeft || delay != tc.wantDelay {
				t.Errorf("%+v: %d requests are left, and then the delay is %v", tc, left, delay)
			}
			if err := l.SetLimit(0, time.Hour); !errors.Is(err, gossip.ErrConfig) {
				t.Errorf("SetLimit(0) = %v, want ErrConfig", err)
			}
			if got := admitted(l, "new", 200); got != tc.limit {
				t.Errorf("%+v: a new tenant gets %d", tc, got)
			}
		})
	}
}

func TestLoweringAndRaisingTheLimitRefillsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, gossiptest.NewNode(t, nil).Gossip, "api", 50, time.Hour)
		admitted(l, "a", 40)
		for _, limit := range []int{10, 10, 1, 50} {
			if err := l.SetLimit(limit, time.Hour); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		if got := admitted(l, "a", 50); got != 10 {
			t.Errorf("admitted %d after 40 of 50, want 10", got)
		}
	})
}

func TestManualClock(t *testing.T) {
	clk := gossiptest.NewClock(time.Time{})
	opts := &gossiptest.NodeOptions{Network: gossiptest.NewNetwork(clk, nil)}
	a, b := open(t, gossiptest.NewNode(t, opts).Gossip, "api", 2, time.Minute), open(t, gossiptest.NewNode(t, opts).Gossip, "api", 2, time.Minute)
	gossiptest.Advance(t, clk, 0)
	first := admitted(a, "x", 5)
	gossiptest.Advance(t, clk, time.Millisecond)
	second := admitted(b, "x", 5)
	gossiptest.Advance(t, clk, 31*time.Second)
	if third := admitted(b, "x", 5); first != 2 || second != 0 || third != 1 {
		t.Errorf("admitted %d, then %d on the other node, and %d after half a period; want 2, 0 and 1", first, second, third)
	}
}

func TestLimitersAreIndependent(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, 2, time.Hour, nil)
		for _, name := range []string{"api:1", "api:", "ap.", "other"} {
			newLimiter(s, c.App(0).Gossip, name, 2, time.Hour).Allow("a")
		}
		c.burst("b", 2, 0)
		s.RunFor(time.Second)
		c.wantCount("admitted for a", c.burst("a", 5, 1), 2, 2)
		c.wantCount("admitted for b", c.burst("b", 5, 1), 0, 0)
		if got, want := c.App(1).limiter.Stats(), (ratelimit.Stats{Admitted: 2, Refused: 8, Tenants: 2}); got != want {
			s.Errorf("Stats() = %+v, want %+v", got, want)
		}
	})
}

func TestLifecycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := nodetest.New(t, gossip.Config{ClusterID: "c", NodeID: 1, Transport: memnet.New(nil, nil).Listen("a")})
		l, closed := open(t, g, "api", 3, time.Hour), open(t, g, "closed", 3, time.Hour)
		check := func(when string, l *ratelimit.Limiter, wantErr bool) {
			t.Helper()
			if got := admitted(l, when, 5); got != 3 {
				t.Errorf("%s: admitted %d, want 3", when, got)
			}
			time.Sleep(3 * time.Second)
			if err := l.Stats().Err; (err != nil) != wantErr {
				t.Errorf("%s: Stats().Err = %v, want an error: %t", when, err, wantErr)
			}
		}
		check("before the node starts", l, true)
		check("before Close", closed, true)
		closed.Close() // interrupts the write that waits for the node
		check("after Close", closed, true)

		stop := g.Start(t.Context())
		check("while the node runs", l, false)
		time.Sleep(time.Minute)
		for key := range g.Infos("ratelimit:") {
			t.Errorf("%s has not expired", key)
		}
		if err := stop(); err != nil {
			t.Fatal(err)
		}
		check("after the node has stopped", l, true)
		if _, err := ratelimit.New(g, "api", 3, time.Hour); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("New() on a stopped node = %v, want ErrStopped", err)
		}
	})
}

func TestConcurrentUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := gossiptest.NewNode(t, nil)
		b := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: a.Network})
		limiters := []*ratelimit.Limiter{open(t, a.Gossip, "api", 100, 24*time.Hour), open(t, b.Gossip, "api", 100, 24*time.Hour)}
		var total atomic.Int64
		var wg sync.WaitGroup
		for i := range 8 {
			wg.Go(func() {
				for range 40 {
					total.Add(int64(admitted(limiters[i%2], "a", 1)))
					limiters[i%2].Stats()
					time.Sleep(250 * time.Millisecond)
				}
				limiters[i%2].Close()
			})
		}
		wg.Wait()
		if total.Load() < 100 || total.Load() > 116 {
			t.Errorf("admitted %d, want 100 and at most two rounds more", total.Load())
		}
	})
}

func TestAllowDoesNotAllocate(t *testing.T) {
	clk := gossiptest.NewClock(time.Time{})
	l := open(t, gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: gossiptest.NewNetwork(clk, nil)}).Gossip, "api", 10, time.Second)
	gossiptest.Advance(t, clk, 0)
	if n := testing.AllocsPerRun(1000, func() { l.Allow("2001:db8:85a3:8d3:1319:8a2e:370:7348") }); n != 0 {
		t.Errorf("Allow() allocates %v times, want 0", n)
	}
}

func BenchmarkAllow(b *testing.B) {
	for name, limit := range map[string]int{"admitted": 1e9, "refused": 1} {
		b.Run(name, func(b *testing.B) {
			l, err := ratelimit.New(gossiptest.NewNode(b, nil).Gossip, "api", limit, time.Second)
			if err != nil {
				b.Fatal(err)
			}
			defer l.Close()
			b.ReportAllocs()
			for b.Loop() {
				l.Allow("192.0.2.1")
			}
		})
	}
}

func BenchmarkAllowWithTenantLimits(b *testing.B) {
	l, err := ratelimit.New(gossiptest.NewNode(b, nil).Gossip, "api", 1, time.Second)
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	for i := range 300 {
		if err := l.SetTenantLimit(fmt.Sprint("192.0.2.", i), 1e9, time.Second); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	for b.Loop() {
		l.Allow("192.0.2.1")
	}
}

// A client invents names, in order to exhaust the memory or to have its own empty bucket evicted.
func TestFloodOfNames(t *testing.T) {
	shortrun.Skip(t, "simulates many nodes or tenants")
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, 10, time.Minute, rarePings)
		c.offer(1, &load{tenant: "abuser", rate: 20, node: c.on(0)})
		before, bytes := heap.Live(), c.bytesSent()
		for i := range 350_000 {
			c.burst(fmt.Sprint("name-", i), 1, 0)
			if i%87_500 == 0 {
				s.RunFor(500 * time.Millisecond)
			}
		}
		stats := c.App(0).limiter.Stats()
		c.wantCount("Stats().Tenants", stats.Tenants, 1, 262_144)
		c.wantCount("Stats().Evicted", int(stats.Evicted), 350_000-262_144, 350_000)
		c.wantCount("growth of the heap", heap.Live()-before, 0, 100<<20)
		c.wantCount("bytes sent in two seconds", c.bytesSent()-bytes, 1, 2*700_000+512<<10) // the first report is immediate
		c.wantCount("admitted for the abuser", c.burst("abuser", 10, 0), 0, 0)
		c.wantCount("admitted for a new tenant", c.burst("customer", 1, 0), 1, 1)
		s.RunFor(15 * time.Second)
		frames := 2 * (c.bytesSent() - bytes) // the simulator retains each report as a write and as a frame
		c.wantCount("growth of the heap afterward", max(heap.Live()-before-frames, 0), 0, 2<<20)
	})
}

// The reports are written as report.go specifies them. The tenant ID is the start of the SHA-256 hash of "abc".
func TestReportFormat(t *testing.T) {
	const abc = "\xba\x78\x16\xbf\x8f\x01\xcf\xea"
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 1, 200, time.Hour, nil)
		g, l := c.App(0).Gossip, c.App(0).limiter
		c.burst("abc", 203, 0)
		s.RunFor(time.Second)
		if got, _ := g.GetInfo("ratelimit:api:1"); string(got) != "\x01\x01"+abc+"\xc8\x01\x03\xc8\x01" {
			s.Errorf("report = %x, want version 1, sequence 1, 200 admitted, 3 refused and 200 used", got)
		}
		c.wantCount("Stats().Malformed", int(l.Stats().Malformed), 0, 0)
	})
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, 10, time.Second, nil)
		send := func(value string) {
			if err := c.App(1).AddInfo("ratelimit:api:9", []byte(value), 0); err != nil {
				s.Fatal(err)
			}
			s.RunFor(50 * time.Millisecond)
		}
		const empties, huge = abc + "\x0a\x00\x0a", "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"
		malformed := []string{"", "\x01", "\x02\x01" + empties, "\x01\x01" + empties + "x", "\x01\x01" + empties + abc + "\x01\x01",
			"\x01\x01" + abc + "\xff" + huge + "\x00\x00", "\xef\xbb\xbf\x01\x01" + empties, `{"abc": 10}`}
		for _, value := range malformed {
			send(value)
		}
		if stats := c.App(0).limiter.Stats(); stats.Malformed != uint64(len(malformed)) || stats.Tenants != 0 {
			s.Errorf("Stats() = %+v, want %d malformed reports and no tenants", stats, len(malformed))
		}
		send("\x01\x01" + empties)
		c.wantCount("admitted after a valid report", c.burst("abc", 1, 0), 0, 0)
		send("\x01\x02" + abc + huge + huge + huge)
		s.RunFor(30 * time.Second)
		c.wantCount("admitted 30 seconds after an absurd report", c.burst("abc", 1, 0), 1, 1)
	})
}
