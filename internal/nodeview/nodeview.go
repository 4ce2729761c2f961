// Package nodeview finds the member list that a grapevine.Node keeps, and its rate limiters, given only its
// *gossip.Gossip. The status page and the metrics use them, so that a program need not run a second list or register
// each limiter. It also shows the metrics and gossipd the stages of a node's start.
//
// Package gossip/metrics is a separate module that imports this package. A change to [Of], [Limiters] or [Limiter]
// therefore forces its users to upgrade both modules together, which the changelog must say.
package nodeview

import (
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// Set records v as the running View of g. Only the first call for each node has an effect.
func Set(g *gossip.Gossip, v *members.View) {
	hook.Attach(hook.Of(g), func(*hook.Callbacks) *members.View { return v })
}

// Of returns the View that was passed to Set, or nil if g is nil or does not belong to a grapevine.Node.
func Of(g *gossip.Gossip) *members.View {
	if g == nil {
		return nil
	}
	v, _ := hook.Attached[*members.View](hook.Of(g))
	return v
}

// A Limiter describes a rate limiter. Most fields are those of ratelimit.Stats.
type Limiter struct {
	Name                        string
	Admitted, Refused           uint64
	Evicted, Omitted, Malformed uint64
	Tenants                     int
	TenantLimits                int           // the number of tenants that have their own limits
	Interval                    time.Duration // the current time between two reports
	Err                         error
}

// A LimiterSource is the extension that package ratelimit attaches to a node.
type LimiterSource interface {
	// OpenLimiters describes the limiters that have not been closed, sorted by name.
	OpenLimiters() []Limiter
}

// Limiters describes the open rate limiters of g, sorted by name. It does not wait for the node.
func Limiters(g *gossip.Gossip) []Limiter {
	if source, ok := hook.Attached[LimiterSource](hook.Of(g)); ok {
		return source.OpenLimiters()
	}
	return nil
}
