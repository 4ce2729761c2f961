package threadtest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
)

// echo is a handler that returns its request.
func echo(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) { return request, nil }

// cancelSoon returns a context that another goroutine cancels at a point that depends on i.
func cancelSoon(ctx context.Context, i int64) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		stagger(i)
		cancel()
	}()
	return ctx
}

// eachCaller runs f in two bubbles: with another node as the caller, and with the handler's own node.
func eachCaller(t *testing.T, f func(r *race, caller, callee *grapevine.Node)) {
	for i, name := range []string{"local", "remote"} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(r *race) {
				nodes := r.nodes(2, grapevine.Config{})
				f(r, nodes[i], nodes[0])
			})
		})
	}
}

// A cuttingLink closes its link after every so many frames of its transport, as long as that number is not zero.
type cuttingLink struct {
	transport.Link
	sent, every *atomic.Int64
}

func (l cuttingLink) Send(frame []byte) error {
	err := l.Link.Send(frame)
	if every := l.every.Load(); every > 0 && l.sent.Add(1)%every == 0 {
		_ = l.Close() // the next Send or Recv reports it
	}
	return err
}

func TestCallIsHandledAtMostOnce(t *testing.T) {
	inBubble(t, func(r *race) {
		var sent, every atomic.Int64
		network := gossiptest.NewNetwork(nil, nil)
		cut := func(cfg *gossip.Config) {
			cfg.Transport = transport.Wrap(cfg.Transport, func(l transport.Link) transport.Link { return cuttingLink{l, &sent, &every} })
		}
		a := gossiptest.StartNode(r.T, network, grapevine.Config{Configure: cut})
		b := gossiptest.StartNode(r.T, network, grapevine.Config{Configure: cut})
		const callers = 4
		each := scaled(300)
		runs := make([]atomic.Int64, callers*each+1)
		errs := make([]error, len(runs))
		r.ok(b.Handle("count", func(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) {
			runs[dec(request)].Add(1)
			return nil, nil
		}, nil))

		every.Store(97)
		for w, from := range [callers]*grapevine.Node{a, a, a, b} {
			r.loop(each, func(i int64) {
				ctx := r.Context()
				if i%3 == 0 {
					ctx = cancelSoon(ctx, i)
				}
				id := int64(w)*each + i
				_, errs[id] = from.Call(ctx, b.GetNodeID(), "count", enc(id))
			})
		}
		r.run()
		every.Store(0)
		synctest.Wait()

		var failed, handled uint64
		for id := 1; id < len(runs); id++ {
			n, err := runs[id].Load(), errs[id]
			handled += uint64(n)
			switch {
			case err == nil:
				r.want(n == 1, "a successful call was handled %d times", n)
			case calls.MayHaveRun(err):
				failed++
				r.want(n <= 1, "a call was handled %d times: %v", n, err)
			default:
				failed++
				r.want(n == 0, "a call was handled although MayHaveRun is false: %v", err)
			}
		}
		sa, sb := calls.For(a.Gossip).Stats(), calls.For(b.Gossip).Stats()
		got := [...]uint64{sa.Calls + sb.Calls, sa.Failed + sb.Failed, sb.Handled, uint64(sb.Running)}
		want := [...]uint64{uint64(callers * each), failed, handled, 0}
		r.want(got == want, "Calls, Failed, Handled and Running = %v, want %v", got, want)
	})
}

func TestCallOwnsNeitherRequestNorResponse(t *testing.T) {
	eachCaller(t, func(r *race, caller, callee *grapevine.Node) {
		r.ok(callee.Handle("echo", func(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) {
			isWhole := request[0] != 0 && bytes.Count(request, request[:1]) == len(request)
			r.want(isWhole, "the handler got a request that its caller had overwritten")
			defer clear(request) // the handler owns its request
			return bytes.Clone(request), nil
		}, &calls.Options{MaxSize: 4 * calls.MaxPayload}))
		if caller != callee { // the caller's own handler sets the size limit of its calls
			r.ok(caller.Handle("echo", echo, &calls.Options{MaxSize: 4 * calls.MaxPayload}))
		}
		for w := range int64(4) {
			var previous, want []byte
			r.loop(scaled(100), func(i int64) {
				size := []int{1, 300, 20_000}[i%3]
				if i%50 == w {
					size = calls.MaxPayload + 1 // sent in parts
				}
				request := bytes.Repeat([]byte{byte(1 + w*50 + i%50)}, size)
				sent := bytes.Clone(request)
				ctx := r.Context()
				if i%2 == 0 {
					ctx = cancelSoon(ctx, i)
				}
				response, err := caller.Call(ctx, callee.GetNodeID(), "echo", request)
				r.want(bytes.Equal(request, sent), "the handler has changed its caller's request")
				clear(request)
				r.want(bytes.Equal(previous, want), "a later call has changed a response")
				if !errors.Is(err, context.Canceled) && r.ok(err) {
					r.want(bytes.Equal(response, sent), "the response differs from the request")
					previous, want = response, sent
				}
			})
		}
		r.run()
	})
}

