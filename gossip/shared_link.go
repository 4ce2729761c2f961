package gossip

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// maxQueuedFrames is the maximum number of frames from one link that may wait in the event loop's inbox. At the
// limit, the link's reader goroutine blocks, which applies backpressure to the peer.
const maxQueuedFrames = 4

// A link is an open connection to a peer. Each link has a reader goroutine and, while it sends, a writer goroutine (see
// link_read.go and link_write.go), so that the loop never blocks on the network.
type link struct {
	conn   *remote.Link
	addr   transport.Addr // the dialed address, or the remote address of an accepted link
	dialed bool
	out    sendQueue     // frames for the writer: at most one of the core, which sends one at a time, and routes
	credit chan struct{} // holds one token for each of this link's frames in the inbox
	traffic

	// The field open points to this link while it is open, and the reader goroutine sets it to nil when the link
	// closes. Gossip.accept tracks incoming links through this pointer instead of holding them directly. Otherwise
	// a closed link could not be garbage-collected until the next connection arrived.
	open *atomic.Pointer[link]

	// The reader goroutine sets these fields before it sends its first message to the event loop.
	names       []string // the identities under which the transport authenticated the peer
	isPlaintext bool     // see transport.Peer.Plaintext

	// The reader goroutine sets forCalls to the peer's first frame if that asks for a call connection, and exits. The
	// writer goroutine then hands the connection over instead of closing it.
	forCalls atomic.Pointer[[]byte]

	// The field relation selects the counter for the frame that is being sent. The loop sets it before it passes a
	// frame to the writer, which reads it before it reports the frame as sent.
	relation zoneRelation

	// The remaining fields are owned by the loop.
	id         core.LinkID
	node       NodeID      // the peer's ID, from its handshake
	peerRun    uint64      // the peer's incarnation, from its handshake
	instance   uint64      // identifies the peer's process, from its handshake
	zone       string      // the peer's zone, from its descriptor
	name       string      // the peer's name, from its handshake
	limits     wire.Limits // the peer's size limits, from its handshake
	caps       wire.Caps   // the peer's capabilities, from its handshake
	openedAt   int64       // in monotonic time
	heardAt    int64       // the monotonic time of the last frame from the peer, or 0
	isCaller   bool        // whether the peer sent a one-off request instead of a handshake
	reason     wire.Reason // why the link was dialed, from the peer's handshake
	confirms   bool        // whether the peer responds to requests for confirmations (rule W1), from its handshake
	isDialOnly bool        // whether the peer's handshake says that it accepts no links
	// sending is true from the time a frame is passed to the writer until the loop learns that it was sent.
	sending   bool
	closing   bool // whether k.out has been closed
	closeErr  error
	badFrame  error       // the decoding error, if the peer sent an invalid frame
	refusal   error       // the reason, if either end refused the link
	reported  bool        // whether the core has emitted an event for this link
	stopTimer func() bool // cancels the timeout that links.close sets for the final frame; may be nil

	mayMeetStranger bool // from the core.Dial that opened the link

	lead time.Duration // of the peer's wall clock over the local monotonic clock, or 0 if it is unknown

	sentRoute   bool  // whether the writer has been given a wire.Route, whose sending the loop does not track
	nextCheckAt int64 // monotonic time before which the peer's requests for an address check are ignored

	// The field ctx is done when the link has closed. It is nil until Context has been called.
	ctx    context.Context
	cancel context.CancelFunc
}

// traffic counts the frame bytes sent and received on a link. It is safe for concurrent use.
type traffic struct{ sent, received atomic.Uint64 }

// newLink wraps conn in a link. Its goroutines are started later, by links.serve.
func (v *env) newLink(conn *remote.Link, addr transport.Addr, dialed bool) *link {
	k := &link{
		conn:   conn,
		addr:   addr,
		dialed: dialed,
		credit: make(chan struct{}, maxQueuedFrames),
		open:   new(atomic.Pointer[link]),
	}
	conn.Report = func(err error) { v.reportOn(k, transportMistake(err)) }
	k.open.Store(k)
	return k
}

// isLocal reports whether k carries a request that the application has passed to Gossip.Gossip.
func (k *link) isLocal() bool {
	if k.conn == nil { // k only describes the peer of a call connection
		return false
	}
	_, is := k.conn.Unwrap().(*call)
	return is
}

// peer describes the other end of the link using only what is known before the handshake.
func (k *link) peer() Peer { return Peer{Addr: k.addr, Dialed: k.dialed} }

// maxAccepted returns the maximum number of open incoming links. It grows with the number of dial-only members, so
// that a cluster without such members keeps the tighter bound, and likewise with the use of calls.
func (g *Gossip) maxAccepted() int64 {
	dialOnly := g.dialOnlySlots.Load()
	return int64(g.cfg.maxOpenLinks()) + dialOnly + g.callPort.HandshakeSlots(dialOnly > 0)
}

// A zoneRelation says whether the two ends of a link are in the same zone.
type zoneRelation uint8

const (
	unknownZone zoneRelation = iota // at least one end has no zone, or the peer's descriptor has not arrived
	sameZone
	otherZone
	zoneRelations // the number of relations
)
