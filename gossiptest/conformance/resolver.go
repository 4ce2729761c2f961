package conformance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// ResolverHarness tells [TestResolver] how to create instances of a [resolver.Resolver] implementation. Only New is
// required. The functions are called on the goroutine running the test, each at most once per case. They must
// register a t.Cleanup for everything they open, and call t.Fatal if they fail.
type ResolverHarness struct {
	// New returns a resolver whose result does not change during the case. Its source should have every form of
	// address that it can hold: an IPv4 address, an IPv6 address and a host name. It should also have more addresses
	// than fit in one page, packet or buffer. The suite lists what is missing as not checked.
	New func(t *testing.T) resolver.Resolver

	// Want is the set of addresses that the resolver from New must return. If it is nil, the resolver's first
	// result is assumed to be correct.
	Want []transport.Addr

	// Nobody returns a resolver that finds no addresses, for example because its list is empty or its DNS name has
	// no records. If it is nil, the "nobody" case is skipped.
	Nobody func(t *testing.T) resolver.Resolver

	// Failing returns a resolver whose lookup fails, for example because its file is missing. If it is nil, the
	// "failing" case is skipped, which is appropriate for a resolver that never fails.
	//
	// If the source needs credentials, let it reject them. Only that finds a resolver that takes "forbidden" for an
	// empty list, and Flaky covers a source that is down.
	Failing func(t *testing.T) resolver.Resolver

	// Silent returns a resolver whose source never responds, so that Resolve blocks until its context is done. For
	// a resolver that queries a server, use a socket that listens but never sends anything. If Silent is nil, the
	// "silent" case is skipped, which is appropriate for a resolver that never blocks.
	Silent func(t *testing.T) resolver.Resolver

	// Changing returns a resolver and a function that changes the resolver's source data and returns the new set of
	// addresses. The function is called up to 150 times. If Changing is nil, the cases that need a change
	// are skipped. That is appropriate for a resolver whose result never changes.
	//
	// If the source numbers its versions, for example with an index or a revision, the function should begin every
	// tenth call by resetting that number, as a restart with fresh state does. The suite cannot do that itself.
	// The changes should also add, replace and remove addresses at the end of a long list, and sometimes empty it.
	// If the source needs credentials that the resolver reads from a file or a provider, each call should first rotate
	// them and make the source reject the old ones, as it does when a token expires.
	//
	// A resolver with a server should connect to the address that [Proxy] returns, and the function to the server itself.
	Changing func(t *testing.T) (r resolver.Resolver, change func() []transport.Addr)

	// Partly returns a resolver with several sources, of which only one returns addresses. If it is nil, the
	// "one-answers" case is skipped, which is appropriate for a resolver with a single source.
	//
	// Let the first source never respond, as for Silent. Only that finds a resolver that has no timeout for each
	// source, and so never returns the addresses of the others. Like a node, the case sets no deadline, and waits 15
	// seconds for a result by default. If the resolver can have three sources, let the second return an error.
	Partly func(t *testing.T) resolver.Resolver

	// Flaky returns a resolver that finds addresses, and a function that makes its source fail or work again. If both
	// Flaky and Wrap are nil, the "recovers" case is skipped, which is appropriate for a resolver that never fails.
	// The "outage" case needs Flaky.
	//
	// Each call of setFailing(true) should use the next of up to three kinds of failure: an error status, a response
	// that breaks off after its header, and an error on a later page of a long list. Failures part way find the most bugs.
	// A real restart of the server is a good kind too, because it drops what the server remembers of its clients.
	// If the resolver retries, the suite also calls setFailing(false) between two attempts. Other goroutines of the
	// resolver may be running then.
	Flaky func(t *testing.T) (r resolver.Resolver, setFailing func(bool))

	// Lag is how long a resolver that learns of changes asynchronously may take to load its first result or to
	// reflect a change. Until then, Resolve and Watch may also return errors, for example while a client reconnects.
	// Zero means two seconds, or a fifth of Timeout for a [resolver.Watcher] that is watching. A negative value requires
	// every result to be current immediately.
	Lag time.Duration

	// Timeout is the time limit for a case, as in [TransportHarness].
	Timeout time.Duration

	// Soak is how long the "over-time" case keeps the resolver, as in [TransportHarness].
	Soak time.Duration

	// Wrap is for a resolver that wraps another, and applies the wrapper to r. The "capabilities" case passes it resolvers
	// of its own, and fails if the wrapper loses their Watch, their host names or a [resolver.LookupError]. The
	// "recovers" case passes it one that fails for a while, and the "addresses" case one with every form of address.
	Wrap func(r resolver.Resolver) resolver.Resolver
}

