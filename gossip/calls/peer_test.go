package calls_test

// The tests in this file play the other end of a call connection by hand, with the generated protobuf code.

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/transport"
)

func send(t *testing.T, l transport.Link, m proto.Message) {
	t.Helper()
	frame, err := proto.Marshal(m)
	must(t, err)
	_ = l.Send(frame) // the node may have closed the link, which recv reports
}

// recv returns the next frame, or nil if the link has closed.
func recv(t *testing.T, l transport.Link) *gossippb.Response {
	t.Helper()
	frame, err := l.Recv()
	if err != nil {
		return nil
	}
	r := new(gossippb.Response)
	must(t, proto.Unmarshal(frame, r))
	return r
}

func hello() *gossippb.Hello {
	return &gossippb.Hello{MinVersion: 1, MaxVersion: 1, Reason: gossippb.Reason_FOR_CALLS, Incarnation: 1,
		Capabilities: uint64(gossippb.Capability_CAPABILITY_CALLS | gossippb.Capability_CAPABILITY_CALL_PARTS)}
}

// connect dials n with the given node ID and Hello, and returns the link and n's Hello.
func connect(
	t *testing.T, from transport.Transport, n *gossiptest.Node, id uint64, h *gossippb.Hello,
) (transport.Link, *gossippb.Hello) {
	t.Helper()
	addr, err := n.GetNodeIDAddress(n.GetNodeID())
	must(t, err)
	l, err := from.Dial(t.Context(), addr.(transport.Addr))
	must(t, err)
	t.Cleanup(func() { l.Close() })
	send(t, l, &gossippb.Request{NodeId: id, Hello: h})
	return l, recv(t, l).GetHello()
}

func request(id uint64, method string) *gossippb.Request {
	return &gossippb.Request{Call: &gossippb.Call{Id: id, Kind: gossippb.CallKind_CALL_REQUEST, Method: []byte(method)}}
}

func TestCalleeChecksHello(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, n, _ := pair(t)
		e, from := calls.For(n.Gossip), nodetest.NewPeer(t, network)
		must(t, e.Handle("echo", mirror, nil))
		must(t, n.Bar(66, "stolen"))
		synctest.Wait()
		for _, tt := range []struct {
			id     uint64
			change func(*gossippb.Hello)
			want   gossippb.Refusal
		}{
			{id: 66, want: gossippb.Refusal_BARRED},
			{id: 0, want: gossippb.Refusal_MISBEHAVED},
			{id: uint64(n.GetNodeID()), want: gossippb.Refusal_SELF},
			{id: 9, want: gossippb.Refusal_OTHER_CLUSTER, change: func(h *gossippb.Hello) { h.ClusterId = "other" }},
			{id: 9, want: gossippb.Refusal_VERSION, change: func(h *gossippb.Hello) {
				h.MinVersion,
					h.MaxVersion = 9, 9
			}},
			{id: 9, want: gossippb.Refusal_MISBEHAVED,
				change: func(h *gossippb.Hello) { h.Verdict = gossippb.Verdict_ADMITTED }},
		} {
			h := hello()
			if tt.change != nil {
				tt.change(h)
			}
			l, got := connect(t, from, n, tt.id, h)
			send(t, l, request(1, "echo"))
			if r := recv(t, l); got.GetRefusal() != tt.want || r != nil {
				t.Errorf("node %d with %v got %v and then %v, want %v and a closed link", tt.id, h, got, r, tt.want)
			}
		}
		if got := e.Stats(); got != (calls.Stats{}) {
			t.Errorf("Stats = %+v, want zero", got)
		}
	})
}

func TestBanClosesOpenConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, n, _ := pair(t)
		e, from := calls.For(n.Gossip), nodetest.NewPeer(t, network)
		must(t, e.Handle("echo", mirror, nil))
		active, _ := connect(t, from, n, 9, hello())
		connect(t, from, n, 9, hello())
		send(t, active, request(1, "echo"))
		if got := recv(t, active).GetCall(); got.GetKind() != gossippb.CallKind_CALL_OK || got.GetId() != 1 {
			t.Fatalf("the response is %v", got)
		}
		must(t, n.Bar(9, "stolen"))
		synctest.Wait()
		send(t, active, request(2, "echo"))
		if got := recv(t, active); got != nil {
			t.Errorf("a banned node got the response %v", got)
		}
		time.Sleep(1500 * time.Millisecond)
		if got := e.Stats(); got.Handled != 1 || got.Incoming != 0 {
			t.Errorf("Stats = %+v, want one call handled and no connection", got)
		}
	})
}

