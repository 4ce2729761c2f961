package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// The resolvers in this file work until their source fails, or has a long list.

const pageSize = 100

// A pagedRegistry serves a versioned list in pages. It fails in the three ways that ResolverHarness.Flaky suggests.
type pagedRegistry struct {
	mu      sync.Mutex // guards the fields below
	addrs   []transport.Addr
	version int
	failure string // "", "status", "body" or "page"
}

// page returns the addresses from the given index on. The version is not zero if the header of the response has arrived.
func (r *pagedRegistry) page(ctx context.Context, from int) (version int, addrs []transport.Addr, err error) {
	if err := ctx.Err(); err != nil {
		return 0, nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.failure == "status", r.failure == "page" && from > 0:
		return 0, nil, errNoAnswer
	case r.failure == "body":
		return r.version + 1, nil, errNoAnswer
	}
	return r.version + 1, r.addrs[min(from, len(r.addrs)):min(from+pageSize, len(r.addrs))], nil
}

// A registryClient caches the list of a pagedRegistry. It is correct if fault is empty.
type registryClient struct {
	registry *pagedRegistry
	fault    string
	turn     chan struct{} // a semaphore that guards the fields below

	version int
	addrs   []transport.Addr
	err     error
	cursor  int // the index at which a faulty client resumes
}

