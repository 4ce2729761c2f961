package conformance

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// The cases in this file make lookups fail, and check the resolver during and after the failure.

// A flakyResolver is what the outage case has learned about the resolver from the harness's Flaky. The recovers case needs
// that to judge the lookups of a resolver whose source has never worked, and may not call Flaky a second time.
type flakyResolver struct {
	mu    sync.Mutex // guards whole
	whole wholeList  // has the result before any failure, or is zero if the outage case has not passed
}

func (f *flakyResolver) set(whole wholeList) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.whole = whole
}

func (f *flakyResolver) get() wholeList {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.whole
}

func (tr *resolverTrial) useFlaky(ctx context.Context) (setFailing func(bool)) {
	tr.onTest(ctx, func() { tr.r, tr.setFailing = tr.harness.Flaky(tr.t) })
	tr.use(tr.r)
	return func(isFailing bool) { tr.onTest(ctx, func() { tr.setFailing(isFailing) }) }
}

func hasAtLeast(n int) func([]transport.Addr) error {
	return func(got []transport.Addr) error {
		if len(got) > 0 && len(setOf(got)) < n {
			return fmt.Errorf("the resolver returned only %d of %d addresses", len(setOf(got)), n)
		}
		return isNotEmpty(got)
	}
}

// checkFailure checks a lookup whose source has the addresses all, but fails. The result may be an error, come from a
// cache, or be a fallback. It may be a part of all only if mayBePartial is set.
func checkFailure(got []transport.Addr, err error, all []transport.Addr, mayBePartial bool) error {
	found, known := setOf(got), setOf(all)
	isPart := len(found) < len(known) && isSubset(got, all)
	switch {
	case err != nil && len(got) > 0:
		return fmt.Errorf("the resolver returned both %s and error %v", showAddrs(got), err)
	case err != nil || !isPart:
	case len(got) == 0:
		return errors.New("the resolver returned no addresses and a nil error, want an error or the addresses of its source")
	case !mayBePartial:
		return fmt.Errorf("the resolver returned %d of %d addresses and a nil error, want an error or all of them; "+
			"if it has several sources, set the harness's Partly", len(found), len(known))
	}
	return nil
}

// A wholeList is what the suite knows about a source that does not change. The zero value accepts every result.
type wholeList struct {
	addrs []transport.Addr

	// isSynchronous is set if the resolver has shown that it reports a missing list as an error. A resolver that loads
	// its source in the background may return no addresses instead, because it knows no peers yet.
	isSynchronous bool
}

// checkWhole checks a lookup that follows a failure. The resolver may still be recovering, but must not pass off a part of
// the list as all of it, as it does if it resumes at the page that has failed.
func (tr *resolverTrial) checkWhole(got []transport.Addr, err error, whole wholeList) error {
	hasSources := tr.harness.Partly != nil // they may recover in turn, and the first may be empty
	if len(whole.addrs) == 0 || len(got) == 0 && (!whole.isSynchronous || hasSources) {
		return nil
	}
	return checkFailure(got, err, whole.addrs, hasSources)
}

// wantWatching fails the case if w, which was running before a failure of the source, has given up.
func (tr *resolverTrial) wantWatching(w *watch, circumstances string) {
	if !w.running() && w.err == nil {
		tr.cite(reportRule)
		tr.fatalf("%s: Watch has returned nil, so the node does not call it again; return an error instead", circumstances)
	}
}

// tryResolverOutage lets a source fail that has worked, in each of its modes.
func (f *flakyResolver) tryResolverOutage(ctx context.Context, tr *resolverTrial) {
	f.set(wholeList{})
	setFailing := tr.useFlaky(ctx)
	var uncached requestCounter
	first, _ := lookUp(uncached.attach(ctx), tr.r, tr.patience())
	perLookup := uncached.take()
	w := tr.watch(ctx)
	var all []transport.Addr
	tr.mustAfter("before the source has failed", tr.awaitResult(ctx, func(got []transport.Addr) error {
		all = got
		return isNotEmpty(got)
	}))
	whole, n := wholeList{addrs: all}, len(setOf(all))
	isWatching := w.running()
	hasWatched := w.isHealthy(ctx) // the source from Flaky may support only lookups
	var hasFailed atomic.Bool
	judge := func(got []transport.Addr, err error) error {
		if err != nil {
			hasFailed.Store(true)
		}
		return checkFailure(got, err, all, tr.harness.Partly != nil)
	}
	check := func() error { return judge(lookUp(ctx, tr.r, time.Second)) }
	_, requests, _ := tr.countRequests(ctx)
	var kinds failureKinds
	for range failureModes {
		setFailing(true)
		got, made, err := tr.countRequests(ctx)
		kinds.note(made, err)
		wrong := judge(got, err)
		for i, hasTime := 0, tr.budget(300*time.Millisecond); i < 3 && wrong == nil && hasTime(); i++ {
			wrong = concurrently(check, check, check) // concurrent lookups may share one request, and must share its error
			if isWatching {
				sleep(ctx, 2*tick) // lets Watch notice the failure
			}
		}
		setFailing(false)
		tr.cite(failedRule)
		tr.mustAfter("while the source was failing", wrong)
		tr.cite(recoverRule)
		const what = "after the source has failed and recovered"
		whole.isSynchronous = len(first) > 0 && hasFailed.Load()
		tr.mustAfter(what, tr.awaitWhole(ctx, whole, hasAtLeast(n)))

		// The result may have come from a cache, with the first request to the source still to come.
		got, err = lookUp(ctx, tr.r, time.Second)
		tr.mustAfter(what, tr.checkWhole(got, err, whole))
		if isWatching {
			tr.wantWatching(w, what)
		}
	}
	if hasWatched {
		tr.wantSettled(w, max(tr.harness.Lag, tr.recovery()), "after the source has failed and recovered")
	}
	f.set(whole)

	if !hasFailed.Load() {
		tr.notChecked("a failed lookup after one that succeeded; let Flaky's setFailing affect every request, and shorten the resolver's cache")
	}
	if tr.harness.Partly != nil {
		tr.notChecked("a partial list during or after a failure, which several sources allow; also run the suite on one source, without Partly")
	}
	kinds.listUnseen(tr, requests)
	tr.checkRetries(ctx, whole, perLookup)
}

