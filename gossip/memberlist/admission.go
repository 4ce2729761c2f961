package memberlist

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/transport"
)

// Names and addresses are reused, also by other clusters, and the label and the keys may be shared or absent. So the gate
// admits a peer only on one of these grounds:
//
//  1. The application is shown a member with that name at that address. memberlist gossips to such a member too.
//  2. The node holds a descriptor that the same run of the peer has written, so the peer has been a member. This heals
//     partitions.
//  3. The peer is a native member that is joining, or that the application is joining.
//
// Config.Alive and Config.CIDRsAllowed apply to the last two. A bridge that wants to join has to do so through memberlist.
// Only a descriptor tells it from a native member, and has the metadata for Alive, so the gate reads ahead to it.
//
// A bridge that withholds its node relays entries to anyone, although its application has not allowed that. Each peer must
// then have accepted the risk itself, or withhold its own node. A peer that other machines cannot reach has had to do neither,
// so the gate refuses it on any ground.

// admissionDelay is how long the gate waits for news of a peer that may have just joined through another member. It is
// less than the time after which a silent link is closed.
const admissionDelay = 2 * time.Second

var errUnknownPeer = errors.New("memberlist does not list it at this address, and it has not been a member")

// A run is one process of a node.
type run struct {
	id          gossip.NodeID
	incarnation uint64
}

// A greeting is what a peer says about itself in its handshake.
type greeting struct {
	run
	name, address string // the address is empty for calls and for dial-only peers
	opensLink     bool   // false for probes, calls, redirections and refusals
	isChosen      bool   // see permit
}

// greet decides on the peer that has sent the handshake in frame, or leaves that to examine. It returns the frame for the node.
// After an error, l is closed.
func (l *link) greet(frame []byte) ([]byte, error) {
	f := decodeHandshake(frame)
	if f.GetHello() == nil {
		return nil, l.refuse(greeting{}, errors.New("its first frame is not a handshake"))
	}
	g, h := l.gate, f.Hello
	isProbe, isCall := h.Reason == gossippb.Reason_PROBE, h.Reason == gossippb.Reason_FOR_CALLS
	peer := greeting{
		run: run{gossip.NodeID(f.NodeId), h.Incarnation}, name: h.Name, address: f.Addr.GetAddress(),
		opensLink: !isProbe && !isCall && (l.dialed == "" || h.Verdict == gossippb.Verdict_ADMITTED),
	}
	var p permit
	if l.dialed != "" {
		p, _ = g.b.dialer.permitFor(l.dialed)
	}
	peer.isChosen = p.isChosen
	switch {
	case h.ClusterId != "" && h.ClusterId != g.b.base.Cluster: // the node refuses the peer, and tells it why
	case g.isOpen && peer.opensLink && (peer.address == "" || endpoint.IsLocalOnly(f.Addr.GetNetwork(), peer.address)):
		g.b.refuseOnce.Do(func() {
			g.b.log.warn("refusing links with dial-only nodes and nodes on loopback, such as %.255q: %v", peer.name, errOpen)
		})
		l.Close()
		return nil, fmt.Errorf("%w: %w", transport.ErrClosed, errOpen)
	case l.dialed == "" && isProbe && peer.id != g.node.GetNodeID(): // the node responds only with its identity
		g.noteProbe(h.Instance)
	case peer.isChosen && !peer.opensLink:
	case !g.isFamiliar(peer) && (peer.isChosen || l.dialed == "" && g.isJoining(h)) && !g.isNameTaken(peer):
		// The node must not learn of the peer's writes yet, or it would report itself as behind if the peer is refused.
		handshake, rest := splitHandshake(frame)
		l.candidate = &peer
		if len(rest) > 0 {
			l.held = append(l.held, rest)
		}
		if l.dialed == "" {
			request := encodeRequest(peer.run)
			l.request.Store(&request)
		}
		return handshake, nil
	default:
		if err := l.judge(func() error { return g.checkFamiliar(l, peer) }); err != nil {
			return nil, l.refuse(peer, err)
		}
	}
	if !p.until.IsZero() {
		for _, m := range h.Alternates {
			g.b.dialer.permit(m.Addr.GetAddress(), permit{until: p.until, isChosen: p.isChosen, isReferral: p.isChosen})
		}
	}
	l.admit(peer)
	return frame, nil
}

// noteJoin permits the dialed address if this node's handshake is a probe without an ID. The address check sends
// such probes too, but only the node's Join sends one to an address that no member has.
func (l *link) noteJoin(frame []byte) {
	if f := decodeHandshake(frame); f.GetNodeId() == 0 && f.GetHello().GetReason() == gossippb.Reason_PROBE {
		l.gate.b.dialer.permit(l.dialed, permit{until: time.Now().Add(linkTimeout), isChosen: true, isReferral: true})
	}
}

// isFamiliar reports whether the first or the second ground applies to peer.
func (g *gate) isFamiliar(peer greeting) bool {
	return g.b.roster.entry(peer.name).isShownAt(peer.address) || g.descriptorOf(peer.run) != nil
}

