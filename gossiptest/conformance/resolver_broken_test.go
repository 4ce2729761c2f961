package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

var brokenResolvers = []brokenResolverKind{
	{
		caughtBy: "answer", how: "leaves one out",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			return func(context.Context) ([]transport.Addr, error) { return slices.Clone(d.look()[1:]), nil }
		},
	},
	{
		caughtBy: "answer", how: "answers once",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			asked := false
			return func(ctx context.Context) ([]transport.Addr, error) {
				if asked {
					return nil, nil
				}
				asked = true
				return d.answer(ctx)
			}
		},
	},
	{
		caughtBy: "addresses", how: "omits the brackets of an IPv6 address",
		adapt: func(h *conformance.ResolverHarness) {
			h.Want, h.New = nil, func(*testing.T) resolver.Resolver {
				return withoutBrackets(resolver.Static(transport.MakeAddr("tcp", "[2001:db8::1]:7946")))
			}
		},
	},
	{
		caughtBy: "addresses", how: "is a wrapper that omits the brackets",
		adapt: func(h *conformance.ResolverHarness) { h.Wrap = withoutBrackets },
	},
	{
		caughtBy: "slice", how: "returns its own",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			return func(context.Context) ([]transport.Addr, error) { return d.look(), nil }
		},
	},
	{
		caughtBy: "slice", how: "has one buffer for all",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			var buf []transport.Addr
			return func(context.Context) ([]transport.Addr, error) {
				buf = append(buf[:0], d.look()...)
				return buf, nil
			}
		},
	},
	{
		caughtBy: "concurrent", how: "one call at a time",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			var busy sync.Mutex
			return func(ctx context.Context) ([]transport.Addr, error) {
				if !busy.TryLock() {
					return nil, errors.New("busy")
				}
				defer busy.Unlock()
				pause()
				return d.answer(ctx)
			}
		},
	},
	{
		caughtBy: "ended-context", how: "knows nobody then",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			return func(ctx context.Context) ([]transport.Addr, error) {
				addrs, _ := d.answer(ctx)
				return addrs, nil
			}
		},
	},
	{
		caughtBy: "ended-context", how: "returns a part of its only source",
		adapt: func(h *conformance.ResolverHarness) { h.Partly = nil },
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			return func(ctx context.Context) ([]transport.Addr, error) {
				if ctx.Err() != nil {
					return slices.Clone(d.look()[:1]), nil
				}
				return d.answer(ctx)
			}
		},
	},
	{
		caughtBy: "ended-context", how: "remembers the error",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			var failed error
			return func(ctx context.Context) ([]transport.Addr, error) {
				if failed == nil {
					_, failed = d.answer(ctx)
				}
				return slices.Clone(d.look()), failed
			}
		},
	},
	{
		caughtBy: "context-ends", how: "hides the error of the context",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			return func(ctx context.Context) ([]transport.Addr, error) {
				pause()
				addrs, err := d.answer(ctx)
				if err != nil {
					err = fmt.Errorf("look up: %v", err)
				}
				return addrs, err
			}
		},
	},
	{
		caughtBy: "context-ends", how: "one's end is everybody's",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			var mu sync.Mutex // guards asking and all
			asking := 0
			var all context.Context
			return func(ctx context.Context) ([]transport.Addr, error) {
				mu.Lock()
				asking++
				if asking == 1 {
					all = ctx // use the first caller's context for everyone
				}
				shared := all
				mu.Unlock()
				defer func() {
					mu.Lock()
					defer mu.Unlock()
					asking--
				}()
				pause()
				addrs, err := d.answer(shared)
				if err == nil {
					return d.answer(ctx)
				}
				return addrs, err
			}
		},
	},
	{
		caughtBy: "silent", how: "goes on after the end of the context",
		resolver: func(_ *directory, over <-chan struct{}) resolver.Func {
			return func(context.Context) ([]transport.Addr, error) {
				<-over
				return nil, errBroken
			}
		},
	},
	{
		caughtBy: "silent", how: "keeps the deadline by a timer of its own",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			return func(ctx context.Context) ([]transport.Addr, error) {
				if deadline, ok := ctx.Deadline(); ok {
					<-time.After(time.Until(deadline))
					return nil, errNoAnswer
				}
				return d.answer(ctx)
			}
		},
	},
	{
		caughtBy: "silent", how: "waits for its turn",
		resolver: func(d *directory, over <-chan struct{}) resolver.Func {
			turn := make(chan struct{}, 1)
			return func(ctx context.Context) ([]transport.Addr, error) {
				select {
				case turn <- struct{}{}:
				case <-over:
					return nil, errBroken
				}
				<-ctx.Done()
				select { // and keeps it for a while
				case <-over:
				case <-time.After(time.Minute):
				}
				<-turn
				return d.answer(ctx)
			}
		},
	},
	{
		caughtBy: "nobody", how: "takes it for an error",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			return func(ctx context.Context) ([]transport.Addr, error) {
				addrs, err := d.answer(ctx)
				if err == nil && len(addrs) == 0 {
					err = errNoAnswer
				}
				return addrs, err
			}
		},
	},
	{
		caughtBy: "failing", how: "says that there is nobody",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			return func(ctx context.Context) ([]transport.Addr, error) {
				addrs, err := d.answer(ctx)
				if errors.Is(err, errNoAnswer) {
					err = nil
				}
				return addrs, err
			}
		},
	},
	{
		caughtBy: "failing", how: "guesses",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			return func(ctx context.Context) ([]transport.Addr, error) {
				_, err := d.answer(ctx)
				return someAddrs(1), err
			}
		},
	},
	{
		caughtBy: "of-the-moment", how: "remembers its first answer",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			var once sync.Once
			var first []transport.Addr
			return func(context.Context) ([]transport.Addr, error) {
				once.Do(func() { first = d.look() })
				return slices.Clone(first), nil
			}
		},
	},
	{
		caughtBy: "of-the-moment", how: "keeps who has gone",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			seen := map[transport.Addr]bool{}
			return func(context.Context) (addrs []transport.Addr, _ error) {
				for _, a := range d.look() {
					seen[a] = true
				}
				for a := range seen {
					addrs = append(addrs, a)
				}
				return addrs, nil
			}
		},
	},
	{
		caughtBy: "of-the-moment", how: "is always one call behind",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			next := d.look()
			return func(context.Context) (addrs []transport.Addr, _ error) {
				addrs, next = next, d.look()
				return slices.Clone(addrs), nil
			}
		},
	},
	{
		caughtBy: "watch-reports", how: "reports only when it starts",
		watch: func(ctx context.Context, changed func(), _ <-chan struct{}) error {
			changed()
			<-ctx.Done()
			return nil
		},
	},
	{
		caughtBy: "watch-ends", how: "ignores the context",
		watch: func(_ context.Context, _ func(), over <-chan struct{}) error {
			<-over
			return nil
		},
	},
	{
		caughtBy: "one-answers", how: "fails with any of its sources",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			return func(ctx context.Context) ([]transport.Addr, error) {
				addrs, err := d.answer(ctx)
				for _, o := range d.others {
					_, failed := o.answerInTime(ctx)
					err = errors.Join(err, failed)
				}
				return addrs, err
			}
		},
	},
	{
		caughtBy: "one-answers", how: "has no timeout for each source",
		resolver: func(d *directory, _ <-chan struct{}) resolver.Func {
			return func(ctx context.Context) ([]transport.Addr, error) {
				for _, o := range d.others {
					if addrs, err := o.answer(ctx); err == nil {
						return addrs, nil
					}
				}
				return d.answer(ctx)
			}
		},
	},
}

