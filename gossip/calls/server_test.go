package calls_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
)

// pair returns two nodes on an in-memory network. It must be called in a synctest bubble.
func pair(t *testing.T) (network *gossiptest.Network, one, two *gossiptest.Node) {
	network = gossiptest.NewNetwork(clock.System(), nil)
	one = gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network})
	two = gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network})
	time.Sleep(time.Second)
	return network, one, two
}

func mirror(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) { return request, nil }

// hang returns when its context is done.
func hang(ctx context.Context, _ calls.Caller, _ []byte) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestHandleChecksArguments(t *testing.T) {
	e := calls.For(gossiptest.NewNode(t, nil).Gossip)
	must(t, e.Handle("taken", mirror, nil))
	for name, err := range map[string]error{
		"taken":       e.Handle("taken", mirror, nil),
		"empty":       e.Handle("", mirror, nil),
		"not UTF-8":   e.Handle("\xff", mirror, nil),
		"long":        e.Handle(strings.Repeat("x", calls.MaxName+1), mirror, nil),
		"nil":         e.Handle("a", nil, nil),
		"negative":    e.Handle("a", mirror, &calls.Options{MaxConcurrent: -1}),
		"no size":     e.Handle("a", mirror, &calls.Options{MaxSize: -1}),
		"huge":        e.Handle("a", mirror, &calls.Options{MaxSize: 64<<20 + 1}),
		"typed nil":   echo.Handle(e, nil),
		"zero Method": calls.Method[[]byte, []byte]{}.Handle(e, mirror),
	} {
		if !errors.Is(err, gossip.ErrConfig) {
			t.Errorf("%s: error = %v, want ErrConfig", name, err)
		}
	}
}

func TestNodeThatNeverUsedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, one, two := pair(t)
		_, err := echo.Call(t.Context(), calls.For(one.Gossip), two.GetNodeID(), "")
		wantError(t, err, calls.ErrNoHandler, false)

		must(t, calls.For(two.Gossip).Handle("echo", mirror, nil))
		_, err = echo.Call(t.Context(), calls.For(one.Gossip), two.GetNodeID(), "")
		must(t, err)
	})
}

func TestStoppedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, one, two := pair(t)
		e := calls.For(one.Gossip)
		must(t, e.Handle("wait", func(ctx context.Context, _ calls.Caller, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, nil
		}, nil))
		result := make(chan error, 1)
		go func() { _, err := e.Call(t.Context(), one.GetNodeID(), "wait", nil); result <- err }()
		synctest.Wait()
		must(t, one.Stop())
		wantError(t, <-result, gossip.ErrStopped, true)

		must(t, two.Stop())
		for _, e := range []*calls.Endpoint{e, calls.For(two.Gossip)} {
			_, err := echo.Call(t.Context(), e, two.GetNodeID(), "")
			wantError(t, err, gossip.ErrStopped, false)
		}
	})
}

func TestHungHandlerAffectsNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, one, two := pair(t)
		caller, callee, id := calls.For(one.Gossip), calls.For(two.Gossip), two.GetNodeID()
		release := make(chan struct{})
		defer close(release)
		hang := func(context.Context, calls.Caller, []byte) ([]byte, error) { <-release; return nil, nil }
		must(t, callee.Handle("hang", hang, nil))
		must(t, callee.Handle("unlimited", hang, &calls.Options{MaxConcurrent: 1e6}))
		must(t, callee.Handle("echo", mirror, nil))
		// The function flood makes n calls that stay in progress if they can, and counts those that were turned away.
		flood := func(ctx context.Context, method string, n int) (busy int) {
			results := make(chan error, n)
			for range n {
				go func() { _, err := caller.Call(ctx, id, method, nil); results <- err }()
				synctest.Wait()
			}
			for len(results) > 0 {
				wantError(t, <-results, calls.ErrBusy, false)
				busy++
			}
			return busy
		}

		ctx, cancel := context.WithCancel(t.Context())
		if got := flood(ctx, "hang", 1000); got != 1000-128 {
			t.Errorf("%d calls were turned away, want all but 128", got)
		}
		_, err := echo.Call(ctx, caller, id, "")
		must(t, err)
		if got := flood(ctx, "unlimited", calls.MaxPending); got != 128 {
			t.Errorf("%d calls exceeded MaxPending, want 128", got)
		}
		cancel() // frees the slots of the connection, but not those of the handler
		synctest.Wait()
		_, err = echo.Call(t.Context(), caller, id, "")
		must(t, err)
		if got := flood(t.Context(), "hang", 1); got != 1 || caller.Stats().Dials != 1 {
			t.Errorf("%d calls were turned away, and the stats are %+v; want 1, on the same connection",
				got, caller.Stats())
		}

		if err := two.Stop(); !strings.Contains(fmt.Sprint(err), `call handler "hang" (128)`) {
			t.Errorf("Run = %v, want an error that names the handler", err)
		}
	})
}

func TestFloodedMethodsLeavePlacesForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, one, two := pair(t)
		caller, callee, id := calls.For(one.Gossip), calls.For(two.Gossip), two.GetNodeID()
		must(t, callee.Handle("echo", mirror, nil))
		for i, want := range []int{calls.MaxPending, 128, 96, 72} {
			method, before := fmt.Sprint("hang", i), callee.Stats().Running
			must(t, callee.Handle(method, hang, &calls.Options{MaxConcurrent: 1e6}))
			for range want + 10 {
				go caller.Call(t.Context(), id, method, nil)
			}
			synctest.Wait()
			if got := callee.Stats().Running - before; got != want {
				t.Errorf("%d calls of %s are running, want %d", got, method, want)
			}
			_, err := echo.Call(t.Context(), caller, id, "")
			must(t, err)
		}
	})
}

func TestUnknownNamesAllocateNothingLasting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, one, two := pair(t)
		caller, callee := calls.For(one.Gossip), calls.For(two.Gossip)
		heapAfter := func(from, to int) int {
			for i := from; i < to; i++ {
				_, err := caller.Call(t.Context(), two.GetNodeID(), fmt.Sprintf("%0128d", i), nil)
				wantError(t, err, calls.ErrNoHandler, false)
			}
			return heap.Live()
		}
		before := heapAfter(0, 100)
		grown := heapAfter(100, 10_100) - before
		t.Logf("the heap grew by %d bytes", grown)
		if grown > 200_000 || callee.Stats().NoHandler != 10_100 {
			t.Errorf("names of 1,280,000 bytes left %d bytes on the heap, and the stats %+v", grown, callee.Stats())
		}
	})
}

// The callee finds a request and its cancellation waiting together. The seeds vary which it gets to first.
func TestCanceledRequestDoesNotStartHandler(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := newCluster(s, 2, nil)
		must(s, c.App(1).Handle("write", func(ctx context.Context, _ calls.Caller, _ []byte) ([]byte, error) {
			if ctx.Err() != nil {
				s.Error("the handler started with a canceled context")
			}
			return nil, nil
		}, nil))
		_, err := c.App(0).Call(s.Context(), 2, "write", nil)
		must(s, err)
		s.Faults(fault.Fault{Kind: fault.Pause, At: s.Now(), For: time.Second, Nodes: []int{1}})
		s.RunFor(time.Millisecond)
		ctx, cancel := context.WithTimeout(s.Context(), 100*time.Millisecond)
		defer cancel()
		_, err = c.App(0).Call(ctx, 2, "write", nil)
		wantError(s, err, context.DeadlineExceeded, true)
		s.RunFor(2 * time.Second)
		got := c.App(1).Stats()
		s.Sometimes("the handler is skipped", got.Handled == 1)
		if got.Running != 0 {
			s.Errorf("Running = %d, want 0", got.Running)
		}
	})
}
