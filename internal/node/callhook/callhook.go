// Package callhook connects package calls to a node, without adding to the public API of package gossip. The node
// dials and accepts call connections and decides who may use them. Package calls owns everything after the handshake.
package callhook

import (
	"context"
	"errors"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// The errors that Node.Dial wraps if the peer refuses a connection for a routine reason.
var (
	ErrUnsupported = errors.New("the peer does not support calls")
	ErrNoService   = errors.New("the peer does not use calls")
	ErrFull        = errors.New("the peer has reached its limit of call connections")
	ErrStopping    = errors.New("the peer is stopping")
)

// MaxConns is the maximum number of call connections of a node in each direction.
const MaxConns = 1024

// A Conn is a call connection whose handshake has succeeded.
type Conn struct {
	Link transport.Link

	// These fields describe the peer.
	NodeID, Incarnation uint64
	Name, Cluster       string
	Addr                transport.Addr
	Names               []string // as authenticated by the transport

	Self uint64 // the node ID that the local node presented
}

// Node is what a node offers to package calls. Its methods are safe for concurrent use. Only Dial and Gate block.
type Node interface {
	// Attach returns the node's Service. The first call makes s that service.
	Attach(s Service) Service

	// Incarnation returns the incarnation of a member, or 0 if the member is unknown, has left or has failed.
	Incarnation(id uint64) uint64

	// Dial opens a call connection to the node with the given ID. It gives up after Timers.Dial.
	Dial(ctx context.Context, id uint64, addr transport.Addr) (*Conn, error)

	// Check returns an error if c would no longer be admitted, for example because its peer has been banned.
	Check(c *Conn) error

	// Go runs f on a goroutine that Run waits for. It returns false, and does not run f, if the node has stopped.
	Go(name string, f func()) bool

	// AfterFunc is like time.AfterFunc, for the timeouts of a shutdown. It uses the node's clock only in a simulation,
	// because a test's manual clock may never advance.
	AfterFunc(d time.Duration, f func()) (stop func() bool)

	// Gate lets a simulation order goroutines that became runnable together; see simhook.Scheduler. The arguments
	// should differ between such goroutines. Outside a simulation, Gate does nothing.
	Gate(what string, n uint64, request []byte)

	// LogError logs a problem with a call of the given method by the given peer.
	LogError(text, method string, peer uint64, err error)
}

// Service is what package calls offers to a node.
type Service interface {
	// Serve handles an incoming connection until it closes. The node then closes c.Link.
	Serve(c *Conn)

	// Drain refuses new requests from now on. It returns a channel that is closed once the calls in progress, in both
	// directions, have finished. It must not block.
	Drain() <-chan struct{}

	// Stop is called when the node stops. It must abort the node's own calls and cancel its handlers, and must not block.
	// The node closes its Transport, and with it every link, once Serve has returned for all connections.
	Stop()
}

// A Hook holds a Node. A type that embeds a Hook can be passed to [Of], but gains no exported method.
type Hook struct{ node Node }

// New returns a Hook that holds n.
func New(n Node) Hook { return Hook{n} }

func (h *Hook) callNode() Node { return h.node }

// Of returns the Node in the Hook that v embeds.
func Of(v interface{ callNode() Node }) Node { return v.callNode() }
