package main

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/inspect"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

type node struct {
	id      gossip.NodeID
	addr    string // The listen address, which is reused after a restart.
	grpc    bool   // Whether the node uses gRPC instead of the default transport.
	gossip  *gossip.Gossip
	history *inspect.History
	readers sync.WaitGroup // The goroutines that read the node's events and members. They end when the node stops.
	sockets sockets
	copies  copies
	learned keys
	stop    func() error
	dead    bool
}

// listen opens the node's listener and returns its transport. It is separate from starting the node, so that the
// addresses of the seeds are known before any node is configured.
func (n *node) listen() (transport.Transport, error) {
	lis, err := net.Listen("tcp", n.addr)
	if err != nil {
		return nil, err
	}
	n.addr = lis.Addr().String()
	var t transport.Transport
	lis = n.sockets.listener(lis)
	if n.grpc {
		t, err = grpctransport.Listen("", &grpctransport.Options{Listener: lis, Dialer: n.sockets.dial})
	} else {
		t, err = streamtransport.Listen("", &streamtransport.Options{Listener: lis, Dialer: n.sockets.dial})
	}
	if err != nil {
		lis.Close()
		return nil, err
	}
	return n.copies.count(t), nil
}

// start runs the node until n.stop is called.
func (n *node) start() {
	stop := n.gossip.Start(context.Background())
	n.dead = false
	n.stop = func() error {
		defer n.readers.Wait()
		return stop()
	}
}

// followMembers records in n.history when members join, fail and recover, until the node stops.
func (n *node) followMembers() error {
	view, err := members.New(n.gossip, nil)
	if err != nil {
		return err
	}
	stop, err := view.Start(context.Background())
	if err != nil {
		return err
	}
	history := n.history
	n.readers.Go(func() {
		defer stop()
		history.Follow(context.Background(), view)
	})
	return nil
}

// kill simulates a crash: it closes the node's connections and blocks any new ones.
func (n *node) kill() {
	n.dead = true
	n.sockets.kill()
}

func (n *node) links() []gossip.NodeID {
	return append(n.gossip.Outgoing(), n.gossip.Incoming()...)
}

// keys is the set of keys that a node has received, grouped by the prefix before the first colon.
type keys struct {
	mu  sync.Mutex // mu guards all.
	all map[string]map[string]bool
}

func (k *keys) add(key string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	prefix, _, _ := strings.Cut(key, ":")
	if k.all == nil {
		k.all = make(map[string]map[string]bool)
	}
	if k.all[prefix] == nil {
		k.all[prefix] = make(map[string]bool)
	}
	k.all[prefix][key] = true
}

func (k *keys) count(prefix string) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.all[prefix])
}

// sockets tracks the listener and connections of one node, so that they can be closed together to simulate a crash
// or a partition.
type sockets struct {
	mu    sync.Mutex // mu guards the fields below.
	dead  bool
	lis   net.Listener
	conns map[*trackedConn]bool
	far   []string // The addresses on the other side of the current partition.
}

var (
	errDead = errors.New("this node was killed")
	errCut  = errors.New("the network is partitioned")
)

// listener wraps lis so that the connections it accepts are tracked. It also revives a node that was killed.
func (s *sockets) listener(lis net.Listener) net.Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dead, s.lis = false, lis
	return &trackedListener{lis, s}
}

type trackedListener struct {
	net.Listener
	sockets *sockets
}

func (l *trackedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.sockets.track(conn, "")
}

func (s *sockets) dial(ctx context.Context, to transport.Addr) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, to.Network(), to.String())
	if err != nil {
		return nil, err
	}
	return s.track(conn, to.String())
}

// track records conn until it is closed. The argument "to" is the dialed address, or empty for an accepted
// connection. If the node is dead, or is partitioned from that address, track closes conn and returns an error.
func (s *sockets) track(conn net.Conn, to string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dead {
		conn.Close()
		return nil, errDead
	}
	if slices.Contains(s.far, to) {
		conn.Close()
		return nil, errCut
	}
	if s.conns == nil {
		s.conns = make(map[*trackedConn]bool)
	}
	c := &trackedConn{conn, s, to}
	s.conns[c] = true
	return c, nil
}

type trackedConn struct {
	net.Conn
	sockets *sockets
	to      string
}

func (c *trackedConn) Close() error {
	c.sockets.mu.Lock()
	delete(c.sockets.conns, c)
	c.sockets.mu.Unlock()
	return c.Conn.Close()
}

// kill closes the listener and all connections without notifying the peers.
func (s *sockets) kill() {
	s.mu.Lock()
	s.dead = true
	lis, conns := s.lis, slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	lis.Close()
	for _, c := range conns {
		c.Close()
	}
}

// cut closes the outbound connections to the addresses in far, and makes new dials to them fail. Each call replaces
// the previous list, so cut(nil) heals the partition.
func (s *sockets) cut(far []string) {
	s.mu.Lock()
	s.far = far
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		if slices.Contains(far, c.to) {
			c.Close()
		}
	}
}
