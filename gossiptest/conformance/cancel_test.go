package conformance_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// A lingering describes how a blocked call reacts to the end of its context.
type lingering struct {
	connecting time.Duration // until then, the call returns as soon as its context is done
	delay      time.Duration // afterward, it returns this much later, unless its context has a deadline that has passed
}

func (l lingering) wait(ctx context.Context, closed <-chan struct{}) {
	begin := time.Now()
	select {
	case <-ctx.Done():
	case <-closed:
		return
	}
	if time.Since(begin) >= l.connecting && errors.Is(ctx.Err(), context.Canceled) {
		time.Sleep(l.delay)
	}
}

// reports returns the report of each case that cancels a blocked call, by the name of the call.
func (l lingering) reports(t *testing.T) map[string]string {
	reports := make(map[string]string)
	note := func(call string, run func(*testing.T) (string, error)) {
		if err := inBubble(t, func(t *testing.T) (err error) {
			reports[call], err = run(t)
			return err
		}); err != nil {
			t.Error(err)
		}
	}

	stores := baseStores(nil)
	stores.Waiting = func(*testing.T, string) storage.Store {
		brief := lingering{connecting: l.connecting, delay: min(l.delay, 900*time.Millisecond)} // a longer delay fails a store
		return guarded(nil, func(ctx context.Context, _ func() error) error { brief.wait(ctx, nil); return ctx.Err() })
	}
	storeCases := conformance.StoreCases(stores)
	waiting := storeCases[slices.IndexFunc(storeCases, func(c conformance.StoreCase) bool { return c.Name == "waiting" })]
	note("Get", func(t *testing.T) (string, error) { return waiting.Report(t, stores) })

	resolvers := baseResolvers(nil)
	resolvers.Silent = func(*testing.T) resolver.Resolver {
		return &gossipfake.Resolver{
			ResolveFunc: func(ctx context.Context) ([]transport.Addr, error) { l.wait(ctx, nil); return nil, ctx.Err() },
			WatchFunc:   func(ctx context.Context, _ func()) error { l.wait(ctx, nil); return ctx.Err() },
		}
	}
	resolverCases := conformance.ResolverCases(resolvers)
	silent := resolverCases[slices.IndexFunc(resolverCases, func(c conformance.ResolverCase) bool { return c.Name == "silent" })]
	note("Resolve", func(t *testing.T) (string, error) { return silent.Report(t, resolvers) })
	reports["Watch"] = reports["Resolve"]

	var err error
	reports["Dial"], err = reportTransportCase(t, "dial-silent", baseHarness(func(_ *baseNet, b *baseTransport) transport.Transport {
		return brokenTransport{baseTransport: b, dial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			l.wait(ctx, b.closed)
			return b.Dial(ctx, to)
		}}
	}))
	if err != nil {
		t.Error(err)
	}
	return reports
}

// TestCanceledCallsEndWithTheirCase matters for the harness's cleanup, and for a bubble, which panics if a goroutine is left.
func TestCanceledCallsEndWithTheirCase(t *testing.T) {
	var pending atomic.Int32
	h := baseStores(nil)
	h.Waiting = func(*testing.T, string) storage.Store {
		return guarded(nil, func(ctx context.Context, _ func() error) error {
			pending.Add(1)
			defer pending.Add(-1)
			lingering{delay: 900 * time.Millisecond}.wait(ctx, nil)
			return ctx.Err()
		})
	}
	if err := inBubble(t, func(t *testing.T) error {
		err := runStoreCase(t, "waiting", h)
		if n := pending.Load(); n > 0 {
			t.Errorf("%d calls are still in progress after the case", n)
		}
		return err
	}); err != nil {
		t.Error(err)
	}
}

func TestAdviceOnCallThatOutlastsItsContext(t *testing.T) {
	for _, tt := range shortrun.Rows(3, []struct {
		how        string
		lingering  lingering
		wantAdvice bool
	}{
		{"returns at once", lingering{}, false},
		{"cleans up first", lingering{delay: 300 * time.Millisecond}, false},
		{"waits for its timeout", lingering{delay: 3 * time.Second}, true},
		{"can be canceled only while it connects", lingering{connecting: 10 * time.Millisecond, delay: 3 * time.Second}, true},
	}) {
		t.Run(tt.how, func(t *testing.T) {
			for call, report := range tt.lingering.reports(t) {
				if strings.Contains(report, call+" was still waiting") != tt.wantAdvice {
					t.Errorf("want advice on %s: %t, but the report is:\n%s", call, tt.wantAdvice, report)
				}
			}
		})
	}
}
