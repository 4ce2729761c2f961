package callport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// callVersion is the protocol version in the Hello of a call connection.
const callVersion = 1

var (
	// errNoRoute means that a path that depends on a gossip link or a relay is not available at the moment.
	errNoRoute = errors.New("no route to the member")

	// errOtherNode means that a dial has reached another node than the one that it was meant for.
	errOtherNode = errors.New("the address belongs to another node")
)

// A greeting is one node's half of the handshake of a call connection.
type greeting struct {
	*wire.Hello
	nodeID uint64
	route  wire.Route
	frame  []byte   // the encoded form
	names  []string // the names under which the node is authenticated

	// If the sender is a relay, relayed is the greeting of the node at the other end of the connection.
	relayed *greeting
}

// origin returns the greeting of the node at the other end of the connection.
func (g *greeting) origin() *greeting { return cmp.Or(g.relayed, g) }

// parseGreeting decodes the first frame from a peer with the given names. The greeting retains frame.
func (p *Port) parseGreeting(frame []byte, names []string) (*greeting, error) {
	g, err := p.parseHello(frame, names)
	if err == nil && len(g.route.Hello) > 0 {
		g.relayed, err = p.parseHello(g.route.Hello, g.route.Names)
	}
	return g, err
}

func (p *Port) parseHello(frame []byte, names []string) (*greeting, error) {
	f, err := wire.Decode(frame, p.cfg.Limits)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", p.cfg.Errors.Corrupt, err)
	}
	if f.Hello == nil {
		return nil, p.cfg.Errors.NoHello
	}
	route, err := wire.DecodeRoute(frame)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", p.cfg.Errors.Corrupt, err)
	}
	return &greeting{Hello: f.Hello, nodeID: f.NodeID, route: route, frame: frame, names: names}, nil
}

// hello encodes this node's half of the handshake.
func (p *Port) hello(self uint64, verdict wire.Verdict, why wire.Refusal) []byte {
	cluster, incarnation := p.cfg.Identity()
	return wire.AppendHello(nil, self, wire.Addr{}, &wire.Hello{
		MinVersion: callVersion, MaxVersion: callVersion, ClusterID: cluster, Incarnation: incarnation,
		Name: p.cfg.Name, Caps: wire.CapCalls | wire.CapRoutes | wire.CapCallParts, Reason: wire.ForCalls,
		Verdict: verdict, Refusal: why, Warming: p.cfg.IsWarming(),
	}, verdict != wire.Asked)
}

// sameCluster reports whether a peer with the given cluster ID may connect. An empty ID is not known yet.
func (p *Port) sameCluster(id string) bool {
	own, _ := p.cfg.Identity()
	return id == "" || own == "" || id == own
}

// introduce describes the node at the other end of k, and returns the reason to refuse it, or 0. If g comes from a relay
// that is itself refused, introduce describes the relay. isResponse says whether g responds to this node's Hello.
func (p *Port) introduce(self uint64, k *callLink, g *greeting, isResponse bool) (*hook.Conn, wire.Refusal) {
	k.passes(g.nodeID, g.origin().nodeID)
	why := p.refusal(self, k, g, isResponse)
	if why == 0 {
		k.SetMember(g.nodeID, g.Name)
	}
	relay := g
	if why == 0 && g.relayed != nil {
		g = g.relayed
		k.relayIncarnation.Store(max(relay.Incarnation, p.cfg.Members.Incarnation(relay.nodeID)))
		if p.cfg.AllowsPlaintext && len(relay.names) == 0 {
			g.names = nil // anyone can pose as a relay in plaintext, even as the hub of this node
		}
		why = p.refusal(self, k, g, isResponse)
		// Any member can claim to be a relay, and must not gain the rights of another name by doing so.
		isForeign := func(name string) bool { return !slices.Contains(relay.names, name) }
		if why == 0 && !isResponse && !k.isFromHub && slices.ContainsFunc(g.names, isForeign) {
			why = wire.NoRoute
		}
	}
	return &hook.Conn{Link: k, NodeID: g.nodeID, Incarnation: g.Incarnation, Name: remote.SanitizeName(g.Name),
		Cluster: g.ClusterID, Addr: k.addr, Names: g.names, IsWarming: g.Warming, Self: self}, why
}

