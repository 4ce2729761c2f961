package grpctest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/examples/meter"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

const smallFrame = 128 << 10

// listeners opens each transport on loopback. With credentials, it also allows plaintext.
var listeners = map[string]func(*tls.Config) (transport.Transport, error){
	"TCP": func(c *tls.Config) (transport.Transport, error) {
		return streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{TLS: c, AllowPlaintext: c != nil, MaxFrame: smallFrame})
	},
	"gRPC": func(c *tls.Config) (transport.Transport, error) {
		return grpctransport.Listen("127.0.0.1:0", &grpctransport.Options{TLS: c, AllowPlaintext: c != nil, MaxFrame: smallFrame})
	},
}

// embedding is a wrapper that only embeds the interfaces, and unwrapping one that also has an Unwrap method.
type (
	embedding     struct{ transport.Transport }
	embeddingLink struct{ transport.Link }
	unwrapping    struct{ embedding }
)

func (t unwrapping) Unwrap() transport.Transport { return t.Transport }

func (t embedding) Accept() (transport.Link, error) { return embed(t.Transport.Accept()) }

func (t embedding) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	return embed(t.Transport.Dial(ctx, to))
}

func embed(l transport.Link, err error) (transport.Link, error) {
	if err != nil {
		return nil, err
	}
	return embeddingLink{l}, nil
}

