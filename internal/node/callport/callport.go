// Package callport opens and accepts a node's call connections, which the protocol core never sees, and hands them to
// package calls after the handshake. It reaches members that cannot be dialed by way of gossip links and relays.
// Comments cite the rules of gossip/calls/DESIGN.md, such as K9.
package callport

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// Config holds the settings and dependencies of a Port. Its functions must be safe for concurrent use.
type Config struct {
	// These settings are those of gossip.Config.
	Transport         remote.Transport
	Name              string
	DialOnly          bool
	Ping, DialTimeout time.Duration

	Limits          wire.Limits // for the frames of peers
	AllowsPlaintext bool        // see transport.PlaintextAllower

	Clock      *jobs.Clock
	Scheduler  simhook.Scheduler // nil outside a simulation
	Extensions *hook.Node
	Members    Members
	Errors     *Errors
	Stopped    <-chan struct{} // closed when the node begins to stop

	// These functions query the node.
	Self      func() uint64                               // returns the current node ID
	Identity  func() (cluster string, incarnation uint64) // returns the other values for a Hello
	IsWarming func() bool                                 // reports whether the node is draining until it is ready
	RefusalOf func(Applicant) wire.Refusal                // returns the reason to refuse a peer, or 0

	// These functions notify the node.
	Post    func(func())                              // queues a function for the event loop
	Report  func(nodelog.Event)                       // logs an event
	Refused func(peer nodelog.Peer, why wire.Refusal) // an incoming connection has been refused
}

// An Applicant is the sender of a Hello.
type Applicant struct {
	Frame       *wire.Frame
	Addr        transport.Addr
	Dialed      bool
	Names       []string // as authenticated by the transport
	IsPlaintext bool
}

// Errors holds the errors of package gossip that a Port returns or wraps.
type Errors struct {
	Barred, Corrupt, Limit, NoHello, OtherCluster, Stopped error

	// Timeout returns the error for a dial that has lasted for the given time.
	Timeout func(time.Duration) error

	// Refused returns the error for a dialed connection that either end has refused. It wraps the reason.
	Refused func(peer nodelog.Peer, why wire.Refusal, byPeer bool) error

	// NeedsOperator reports whether a refusal will recur until someone changes the configuration.
	NeedsOperator func(wire.Refusal) bool

	// IsDialRefusal reports whether the error of a dial may be due to TLS or to credentials.
	IsDialRefusal func(error) bool
}

// Members describes the members of the cluster. It is safe for concurrent use.
type Members interface {
	// Descriptor returns the live descriptor of a member, including the fields that only the protocol uses, or nil.
	Descriptor(id uint64) *gossippb.NodeDescriptor

	// Name returns the name of a member, or "".
	Name(id uint64) string

	// Incarnation returns the incarnation of a node that has joined, and has neither left nor failed. Otherwise it returns 0.
	Incarnation(id uint64) uint64

	// IsAlive reports whether a node is a member that is not suspected.
	IsAlive(id uint64) bool

	// IsBarred reports whether a node is banned.
	IsBarred(id uint64) bool
}

// Loop gives access to the node's gossip links and timers. Only the event loop may use it.
type Loop interface {
	// LinkTo returns an established link to the given node.
	LinkTo(id uint64) (k GossipLink, ok bool)

	// Peers returns the nodes to which there is an established link.
	Peers() []uint64

	// AllLinksSilent reports whether every link that was open at the given monotonic time has been silent since.
	AllLinksSilent(since int64) bool

	// WithServerName returns addr with the name under which TLS should verify it.
	WithServerName(addr wire.Addr) transport.Addr

	// DialRefused takes note that the transport has refused a dial to the member id at addr; see Errors.IsDialRefusal.
	DialRefused(id uint64, addr transport.Addr, err error)

	// After runs f on the loop after d.
	After(d time.Duration, f func())
}

// A GossipLink describes an established gossip link.
type GossipLink struct {
	Router
	Node   uint64
	Dialed bool
	Addr   transport.Addr
	Names  []string
}

// A Router sends routing messages over a gossip link, and tells when the link has closed. Only the event loop may use
// it, because the state of the link changes there.
type Router interface {
	// SendRoute queues a route for the peer, or returns ErrLinkClosed or ErrCongested.
	SendRoute(wire.Route) error

	// Context returns a context that is done when the link has closed or parent is done. The parent must be the same in
	// every call.
	Context(parent context.Context) context.Context
}
