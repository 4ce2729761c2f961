// Package transport defines how a gossip node connects to its peers. A [Transport] dials and accepts links. A
// [Link] is a reliable, ordered, bidirectional connection that carries whole messages, called frames.
//
// Most programs use an existing implementation, transport/streamtransport or transport/grpctransport, and need this
// package only for [Addr], [LoadTLS] or [Keyring].
//
// # Contract
//
// You can implement [Transport] and [Link] yourself. Their doc comments are the complete contract, and each method
// lists all of its possible outcomes. TestTransport in package gossiptest/conformance checks an implementation
// against the contract. Frames are opaque bytes to a transport.
//
// Five rules apply to both interfaces:
//   - Once a link or a transport is closed, for whatever reason, its errors must wrap [ErrClosed]. If the cause is
//     known, wrap it too: fmt.Errorf("recv from %s: %w: %w", peer, transport.ErrClosed, cause).
//   - Every blocking call must be interruptible in the way that its comment describes, even if the peer never
//     responds.
//   - If several errors apply, a method may return any of them. For example, Dial on a closed transport with a
//     canceled context may report either condition.
//   - A dial or an incoming connection that fails must release what it has acquired.
//   - A method must not panic, whatever a peer sends.
//
// # Wrappers
//
// A wrapper must pass on what the plugin that it wraps knows, for example with an Unwrap method. That means every field of
// [Peer], and every optional interface except [Batcher] and [Copier], on which only speed depends. [Wrap] does so for you.
//
// A struct that embeds an interface hides all other methods of the value. So give a wrapper that you write by hand a method
// "Unwrap() Transport" or "Unwrap() Link" that returns what it wraps. The node follows those methods to find the optional
// interfaces, and uses the outermost implementation of each. It logs a warning at its start if a struct that embeds a
// Transport hides an interface that matters. It does not detect any other kind of wrapper, nor a wrapper of a Link.
//
// The node never follows Unwrap for Batcher and Copier, so no frame bypasses a wrapper. For the same reason, embed [Link],
// and neither a larger interface nor a concrete type. Otherwise the wrapper inherits SendBatch, whose frames bypass its
// Send, or CopiesFrames, although it may retain frames.
package transport

import (
	"context"
	"errors"
	"strings"

	"github.com/grapevine-go/grapevine/internal/plugin"
)

var (
	// ErrClosed is wrapped by every error that a closed [Link] or a closed [Transport] returns. A link also counts
	// as closed if the peer closed it or the connection was lost.
	ErrClosed = errors.New("transport: closed")

	// ErrUnauthorized may be wrapped by an error from Dial, Send or Recv when one side rejects the other's
	// credentials, such as an expired certificate. The error is permanent: retrying does not help until the
	// credentials are fixed.
	ErrUnauthorized = errors.New("transport: unauthorized")

	// ErrFrameTooLarge is wrapped by the error that Send returns for a frame that exceeds the transport's size
	// limit. The frame is not sent, and the link stays open.
	ErrFrameTooLarge = errors.New("transport: frame too large")
)

// Peer describes the remote side of a link.
type Peer struct {
	// Addr is the remote address of the connection, for use in logs. It is never the zero Addr. On a link between two
	// transports, it is not the address of the local one. Do not dial it: for an accepted link, it may be an ephemeral
	// port or the address of a load balancer.
	Addr Addr

	// Identity is the peer's authenticated name, in a format that the transport documents. It is empty if the
	// transport did not authenticate the peer. If the peer has several names, Identity is the first one, and
	// [Names] returns all of them. The names must be known before the first frame, because the node then decides whether
	// to admit the peer.
	Identity string

	// Plaintext reports that the link is neither encrypted nor authenticated although the transport has credentials,
	// which only a [PlaintextAllower] permits. It is false on a transport that has no credentials.
	Plaintext bool

	// AllNames carries the result of [Named] through a wrapper that only embeds the Link. It holds the names separated by
	// zero bytes, and may be empty if there is only one. Read it with [Names].
	AllNames string
}

