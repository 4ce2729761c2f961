//go:build unix

package grpctest_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/testca"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// dialer opens the connections that carry a node's links.
type dialer func(context.Context, transport.Addr) (net.Conn, error)

// transportKind describes a transport, and what a raw client must send to pass for a peer on it.
type transportKind struct {
	name    string
	listen  func(dialer) (transport.Transport, error)
	opening string      // the first bytes that a dialing peer sends
	tls     *tls.Config // TLS configuration, or nil for plaintext
}

// transportKinds returns the transports to test.
func transportKinds(t *testing.T) []transportKind {
	secured := testca.New(t).Mutual(t, nil)
	stream := func(c *tls.Config) func(dialer) (transport.Transport, error) {
		return func(d dialer) (transport.Transport, error) {
			return streamtransport.Listen("127.0.0.1:0", &streamtransport.Options{TLS: c, Dialer: d})
		}
	}
	const greeting = "grapevine/1\n"
	const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	return []transportKind{
		{name: "stream", listen: stream(nil), opening: greeting},
		{name: "tls", listen: stream(secured), opening: greeting, tls: secured},
		{name: "grpc", opening: "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + emptySettings,
			listen: func(d dialer) (transport.Transport, error) {
				return grpctransport.Listen("127.0.0.1:0", &grpctransport.Options{Dialer: d})
			}},
	}
}

// dialOnly returns a dialer that refuses all but the given addresses, because a mutated frame could contain any
// address.
func dialOnly(nodes ...transport.Addr) dialer {
	return func(ctx context.Context, to transport.Addr) (net.Conn, error) {
		if !slices.Contains(nodes, to) {
			return nil, fmt.Errorf("%s is not a node of this test", to)
		}
		return new(net.Dialer).DialContext(ctx, to.Network(), to.String())
	}
}

// byteByByte is a connection that writes one byte at a time.
type byteByByte struct{ net.Conn }

func (c byteByByte) Write(b []byte) (int, error) {
	for i := range b {
		if _, err := c.Conn.Write(b[i : i+1]); err != nil {
			return i, err
		}
	}
	return len(b), nil
}

// recorder is a transport that keeps copies of the first frames sent over the links it dials.
type recorder struct {
	transport.Transport
	mu     sync.Mutex // guards frames
	frames [][]byte
}

func (r *recorder) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	l, err := r.Transport.Dial(ctx, to)
	if err != nil {
		return nil, err
	}
	return &gossipfake.Link{Base: l, SendFunc: func(frame []byte) error {
		r.mu.Lock()
		if len(r.frames) < 4 {
			r.frames = append(r.frames, bytes.Clone(frame))
		}
		r.mu.Unlock()
		return l.Send(frame)
	}}, nil
}

const (
	maxInfos    = 2000        // Limits.Infos of the hub
	stepTimeout = time.Minute // timeout for steps that are quick unless the machine is overloaded
)

// hub is the node under test. It listens on loopback, holds 2 MB of entries, and has links to two peers that can
// reach only the hub.
type hub struct {
	transportKind
	node   *gossip.Gossip
	addr   transport.Addr
	peers  [2]*gossip.Gossip
	seen   *nodetest.Observed
	wrote  int // number of writes that each peer has made
	lastID gossip.NodeID
}

// startHub returns a hub whose links are up. It runs until the end of the test.
func startHub(t *testing.T, m transportKind) *hub {
	t.Helper()
	h := &hub{transportKind: m, seen: new(nodetest.Observed)}
	tr := h.open(t, dialOnly())
	h.node = h.start(t, tr, func(c *gossip.Config) {
		c.Observer, c.Limits.Infos = h.seen.Observer(), maxInfos
	})
	h.addr = tr.Addr()
	for i := range h.peers {
		h.peers[i] = h.start(t, h.open(t, dialOnly(h.addr)), func(c *gossip.Config) {
			c.MaxPeers = 1 // keeps the peer from trying to open more links
		})
	}
	for i := range 256 {
		nodetest.MustAdd(t, h.peers[0], fmt.Sprint("state:", i), string(make([]byte, 8<<10)))
	}
	h.unharmed(t)
	return h
}

// open returns a transport of the kind that the hub has.
func (h *hub) open(t *testing.T, d dialer) transport.Transport {
	t.Helper()
	tr, err := h.listen(d)
	if err != nil {
		t.Fatal(err)
	}
	return tr
}

// start runs a node with a new ID, which knows the address of the hub, until the end of the test.
func (h *hub) start(
	t *testing.T, tr transport.Transport, change func(*gossip.Config),
) *gossip.Gossip {
	t.Helper()
	h.lastID++
	cfg := gossip.Config{ClusterID: "test", NodeID: h.lastID, Transport: tr,
		Timers: gossip.Timers{TombstoneTTL: 100 * time.Millisecond}}
	if !h.addr.IsZero() {
		cfg.Resolvers = []resolver.Resolver{resolver.Static(h.addr)}
	}
	if change != nil {
		change(&cfg)
	}
	return nodetest.Start(t, cfg)
}

// unharmed fails the test unless the hub's links to its two peers have never closed and still carry writes in both
// directions.
func (h *hub) unharmed(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	h.wrote++
	value := fmt.Sprint(h.wrote)
	for i, g := range h.peers {
		key := fmt.Sprint("from:", i)
		nodetest.MustAdd(t, g, key, value)
		is := func(in gossip.Info) bool { return string(in.Value) == value }
		if _, err := h.peers[1-i].WaitFor(ctx, key, is); err != nil {
			t.Errorf("an entry does not get from one peer to the other: %v", err)
		}
	}
	h.seen.Lock()
	defer h.seen.Unlock()
	for _, p := range h.seen.Down {
		if p.NodeID == h.peers[0].GetNodeID() || p.NodeID == h.peers[1].GetNodeID() {
			t.Errorf("the link to %v was closed", p)
		}
	}
}

// join makes a new node join over tr and leave again. In between, the node must receive an entry from a peer of the
// hub, and that peer must receive the node's descriptor.
func (h *hub) join(t *testing.T, tr transport.Transport) {
	t.Helper()
	t.Run("join", func(t *testing.T) { // a subtest, so that the node stops when it finishes
		ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
		defer cancel()
		g := h.start(t, tr, nil)
		if _, err := g.WaitFor(ctx, "from:0", nil); err != nil {
			t.Errorf("a new node does not join: %v", err)
		}
		if _, err := h.peers[0].WaitFor(ctx, gossip.MakeNodeIDKey(g.GetNodeID()), nil); err != nil {
			t.Errorf("a peer did not receive the new node's descriptor: %v", err)
		}
		if _, err := g.Leave(ctx); err != nil { // so that nobody suspects it
			t.Error(err)
		}
	})
}
