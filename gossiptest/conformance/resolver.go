package conformance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// ResolverHarness describes how to test an implementation of [resolver.Resolver]. Its functions are
// called on the goroutine of the test, each at most once for each case. They must close what they
// open by t.Cleanup, and call t.Fatal if they fail.
type ResolverHarness struct {
	// New returns a resolver whose answer does not change during the case.
	New func(t *testing.T) resolver.Resolver

	// Want is the answer of New's resolver, as a set. Nil means that its first answer is taken as correct.
	Want []transport.Addr

	// Nobody returns a resolver without addresses: its list is empty, or its name has no records.
	// Nil skips the case nobody.
	Nobody func(t *testing.T) resolver.Resolver

	// Failing returns a resolver that cannot determine the addresses, for example because its file is missing
	// or its server refuses requests. Nil skips the case failing; use it for a resolver that never fails.
	Failing func(t *testing.T) resolver.Resolver

	// Silent returns a resolver whose source never answers, so that Resolve continues until its
	// context ends. For a resolver that queries a server, use a socket that listens but never sends
	// anything. Nil skips the case silent; use it for a resolver that never waits.
	Silent func(t *testing.T) resolver.Resolver

	// Changing returns a resolver, and a function that changes the data of its source and returns
	// the new answer, as a set. The function is called several times. Nil skips the case
	// of-the-moment; use it for a resolver whose answer never changes.
	Changing func(t *testing.T) (r resolver.Resolver, change func() []transport.Addr)

	// Partly returns a resolver with several sources, one of which returns addresses while another
	// fails. Nil skips the case one-answers; use it for a resolver with one source.
	Partly func(t *testing.T) resolver.Resolver

	// Timeout is the time after which a case counts as hanging, as in [TransportHarness]. Zero
	// means a minute.
	Timeout time.Duration
}

// ResolverCase is a rule of package resolver's contract, with a test that checks it.
type ResolverCase struct {
	Name string // lower case, with hyphens
	Rule string // the sentence of the contract, as quoted from a comment of package resolver

	prepare func(tr *resolverTrial) // sets r; nil: use New
	run     func(ctx context.Context, tr *resolverTrial)
}

// TestResolver checks an implementation of [resolver.Resolver] against the contract of package
// resolver. Each of [ResolverCases] is a subtest, whose failure quotes the broken rule.
//
//	func TestContract(t *testing.T) {
//		conformance.TestResolver(t, conformance.ResolverHarness{
//			New:    func(t *testing.T) resolver.Resolver { return myresolver.New("testdata/peers") },
//			Want:   []transport.Addr{transport.MakeAddr("tcp", "10.0.0.1:7946")},
//			Silent: …, // without it, cancellation is not tested
//		})
//	}
//
// Run it with -race. For cases that hang see [TestTransport].
func TestResolver(t *testing.T, h ResolverHarness) {
	runSuite(t, &h.Timeout, ResolverCases(h), func(c ResolverCase) string { return c.Name },
		func(t *testing.T, c ResolverCase) error { return c.Run(t, h) })
}

// Run runs the case. It returns nil if the resolver kept the rule, or an error that describes how
// it was broken. t is only used by the harness, and may be nil outside a test if the harness does
// not need it. In a testing/synctest bubble, a hang is detected at once, without the Timeout.
func (c ResolverCase) Run(t *testing.T, h ResolverHarness) error {
	tr := &resolverTrial{trial: newTrial(), harness: h, t: t}
	prepare := func() {
		if c.prepare != nil {
			c.prepare(tr)
			return
		}
		tr.r = h.New(t)
	}
	return tr.try(c.Name, c.Rule, h.Timeout, prepare, func(ctx context.Context) { c.run(ctx, tr) })
}

