package grpctest_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	grpcresolver "google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// loopback connects gRPC servers and clients in memory, by address. Real sockets do not work in a
// synctest bubble.
type loopback struct {
	mu        sync.Mutex // guards listeners
	listeners map[string]*inMemory
}

// inMemory is an in-memory net.Listener on a loopback network.
type inMemory struct {
	net    *loopback
	addr   transport.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (n *loopback) listen(address string) *inMemory {
	l := &inMemory{net: n, addr: transport.MakeAddr("mem", address), conns: make(chan net.Conn),
		closed: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[address] = l
	return l
}

func (n *loopback) dial(ctx context.Context, address string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	if l == nil {
		return nil, fmt.Errorf("no listener at %s", address)
	}
	near, far := net.Pipe()
	select {
	case l.conns <- far:
		return near, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (l *inMemory) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *inMemory) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *inMemory) Addr() net.Addr { return l.addr }

// serve returns a gRPC transport that listens on l. If shared is true, the transport is registered on a separate
// grpc.Server, as an application would do.
func serve(
	t *testing.T, l net.Listener, shared bool, opts *grpctransport.Options,
) transport.Transport {
	t.Helper()
	own := *opts
	own.AllowPlaintext = true
	if !shared {
		own.Listener = l
		tr, err := grpctransport.Listen("", &own)
		if err != nil {
			t.Fatal(err)
		}
		return tr
	}
	s := grpc.NewServer()
	tr, err := grpctransport.Register(s, transport.MakeAddr(l.Addr().Network(), l.Addr().String()), &own)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() { s.Stop(); <-served })
	return tr
}

// TestGossipOverGRPC balances the requests of a plain gRPC client over two nodes, and restarts one of them. Writes
// must keep flowing in both directions.
func TestGossipOverGRPC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := &loopback{listeners: map[string]*inMemory{}}
		node := func(id gossip.NodeID, address string, shared bool) (*gossip.Gossip, func() error) {
			t.Helper()
			g := nodetest.New(t, gossip.Config{
				ClusterID: "test", NodeID: id, Seed: uint64(id),
				Transport: serve(t, mem.listen(address), shared, &grpctransport.Options{
					Dialer: func(ctx context.Context, to transport.Addr) (net.Conn, error) {
						return mem.dial(ctx, to.String())
					},
				}),
				Resolvers: []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "a"))},
			})
			stop := g.Start(t.Context())
			t.Cleanup(func() { stop() })
			return g, stop
		}
		a, _ := node(1, "a", false)
		b, stopB := node(2, "b", true)
		nodetest.Pass(time.Second)

		backends := manual.NewBuilderWithScheme("balanced")
		to := func(addrs ...string) grpcresolver.State {
			var s grpcresolver.State
			for _, addr := range addrs {
				s.Addresses = append(s.Addresses, grpcresolver.Address{Addr: addr})
			}
			return s
		}
		backends.InitialState(to("a", "b"))
		conn, err := grpc.NewClient("balanced:///nodes", grpc.WithResolvers(backends),
			grpc.WithContextDialer(mem.dial),
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"round_robin":{}}]}`))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		client := gossipgrpc.NewGossipClient(conn)
		c := nodetest.NewCaller(50, 1)
		exchange := func(r *gossippb.Request) (by uint64) {
			t.Helper()
			resp, err := client.Gossip(t.Context(), r, grpc.WaitForReady(true))
			if err != nil {
				t.Fatal(err)
			}
			if resp.GetBye() != nil {
				t.Fatalf("the response is %v", resp)
			}
			c.Note(resp)
			return resp.GetNodeId()
		}
		exchange(c.Request())
		synctest.Wait() // until the client is connected to both
		before := uint64(0)
		for n := range 6 {
			by := exchange(c.Write("k", fmt.Sprint(n), time.Now()))
			if by == before {
				t.Errorf("request %d went to node %d, as the one before", n, by)
			}
			before = by
		}
		nodetest.Pass(100 * time.Millisecond)
		nodetest.WantInfo(t, a, "k", "5")
		nodetest.WantInfo(t, b, "k", "5")

		nodetest.MustStop(t, stopB)
		nodetest.Pass(time.Second)
		b, _ = node(2, "b2", true)
		nodetest.Pass(time.Second)
		nodetest.WantInfo(t, b, "k", "5")
		nodetest.MustAdd(t, b, "after", "the restart")
		backends.UpdateState(to("b2"))
		synctest.Wait()
		if by := exchange(c.Request()); by != 2 || c.Infos["after"] != "the restart" {
			t.Errorf("node %d answered last, and the caller has %q", by, c.Infos)
		}
		// Resend earlier writes, which the previous incarnation of node 2 may have lost.
		exchange(c.Repeat(c.Write("k", "again", time.Now())))
		nodetest.Pass(100 * time.Millisecond)
		nodetest.WantInfo(t, a, "k", "again")
		nodetest.WantInfo(t, b, "k", "again")
	})
}

// TestCallerReadsWhatItWrote writes many entries in one call. The first and last of them must be readable on the
// node as soon as the response arrives.
func TestCallerReadsWhatItWrote(t *testing.T) {
	shortrun.Skip(t, "uses real sockets and real time")
	for name, exchange := range map[string]func(context.Context, *gossip.Gossip, string, *gossippb.Request) error{
		"method": func(ctx context.Context, g *gossip.Gossip, _ string, r *gossippb.Request) error {
			_, err := g.Gossip(ctx, r)
			return err
		},
		"gRPC": func(ctx context.Context, _ *gossip.Gossip, address string, r *gossippb.Request) error {
			conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
			if err != nil {
				return err
			}
			defer conn.Close()
			_, err = gossipgrpc.NewGossipClient(conn).Gossip(ctx, r)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			listener, err := grpctransport.Listen("127.0.0.1:0", nil)
			if err != nil {
				t.Fatal(err)
			}
			g := nodetest.New(t, gossip.Config{ClusterID: "test", NodeID: 1, Transport: listener})
			stop := g.Start(t.Context())
			t.Cleanup(func() { stop() })
			c := nodetest.NewCaller(50, 1)
			var r *gossippb.Request
			for i := range 20_000 {
				r = c.Write(fmt.Sprintf("k%05d", i), "v", time.Now())
			}
			if err := exchange(t.Context(), g, listener.Addr().String(), c.Repeat(r)); err != nil {
				t.Fatal(err)
			}
			nodetest.WantInfo(t, g, "k00000", "v")
			nodetest.WantInfo(t, g, "k19999", "v")
		})
	}
}

// TestGossipOverGRPCRefused checks the responses and status codes that a plain gRPC client gets for refused
// requests.
func TestGossipOverGRPCRefused(t *testing.T) {
	for _, shared := range []bool{false, true} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		g, err := gossip.New(nodetest.Seeded(t, gossip.Config{ClusterID: "test", NodeID: 1,
			Transport: serve(t, l, shared, new(grpctransport.Options))}))
		if err != nil {
			t.Fatal(err)
		}
		stop := g.Start(t.Context())
		t.Cleanup(func() { stop() })
		conn, err := grpc.NewClient(l.Addr().String(),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		client := gossipgrpc.NewGossipClient(conn)

		r := nodetest.NewCaller(50, 1).Request()
		r.ClusterId = "other"
		if resp, err := client.Gossip(t.Context(), r); err != nil ||
			resp.GetBye().GetReason() != gossippb.Refusal_OTHER_CLUSTER || resp.GetDelta() != nil {
			t.Errorf("another cluster is answered %v, %v", resp, err)
		}
		r = nodetest.NewCaller(50, 1).Write("k", "v", time.Now())
		r.Delta["k"].Seq = 0
		if resp, err := client.Gossip(t.Context(), r); status.Code(err) != codes.InvalidArgument {
			t.Errorf("an entry without a seq is answered %v, %v", resp, err)
		}
		resp, err := client.Gossip(t.Context(), &gossippb.Request{})
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("an empty request is answered %v, %v", resp, err)
		}
		r = nodetest.NewCaller(50, 1).Write("k", string(make([]byte, 5<<20)), time.Now())
		if resp, err := client.Gossip(t.Context(), r); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("5 MiB are answered %v, %v", resp, err)
		}
		c := nodetest.NewCaller(50, 1)
		resp, err = client.Gossip(t.Context(), c.Request())
		if err != nil {
			t.Fatal(err)
		}
		c.Note(resp)
		nodetest.MustStop(t, stop)
		resp, err = client.Gossip(t.Context(), c.Request())
		if status.Code(err) != codes.Unavailable {
			t.Errorf("a node that has stopped answers %v, %v", resp, err)
		}
	}
}
