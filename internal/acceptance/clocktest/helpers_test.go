package clocktest_test

import (
	"context"
	"iter"
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/internal/contexts"
)

// direct turns a function into the preparation of an operation that needs none.
func direct(f func(context.Context, *cluster) error) func(*cluster) action {
	return func(e *cluster) action {
		return func(ctx context.Context) error { return f(ctx, e) }
	}
}

func typedKey() gossip.Key[int] {
	return gossip.NewKey("typed", gossip.JSON[int](), &gossip.KeyOptions{TTL: 3 * time.Second})
}

func method() calls.Method[int, int] {
	return calls.NewMethod("m", gossip.JSON[int](), gossip.JSON[int](), nil)
}

func rosterOf(n *grapevine.Node) *presence.Roster[int] {
	return must(presence.New(n.Gossip, "r", gossip.JSON[int](), nil))
}

func (e *cluster) nodes() []*grapevine.Node { return []*grapevine.Node{e.a, e.b, e.c} }

// handle makes f the handler of the method on all nodes.
func (e *cluster) handle(f action) {
	for _, n := range e.nodes() {
		check(method().Handle(n, func(ctx context.Context, _ calls.Caller, _ int) (int, error) { return 0, f(ctx) }))
	}
}

func answer(ctx context.Context) error { return ctx.Err() }

func hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// call returns a call from node a.
func (e *cluster) call(to *grapevine.Node) action {
	return func(ctx context.Context) error { return errOf(method().Call(ctx, e.a, to.GetNodeID(), 1)) }
}

func (e *cluster) query(ctx context.Context) error { return method().Query(ctx, e.a, 1, nil).Wait() }

// repair gives a key a timestamp in the future, and returns its repair.
func (e *cluster) repair() action {
	e.advance(time.Second)
	check(e.a.Put(e.t.Context(), "k", nil, &gossip.WriteOptions{Version: e.now().Add(24 * time.Hour)}))
	return func(ctx context.Context) error {
		return e.a.Put(ctx, "k", nil, &gossip.WriteOptions{Version: e.now(), Repair: true})
	}
}

// moveUser announces a key on node b and then on node a, and withdraws it on b. Nobody will take it over from a.
func (e *cluster) moveUser() {
	withdraw := must(e.b.Announce(e.t.Context(), "user", nil))
	e.advance(0)
	must(e.a.Announce(e.t.Context(), "user", nil))
	e.advance(0)
	withdraw()
}

// startFourth starts a node as a program does, without the help of package gossiptest.
func (e *cluster) startFourth(ctx context.Context, cfg grapevine.Config) (*grapevine.Node, error) {
	cfg.Cluster = "c"
	cfg.Clock = e.network.Clock()
	cfg.Transport = e.network.Listen("d")
	cfg.Logger = slog.New(slog.DiscardHandler)
	n, err := grapevine.Start(ctx, cfg)
	if err == nil {
		e.t.Cleanup(func() { n.Close() })
	}
	return n, err
}

// poll waits for a condition that no method waits for.
func poll(ctx context.Context, isTrue func() bool) error {
	for !isTrue() {
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// first waits for the first value of seq, which ends with ctx.
func first[T any](ctx context.Context, seq iter.Seq[T]) error {
	for range seq {
		return nil
	}
	return endedEarly(ctx)
}

// endedEarly returns the error for an iterator that has ended without the awaited value.
func endedEarly(ctx context.Context) error {
	if err := contexts.Err(ctx); err != nil {
		return err
	}
	return gossip.ErrStopped
}

func has(n *grapevine.Node, key string) bool { return errOf(n.GetInfo(key)) == nil }

func countAlive(n *grapevine.Node) (count int) {
	for _, m := range n.Members() {
		if m.State == members.StateAlive {
			count++
		}
	}
	return count
}
