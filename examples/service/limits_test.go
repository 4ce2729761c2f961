package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sort"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A limitsBucket is an exact token bucket with a period of a minute.
type limitsBucket struct {
	limit, used float64
	at          time.Duration
}

func (b *limitsBucket) left(now time.Duration) float64 {
	b.used, b.at = max(b.used-b.limit*(now-b.at).Minutes(), 0), now
	return b.limit - b.used
}

func (b *limitsBucket) take(now time.Duration) bool {
	ok := b.left(now) >= 1
	if ok {
		b.used++
	}
	return ok
}

// A limitsApp is one run of a node with the recipe.
type limitsApp struct {
	*grapevine.Node
	limiter *ratelimit.Limiter
	steady  limitsBucket // is charged with what this run has admitted for the tenant "steady"
}

// limit finds the tenant's limit, as the highest cost that can ever be admitted.
func (a *limitsApp) limit(tenant string) int {
	return sort.Search(1e9, func(n int) bool { return a.limiter.Delay(tenant, n+1) == ratelimit.InfDuration })
}

// left finds the requests that the tenant has left.
func (a *limitsApp) left(tenant string) int {
	return sort.Search(1e9, func(n int) bool { return a.limiter.Delay(tenant, n+1) > 0 })
}

// TestLimitsRecipe changes limits and sends requests under faults, and then compares the nodes with exact buckets.
func TestLimitsRecipe(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates a large workload")
	}
	const hosts, defaultLimit, steadyLimit = 3, 100, 20
	tenants := []string{"a", "b:eu", "c"}
	gossiptest.RunSeeds(t, recipeSeeds(), func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, hosts, func(h *gossiptest.Host) *limitsApp {
			a := &limitsApp{steady: limitsBucket{limit: steadyLimit}}
			var err error
			a.Node, err = grapevine.Start(context.Background(), grapevine.Config{Cluster: "limits", Host: h,
				Dir: "data", Persist: []string{"limit:"}, // so that the limits survive a crash of all hosts
				Setup: func(node *grapevine.Node) (err error) {
					a.limiter, err = limitTenants(node)
					return err
				}})
			if err != nil {
				s.Fatal(err)
			}
			return a
		})
		s.RunFor(3 * time.Second)
		if err := tenantLimits.For("steady").Put(s.Context(), c.App(0), steadyLimit, nil); err != nil {
			s.Fatal(err)
		}
		s.RunFor(2 * time.Second)

		s.Chaos(fault.Chaos{Profile: fault.Realistic, From: s.Now()})
		for i := range 20 {
			host, tenant, limit := s.Rand().IntN(hosts), tenants[s.Rand().IntN(len(tenants))], []uint32{0, 0, 6, 30, 600}[s.Rand().IntN(5)]
			s.At(s.Now()+time.Duration(i)*time.Second+time.Millisecond, func() {
				_, _ = c.Ask(host, func(a *limitsApp) (any, error) { // may fail, or be lost in a crash
					if limit == 0 {
						return nil, tenantLimits.For(tenant).Remove(s.Context(), a, nil)
					}
					return nil, tenantLimits.For(tenant).Put(s.Context(), a, limit, nil)
				})
			})
		}
		for range 200 {
			if i := s.Rand().IntN(hosts); c.Up(i) {
				a := c.App(i)
				for _, tenant := range tenants {
					a.limiter.Allow(tenant)
				}
				// Even a node that is cut off admits no more than the whole limit, once it knows the limit.
				if a.limit("steady") == steadyLimit && a.limiter.Allow("steady") {
					if a.steady.left(s.Now()) < 0.5 {
						s.Fatalf("host %d alone has admitted more than the limit", i)
					}
					a.steady.used++
				}
			}
			s.RunFor(100 * time.Millisecond)
		}

		s.Quiet()
		for i := range hosts { // the hosts converge only when all are in contact again
			s.Eventually(time.Minute, "a write", func() error { return c.App(i).Put(s.Context(), fmt.Sprint("probe:", i), nil, nil) })
		}
		stored := func(a *limitsApp) map[string]int {
			limits := make(map[string]int)
			for tenant, info := range tenantLimits.ReadFamily(a) {
				limits[tenant] = int(info.Value)
			}
			return limits
		}
		c.Converged(time.Minute, func(a *limitsApp) []any { return []any{stored(a), len(maps.Collect(a.Infos("probe:")))} })
		s.RunFor(5 * time.Second)
		exact := make(map[string]*limitsBucket)
		for _, tenant := range tenants {
			limit := cmp.Or(stored(c.App(0))[tenant], defaultLimit)
			exact[tenant] = &limitsBucket{limit: float64(limit)}
			for i := range hosts {
				if got := c.App(i).limit(tenant); got != limit {
					s.Fatalf("host %d has a limit of %d for %s, want %d", i, got, tenant, limit)
				}
			}
		}
		for i := range hosts { // what one survivor has admitted counts on all hosts
			for j := range hosts {
				if got, most := c.App(i).left("steady"), c.App(j).steady.left(s.Now())+2; float64(got) > most {
					s.Errorf("host %d has %d requests left, want at most %.1f after those of host %d", i, got, most, j)
				}
			}
		}

		s.RunFor(250 * time.Second) // repays the largest debt that late reports can cause, and refills the buckets
		ahead := make(map[string]int)
		for range 200 {
			a := c.App(s.Rand().IntN(hosts))
			for _, tenant := range tenants {
				if a.limiter.Allow(tenant) {
					ahead[tenant]++
				}
				if exact[tenant].take(s.Now()) {
					ahead[tenant]--
				}
				if n := ahead[tenant]; n < -hosts || n > hosts {
					s.Fatalf("%s has got %+d requests compared with an exact bucket of %v", tenant, n, exact[tenant].limit)
				}
			}
			s.RunFor(100 * time.Millisecond)
		}
	})
}