// A ResolverCase is a test of one rule in the contract of package resolver.
type ResolverCase struct {
	Name string // subtest name, in lowercase with hyphens
	Rule string // the rule, quoted from the documentation of package resolver

	prepare func(tr *resolverTrial) // sets tr.r; if prepare is nil, the harness's New is used
	run     func(ctx context.Context, tr *resolverTrial)
}

// TestResolver checks a [resolver.Resolver] implementation against the contract of package resolver. It runs each
// of [ResolverCases] as a subtest, and a failure quotes the violated rule.
//
//	func TestContract(t *testing.T) {
//		conformance.TestResolver(t, conformance.ResolverHarness{
//			New:    func(t *testing.T) resolver.Resolver { return myresolver.New("testdata/peers") },
//			Want:   []transport.Addr{transport.MakeAddr("tcp", "10.0.0.1:7946")},
//			Silent: …, // needed to test cancellation
//		})
//	}
//
// Run it with -race. The package documentation describes how hangs are reported.
func TestResolver(t *testing.T, h ResolverHarness) {
	runSuite(t, &h.Timeout, soaking(h.Soak, overTimeCase), resolverCases(), h.omitted(), func(c ResolverCase) string { return c.Name },
		func(t *testing.T, c ResolverCase) outcome { return c.outcome(t, h) })
}

// Run runs the case. It returns nil if the resolver follows the rule, and otherwise an error that describes the
// violation. Run only passes t to the harness, so t may be nil if the harness does not use it. In a
// testing/synctest bubble, a hang is detected immediately instead of after the Timeout.
func (c ResolverCase) Run(t *testing.T, h ResolverHarness) error { return c.outcome(t, h).err }

func (c ResolverCase) outcome(t *testing.T, h ResolverHarness) outcome {
	tr := &resolverTrial{trial: newTrial(), harness: h, t: t}
	if why := tr.plan(c.Name, h.Soak); why != "" {
		return outcome{skipped: why}
	}
	switch c.Name {
	case lostConnectionCase, "cut-off", deadConnectionCase:
		defer tr.servers.interpose(t)()
	}
	tr.stall += max(h.Lag, 0)
	tr.work += 2 * changes * max(h.Lag, 0) // each change may take that long to show, and as long again to be reported
	prepare := func() {
		tr.earlier = sockets()
		if c.prepare != nil {
			c.prepare(tr)
		} else {
			tr.r = h.New(t)
		}
		tr.use(tr.r)
	}
	return tr.try(c.Name, c.Rule, h.Timeout, prepare, func(ctx context.Context) { c.run(ctx, tr) })
}

// ResolverCases returns the cases that h supports. It omits the cases that need a field that h leaves nil.
func ResolverCases(h ResolverHarness) []ResolverCase {
	omitted := h.omitted().add(h.Wrap != nil, "Wrap", capabilitiesCase) // without it, that case cannot fail
	return slices.DeleteFunc(resolverCases(), func(c ResolverCase) bool { return omitted.has(c.Name) })
}

