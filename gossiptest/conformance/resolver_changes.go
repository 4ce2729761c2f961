package conformance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	defaultLag = 2 * time.Second // default of ResolverHarness.Lag
	changes    = 4               // number of changes that a case makes
)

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

// firstAddrs is like firstResult for a source that works, so it repeats a lookup that fails while the resolver is loading.
func (tr *resolverTrial) firstAddrs(ctx context.Context) (addrs []transport.Addr, err error) {
	eventually(tr.lag(tr.watch(ctx)), func() bool {
		addrs, err = tr.r.Resolve(ctx)
		return len(addrs) > 0
	})
	return addrs, err
}

// firstAnswer is like firstAddrs for a source that may be empty.
func (tr *resolverTrial) firstAnswer(ctx context.Context) (addrs []transport.Addr, err error) {
	if addrs, err = tr.r.Resolve(ctx); err == nil {
		return addrs, nil
	}
	return tr.answerWithin(ctx, tr.lag(tr.watch(ctx)))
}

// answerWithin repeats a lookup that fails, as a node does, for up to limit.
func (tr *resolverTrial) answerWithin(ctx context.Context, limit time.Duration) (addrs []transport.Addr, err error) {
	eventually(limit, func() bool {
		addrs, err = tr.r.Resolve(ctx)
		return err == nil || len(addrs) > 0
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
			got, failed := tr.answerWithin(ctx, lag) // the change may have restarted the source, or rotated its credentials
			tr.mustFollow(recoverRule, fmt.Sprintf("for %v (the harness's Lag) after change %d: resolve", lag, n+1), failed)
			err = sameAddrs(got, want)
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
		tr.doesNotApply(notWatching)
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
	for i, w := range watches {
		tr.wantResumed(ctx, w, fmt.Sprintf("caller %d of Watch", i+1))
	}
}

// tryWatchEnds checks that Watch returns when its context is done, even while another call continues.
func tryWatchEnds(ctx context.Context, tr *resolverTrial) {
	if w := tr.watch(ctx); !w.running() && w.err == nil {
		tr.doesNotApply(notWatching)
	}
	watching, stop := context.WithCancel(ctx)
	w := tr.watch(watching)
	stop()
	tr.awaitCanceled(ctx, "Watch", watchEndsRule, background(func() error { <-w.ended; return nil }))
	<-tr.watch(watching).ended
	if !isShort() {
		tr.crowdWatches(ctx)
	}
}

// crowdWatches finds a Watch that occupies a connection from the pool that Resolve needs. The result is advice, because
// the contract does not say how many nodes may share a resolver.
func (tr *resolverTrial) crowdWatches(ctx context.Context) {
	const watches = 33
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for range watches {
		go tr.watcher.Watch(ctx, func() {})
	}
	sleep(ctx, 10*tick)
	if _, err := lookUp(ctx, tr.r, minPatience); errors.Is(err, context.DeadlineExceeded) {
		tr.advise(fmt.Sprintf("beside %d calls of Watch, Resolve has timed out; do not let Watch occupy what Resolve needs, "+
			"such as a pooled connection", watches), sharedResolverRule)
	}
}
