package metrics_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/metrics"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

func TestLimiters(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: net}).Gossip
		c := metrics.New(g, nil) // before the limiters exist
		open := func(name string) *ratelimit.Limiter {
			l, err := ratelimit.New(g, name, 2, time.Hour)
			nodetest.Must(t, err)
			t.Cleanup(l.Close)
			return l
		}
		api, login := open("api"), open("login")
		nodetest.Must(t, api.SetTenantLimit("acme", 4, time.Hour))
		for range 5 {
			api.Allow("acme")
			api.Allow("other")
		}
		for i := range 262_144 + 3 {
			login.Allow(fmt.Sprint(i))
		}
		time.Sleep(time.Millisecond)
		expect(t, c, map[string]float64{
			`grapevine_ratelimit_requests_total{limiter="api",result="admitted"}`: 6,
			`grapevine_ratelimit_requests_total{limiter="api",result="refused"}`:  4,
			`grapevine_ratelimit_tenants{limiter="api"}`:                          2,
			`grapevine_ratelimit_tenant_limits{limiter="api"}`:                    1,
			`grapevine_ratelimit_reports_failing{limiter="api"}`:                  0,
			`grapevine_ratelimit_report_interval_seconds{limiter="api"}`:          0.25,
			`grapevine_ratelimit_malformed_total{limiter="api"}`:                  0,
			`grapevine_ratelimit_evicted_total{limiter="login"}`:                  3,
			`grapevine_ratelimit_omitted_total{limiter="login"}`:                  float64(login.Stats().Omitted),
		})

		login.Close()
		nodetest.Must(t, g.Shutdown(t.Context()))
		api.Allow("acme")
		time.Sleep(3 * time.Second)
		expect(t, c, map[string]float64{
			`grapevine_ratelimit_tenants{limiter="login"}`:       -1,
			`grapevine_ratelimit_reports_failing{limiter="api"}`: 1,
		})
	})
}
