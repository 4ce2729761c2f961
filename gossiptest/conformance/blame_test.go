package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// The tests in this file check that the first case to fail names the rule that the plugin has broken.

// wantRule checks that err quotes a rule that begins with want, and that the rule is part of the contract in file.
func wantRule(t *testing.T, err error, want, file string) {
	t.Helper()
	_, rule, _ := strings.Cut(fmt.Sprint(err), "\nrule: ")
	rule, _, _ = strings.Cut(rule, "\n")
	if !strings.HasPrefix(rule, want) {
		t.Errorf("the case returned %.500v\nwant a rule that begins with %q", err, want)
	}
	testRules(t, file, []string{rule}, func(rule string) (string, string) { return t.Name(), rule })
}

// TestErrorOfAcceptIsReported uses transports whose Accept fails. As over real sockets, the dialer learns of
// that only as a refused connection, whether or not the case is calling Accept.
func TestErrorOfAcceptIsReported(t *testing.T) {
	errHeader := errors.New("bad header")
	for _, tt := range []struct {
		name  string
		hangs bool // Dial never returns instead
	}{{"frames", false}, {"dial-context", false}, {"dial-context", true}, {"dial-silent", false}, {"many-links", false}, {"failed-dials", false}} {
		t.Run(tt.name, func(t *testing.T) {
			h := baseHarness(func(n *baseNet, b *baseTransport) transport.Transport {
				return brokenTransport{baseTransport: b,
					dial: func(context.Context, transport.Addr) (transport.Link, error) {
						if tt.hangs {
							<-n.over
						}
						return nil, errors.New("connection refused")
					},
					accept: func() (transport.Link, error) {
						pause()
						return nil, errHeader
					}}
			})
			cases := conformance.TransportCases(h)
			c := cases[slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == tt.name })]
			err := inBubble(t, func(t *testing.T) error { return c.Run(t, h) })
			if first, _, _ := strings.Cut(fmt.Sprint(err), "\n"); !strings.Contains(first, errHeader.Error()) {
				t.Errorf("the case returned %.500v\nwant the error of Accept in its first line", err)
			}
			wantRule(t, err, "A problem with one incoming connection", "../../transport/transport.go")
		})
	}
}

// TestAcceptAfterCloseIsNotBlamed checks that Accept may fail once the case has closed the transport.
func TestAcceptAfterCloseIsNotBlamed(t *testing.T) {
	h := baseHarness(func(_ *baseNet, b *baseTransport) transport.Transport {
		return brokenTransport{baseTransport: b, dial: func(context.Context, transport.Addr) (transport.Link, error) { return nil, errBroken }}
	})
	cases := conformance.TransportCases(h)
	c := cases[slices.IndexFunc(cases, func(c conformance.TransportCase) bool { return c.Name == "closed-transport" })]
	wantRule(t, inBubble(t, func(t *testing.T) error { return c.Run(t, h) }), c.Rule, "../../transport/transport.go")
}

// afterCancellation returns a store that calls harm when a context ends during a call of the named method. The call then
// returns the error from harm.
func afterCancellation(method string, harm func(ctx context.Context, d *baseDisk) error) breakStore {
	return func(d *baseDisk) brokenStore {
		s := baseStore{d}
		call := func(ctx context.Context, name string, f func(context.Context) error) error {
			pause()
			if name == method && ctx.Err() != nil {
				return harm(ctx, d)
			}
			return f(ctx)
		}
		return brokenStore{baseStore: s,
			get: func(ctx context.Context, key string) (value []byte, err error) {
				err = call(ctx, "Get", func(ctx context.Context) (err error) { value, err = s.Get(ctx, key); return err })
				return value, err
			},
			put: func(ctx context.Context, key string, value []byte) error {
				return call(ctx, "Put", func(ctx context.Context) error { return s.Put(ctx, key, value) })
			},
			del: func(ctx context.Context, key string) error {
				return call(ctx, "Delete", func(ctx context.Context) error { return s.Delete(ctx, key) })
			}}
	}
}

func TestContextEndsQuotesItsRule(t *testing.T) {
	hide := func(context.Context, *baseDisk) error { return errBroken }
	skip := func(context.Context, *baseDisk) error { return nil }
	lose := func(ctx context.Context, d *baseDisk) error { d.remove("key"); return ctx.Err() }
	for _, tt := range []struct {
		method, how string
		harm        func(context.Context, *baseDisk) error
		rule        string
	}{
		{"Put", "hides the error", hide, "If ctx interrupted the call"},
		{"Put", "does nothing", skip, "A Get that starts after a Put"},
		{"Put", "loses the value", lose, "An error: key holds either"},
		{"Put", "stays disconnected", func(ctx context.Context, d *baseDisk) error { d.isDown.Store(true); return ctx.Err() }, "A failure must not outlast"},
		{"Get", "hides the error", hide, "If ctx interrupted the call"},
		{"Get", "returns another value", skip, "A value must stay"},
		{"Get", "loses the value", func(_ context.Context, d *baseDisk) error { d.remove("key"); return storage.ErrNotFound }, "A value must stay"},
		{"Delete", "hides the error", hide, "If ctx interrupted the call"},
		{"Delete", "does nothing", skip, "nil: key is not in the store"},
		{"Delete", "empties the value", func(ctx context.Context, d *baseDisk) error { d.write("passing", nil); return ctx.Err() }, "An error: key either"},
	} {
		t.Run(tt.method+" "+tt.how, func(t *testing.T) {
			h := baseStores(afterCancellation(tt.method, tt.harm))
			err := inBubble(t, func(t *testing.T) error { return runStoreCase(t, "context-ends", h) })
			wantRule(t, err, tt.rule, "../../storage/storage.go")
		})
	}
}

func TestSharedCancellationQuotesItsRule(t *testing.T) {
	for _, name := range []string{"ended-context", "context-ends"} {
		h := baseResolvers(func(d *directory, _ <-chan struct{}) resolver.Func {
			var hasEnded atomic.Bool
			return func(ctx context.Context) ([]transport.Addr, error) {
				pause()
				if ctx.Err() != nil {
					hasEnded.Store(true)
				} else if hasEnded.Load() {
					return nil, errors.New("the client is closed")
				}
				return d.answer(ctx)
			}
		})
		err := inBubble(t, func(t *testing.T) error { return runResolverCase(t, name, h) })
		wantRule(t, err, "The context applies only to the call", "../../resolver/resolver.go")
	}
}

func TestTornWriteQuotesItsRule(t *testing.T) {
	wantRule(t, runLogStore(t, "torn-write"), "the value is durable", "../../storage/storage.go")
}

func runStoreCase(t *testing.T, name string, h conformance.StoreHarness) error {
	cases := conformance.StoreCases(h)
	return cases[slices.IndexFunc(cases, func(c conformance.StoreCase) bool { return c.Name == name })].Run(t, h)
}