func (h *ResolverHarness) omitted() unset {
	flaky := risk{"an outage of the source, if it can fail", "a resolver that returns a partial list, or does not recover, can split the cluster",
		"set the harness's Flaky to a resolver whose source fails and recovers"}
	changing := risk{"a change of the source, if it can change", "a resolver that keeps an old list cannot find the cluster after its nodes have moved",
		"set the harness's Changing"}
	return unset{}.
		add(h.Silent != nil, "Silent to a resolver whose source never responds, if it can block", "silent").
		add(h.Nobody != nil, "Nobody to a resolver whose source is empty", "nobody").
		add(h.Failing != nil, "Failing to a resolver whose lookups fail, if they can", "failing").
		addRisk(h.Changing != nil, changing,
			"of-the-moment", "watch-reports", "watch-again", "interrupted", "many-changes", lostConnectionCase, "cut-off", deadConnectionCase).
		addRisk(h.Flaky != nil, flaky, "outage").addRisk(h.Flaky != nil || h.Wrap != nil, flaky, "recovers").
		addOptional(h.Partly != nil, "Partly, if the resolver has several sources", "one-answers")
}

// These rules are checked by more than one case.
const (
	freshRule = "Results must be fresh: a resolver that looks up addresses must do so on every call, or cache them only " +
		"while they are still valid."
	reportRule  = "It must call changed whenever the result of Resolve has changed, once Resolve returns the new result."
	failedRule  = "No addresses and an error: the lookup failed."
	contextRule = "The context applies only to the call: its end must not affect later calls."
	recoverRule = "After a failure or an empty result, a resolver must find the addresses again once its source has them."

	sharedResolverRule = "A Resolver must be safe for concurrent use, because several nodes may share it."

	resolveEndsRule  = "Resolve may block, for example on network I/O, but must return when ctx is done."
	contextErrorRule = "If ctx is done, the error must wrap ctx.Err()."
	watchEndsRule    = "Watch watches the source until ctx is done, and must return then."
)

// resolverCases returns the cases, the most basic first; see runSuite.
func resolverCases() []ResolverCase {
	flaky, pages := new(flakyResolver), new(pageCounter)
	return []ResolverCase{
		{"answer", "Resolve returns the addresses at which peers may currently be found.", nil, tryAnswer},
		{"slice", "The caller owns the returned slice, and may retain or modify it.", nil, trySlice},
		{"concurrent", sharedResolverRule, nil, tryResolveConcurrently},
		{"nobody", "No addresses and a nil error: no peers are known at the moment.",
			func(tr *resolverTrial) { tr.r = tr.harness.Nobody(tr.t) }, pages.tryNoAddresses},
		{"addresses", "A TCP address must have the form that net.Dial accepts, with brackets around an IPv6 address.",
			nil, pages.tryAddressForms},
		{"ended-context", "No addresses and an error: the lookup failed. If ctx is done, the error must wrap " +
			"ctx.Err().", nil, tryResolveEnded},
		{"context-ends", contextErrorRule, nil, tryResolveContextEnds},
		{"silent", resolveEndsRule,
			func(tr *resolverTrial) { tr.r = tr.harness.Silent(tr.t) }, tryResolveSilent},
		{"failing", failedRule,
			func(tr *resolverTrial) { tr.r = tr.harness.Failing(tr.t) }, tryResolveFailing},
		{"of-the-moment", freshRule, (*resolverTrial).useChanging, tryFreshResults},
		{"watch-reports", reportRule, (*resolverTrial).useChanging, tryWatchReports},
		{"watch-ends", watchEndsRule, nil, tryWatchEnds},
		{"one-answers", "A resolver with several sources must return partial results instead of an error as long as at " +
			"least one source responds.",
			func(tr *resolverTrial) { tr.r = tr.harness.Partly(tr.t) }, tryPartialFailure},
		{"watch-again", reportRule, (*resolverTrial).useChanging, tryWatchAgain},
		{"first-call", contextRule, (*resolverTrial).useAny, tryFirstCall},
		{"first-lookup", contextRule, nil, tryFirstLookupInterrupted},
		{"interrupted", contextRule, (*resolverTrial).useChanging, tryUpdateInterrupted},
		{"outage", recoverRule, nil, flaky.tryResolverOutage},
		{"recovers", recoverRule, nil, flaky.tryResolverRecovers},
		{"no-descriptors", recoverRule, nil, tryResolveWithoutDescriptors},
		{"lost-connection", recoverRule, (*resolverTrial).useChanging, tryResolverLosesConnection},
		{"cut-off", recoverRule, (*resolverTrial).useChanging, tryResolverCutOff},
		{deadConnectionCase, recoverRule, (*resolverTrial).useChanging, tryResolverDeadConnection},
		{"many-lookups", releaseRule, nil, tryManyLookups},
		{"many-changes", freshRule, (*resolverTrial).useChanging, pages.tryManyChanges},
		{overTimeCase, freshRule, (*resolverTrial).useAny, tryResolverOverTime},
		{capabilitiesCase, wrapperRule, nil, tryResolverCapabilities},
	}
}

