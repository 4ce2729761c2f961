package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/grapevine-go/grapevine/internal/nodeview"
)

// The metrics of rate limiters. None has a label for the tenant, because clients may be able to choose their names.
var (
	limiterRequests = describe("ratelimit_requests_total",
		"Calls to Allow and AllowN on this node, by result: admitted or refused.", "limiter", "result")
	limiterTenants = describe("ratelimit_tenants",
		"Tenants whose buckets the limiter holds on this node.", "limiter")
	limiterTenantLimits = describe("ratelimit_tenant_limits",
		"Tenants that have their own limits on this node.", "limiter")
	limiterEvicted = describe("ratelimit_evicted_total",
		"Buckets dropped early because there were too many tenants.", "limiter")
	limiterOmitted = describe("ratelimit_omitted_total",
		"Times that a tenant was left out of a report because the report was too large.", "limiter")
	limiterInterval = describe("ratelimit_report_interval_seconds",
		"Time between two reports of this node. It grows with the traffic, and above 1 bursts exceed their limits by more.", "limiter")
	limiterMalformed = describe("ratelimit_malformed_total",
		"Reports and copies of buckets from other nodes that were damaged or in an unknown format.", "limiter")
	limiterFailing = describe("ratelimit_reports_failing",
		"1 if the limiter cannot write its reports, and so admits only this node's equal share of each limit, else 0.", "limiter")
)

func collectLimiters(ch chan<- prometheus.Metric, limiters []nodeview.Limiter) {
	for _, l := range limiters {
		ch <- count(limiterRequests, l.Admitted, l.Name, "admitted")
		ch <- count(limiterRequests, l.Refused, l.Name, "refused")
		ch <- gauge(limiterTenants, float64(l.Tenants), l.Name)
		ch <- gauge(limiterTenantLimits, float64(l.TenantLimits), l.Name)
		ch <- count(limiterEvicted, l.Evicted, l.Name)
		ch <- count(limiterOmitted, l.Omitted, l.Name)
		ch <- gauge(limiterInterval, l.Interval.Seconds(), l.Name)
		ch <- count(limiterMalformed, l.Malformed, l.Name)
		ch <- gauge(limiterFailing, truth(l.Err != nil), l.Name)
	}
}
