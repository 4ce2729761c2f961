package gossiptest

// This file runs a node or an application until its test ends, and then stops it.

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// stopTimeout is how long to wait for a node with a manual clock to stop; see goroutines.Stopwatch. After that, the test
// helper advances the clock so that the node's own shutdown timeout can expire. Otherwise a blocked callback would
// hang the test.
const stopTimeout = 3 * time.Second

// hungDrain is how long an application without a known manual clock may take to stop before it gets a warning. It exceeds the
// 30 seconds that process supervisors commonly allow.
const hungDrain = time.Minute

// A stopPolicy says what to do about an application that does not stop.
type stopPolicy struct {
	label string       // precedes the error of Run
	clock clock.Manual // that of the application's node, or nil if it is unknown or not manual

	// isPatient delays the first advance of the clock until the wait counts as a hang, because the application may be slow
	// to stop on purpose.
	isPatient bool
}

// A runningApp is an application whose Run method has been called on its own goroutine.
type runningApp struct {
	t      testing.TB
	policy stopPolicy
	cancel context.CancelFunc // cancels the context of Run
	done   chan struct{}      // closed when Run returns
	result error              // valid once done is closed

	isStopped atomic.Bool // whether the test has called stop, and so received the result itself
}

// runUntilStopped runs app on a new goroutine until the method stop of the result is called or the test finishes.
func runUntilStopped(t testing.TB, app App, policy stopPolicy) *runningApp {
	t.Helper()
	// t.Context is canceled before any cleanup runs. Ignore that cancellation so that each application or node is
	// stopped by its own cleanup, one after another, instead of concurrently.
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	r := &runningApp{t: t, policy: policy, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(r.done)
		r.result = app.Run(ctx)
	}()
	t.Cleanup(func() {
		// A test may end during a partition or at a limit, and the writes that are lost then no longer matter.
		if err := r.end(); err != nil && !r.isStopped.Load() && !t.Skipped() && !errors.Is(err, hook.ErrLoss) {
			t.Errorf("gossiptest: %sRun: %v", policy.label, err)
		}
	})
	return r
}

// stop ends the application for the test, and returns the result of Run.
func (r *runningApp) stop() error {
	r.isStopped.Store(true)
	return r.end()
}

func (r *runningApp) end() error {
	r.cancel()
	wait := stopTimeout
	switch {
	case !r.policy.isPatient:
	case r.policy.clock != nil:
		awaitOrWarn(r.t, r.done, hungWait, "the Run method passed to Start has not returned, although its context is canceled, "+
			"so the manual clock of its node now advances until it does")
		wait = 0
	default:
		awaitOrWarn(r.t, r.done, hungDrain, "the Run method passed to Start has not returned, although its context is canceled. "+
			"If it runs a node with a manual clock, a callback or handler may be blocked")
	}
	const mostAdvances = 1000 // lets a bubble report the deadlock of a Run that no time can end
	for i := 0; i < mostAdvances && r.policy.clock != nil && !isClosedWithin(r.done, wait); i++ {
		r.policy.clock.Advance(time.Minute)
		wait = stopTimeout
	}
	<-r.done
	return r.result
}
