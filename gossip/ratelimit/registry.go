package ratelimit

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/nodeview"
)

const (
	// maxTransfers is the number of snapshots that a node sends concurrently, which bounds their memory.
	maxTransfers = 16

	// retention is how long the buckets of a closed limiter wait for a successor.
	retention = time.Minute
)

// A registry holds the limiters of one node, so that new limiters on any node can find their buckets.
type registry struct {
	serving sync.Once

	mu       sync.Mutex          // guards limiters
	limiters map[string]*Limiter // the latest of each name
}

func registryOf(g *gossip.Gossip) *registry {
	return hook.Attach(hook.Of(g), func(c *hook.Callbacks) *registry {
		r := &registry{limiters: make(map[string]*Limiter)}
		c.BeginShutdown = r.beginShutdown
		c.Flush = r.flush
		c.Prepare = r.hasCopied
		return r
	})
}

// add registers l, and returns the limiter that it replaces, or nil.
func (r *registry) add(l *Limiter) (previous *Limiter) {
	r.mu.Lock()
	previous, r.limiters[l.name] = r.limiters[l.name], l
	r.mu.Unlock()
	r.serving.Do(func() {
		// Handle fails only if the application has taken the name. Other members then count its responses as malformed.
		_ = calls.For(l.g).Handle(hook.BucketsMethod, r.serve, &calls.Options{MaxConcurrent: maxTransfers, MaxSize: maxSnapshotSize})
	})
	return previous
}

// retire removes the closed limiter l, after the retention time if it has any buckets.
func (r *registry) retire(l *Limiter) {
	remove := func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.limiters[l.name] == l {
			delete(r.limiters, l.name)
		}
	}
	if l.Stats().Tenants == 0 {
		remove()
	} else {
		l.g.Clock().AfterFunc(retention, remove)
	}
}

// serve handles hook.BucketsMethod. It returns the snapshot of the named limiter, or nothing if there is no such limiter
// or the request is for an unknown version.
func (r *registry) serve(_ context.Context, from calls.Caller, request []byte) ([]byte, error) {
	name, ok := parseSnapshotRequest(request)
	if !ok {
		return nil, nil
	}
	r.mu.Lock()
	l := r.limiters[name]
	r.mu.Unlock()
	if l == nil {
		return nil, nil
	}
	return l.snapshot(from.NodeID).encode(), nil
}

// sorted returns the limiters by name, an order that keeps simulations reproducible.
func (r *registry) sorted() []*Limiter {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.SortedFunc(maps.Values(r.limiters), func(a, b *Limiter) int { return strings.Compare(a.name, b.name) })
}

// hasCopied reports whether no limiter keeps the node from being ready.
func (r *registry) hasCopied() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.limiters {
		if l.awaitingCopy.Err() == nil {
			return false
		}
	}
	return true
}

// beginShutdown keeps the copies of all limiters from delaying a shutdown with the given deadline for long.
func (r *registry) beginShutdown(deadline hook.Deadline) {
	for _, l := range r.sorted() {
		l.beginShutdown(graceWithin(deadline))
	}
}

// flush reports the last requests of all limiters.
func (r *registry) flush() {
	for _, l := range r.sorted() {
		l.beginShutdown(maxGrace) // Leave has no earlier step
		l.flush()
	}
}

var _ nodeview.LimiterSource = (*registry)(nil)

// OpenLimiters implements [nodeview.LimiterSource].
func (r *registry) OpenLimiters() (open []nodeview.Limiter) {
	for _, l := range r.sorted() {
		s := l.Stats()
		l.mu.Lock()
		tenantLimits, interval := len(l.table.quotas), l.rules.interval
		l.mu.Unlock()
		if l.ctx.Err() == nil { // checked last, so that the error of a closed limiter is never reported
			open = append(open, nodeview.Limiter{Name: l.name, Admitted: s.Admitted, Refused: s.Refused, Evicted: s.Evicted,
				Omitted: s.Omitted, Malformed: s.Malformed, Tenants: s.Tenants, TenantLimits: tenantLimits, Interval: interval, Err: s.Err})
		}
	}
	return open
}
