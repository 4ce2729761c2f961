package gossip

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// accept puts the links that peers dial into the inbox. If too many are open, it ends the oldest
// one that the core has not admitted. So strangers who say nothing, or stay after a refusal, do not
// keep a peer out. accept returns the error of the Transport.
func (g *Gossip) accept() error {
	type slot = *atomic.Pointer[link]
	var open []slot // the oldest first
	for {
		var conn transport.Link
		var from transport.Addr
		err := tasks.Guard(func() (err error) {
			if conn, err = g.cfg.Transport.Accept(); err == nil {
				from = conn.Peer().Addr
			}
			return err
		})
		if err != nil {
			return err
		}
		g.stats.accepts.Add(1)
		open = slices.DeleteFunc(open, func(p slot) bool { return p.Load() == nil })
		if n, limit := g.accepted.Add(1), int64(g.cfg.maxOpenLinks()); n > limit {
			g.stats.acceptsDropped.Add(1)
			i := slices.IndexFunc(open, func(p slot) bool { return !g.isAdmitted(p.Load()) })
			if i < 0 || n > 2*limit { // the loop is behind with links that have been closed
				g.accepted.Add(-1)
				closeLink(conn)
				continue
			}
			if k := open[i].Load(); k != nil {
				closeLink(k.conn)
			}
			open = slices.Delete(open, i, i+1)
		}
		k := newLink(conn, from, false)
		open = append(open, k.open)
		if !g.inbox.put(message{kind: inLinked, link: k}) {
			closeLink(conn)
		}
	}
}

// isAdmitted reports whether the core has admitted k, as far as the loop has published that. A link
// that has ended is nil.
func (g *Gossip) isAdmitted(k *link) bool {
	if k == nil {
		return false
	}
	s := g.snapshot.Load()
	i := slices.Index(s.traffic, &k.traffic)
	return i >= 0 && s.links[i].Admitted
}

// refusedByTransport reports that the Transport has refused a peer by itself, or that a peer has
// refused this node there.
func (g *Gossip) refusedByTransport(from transport.Addr, reason error) {
	refusal := wire.Unauthorized
	if timedOut(reason) { // whoever is there says nothing
		refusal = wire.Misbehaved
	}
	// %.0w wraps the error without printing it, because the text of reason already says what happened.
	err := &RefusedError{Peer: Peer{Addr: from}, Reason: fmt.Errorf("%.0w%w", refusalErrors[refusal], reason)}
	var alert *net.OpError
	err.ByPeer = errors.As(reason, &alert) && alert.Op == "remote error" // an alert from the peer
	if err.ByPeer {
		g.stats.refusedUs.add(refusal)
	} else {
		g.stats.refused.add(refusal)
	}
	g.report(logEvent{level: slog.LevelWarn, text: "link refused", peer: err.Peer, err: err,
		observe: func(o *Observer) { callIfSet(o.Refused, err) }})
}

// read puts the frames of a link into the inbox, and at the end the message that the link has
// ended. No other goroutine sends that.
func (g *Gossip) read(k *link) {
	var readErr error
	defer func() {
		k.open.Store(nil)
		closeLink(k.conn)
		if !k.dialed {
			g.accepted.Add(-1)
		}
		if !errors.Is(readErr, transport.ErrClosed) {
			g.report(logEvent{level: slog.LevelError, text: "transport violated its contract",
				peer: k.peer(), err: readErr})
		}
		g.inbox.put(message{kind: core.InDown, link: k, body: readErr})
	}()
	if readErr = tasks.Guard(func() error { k.names = transport.Names(k.conn); return nil }); readErr != nil {
		return
	}
	for bad := false; ; {
		var raw []byte
		readErr = tasks.ErrGoexit
		if readErr = tasks.Guard(func() (err error) {
			raw, err = k.conn.Recv()
			return err
		}); readErr != nil {
			return
		}
		g.stats.framesReceived.Add(1)
		g.stats.bytesReceived.Add(uint64(len(raw)))
		k.received.Add(uint64(len(raw)))
		if bad { // the loop is closing the link: ignore further frames
			continue
		}
		m := message{kind: core.InFrame, link: k}
		frame := frames.Get().(*wire.Frame)
		if err := g.limits.decode(frame, raw); err == nil {
			m.body = frame
			g.stats.infosReceived.Add(uint64(len(frame.Infos)))
		} else {
			bad = true
			m.kind, m.reason, m.body = core.InBadFrame, wire.Corrupt, err
			if errors.Is(err, wire.ErrTooLarge) {
				m.reason = wire.Misbehaved
			}
		}
		if !bad {
			m.reason = g.refusalOf(k, m.body.(*wire.Frame))
		}
		k.credit <- struct{}{}
		if !g.inbox.put(m) {
			<-k.credit
			return
		}
	}
}

// write sends the frames of a link. It closes the link after the last one, or when one cannot be sent.
func (g *Gossip) write(k *link) {
	defer closeLink(k.conn)
	_, copies := k.conn.(transport.Copier)
	failed := false
	for frame := range k.out {
		if failed {
			continue
		}
		if err := g.sendFrame(k, frame); err != nil {
			failed = true
			closeLink(k.conn)
		} else if copies && len(frame) >= largeFrame {
			sent := frame
			sentFrames.Put(&sent)
		}
	}
}

// sendFrame sends one frame, and tells the loop when it was sent.
func (g *Gossip) sendFrame(k *link, frame []byte) (err error) {
	err = tasks.ErrGoexit
	defer func() {
		switch {
		case err == nil:
			g.stats.framesSent.Add(1)
			g.stats.bytesSent.Add(uint64(len(frame)))
			k.sent.Add(uint64(len(frame)))
			g.inbox.put(message{kind: core.InSent, link: k})
		case errors.Is(err, transport.ErrClosed):
		case errors.Is(err, transport.ErrFrameTooLarge):
			g.report(logEvent{level: slog.LevelError,
				text: "frame exceeds the transport's limit; raise that limit or lower Limits.Frame", peer: k.peer(),
				err: err})
		default:
			g.report(logEvent{level: slog.LevelError, text: "transport violated its contract",
				peer: k.peer(), err: err})
		}
	}()
	return tasks.Guard(func() error { return k.conn.Send(frame) })
}

// frames recycles the memory of received frames.
var frames = sync.Pool{New: func() any { return new(wire.Frame) }}

// maxReusedInfos limits the frames that are recycled: one with more infos is left to the garbage collector.
const maxReusedInfos = 1024

// recycle recycles a frame that the core has processed. It leaves out frames with a Hello or an
// exchange, since the core may keep parts of these, and all frames while a tracer may look at them.
func (g *Gossip) recycle(f *wire.Frame) {
	if f.Hello == nil && f.Exchange == nil && len(f.Infos) <= maxReusedInfos && g.tracer == nil {
		f.Clear()
		frames.Put(f)
	}
}

// sentFrames has the memory of large frames that were sent on links that copy them.
var sentFrames sync.Pool

// largeFrame is the smallest frame whose memory is used again, in bytes. Memory of smaller ones would
// take the place of large memory in the pool, and has to be replaced for a large frame anyway.
const largeFrame = 4 << 10

// frameMemory returns memory for a frame, nil if there is none.
func frameMemory(size int) []byte {
	if size >= largeFrame {
		if b, ok := sentFrames.Get().(*[]byte); ok {
			return *b
		}
	}
	return nil
}
