package conformance

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/transport"
)

const notWatching = "the resolver is not a resolver.Watcher, or has nothing to watch; implement Watch if its source reports changes"

const (
	maxWatchPause = 4 * tick // between two calls of Watch
	shortestWatch = 3 * tick // a call of Watch that fails sooner has failed immediately
)

// A watch runs the resolver's Watch method as a node does: it calls Watch again however often that fails.
type watch struct {
	changed chan struct{} // holds a token if a change was reported, or may have been missed; buffered
	ended   chan struct{} // closed when Watch will not be called again
	err     error         // the last result of Watch; may be read once ended is closed

	reports atomic.Int64          // the number of calls of changed
	failure atomic.Pointer[error] // the last error of Watch, or nil if it has called changed since

	rejection atomic.Pointer[error] // the last error of a call that failed immediately, or nil if a later call has lasted
}

// watch starts watching until ctx is done. If the resolver is not a Watcher, the watch has already ended.
func (tr *resolverTrial) watch(ctx context.Context) *watch {
	w := &watch{changed: make(chan struct{}, 1), ended: make(chan struct{})}
	watcher := tr.watcher // the case may replace the field
	if watcher == nil {
		close(w.ended)
		return w
	}
	go func() {
		defer close(w.ended)
		for failures := 0; ; failures++ {
			begin := time.Now()
			lasting := time.AfterFunc(shortestWatch, func() { w.rejection.Store(nil) })
			err := watcher.Watch(ctx, w.report)
			if lasting.Stop() && err != nil {
				w.rejection.Store(&err)
			}
			w.err = err
			if err == nil || ctx.Err() != nil {
				return
			}
			w.failure.Store(&err)
			w.wake() // a change may be missed between two calls
			if time.Since(begin) >= time.Second {
				failures = 0 // a source may end every watch after some time
			}
			if !sleep(ctx, backoff.New(tick, maxWatchPause).At(failures)) {
				return
			}
			w.wake()
		}
	}()
	tr.waitIdle(ctx) // let Watch subscribe
	return w
}

// report is the argument of Watch.
func (w *watch) report() {
	w.failure.Store(nil)
	w.reports.Add(1)
	w.wake()
}

func (w *watch) wake() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

func (w *watch) running() bool {
	select {
	case <-w.ended:
		return false
	default:
		return true
	}
}

// reportLag returns how long Watch may take to report a change, or may keep failing. A report is asynchronous even if
// results are not.
func (tr *resolverTrial) reportLag(w *watch) time.Duration {
	return max(tr.lag(w), min(defaultLag, tr.timeout/(changes+1)))
}

// awaitReport waits for a report after which Resolve returns want. A Watch that has failed may miss the change; see
// wantResumed.
func (tr *resolverTrial) awaitReport(ctx context.Context, w *watch, want []transport.Addr) error {
	defer tr.progress.note() // the waits for two callers of Watch must not add up to a hang
	lag := tr.reportLag(w)
	limit := time.NewTimer(lag)
	defer limit.Stop()
	err := fmt.Errorf("changed was not called within %v", lag)
	var again <-chan time.Time // is set after a failed lookup, which a node repeats without another report
	for {
		select {
		case <-w.changed:
		case <-again:
		case <-w.ended:
			return w.err // nil means that there is nothing to watch
		case <-limit.C:
			if w.failure.Load() != nil {
				return nil
			}
			if len(w.changed) == 0 {
				return err
			}
			<-w.changed // the report came during a slow lookup
			return wantAddrs(ctx, tr.r, want)
		}
		again = nil
		got, stale := tr.r.Resolve(ctx)
		if stale != nil {
			again = time.After(5 * tick)
		} else if stale = sameAddrs(got, want); stale == nil {
			return nil
		}
		err = fmt.Errorf("after the last call of changed within %v: %w", lag, stale)
	}
}

// isHealthy gives Watch the time to fail, and reports whether it is running and has not done so.
func (w *watch) isHealthy(ctx context.Context) bool {
	if !w.running() {
		return false
	}
	sleep(ctx, 10*tick)
	return w.failure.Load() == nil && w.rejection.Load() == nil
}

// wantSettled fails the case if the calls of Watch keep failing immediately for longer than limit. It does not help that
// such a call reports a change, because the node makes it ever more rarely.
func (tr *resolverTrial) wantSettled(w *watch, limit time.Duration, circumstances string) {
	var err *error
	eventually(limit+maxWatchPause+shortestWatch, func() bool {
		tr.progress.note()
		err = w.rejection.Load()
		return err == nil || !w.running()
	})
	if err != nil && w.running() {
		tr.cite(reportRule)
		tr.fatalf("%s: each call of Watch has failed immediately for %v (see the harness's Lag): %w", circumstances, limit, *err)
	}
}

// wantResumed fails the case if Watch has failed, and does not go on to report changes.
func (tr *resolverTrial) wantResumed(ctx context.Context, w *watch, circumstances string) {
	// Watch may miss one change while it connects, and another because that change restarts the source.
	const attempts = 3
	lag := tr.reportLag(w)
	tr.wantSettled(w, lag, circumstances)
	before := w.reports.Load()
	failure := w.failure.Load()
	if failure == nil {
		return
	}
	isOver := func() bool {
		tr.progress.note()
		return w.reports.Load() != before || !w.running()
	}
	for range attempts {
		tr.onTest(ctx, func() { tr.current = slices.Clone(tr.change()) })
		eventually(lag, isOver)
		tr.wantSettled(w, lag, circumstances)
		if isOver() {
			break
		}
	}
	tr.wantWatching(w, circumstances)
	if !isOver() {
		tr.cite(reportRule)
		tr.fatalf("%s: Watch has reported none of %d changes within %v (the harness's Lag) since it returned this error: %w",
			circumstances, attempts, lag, *failure)
	}
	tr.mustAfter(circumstances, tr.awaitResult(ctx, isSet(tr.current)))
}