// tryResolverRecovers lets the source fail before the first lookup, and for many lookups after it has worked.
func (f *flakyResolver) tryResolverRecovers(ctx context.Context, tr *resolverTrial) {
	if tr.harness.Wrap != nil {
		tr.recoverWrapper(ctx)
	}
	if tr.harness.Flaky == nil {
		return
	}
	const what = "after the source has failed and recovered"
	whole := f.get()
	setFailing, n := tr.useFlaky(ctx), len(setOf(whole.addrs))
	for range failureModes {
		setFailing(true)
		var wrong error
		eventually(max(tr.harness.Lag, min(defaultLag, tr.timeout/10)), func() bool {
			got, err := lookUp(ctx, tr.r, time.Second)
			if len(got) == 0 && !whole.isSynchronous {
				return true // a resolver that loads its source in the background knows no peers yet
			}
			wrong = checkFailure(got, err, whole.addrs, tr.harness.Partly != nil)
			return wrong == nil || len(got) > 0
		})
		setFailing(false)
		tr.cite(failedRule)
		tr.mustAfter("while the source was failing from the start", wrong)
		tr.cite(recoverRule)
	}
	tr.watch(ctx)
	tr.mustAfter(what, tr.awaitWhole(ctx, wholeList{addrs: whole.addrs}, hasAtLeast(n))) // the first load may still be running

	setFailing(true)
	tr.fail(ctx, scaled(100, 3), time.Second)
	setFailing(false)
	tr.watch(ctx)
	tr.mustAfter(what, tr.awaitWhole(ctx, whole, hasAtLeast(n)))
}

// tryFirstLookupInterrupted cancels lookups at each of their steps, such as between two pages, until one
// succeeds. That finds a resolver that keeps a partial list, or the version of a list that it has not received.
func tryFirstLookupInterrupted(ctx context.Context, tr *resolverTrial) {
	const what = "after lookups were canceled part way"
	tr.interrupt(ctx, func(ending context.Context, _ int) {
		got, err := tr.r.Resolve(ending)
		tr.mustAfter(what, tr.checkWhole(got, err, wholeList{addrs: tr.harness.Want}))
	})
	tr.watch(ctx)
	tr.mustAfter(what, tr.awaitWanted(ctx))
}

// tryUpdateInterrupted cancels the lookup that follows a change at each of its steps. That finds a resolver that records
// the new version of its source before it has the addresses.
func tryUpdateInterrupted(ctx context.Context, tr *resolverTrial) {
	tr.watch(ctx)
	hasTime := tr.budget(time.Second)
	for range 3 { // the number of steps may depend on the change
		tr.interrupt(ctx, func(ending context.Context, _ int) {
			if !hasTime() {
				return
			}
			var want []transport.Addr
			tr.onTest(ctx, func() { want = tr.change() })
			tr.r.Resolve(ending)
			tr.mustAfter("after a change, and a lookup that was canceled part way", tr.awaitResult(ctx, isSet(want)))
		})
	}
}

// tryResolverCutOff keeps a resolver from its source for a moment, by denying it new files and sockets. Unlike the harness's
// Flaky, that works for a source that changes. So it finds a change that is lost in a failure, and a Watch that does not resume.
func tryResolverCutOff(ctx context.Context, tr *resolverTrial) {
	tr.needProcess()
	w := tr.watch(ctx)
	want := tr.follow(ctx, nil, 1, "after a change")
	isWatching := w.running()
	lookUpCutOff := func() ([]transport.Addr, error) {
		tr.waitIdle(ctx) // a server in this process should have accepted its connections
		cut := prepareCut(tr.earlier)
		defer denyDescriptors()()
		cut()
		if isWatching {
			defer sleep(ctx, 5*tick) // lets Watch notice the failure
		}
		return lookUp(ctx, tr.r, 200*time.Millisecond)
	}
	got, err := lookUpCutOff()
	tr.cite(failedRule)
	tr.mustAfter("without a connection or a file descriptor", checkFailure(got, err, want, true))
	tr.cite(recoverRule)

	const what = "after a change while the resolver could not reach its source"
	cutConnections(tr.earlier)
	tr.onTest(ctx, func() { want = tr.change() })
	lookUpCutOff()
	tr.mustAfter(what, tr.awaitResult(ctx, isSet(want)))
	tr.current = want
	if isWatching {
		tr.wantWatching(w, what)
		tr.awaitReport(ctx, w, tr.follow(ctx, nil, 1, what)) // this change may precede the new subscription
		tr.follow(ctx, w, 1, what)
	}
}
