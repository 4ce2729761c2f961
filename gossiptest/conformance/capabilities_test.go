package conformance_test

import (
	"context"
	"go/ast"
	"go/parser"
	"go/token"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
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

// wrapperCase runs the capabilities case on wrappers of transports that have every optional interface.
func wrapperCase(t *testing.T, wrap func(transport.Transport) transport.Transport) error {
	ca := testca.New(t)
	h := conformance.TransportHarness{Inner: func(t *testing.T, n int) (ts []transport.Transport) {
		for range n {
			template := testca.Named("node")
			template.DNSNames, template.IPAddresses = []string{"localhost", "node"}, []net.IP{{127, 0, 0, 1}}
			tr, err := streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{TLS: ca.Mutual(t, template), AllowPlaintext: true})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { tr.Close() })
			ts = append(ts, tr)
		}
		return ts
	}}
	h.New = func(t *testing.T, n int) (ts []transport.Transport) {
		for _, tr := range h.Inner(t, n) {
			ts = append(ts, wrap(tr))
		}
		return ts
	}
	cases := conformance.TransportCases(h)
	return cases[len(cases)-1].Run(t, h)
}

func watcherCase(t *testing.T, wrap func(resolver.Resolver) resolver.Resolver) error {
	inner := func(*testing.T) resolver.Resolver { return Watched{Resolver: resolver.Static()} }
	h := conformance.ResolverHarness{Inner: inner, New: func(t *testing.T) resolver.Resolver { return wrap(inner(t)) }}
	cases := conformance.ResolverCases(h)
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
		if err := watcherCase(t, wrap); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	inner := func(*testing.T) clock.Clock { return gossiptest.NewClock(time.Unix(1e9, 0)) }
	conformance.TestClock(t, conformance.ClockHarness{
		Inner: inner, New: func(t *testing.T) clock.Clock { return &gossipfake.Clock{Base: inner(t)} },
		Advance: func(c clock.Clock, d time.Duration) { c.(*gossipfake.Clock).Base.(clock.Manual).Advance(d) },
	})
}

func TestLossesAreReported(t *testing.T) {
	anonymous := func(l transport.Link) transport.Link { return anonymousLink{l} }
	for _, tt := range []struct {
		err  error
		want []string
	}{
		{wrapperCase(t, func(t transport.Transport) transport.Transport { return embeddingTransport{t} }),
			[]string{"lost FrameLimiter", "lost Refuser", "lost PlaintextAllower"}},
		{wrapperCase(t, func(t transport.Transport) transport.Transport { return deafTransport{t} }), []string{"changed Refuser"}},
		{wrapperCase(t, func(t transport.Transport) transport.Transport { return transport.Wrap(t, anonymous) }), []string{"lost Named"}},
		{watcherCase(t, func(r resolver.Resolver) resolver.Resolver { return embeddingResolver{r} }), []string{"lost Watcher"}},
		{watcherCase(t, func(r resolver.Resolver) resolver.Resolver { return deafResolver{r} }), []string{"lost Watcher"}},
	} {
		for _, want := range tt.want {
			if tt.err == nil || !strings.Contains(tt.err.Error(), want) {
				t.Errorf("the case reports %v, want %q", tt.err, want)
			}
		}
	}
}