func TestMisbehavingCallerIsDisconnected(t *testing.T) {
	for name, misbehave := range map[string]func(*testing.T, transport.Link){
		"repeats a request": func(t *testing.T, l transport.Link) { send(t, l, request(1, "wait")) },
		"sends garbage":     func(t *testing.T, l transport.Link) { must(t, l.Send([]byte{0xff})) },
		"exceeds twice MaxPending": func(t *testing.T, l transport.Link) {
			for id := range uint64(2*calls.MaxPending + 1) {
				send(t, l, request(id+2, "wait"))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network, n, _ := pair(t)
				e := calls.For(n.Gossip)
				must(t, e.Handle("wait", func(ctx context.Context, _ calls.Caller, _ []byte) ([]byte, error) {
					<-ctx.Done()
					return nil, nil
				}, &calls.Options{MaxConcurrent: 1e6}))
				l, _ := connect(t, nodetest.NewPeer(t, network), n, 9, hello())
				send(t, l, request(1, "wait"))
				synctest.Wait()
				misbehave(t, l)
				synctest.Wait()
				if got := e.Stats(); got.Incoming != 0 || got.Running != 0 || got.Handled == 0 {
					t.Errorf("Stats = %+v, want no connection and no running handler", got)
				}
			})
		})
	}
}

func TestIncomingConnectionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, n, other := pair(t)
		e, from := calls.For(n.Gossip), nodetest.NewPeer(t, network)
		must(t, e.Handle("echo", mirror, nil))
		var last transport.Link
		for id := range uint64(1024) {
			last, _ = connect(t, from, n, 100+id, hello())
		}
		_, err := echo.Call(t.Context(), calls.For(other.Gossip), n.GetNodeID(), "")
		wantError(t, err, calls.ErrBusy, false)

		late := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network})
		time.Sleep(time.Second)
		if got := n.Gossip.Stats().AcceptsDropped; got != 0 {
			t.Errorf("AcceptsDropped = %d, want 0", got)
		}
		last.Close()
		synctest.Wait()
		_, err = echo.Call(t.Context(), calls.For(late.Gossip), n.GetNodeID(), "")
		must(t, err)
	})
}

func TestOnlyHandshakeIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, one, two := pair(t)
		var hellos, requests atomic.Int64
		impersonate(t, network, two, func(l transport.Link, admitted *gossippb.Response) {
			if hellos.Add(1) > 2 {
				send(t, l, admitted)
				recv(t, l)
				requests.Add(1)
			}
		})
		_, err := echo.Call(t.Context(), calls.For(one.Gossip), two.GetNodeID(), "")
		wantError(t, err, calls.ErrUnreachable, true)
		time.Sleep(time.Minute)
		if hellos.Load() != 3 || requests.Load() != 1 {
			t.Errorf("the member got %d Hellos and %d requests, want 3 and 1", hellos.Load(), requests.Load())
		}
	})
}

// impersonate makes n advertise an address at which serve handles each call connection. The second argument of serve is
// the Hello with which n would admit the connection.
func impersonate(
	t *testing.T, network *gossiptest.Network, n *gossiptest.Node, serve func(transport.Link, *gossippb.Response),
) {
	fake := nodetest.NewPeer(t, network)
	must(t, n.SetNodeDescriptor(&gossip.NodeDescriptor{
		Address: &gossippb.UnresolvedAddr{Network: fake.Addr().Network(), Address: fake.Addr().String()}}))
	time.Sleep(time.Second)
	go func() {
		for {
			l, err := fake.Accept()
			if err != nil {
				return
			}
			if recv(t, l).GetHello().GetReason() == gossippb.Reason_FOR_CALLS {
				r := &gossippb.Response{NodeId: uint64(n.GetNodeID()), Hello: hello()}
				r.Hello.Verdict = gossippb.Verdict_ADMITTED
				serve(l, r)
			}
			l.Close()
		}
	}()
}

