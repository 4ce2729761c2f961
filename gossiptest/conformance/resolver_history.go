package conformance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// lookUp calls Resolve as a node does, with a context that has a deadline and ends after the call.
func lookUp(ctx context.Context, r resolver.Resolver, limit time.Duration) ([]transport.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return r.Resolve(ctx)
}

// awaitResult repeats the lookup until check accepts its result. It allows for a resolver that backs off.
func (tr *resolverTrial) awaitResult(ctx context.Context, check func([]transport.Addr) error) error {
	return tr.awaitWhole(ctx, wholeList{}, check)
}

// awaitWhole is like awaitResult for a source that does not change. It fails at the first partial result instead of
// repeating the lookup, because a node takes that result for the whole list.
func (tr *resolverTrial) awaitWhole(ctx context.Context, whole wholeList, check func([]transport.Addr) error) error {
	limit := max(tr.harness.Lag, tr.timeout/2)
	var wrong error
	err := tr.retry(ctx, limit, func() error {
		addrs, err := lookUp(ctx, tr.r, tr.patience())
		wrong = tr.checkWhole(addrs, err, whole)
		switch {
		case wrong != nil:
			return nil // another attempt would hide the fault
		case err != nil:
			return fmt.Errorf("resolve: %w", err)
		}
		return check(addrs)
	})
	if err != nil {
		return fmt.Errorf("for %v: %w", limit, err)
	}
	return wrong
}

// awaitWanted waits for the complete result of the resolver from the harness's New.
func (tr *resolverTrial) awaitWanted(ctx context.Context) error {
	return tr.awaitWhole(ctx, wholeList{addrs: tr.harness.Want}, tr.isWanted)
}

func isSet(want []transport.Addr) func([]transport.Addr) error {
	return func(got []transport.Addr) error { return sameAddrs(got, want) }
}

func isNotEmpty(got []transport.Addr) error {
	if len(got) == 0 {
		return errors.New("the resolver returned no addresses")
	}
	return nil
}

// isWanted checks a result of the resolver from the harness's New.
func (tr *resolverTrial) isWanted(got []transport.Addr) error {
	if tr.harness.Want == nil {
		return nil
	}
	return sameAddrs(got, tr.harness.Want)
}

// follow makes n changes in a row, and checks that the resolver catches up. If w is not nil, that watch must report the
// result. It returns the new addresses.
func (tr *resolverTrial) follow(ctx context.Context, w *watch, n int, circumstances string) (want []transport.Addr) {
	tr.onTest(ctx, func() {
		for range n {
			want = tr.change()
		}
	})
	tr.catchUp(ctx, w, want, circumstances)
	if w != nil {
		tr.wantResumed(ctx, w, circumstances)
	}
	return tr.current
}

// catchUp is the part of follow that comes after the changes, whose result is want.
func (tr *resolverTrial) catchUp(ctx context.Context, w *watch, want []transport.Addr, circumstances string) {
	isNew := sameAddrs(want, tr.current) != nil // several changes may cancel out
	tr.current = slices.Clone(want)
	var unreported error
	if w != nil && isNew {
		unreported = tr.awaitReport(ctx, w, want)
	}
	// Watch need not report a change that Resolve does not return, so a stale result comes first.
	tr.mustAfter(circumstances, tr.awaitResult(ctx, isSet(want)))
	tr.mustFollow(reportRule, circumstances, unreported)
	if w != nil && isNew {
		tr.wantWatching(w, circumstances)
	}
}

// subscribe starts a watch and makes a change, by which time Watch has reached its source. It returns nil if the resolver
// has nothing to watch.
func (tr *resolverTrial) subscribe(ctx context.Context) *watch {
	w := tr.watch(ctx)
	want := tr.follow(ctx, nil, 1, "after a change")
	tr.awaitReport(ctx, w, want) // the change may precede the subscription
	tr.progress.note()
	if !w.running() {
		return nil
	}
	return w
}

// tryWatchAgain ends one of two watches and starts another, as when one of the nodes that share a resolver restarts.
func tryWatchAgain(ctx context.Context, tr *resolverTrial) {
	for _, what := range []string{"after another watch has ended", "after all earlier watches have ended"} {
		first, stopFirst := context.WithCancel(ctx)
		defer stopFirst()
		second, stopSecond := context.WithCancel(ctx)
		defer stopSecond()
		ended, w := tr.watch(first), tr.subscribe(second)
		if w == nil {
			tr.doesNotApply(notWatching)
		}
		stopFirst()
		<-ended.ended
		for range 2 {
			tr.follow(ctx, w, 1, what)
		}
		stopSecond()
		<-w.ended
	}
}

