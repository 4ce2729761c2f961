package calls_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// A call to the node itself must behave like a call to another member.
func TestOutcomes(t *testing.T) {
	for name, to := range map[string]gossip.NodeID{"self": 1, "remote": 2} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, 2, nil)
				ctx, caller, callee := s.Context(), c.App(0), c.App(int(to)-1)
				must(s, callee.Handle("do", func(ctx context.Context, from calls.Caller, req []byte) ([]byte, error) {
					switch string(req) {
					case "who":
						return fmt.Append(nil, from), nil
					case "fail":
						return nil, errors.New("\xff" + strings.Repeat("x", 1e5))
					case "panic":
						panic("secret")
					case "exit":
						runtime.Goexit()
					case "large":
						return make([]byte, calls.MaxPayload+1), nil
					case "relay":
						return callee.Call(ctx, to, "echo", []byte("not JSON"))
					}
					return req, nil
				}, nil))
				do := func(method, req string) error {
					_, err := caller.Call(ctx, to, method, []byte(req))
					return err
				}

				if got, err := caller.Call(ctx, to, "do", []byte("who")); string(got) != "{1 n0 []}" {
					s.Errorf("the handler saw the caller %s (error %v), want {1 n0 []}", got, err)
				}
				var failed *calls.HandlerError
				if err := do("do", "fail"); !errors.As(err, &failed) || failed.Text != strings.Repeat("x", 1023) {
					s.Errorf("error = %.80v, want a HandlerError with 1,023 bytes", err)
				}
				wantError(s, do("do", "panic"), calls.ErrPanic, true)
				wantError(s, do("do", "exit"), calls.ErrPanic, true)
				wantError(s, do("do", "large"), gossip.ErrTooLarge, true)
				wantError(s, do("do", strings.Repeat("x", calls.MaxPayload+1)), gossip.ErrTooLarge, false)
				wantError(s, do("missing", ""), calls.ErrNoHandler, false)
				wantError(s, do("", ""), gossip.ErrConfig, false)
				wantError(s, do(strings.Repeat("x", calls.MaxName+1), ""), gossip.ErrConfig, false)
				wantError(s, do("echo", "not JSON"), calls.ErrBadRequest, false)
				largest := bytes.Repeat([]byte("y"), calls.MaxPayload)
				if got, err := caller.Call(ctx, to, "do", largest); !bytes.Equal(got, largest) {
					s.Errorf("the largest request returned %d bytes and the error %v", len(got), err)
				}

				if got := caller.Stats(); got.Calls != 11 || got.Failed != 9 || got.Uncertain != 0 || got.Dials != uint64(to-1) {
					s.Errorf("the caller's stats are %+v", got)
				}
				if got := callee.Stats(); got.Handled != 6 || got.HandlerErrors != 2 || got.Panics != 2 ||
					got.NoHandler != 1 || got.BadRequests != 1 || got.Running != 0 {
					s.Errorf("the callee's stats are %+v", got)
				}

				if err := do("do", "relay"); !calls.MayHaveRun(err) || errors.Is(err, calls.ErrBadRequest) {
					s.Errorf("a handler that passes on ErrBadRequest gives %v, want an error of the handler", err)
				}
				_, err := calls.NewMethod("echo", text, gossip.JSON[int](), nil).Call(ctx, caller, to, "seven")
				if !errors.As(err, new(*gossip.DecodeError)) || !calls.MayHaveRun(err) {
					s.Errorf("error = %v, want a DecodeError after the handler has run", err)
				}
				callee.Unhandle("do")
				wantError(s, do("do", ""), calls.ErrNoHandler, false)
			})
		})
	}
}

func TestContextReachesHandler(t *testing.T) {
	for name, to := range map[string]gossip.NodeID{"self": 1, "remote": 2} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, 2, nil)
				caller, callee := c.App(0), c.App(int(to)-1)
				left := calls.NewMethod("left", text, gossip.JSON[time.Duration](), nil)
				must(s, left.Handle(callee, func(ctx context.Context, _ calls.Caller, _ string) (time.Duration, error) {
					deadline, _ := ctx.Deadline()
					return time.Until(deadline), nil
				}))
				ctx, cancel := context.WithTimeout(s.Context(), time.Second)
				defer cancel()
				if got, err := left.Call(ctx, caller, to, ""); got < 900*time.Millisecond || got > time.Second+time.Microsecond {
					s.Errorf("the handler had %v left (error %v), want almost 1s", got, err)
				}
				_, err := wait.Call(ctx, caller, to, "")
				wantError(s, err, context.DeadlineExceeded, true)
				s.RunFor(time.Second)
				<-callee.ended
				_, err = wait.Call(ctx, caller, to, "")
				wantError(s, err, context.DeadlineExceeded, false)

				// Heartbeats keep a call without a deadline alive for much longer than the timeouts of its connection.
				ctx, cancel = context.WithCancel(s.Context())
				result := begin(ctx, s, caller, to)
				s.RunFor(70 * time.Second)
				if err := received(result); err != errPending {
					s.Fatalf("the call ended with %v", err)
				}
				cancel()
				s.RunFor(time.Second)
				wantError(s, received(result), context.Canceled, true)
				if got := received(callee.ended); got != context.Canceled {
					s.Errorf("the handler's context: %v, want it canceled", got)
				}
				if got := caller.Stats().Uncertain; got != 2 {
					s.Errorf("Uncertain = %d, want 2", got)
				}
			})
		})
	}
}
