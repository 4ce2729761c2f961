package calls_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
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

				if got := caller.Stats(); got.Calls != 11 || got.Failed != 9 || got.Uncertain != 0 ||
					got.Dials != uint64(to-1) {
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
				if got, err := left.Call(ctx, caller, to, ""); got < 900*time.Millisecond ||
					got > time.Second+time.Microsecond {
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

func TestMembersThatCannotBeCalled(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 4, nil)
		ctx, caller := s.Context(), c.App(0)
		_, err := c.App(1).Leave(ctx)
		must(s, err)
		must(s, c.Stop(1))
		c.Crash(2)
		s.RunFor(20 * time.Second)
		began := s.Now()
		for to, want := range []error{0: calls.ErrUnknownMember, 2: calls.ErrUnknownMember, 3: calls.ErrMemberFailed,
			5: calls.ErrUnknownMember} {
			if want != nil {
				_, err := echo.Call(ctx, caller, gossip.NodeID(to), "")
				wantError(s, err, want, false)
			}
		}
		if took, dials := s.Now()-began, caller.Stats().Dials; took != 0 || dials != 0 {
			s.Errorf("the errors took %v and %d dials, want none", took, dials)
		}
	})
}

// None of these calls has a deadline.
func TestCallEndsWithItsConnection(t *testing.T) {
	tests := []struct {
		name    string
		disturb func(*gossiptest.Sim, *gossiptest.Cluster[*node])
		within  time.Duration
		want    error
		cancels bool // whether the callee survives, and has to cancel the handler
	}{
		{name: "callee crashes", within: time.Second, want: calls.ErrUnreachable,
			disturb: func(_ *gossiptest.Sim, c *gossiptest.Cluster[*node]) { c.Crash(1) }},
		{name: "callee loses power", within: 3 * time.Second, want: calls.ErrUnreachable,
			disturb: func(s *gossiptest.Sim, _ *gossiptest.Cluster[*node]) {
				s.Faults(fault.Fault{Kind: fault.Silence, At: s.Now(), For: time.Minute, Nodes: []int{1}})
			}},
		{name: "callee restarts unnoticed", within: 4 * time.Second, want: calls.ErrMemberFailed,
			disturb: func(s *gossiptest.Sim, _ *gossiptest.Cluster[*node]) {
				s.Rule(func(p *gossiptest.Packet) gossiptest.Verdict {
					return gossiptest.Verdict{Drop: isCall(p.Frame)}
				})
				s.Faults(fault.Fault{Kind: fault.Silence, At: s.Now(), For: 300 * time.Millisecond, Nodes: []int{1}})
			}},
		{name: "only the connection is dead", within: 12 * time.Second, want: calls.ErrUnreachable, cancels: true,
			disturb: func(s *gossiptest.Sim, _ *gossiptest.Cluster[*node]) {
				s.Rule(func(p *gossiptest.Packet) gossiptest.Verdict {
					return gossiptest.Verdict{Drop: isCall(p.Frame)}
				})
			}},
		{name: "callee stops", within: time.Second, want: calls.ErrUnreachable, cancels: true,
			disturb: func(s *gossiptest.Sim, c *gossiptest.Cluster[*node]) { must(s, c.Stop(1)) }},
		{name: "caller stops", within: time.Second, want: gossip.ErrStopped, cancels: true,
			disturb: func(s *gossiptest.Sim, c *gossiptest.Cluster[*node]) { must(s, c.Stop(0)) }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				c := newCluster(s, 3, func(_ int, cfg *gossip.Config) { cfg.Timers.Ping = 300 * time.Millisecond })
				callee := c.App(1)
				result := begin(context.Background(), s, c.App(0), 2)
				tt.disturb(s, c)
				s.RunFor(tt.within)
				wantError(s, received(result), tt.want, true)
				if tt.cancels && received(callee.ended) == errPending {
					s.Error("the handler is still running")
				}
			})
		})
	}
}

// isCall reports whether frame is a frame of a call connection after its handshake.
func isCall(frame []byte) bool {
	var r gossippb.Request
	return proto.Unmarshal(frame, &r) == nil && r.Call != nil
}

// Each caller gives up long before the silence would time out, and the connection is never idle for long.
func TestImpatientCallersReplaceDeadConnection(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, nil)
		caller := c.App(0)
		heal := s.Rule(func(p *gossiptest.Packet) gossiptest.Verdict {
			return gossiptest.Verdict{Drop: isCall(p.Frame)}
		})
		for range 7 {
			ctx, cancel := context.WithTimeout(s.Context(), 100*time.Millisecond)
			_, err := echo.Call(ctx, caller, 2, "")
			cancel()
			wantError(s, err, context.DeadlineExceeded, true)
			s.RunFor(2 * time.Second)
		}
		heal()
		if got := caller.Stats().Dials; got != 2 {
			s.Errorf("Dials = %d, want 2", got)
		}
	})
}

func TestRequestThatWaitsForDialIsWithdrawn(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, nil)
		s.Rule(func(*gossiptest.Packet) gossiptest.Verdict { return gossiptest.Verdict{Late: 100 * time.Millisecond} })
		ctx, cancel := context.WithTimeout(s.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := echo.Call(ctx, c.App(0), 2, "")
		wantError(s, err, context.DeadlineExceeded, false)
		s.RunFor(3 * time.Second)
		if got := c.App(1).Stats(); got.Incoming != 1 || got.BytesReceived != 0 {
			s.Errorf("the callee's stats are %+v, want a connection that has carried nothing", got)
		}
	})
}

