package grpctransport_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/conformance"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/race"
	"github.com/grapevine-go/grapevine/internal/testutil/socketdir"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// TestContract runs the conformance suite on each kind of Transport.
func TestContract(t *testing.T) {
	if testing.Short() {
		t.Skip("-short runs the suite only in TestContractInBubble")
	}
	certs := testca.New(t)
	overTLS := func(t *testing.T, i int) transport.Transport {
		return listen(t, secured(t, certs, fmt.Sprint("node-", i)))
	}
	for i, tt := range []struct {
		name string
		make func(t *testing.T, i int) transport.Transport
	}{
		{"tcp", func(t *testing.T, _ int) transport.Transport { return listen(t, nil) }},
		{"unix", socket},
		{"tcp under a weather", underWeather(func(t *testing.T, _ int) transport.Transport { return listen(t, nil) })},
		{"unix under a weather", underWeather(socket)},
		{"tls", overTLS},
		{"tls under a weather", underWeather(overTLS)},
		{"shared", func(t *testing.T, _ int) transport.Transport { return newEmbedder(t) }},
		{"shared with interceptors", func(t *testing.T, _ int) transport.Transport {
			return newEmbedder(t, grpc.StreamInterceptor(
				func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
					return handle(srv, watchedServer{s, &seen{t: t}})
				}))
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			links := 1000
			// Scale does not depend on the kind of Transport, so only the first kind is tested with many links.
			if i > 0 {
				links = 100
			}
			soak := time.Duration(-1)
			if i == 0 {
				soak = time.Second // TestContractInBubble outlasts the timeouts in virtual time
			}
			conformance.TestTransport(t, conformance.TransportHarness{
				Soak:  soak,
				Links: links,
				New: func(t *testing.T, n int) []transport.Transport {
					var ts []transport.Transport
					for i := range n {
						n := tt.make(t, i)
						t.Cleanup(func() { n.Close() })
						ts = append(ts, n)
					}
					return ts
				},
				MaxFrame: grpctransport.DefaultMaxFrame,
				Silent:   silent(t),
			})
		})
	}
}

// socket returns a test's i-th Transport, listening on a Unix socket.
func socket(t *testing.T, i int) transport.Transport {
	t.Helper()
	n, err := grpctransport.Listen("unix:"+filepath.Join(socketdir.New(t), fmt.Sprint("node", i)), nil)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// underWeather wraps the transports that listen creates in a fault injector. All transports of one test share the
// same injector.
func underWeather(listen func(t *testing.T, i int) transport.Transport) func(t *testing.T, i int) transport.Transport {
	var w *gossiptest.Weather
	return func(t *testing.T, i int) transport.Transport {
		if i == 0 {
			w = gossiptest.NewWeather(nil)
		}
		return gossiptest.Wrap(listen(t, i), w)
	}
}

// TestWeather checks links over Unix sockets and TLS that are wrapped in a fault injector: they still report their
// peers, close after a partition, and can be redialed.
func TestWeather(t *testing.T) {
	certs := testca.New(t)
	for _, tt := range []struct {
		name             string
		listen           func(t *testing.T, i int) transport.Transport
		network          string
		dialed, accepted string // the expected Peer().Identity on each side
	}{
		{name: "unix", listen: socket, network: "unix"},
		{name: "tls", listen: func(t *testing.T, i int) transport.Transport {
			return listen(t, secured(t, certs, fmt.Sprint("node-", i)))
		}, network: "tcp", dialed: "node-1", accepted: "node-0"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := gossiptest.NewWeather(nil)
			from, to := gossiptest.Wrap(tt.listen(t, 0), w), gossiptest.Wrap(tt.listen(t, 1), w)
			defer from.Close()
			defer to.Close()
			dialed, accepted := connect(t, from, to)
			if got := dialed.Peer(); got.Identity != tt.dialed || got.Addr != to.Addr() {
				t.Errorf("dialer's Peer = %+v, want %q at %s", got, tt.dialed, to.Addr())
			}
			if got := accepted.Peer(); got.Identity != tt.accepted || got.Addr.Network() != tt.network {
				t.Errorf("acceptor's Peer = %+v, want %q over %s", got, tt.accepted, tt.network)
			}
			heal := w.Begin(fault.Fault{Kind: fault.Partition, Nodes: []int{0}})
			for _, l := range []transport.Link{dialed, accepted} {
				if err := l.Send(encode(t, request(0))); err != nil {
					t.Errorf("Send during the partition: %v", err)
				}
			}
			heal()
			if err := dialed.Send(encode(t, request(0))); !errors.Is(err, transport.ErrClosed) {
				t.Fatalf("Send after the partition: %v, want ErrClosed", err)
			}
			for _, l := range []transport.Link{dialed, accepted} {
				if f, err := l.Recv(); !errors.Is(err, transport.ErrClosed) {
					t.Errorf("Recv after the partition = %d bytes, %v, want ErrClosed", len(f), err)
				}
			}
			dialed, accepted = connect(t, from, to)
			echo(t, accepted)
			exchange(t, dialed)
		})
	}
}

