package gossip

import (
	"fmt"

	"github.com/grapevine-go/grapevine/internal/equal"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/printable"
	"github.com/grapevine-go/grapevine/transport"
)

// An Observer receives notifications of events that may interest an operator. Any field may be nil.
//
// The functions are called one at a time, in event order, on a dedicated goroutine. They may be slow, block or
// panic without delaying the node. The handler of [Config.Logger] is called in the same way, on a separate
// goroutine. The Observer and the Logger each have a queue of 1,024 events. When a queue is full, further events
// are dropped and counted in [Stats.EventsDropped].
//
// The node logs a panic or a call of runtime.Goexit in an Observer or in the Logger. If the Logger cannot log its own
// failure, or is stuck for half a minute, the node writes that once to standard error. It logs an Observer that is stuck.
type Observer struct {
	// LinkUp is called when a link to a peer has been admitted by both ends.
	LinkUp func(Peer)

	// LinkDown is called when an admitted link closes, except when it closes because this node is stopping.
	LinkDown func(Peer)

	// Refused is called when either end refuses or closes a link for a reason that needs an operator's attention.
	Refused func(*RefusedError)

	// InfoRefused is called when the node rejects an entry, whether it came from a peer or was written locally.
	InfoRefused func(key string, err error)
}

// The following methods return the nodelog.Event.Notify for the event that they name, or nil if o is nil.

func (o *Observer) linkUp(p Peer) *nodelog.Call {
	return o.notify("Observer.LinkUp", func() { callIfSet(o.LinkUp, p) })
}

func (o *Observer) linkDown(p Peer) *nodelog.Call {
	return o.notify("Observer.LinkDown", func() { callIfSet(o.LinkDown, p) })
}

func (o *Observer) refused(err *RefusedError) *nodelog.Call {
	return o.notify("Observer.Refused", func() { callIfSet(o.Refused, err) })
}

func (o *Observer) infoRefused(key string, err error) *nodelog.Call {
	return o.notify("Observer.InfoRefused", func() {
		if o.InfoRefused != nil {
			o.InfoRefused(key, err)
		}
	})
}

func (o *Observer) notify(method string, f func()) *nodelog.Call {
	if o == nil {
		return nil
	}
	return &nodelog.Call{Method: method, Func: f}
}

func callIfSet[T any](f func(T), about T) {
	if f != nil {
		f(about)
	}
}

// A Peer describes the node at the other end of a link.
type Peer struct {
	NodeID NodeID // the peer's ID, or 0 if it has no ID or has not sent it yet

	// Name is the peer's [Config.Name], or "" if it has no name or has not sent it yet. Peers choose their own
	// names, which need not be unique, so use NodeID to identify a node.
	Name string

	// Addr is the address that the peer advertises. Before the handshake, it is the address that this node dialed,
	// or the remote address of an incoming link.
	Addr transport.Addr

	Dialed bool // true if this node dialed the peer, false if the peer dialed this node

	// DialOnly reports that the peer sets [Config.DialOnly]. Such a peer advertises no address, so Addr is the remote
	// address of its link.
	DialOnly bool
}

// String formats p for logs, as "node 7 at 10.0.0.1:7946" or, if the peer has a name, as `node 7 "web-1" at
// 10.0.0.1:7946`.
func (p Peer) String() string { return p.logged().String() }

// A RefusedError reports that this node or a peer refused or closed a link, for a reason that needs an operator's
// attention. [Gossip.Join] also returns it for the other reasons that it lists.
type RefusedError struct {
	Peer   Peer  // the other end of the link
	Reason error // wraps ErrOtherCluster, ErrVersion, ErrCorrupt, ErrMisbehaved or ErrUnauthorized
	ByPeer bool  // true if the peer refused this node, false if this node refused the peer
}

// Equal reports whether e and other have equal fields, for go-cmp. To test for a kind of error, use errors.Is.
func (e RefusedError) Equal(other RefusedError) bool {
	same := equal.Errors(e.Reason, other.Reason)
	e.Reason, other.Reason = nil, nil
	return same && e == other
}

// Error describes which end refused the other, and why.
func (e *RefusedError) Error() string {
	if e.ByPeer {
		return printable.String(fmt.Sprintf("refused by %v: %v", e.Peer, e.Reason))
	}
	return printable.String(fmt.Sprintf("refused %v: %v", e.Peer, e.Reason))
}

// Unwrap returns e.Reason.
func (e *RefusedError) Unwrap() error { return e.Reason }

// logged returns p in the form that the log uses.
func (p Peer) logged() nodelog.Peer {
	return nodelog.Peer{NodeID: uint64(p.NodeID), Name: p.Name, Addr: p.Addr}
}