// startOn starts a node on a new transport, which it passes through wrap unless that is nil.
func startOn(t testing.TB, kind string, c *tls.Config, wrap func(transport.Transport) transport.Transport, cfg grapevine.Config) (*grapevine.Node, error) {
	tr, err := listeners[kind](c)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Cluster, cfg.Transport = "test", tr
	if wrap != nil {
		cfg.Transport = wrap(tr)
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	n, err := grapevine.Start(t.Context(), cfg)
	if err == nil {
		t.Cleanup(func() { n.Close() })
	}
	return n, err
}

func mustStartOn(t testing.TB, kind string, c *tls.Config, wrap func(transport.Transport) transport.Transport, cfg grapevine.Config) *grapevine.Node {
	t.Helper()
	n, err := startOn(t, kind, c, wrap, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// An operatorView is what a node reports that depends on the optional interfaces of its transport.
type operatorView struct {
	AdmitsSecondName, WarnsAtStart, AllowsPlaintext, RejectsLargeEntry, LogsRefusal, WarnsOfWrapper bool
	PlaintextLinks, PlaintextWarnings                                                               int
}

// operate runs a wrapped node that a plaintext peer, a peer with two names and a stranger try to join.
func operate(t *testing.T, kind string, wrap func(transport.Transport) transport.Transport, awaitsRefusal bool) (v operatorView) {
	ca, log := testca.New(t), new(nodetest.Log)
	twoNames := func() *x509.Certificate {
		return &x509.Certificate{DNSNames: []string{"localhost", "member"}, IPAddresses: []net.IP{{127, 0, 0, 1}}}
	}
	guarded := mustStartOn(t, kind, ca.Mutual(t, twoNames()), wrap, grapevine.Config{
		Configure: func(c *gossip.Config) { c.Admission.Names = []string{"member"} }})
	second, err := startOn(t, kind, ca.Mutual(t, twoNames()), nil, grapevine.Config{Seeds: []string{guarded.Addr()}})
	v.AdmitsSecondName = err == nil && len(second.Members()) == 2

	n := mustStartOn(t, kind, ca.Mutual(t, twoNames()), wrap, grapevine.Config{Logger: log.Logger(slog.LevelWarn)})
	mustStartOn(t, kind, nil, nil, grapevine.Config{Seeds: []string{n.Addr()}})
	_, _ = startOn(t, kind, testca.New(t).Mutual(t, twoNames()), nil, grapevine.Config{Seeds: []string{n.Addr()}})
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		if log.Count("link is in plaintext") > 0 && (!awaitsRefusal || log.Count("link refused") > 0) {
			break // the log is written in the background
		}
	}
	s := n.Status()
	v.AllowsPlaintext, v.PlaintextLinks, v.PlaintextWarnings = s.AllowPlaintext, len(s.PlaintextLinks), min(log.Count("link is in plaintext"), 1)
	v.WarnsAtStart, v.LogsRefusal = log.Count("plaintext links are allowed") > 0, log.Count("link refused") > 0
	v.WarnsOfWrapper = log.Count("give it an Unwrap method") > 0
	v.RejectsLargeEntry = errors.Is(n.Put(t.Context(), "large", make([]byte, 2*smallFrame), nil), gossip.ErrTooLarge)
	return v
}

func TestWrappersLoseNothingSilently(t *testing.T) {
	complete := operatorView{true, true, true, true, true, false, 1, 1}
	for kind := range listeners {
		for _, tt := range []struct {
			name string
			wrap func(transport.Transport) transport.Transport
			want operatorView
		}{
			{"none", nil, complete},
			{"meter", func(t transport.Transport) transport.Transport {
				return meter.Wrap(t, func(transport.Member, int, int) {})
			}, complete},
			{"Unwrap", func(t transport.Transport) transport.Transport { return unwrapping{embedding{t}} }, complete},
			{"gossiptest", func(t transport.Transport) transport.Transport { return gossiptest.Wrap(t, gossiptest.NewWeather(nil)) }, complete},
			{"gossipfake", func(t transport.Transport) transport.Transport { return &gossipfake.Transport{Base: t} }, complete},
			{"embedding", func(t transport.Transport) transport.Transport { return embedding{t} },
				operatorView{AdmitsSecondName: true, AllowsPlaintext: true, WarnsOfWrapper: true, PlaintextLinks: 1, PlaintextWarnings: 1}},
		} {
			t.Run(kind+"/"+tt.name, func(t *testing.T) {
				t.Parallel()
				if diff := cmp.Diff(tt.want, operate(t, kind, tt.wrap, tt.want.LogsRefusal)); diff != "" {
					t.Errorf("-want +got:\n%s", diff)
				}
			})
		}
	}
}

// A ledger sums the bytes of a meter by the name of the member. It is safe for concurrent use.
type ledger struct {
	mu             sync.Mutex
	sent, received map[string]int
}

func (l *ledger) wrap(t transport.Transport) transport.Transport {
	l.sent, l.received = map[string]int{}, map[string]int{}
	return meter.Wrap(t, func(m transport.Member, sent, received int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.sent[m.Name] += sent
		l.received[m.Name] += received
	})
}

func total(byName map[string]int) (sum uint64) {
	for _, n := range byName {
		sum += uint64(n)
	}
	return sum
}

// One node accepts the link and the other dials it.
func TestMeterMatchesStats(t *testing.T) {
	shortrun.Skip(t, "uses real sockets and real time")
	const size = 50_000
	for kind := range listeners {
		var ledgers [2]ledger
		a := mustStartOn(t, kind, nil, ledgers[0].wrap, grapevine.Config{Name: "a"})
		b := mustStartOn(t, kind, nil, ledgers[1].wrap, grapevine.Config{Name: "b", Seeds: []string{a.Addr()}})
		nodes := []*grapevine.Node{a, b}
		for i, n := range nodes {
			if err := n.Put(t.Context(), fmt.Sprint("key", i), make([]byte, size), &gossip.WriteOptions{Replicas: 1}); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(a.Close(), b.Close()); err != nil {
			t.Fatal(err)
		}
		for i, peer := range []string{"b", "a"} {
			l, stats := &ledgers[i], nodes[i].Stats()
			if total(l.sent) != stats.BytesSent || total(l.received) != stats.BytesReceived || l.sent[peer] < size || l.received[peer] < size {
				t.Errorf("%s: the meter has sent %v and received %v, and Stats %d and %d", kind, l.sent, l.received, stats.BytesSent, stats.BytesReceived)
			}
		}
	}
}

// Calls have connections of their own, and batch their frames.
func TestMeterSeesCalls(t *testing.T) {
	const size, callers = 10_000, 8
	var ledgers [2]ledger
	echo := func(n *grapevine.Node) error {
		return n.Handle("echo", func(_ context.Context, _ calls.Caller, b []byte) ([]byte, error) { return b, nil }, nil)
	}
	a := mustStartOn(t, "TCP", nil, ledgers[0].wrap, grapevine.Config{Name: "a", Setup: echo})
	b := mustStartOn(t, "TCP", nil, ledgers[1].wrap, grapevine.Config{Name: "b", Seeds: []string{a.Addr()}})
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			if _, err := b.Call(t.Context(), a.GetNodeID(), "echo", []byte(strings.Repeat("x", size))); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if err := errors.Join(a.Close(), b.Close()); err != nil {
		t.Fatal(err)
	}
	for i, peer := range []string{"b", "a"} {
		if l := &ledgers[i]; l.sent[peer] < size*callers || l.received[peer] < size*callers {
			t.Errorf("the meter has sent %v and received %v, want at least %d for %s", l.sent, l.received, size*callers, peer)
		}
	}
}
