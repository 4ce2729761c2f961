package clocktest_test

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// blockedOperations returns the operations that cannot succeed, and must end with their context.
func blockedOperations() []operation {
	all := []operation{
		{name: "WaitFor", sample: []cell{{in2040, mockDeadline}}, prepare: direct(func(ctx context.Context, e *cluster) error {
			return errOf(typedKey().WaitFor(ctx, e.a.Gossip, nil))
		})},
		{name: "Subscribe", prepare: direct(func(ctx context.Context, e *cluster) error {
			return first(ctx, must(e.b.Subscribe(ctx, "t", nil)))
		})},
		{name: "Replicas", prepare: func(e *cluster) action {
			e.isolateA()
			return func(ctx context.Context) error { return e.a.Put(ctx, "k", nil, &gossip.WriteOptions{Replicas: 1}) }
		}},
		{name: "Repair", prepare: func(e *cluster) action {
			repair := e.repair()
			e.isolateA()
			return repair
		}},
		{name: "WaitRevision", prepare: func(e *cluster) action {
			e.isolateA()
			check(e.a.Put(e.t.Context(), "k", nil, nil))
			revision := must(e.a.Revision(e.t.Context(), "k"))
			return func(ctx context.Context) error { return e.b.WaitRevision(ctx, "k", revision) }
		}},
		{name: "Sync", prepare: func(e *cluster) action {
			must(e.a.RegisterCallback("^k$", func(string, []byte) { <-e.t.Context().Done() }))
			check(e.a.Put(e.t.Context(), "k", nil, nil))
			return e.a.Sync
		}},
		{name: "Join", prepare: func(e *cluster) action {
			mute := e.network.Listen("mute")
			e.t.Cleanup(func() { mute.Close() })
			return func(ctx context.Context) error { return errOf(e.a.Gossip.Join(ctx, mute.Addr())) }
		}},
		{name: "Leave", prepare: func(e *cluster) action {
			e.isolateA()
			return func(ctx context.Context) error { return errOf(e.a.Leave(ctx)) }
		}},
		{name: "Shutdown", prepare: func(e *cluster) action {
			e.isolateA()
			return e.a.Shutdown
		}},
		{name: "Call", sample: []cell{{in1970, mockDeadline}, {today, mockDeadline}}, prepare: func(e *cluster) action {
			e.handle(hang)
			return e.call(e.b)
		}},
		{name: "Query", prepare: func(e *cluster) action {
			e.handle(hang)
			return e.query
		}},
	}
	for i := range all {
		o := &all[i]
		o.name = "Blocked" + o.name
		o.drive = endContext
		o.timeout = 20 * time.Millisecond
		o.want = endsWithCtx
	}
	return all
}