func (c *registryClient) Resolve(ctx context.Context) ([]transport.Addr, error) {
	select {
	case c.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	addrs, err := c.load(ctx)
	hasFailed := errors.Is(err, errNoAnswer)
	switch {
	case hasFailed && c.fault == "keeps its lock after an error":
		return nil, err
	case hasFailed && c.fault == "takes an error for an empty list",
		hasFailed && c.fault == "takes its first errors for an empty list" && c.addrs == nil:
		err = nil
	case hasFailed && c.fault == "clears its list but not its version":
		c.addrs = nil
	case hasFailed && c.fault == "caches an error":
		c.err = err
	case c.err != nil:
		addrs, err = nil, c.err
	}
	<-c.turn
	return slices.Clone(addrs), err
}

func (c *registryClient) load(ctx context.Context) ([]transport.Addr, error) {
	version, page, err := c.registry.page(ctx, 0)
	isCurrent := version == c.version && !strings.HasPrefix(c.fault, "has no cache")
	if err == nil && (isCurrent || c.fault == "compares only the first page" && len(page) > 0 && len(c.addrs) >= pageSize && slices.Equal(page, c.addrs[:pageSize])) {
		return c.addrs, nil
	}
	if version != 0 && (c.fault == "records the version before the list" || c.fault == "records the version before the body" && err != nil) {
		c.version = version
	}
	addrs := slices.Clone(page)
	for err == nil && len(page) == pageSize && c.fault != "reads only the first page" {
		_, page, err = c.registry.page(ctx, len(addrs))
		addrs = append(addrs, page...)
		switch {
		case !errors.Is(err, errNoAnswer):
		case strings.HasSuffix(c.fault, "returns the pages before an error"):
			return addrs, nil
		case c.fault == "caches the pages before an error":
			c.version, c.addrs = version, addrs
		}
	}
	if err != nil {
		return nil, err
	}
	if len(addrs) > 0 || c.fault != "ignores an empty list" {
		c.version, c.addrs = version, addrs
	}
	return c.addrs, nil
}

// resuming returns a harness for a client without a cache. If keeps accepts the error of a page, the next lookup starts at
// the index that next returns for the index of that page, and so lacks the earlier addresses.
func resuming(keeps func(error) bool, next func(from int) int) func(*conformance.ResolverHarness) {
	resume := func(r resolver.Resolver) resolver.Resolver {
		c := r.(*registryClient)
		return resolver.Func(func(ctx context.Context) (addrs []transport.Addr, _ error) {
			c.turn <- struct{}{}
			defer func() { <-c.turn }()
			from := c.cursor
			c.cursor = 0
			for ; ; from += pageSize {
				_, page, err := c.registry.page(ctx, from)
				if err != nil {
					if keeps(err) {
						c.cursor = next(from)
					}
					return nil, err
				}
				addrs = append(addrs, page...)
				if len(page) < pageSize {
					return addrs, nil
				}
			}
		})
	}
	return func(h *conformance.ResolverHarness) {
		correct := registryClients("")
		*h = conformance.ResolverHarness{
			Want: correct.Want,
			New:  func(t *testing.T) resolver.Resolver { return resume(correct.New(t)) },
			Flaky: func(t *testing.T) (resolver.Resolver, func(bool)) {
				r, setFailing := correct.Flaky(t)
				return resume(r), setFailing
			},
		}
	}
}

func isFailure(err error) bool      { return errors.Is(err, errNoAnswer) }
func isCancellation(err error) bool { return errors.Is(err, context.Canceled) }
func samePage(from int) int         { return from }

func (c *registryClient) Watch(ctx context.Context, changed func()) error {
	if c.fault != "" && c.fault != "ends its watch at an error" {
		return nil
	}
	for last := 0; ; {
		version, _, err := c.registry.page(ctx, 0)
		if err != nil && c.fault != "" {
			return nil
		} else if err != nil {
			return err
		}
		if version != last {
			last = version
			changed()
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// registryClients returns a harness that follows docs/plugins.md.
func registryClients(fault string) conformance.ResolverHarness {
	all := someAddrs(pageSize + 20)
	open := func() (*pagedRegistry, resolver.Resolver) {
		r := &pagedRegistry{addrs: all}
		return r, &registryClient{registry: r, fault: fault, turn: make(chan struct{}, 1)}
	}
	return conformance.ResolverHarness{
		New:  func(*testing.T) resolver.Resolver { _, c := open(); return c },
		Want: all,
		Changing: func(*testing.T) (resolver.Resolver, func() []transport.Addr) {
			r, c := open()
			return c, func() []transport.Addr {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.version++
				r.addrs = all[:len(all)-r.version%4]
				if r.version%4 == 3 {
					r.addrs = nil
				}
				return r.addrs
			}
		},
		Flaky: func(*testing.T) (resolver.Resolver, func(bool)) {
			r, c := open()
			failures := 0
			return c, func(isFailing bool) {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.failure = ""
				if isFailing {
					r.failure = []string{"status", "body", "page"}[failures%3]
					failures++
				}
			}
		},
	}
}

func faultyRegistryClient(caughtBy, fault string) brokenResolverKind {
	return brokenResolverKind{caughtBy: caughtBy, how: fault, adapt: func(h *conformance.ResolverHarness) { *h = registryClients(fault) }}
}

var faultyRegistryClients = []brokenResolverKind{
	faultyRegistryClient("answer", "reads only the first page"),
	faultyRegistryClient("of-the-moment", "compares only the first page"),
	faultyRegistryClient("of-the-moment", "ignores an empty list"),
	faultyRegistryClient("first-lookup", "records the version before the list"),
	faultyRegistryClient("interrupted", "records the version before the list"),
	faultyRegistryClient("outage", "keeps its lock after an error"),
	faultyRegistryClient("outage", "takes an error for an empty list"),
	faultyRegistryClient("outage", "clears its list but not its version"),
	faultyRegistryClient("outage", "caches an error"),
	faultyRegistryClient("outage", "has no cache, and returns the pages before an error"),
	faultyRegistryClient("outage", "ends its watch at an error"),
	{caughtBy: "outage", how: "resumes at the page that has failed", adapt: resuming(isFailure, samePage)},
	{caughtBy: "outage", how: "resumes after the last page", adapt: resuming(isFailure, func(int) int { return 2 * pageSize })},
	{caughtBy: "first-lookup", how: "resumes at the page that was canceled", adapt: resuming(isCancellation, samePage)},
	faultyRegistryClient("recovers", "records the version before the body"),
	{caughtBy: "outage", how: "tells only one of its concurrent callers about an error", resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
		var callers atomic.Int32
		return func(ctx context.Context) ([]transport.Addr, error) {
			isFirst := callers.Add(1) == 1
			defer callers.Add(-1)
			pause()
			addrs, err := d.answer(ctx)
			if !isFirst {
				err = nil
			}
			return addrs, err
		}
	}},
}

// TestRegistryClients runs the cases in order, because the recovers case relies on the outage case to know the whole list.
func TestRegistryClients(t *testing.T) {
	for fault, want := range map[string]string{
		"":                                  "<nil>",
		"caches the pages before an error":  "recovers: ",
		"returns the pages before an error": "recovers: ",
		"takes its first errors for an empty list": "recovers: ",
	} {
		h := registryClients(fault)
		var err error
		for _, c := range conformance.ResolverCases(h) {
			if err == nil && (fault == "" || c.Name == "outage" || c.Name == "recovers") {
				err = inBubble(t, func(t *testing.T) error { return c.Run(t, h) })
			}
		}
		if !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("with the fault %q, the cases returned %v, want %q", fault, err, want)
		}
	}
}

// TestResolversThatRecoverSlowly checks which results the suite accepts between the end of a failure and the whole list.
func TestResolversThatRecoverSlowly(t *testing.T) {
	all := someAddrs(3)
	for _, tt := range []struct {
		how          string
		addrs        []transport.Addr
		err          error
		hasSources   bool // the harness has Partly
		isBackground bool // the first lookup finds nothing
		isCorrect    bool
	}{
		{how: "backs off", err: errNoAnswer, isCorrect: true},
		{how: "has a fallback", addrs: someAddrs(5)[4:], isCorrect: true},
		{how: "has sources that recover in turn", addrs: all[:1], hasSources: true, isCorrect: true},
		{how: "loads in the background", isBackground: true, isCorrect: true},
		{how: "shows a list that it is still loading", addrs: all[:1], isBackground: true},
		{how: "returns addresses with its error", addrs: all, err: errNoAnswer},
		{how: "returns no addresses"},
	} {
		h := conformance.ResolverHarness{New: baseResolvers(nil).New}
		if tt.hasSources {
			h.Partly = baseResolvers(nil).Partly
		}
		h.Flaky = func(*testing.T) (resolver.Resolver, func(bool)) {
			d := &directory{addrs: all}
			var isUsed, isRecovering atomic.Bool
			return resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
				addrs, err := d.answer(ctx)
				switch wasRecovering := isRecovering.Swap(err != nil); {
				case tt.isBackground && !isUsed.Swap(true):
					return nil, nil
				case wasRecovering && err == nil:
					return slices.Clone(tt.addrs), tt.err
				}
				return addrs, err
			}), d.isDown.Store
		}

		for _, name := range []string{"outage", "recovers"} {
			if name == "recovers" && !tt.isCorrect {
				continue // the suite would have stopped
			}
			err := inBubble(t, func(t *testing.T) error { return runResolverCase(t, name, h) })
			if (err == nil) != tt.isCorrect {
				t.Errorf("%s: the case %s returned %v, want an error: %t", tt.how, name, err, !tt.isCorrect)
			}
		}
	}
}

