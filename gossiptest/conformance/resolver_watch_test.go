package conformance_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A mirror is a cache that learns of its source, and of each change, after a delay.
type mirror struct {
	delay time.Duration

	mu      sync.Mutex // guards the fields below
	addrs   []transport.Addr
	updated chan struct{} // closed and replaced by each update
}

func (m *mirror) set(addrs []transport.Addr) []transport.Addr {
	m.delay++ // keeps the updates in order, because simultaneous timers fire in random order
	time.AfterFunc(m.delay, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		close(m.updated)
		m.addrs, m.updated = addrs, make(chan struct{})
	})
	return addrs
}

func (m *mirror) Resolve(context.Context) ([]transport.Addr, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.addrs), nil
}

func (m *mirror) watch(ctx context.Context, changed func()) error {
	for {
		m.mu.Lock()
		updated := m.updated
		m.mu.Unlock()
		select {
		case <-updated:
			changed()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// mirrors returns a harness for mirrors that are wrapped by wrap.
func mirrors(delay time.Duration, wrap func(*mirror) resolver.Resolver) conformance.ResolverHarness {
	changing := func(*testing.T) (resolver.Resolver, func() []transport.Addr) {
		m, n := &mirror{delay: delay, updated: make(chan struct{})}, 1
		m.set(someAddrs(n))
		return wrap(m), func() []transport.Addr { n++; return m.set(someAddrs(n)) }
	}
	return conformance.ResolverHarness{Want: someAddrs(1), Changing: changing,
		New: func(t *testing.T) resolver.Resolver { r, _ := changing(t); return r }}
}

// TestAsynchronousResolvers checks which cases fail for resolvers that learn of changes late.
func TestAsynchronousResolvers(t *testing.T) {
	plain := func(m *mirror) resolver.Resolver { return m }
	watcher := func(watch func(m *mirror, ctx context.Context, changed func()) error) func(*mirror) resolver.Resolver {
		return func(m *mirror) resolver.Resolver {
			return &gossipfake.Resolver{ResolveFunc: m.Resolve,
				WatchFunc: func(ctx context.Context, changed func()) error { return watch(m, ctx, changed) }}
		}
	}
	patient := mirrors(5*time.Second, plain)
	patient.Lag = 6 * time.Second
	strict := mirrors(time.Millisecond, plain)
	strict.Lag, strict.Want = -1, nil
	strict.New = func(*testing.T) resolver.Resolver { return resolver.Static() }
	for _, tt := range []struct {
		how     string
		harness conformance.ResolverHarness
		failing []string
	}{
		{"no Watch", mirrors(5*time.Millisecond, plain), nil},
		{"no Watch, slow, with Lag", patient, nil},
		{"no Watch, with negative Lag", strict, []string{"of-the-moment"}},
		{"slow Watch", mirrors(5*time.Second, watcher((*mirror).watch)), nil},
		{"nothing to watch", mirrors(time.Second, watcher(func(*mirror, context.Context, func()) error { return nil })), nil},
		{"Watch never reports", mirrors(time.Second, watcher(func(m *mirror, ctx context.Context, _ func()) error {
			return m.watch(ctx, func() {})
		})), []string{"watch-reports"}},
		{"Watch always fails", mirrors(time.Second, watcher(func(*mirror, context.Context, func()) error {
			return errBroken
		})), []string{"watch-reports"}},
	} {
		t.Run(tt.how, func(t *testing.T) {
			for _, c := range conformance.ResolverCases(tt.harness) {
				err := inBubble(t, func(t *testing.T) error { return c.Run(t, tt.harness) })
				if want := slices.Contains(tt.failing, c.Name); (err != nil) != want {
					t.Errorf("case %s returned %v, want an error: %t", c.Name, err, want)
				}
				if err != nil {
					break // as the suite does
				}
			}
		})
	}
}

func TestWatchThatOccupiesThePoolGetsAdvice(t *testing.T) {
	if testing.Short() {
		t.Skip("-short leaves out that check")
	}
	for size, want := range map[int]bool{4: true, 100: false} {
		h := conformance.ResolverHarness{New: func(*testing.T) resolver.Resolver {
			pool := make(chan struct{}, size)
			use := func(ctx context.Context, f func()) error {
				select {
				case pool <- struct{}{}:
					f()
					<-pool
				case <-ctx.Done():
				}
				return ctx.Err()
			}
			return &gossipfake.Resolver{
				ResolveFunc: func(ctx context.Context) ([]transport.Addr, error) { return nil, use(ctx, func() {}) },
				WatchFunc:   func(ctx context.Context, _ func()) error { return use(ctx, func() { <-ctx.Done() }) },
			}
		}}
		cases := conformance.ResolverCases(h)
		c := cases[slices.IndexFunc(cases, func(c conformance.ResolverCase) bool { return c.Name == "watch-ends" })]
		var report string
		err := inBubble(t, func(t *testing.T) (err error) {
			report, err = c.Report(t, h)
			return err
		})
		if err != nil || strings.Contains(report, "Resolve has timed out") != want {
			t.Errorf("for a pool of %d, the case returned %v, want no error, and advice: %t; it reports:\n%s", size, err, want, report)
		}
	}
}