// In these cases, the address in a member's descriptor leads to something other than that member.
func TestCallerChecksHello(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(*gossippb.Response)
		want   error
	}{
		{"other node", func(r *gossippb.Response) { r.NodeId++ }, calls.ErrUnreachable},
		{"other cluster", func(r *gossippb.Response) { r.Hello.ClusterId = "other" }, gossip.ErrOtherCluster},
		{"without calls", func(r *gossippb.Response) { r.Hello.Capabilities = 0 }, calls.ErrUnsupported},
		{"no Hello", func(r *gossippb.Response) { r.Hello = nil }, calls.ErrUnreachable},
		{"refuses", func(r *gossippb.Response) {
			r.Hello.Verdict, r.Hello.Refusal = gossippb.Verdict_REFUSED, gossippb.Refusal_NOT_MEMBER
		}, gossip.ErrNotMember},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// Node two cannot dial back, so its advertised address is the only path to it.
				one := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: func(cfg *gossip.Config) { cfg.Resolvers = nil }})
				isClosed := new(atomic.Bool)
				two := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: one.Network,
					Configure: func(cfg *gossip.Config) { cfg.Transport = firewalled{cfg.Transport, isClosed} }})
				isClosed.Store(true)
				impersonate(t, one.Network, two, func(l transport.Link, r *gossippb.Response) {
					tt.change(r)
					send(t, l, r)
					if got := recv(t, l); got != nil {
						t.Errorf("the caller sent %v", got)
					}
				})
				_, err := echo.Call(t.Context(), calls.For(one.Gossip), two.GetNodeID(), "")
				wantError(t, err, tt.want, false)
			})
		})
	}
}

// firewalled is a transport whose dials fail while isClosed is set.
type firewalled struct {
	transport.Transport
	isClosed *atomic.Bool
}

func (t firewalled) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	if t.isClosed.Load() {
		return nil, errors.New("blocked by a firewall")
	}
	return t.Transport.Dial(ctx, to)
}

// namedTransport authenticates every peer under a name that the test can change.
type namedTransport struct {
	transport.Transport
	name *atomic.Value
}

type namedLink struct {
	transport.Link
	name string
}

func (l namedLink) Names() []string { return []string{l.name} }

func (t namedTransport) named(l transport.Link, err error) (transport.Link, error) {
	if err != nil {
		return nil, err
	}
	return namedLink{l, t.name.Load().(string)}, nil
}

func (t namedTransport) Accept() (transport.Link, error) { return t.named(t.Transport.Accept()) }

func (t namedTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	return t.named(t.Transport.Dial(ctx, to))
}

func TestAdmissionAppliesInBothDirections(t *testing.T) {
	for name, want := range map[string]error{"outsider": gossip.ErrNotMember, "node-b": gossip.ErrWrongNodeID} {
		synctest.Test(t, func(t *testing.T) {
			network := gossiptest.NewNetwork(clock.System(), nil)
			other := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network})
			var presented atomic.Value
			presented.Store("node-a")
			strict := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network,
				Configure: func(cfg *gossip.Config) {
					cfg.Transport = namedTransport{cfg.Transport, &presented}
					cfg.Admission.Names = []string{"node-*"}
					cfg.Admission.NodeID = func(name string) gossip.NodeID {
						return map[string]gossip.NodeID{"node-a": other.GetNodeID(), "node-b": 99}[name]
					}
				}})
			time.Sleep(time.Second)
			presented.Store(name) // the gossip link stays open
			must(t, calls.For(other.Gossip).Handle("echo", mirror, nil))
			must(t, calls.For(strict.Gossip).Handle("echo", mirror, nil))
			_, err := echo.Call(t.Context(), calls.For(other.Gossip), strict.GetNodeID(), "")
			wantError(t, err, want, false)
			_, err = echo.Call(t.Context(), calls.For(strict.Gossip), other.GetNodeID(), "")
			wantError(t, err, want, false)
		})
	}
}
