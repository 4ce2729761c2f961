package calls_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

// sized returns a method with the given size limit.
func sized(name string, limit int) calls.Method[[]byte, []byte] {
	return calls.NewMethod(name, gossip.Bytes(), gossip.Bytes(), &calls.Options{MaxSize: limit})
}

func noise(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// part returns a frame of a request for the method "large". It is the first part if size is not zero.
func part(id, size, offset uint64, payload string) *gossippb.Request {
	r := request(id, "large")
	r.Call.Size, r.Call.Offset, r.Call.Payload = size, offset, []byte(payload)
	return r
}

func TestLowerSizeLimitApplies(t *testing.T) {
	const low, high = 100_000, 200_000
	for _, tt := range []struct {
		caller, callee    int // the limits; -1 stands for a direct call
		request, response int
		fails, runs       bool
	}{
		{caller: 4 << 20, callee: 4 << 20, request: 4 << 20, response: 4 << 20, runs: true},
		{caller: high, callee: low, request: low, response: low, runs: true},
		{caller: high, callee: low, request: low + 1, fails: true},
		{caller: high, callee: low, response: low + 1, fails: true, runs: true},
		{caller: low, callee: high, request: low + 1, fails: true},
		{caller: low, callee: high, response: low + 1, fails: true, runs: true},
		{caller: 0, callee: high, request: calls.MaxPayload + 1, fails: true},
		{caller: 0, callee: high, response: calls.MaxPayload + 1, fails: true, runs: true},
		{caller: high, callee: 0, request: calls.MaxPayload + 1, fails: true},
		{caller: 0, callee: 10, request: 11, fails: true},
		{caller: -1, callee: low, request: low, response: low, runs: true},
		{caller: -1, callee: low, request: low + 1, fails: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, one, two := pair(t)
			request, response, runs := noise(tt.request), noise(tt.response), 0
			must(t, sized("m", tt.callee).Handle(calls.For(two.Gossip),
				func(_ context.Context, _ calls.Caller, got []byte) ([]byte, error) {
					runs++
					if !bytes.Equal(got, request) {
						return nil, errors.New("the request has changed")
					}
					return response, nil
				}))
			for _, from := range []*calls.Endpoint{calls.For(one.Gossip), calls.For(two.Gossip)} {
				var got []byte
				var err error
				runs = 0
				if tt.caller < 0 {
					got, err = from.Call(t.Context(), two.GetNodeID(), "m", request)
				} else {
					got, err = sized("m", tt.caller).Call(t.Context(), from, two.GetNodeID(), request)
				}
				if tt.fails {
					wantError(t, err, gossip.ErrTooLarge, tt.runs)
				}
				if (runs == 1) != tt.runs || !tt.fails && (err != nil || !bytes.Equal(got, response)) {
					t.Errorf("%+v: after %d runs, the call returns %d bytes and the error %v", tt, runs, len(got), err)
				}
			}
		})
	}
}

func TestOversizedCallWithoutHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, one, two := pair(t)
		for _, to := range []gossip.NodeID{one.GetNodeID(), two.GetNodeID(), 99} {
			_, err := calls.For(one.Gossip).Call(t.Context(), to, "missing", make([]byte, calls.MaxPayload+1))
			wantError(t, err, gossip.ErrTooLarge, false)
		}
	})
}

// Callers declare large requests, and then send only heartbeats.
func TestDeclaredRequestsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, places = 64 << 20, 4
		network, n, other := pair(t)
		e, from := calls.For(n.Gossip), nodetest.NewPeer(t, network)
		must(t, e.Handle("large", mirror, &calls.Options{MaxSize: limit, MaxConcurrent: places}))
		must(t, e.Handle("echo", mirror, nil))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		var links []transport.Link
		for id := range uint64(places + 1) {
			l, _ := connect(t, from, n, 100+id, hello())
			send(t, l, part(1, limit+1, 0, "x"))
			if got := recv(t, l).GetCall(); got.GetKind() != gossippb.CallKind_CALL_REQUEST_TOO_LARGE {
				t.Errorf("the first part of an oversized request got %v", got)
			}
			send(t, l, part(2, limit, 0, "x"))
			synctest.Wait()
			links = append(links, l)
		}
		if got := recv(t, links[places]).GetCall(); got.GetKind() != gossippb.CallKind_CALL_BUSY {
			t.Errorf("a request beyond MaxConcurrent got %v", got)
		}
		runtime.ReadMemStats(&after)
		if after.TotalAlloc-before.TotalAlloc > limit/4 {
			t.Errorf("the declared sizes caused allocations of %d bytes", after.TotalAlloc-before.TotalAlloc)
		}
		_, err := echo.Call(t.Context(), calls.For(other.Gossip), n.GetNodeID(), "")
		must(t, err)

		for range 7 {
			time.Sleep(5 * time.Second)
			for _, l := range links {
				send(t, l, &gossippb.Request{Call: new(gossippb.Call)})
			}
		}
		_, err = calls.For(other.Gossip).Call(t.Context(), n.GetNodeID(), "large", make([]byte, 100_000))
		must(t, err) // the stalled requests have lost their places
	})
}