// Link is a connection between two transports. It carries frames in both directions concurrently.
//
// # Frames
//
// A frame is a sequence of bytes. It may be empty, and nil counts as an empty frame. Each frame must arrive intact,
// as a single frame, exactly once, and in the order in which it was sent. While the link is open, no frame may be
// lost. If the link closes, the last frames may be lost, but the frames that do arrive must be a prefix of those
// sent, with no gaps. Frames must arrive however the network splits, joins or briefly delays their bytes. A frame must
// not wait for a later one to be sent.
//
// Each transport chooses and documents a maximum frame size. It must be at least 64 KiB (65,536 bytes), and the
// same for all of the transport's links.
//
// # Concurrency
//
// A link must support one Send and one Recv running concurrently, on any goroutines. A blocked Send must delay neither
// Recv nor Peer. Peer and Close must be safe to call at any time from multiple goroutines. Links must be independent: a link
// whose peer stops reading must not delay any other link, even between the same two transports.
//
// # Closing
//
// A link closes when either side calls Close, when either side's transport is closed, or when the connection is
// lost. A peer that violates the transport's protocol counts as a lost connection. A closed link never reopens.
//
// A link must stay open however old it is, however much it has carried, and through 25 seconds without a frame. Clear
// the deadline of a handshake once that is complete.
//
// A transport does not need heartbeats. If a peer disappears silently, the link may stay open forever; it is up to
// the caller to detect that by sending a frame and timing out on the response.
//
// The two sides see a closed link as follows:
//   - After Close returns, Send and Recv on that side must return ErrClosed immediately, without transferring a
//     frame.
//   - On the other side, Recv may first return frames that were sent before the close, and then returns ErrClosed.
//     Send returns ErrClosed as soon as that side learns of the close. Until then, it may return nil for frames
//     that will never be received. The notification may be queued after earlier frames, so a side that does not
//     call Recv may learn of the close late.
//   - After Recv returns an error, every later Send and Recv must return ErrClosed. After Send returns ErrClosed,
//     every later Send must do so too, but Recv may still return frames.
//
// The caller must call Close on every link, even one that has already failed or that the peer has closed.
type Link interface {
	// Send sends a frame. A link must limit how much data it buffers for a peer that is not receiving. At that
	// limit, Send must block until the peer receives or the link closes. The limit must be less than 256 MiB. Closing either
	// side of the link, or either transport, must unblock Send. That holds even if neither side calls Recv. A nil error does
	// not mean that the frame has arrived.
	//
	// Once Send is called, frame is immutable: the caller, the link and the receiver must not modify it. The link
	// may therefore retain frame indefinitely or pass the same slice to the receiver, and the caller may send it on
	// other links, even concurrently. The link must not write to the slice's spare capacity either, as append
	// would. The one exception is a [Copier], whose caller may reuse frame after Send returns.
	//
	// Send has three outcomes:
	//   1. nil: the frame is queued for delivery after all earlier frames.
	//   2. An error wrapping ErrClosed: the link is closed. The frame may or may not have been sent.
	//   3. An error wrapping ErrFrameTooLarge but not ErrClosed: the frame exceeds the size limit. No part of it is
	//      sent, and the link remains usable.
	Send(frame []byte) error

	// Recv blocks until the next frame arrives. Closing either side of the link, or either transport, must unblock
	// Recv.
	//
	// The caller must not modify the returned frame. The frame must stay valid until the next call to Recv on this
	// link, even if the link closes in the meantime. After that call, the link may reuse the frame's memory.
	//
	// Recv has two outcomes:
	//   1. A frame and a nil error. An empty frame may be returned as nil.
	//   2. A nil frame and an error wrapping ErrClosed: the link is closed. No other error is allowed, so any
	//      failure to receive must close the link.
	Recv() ([]byte, error)

	// Peer describes the remote side of the link. It must not block, and must always return the same value, even
	// after Close.
	Peer() Peer

	// Close closes the link. It must not wait for the peer, for frames in flight, which may be lost, or for the
	// Send and Recv calls that it unblocks. Closing a link must release what it holds, so that a transport can open
	// any number of links in turn. The transport must not keep the garbage collector from freeing a closed link.
	//
	// Close has two outcomes:
	//   1. nil: the link is closed. Every call after the first must do nothing and return nil.
	//   2. An error that says which resource could not be released. The link is closed regardless.
	Close() error
}