func TestMaxConcurrentIsExact(t *testing.T) {
	eachCaller(t, func(r *race, caller, callee *grapevine.Node) {
		const limit = 2
		var running gauge
		handler := func(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) {
			defer running.enter(r, limit)()
			stagger(dec(request))
			return nil, nil
		}
		r.ok(callee.Handle("m", handler, &calls.Options{MaxConcurrent: limit}))
		for _, callers := range []int{limit, 3 * limit} {
			for range callers {
				r.loop(scaled(300), func(i int64) {
					_, err := caller.Call(r.Context(), callee.GetNodeID(), "m", enc(i))
					mayBeBusy := callers > limit && errors.Is(err, calls.ErrBusy)
					r.want(err == nil || mayBeBusy, "one of %d callers: %v", callers, err)
				})
			}
			r.run()
		}
	})
}

func TestHandleAndUnhandleTakeEffectAtOnce(t *testing.T) {
	eachCaller(t, func(r *race, caller, callee *grapevine.Node) {
		for w := range 3 {
			method := fmt.Sprint("m", w)
			r.loop(scaled(100), func(i int64) {
				var winner, winners atomic.Int64
				handle := func(id int64) func() {
					return func() {
						err := calls.For(callee.Gossip).Handle(method, func(context.Context, calls.Caller, []byte) ([]byte, error) {
							return enc(id), nil
						}, nil)
						if !errors.Is(err, gossip.ErrConfig) && r.ok(err) {
							winner.Store(id)
							winners.Add(1)
						}
					}
				}
				together(handle(2*i), handle(2*i+1))
				r.want(winners.Load() == 1, "%d of two calls of Handle succeeded", winners.Load())
				response, err := caller.Call(r.Context(), callee.GetNodeID(), method, nil)
				r.want(dec(response) == winner.Load(), "Call = %s, %v, want the response of handler %d", response, err, winner.Load())
				calls.For(callee.Gossip).Unhandle(method)
				_, err = caller.Call(r.Context(), callee.GetNodeID(), method, nil)
				r.want(errors.Is(err, calls.ErrNoHandler), "Call after Unhandle = %v, want ErrNoHandler", err)
			})
		}
		r.run()
	})
}

func TestShutdownFinishesOrRefusesEachCall(t *testing.T) {
	inBubble(t, func(r *race) {
		for attempt := range scaled(8) {
			nodes := r.nodes(2, grapevine.Config{})
			caller, callee := nodes[0], nodes[1]
			var ran sync.Map
			r.ok(callee.Handle("m", func(ctx context.Context, _ calls.Caller, request []byte) ([]byte, error) {
				ran.Store(dec(request), true)
				stagger(dec(request))
				r.want(ctx.Err() == nil, "Shutdown canceled a handler")
				return request, nil
			}, nil))
			begin := make(chan struct{})
			call := func(w int64) func() {
				return func() {
					for i := range int64(100) {
						if w == 0 && i == attempt%8*5 {
							close(begin)
						}
						id := w*1000 + i
						_, err := caller.Call(r.Context(), callee.GetNodeID(), "m", enc(id))
						_, hasRun := ran.Load(id)
						r.want(hasRun == (err == nil), "the handler has run: %t, but Call returned %v", hasRun, err)
						r.want(!calls.MayHaveRun(err) || err == nil, "the outcome of a call is unknown: %v", err)
					}
				}
			}
			together(call(0), call(1), call(2), func() {
				<-begin
				r.ok(callee.Shutdown(r.Context()))
			})
			r.ok(caller.Close())
		}
	})
}

func TestQueryAccountsForEachMember(t *testing.T) {
	inBubble(t, func(r *race) {
		const queriers, concurrency = 3, 2
		nodes := r.nodes(5, grapevine.Config{})
		ask := calls.NewMethod("ask", gossip.JSON[int64](), gossip.JSON[gossip.NodeID](), nil)
		hang := calls.NewMethod("hang", gossip.JSON[int64](), gossip.JSON[bool](), nil)
		var running [queriers]gauge
		var hanging atomic.Int64
		for j, n := range nodes {
			r.ok(ask.Handle(n, func(_ context.Context, _ calls.Caller, i int64) (gossip.NodeID, error) {
				defer running[i%queriers].enter(r, concurrency)()
				stagger(i)
				if i%7 == int64(j) {
					return 0, errors.New("no answer")
				}
				return n.GetNodeID(), nil
			}))
			r.ok(hang.Handle(n, func(ctx context.Context, _ calls.Caller, i int64) (bool, error) {
				if i%5 != int64(j) {
					hanging.Add(1)
					<-ctx.Done()
					hanging.Add(-1)
				}
				return true, nil
			}))
		}
		for w := range int64(queriers) {
			r.loop(scaled(40), func(i int64) {
				seen := map[gossip.NodeID]int{}
				q := ask.Query(r.Context(), nodes[w/2], i*queriers+w, &calls.QueryOptions{Concurrency: concurrency})
				for member, id := range q.Answers() {
					r.want(member.NodeID == id, "the answer of node %d is attributed to node %d", id, member.NodeID)
					seen[id]++
				}
				if failure, ok := errors.AsType[*calls.QueryError](q.Wait()); ok {
					for _, missing := range failure.Missing {
						seen[missing.NodeID]++
					}
				}
				for _, n := range nodes {
					r.want(seen[n.GetNodeID()] == 1, "a query reported a member %d times", seen[n.GetNodeID()])
				}
				for range hang.Query(r.Context(), nodes[w/2], i, nil).Answers() {
					break
				}
			})
		}
		r.run()
		synctest.Wait()
		r.want(hanging.Load() == 0, "%d handlers of abandoned queries were not canceled", hanging.Load())
	})
}
