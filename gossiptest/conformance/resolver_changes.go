package conformance

import (
	"context"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	defaultLag    = 2 * time.Second // default of ResolverHarness.Lag
	watchAttempts = 3               // number of immediate errors from Watch that fail a case
	changes       = 4               // number of changes that a case makes
)

const notWatching = "the resolver is not a resolver.Watcher, or has nothing to watch; implement Watch if its source reports changes"

// A watch runs the resolver's Watch method as a node does.
type watch struct {
	changed chan struct{} // holds a token if a change was reported; buffered
	ended   chan struct{} // closed when Watch will not be called again
	err     error         // the last error from Watch; may be read once ended is closed
}

// watch starts watching until ctx is done. If the resolver is not a Watcher, the watch has already ended.
func (tr *resolverTrial) watch(ctx context.Context) *watch {
	w := &watch{changed: make(chan struct{}, 1), ended: make(chan struct{})}
	watcher, isPersistent := tr.watcher, tr.isPersistent // the case may replace the fields
	if watcher == nil {
		close(w.ended)
		return w
	}
	go func() {
		defer close(w.ended)
		for failures := 0; failures < watchAttempts; failures++ {
			begin := time.Now()
			if w.err = watcher.Watch(ctx, w.report); w.err == nil || ctx.Err() != nil {
				return
			}
			w.report() // a change may be missed between two calls
			if time.Since(begin) >= time.Second {
				failures = 0 // a source may end every watch after some time
			}
			sleep(ctx, tick<<failures)
			if isPersistent {
				failures = min(failures, watchAttempts-2)
				w.report()
			}
		}
	}()
	tr.waitIdle(ctx) // let Watch subscribe
	return w
}

func (w *watch) report() {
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

// lag returns how long the resolver may take to catch up with its source.
func (tr *resolverTrial) lag(w *watch) time.Duration {
	switch {
	case tr.harness.Lag != 0:
		return max(tr.harness.Lag, 0)
	case w.running():
		return tr.timeout / (changes + 1)
	}
	return min(defaultLag, tr.timeout/(changes+1))
}

// eventually calls ok until it returns true. It gives up if a call that began after the limit returns false.
func eventually(limit time.Duration, ok func() bool) {
	begin := time.Now()
	for n := 0; ; n++ {
		if late := time.Since(begin) >= limit; ok() || late {
			return
		}
		time.Sleep(backoff.New(time.Millisecond, 100*time.Millisecond).At(n))
	}
}

// firstResult calls Resolve until it returns addresses or an error. A resolver that is still loading its source
// knows no peers yet, which is a valid result. A Watcher keeps watching for the rest of the case.
func (tr *resolverTrial) firstResult(ctx context.Context) (addrs []transport.Addr, err error) {
	eventually(tr.lag(tr.watch(ctx)), func() bool {
		addrs, err = tr.r.Resolve(ctx)
		return len(addrs) > 0 || err != nil
	})
	return addrs, err
}

// tryFreshResults checks that Resolve reflects each change within the harness's Lag.
func tryFreshResults(ctx context.Context, tr *resolverTrial) {
	w := tr.watch(ctx)
	lagged := false
	for n := range changes {
		var want []transport.Addr
		tr.onTest(ctx, func() { want = tr.change() })
		lag := tr.lag(w)
		limit := lag
		// Polling would hide a resolver that is always one call behind, so the last change gets no polling.
		if lagged && n == changes-1 && !w.running() {
			time.Sleep(lag)
			limit = 0
		}
		var err error
		eventually(limit, func() bool {
			err = sameAddrs(tr.resolve(ctx), want)
			lagged = lagged || err != nil
			return err == nil
		})
		tr.mustAfter(fmt.Sprintf("%v (the harness's Lag) after change %d", lag, n+1), err)
		for range 2 {
			tr.mustAfter(fmt.Sprintf("after %d changes", n+1), wantAddrs(ctx, tr.r, want))
		}
	}
	tr.maybeNotChecked("credentials that expire, if the source needs any, unless each change of Changing also rotates them")
}

// tryWatchReports checks that each change is reported to each of two callers of Watch, as for two nodes that share
// the resolver.
func tryWatchReports(ctx context.Context, tr *resolverTrial) {
	watches := []*watch{tr.watch(ctx), tr.watch(ctx)}
	if !watches[0].running() && watches[0].err == nil {
		tr.skip(notWatching)
	}
	for n := range changes {
		var want []transport.Addr
		tr.onTest(ctx, func() { want = tr.change() })
		for i, w := range watches {
			// The first change may precede the subscription, in which case Watch does not have to report it.
			err := tr.awaitReport(ctx, w, want)
			if n > 0 {
				tr.mustAfter(fmt.Sprintf("change %d, caller %d of Watch", n+1, i+1), err)
			}
		}
	}
}

// awaitReport waits for a report after which Resolve returns want.
func (tr *resolverTrial) awaitReport(ctx context.Context, w *watch, want []transport.Addr) error {
	lag := max(tr.lag(w), min(defaultLag, tr.timeout/(changes+1))) // a report is asynchronous even if results are not
	limit := time.NewTimer(lag)
	defer limit.Stop()
	err := fmt.Errorf("changed was not called within %v", lag)
	for {
		select {
		case <-w.changed:
			stale := wantAddrs(ctx, tr.r, want)
			if stale == nil {
				return nil
			}
			err = fmt.Errorf("after the last call of changed within %v: %w", lag, stale)
		case <-w.ended:
			return w.err // nil means that there is nothing to watch
		case <-limit.C:
			return err
		}
	}
}

// tryWatchEnds checks that Watch returns when its context is done, even while another call continues.
func tryWatchEnds(ctx context.Context, tr *resolverTrial) {
	if w := tr.watch(ctx); !w.running() && w.err == nil {
		tr.skip(notWatching)
	}
	watching, stop := context.WithCancel(ctx)
	w := tr.watch(watching)
	stop()
	<-w.ended
	<-tr.watch(watching).ended
}