func TestMalformedPartsCloseTheConnection(t *testing.T) {
	for name, next := range map[string]*gossippb.Request{
		"repeated first part": part(1, 6, 0, "ab"),
		"overlap":             part(1, 0, 1, "bc"),
		"gap":                 part(1, 0, 4, "ef"),
		"excess":              part(1, 0, 2, "cdefg"),
		"empty":               part(1, 0, 2, ""),
		"no first part":       part(2, 0, 2, "cd"),
		"interleaved":         part(2, 6, 0, "ab"),
	} {
		synctest.Test(t, func(t *testing.T) {
			network, n, _ := pair(t)
			e := calls.For(n.Gossip)
			must(t, e.Handle("large", mirror, nil))
			l, _ := connect(t, nodetest.NewPeer(t, network), n, 9, hello())
			send(t, l, part(1, 6, 0, "ab"))
			send(t, l, next)
			synctest.Wait()
			if got := e.Stats(); got.Incoming != 0 || got.Handled != 0 {
				t.Errorf("%s: Stats = %+v, want no connection and no handled request", name, got)
			}
		})
	}
}

func TestCallerRejectsDeclaredResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, one, two := pair(t)
		impersonate(t, network, two, func(l transport.Link, admitted *gossippb.Response) {
			send(t, l, admitted)
			send(t, l, &gossippb.Response{Call: &gossippb.Call{Id: recv(t, l).Call.Id, Kind: gossippb.CallKind_CALL_OK,
				Size: 1 << 63, Payload: []byte("x")}})
			for recv(t, l) != nil {
			}
		})
		_, err := sized("large", 1<<20).Call(t.Context(), calls.For(one.Gossip), two.GetNodeID(), nil)
		wantError(t, err, gossip.ErrTooLarge, true)
	})
}

// Calls are canceled while their request or their response is in transfer. That must free their places, and must not
// disturb the calls that follow on the same connection.
func TestCancelDuringTransfer(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, nil)
		defer s.Rule(func(*gossiptest.Packet) gossiptest.Verdict { return gossiptest.Verdict{Late: 10 * time.Millisecond} })()
		large := calls.NewMethod("large", gossip.Bytes(), gossip.Bytes(), &calls.Options{MaxSize: 1 << 20, MaxConcurrent: 1})
		must(s, large.Handle(c.App(1), mirror))
		_, err := echo.Call(s.Context(), c.App(0), 2, "")
		must(s, err)
		request, outcomes := noise(1<<20), map[string]bool{}
		for timeout := 15 * time.Millisecond; !outcomes["ok"] && timeout < time.Second; timeout += 10 * time.Millisecond {
			before := c.App(1).Stats().Handled
			ctx, cancel := context.WithTimeout(s.Context(), timeout)
			got, err := large.Call(ctx, c.App(0), 2, request)
			cancel()
			s.RunFor(100 * time.Millisecond)
			switch runs := c.App(1).Stats().Handled - before; {
			case err == nil && bytes.Equal(got, request) && runs == 1:
				outcomes["ok"] = true
			case !errors.Is(err, context.DeadlineExceeded) || runs > 1 || runs == 1 && !calls.MayHaveRun(err):
				s.Fatalf("after %d runs, the call returns %d bytes and the error %v", runs, len(got), err)
			case runs == 1:
				outcomes["canceled response"] = true
			case !calls.MayHaveRun(err):
				outcomes["canceled request"] = true
			}
		}
		if dials := c.App(0).Stats().Dials; len(outcomes) != 3 || dials != 1 {
			s.Errorf("the outcomes are %v after %d dials, want three kinds and one dial", outcomes, dials)
		}
	})
}

func TestLargeResponsesArePaced(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		s.SkipCheck()
		const workers = 12
		c := newCluster(s, 2, nil)
		defer s.Rule(func(*gossiptest.Packet) gossiptest.Verdict { return gossiptest.Verdict{Late: 20 * time.Millisecond} })()
		large, response := sized("large", 4<<20), make([]byte, 4<<20)
		var prepared atomic.Int64
		must(s, large.Handle(c.App(1), func(context.Context, calls.Caller, []byte) ([]byte, error) {
			prepared.Add(1)
			return response, nil
		}))
		ctx, cancel := context.WithCancel(s.Context())
		defer cancel()
		results := make(chan error, workers)
		for range workers {
			go func() { _, err := large.Call(ctx, c.App(0), 2, nil); results <- err }()
		}
		must(s, <-results)
		if got := prepared.Load(); got != 4 {
			s.Errorf("the member had prepared %d responses when the first arrived, want 4", got)
		}
	})
}

// Pacing must not hold back the calls for which the handlers of earlier calls are waiting.
func TestPacingCannotDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const workers = 100
		_, one, two := pair(t)
		large := sized("large", 4<<20)
		var arrived, returned sync.WaitGroup
		arrived.Add(workers)
		all := make(chan struct{})
		go func() { arrived.Wait(); close(all) }()
		must(t, large.Handle(calls.For(two.Gossip), func(context.Context, calls.Caller, []byte) ([]byte, error) {
			arrived.Done()
			<-all
			return nil, nil
		}))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for range workers {
			returned.Go(func() {
				if _, err := large.Call(ctx, calls.For(one.Gossip), two.GetNodeID(), nil); err != nil {
					t.Error(err)
				}
			})
		}
		returned.Wait()
	})
}
