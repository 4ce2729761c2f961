package conformance

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"
)

// The code in this file finds a call that ignores the end of its context, and returns only at a timeout of its own. The
// result is advice, because the contracts set no time limit. A store that takes much longer fails; see store_blocked.go.

// lingerLimit is how long a call may keep waiting after its context was canceled.
const lingerLimit = 500 * time.Millisecond

var runnableState = regexp.MustCompile(`^[^[]*\[(running|runnable)`)

// A blockingCall is a call of a plugin that waits until its context is done.
type blockingCall struct {
	name, rule string
	call       func(context.Context)
}

// watchCanceled waits until a call whose context has been canceled returns, or has earned advice. It does not receive
// from done, which must be buffered.
func (tr *trial) watchCanceled(ctx context.Context, name, rule string, done <-chan error) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for waited, pause := time.Duration(0), 50*time.Microsecond; len(done) == 0; pause = min(2*pause, tick) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		case <-ticker.C:
			// On a busy machine, a call that has noticed the cancellation may still have to wait for a CPU.
			if !slices.ContainsFunc(tr.goroutines().running, runnableState.MatchString) {
				waited += tick
			}
		}
		if waited > lingerLimit && len(done) == 0 {
			tr.advise(fmt.Sprintf("%s was still waiting %v after its context was canceled; if a client library does not interrupt "+
				"a request in flight, close its connection or abandon the request", name, lingerLimit), rule)
			return
		}
	}
}

// awaitCanceled is like watchCanceled, but then waits for the result.
func (tr *trial) awaitCanceled(ctx context.Context, name, rule string, done <-chan error) error {
	tr.watchCanceled(ctx, name, rule, done)
	return <-done
}

// cancelInFlight cancels calls once they have had the time to send their requests, because many clients watch a context
// only until they have a connection. It ignores the results, since a short timeout of the plugin may come first.
func (tr *trial) cancelInFlight(ctx context.Context, calls ...blockingCall) {
	ending, cancel := context.WithCancel(ctx)
	defer cancel()
	var results []<-chan error
	for _, c := range calls {
		results = append(results, background(func() error { c.call(ending); return nil }))
	}
	for range 3 {
		sleep(ctx, tick)
		brief, stop := context.WithTimeout(ctx, 5*tick) // a plugin that polls is never idle
		tr.waitIdle(brief)
		stop()
	}
	cancel()
	for i, c := range calls {
		tr.watchCanceled(ctx, c.name, c.rule, results[i])
	}
	tr.lingering = append(tr.lingering, results...)
}

// awaitLingering gives the calls of cancelInFlight time to return, outside the time limit of the case. Otherwise they
// would overlap the harness's cleanup, and make a synctest bubble panic at its end.
func (tr *trial) awaitLingering() {
	limit := time.NewTimer(tr.recovery())
	defer limit.Stop()
	for _, done := range tr.lingering {
		select {
		case <-done:
		case <-limit.C:
			return
		}
	}
}