// TestContractInBubble runs the conformance suite in virtual time over in-memory connections, where a hang or a
// leaked goroutine fails immediately.
func TestContractInBubble(t *testing.T) {
	harness := conformance.TransportHarness{
		New: func(t *testing.T, n int) []transport.Transport {
			nodes := make(map[transport.Addr]*memory)
			dial := func(ctx context.Context, to transport.Addr) (net.Conn, error) {
				m, ok := nodes[to]
				if !ok {
					return nil, errors.New("no such node")
				}
				return m.dial(ctx, to)
			}
			var ts []transport.Transport
			for i := range n {
				here, m := transport.MakeAddr("memory", fmt.Sprint("node", i)), newMemory()
				nodes[here] = m
				ts = append(ts, listen(t, &grpctransport.Options{Advertise: here, Listener: m, Dialer: dial}))
			}
			return ts
		},
		MaxFrame: grpctransport.DefaultMaxFrame,
	}
	plain, variants := harness.New, []bool{false, true}
	if testing.Short() {
		harness.Links, variants = 20, variants[:1]
	}
	for _, wrapped := range variants {
		if wrapped {
			harness.Soak = -1
			harness.New = func(t *testing.T, n int) []transport.Transport {
				w, ts := gossiptest.NewWeather(nil), plain(t, n)
				for i := range ts {
					ts[i] = gossiptest.Wrap(ts[i], w)
					t.Cleanup(func() { ts[i].Close() })
				}
				return ts
			}
		}
		for _, c := range conformance.TransportCases(harness) {
			if c.Name == "churn" || c.Name == "volume" {
				continue // virtual time adds nothing to TestContract
			}
			t.Run(fmt.Sprintf("%s/wrapped=%v", c.Name, wrapped), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					if err := c.Run(t, harness); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}

// embedder is a Transport on a shared server that also serves health checks. Closing it stops the server too.
type embedder struct {
	*grpctransport.Transport
	server *grpc.Server
}

func newEmbedder(t *testing.T, opts ...grpc.ServerOption) embedder {
	if race.Enabled {
		// In some versions of gRPC before 1.85, the automatic window sizing has a data race if a ping is acknowledged before it was
		// sent, as happens when the suite replays a recorded connection. Fixed windows turn the sizing off.
		opts = append(opts, grpc.InitialWindowSize(1<<20), grpc.InitialConnWindowSize(2<<20))
	}
	n, s := register(t, plaintext, func(s *grpc.Server) { grpc_health_v1.RegisterHealthServer(s, health.NewServer()) }, opts...)
	return embedder{n, s}
}

func (e embedder) Close() error {
	err := e.Transport.Close()
	e.server.Stop() // GracefulStop would block on peers that do not read
	return err
}

// silent returns the address of a socket that accepts connections but never sends anything.
func silent(t *testing.T) transport.Addr {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return transport.MakeAddr("tcp", l.Addr().String())
}