// Copier is an optional interface for a [Link] that copies or writes out each frame during Send. A Copier must not
// retain any part of a frame after Send returns nil. The node then reuses its frame buffer, which is faster than
// allocating a new one for each frame.
//
// A wrapper that retains frames must not be a Copier.
type Copier interface {
	Link

	// CopiesFrames is a marker method. It does nothing.
	CopiesFrames()
}

// Batcher is an optional interface for a [Link] that sends several frames more cheaply together than one at a time, for
// example with a single system call. The node uses it for concurrent calls. If a wrapper around a Link does not
// implement Batcher, the node passes each frame to the wrapper's Send.
type Batcher interface {
	Link

	// SendBatch must have the same effect as calling Send for each frame in order, up to the first error. It counts as
	// a call of Send, so the caller never runs the two concurrently. SendBatch must not retain the outer slice.
	SendBatch(frames [][]byte) error
}

// Named is an optional interface for a [Link] whose peer may have several authenticated names, such as the DNS
// names in a certificate. Also set AllNames in its [Peer], so that the names survive a wrapper without an Unwrap method.
// With neither, the peer has only the name in Peer().Identity.
type Named interface {
	Link

	// Names returns all of the peer's authenticated names, starting with Peer().Identity. It returns no names if
	// the peer was not authenticated. Names must not block and must always return the same list. The caller must
	// not modify the list.
	Names() []string
}

// Names returns the authenticated names of l's peer, from [Named] or else from [Peer]. The result is empty if the peer was
// not authenticated. If a wrapper has changed the peer's Identity, the names of the link that it wraps do not count.
func Names(l Link) []string {
	if n, ok := l.(Named); ok {
		return n.Names()
	}
	return namesBehind(l, l.Peer())
}

// namesBehind returns the names that a layer of l has for peer.
func namesBehind(l Link, peer Peer) []string {
	if peer.Identity == "" {
		return nil
	}
	names := strings.Split(peer.AllNames, plugin.NameSeparator)
	if n, ok := plugin.As[Named](l); ok {
		names = n.Names()
	}
	if len(names) == 0 || names[0] != peer.Identity {
		return []string{peer.Identity}
	}
	return names
}

// Transport opens links to peers and accepts links from them. Peers must be able to dial a transport as soon as it
// has been created. All methods must be safe for concurrent use, except that the caller runs only one Accept at a
// time.
type Transport interface {
	// Addr returns the address that peers dial to reach this transport. This is the advertised address, which may
	// differ from the listening address. Addr must not block, must not return the zero Addr, and must always return
	// the same value, even after Close. The address must differ from that of every other transport, and must not be a
	// wildcard such as "0.0.0.0:7946", which other machines cannot dial.
	Addr() Addr

	// Dial opens a link to the transport whose Addr is to. The peer's Accept must return the other side of the link
	// even if no frame is ever sent; Dial may return before or after that happens. Two transports must support any
	// number of links between them. Dialing the transport's own address may either fail or open a link to itself.
	//
	// The context applies only to the call: canceling ctx after Dial returns must not affect the link. If the peer
	// does not respond, Dial blocks until ctx is done or the transport is closed. The caller should therefore set a
	// deadline, although a transport may also have its own timeout.
	//
	// A Dial that is blocked or has failed must not delay or prevent other links. Dial must succeed again once a peer
	// that was unreachable, or has restarted, accepts links. That includes a lost connection to a broker, however long
	// the outage has lasted.
	//
	// A transport that keeps a connection for later links should send keepalives on it, and discard it within 20 seconds
	// if the peer stops responding. The node closes a silent link and dials again, which does not help if the new link
	// uses a connection that a NAT or firewall has dropped. TCP keepalives are not enough, because a proxy answers them,
	// and because the kernel sends none while data is unacknowledged.
	//
	// Dial has four outcomes:
	//   1. A link and a nil error. The caller owns the link and must close it. A transport that cannot tell
	//      immediately whether the peer exists may return a link whose first Recv fails.
	//   2. An error wrapping ctx.Err(): ctx was done before or during the call. If the peer has already accepted
	//      the link, the link must be closed. The error must wrap ctx.Err() even if a lower layer, such as a
	//      net.Dialer, notices the deadline slightly before ctx does.
	//   3. An error wrapping ErrClosed: this transport was closed before or during the call.
	//   4. An error wrapping neither ctx.Err() nor ErrClosed: the peer is unreachable or refused the link, or the
	//      transport cannot dial the address, such as the zero Addr. Dialing the zero Addr must fail without waiting
	//      for ctx.
	//
	// With every error, the returned link must be nil.
	Dial(ctx context.Context, to Addr) (Link, error)

	// Accept blocks until a peer opens a link, and returns that link. Closing the transport must unblock Accept.
	//
	// A problem with one incoming connection, such as a failed handshake or a peer that disconnects, must not make
	// Accept fail or delay other connections. Accept must also retry after temporary errors, such as running out of
	// file descriptors, instead of returning them. A transport may limit the number of links that are waiting to be
	// accepted, and refuse further ones. Each link that waits must be either returned by Accept or closed.
	//
	// Accept has two outcomes:
	//   1. A link and a nil error. The caller owns the link and must close it. The peer may already have closed its
	//      side.
	//   2. A nil link and an error wrapping ErrClosed: the transport was closed before or during the call, or is
	//      permanently unable to accept links. No other error is allowed.
	Accept() (Link, error)

	// Close closes the transport and all of its links: dialed links, accepted links, and links that are still
	// waiting to be accepted. It must unblock every Dial, Accept, Send and Recv, and must not wait for any peer. It
	// must not affect the links between other transports.
	//
	// When Close returns, every goroutine that the transport or its links started must have exited or be about to
	// exit; none may still be blocked. Close must release the resources that the transport owns. A resource that
	// the transport only borrows, such as a server shared with other services, stays open.
	//
	// Close has two outcomes:
	//   1. nil: the transport is closed. Every call after the first must only wait for the first call to finish,
	//      and return nil.
	//   2. An error that says which resource could not be released. The transport is closed regardless.
	Close() error
}

