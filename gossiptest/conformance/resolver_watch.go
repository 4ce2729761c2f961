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

// A watch runs the resolver's Watch method as a node does: it calls Watch again however often that fails.
type watch struct {
	changed chan struct{} // holds a token if a change was reported, or may have been missed; buffered
	ended   chan struct{} // closed when Watch will not be called again
	err     error         // the last result of Watch; may be read once ended is closed

	reports atomic.Int64          // the number of calls of changed
	failure atomic.Pointer[error] // the last error of Watch, or nil if it has called changed since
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
			err := watcher.Watch(ctx, w.report)
			w.err = err
			if err == nil || ctx.Err() != nil {
				return
			}
			w.failure.Store(&err)
			w.wake() // a change may be missed between two calls
			if time.Since(begin) >= time.Second {
				failures = 0 // a source may end every watch after some time
			}
			if !sleep(ctx, backoff.New(tick, 4*tick).At(failures)) {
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

// wantResumed fails the case if Watch has failed, and reports no further change within the harness's Lag. Its errors
// excuse any one missed change, so this makes as many as it takes, at growing intervals.
func (tr *resolverTrial) wantResumed(ctx context.Context, w *watch, circumstances string) {
	before := w.reports.Load()
	failure := w.failure.Load()
	if failure == nil {
		return
	}
	lag, begin := tr.reportLag(w), time.Now()
	isOver := func() bool {
		tr.progress.note()
		return w.reports.Load() != before || !w.running()
	}
	for pause, isLate := 2*tick, false; !isLate; pause = min(2*pause, lag/2) {
		isLate = time.Since(begin) >= lag
		if isLate {
			pause = lag // a Watch that has only just resumed may take that long to report a change
		}
		tr.onTest(ctx, func() { tr.current = slices.Clone(tr.change()) })
		eventually(pause, isOver)
		if isOver() {
			break
		}
	}
	tr.wantWatching(w, circumstances)
	if !isOver() {
		tr.cite(reportRule)
		tr.fatalf("%s: Watch has reported no change for %v (the harness's Lag) since it returned this error: %w", circumstances, lag, *failure)
	}
	tr.mustAfter(circumstances, tr.awaitResult(ctx, isSet(tr.current)))
}
