package clocktest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/storage"
)

// startCall calls a handler that hangs, and returns the handler's context.
func (e *cluster) startCall(ctx context.Context) context.Context {
	started := make(chan context.Context, 1)
	e.handle(func(ctx context.Context) error {
		started <- ctx
		return hang(ctx)
	})
	launch(ctx, e.call(e.b))
	return receive(e.t, started, "the handler")
}

// TestHandlerFollowsMock checks that a handler runs until the Mock reaches the caller's deadline, however much real time passes.
// The bubble only makes real time cheap.
func TestHandlerFollowsMock(t *testing.T) {
	for _, clk := range []string{in1970, hoursAgo, today, in2040} {
		t.Run(clk, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newCluster(t, cell{clk, mockDeadline})
				ctx, _ := e.newContext(time.Second)
				handler := e.startCall(ctx)
				if _, got := handler.Deadline(); got != (clk == in2040) {
					t.Errorf("the handler has a deadline: %v, want one only if it is well ahead in real time", got)
				}
				time.Sleep(time.Minute)
				e.advance(time.Second - 1)
				if err := handler.Err(); err != nil {
					t.Errorf("before the caller's deadline, the handler's context has ended with %v", err)
				}
				e.advance(1)
				receive(t, handler.Done(), "the end of the handler's context")
			})
		})
	}
}

// TestMockOfAnotherClock checks a call whose context comes from a Mock that the nodes do not use. Its deadline has passed in real
// time, or is about to.
func TestMockOfAnotherClock(t *testing.T) {
	for _, clk := range []string{inBubble, kitClock} {
		for _, lag := range []time.Duration{generous - time.Microsecond, generous + time.Microsecond, 24 * time.Hour} {
			t.Run(clk+","+lag.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					e := newCluster(t, cell{clk, noDeadline})
					e.handle(func(ctx context.Context) error {
						time.Sleep(time.Millisecond)
						return ctx.Err()
					})
					mock := bclock.NewMock()
					mock.Set(time.Now().Add(time.Millisecond - lag)) // Set sleeps for a millisecond
					ctx, cancel := mock.WithTimeout(t.Context(), generous)
					defer cancel()
					if err := receive(t, launch(ctx, e.query), "the query"); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}

// TestHandlerFollowsRealDeadline checks that a real deadline ends a handler on a manual clock even if the caller cannot cancel it.
func TestHandlerFollowsRealDeadline(t *testing.T) {
	for _, clk := range []string{in1970, hoursAgo, today, in2040, kitClock} {
		t.Run(clk, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newCluster(t, cell{clk, realDeadline})
				ctx, _ := e.newContext(time.Second)
				handler := e.startCall(ctx)
				e.isolateA()
				want, _ := ctx.Deadline()
				if got, _ := handler.Deadline(); got.Sub(want).Abs() > time.Millisecond {
					t.Errorf("the handler's deadline is %v, want %v", got, want)
				}
				receive(t, handler.Done(), "the end of the handler's context")
				if err := handler.Err(); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("the handler's context has ended with %v, want DeadlineExceeded", err)
				}
			})
		})
	}
}

// TestStartGivesUpOnSlowStore checks that a deadline in 1970 does not remove the limit on the time for which Start waits.
func TestStartGivesUpOnSlowStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mock := bclock.NewMock()
		store := &gossipfake.Store{GetFunc: func(context.Context, string) ([]byte, error) {
			<-t.Context().Done()
			return nil, storage.ErrNotFound
		}}
		g := must(gossip.New(gossip.Config{
			NodeID:    1,
			Seed:      1,
			Clock:     clock.Wrap(mock),
			Transport: gossiptest.NewNetwork(nil, nil).Listen("a"),
			Store:     store,
			KeepInfos: []string{"p:"},
		}))
		ctx, cancel := mock.WithTimeout(context.Background(), generous)
		t.Cleanup(cancel)
		started := make(chan func() error, 1)
		go func() { started <- g.Start(ctx) }()
		stop := receive(t, started, "Start")
		t.Cleanup(func() { _ = stop() })
	})
}
