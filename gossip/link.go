package gossip

import (
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// maxQueuedFrames is how many frames of one link may be in the inbox. If there are as many, the
// reader waits, and so does the peer.
const maxQueuedFrames = 4

// link is a link to a peer. Two goroutines serve it: a reader and a writer.
type link struct {
	conn   transport.Link
	addr   transport.Addr // that was dialled, or that the peer comes from
	dialed bool
	out    chan []byte   // to the writer; has capacity 1, since the core sends one frame at a time
	credit chan struct{} // holds a token for each frame in the inbox
	traffic

	// open is where accept finds the link: nil once that has ended, so that its memory can go.
	open *atomic.Pointer[link]

	// names are those under which the transport has authenticated the peer. The reader sets them before
	// its first message.
	names []string

	// The loop owns the fields below.
	id        core.LinkID
	name      string      // of the peer, by its Hello
	limits    wire.Limits // likewise
	isCaller  bool        // the peer has made a request, and gets one response
	sending   bool
	closing   bool // out is closed
	endErr    error
	badFrame  error       // error of a frame that did not decode
	refusal   error       // why one end refused or ended it
	reported  bool        // the core has reported an event of this link
	stopTimer func() bool // of the timer that limits the time for the last frame; nil: there is none
}

// traffic counts the bytes of the frames of a link.
type traffic struct{ sent, received atomic.Uint64 }

// newLink returns a link over conn. serve starts it.
func newLink(conn transport.Link, addr transport.Addr, dialed bool) *link {
	k := &link{conn: conn, addr: addr, dialed: dialed, out: make(chan []byte, 1),
		credit: make(chan struct{}, maxQueuedFrames), open: new(atomic.Pointer[link])}
	k.open.Store(k)
	return k
}

// peer describes the other end, as far as it is known before its Hello.
func (k *link) peer() Peer { return Peer{Addr: k.addr, Dialed: k.dialed} }

// release ends the writer of k and stops its timer.
func (k *link) release() {
	if !k.closing {
		k.closing = true
		close(k.out)
	}
	if k.stopTimer != nil {
		k.stopTimer()
	}
}

// closeLink closes conn. It ignores the error: the link has ended as far as this node can tell.
func closeLink(conn transport.Link) { _ = tasks.Guard(conn.Close) }

// admissionError says more about why the peer of k is refused.
func (k *link) admissionError(reason error, id NodeID) error {
	if len(k.names) == 0 {
		return fmt.Errorf("%w: the transport has authenticated nobody", reason)
	}
	return fmt.Errorf("%w: node %d is authenticated as %s", reason, id, quoted(strings.Join(k.names, ", ")))
}
