package calls_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// statsOf returns the counters of one method, which are zero if it is not counted separately.
func statsOf(e *calls.Endpoint, method string) calls.MethodStats {
	for _, m := range e.MethodStats() {
		if m.Method == method {
			return m
		}
	}
	return calls.MethodStats{}
}

// results formats the nonzero counters of c by result, as in "map[ok:2 timeout:1]".
func results(c calls.Counts) string {
	all := map[string]uint64{"ok": c.Succeeded, "interrupted": c.Interrupted}
	maps.Copy(all, c.Failed)
	maps.DeleteFunc(all, func(_ string, n uint64) bool { return n == 0 })
	return fmt.Sprint(all)
}

func TestMethodStatsNameTheCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := pair(t)
		caller, callee := calls.For(a.Gossip), calls.For(b.Gossip)
		returns := func(response []byte, err error) calls.Handler {
			return func(context.Context, calls.Caller, []byte) ([]byte, error) { return response, err }
		}
		hang := func(ctx context.Context, _ calls.Caller, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		for _, tt := range []struct {
			method        string
			handler       calls.Handler
			to            gossip.NodeID // 0 means the callee
			cancel        error         // if not nil, the caller cancels with this cause before its deadline
			made, handled string
		}{
			{method: "ok", handler: mirror, made: "ok:1", handled: "ok:1"},
			{method: "error", handler: returns(nil, errors.New("no")), made: "handler_error:1", handled: "handler_error:1"},
			{method: "own cancellation", handler: returns(nil, context.Canceled), made: "handler_error:1", handled: "handler_error:1"},
			{method: "large", handler: returns(make([]byte, calls.MaxPayload+1), nil), made: "too_large:1", handled: "too_large:1"},
			{method: "panic", handler: func(context.Context, calls.Caller, []byte) ([]byte, error) { panic("bug") },
				made: "panic:1", handled: "panic:1"},
			{method: "slow", handler: hang, made: "timeout:1", handled: "timeout:1"},
			{method: "canceled", handler: hang, cancel: context.Canceled, made: "interrupted:1", handled: "interrupted:1"},
			{method: "canceled by errgroup", handler: hang, cancel: calls.ErrUnreachable, made: "interrupted:1", handled: "interrupted:1"},
			{method: "missing", made: "no_handler:1", handled: "no_handler:1"},
			{method: "wrong ID", to: 99, made: "unknown_member:1"},
		} {
			if tt.handler != nil {
				must(t, callee.Handle(tt.method, tt.handler, nil))
			}
			if tt.to == 0 {
				tt.to = b.GetNodeID()
			}
			ctx, cancel := context.WithCancelCause(t.Context())
			if tt.cancel != nil {
				time.AfterFunc(100*time.Millisecond, func() { cancel(tt.cancel) })
			}
			limited, stop := context.WithTimeout(ctx, time.Second)
			_, _ = caller.Call(limited, tt.to, tt.method, nil)
			nodetest.Pass(100 * time.Millisecond)
			stop()
			cancel(nil)
			made, handled := results(statsOf(caller, tt.method).Made), results(statsOf(callee, tt.method).Handled)
			if made != "map["+tt.made+"]" || handled != "map["+tt.handled+"]" {
				t.Errorf("%s: made %s and handled %s, want %q and %q", tt.method, made, handled, tt.made, tt.handled)
			}
		}
		// One second is above the bound of bucket 11, 512 ms, and within that of bucket 12.
		if c := statsOf(caller, "slow").Made; c.Durations != [gossip.DelayBuckets]uint64{12: 1} || c.DurationSum != time.Second ||
			!errors.Is(c.LastFailure, context.DeadlineExceeded) || c.LastFailure.NodeID != b.GetNodeID() {
			t.Errorf("the call that timed out after 1 s is counted as %+v", c)
		}

		b.Crash()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, _ = caller.Call(ctx, b.GetNodeID(), "crashed", nil)
		if got := results(statsOf(caller, "crashed").Made); got != "map[unreachable:1]" {
			t.Errorf("a call to a crashed member is counted as %s, want unreachable", got)
		}
	})
}

