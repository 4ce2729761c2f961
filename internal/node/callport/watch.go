package callport

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/transport"
)

// A call connection waits ten seconds before it takes silence for a failure, and notices nothing while it is idle. Gossip
// links have heartbeats at all times and a shorter timeout, so their failures show sooner that a path is dead. This is rule
// K10.
//
// A close does not cross a dead path. If the path recovered, a caller that had missed the close would send its next
// request into a half-open connection, and could not know whether the handler has run. A node therefore gives up a
// connection only if it is the caller, or if it can still tell the caller.

// callQuiet is the longest time for which a working connection with calls in progress receives nothing.
const callQuiet = 2 * time.Second

var errDeadPath = errors.New("the connection went silent together with a gossip link")

// A callLink is the transport's link of a call connection. It records when it has last received a frame.
type callLink struct {
	*remote.Link
	port   *Port
	serial uint64

	// These fields describe the connection, and never change.
	remoteAddr  transport.Addr
	dialed      bool
	isPlaintext bool // see transport.Peer.Plaintext

	// These fields describe the peer. They belong to the goroutine that performs the handshake.
	addr      transport.Addr
	names     []string
	isFromHub bool // whether this node is dial-only, and the peer is one of its hubs

	heardAt atomic.Int64             // in monotonic time
	nodes   atomic.Pointer[[]uint64] // the peer, and the relays that this node knows of
	isDead  atomic.Bool

	// relayIncarnation is the incarnation of the relay at the other end of the socket, or 0 without a relay. It comes from the
	// handshake, because gossip may report a restart that preceded the connection only later.
	relayIncarnation atomic.Uint64

	mayLeadToCaller atomic.Bool // the handshake has ended, and requests may arrive over the connection
	isRelayed       atomic.Bool // this node passes on the frames of another node's connection
}

// callLinks is the set of a node's open callLinks. It is safe for concurrent use.
type callLinks struct {
	mu  sync.Mutex
	all map[*callLink]struct{}
}

// watch wraps conn, whose peer has the given address. The caller must close the result.
func (p *Port) watch(conn *remote.Link, addr transport.Addr, dialed bool) *callLink {
	k := &callLink{Link: conn, port: p, serial: p.serial.Add(1), addr: addr, names: conn.Names(),
		remoteAddr: addr, dialed: dialed, isPlaintext: conn.Peer().Plaintext}
	k.heardAt.Store(p.cfg.Clock.Now().Mono)
	k.nodes.Store(new([]uint64))
	p.open.mu.Lock()
	defer p.open.mu.Unlock()
	if p.open.all == nil {
		p.open.all = make(map[*callLink]struct{})
	}
	p.open.all[k] = struct{}{}
	return k
}

// list returns the links in the order in which they were opened.
func (s *callLinks) list() []*callLink {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) == 0 {
		return nil // the common case of each Status, for which SortedFunc would allocate
	}
	return slices.SortedFunc(maps.Keys(s.all), func(a, b *callLink) int { return cmp.Compare(a.serial, b.serial) })
}

// A PlaintextConn is an open call connection that is not encrypted.
type PlaintextConn struct {
	Peer   uint64 // the node at the other end of the socket
	Addr   transport.Addr
	Dialed bool
}

// Plaintext returns the connections that are not encrypted and whose peer is known, oldest first.
func (p *Port) Plaintext() (conns []PlaintextConn) {
	for _, k := range p.open.list() {
		if nodes := *k.nodes.Load(); k.isPlaintext && len(nodes) > 0 {
			conns = append(conns, PlaintextConn{Peer: nodes[0], Addr: k.remoteAddr, Dialed: k.dialed})
		}
	}
	return conns
}

// passes records that k passes through the given nodes, or ends at them.
func (k *callLink) passes(ids ...uint64) {
	nodes := slices.Compact(slices.Concat(*k.nodes.Load(), ids))
	k.nodes.Store(&nodes)
}

func (k *callLink) Recv() ([]byte, error) {
	frame, err := k.Link.Recv()
	if err == nil {
		k.heardAt.Store(k.port.cfg.Clock.Now().Mono)
	} else if k.isDead.Load() {
		err = fmt.Errorf("%.0w%w", err, errDeadPath)
	}
	return frame, err
}

func (k *callLink) Close() error {
	k.port.open.mu.Lock()
	delete(k.port.open.all, k)
	k.port.open.mu.Unlock()
	return k.Link.Close()
}

// closeLater closes k without blocking. If the node has stopped, closing the Transport has the same effect.
func (k *callLink) closeLater() {
	k.port.cfg.Extensions.Go(fmt.Sprint("close call connection ", k.serial), func() { k.Close() })
}

// LinkDown is called on the event loop when a gossip link to peer has closed, whose last frame arrived at the monotonic
// time heardAt. If the link has gone silent, LinkDown closes the call connections that have gone silent with it. Those
// are the connections that carry requests to or through peer or, if all links are silent, all that carry this node's own
// requests.
func (p *Port) LinkDown(peer uint64, heardAt int64) {
	since := p.cfg.Clock.LastStep() - 2*int64(p.cfg.Ping)
	if heardAt > since {
		return
	}
	allLinksSilent := p.loop.AllLinksSilent(since) // a link that is newer than the silence says nothing about older connections
	suspects := slices.DeleteFunc(p.open.list(), func(c *callLink) bool {
		switch {
		case c.mayLeadToCaller.Load():
			return true
		case allLinksSilent:
			return c.isRelayed.Load()
		}
		return !slices.Contains(*c.nodes.Load(), peer)
	})
	closeSilent := func() {
		for _, c := range suspects {
			if c.heardAt.Load() <= since && !c.isDead.Swap(true) {
				c.closeLater()
			}
		}
	}
	if wait := callQuiet - 2*p.cfg.Ping; wait > 0 && len(suspects) > 0 {
		p.loop.After(wait, closeSilent)
	} else {
		closeSilent()
	}
}

// checkRelays returns an error if the connection k to peer passes through a member that is banned. On the caller, it also
// does so if k is silent and the member is suspected or has restarted, because another connection may then serve the caller.
func (p *Port) checkRelays(k *callLink, peer uint64) error {
	for _, id := range *k.nodes.Load() {
		switch {
		case id == peer:
		case p.cfg.Members.IsBarred(id):
			return fmt.Errorf("the relay, %v, is banned", nodelog.Peer{NodeID: id, Name: p.cfg.Members.Name(id)})
		case k.mayLeadToCaller.Load(), p.cfg.Clock.Now().Mono-k.heardAt.Load() <= int64(callQuiet):
		case !p.cfg.Members.IsAlive(id) && p.cfg.Members.Descriptor(id) != nil:
			return fmt.Errorf("the relay, %v, is suspected of having failed", nodelog.Peer{NodeID: id, Name: p.cfg.Members.Name(id)})
		case k.relayIncarnation.Load() != 0 && p.cfg.Members.Incarnation(id) > k.relayIncarnation.Load():
			return fmt.Errorf("the relay, %v, has restarted", nodelog.Peer{NodeID: id, Name: p.cfg.Members.Name(id)})
		}
	}
	return nil
}
