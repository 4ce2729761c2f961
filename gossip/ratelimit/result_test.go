package ratelimit_test

import (
	"math/big"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// An integerBucket is a token bucket without rounding errors. It counts in units of which a token has one for each nanosecond of
// the period, so that it gains limit units in a nanosecond.
type integerBucket struct {
	limit, period int64
	missing       *big.Int
}

func product(a, b int64) *big.Int { return new(big.Int).Mul(big.NewInt(a), big.NewInt(b)) }

// divideUp returns a/b, rounded up.
func divideUp(a *big.Int, b int64) int64 {
	n := new(big.Int).Add(a, big.NewInt(b-1))
	return n.Div(n, big.NewInt(b)).Int64()
}

func (b *integerBucket) wait(d time.Duration) {
	b.missing.Sub(b.missing, product(int64(d), b.limit))
	if b.missing.Sign() < 0 {
		b.missing.SetInt64(0)
	}
}

func (b *integerBucket) decide(n int64) ratelimit.Result {
	r := ratelimit.Result{Limit: int(b.limit)}
	lack := new(big.Int).Sub(b.missing, product(b.limit-n, b.period))
	switch {
	case n < 0 || n > b.limit:
		r.RetryAfter = ratelimit.InfDuration
	case lack.Sign() > 0:
		r.RetryAfter = time.Duration(divideUp(lack, b.limit))
	default:
		r.Allowed = true
		b.missing.Add(b.missing, product(n, b.period))
	}
	r.Remaining = int(b.limit - divideUp(b.missing, b.period))
	r.FullAfter = time.Duration(divideUp(b.missing, b.limit))
	return r
}

func TestDecideIsExactOnOneNode(t *testing.T) {
	for _, test := range []struct {
		limit  int64
		period time.Duration
	}{{1, time.Second}, {7, 3 * time.Second}, {100, time.Minute}, {999_983, 1500 * time.Millisecond}, {1e9, 7 * time.Second}} {
		simulate(t, func(s *gossiptest.Sim) {
			l := newCluster(s, 1, 5, time.Hour, nil).App(0).limiter
			must(s, l.SetTenantLimit("ann", int(test.limit), test.period))
			exact := integerBucket{limit: test.limit, period: int64(test.period), missing: new(big.Int)}
			var admitted, refused uint64
			for i := range sized(100, 1000, 20_000) {
				costs := []int64{-1, 0, 1, 1, test.limit, test.limit + 1, 1 + s.Rand().Int64N(test.limit)}
				n := costs[s.Rand().IntN(len(costs))]
				got, want := l.Decide("ann", int(n)), exact.decide(n)
				isClose := (got.RetryAfter-want.RetryAfter).Abs() <= 2 && (got.FullAfter-want.FullAfter).Abs() <= 2
				tolerance := int(test.limit / 1e9) // a float64 of that size is less precise than the limiter's epsilon
				isClose = isClose && max(got.Remaining-want.Remaining, want.Remaining-got.Remaining) <= tolerance
				if !isClose || got.Allowed != want.Allowed || got.Limit != want.Limit {
					s.Fatalf("%+v: step %d: Decide(%d) = %+v, want %+v", test, i, n, got, want)
				}
				if !got.Allowed {
					refused++
				} else if n > 0 {
					admitted++
				}

				pause := time.Duration(s.Rand().Int64N(int64(test.period / 8)))
				s.RunFor(pause)
				exact.wait(pause)
			}
			if stats := l.Stats(); stats.Admitted != admitted || stats.Refused != refused {
				s.Errorf("%+v: Stats = %+v, want %d admitted and %d refused", test, stats, admitted, refused)
			}
		})
	}
}

func TestDecideStoresNothingForARead(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 1, 5, time.Hour, nil)
		l := c.App(0).limiter
		for _, n := range []int{-1, 0, 6} {
			c.wantCount("Remaining", l.Decide("ann", n).Remaining, 5, 5)
		}
		c.wantCount("tenants", l.Stats().Tenants, 0, 0)
	})
}

// Paced requests count down exactly, whichever nodes they use.
func TestDecideCountsDownAcrossNodes(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 3, 10, time.Hour, nil)
		for i := range 10 {
			c.wantCount("Remaining", c.App(i%3).limiter.Decide("ann", 1).Remaining, 9-i, 9-i)
			s.RunFor(time.Second)
		}
	})
}