// Refuser is an optional interface for a [Transport] that reports the incoming connections it rejects, for example
// because of a bad certificate. Without it, the node neither logs nor counts those connections. Package msgtransport also
// reports an outage of its broker in this way.
type Refuser interface {
	Transport

	// OnRefused registers f to be called for each incoming connection that the transport rejects before Accept can
	// return it. The arguments of f are the remote address and the reason. The transport may call f concurrently
	// from multiple goroutines, but not after Close has returned. Neither OnRefused nor f may block. Each call
	// replaces the previous function, and a nil f turns the reports off.
	OnRefused(f func(from Addr, err error))
}

// PlaintextAllower is an optional interface for a [Transport] that has credentials, but can also link to peers that have
// none, so that encryption can be turned on or off one node at a time. While the transport allows that, the node logs a
// warning at its start, and exempts the links whose [Peer] has Plaintext set from gossip.Admission. It logs those links and
// lists them in its status with or without this interface.
type PlaintextAllower interface {
	Transport

	// AllowsPlaintext reports whether the transport dials and accepts plaintext links in addition to secure ones. It
	// does not block, and always returns the same value.
	AllowsPlaintext() bool
}

// FrameLimiter is an optional interface for a [Transport] that reports its maximum frame size. The node then
// keeps its frames within that size, and rejects a write whose entry (an info in the gossip API) would not fit in one.
// Without FrameLimiter, the write succeeds, and usually arrives, because the node splits large frames into fragments. But
// it sends larger frames on a fast link, and logs an error and closes the link whenever Send rejects one.
//
// A wrapper that makes frames larger must implement FrameLimiter, and subtract its overhead from [MaxFrame].
type FrameLimiter interface {
	Transport

	// MaxFrame returns the size in bytes of the largest frame that a link can carry in either direction. The result
	// must be at least 65,536, or 0 if the limit is unknown. MaxFrame must not block and must always return the
	// same value.
	MaxFrame() int
}

// MaxFrame returns the size in bytes of the largest frame that t's links can carry. It returns 0 if neither t nor a
// transport that it wraps implements [FrameLimiter], or if the limit is unknown.
func MaxFrame(t Transport) int {
	if l, ok := plugin.As[FrameLimiter](t); ok {
		return l.MaxFrame()
	}
	return 0
}