type brokenResolverKind struct {
	caughtBy, how string
	resolver      breakResolver
	watch         func(ctx context.Context, changed func(), over <-chan struct{}) error // set either this field or resolver
	adapt         func(*conformance.ResolverHarness)                                    // if not nil, changes the harness
}

func (b brokenResolverKind) harness() conformance.ResolverHarness {
	h := baseResolvers(b.resolver)
	if b.adapt != nil {
		b.adapt(&h)
	}
	if b.watch == nil {
		return h
	}
	changing := h.Changing
	h.Changing = func(t *testing.T) (resolver.Resolver, func() []transport.Addr) {
		r, change := changing(t)
		return &gossipfake.Resolver{ResolveFunc: r.Resolve, WatchFunc: func(ctx context.Context, changed func()) error {
			return b.watch(ctx, changed, t.Context().Done())
		}}, change
	}
	h.New = func(t *testing.T) resolver.Resolver { r, _ := h.Changing(t); return r }
	return h
}

func withoutBrackets(r resolver.Resolver) resolver.Resolver {
	return resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
		addrs, err := r.Resolve(ctx)
		for i, a := range addrs {
			host, port, _ := net.SplitHostPort(a.String())
			addrs[i] = transport.MakeAddr(a.Network(), host+":"+port)
		}
		return addrs, err
	})
}
