package clocktest_test

import (
	"context"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
	"github.com/grapevine-go/grapevine/transport"
)

// The clocks of a cluster. All but the first two are Mocks.
const (
	inBubble = "bubble"
	kitClock = "kit"
	in1970   = "1970"
	wrapped  = "wrapped" // in 1970, behind a wrapper
	hoursAgo = "hours-ago"
	today    = "today"
	in2040   = "2040"
)

// The kinds of context.
const (
	noDeadline   = "none"
	realDeadline = "real"
	mockDeadline = "mock" // from the nodes' Mock or, beside the kit's clock, from a new one
)

const (
	// generous is the timeout of an operation that should succeed.
	generous = time.Hour

	// patience is how long a test waits for something that needs no time on a manual clock; see goroutines.Stopwatch.
	patience = 10 * time.Second
)

// A cell says on which clock an operation runs, and with which kind of context.
type cell struct{ clock, context string }

func (c cell) String() string { return c.clock + "," + c.context }

// A cluster is three nodes from gossiptest.StartNode, on the clock of a cell.
type cluster struct {
	cell
	t       *testing.T
	mock    *bclock.Mock // nil in a bubble
	kit     *gossiptest.Clock
	network *gossiptest.Network
	a, b, c *grapevine.Node
}

func newCluster(t *testing.T, c cell) *cluster {
	e := &cluster{cell: c, t: t}
	e.network = gossiptest.NewNetwork(e.newClock(), nil)
	e.a, e.b, e.c = e.start("a"), e.start("b"), e.start("c")
	return e
}

func (e *cluster) newClock() clock.Clock {
	if e.clock == inBubble {
		return clock.System()
	}
	e.mock = bclock.NewMock()
	switch e.clock {
	case kitClock:
		e.kit = gossiptest.NewClock(time.Time{})
		return e.kit
	case wrapped:
		return &gossipfake.Clock{Base: clock.Wrap(e.mock)}
	case hoursAgo:
		e.mock.Set(time.Now().Add(-2 * generous))
	case today:
		e.mock.Set(time.Now())
	case in2040:
		e.mock.Set(time.Date(2040, time.January, 1, 0, 0, 0, 0, time.UTC))
	}
	return clock.Wrap(e.mock)
}

func (e *cluster) start(name string) *grapevine.Node {
	return gossiptest.StartNode(e.t, e.network, grapevine.Config{Cluster: "c", Name: name, Dir: name, Persist: []string{"p:"}})
}

func (e *cluster) now() time.Time { return e.network.Clock().Now() }

func addrOf(n *grapevine.Node) transport.Addr { return transport.MakeAddr("mem", n.Addr()) }

// isolateA cuts node a off until the end of the test, when the nodes would otherwise wait for each other in real time.
func (e *cluster) isolateA() {
	e.network.Partition([]transport.Addr{addrOf(e.a)})
	e.t.Cleanup(e.network.Heal)
}

// advance lets time pass on all clocks of the cell.
func (e *cluster) advance(d time.Duration) {
	if e.clock == inBubble {
		synctest.Sleep(d)
		return
	}
	if e.kit != nil {
		gossiptest.Advance(e.t, e.kit, d)
	}
	gossiptest.Advance(e.t, e.mock, d)
}

// settle waits until all goroutines are blocked. Unlike advance, it fires no timer.
func (e *cluster) settle() {
	if e.clock == inBubble {
		synctest.Wait()
	} else if busy := new(goroutines.Waiter).Wait(patience); busy != "" {
		e.t.Fatalf("a goroutine does not block:\n%s", busy)
	}
}

// newContext returns a context of the cell's kind, which is canceled at the end of the test.
func (e *cluster) newContext(timeout time.Duration) (ctx context.Context, cancel func()) {
	switch e.context {
	case realDeadline:
		ctx, cancel = context.WithTimeout(context.Background(), timeout)
	case mockDeadline:
		ctx, cancel = e.mock.WithTimeout(context.Background(), timeout)
		ctx = e.watchErr(ctx)
	default:
		ctx, cancel = context.WithCancel(context.Background())
	}
	e.t.Cleanup(cancel)
	return ctx, cancel
}

// watchErr makes the test fail if Err is called before ctx is done. For a Mock's context, such a call can be a data race, which
// the race detector finds only in some schedules.
func (e *cluster) watchErr(ctx context.Context) context.Context {
	w := &watchedContext{Context: ctx}
	e.t.Cleanup(func() {
		if stack := w.earlyCall.Load(); stack != nil {
			e.t.Errorf("Err was called on a Mock's context that was not done; use contexts.Err:\n%s", *stack)
		}
	})
	return w
}

type watchedContext struct {
	context.Context
	earlyCall atomic.Pointer[[]byte]
}

func (w *watchedContext) Err() error {
	err := contexts.Err(w.Context)
	if err == nil {
		stack := debug.Stack()
		w.earlyCall.Store(&stack)
	}
	return err
}

// receive returns the next value from c. It does not move a manual clock.
func receive[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	ctx, cancel := goroutines.WithTimeout(context.Background(), patience)
	defer cancel()
	select {
	case v := <-c:
		return v
	case <-ctx.Done():
		t.Fatalf("still waiting for %s", what)
		panic("unreachable")
	}
}

// check and must end the test if a preparation fails. They panic, because they also run on the goroutine of an operation.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func errOf[T any](_ T, err error) error { return err }
