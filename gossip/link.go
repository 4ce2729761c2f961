package gossip

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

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
	closeErr  error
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
		return fmt.Errorf("%w: the transport did not authenticate the peer", reason)
	}
	return fmt.Errorf("%w: node %d is authenticated as %s", reason, id, quoted(strings.Join(k.names, ", ")))
}

// links has the open links. It belongs to the loop.
type links struct {
	*loop
	open   map[core.LinkID]*link
	lastID core.LinkID
}

func (l *links) serve(k *link) {
	l.lastID++
	k.id = l.lastID
	l.open[k.id] = k
	l.spawn("read from "+k.addr.String(), func() { l.g.read(k) })
	l.spawn("write to "+k.addr.String(), func() { l.g.write(k) })
}

// send passes a frame to the writer. The writer has no other: the core waits for InSent.
func (l *links) send(s core.Send) {
	if k := l.open[s.Link]; k != nil && !k.closing {
		if k.sending {
			panic("gossip: the core sent a frame while the previous one was still in flight")
		}
		k.sending = true
		k.out <- s.Frame
	}
}

func (l *links) sent(k *link) {
	k.sending = false
	if l.open[k.id] == k {
		l.step(core.Input{Kind: core.InSent, Link: k.id})
	}
}

// close ends a link. If a frame is being sent, the link ends after it, or after a ping period.
func (l *links) close(id core.LinkID) {
	k := l.open[id]
	if k == nil || k.closing {
		return
	}
	k.closing = true
	close(k.out)
	if k.sending {
		k.stopTimer = l.after(l.g.cfg.Timers.Ping, func() { l.closeNow(k) }).stop
	}
}

// closeNow closes the connection of a link. Close may block.
func (l *links) closeNow(k *link) {
	l.spawn("close link to "+k.addr.String(), func() { closeLink(k.conn) })
}

func (l *links) closed(k *link, err error) {
	k.closeErr = err
	if k.dialed && !k.reported {
		if k.closing {
			err = errNoHello
		}
		l.attempts.record(k.addr, err)
	}
	l.step(core.Input{Kind: core.InDown, Link: k.id})
	delete(l.open, k.id)
	k.release()
}

func (l *links) closeAll() {
	for _, id := range slices.Sorted(maps.Keys(l.open)) {
		l.open[id].release()
		l.closeNow(l.open[id])
	}
}

// traffic returns the counters of the links in state, nil for callers.
func (l *links) traffic() []*traffic {
	counts := make([]*traffic, len(l.state.links))
	for i, k := range l.state.links {
		if open := l.open[k.Link]; open != nil {
			counts[i] = &open.traffic
		}
	}
	return counts
}

// isResponse reports whether s answers a request, which came through Gossip or over a link.
func (l *links) isResponse(s core.Send) bool {
	k := l.open[s.Link]
	return k != nil && k.isCaller
}

// barGrace is how long the links of a barred node stay up, so that it learns why.
const barGrace = time.Second

// barred handles a new info under KeyBarredPrefix.
func (l *links) barred(rec *core.Record) {
	if l.g.barsSelf(rec.Key()) {
		l.fail(fmt.Errorf("%w: %s", ErrBarred, quoted(rec.Value())))
		return
	}
	l.after(barGrace, func() {
		for _, k := range l.core.Links() {
			if k.Node != 0 && l.g.isBarred(k.Node) {
				l.step(core.Input{Kind: core.InBadFrame, Link: k.Link, Reason: wire.Barred})
			}
		}
	})
}