// refusal returns the reason to refuse the sender of g, or 0.
func (p *Port) refusal(self uint64, k *callLink, g *greeting, isResponse bool) wire.Refusal {
	// Even if k is encrypted, the sender has no names if it has reached a relay in plaintext, or has sent a ticket that way.
	isPlaintext := p.cfg.AllowsPlaintext && len(g.names) == 0
	why := p.cfg.RefusalOf(Applicant{Frame: &wire.Frame{NodeID: g.nodeID, Hello: g.Hello}, Addr: k.addr, Dialed: isResponse,
		Names: g.names, IsPlaintext: isPlaintext})
	switch {
	case g.MinVersion > callVersion || g.MaxVersion < callVersion:
		return wire.Version
	case why != 0:
		return why
	case !p.sameCluster(g.ClusterID):
		return wire.OtherCluster
	case g.nodeID == 0 || isResponse == (g.Verdict == wire.Asked): // Admission.NodeID cannot check a peer without an ID
		return wire.Misbehaved
	case g.nodeID == self:
		return wire.Self
	}
	return 0
}

// An answer is a connection on which the wanted node has responded to this node's Hello, with any verdict.
type answer struct {
	*greeting
	link *callLink
	conn *hook.Conn
}

// greet sends a Hello with the given route over k, and returns the answer of the node to. If it fails, it closes k. The
// error wraps Errors.NoHello if the link closed during the handshake.
func (p *Port) greet(ctx context.Context, k *callLink, to uint64, route wire.Route) (a *answer, err error) {
	defer func() {
		if a == nil {
			k.Close()
		}
	}()
	self := p.cfg.Self()
	if k.isPlaintext {
		route.Names = nil // the peer cannot authenticate this relay, and would refuse a caller that has names
	}
	frame, err := k.exchange(ctx, wire.AppendRoute(p.hello(self, wire.Asked, 0), route))
	if err != nil {
		return nil, err
	}
	g, err := p.parseGreeting(frame, k.names)
	if err != nil {
		return nil, err
	}
	c, why := p.introduce(self, k, g, true)
	peer := nodelog.Peer{NodeID: c.NodeID, Name: c.Name, Addr: k.addr}
	isWanted := g.origin().nodeID == to
	switch g = g.origin(); {
	case !isWanted && route.To != 0 && p.cfg.Errors.NeedsOperator(g.Refusal):
		return nil, p.refusedBy(peer, g.Refusal)
	case !isWanted && route.To != 0 && g.Refusal == wire.NoRoute:
		return nil, fmt.Errorf("%w: the relay, %v, cannot reach it", errNoRoute, peer)
	case !isWanted && route.To != 0, g.Refusal == wire.NoRoute:
		return nil, fmt.Errorf("%w: %v has refused the connection: %w", errNoRoute, peer, errors.Unwrap(p.refusedBy(peer, g.Refusal)))
	case !isWanted:
		return nil, fmt.Errorf("%.0wthe address %s now belongs to %v", errOtherNode, k.addr,
			nodelog.Peer{NodeID: g.nodeID, Name: remote.SanitizeName(g.Name)})
	case why != 0:
		return nil, p.cfg.Errors.Refused(peer, why, false)
	}
	return &answer{greeting: g, link: k, conn: c}, nil
}

// refusedBy returns the error for a refusal that peer has sent.
func (p *Port) refusedBy(peer nodelog.Peer, why wire.Refusal) error {
	return p.cfg.Errors.Refused(peer, why, true)
}

// exchange sends hello unless it is nil, and returns a copy of the next frame. It closes k if ctx is done first.
func (k *callLink) exchange(ctx context.Context, hello []byte) (frame []byte, err error) {
	stop := context.AfterFunc(ctx, func() {
		k.port.resume("is abandoned", k.serial) // or this would race with a stopping node, which refuses new goroutines
		k.closeLater()
	})
	if hello != nil {
		err = k.Send(hello)
	}
	if err == nil {
		frame, err = k.Recv()
	}
	if !stop() {
		return nil, ctx.Err()
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", k.port.cfg.Errors.NoHello, err)
	}
	return bytes.Clone(frame), nil
}

// Ask sends hello over a new connection to addr, and returns the sender and the Hello of the response. It closes the
// connection.
func (p *Port) Ask(ctx context.Context, addr transport.Addr, hello []byte) (id uint64, response *wire.Hello, err error) {
	k, err := p.connect(ctx, addr)
	if err != nil {
		return 0, nil, err
	}
	defer k.Close()
	frame, err := k.exchange(ctx, hello)
	if err != nil {
		return 0, nil, err
	}
	g, err := p.parseHello(frame, nil)
	if err != nil {
		return 0, nil, err
	}
	return g.nodeID, g.Hello, nil
}