// A resolverTrial is one execution of a ResolverCase.
type resolverTrial struct {
	trial
	harness ResolverHarness
	t       *testing.T
	r       resolver.Resolver
	watcher resolver.Watcher        // the resolver under test, or nil if it is not a Watcher
	change  func() []transport.Addr // returned by harness.Changing
	current []transport.Addr        // the result of the last change that follow has made
	earlier []socket                // the sockets that were open before r was created

	setFailing func(bool) // returned by harness.Flaky
}

func (tr *resolverTrial) useChanging() { tr.r, tr.change = tr.harness.Changing(tr.t) }

// useAny prefers a resolver whose source can change.
func (tr *resolverTrial) useAny() {
	if tr.harness.Changing != nil {
		tr.useChanging()
	} else {
		tr.r = tr.harness.New(tr.t)
	}
}

// wantAddrs returns the addresses that the resolver is expected to return.
func (tr *resolverTrial) wantAddrs(ctx context.Context) []transport.Addr {
	want := tr.harness.Want
	switch {
	case want == nil && tr.watcher == nil:
		first, err := tr.firstAnswer(ctx)
		tr.mustAfter("resolve", err)
		return slices.Clone(first)
	case want != nil && len(want) == 0:
		_, err := tr.firstAnswer(ctx)
		tr.mustAfter("resolve", err)
		return want
	}
	first, err := tr.firstAddrs(ctx)
	tr.mustAfter("resolve", err)
	if want == nil {
		return slices.Clone(first)
	}
	tr.must(sameAddrs(first, want))
	return want
}

// resolve calls Resolve and fails the case if it returns an error.
func (tr *resolverTrial) resolve(ctx context.Context) []transport.Addr {
	addrs, err := tr.r.Resolve(ctx)
	tr.mustAfter("resolve", err)
	return addrs
}

func wantAddrs(ctx context.Context, r resolver.Resolver, want []transport.Addr) error {
	got, err := r.Resolve(ctx)
	if err != nil {
		return fmt.Errorf("resolve: %w", err)
	}
	return sameAddrs(got, want)
}

// sameAddrs returns an error unless got and want contain the same addresses, ignoring order and duplicates.
func sameAddrs(got, want []transport.Addr) error {
	gotSet, wantSet := setOf(got), setOf(want)
	if maps.Equal(gotSet, wantSet) {
		return nil
	}
	if max(len(got), len(want)) <= shownAddrs {
		return fmt.Errorf("the resolver returned %s, want the set %s", showAddrs(got), showAddrs(want))
	}
	missing := slices.DeleteFunc(slices.Clone(want), func(a transport.Addr) bool { return gotSet[a] })
	extra := slices.DeleteFunc(slices.Clone(got), func(a transport.Addr) bool { return wantSet[a] })
	return fmt.Errorf("the resolver returned %d addresses, want %d; missing: %s, unexpected: %s",
		len(gotSet), len(wantSet), showAddrs(missing), showAddrs(extra))
}