// ResolverCases returns the cases that h supports: all except those whose field of h is nil.
func ResolverCases(h ResolverHarness) []ResolverCase {
	cases := []ResolverCase{
		{"answer", "Resolve returns the addresses at which peers may be found now.", nil, tryAnswer},
		{"slice", "The slice is the caller's, to keep and to change.", nil, trySlice},
		{"concurrent", "A Resolver is safe for concurrent use, so several nodes may share one.",
			nil, tryResolveConcurrently},
		{"ended-context", "No address and an error: the resolver could not find out. If ctx ended, the " +
			"error wraps ctx.Err().", nil, tryResolveEnded},
		{"context-ends", "If ctx ended, the error wraps ctx.Err().", nil, tryResolveContextEnds},
		{"silent", "Resolve may block, to ask the network for example, until ctx ends at the latest.",
			func(tr *resolverTrial) { tr.r = tr.harness.Silent(tr.t) }, tryResolveSilent},
		{"nobody", "No address and nil: the resolver knows nobody at present. This is no error",
			func(tr *resolverTrial) { tr.r = tr.harness.Nobody(tr.t) }, tryNoAddresses},
		{"failing", "No address and an error: the resolver could not find out.",
			func(tr *resolverTrial) { tr.r = tr.harness.Failing(tr.t) }, tryResolveFailing},
		{"of-the-moment", "an answer is of the moment: one that looks things up does so at each call and " +
			"remembers nothing for longer than it is true.",
			func(tr *resolverTrial) { tr.r, tr.change = tr.harness.Changing(tr.t) }, tryFreshResults},
		{"one-answers", "A resolver with several sources returns what it has rather than an error as long " +
			"as one of them answers.",
			func(tr *resolverTrial) { tr.r = tr.harness.Partly(tr.t) }, tryPartialFailure},
	}
	left := map[string]bool{
		"silent": h.Silent == nil, "nobody": h.Nobody == nil, "failing": h.Failing == nil,
		"of-the-moment": h.Changing == nil, "one-answers": h.Partly == nil,
	}
	return slices.DeleteFunc(cases, func(c ResolverCase) bool { return left[c.Name] })
}

// resolverTrial is one run of a case.
type resolverTrial struct {
	trial
	harness ResolverHarness
	t       *testing.T
	r       resolver.Resolver
	change  func() []transport.Addr // returned by harness.Changing
}

// want returns the expected answer of r.
func (tr *resolverTrial) want(ctx context.Context) []transport.Addr {
	if tr.harness.Want != nil {
		return tr.harness.Want
	}
	return slices.Clone(tr.resolve(ctx))
}

// resolve returns the answer of r, which must not be an error.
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

// sameAddrs compares two sets of addresses.
func sameAddrs(got, want []transport.Addr) error {
	for _, addrs := range [][2][]transport.Addr{{got, want}, {want, got}} {
		for _, a := range addrs[0] {
			if !slices.Contains(addrs[1], a) {
				return fmt.Errorf("the resolver returned %s, want the set %s", showAddrs(got), showAddrs(want))
			}
		}
	}
	return nil
}

func showAddrs(addrs []transport.Addr) string {
	var list []string
	for _, a := range addrs {
		list = append(list, a.Network()+"="+a.String())
	}
	return fmt.Sprint(list)
}

// contextErrorOrAddrs checks the result of a Resolve whose context has ended: the error of ctx, or
// the right answer nevertheless.
func contextErrorOrAddrs(ctx context.Context, addrs []transport.Addr, err error, want []transport.Addr) error {
	switch {
	case err == nil:
		return sameAddrs(addrs, want)
	case len(addrs) > 0 || !errors.Is(err, ctx.Err()):
		return fmt.Errorf("the resolver returned %s and error %v, want no address and one that wraps %v, of its context",
			showAddrs(addrs), err, ctx.Err())
	}
	return nil
}

func tryAnswer(ctx context.Context, tr *resolverTrial) {
	want := tr.want(ctx)
	for range 3 {
		tr.must(wantAddrs(ctx, tr.r, want))
	}
}

