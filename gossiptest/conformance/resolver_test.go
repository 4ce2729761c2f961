package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

var errNoAnswer = errors.New("no answer")

// directory is the data source of a baseResolver.
type directory struct {
	wait   bool // lookups block forever
	fails  bool
	isDown atomic.Bool  // like fails, but may change
	others []*directory // additional sources

	mu    sync.Mutex // guards addrs
	addrs []transport.Addr
}

func (d *directory) look() []transport.Addr {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.addrs
}

// answer implements the simplest resolver that satisfies the whole contract.
func (d *directory) answer(ctx context.Context) ([]transport.Addr, error) {
	if d.wait {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("resolve: %w", ctx.Err())
	}
	addrs, answered := slices.Clone(d.look()), !d.fails && !d.isDown.Load()
	for _, o := range d.others {
		if more, err := o.answerInTime(ctx); err == nil {
			addrs, answered = append(addrs, more...), true
		}
	}
	if !answered {
		return nil, errNoAnswer
	}
	return addrs, nil
}

// answerInTime is like answer, but gives up on a silent source. Other sources get no timeout, which a busy machine could exceed.
func (d *directory) answerInTime(ctx context.Context) ([]transport.Addr, error) {
	if !d.wait {
		return d.answer(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Millisecond)
	defer cancel()
	return d.answer(ctx)
}

// breakResolver returns a resolver that is broken in some way. over is closed at the end of the
// test.
type breakResolver func(d *directory, over <-chan struct{}) resolver.Func

func someAddrs(n int) (addrs []transport.Addr) {
	for i := range n {
		addrs = append(addrs, transport.MakeAddr("tcp", fmt.Sprintf("10.0.0.%d:7946", i)))
	}
	return addrs
}

// baseResolvers returns the harness of the correct resolver, broken by br unless that is nil.
func baseResolvers(br breakResolver) conformance.ResolverHarness {
	open := func(t *testing.T, d *directory) resolver.Resolver {
		if br == nil {
			return resolver.Func(d.answer)
		}
		over := make(chan struct{})
		t.Cleanup(func() { close(over) })
		return br(d, over)
	}
	return conformance.ResolverHarness{
		New:     func(t *testing.T) resolver.Resolver { return open(t, &directory{addrs: someAddrs(3)}) },
		Want:    someAddrs(3),
		Nobody:  func(t *testing.T) resolver.Resolver { return open(t, &directory{}) },
		Failing: func(t *testing.T) resolver.Resolver { return open(t, &directory{fails: true}) },
		Silent:  func(t *testing.T) resolver.Resolver { return open(t, &directory{wait: true}) },
		Changing: func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
			d := &directory{addrs: someAddrs(1)}
			return open(t, d), func() []transport.Addr {
				d.mu.Lock()
				defer d.mu.Unlock()
				d.addrs = someAddrs((len(d.addrs) + 1) % 4)
				return d.addrs
			}
		},
		Flaky: func(t *testing.T) (resolver.Resolver, func(bool)) {
			d := &directory{addrs: someAddrs(1)}
			return open(t, d), d.isDown.Store
		},
		Partly: func(t *testing.T) resolver.Resolver {
			return open(t, &directory{fails: true, others: []*directory{{wait: true}, {addrs: someAddrs(1)}, {fails: true}}})
		},
	}
}

func TestCorrectResolverPasses(t *testing.T) {
	h := baseResolvers(nil)
	h.Soak = time.Millisecond
	conformance.TestResolver(t, h)
}