// tryFirstCall finds a resolver that keeps the context or the result of the call that made it connect to its source.
func tryFirstCall(ctx context.Context, tr *resolverTrial) {
	const what = "after the contexts of the first calls have ended"
	lookUp(ctx, tr.r, 0)
	lookUp(ctx, tr.r, tr.patience()) // may fail if the source is empty before its first change
	tr.watch(ctx)
	if tr.change == nil {
		tr.mustAfter(what, tr.awaitWanted(ctx))
		return
	}
	for range 2 {
		tr.follow(ctx, nil, 1, what)
	}
}

// fail makes up to n lookups that may fail.
func (tr *resolverTrial) fail(ctx context.Context, n int, limit time.Duration) (made int) {
	for hasTime := tr.budget(time.Second); made < n && hasTime(); made++ {
		lookUp(ctx, tr.r, limit)
	}
	return made
}

// use makes r the resolver under test.
func (tr *resolverTrial) use(r resolver.Resolver) {
	tr.watcher, _ = plugin.As[resolver.Watcher](r)
	tr.r = countedResolver{r, &tr.progress}
}

func (tr *resolverTrial) recoverWrapper(ctx context.Context) {
	addrs := slices.Clone(tr.wantAddrs(ctx)) // a wrapper that filters addresses accepts these
	if len(addrs) == 0 {
		addrs = []transport.Addr{transport.MakeAddr("tcp", "127.0.0.1:7946")}
	}
	wrap := func(r resolver.Resolver) {
		tr.onTest(ctx, func() { r = tr.harness.Wrap(r) })
		tr.use(r)
	}
	working := probeResolver{addrs: addrs}.Resolve
	hasSource := func(got []transport.Addr) error { // a wrapper may add addresses, such as a fallback
		if !slices.ContainsFunc(got, func(a transport.Addr) bool { return slices.Contains(addrs, a) }) {
			return fmt.Errorf("the wrapper returned %s, although its source has %s", showAddrs(got), showAddrs(addrs))
		}
		return nil
	}
	wrap(resolver.Func(working))
	if got, _ := tr.firstResult(ctx); hasSource(got) != nil {
		tr.notChecked("the wrapper, because it does not pass on the addresses of its source; let New return some that it accepts")
		return
	}
	for _, outage := range []struct {
		what    string
		resolve resolver.Func
	}{
		{"failed", probeResolver{err: errOutage}.Resolve},
		{"had no addresses", probeResolver{}.Resolve},
		{"not responded", func(call context.Context) ([]transport.Addr, error) {
			select {
			case <-call.Done():
				return nil, call.Err()
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}},
	} {
		source := new(probeSource)
		source.set(outage.resolve)
		wrap(source)
		for _, n := range []int{1, scaled(100, 3)} {
			source.set(outage.resolve)
			tr.fail(ctx, n, 2*time.Millisecond)
			source.set(working)
			tr.mustAfter("after the source had "+outage.what+" for a while", tr.awaitResult(ctx, hasSource))
		}
	}

	source := &probeWatcher{addrs: addrs}
	wrap(source)
	if w := tr.watch(ctx); !w.running() && source.calls.Load() == 1 {
		tr.cite(reportRule)
		tr.fatalf("after the Watch of its source has failed, the wrapper's has returned %v and does not watch again", w.err)
	}
}

// tryResolveWithoutDescriptors makes the first lookup of a resolver fail that uses files or the network.
func tryResolveWithoutDescriptors(ctx context.Context, tr *resolverTrial) {
	tr.needProcess()
	restore := denyDescriptors()
	_, err := lookUp(ctx, tr.r, 200*time.Millisecond)
	restore()
	if err == nil {
		tr.doesNotApply("a lookup opens no file or socket; if the resolver can, let New use a real source")
	}
	tr.watch(ctx)
	tr.mustAfter("after the first lookup had found no file descriptor", tr.awaitWanted(ctx))
}

// tryResolverLosesConnection breaks the connections to a source that runs in this process, or behind Proxy.
func tryResolverLosesConnection(ctx context.Context, tr *resolverTrial) {
	tr.needProcess()
	w := tr.subscribe(ctx)
	isCut := cutConnections(tr.earlier) || tr.servers.isUsed.Load()
	tr.servers.cut() // includes Unix sockets
	if !isCut {
		if !hasConnection() {
			tr.doesNotApply("the resolver keeps no connection to a server")
		}
		tr.skip("the resolver keeps no TCP connection to a server in this process; in Changing, connect to conformance.Proxy(t, server)")
	}
	sleep(ctx, 5*tick)
	for range 2 { // the first change may fall between two connections
		tr.follow(ctx, w, 1, "after the connection to the source was lost")
	}
}

// tryManyLookups finds what each lookup leaves behind, such as the body of a response.
func tryManyLookups(ctx context.Context, tr *resolverTrial) {
	const lookups = 300
	want := tr.wantAddrs(ctx)
	first, checkLeaks := len(tr.resolve(ctx)), tr.watchLeaks(ctx, releaseRule, 0)
	n := 0
	for hasTime := tr.budget(2 * time.Second); n < lookups && hasTime(); n++ {
		got, err := lookUp(ctx, tr.r, tr.timeout)
		tr.mustAfter(fmt.Sprint("in lookup ", n+1), err)
		tr.mustAfter(fmt.Sprint("in lookup ", n+1), sameAddrs(got, want))
		if len(got) > 2*first+100 {
			tr.fatalf("the result has grown from %d to %d addresses in %d lookups", first, len(got), n+1)
		}
	}
	checkLeaks(n, "lookups")
	if tr.harness.Failing != nil {
		tr.onTest(ctx, func() { tr.use(tr.harness.Failing(tr.t)) })
		checkLeaks = tr.watchLeaks(ctx, releaseRule, 0)
		checkLeaks(tr.fail(ctx, lookups, time.Second), "lookups that failed")
	}
	if tr.harness.Flaky != nil { // a source that responds with an error leaves more to release than one that is absent
		setFailing := tr.useFlaky(ctx)
		setFailing(true)
		checkLeaks = tr.watchLeaks(ctx, releaseRule, 0)
		checkLeaks(tr.fail(ctx, lookups, time.Second), "lookups while the source was failing")
		setFailing(false) // later cases may use the same server
	}
}

// tryManyChanges makes single changes and bursts of them, of which the last is easily lost. However slow the resolver is,
// one burst ends with the change at which the harness may restart the source.
func (p *pageCounter) tryManyChanges(ctx context.Context, tr *resolverTrial) {
	const restart = 10 // see ResolverHarness.Changing
	w, hasTime := tr.subscribe(ctx), tr.budget(3*time.Second)
	shortest, longest := len(tr.current), len(tr.current)
	isPaged := p.isPaged(ctx, tr)
	for n, burst := 1, 1; n <= 120 && (n < restart || hasTime()); n, burst = n+burst, burst%3+1 {
		if n < restart && (n+burst > restart || !hasTime()) {
			burst = restart - n
		}
		var want []transport.Addr
		tr.onTest(ctx, func() {
			for i := range burst {
				want = tr.change()
				if len(want) == 0 && shortest > 0 { // the resolver must see the empty source at least once
					burst = i + 1
					break
				}
			}
		})
		tr.catchUp(ctx, w, want, fmt.Sprintf("after %d changes, and %d more in a row", n, burst))

		if len(want) > longest && !isPaged {
			isPaged = p.isPaged(ctx, tr)
		}
		shortest, longest = min(shortest, len(want)), max(longest, len(want))
		if longest > 500 {
			tr.notChecked(fmt.Sprintf("more than %d changes, because a resolver may limit a list of over 500 addresses; keep that of Changing shorter", n+burst))
			break
		}
	}
	if w != nil {
		tr.wantResumed(ctx, w, "after many changes")
	}

	if shortest > 0 {
		tr.notChecked("the removal of the last address; let a change of Changing empty the source, if that can be empty")
	}
	if longest <= usualPage && !isPaged {
		tr.maybeNotChecked(fmt.Sprintf("a change beyond the first page, if that holds %d or more; let Changing alter the end of a longer list", longest))
	}
	tr.maybeNotChecked("a source that restarts with fresh state, unless every tenth change of Changing resets its index or revision")
}

// tryResolverOverTime leaves the resolver alone, as a node does between two lookups.
func tryResolverOverTime(ctx context.Context, tr *resolverTrial) {
	what := fmt.Sprintf("after %v without a lookup", tr.extra)
	if tr.change == nil {
		want := tr.wantAddrs(ctx)
		sleep(ctx, tr.extra)
		tr.mustAfter(what, tr.awaitWhole(ctx, wholeList{addrs: want}, isSet(want)))
		return
	}
	w := tr.subscribe(ctx)
	want := tr.follow(ctx, w, 1, "after a change")
	sleep(ctx, tr.extra)
	tr.mustAfter(what, tr.awaitWhole(ctx, wholeList{addrs: want}, isSet(want)))
	for range 2 {
		tr.follow(ctx, w, 1, what)
	}
}