func TestFileResolverThatIsCutOffPasses(t *testing.T) {
	if err := runFileResolver("")(t, "cut-off"); err != nil {
		t.Error(err)
	}
}

// runFileResolver runs a case on a resolver that reads a file when its size changes. The size is the number of addresses.
func runFileResolver(fault string) func(t *testing.T, name string) error {
	changing := func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
		path, n := filepath.Join(t.TempDir(), "peers"), 0
		change := func() []transport.Addr {
			n++
			f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
			if err == nil {
				_, err = f.WriteString("\n")
				err = errors.Join(err, f.Close())
			}
			if err != nil {
				t.Fatal(err)
			}
			return someAddrs(n)
		}
		change()
		var version, known int
		r := &gossipfake.Resolver{ResolveFunc: func(context.Context) ([]transport.Addr, error) {
			if info, err := os.Stat(path); err == nil && fault == "records the version first" {
				if int(info.Size()) == version {
					return someAddrs(known), nil
				}
				version = int(info.Size())
			}
			data, err := os.ReadFile(path)
			if err != nil && fault != "ignores errors" {
				return nil, err
			}
			known = len(data)
			return someAddrs(known), nil
		}}
		r.WatchFunc = func(ctx context.Context, changed func()) error {
			for last := 0; ctx.Err() == nil; time.Sleep(time.Millisecond) {
				data, err := os.ReadFile(path)
				if err != nil && fault == "stops polling" {
					<-ctx.Done()
				} else if err != nil {
					return err
				} else if len(data) != last {
					last = len(data)
					changed()
				}
			}
			return nil
		}
		return r, change
	}
	return func(t *testing.T, name string) error {
		return runResolverCase(t, name, conformance.ResolverHarness{Timeout: 4 * time.Second, Changing: changing})
	}
}
