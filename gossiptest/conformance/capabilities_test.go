package conformance_test

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// optionalInterfaces returns the exported interfaces of the plugin packages that embed another one of their package.
func optionalInterfaces(t *testing.T) (names []string) {
	for _, dir := range []string{"clock", "resolver", "storage", "transport"} {
		files, _ := filepath.Glob("../../" + dir + "/*.go") // the pattern is valid
		for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				if spec, ok := node.(*ast.TypeSpec); ok && spec.Name.IsExported() {
					if i, ok := spec.Type.(*ast.InterfaceType); ok && i.Methods.NumFields() > 0 && i.Methods.List[0].Names == nil {
						names = append(names, spec.Name.Name)
					}
				}
			}
		}
	}
	return names
}

// A new optional interface must get a row in the guide and in the capabilities case. That case then checks that our
// wrappers forward it; see TestOurWrappersLoseNothing.
func TestEveryOptionalInterfaceIsChecked(t *testing.T) {
	names := optionalInterfaces(t)
	if !slices.Contains(names, "Refuser") || !slices.Contains(names, "Manual") {
		t.Fatalf("found only the optional interfaces %v", names)
	}
	for file, format := range map[string]string{"capabilities.go": `{"NAME", `, "../../docs/plugins.md": ".NAME` | "} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if !strings.Contains(string(text), strings.Replace(format, "NAME", name, 1)) {
				t.Errorf("%s has no row for the optional interface %s", file, name)
			}
		}
	}
}

// wrapperCase runs the capabilities case on a wrapper of transports.
func wrapperCase(t *testing.T, wrap func(transport.Transport) transport.Transport) error {
	h := conformance.TransportHarness{Wrap: wrap, New: func(t *testing.T, n int) (ts []transport.Transport) {
		network := memnet.New(clock.System(), nil)
		for i := range n {
			tr := network.Listen(fmt.Sprint("n", i))
			t.Cleanup(func() { tr.Close() })
			ts = append(ts, wrap(tr))
		}
		return ts
	}}
	cases := conformance.TransportCases(h)
	isDialNobody := func(c conformance.TransportCase) bool { return c.Name == "dial-nobody" }
	return errors.Join(cases[len(cases)-1].Run(t, h), cases[slices.IndexFunc(cases, isDialNobody)].Run(t, h))
}

func resolverCase(t *testing.T, wrap func(resolver.Resolver) resolver.Resolver) error {
	h := conformance.ResolverHarness{Wrap: wrap, New: func(*testing.T) resolver.Resolver { return wrap(resolver.Static()) }}
	cases := conformance.ResolverCases(h)
	return cases[len(cases)-1].Run(t, h)
}

func storeCase(t *testing.T, wrap func(storage.Store) storage.Store) error {
	h := conformance.StoreHarness{Wrap: wrap, Open: func(*testing.T, string) storage.Store { return wrap(new(storage.Memory)) }}
	cases := conformance.StoreCases(h)
	return cases[len(cases)-1].Run(t, h)
}

type (
	embeddingTransport struct{ transport.Transport }
	embeddingLink      struct{ transport.Link }
	embeddingResolver  struct{ resolver.Resolver }
	deafResolver       struct{ resolver.Resolver }
	deafTransport      struct{ transport.Transport }
	anonymousLink      struct{ transport.Link }
)

func (deafResolver) Watch(context.Context, func()) error    { return nil }
func (t deafTransport) Unwrap() transport.Transport         { return t.Transport }
func (deafTransport) OnRefused(func(transport.Addr, error)) {}
func (l anonymousLink) Peer() transport.Peer                { return transport.Peer{Addr: l.Link.Peer().Addr} }

// Logged stands for the wrapper in docs/plugins.md.
type Logged struct{ resolver.Resolver }

func (r Logged) Unwrap() resolver.Resolver { return r.Resolver }

