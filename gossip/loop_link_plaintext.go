package gossip

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// While encryption is being turned on or off, a Transport with credentials also links to peers without any; see
// transport.PlaintextAllower. The node reports those links, so that an operator knows when the next step is safe.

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
