package clocktest_test

import (
	"context"
	"errors"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
)

// waitingOperations returns the operations that wait until a manual clock has advanced.
func waitingOperations() []operation {
	const ( // the rows of the list in docs/testing.md
		startup   = "`WaitReady` and `WaitMissing` in a new cluster"
		links     = "the links that `Replicas: 2` requires of a new node"
		writeRate = "a write beyond `Limits.WriteRate`"
		reports   = "the reports of counters and rate limiters"
		takeover  = "the takeover or end of a key that several nodes have announced"
	)
	return []operation{
		{name: "WaitReady", listed: startup, drive: needs(5 * time.Second), prepare: func(e *cluster) action { return e.c.WaitReady }},
		{name: "WaitMissing", listed: startup, drive: needs(5 * time.Second), prepare: direct(func(ctx context.Context, e *cluster) error {
			return errOf(e.c.WaitMissing(ctx))
		})},
		{name: "Counter", listed: reports, drive: needs(time.Second), prepare: func(e *cluster) action {
			a, b := must(counter.New(e.a.Gossip, "n")), must(counter.New(e.b.Gossip, "n"))
			a.Add(1)
			e.advance(0)
			a.Add(1)
			e.settle()
			return func(ctx context.Context) error { return poll(ctx, func() bool { return b.Value() == 2 }) }
		}},
		{name: "Limiter", listed: reports, drive: needs(time.Second), prepare: func(e *cluster) action {
			a, b := must(ratelimit.New(e.a.Gossip, "l", 10, 24*time.Hour)), must(ratelimit.New(e.b.Gossip, "l", 10, 24*time.Hour))
			for range 10 {
				a.Allow("x")
			}
			e.settle()
			return func(ctx context.Context) error { return poll(ctx, func() bool { return b.Delay("x", 10) > 0 }) }
		}},
		{name: "WithdrawSharedKey", listed: takeover, drive: needs(2 * time.Second), prepare: func(e *cluster) action {
			e.advance(time.Second)
			must(e.b.Announce(e.t.Context(), "k", []byte("old")))
			e.advance(time.Second)
			withdraw := must(e.a.Announce(e.t.Context(), "k", []byte("new")))
			e.advance(time.Second)
			withdraw()
			return func(ctx context.Context) error {
				return errOf(e.c.WaitFor(ctx, "k", func(i gossip.Info) bool { return string(i.Value) == "old" }))
			}
		}},
		{name: "WriteRate", listed: writeRate, drive: needs(time.Second), prepare: func(e *cluster) action {
			n := must(e.startFourth(e.t.Context(), grapevine.Config{Configure: func(c *gossip.Config) { c.Limits.WriteRate = 10 }}))
			for n.AddInfo("k", nil, 0) == nil {
			}
			return func(ctx context.Context) error { return n.Put(ctx, "k", nil, nil) }
		}},
		{name: "TwoReplicas", listed: links, drive: scripted, prepare: direct(func(ctx context.Context, e *cluster) error {
			putAll := func() (err error) {
				for _, n := range e.nodes() {
					err = errors.Join(err, n.Put(ctx, "k", nil, &gossip.WriteOptions{Replicas: 2}))
				}
				return err
			}
			if e.clock != inBubble && putAll() == nil {
				return errors.New("an end without Advance")
			}
			e.advance(time.Second)
			return putAll()
		})},
		{
			// The handover would take two seconds, but may use only half of the time.
			name: "HurriedLeaveWithSharedKey", drive: during(time.Second), timeout: time.Second, only: hasOwnDeadline,
			prepare: func(e *cluster) action {
				e.moveUser()
				return func(ctx context.Context) error { return errOf(e.a.Leave(ctx)) }
			},
		},
	}
}