// trySlice changes returned slices, and checks that other answers are not affected.
func trySlice(ctx context.Context, tr *resolverTrial) {
	want, held := tr.want(ctx), tr.resolve(ctx)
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
	want := tr.want(ctx)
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
	tr.mustAfter("beside others", concurrently(ask, ask, ask, ask, ask, ask, ask, ask))
}

func tryResolveEnded(ctx context.Context, tr *resolverTrial) {
	want := tr.want(ctx)
	canceled, cancel := context.WithCancel(ctx)
	cancel()
	past, cancel := context.WithDeadline(ctx, time.Time{})
	defer cancel()
	for _, ended := range []context.Context{canceled, past} {
		addrs, err := tr.r.Resolve(ended)
		tr.mustAfter("with an ended context", contextErrorOrAddrs(ended, addrs, err, want))
		tr.mustAfter("after a call with an ended context", wantAddrs(ctx, tr.r, want))
	}
}

func tryResolveContextEnds(ctx context.Context, tr *resolverTrial) {
	want := tr.want(ctx)
	for range 20 {
		ends, cancel := context.WithCancel(ctx)
		go cancel()
		others := background(func() error { return wantAddrs(ctx, tr.r, want) })
		addrs, err := tr.r.Resolve(ends)
		cancel()
		tr.mustAfter("with a context that ended meanwhile", contextErrorOrAddrs(ends, addrs, err, want))
		tr.mustAfter("beside a call whose context ended", <-others)
	}
}

func tryResolveSilent(ctx context.Context, tr *resolverTrial) {
	check := func(ctx context.Context, want error) error {
		addrs, err := tr.r.Resolve(ctx)
		if ctx.Err() == nil && !errors.Is(err, want) {
			return fmt.Errorf("the resolver returned %s and error %v before its context ended, although its source never answers",
				showAddrs(addrs), err)
		}
		if len(addrs) > 0 || !errors.Is(err, want) {
			return fmt.Errorf("the resolver, on the end of its context, returned %s and error %v, want no address and one that wraps %v",
				showAddrs(addrs), err, want)
		}
		return nil
	}
	var ends []context.CancelFunc
	var asking []<-chan error
	for range 3 { // concurrently
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		ends = append(ends, cancel)
		asking = append(asking, background(func() error { return check(ctx, context.Canceled) }))
	}
	tr.waitIdle(ctx)
	for i, end := range ends {
		end()
		tr.must(<-asking[i])
	}
	for range 10 { // other goroutines that watch the same deadline may notice it first
		ctx, cancel := context.WithTimeout(ctx, time.Millisecond)
		err := check(ctx, context.DeadlineExceeded)
		cancel()
		tr.must(err)
	}
}

func tryNoAddresses(ctx context.Context, tr *resolverTrial) {
	tr.answers(ctx, "no address and nil", func(addrs []transport.Addr, err error) bool { return len(addrs) == 0 && err == nil })
}

func tryResolveFailing(ctx context.Context, tr *resolverTrial) {
	tr.answers(ctx, "no address and an error", func(addrs []transport.Addr, err error) bool { return len(addrs) == 0 && err != nil })
}

func tryPartialFailure(ctx context.Context, tr *resolverTrial) {
	tr.answers(ctx, "addresses and nil, since one of its sources answers",
		func(addrs []transport.Addr, err error) bool { return len(addrs) > 0 && err == nil })
}

// answers checks a few answers of r.
func (tr *resolverTrial) answers(ctx context.Context, want string, right func(addrs []transport.Addr, err error) bool) {
	for range 3 {
		if addrs, err := tr.r.Resolve(ctx); !right(addrs, err) {
			tr.fatalf("the resolver returned %s and error %v, want %s", showAddrs(addrs), err, want)
		}
	}
}

func tryFreshResults(ctx context.Context, tr *resolverTrial) {
	for n := range 4 {
		var want []transport.Addr
		tr.onTest(ctx, func() { want = tr.change() })
		for range 2 {
			tr.mustAfter(fmt.Sprintf("after %d changes", n+1), wantAddrs(ctx, tr.r, want))
		}
	}
}
