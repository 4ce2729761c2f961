package threadtest_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
)

// century is a period so long that no bucket of these tests gains a whole token.
const century = 100 * 365 * 24 * time.Hour

func TestLimiterOnOneNodeIsExact(t *testing.T) {
	inBubble(t, func(r *race) {
		const tenants, callers = 3, 4
		each := scaled(1500)
		limit := int(each * callers / tenants / 2)
		limiter := must(ratelimit.New(r.nodes(1, grapevine.Config{})[0].Gossip, "api", limit, century))
		var remaining [tenants][]atomic.Int64
		for i := range remaining {
			remaining[i] = make([]atomic.Int64, limit)
		}
		for range callers {
			r.loop(each, func(i int64) {
				if result := limiter.Decide(fmt.Sprint(i%tenants), 1); result.Allowed {
					remaining[i%tenants][result.Remaining].Add(1)
				}
				if i%100 == 0 {
					time.Sleep(100 * time.Millisecond) // lets the limiter write a report beside the next requests
				}
			})
		}
		r.run()
		for _, counts := range remaining {
			for i := range counts {
				r.want(counts[i].Load() == 1, "%d admitted requests left %d tokens, want 1", counts[i].Load(), i)
			}
		}
		stats := limiter.Stats()
		half := uint64(each * callers / 2)
		r.want(stats.Admitted == half && stats.Refused == half, "Stats = %+v, want %d admitted and refused", stats, half)
	})
}

func TestUseSurvivesChangesOfLimit(t *testing.T) {
	inBubble(t, func(r *race) {
		const callers, limit = 3, 1_000_000
		each := scaled(2000)
		limiter := must(ratelimit.New(r.nodes(1, grapevine.Config{})[0].Gossip, "api", limit, century))
		for range callers {
			r.loop(each, func(i int64) { r.want(limiter.Allow(fmt.Sprint(i%2)), "a request within every limit was refused") })
		}
		r.loop(each/4, func(i int64) { r.ok(limiter.SetLimit(limit*int(1+i%2), century)) })
		r.loop(each/4, func(i int64) {
			own := limit * 3 * int(i%2)
			r.ok(limiter.SetTenantLimit("0", own, century))
			got := limiter.Decide("0", 0).Limit
			r.want(got == own || own == 0 && got < 3*limit, "the tenant's limit is %d after it was set to %d", got, own)
		})
		r.run()
		for _, tenant := range []string{"0", "1"} {
			result := limiter.Decide(tenant, 0)
			used := int64(result.Limit - result.Remaining)
			r.want(used == callers*each/2, "the tenant has used %d tokens, want %d", used, callers*each/2)
		}
	})
}

func TestEachRequestIsChargedOnceEverywhere(t *testing.T) {
	inBubble(t, func(r *race) {
		const limit = 1_000_000
		nodes := r.nodes(2, grapevine.Config{})
		open := func(n *grapevine.Node) *ratelimit.Limiter {
			return must(ratelimit.New(n.Gossip, "api", limit, century))
		}
		limiters := []*ratelimit.Limiter{open(nodes[0]), open(nodes[1])}
		var admitted int64
		for range scaled(3) {
			time.Sleep(5 * time.Second)
			for w := range 4 {
				r.loop(200, func(i int64) {
					r.want(limiters[w%2].Allow("tenant"), "a request within the limit was refused")
					if i%7 == 0 && i < 190 {
						time.Sleep(50 * time.Millisecond) // reports are due at the same instants
					}
				})
			}
			r.run()
			admitted += 4 * 200
			together(limiters[0].Close, limiters[0].Close)
			limiters[0] = open(nodes[0])
			time.Sleep(5 * time.Second)
			for i, limiter := range limiters {
				used := int64(limit - limiter.Decide("tenant", 0).Remaining)
				r.want(used == admitted, "limiter %d has charged %d of %d requests", i, used, admitted)
			}
		}
	})
}