// isNameTaken reports whether memberlist lists another address under the name of peer. The node must not see the handshake
// of such a peer, because it would take the peer for a restart of that member.
func (g *gate) isNameTaken(peer greeting) bool { return g.b.roster.entry(peer.name).listed != nil }

// descriptorOf returns the node's copy of the descriptor that r has written, or nil.
func (g *gate) descriptorOf(r run) *gossip.NodeDescriptor {
	if e, err := g.node.Explain(gossip.MakeNodeIDKey(r.id)); err != nil || e.Info.NodeID != r.id || e.Incarnation != r.incarnation {
		return g.former[r]
	}
	desc, _ := g.node.GetNodeDescriptor(r.id) // nil if the peer has just left
	return desc
}

// knownRuns returns the descriptors of the other members, for the gate of the next node.
func (g *gate) knownRuns() map[run]*gossip.NodeDescriptor {
	known := make(map[run]*gossip.NodeDescriptor)
	for key, info := range g.node.Infos(gossip.KeyNodeIDPrefix + ":") {
		e, _ := g.node.Explain(key)
		if r := (run{info.NodeID, e.Incarnation}); r.id != g.node.GetNodeID() {
			known[r] = g.descriptorOf(r)
		}
	}
	if len(known) == 0 { // the node has stopped before it could join
		return g.former
	}
	return known
}

// checkFamiliar returns the reason to refuse a peer that is not joining, or nil.
func (g *gate) checkFamiliar(l *link, peer greeting) error {
	if !await(l.ctx, admissionDelay, func() bool { return g.isFamiliar(peer) }) {
		return errUnknownPeer
	}
	desc := g.descriptorOf(peer.run)
	switch e := g.b.roster.entry(peer.name); {
	case e.isShownAt(peer.address) || e.isShownAt(desc.GetAddress().GetAddress()):
		return nil
	case desc == nil: // it has just left
		return errUnknownPeer
	}
	return g.b.roster.check(desc, l.Peer().Addr.String())
}

// isJoining reports whether the sender of h has dialed this node as a seed, and not because a member once had its address.
// A node that already has peers probes a seed first, and then dials it to merge the two groups.
func (g *gate) isJoining(h *gossippb.Hello) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return h.Reason == gossippb.Reason_JOIN || h.Reason == gossippb.Reason_HEAL && g.probers.get(h.Instance)
}

func (g *gate) noteProbe(instance uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.probers.put(instance, true)
}

// noteUnknown records that r has been refused as an unknown peer, and reports whether that has happened before. One refusal is
// normal, because memberlist's news of a member that has just joined can be late, or never come if the member stops again.
func (g *gate) noteUnknown(r run) (isRepeated bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	isRepeated = g.unknown.get(r)
	g.unknown.put(r, true)
	return isRepeated
}

// examine decides on l.candidate. After an error, l is closed.
func (l *link) examine() error {
	g, peer := l.gate, *l.candidate
	l.candidate = nil
	desc, err := l.readDescriptor(peer)
	if err != nil {
		l.Close()
		return err
	}
	err = l.judge(func() error {
		err := g.b.roster.check(desc, l.Peer().Addr.String())
		if err == nil && slices.Contains(desc.GetAttrs().GetAttrs(), bridgeAttribute) && !peer.isChosen {
			return g.checkFamiliar(l, peer)
		}
		return err
	})
	if err != nil {
		return l.refuse(peer, err)
	}
	l.admit(peer)
	return nil
}

// readDescriptor appends frames to l.held until one has the descriptor of peer. If the peer has no descriptor, or more
// than maxBacklog precedes it, readDescriptor makes one from the handshake.
func (l *link) readDescriptor(peer greeting) (*gossip.NodeDescriptor, error) {
	defer time.AfterFunc(linkTimeout, func() { l.Close() }).Stop()
	finder := descriptorFinder{id: peer.id}
	for size := 0; peer.id != 0 && size < maxBacklog; {
		frame, err := l.stream.Recv()
		if err != nil {
			return nil, err
		}
		l.held, size = append(l.held, bytes.Clone(frame)), size+message{data: frame}.size()
		if desc := finder.find(frame); desc != nil {
			return desc, nil
		}
	}
	return &gossip.NodeDescriptor{Name: peer.name, Address: &gossippb.UnresolvedAddr{Address: peer.address}}, nil
}

// judge returns the result of check, or an error as soon as l is closed. The check may call the application's Alive, for
// which a stopping node must not wait.
func (l *link) judge(check func() error) error {
	verdict := make(chan error, 1)
	go func() { verdict <- check() }()
	select {
	case err := <-verdict:
		return err
	case <-l.ctx.Done():
		return context.Canceled
	}
}

// refuse closes l, and returns the error for Recv.
func (l *link) refuse(peer greeting, why error) error {
	if l.ctx.Err() == nil && (!errors.Is(why, errUnknownPeer) || l.gate.noteUnknown(peer.run)) {
		l.gate.b.log.warn("refusing a link with %.255q at %s: %v", peer.name, l.Peer().Addr, why)
	}
	l.Close()
	return fmt.Errorf("%w: %w", transport.ErrClosed, why)
}
