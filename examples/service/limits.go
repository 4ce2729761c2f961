package main

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
)

// tenantLimits holds the requests per minute of the tenants that have their own limits. On any node, change one with
// tenantLimits.For(tenant).Put, and restore the default with tenantLimits.For(tenant).Remove.
var tenantLimits = gossip.NewKey("limit", gossip.JSON[uint32](), nil)

// limitTenants returns a limiter that follows tenantLimits, and admits 100 requests a minute for all other tenants.
func limitTenants(node *grapevine.Node) (*ratelimit.Limiter, error) {
	limiter, err := ratelimit.New(node.Gossip, "api", 100, time.Minute)
	if err != nil {
		return nil, err
	}
	changes, err := tenantLimits.FollowFamily(context.Background(), node, nil)
	if err != nil {
		return nil, err
	}
	go func() { // ends when the node stops
		for e := range changes { // a removed or malformed value is 0, which means the default
			_ = limiter.SetTenantLimit(e.Suffix, int(min(e.Value, 1e9)), time.Minute) // fails only beyond a million limits
		}
	}()
	return limiter, nil
}