func TestHandshakeTimesOut(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, func(_ int, cfg *gossip.Config) { cfg.Timers.Dial = 2 * time.Second })
		s.Rule(func(p *gossiptest.Packet) gossiptest.Verdict {
			var r gossippb.Response
			return gossiptest.Verdict{Drop: proto.Unmarshal(p.Frame, &r) == nil && r.GetHello().GetVerdict() != 0 &&
				r.GetHello().GetReason() == gossippb.Reason_FOR_CALLS}
		})
		result := begin(context.Background(), s, c.App(0), 2)
		s.RunFor(2 * time.Second)
		wantError(s, received(result), calls.ErrUnreachable, false)
	})
}

func TestIdleConnectionsClose(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, nil)
		// The pauses cover the moment at which the connection closes.
		for pause := 29 * time.Second; pause <= 32*time.Second; pause += 500 * time.Millisecond {
			_, err := echo.Call(s.Context(), c.App(0), 2, "")
			must(s, err)
			sent := c.App(0).Stats().BytesSent + c.App(1).Stats().BytesSent
			s.RunFor(pause)
			caller, callee := c.App(0).Stats(), c.App(1).Stats()
			if pause < 30*time.Second && caller.Outgoing != 1 ||
				pause > 31*time.Second && caller.Outgoing+callee.Incoming != 0 {
				s.Errorf("after %v, the caller has %d connections and the callee %d",
					pause, caller.Outgoing, callee.Incoming)
			}
			if got := caller.BytesSent + callee.BytesSent - sent; got != 0 {
				s.Errorf("the idle connection carried %d bytes", got)
			}
		}

		_, err := echo.Call(s.Context(), c.App(0), 2, "")
		must(s, err)
		s.Faults(fault.Fault{Kind: fault.Pause, At: s.Now(), For: 70 * time.Second, Nodes: []int{0}})
		s.RunFor(62 * time.Second)
		if got := c.App(1).Stats().Incoming; got != 0 {
			s.Errorf("the callee still has %d connections from a frozen caller", got)
		}
		s.RunFor(10 * time.Second)
	})
}

// A program may publish the descriptor of another process, which then has no capabilities.
func TestMemberWithoutCapabilities(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, nil)
		must(s, c.App(1).AddInfoProto(gossip.MakeNodeIDKey(9), &gossip.NodeDescriptor{
			NodeId: 9, Address: &gossippb.UnresolvedAddr{Network: "sim", Address: "n1"}}, 0))
		s.RunFor(100 * time.Millisecond)
		_, err := echo.Call(s.Context(), c.App(0), 9, "")
		wantError(s, err, calls.ErrUnsupported, false)
		if c.App(0).Stats().Dials != 0 {
			s.Error("the member was dialed")
		}
	})
}

// One node stands in for 1,025 members, by answering the handshake with each of their IDs in turn.
func TestOutgoingConnectionsAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("opens 1,025 connections")
	}
	synctest.Test(t, func(t *testing.T) {
		network, one, _ := pair(t)
		e, fake := calls.For(one.Gossip), nodetest.NewPeer(t, network)
		var wanted atomic.Uint64
		go func() {
			for l, err := fake.Accept(); err == nil; l, err = fake.Accept() {
				go func() {
					defer l.Close()
					if recv(t, l).GetHello().GetReason() != gossippb.Reason_FOR_CALLS {
						return
					}
					r := &gossippb.Response{NodeId: wanted.Load(), Hello: hello()}
					r.Hello.Verdict = gossippb.Verdict_ADMITTED
					send(t, l, r)
					for r := recv(t, l); r != nil; r = recv(t, l) {
						if string(r.Call.Method) == "echo" {
							send(t, l, &gossippb.Response{Call: &gossippb.Call{Id: r.Call.Id,
								Kind: gossippb.CallKind_CALL_OK}})
						}
					}
				}()
			}
		}()
		next := func() gossip.NodeID {
			id := 100 + gossip.NodeID(e.Stats().Dials)
			wanted.Store(uint64(id))
			must(t, one.AddInfoProto(gossip.MakeNodeIDKey(id), &gossip.NodeDescriptor{
				NodeId: uint64(id), Capabilities: hello().Capabilities,
				Address: &gossippb.UnresolvedAddr{Network: fake.Addr().Network(), Address: fake.Addr().String()}}, 0))
			synctest.Wait()
			return id
		}
		_, err := e.Call(t.Context(), next(), "echo", nil)
		must(t, err)
		for range 1024 { // the last of these calls replaces the idle connection
			go e.Call(t.Context(), next(), "hang", nil)
			synctest.Wait()
		}
		_, err = e.Call(t.Context(), next(), "echo", nil)
		wantError(t, err, calls.ErrBusy, false)
		if got := e.Stats(); got.Outgoing != 1024 || got.Dials != 1025 || got.Failed != 1 {
			t.Errorf("Stats = %+v, want 1,024 connections after 1,025 dials, and one failure", got)
		}
	})
}
