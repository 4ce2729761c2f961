package ratelimit_test

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// The guide translates rate.NewLimiter(r, b). The oracle is the token bucket that package rate documents: it has the
// size b, starts full, and is refilled at r tokens a second. Only the first burst may differ, by what the guide adds to b.
func TestTranslationOfNewLimiter(t *testing.T) {
	for _, tc := range []struct {
		r float64
		b int
	}{{1, 5}, {10, 1}, {100, 10}, {2.5, 1}, {0.1, 1}, {5, 5}, {1e-12, 2}, {0, 3}} {
		synctest.Test(t, func(t *testing.T) {
			limit, period := max(tc.b, int(math.Ceil(tc.r))), time.Duration(math.MaxInt64)
			if nanos := float64(limit) / tc.r * float64(time.Second); nanos < math.MaxInt64 {
				period = time.Duration(nanos)
			}
			l := open(t, gossiptest.NewNode(t, nil).Gossip, "api", limit, period)
			var exact exactBucket
			got, want := 0, 0
			for now := time.Duration(0); now < 12*time.Second; now += step {
				for got += admitted(l, "a", limit); exact.take(1, float64(tc.b)+1e-9, tc.r, now); {
					want++
				}
				if excess := got - want; excess < 0 || excess > limit-tc.b {
					t.Fatalf("NewLimiter(%v, %d): admitted %d after %v, want %d to %d", tc.r, tc.b, got, now, want, want+limit-tc.b)
				}
				time.Sleep(step)
			}
		})
	}
}
