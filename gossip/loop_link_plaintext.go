package gossip

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/transport"
)

// While encryption is being turned on or off, a Transport with credentials also links to peers without any; see
// transport.PlaintextAllower. The node reports those links, so that an operator knows when the next step is safe.

func allowsPlaintext(t transport.Transport) bool {
	a, ok := plugin.As[transport.PlaintextAllower](t)
	return ok && a.AllowsPlaintext()
}

// warnPlaintextAllowed logs the warning with which a node starts if its Transport allows plaintext.
func (l *links) warnPlaintextAllowed() {
	if l.allowsPlaintext {
		l.log.Report(nodelog.Event{
			Level: slog.LevelWarn,
			Text: "plaintext links are allowed, so anyone who can reach " +
				"this node can join without credentials; remove AllowPlaintext once encryption is on or off on all nodes",
		})
	}
}

// warnPlaintext logs a warning if the established link k is in plaintext.
func (l *links) warnPlaintext(k *link, peer Peer) {
	if k.isPlaintext {
		l.log.Report(nodelog.Event{Level: slog.LevelWarn, Text: "link is in plaintext", Peer: peer.logged()})
	}
}

// notePoll records whether the one-off request of a client, which the core has just handled, came in plaintext over k.
// The client stays in the status after k has closed.
func (l *links) notePoll(k *link, client NodeID) {
	if k.isPlaintext == l.plaintextPollers[client] {
		return
	}
	if l.plaintextPollers == nil {
		l.plaintextPollers = make(map[NodeID]bool)
	}
	l.plaintextPollers[client] = k.isPlaintext
	maps.DeleteFunc(l.plaintextPollers, func(id NodeID, _ bool) bool {
		return !slices.ContainsFunc(l.state.links, func(c core.LinkInfo) bool { return c.Caller && NodeID(c.Node) == id })
	})
	l.state.publish()
}

// plaintext returns the elements of state.links that are established and in plaintext.
func (l *links) plaintext() (found []core.LinkInfo) {
	for _, info := range l.state.links {
		k := l.open[info.Link]
		if info.Admitted && k != nil && k.isPlaintext || info.Caller && l.plaintextPollers[NodeID(info.Node)] {
			found = append(found, info)
		}
	}
	return found
}

// plaintextLinks returns the value of Status.PlaintextLinks.
func (g *Gossip) plaintextLinks(s *snapshot) (peers []Peer) {
	for _, k := range s.plaintext {
		peers = append(peers, g.peer(&k))
	}
	for _, c := range g.callPort.Plaintext() {
		peer := Peer{NodeID: NodeID(c.Peer), Name: g.NodeName(NodeID(c.Peer)), Addr: c.Addr, Dialed: c.Dialed}
		if desc := g.liveness.Descriptor(uint64(peer.NodeID)); desc != nil {
			peer.DialOnly = desc.GetDialOnly()
			if !peer.DialOnly {
				peer.Addr = remote.FromWire(remote.DescriptorAddr(desc))
			}
		}
		peers = append(peers, peer)
	}
	slices.SortStableFunc(peers, func(a, b Peer) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return peers
}