func isSubset(part, all []transport.Addr) bool {
	known := setOf(all)
	return !slices.ContainsFunc(part, func(a transport.Addr) bool { return !known[a] })
}

func setOf(addrs []transport.Addr) map[transport.Addr]bool {
	set := make(map[transport.Addr]bool, len(addrs))
	for _, a := range addrs {
		set[a] = true
	}
	return set
}

// shownAddrs is the number of addresses that a message lists.
const shownAddrs = 8

func showAddrs(addrs []transport.Addr) string {
	var list []string
	for _, a := range addrs[:min(len(addrs), shownAddrs)] {
		list = append(list, a.Network()+"="+a.String())
	}
	if len(addrs) > shownAddrs {
		list = append(list, fmt.Sprint("and ", len(addrs)-shownAddrs, " more"))
	}
	return fmt.Sprint(list)
}

// contextErrorOrAddrs checks the result of a Resolve call whose context is done. The call may either fail with the
// context's error or succeed with the correct addresses. A resolver with several sources may instead return the addresses
// of those that have responded.
func (tr *resolverTrial) contextErrorOrAddrs(ctx context.Context, addrs []transport.Addr, err error, want []transport.Addr) error {
	switch {
	case err == nil && len(addrs) > 0 && tr.harness.Partly != nil && isSubset(addrs, want):
	case err == nil:
		return sameAddrs(addrs, want)
	case len(addrs) > 0 || !errors.Is(err, ctx.Err()):
		return fmt.Errorf("the resolver returned %s and error %v, want no addresses and an error that wraps %v",
			showAddrs(addrs), err, ctx.Err())
	}
	return nil
}

func tryAnswer(ctx context.Context, tr *resolverTrial) {
	want := tr.wantAddrs(ctx)
	for range 3 {
		tr.must(wantAddrs(ctx, tr.r, want))
	}
	tr.listRegistryRisks()
}

// trySlice checks that the caller owns the returned slice: modifying it must not affect later results, and later
// calls must not modify it.
func trySlice(ctx context.Context, tr *resolverTrial) {
	want, held := tr.wantAddrs(ctx), tr.resolve(ctx)
	as := slices.Clone(held)
	for range 3 {
		spoiled := tr.resolve(ctx)
		tr.mustAfter("after earlier returned slices were changed", sameAddrs(spoiled, want))
		if !slices.Equal(held, as) {
			tr.fatalf("later calls changed the slice that was returned first: it is now %s, and was %s",
				showAddrs(held), showAddrs(as))
		}
		clear(spoiled[:cap(spoiled)])
	}
	if !slices.Equal(held, as) {
		tr.fatalf("two calls returned the same memory")
	}
}

func tryResolveConcurrently(ctx context.Context, tr *resolverTrial) {
	want := tr.wantAddrs(ctx)
	ask := func() error {
		for range 20 {
			addrs, err := tr.r.Resolve(ctx)
			if err == nil {
				err = sameAddrs(addrs, want)
			}
			if err != nil {
				return err
			}
			clear(addrs)
		}
		return nil
	}
	tr.mustAfter("during concurrent calls", concurrently(ask, ask, ask, ask, ask, ask, ask, ask))
}

func tryResolveEnded(ctx context.Context, tr *resolverTrial) {
	want := tr.wantAddrs(ctx)
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	past, cancel := context.WithDeadline(ctx, time.Time{})
	defer cancel()
	for _, ended := range []context.Context{canceled, past} {
		addrs, err := tr.r.Resolve(ended)
		tr.mustAfter("with a done context", tr.contextErrorOrAddrs(ended, addrs, err, want))
		tr.mustFollow(contextRule, "after a call with a done context", wantAddrs(ctx, tr.r, want))
	}
}