// TestMethodStatsIncludeCodecErrors checks the failures that a Method finds before or after the call itself.
func TestMethodStatsIncludeCodecErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		node, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "test", Transport: network.Listen("a"),
			Configure: nodetest.Seeder(t, nil)})
		must(t, err)
		defer node.Close()
		e := calls.For(node.Gossip)
		for name, c := range map[string]calls.Querier{"node": node, "endpoint": e} {
			must(t, e.Handle(name, mirror, nil))
			m := calls.NewMethod(name, gossip.JSON[any](), gossip.JSON[int](), nil)
			for _, request := range []any{1, "not a number", math.NaN(), strings.Repeat("x", calls.MaxPayload)} {
				_, _ = m.Call(t.Context(), c, node.GetNodeID(), request)
				_ = m.Query(t.Context(), c, request, nil).Wait()
			}
			const want = "map[bad_request:2 bad_response:2 ok:2 too_large:2]"
			if got := statsOf(e, name).Made; results(got) != want || got.Recent != 8 {
				t.Errorf("%s: made %s, %d of them recently; want %s and 8", name, results(got), got.Recent, want)
			}
		}

		// A counter must not fall, even if it is read between the arrival of a response and its decoding.
		var before uint64
		reading := gossip.JSON[int]()
		reading.Decode = func([]byte) (int, error) {
			before = statsOf(e, "node").Made.Succeeded
			return 0, errors.New("no")
		}
		m := calls.NewMethod("node", gossip.JSON[float64](), reading, nil)
		_, _ = m.Call(t.Context(), e, node.GetNodeID(), 1)
		if after := statsOf(e, "node").Made.Succeeded; after != before {
			t.Errorf("the number of successes went from %d to %d", before, after)
		}

		if _, err := m.Call(t.Context(), struct{ *grapevine.Node }{}, 1, math.NaN()); !errors.As(err, new(*gossip.EncodeError)) {
			t.Errorf("Call with a mock that embeds a nil Node = %v, want an EncodeError", err)
		}
	})
}

func TestLongDrainDoesNotExcuseFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := pair(t)
		must(t, b.SetDraining(true))
		nodetest.Pass(2 * time.Minute)
		b.Crash()
		e := calls.For(a.Gossip)
		_, _ = e.Call(t.Context(), b.GetNodeID(), "get", nil)
		if got := results(statsOf(e, "get").Made); got != "map[unreachable:1]" {
			t.Errorf("a call to a member that crashed after draining for 2 minutes is counted as %s, want unreachable", got)
		}
	})
}

func TestMethodStatsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := pair(t)
		caller, callee := calls.For(a.Gossip), calls.For(b.Gossip)
		call := func(method string) { _, _ = caller.Call(t.Context(), b.GetNodeID(), method, nil) }
		check := func(limit int) {
			t.Helper()
			for _, e := range []*calls.Endpoint{caller, callee} {
				var total, recent uint64
				all := e.MethodStats()
				for _, m := range all {
					for _, c := range []calls.Counts{m.Made, m.Handled} {
						total, recent = total+c.Succeeded+c.Failed["no_handler"], recent+c.Recent
					}
				}
				if want := caller.Stats().Calls; len(all) > limit || total != want || recent != want {
					t.Errorf("%d methods with %d calls, %d of them recent; want at most %d with %d", len(all), total, recent, limit, want)
				}
			}
		}
		must(t, callee.Handle("early", mirror, nil))
		for i := range 300 {
			call(fmt.Sprint("junk", i))
		}
		check(16 + 2)
		call("early")
		if got := statsOf(caller, "early").Made.Succeeded; got != 1 {
			t.Errorf("after a flood of junk, the caller counts %d calls of a method that has a handler, want 1", got)
		}
		for i := range 300 {
			name := fmt.Sprint("reply", i)
			must(t, callee.Handle(name, mirror, nil))
			call(name)
			callee.Unhandle(name)
		}
		must(t, callee.Handle("late", mirror, nil))
		call("late")
		check(128 + 1)
		for _, name := range []string{"early", "late"} {
			if got := statsOf(callee, name).Handled.Succeeded; got != 1 {
				t.Errorf("the callee counts %d calls of %s, want 1", got, name)
			}
		}
	})
}

// TestInvalidNameIsNotCountedSeparately checks a name that would make the Prometheus client panic as a label value.
func TestInvalidNameIsNotCountedSeparately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, n, _ := pair(t)
		e := calls.For(n.Gossip)
		_, _ = e.Call(t.Context(), n.GetNodeID(), "\xc0", nil)
		l, _ := connect(t, nodetest.NewPeer(t, network), n, 9, hello())
		send(t, l, request(1, "\xff"))
		recv(t, l)
		all := e.MethodStats()
		if len(all) != 1 || all[0].Method != "" || results(all[0].Made) != "map[other:1]" || results(all[0].Handled) != "map[no_handler:1]" {
			t.Errorf("MethodStats = %+v, want one failure on each side, without a name", all)
		}
	})
}

// BenchmarkCounting measures the cheapest calls, in which the counters have their largest share.
func BenchmarkCounting(b *testing.B) {
	caller := gossiptest.NewNode(b, nil)
	other := gossiptest.NewNode(b, &gossiptest.NodeOptions{Network: caller.Network})
	if err := other.WaitReady(b.Context()); err != nil {
		b.Fatal(err)
	}
	for i, n := range []*gossiptest.Node{other, caller} {
		must(b, calls.For(n.Gossip).Handle("nop", func(context.Context, calls.Caller, []byte) ([]byte, error) {
			return nil, nil
		}, nil))
		b.Run([]string{"self", "peer"}[i], func(b *testing.B) {
			e := calls.For(other.Gossip)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := e.Call(b.Context(), n.GetNodeID(), "nop", nil); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