// TestResolvers checks the resolvers of packages resolver and memnet.
func TestResolvers(t *testing.T) {
	a, b := transport.MakeAddr("tcp", "a:1"), transport.MakeAddr("unix", "/b")
	parsed := func(spec string) func(t *testing.T) resolver.Resolver {
		return func(t *testing.T) resolver.Resolver {
			r, err := resolver.Parse(spec)
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
	}
	network := memnet.New(nil, nil)
	first := network.Listen("first")
	t.Cleanup(func() { first.Close() })
	for name, h := range map[string]conformance.ResolverHarness{
		"Static": {
			New:    func(*testing.T) resolver.Resolver { return resolver.Static(a, b) },
			Want:   []transport.Addr{b, a},
			Nobody: func(*testing.T) resolver.Resolver { return resolver.Static() },
		},
		"Func": {
			New: func(*testing.T) resolver.Resolver {
				return resolver.Func(func(context.Context) ([]transport.Addr, error) { return []transport.Addr{a}, nil })
			},
			Want: []transport.Addr{a},
		},
		"Parse tcp":  {New: parsed("tcp=a:1"), Want: []transport.Addr{a}},
		"Parse unix": {New: parsed("unix=/b"), Want: []transport.Addr{b}},
		"Network": {
			New:    func(*testing.T) resolver.Resolver { return network.Resolver() },
			Want:   []transport.Addr{first.Addr()},
			Nobody: func(*testing.T) resolver.Resolver { return memnet.New(nil, nil).Resolver() },
		},
	} {
		h.Soak = time.Millisecond
		t.Run(name, func(t *testing.T) { conformance.TestResolver(t, h) })
	}
}

// TestHostResolver checks the resolver of a simulated host.
func TestHostResolver(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "none") // calls race with the ends of their contexts
	for _, c := range conformance.ResolverCases(conformance.ResolverHarness{}) {
		t.Run(c.Name, func(t *testing.T) {
			gossiptest.RunSeeds(t, scaled(10, 1), func(s *gossiptest.Sim) {
				hosts := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) idle { return idle{} })
				if err := c.Run(nil, conformance.ResolverHarness{
					New:  func(*testing.T) resolver.Resolver { return hosts.Host(1).Resolver() },
					Want: []transport.Addr{hosts.Host(0).Transport().Addr(), hosts.Host(1).Transport().Addr()},
				}); err != nil {
					s.Error(err)
				}
			})
		})
	}
}

// TestResolverBroken checks that each case finds the error that it is meant to find.
func TestResolverBroken(t *testing.T) {
	testBroken(t, conformance.ResolverCases(baseResolvers(nil)), func(c conformance.ResolverCase) string { return c.Name },
		slices.Concat(brokenResolvers, agingResolvers, faultyRegistryClients), func(b brokenResolverKind) (caughtBy, how string) { return b.caughtBy, b.how },
		func(t *testing.T, c conformance.ResolverCase, b brokenResolverKind) error {
			return inBubble(t, func(t *testing.T) error { return c.Run(t, b.harness()) })
		})
}

func TestResolverCasesFollowTheHarness(t *testing.T) {
	names := func(h conformance.ResolverHarness) (names []string) {
		for _, c := range conformance.ResolverCases(h) {
			names = append(names, c.Name)
		}
		return names
	}
	all := baseResolvers(nil)
	for _, c := range []struct {
		optional string
		with     conformance.ResolverHarness
	}{
		{optional: "nobody", with: conformance.ResolverHarness{Nobody: all.Nobody}},
		{optional: "failing", with: conformance.ResolverHarness{Failing: all.Failing}},
		{optional: "silent", with: conformance.ResolverHarness{Silent: all.Silent}},
		{optional: "of-the-moment", with: conformance.ResolverHarness{Changing: all.Changing}},
		{optional: "one-answers", with: conformance.ResolverHarness{Partly: all.Partly}},
	} {
		if got := names(conformance.ResolverHarness{}); slices.Contains(got, c.optional) {
			t.Errorf("cases of an empty harness: %s, want none named %s", got, c.optional)
		}
		if got := names(c.with); !slices.Contains(got, c.optional) {
			t.Errorf("cases: %s, want one named %s", got, c.optional)
		}
	}
}

func TestResolverRules(t *testing.T) {
	testRules(t, "../../resolver/resolver.go", conformance.ResolverCases(baseResolvers(nil)),
		func(c conformance.ResolverCase) (name, rule string) { return c.Name, c.Rule })
}

// TestResolverFirstAnswer checks that later answers are compared with the first one if the harness
// has no Want.
func TestResolverFirstAnswer(t *testing.T) {
	calls := 0
	h := conformance.ResolverHarness{New: func(*testing.T) resolver.Resolver {
		return resolver.Func(func(context.Context) ([]transport.Addr, error) {
			calls++
			return someAddrs(calls), nil
		})
	}}
	err := conformance.ResolverCases(h)[0].Run(nil, h)
	if err == nil || !strings.Contains(err.Error(), "want the set [tcp=10.0.0.0:7946]") {
		t.Errorf("Run with another answer each time: %v, want an error with the first one", err)
	}
}

// This resolver hides its failures, so the "failing" case rejects it.
func ExampleResolverCase_Run() {
	h := conformance.ResolverHarness{
		Soak: -1,
		Lag:  -1, // the resolver does nothing in the background
		New:  func(*testing.T) resolver.Resolver { return resolver.Static() },
		Failing: func(*testing.T) resolver.Resolver {
			return resolver.Func(func(context.Context) ([]transport.Addr, error) { return nil, nil })
		},
	}
	for _, c := range conformance.ResolverCases(h) {
		if err := c.Run(nil, h); err != nil {
			fmt.Println(err)
		}
	}
	// Output:
	// failing: the resolver returned [] and error <nil>, want no addresses and an error
	// rule: No addresses and an error: the lookup failed.
}