func TestOurWrappersLoseNothing(t *testing.T) {
	weather := gossiptest.NewWeather(nil)
	for name, wrap := range map[string]func(transport.Transport) transport.Transport{
		"transport.Wrap": func(t transport.Transport) transport.Transport {
			return transport.Wrap(t, func(l transport.Link) transport.Link { return embeddingLink{l} })
		},
		"gossiptest.Wrap":      func(t transport.Transport) transport.Transport { return gossiptest.Wrap(t, weather) },
		"gossipfake.Transport": func(t transport.Transport) transport.Transport { return &gossipfake.Transport{Base: t} },
	} {
		if err := wrapperCase(t, wrap); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, wrap := range map[string]func(resolver.Resolver) resolver.Resolver{
		"gossipfake.Resolver": func(r resolver.Resolver) resolver.Resolver { return &gossipfake.Resolver{Base: r} },
		"Unwrap":              func(r resolver.Resolver) resolver.Resolver { return Logged{r} },
	} {
		if err := resolverCase(t, wrap); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := storeCase(t, func(s storage.Store) storage.Store { return &gossipfake.Store{Base: s} }); err != nil {
		t.Errorf("gossipfake.Store: %v", err)
	}
	wrap := func(c clock.Clock) clock.Clock { return &gossipfake.Clock{Base: c} }
	conformance.TestClock(t, conformance.ClockHarness{
		Wrap: wrap, New: func(*testing.T) clock.Clock { return wrap(gossiptest.NewClock(time.Unix(1e9, 0))) },
		Advance: func(c clock.Clock, d time.Duration) { c.(*gossipfake.Clock).Base.(clock.Manual).Advance(d) },
	})
}

// retrying waits after a failed dial, and then returns its error even if the context has ended the wait.
func retrying(t transport.Transport) transport.Transport {
	return &gossipfake.Transport{Base: t, DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
		l, err := t.Dial(ctx, to)
		if err != nil {
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
		return l, err
	}}
}

// flattening keeps only the text of addresses and errors.
func flattening(r resolver.Resolver) resolver.Resolver {
	return &gossipfake.Resolver{Base: r, ResolveFunc: func(ctx context.Context) ([]transport.Addr, error) {
		addrs, err := r.Resolve(ctx)
		if err != nil {
			return nil, errors.New(err.Error())
		}
		for i, a := range addrs {
			addrs[i] = transport.MakeAddr(a.Network(), a.String())
		}
		return addrs, nil
	}}
}

// cachingLate caches the result of a Get, even if a Put has overtaken it.
func cachingLate(s storage.Store) storage.Store {
	var cache sync.Map
	return &gossipfake.Store{
		ListFunc: s.List,
		GetFunc: func(ctx context.Context, key string) ([]byte, error) {
			if value, ok := cache.Load(key); ok {
				return value.([]byte), nil
			}
			value, err := s.Get(ctx, key)
			if err == nil {
				cache.Store(key, value)
			}
			return value, err
		},
		PutFunc: func(ctx context.Context, key string, value []byte) error {
			defer cache.Delete(key)
			return s.Put(ctx, key, value)
		},
	}
}

func hidingErrors(s storage.Store) storage.Store {
	return &gossipfake.Store{Base: s, GetFunc: func(ctx context.Context, key string) ([]byte, error) {
		value, err := s.Get(ctx, key)
		if err != nil {
			err = errors.New(err.Error())
		}
		return value, err
	}}
}

func hidingListErrors(s storage.Store) storage.Store {
	return &gossipfake.Store{Base: s, ListFunc: func(ctx context.Context, prefix string) ([]string, error) {
		keys, _ := s.List(ctx, prefix)
		return keys, nil
	}}
}

func TestLossesAreReported(t *testing.T) {
	anonymous := func(l transport.Link) transport.Link { return anonymousLink{l} }
	for _, tt := range []struct {
		err  error
		want []string
	}{
		{wrapperCase(t, func(t transport.Transport) transport.Transport { return embeddingTransport{t} }),
			[]string{"lost FrameLimiter", "lost Refuser", "lost PlaintextAllower"}},
		{wrapperCase(t, func(t transport.Transport) transport.Transport { return deafTransport{t} }), []string{"lost Refuser"}},
		{wrapperCase(t, func(t transport.Transport) transport.Transport { return transport.Wrap(t, anonymous) }), []string{"lost Named", "lost Peer.Identity", "lost Peer.Plaintext"}},
		{resolverCase(t, func(r resolver.Resolver) resolver.Resolver { return embeddingResolver{r} }), []string{"lost Watcher"}},
		{resolverCase(t, func(r resolver.Resolver) resolver.Resolver { return deafResolver{r} }), []string{"lost Watcher"}},
		{wrapperCase(t, retrying), []string{"wraps context.Canceled"}},
		{resolverCase(t, flattening), []string{"lost LookupError", "lost Addr.ServerName"}},
		{storeCase(t, cachingLate), []string{"overlapped a slow Get"}},
		{storeCase(t, hidingListErrors), []string{"List has succeeded"}},
		{storeCase(t, hidingErrors), []string{"has turned ErrDamaged into"}},
	} {
		for _, want := range tt.want {
			if tt.err == nil || !strings.Contains(tt.err.Error(), want) {
				t.Errorf("the case reports %v, want %q", tt.err, want)
			}
		}
	}
}