func tryResolveContextEnds(ctx context.Context, tr *resolverTrial) {
	want := tr.wantAddrs(ctx)
	for range 20 {
		ends, cancel := context.WithCancel(ctx)
		go cancel()
		others := background(func() error { return wantAddrs(ctx, tr.r, want) })
		addrs, err := tr.r.Resolve(ends)
		cancel()

		// The other call comes first. If it is wrong too, the fault is not in how a canceled call reports its end.
		tr.mustFollow(contextRule, "while another call was canceled", <-others)
		tr.mustAfter("with a context canceled during the call", tr.contextErrorOrAddrs(ends, addrs, err, want))
	}
}

func tryResolveSilent(ctx context.Context, tr *resolverTrial) {
	check := func(ctx context.Context, want error) error {
		addrs, err := tr.r.Resolve(ctx)
		deadline, hasDeadline := ctx.Deadline()
		isDone := ctx.Err() != nil || hasDeadline && !time.Now().Before(deadline) // ctx may report its deadline late
		if !isDone && !errors.Is(err, want) {
			return fmt.Errorf("the resolver returned %s and error %v before its context was done, although its source never responds",
				showAddrs(addrs), err)
		}
		if len(addrs) > 0 || !errors.Is(err, want) {
			return breaks(contextErrorRule, fmt.Errorf("the resolver, when its context was done, returned %s and error %v, "+
				"want no addresses and an error that wraps %v", showAddrs(addrs), err, want))
		}
		return nil
	}
	var ends []context.CancelFunc
	var asking []<-chan error
	for range 3 { // start three concurrent calls
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		ends = append(ends, cancel)
		asking = append(asking, background(func() error { return check(ctx, context.Canceled) }))
	}
	tr.waitIdle(ctx)
	for i, end := range ends {
		end()
		tr.must(tr.awaitCanceled(ctx, "Resolve", resolveEndsRule, asking[i]))
	}
	// Repeat to catch a race: code inside the resolver, such as a socket with the same deadline as ctx, may time
	// out before ctx.Err reports the deadline.
	for range 10 {
		ctx, cancel := context.WithTimeout(ctx, time.Millisecond)
		err := check(ctx, context.DeadlineExceeded)
		cancel()
		tr.must(err)
	}

	calls := []blockingCall{{"Resolve", resolveEndsRule, func(ctx context.Context) { tr.r.Resolve(ctx) }}}
	if tr.watcher != nil {
		calls = append(calls, blockingCall{"Watch", watchEndsRule, func(ctx context.Context) { tr.watcher.Watch(ctx, func() {}) }})
	}
	tr.cancelInFlight(ctx, calls...)
}

func (p *pageCounter) tryNoAddresses(ctx context.Context, tr *resolverTrial) {
	tr.checkResults(ctx, tr.firstAnswer, "no addresses and a nil error",
		func(addrs []transport.Addr, err error) bool { return len(addrs) == 0 && err == nil })
	if _, requests, err := tr.countRequests(ctx); err == nil {
		p.base.Store(int32(requests))
	}
}

func tryResolveFailing(ctx context.Context, tr *resolverTrial) {
	tr.checkResults(ctx, tr.firstResult, "no addresses and an error",
		func(addrs []transport.Addr, err error) bool { return len(addrs) == 0 && err != nil })
}

func tryPartialFailure(ctx context.Context, tr *resolverTrial) {
	tr.checkResults(ctx, tr.firstAddrs, "addresses and a nil error, because one of its sources responds",
		func(addrs []transport.Addr, err error) bool { return len(addrs) > 0 && err == nil })
}

// checkResults calls firstCall and then Resolve twice, and fails the case unless isValid accepts each result. wantText
// describes an acceptable result in the failure message.
func (tr *resolverTrial) checkResults(ctx context.Context, firstCall resolver.Func, wantText string, isValid func([]transport.Addr, error) bool) {
	for _, resolve := range []resolver.Func{firstCall, tr.r.Resolve, tr.r.Resolve} {
		if addrs, err := resolve(ctx); !isValid(addrs, err) {
			tr.fatalf("the resolver returned %s and error %v, want %s", showAddrs(addrs), err, wantText)
		}
	}
}
