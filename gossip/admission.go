package gossip

import (
	"log/slog"
	"path"
	"slices"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/node/stalls"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Admission restricts which peers may join the cluster, based on the names under which the Transport has
// authenticated them; see [transport.Names]. The zero value admits every peer that the Transport accepts. With
// mutual TLS, a peer's names are the URIs in its certificate, or else its common name, or else its DNS names. A
// peer is admitted only if one of its names passes both the Names check and the NodeID check.
//
// Configure all nodes with the same Admission. Each node checks its own peers, regardless of which end dialed, and
// also the callers of the Gossip RPC.
//
// While the Transport allows plaintext (see [transport.PlaintextAllower]), a peer that connects in plaintext is admitted
// under any ID. Admission then only checks the peers that use TLS, and no longer protects the cluster.
type Admission struct {
	// Names lists the allowed names as path.Match patterns, such as "node" or "spiffe://example.org/gossip/*". A
	// peer without a matching name is refused with ErrNotMember. If Names is nil, every peer that the Transport
	// accepts is allowed.
	Names []string

	// NodeID returns the only node ID that a peer with the given name may use, or 0 if the name may use none. A
	// peer that presents a different ID is refused with ErrWrongNodeID, so a node cannot be impersonated without
	// its certificate. Use [MakeNodeID] if Config.Name is the name in the certificate. If NodeID is nil, a peer may
	// use any ID.
	//
	// The function must be safe for concurrent use, and must always return the same ID for a name.
	NodeID func(name string) NodeID
}

// refusal returns the reason to refuse a peer with the given names and ID, or 0 if the peer is allowed. A single
// name must satisfy both Names and NodeID. The NodeID check is skipped while the peer has no ID.
func (a *Admission) refusal(names []string, id NodeID) wire.Refusal {
	if a.Names != nil {
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !a.admits(name) })
		if len(names) == 0 {
			return wire.NotMember
		}
	}
	isOwner := func(name string) bool { return name != "" && a.NodeID(name) == id }
	if a.NodeID != nil && id != 0 && !slices.ContainsFunc(names, isOwner) {
		return wire.WrongNodeID
	}
	return 0
}

// admits reports whether name matches one of the patterns in a.Names.
func (a *Admission) admits(name string) bool {
	return name != "" && slices.ContainsFunc(a.Names, func(pattern string) bool {
		ok, err := path.Match(pattern, name)
		return ok && err == nil
	})
}

// refusalOf returns the reason to refuse the peer that sent frame f over link k, or 0 to admit it. Only frames that
// identify the peer, a handshake or a unary request, are checked.
func (g *Gossip) refusalOf(k *link, f *wire.Frame) wire.Refusal {
	if f.Hello == nil && f.Exchange == nil {
		return 0
	}

	if g.liveness.IsBarred(f.NodeID) {
		return wire.Barred
	}
	if k.isLocal() {
		return 0 // admit: the application passed this request to Gossip.Gossip, and must authenticate it itself
	}
	if k.isPlaintext && g.allowsPlaintext {
		return 0 // admit: a node that has no certificate yet would otherwise be cut off from the nodes that have one
	}

	const method = "Admission.NodeID"
	if g.cfg.Admission.NodeID != nil {
		call := &stalls.Activity{Name: method, Hint: "no peer is admitted until the function returns; make it answer without blocking"}
		g.stalls.Begin(call)
		defer g.stalls.End(call)
	}
	err := callout.ErrGoexit
	defer func() {
		if err == nil {
			return
		}
		if err == callout.ErrGoexit {
			err = callout.Exited(method)
		}
		peer := k.peer()
		peer.NodeID = NodeID(f.NodeID)
		if f.Hello != nil {
			peer.Name = remote.SanitizeName(f.Hello.Name)
		}
		g.report(nodelog.Event{Level: slog.LevelError, Text: "Admission.NodeID panicked", Peer: peer.logged(), Err: err})
	}()
	refusal := wire.NotMember // the result if Admission.NodeID panics
	err = callout.Call(method, func() error {
		refusal = g.cfg.Admission.refusal(k.names, NodeID(f.NodeID))
		return nil
	})
	return refusal
}
