package gossip

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// accept passes incoming links to the loop until Transport.Accept fails, and returns that error.
//
// When too many incoming links are open, it closes the oldest one that the core has not admitted. Connections that
// stay silent, or that linger after a refusal, therefore cannot lock out a real peer.
func (g *Gossip) accept() error {
	type slot = *atomic.Pointer[link]
	var open []slot // accepted links, oldest first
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
		n := g.accepted.Add(1)
		if limit := g.maxAccepted(); n > limit {
			g.stats.acceptsDropped.Add(1)
			i := slices.IndexFunc(open, func(p slot) bool { return !g.isAdmitted(p.Load()) })
			// Drop the new link if no link can be evicted, or if too many evicted links are still being cleaned up.
			if i < 0 || n > 2*limit {
				g.accepted.Add(-1)
				remote.Close(conn)
				continue
			}
			if k := open[i].Load(); k != nil {
				remote.Close(k.conn)
			}
			open = slices.Delete(open, i, i+1)
		}

		k := newLink(conn, from, false)
		open = append(open, k.open)
		if !g.inbox.put(message{kind: inLinked, link: k}) {
			remote.Close(conn)
		}
	}
}

// isAdmitted reports whether the latest snapshot shows k as admitted by the core. It returns false if k is nil,
// which stands for a closed link.
func (g *Gossip) isAdmitted(k *link) bool {
	if k == nil {
		return false
	}
	s := g.snapshot.Load()
	i := slices.Index(s.traffic, &k.traffic)
	return i >= 0 && s.links[i].Admitted
}

// refusedByTransport logs and counts a refusal that happened inside the Transport, such as a failed TLS handshake.
// Either end may have refused. It is called on a goroutine of the Transport.
func (g *Gossip) refusedByTransport(from transport.Addr, reason error) {
	refusal := wire.Unauthorized
	if timedOut(reason) { // the peer connected but did not complete the handshake
		refusal = wire.Misbehaved
	}

	// %.0w wraps the error without printing it, because the text of reason already says what happened.
	err := &RefusedError{Peer: Peer{Addr: from}, Reason: fmt.Errorf("%.0w%w", refusalErrors[refusal], reason)}
	var alert *net.OpError
	err.ByPeer = errors.As(reason, &alert) && alert.Op == "remote error" // crypto/tls reports the peer's alerts this way
	if err.ByPeer {
		g.stats.refusedUs.add(refusal)
	} else {
		g.stats.refused.add(refusal)
	}

	g.report(nodelog.Event{
		Level:  slog.LevelWarn,
		Text:   "link refused",
		Peer:   err.Peer.logged(),
		Err:    err,
		Notify: g.cfg.Observer.refused(err),
	})
}

// read is the reader goroutine of a link. It decodes frames and puts them into the event loop's inbox. When it
// exits, it queues an InDown message to report that the link has closed. Only this goroutine queues InDown, so the
// loop always sees InDown after the link's last frame.
//
// The reader of an idle link waits with little on its stack, so that the runtime can shrink it. The work is therefore
// in other functions.
func (g *Gossip) read(k *link) {
	r := linkReader{g: g, link: k, isFirst: true}
	defer r.exit()

	r.err = tasks.Guard(func() error {
		k.names = transport.Names(k.conn)
		return nil
	})
	if r.err != nil {
		return
	}
	k.isPlaintext = remote.IsPlaintext(k.conn)
	remote.ExpectMember(k.conn, g.limits.peers)

	for ; ; r.isFirst = false {
		var raw []byte
		r.err = tasks.ErrGoexit
		r.err = tasks.Guard(func() (err error) {
			raw, err = k.conn.Recv()
			return err
		})
		if r.err != nil || !r.handle(raw) {
			return
		}
	}
}

// A linkReader is the state of a reader goroutine.
type linkReader struct {
	g         *Gossip
	link      *link
	fragments wire.Assembler
	isFirst   bool  // whether the frame is the link's first
	isBad     bool  // whether an earlier frame was invalid
	err       error // why the reader exits
}

func (r *linkReader) exit() {
	g := r.g
	k := r.link
	k.open.Store(nil)
	if k.forCalls.Load() == nil {
		remote.Close(k.conn)
	}
	if !k.dialed {
		g.accepted.Add(-1)
	}
	if !errors.Is(r.err, transport.ErrClosed) {
		g.reportOn(k, nodelog.Event{Level: slog.LevelError, Text: "transport violated its contract", Err: r.err})
	}
	g.inbox.put(message{kind: core.InDown, link: k, body: r.err})
}

// handle passes one frame to the event loop, and reports whether the reader should go on.
func (r *linkReader) handle(raw []byte) bool {
	g := r.g
	k := r.link

	if !r.isBad && wire.IsRoute(raw) {
		if route, err := wire.DecodeRoute(raw); err == nil {
			k.credit <- struct{}{}
			return g.inbox.put(message{kind: inRoute, link: k, body: route})
		}
	}

	g.stats.framesReceived.Add(1)
	g.stats.bytesReceived.Add(uint64(len(raw)))
	k.received.Add(uint64(len(raw)))
	if r.isBad { // discard input until the loop closes the link
		return true
	}

	m := message{kind: core.InFrame, link: k}
	frame := frames.Get().(*wire.Frame)
	if err := g.limits.decode(&r.fragments, frame, raw); err != nil {
		r.isBad = true
		m.kind = core.InBadFrame
		m.reason = wire.Corrupt
		m.body = err
		if errors.Is(err, wire.ErrTooLarge) {
			m.reason = wire.Misbehaved
		}
	} else {
		g.stats.infosReceived.Add(uint64(len(frame.Infos)))
		if r.isFirst && !k.dialed && frame.Hello != nil && frame.Hello.Reason == wire.ForCalls {
			hello := bytes.Clone(raw)
			k.forCalls.Store(&hello)
			r.err = transport.ErrClosed // to the core, the peer has disconnected without a handshake
			return false
		}
		m.body = frame
		m.reason = g.refusalOf(k, frame)
		if r.isFirst && m.reason == 0 {
			remote.SetMember(k.conn, frame.NodeID, cmp.Or(frame.Hello, new(wire.Hello)).Name)
		}
	}

	k.credit <- struct{}{}
	if !g.inbox.put(m) {
		<-k.credit
		return false
	}
	return true
}

// write is the writer goroutine of a link. It sends the frames from k.out until there are none, and closes the connection
// when k.out is closed or a send fails. It is also the goroutine that hands over a call connection, because only at its
// end is it certain that no gossip frame is being sent.
func (g *Gossip) write(k *link) {
	isIdle := false // stays false if Send calls runtime.Goexit
	defer func() {
		if isIdle {
			return
		}
		if hello := k.forCalls.Load(); hello == nil || !g.callPort.HandOver(k.conn, k.addr, k.names, *hello) {
			remote.Close(k.conn)
		}
	}()

	_, copies := k.conn.(transport.Copier)
	for {
		frame, ok, isClosed := k.out.take()
		switch {
		case !ok:
			isIdle = !isClosed
			return
		case k.out.hasFailed:
		case g.sendFrame(k, frame) != nil:
			k.out.hasFailed = true
			remote.Close(k.conn)
		case copies && len(frame) >= largeFrame:
			sent := frame
			sentFrames.Put(&sent)
		}
	}
}

// sendFrame sends one frame, and queues InSent for the loop if that succeeds.
func (g *Gossip) sendFrame(k *link, frame []byte) (err error) {
	err = tasks.ErrGoexit
	defer func() {
		switch {
		case err == nil && wire.IsRoute(frame): // the core does not know of such a frame
		case err == nil:
			g.stats.framesSent.Add(1)
			g.stats.bytesSent[k.relation].Add(uint64(len(frame)))
			k.sent.Add(uint64(len(frame)))
			g.inbox.put(message{kind: core.InSent, link: k})
		case errors.Is(err, transport.ErrClosed):
		case errors.Is(err, transport.ErrFrameTooLarge):
			g.reportOn(k, nodelog.Event{
				Level: slog.LevelError,
				Text:  "frame exceeds the transport's limit; raise that limit or lower Limits.Frame",
				Err:   err,
			})
		default:
			g.reportOn(k, nodelog.Event{Level: slog.LevelError, Text: "transport violated its contract", Err: err})
		}
	}()

	return tasks.Guard(func() error { return k.conn.Send(frame) })
}

// frames pools the wire.Frame values into which received frames are decoded.
var frames = sync.Pool{New: func() any { return &wire.Frame{Scratch: new(wire.Scratch)} }}

// maxReusedInfos is the maximum number of entries in a frame that is returned to the pool. Larger frames are left
// to the garbage collector.
const maxReusedInfos = 1024

// recycle puts f back into the frames pool after the core has processed it. It does not reuse handshakes and
// one-off requests, because the core may retain parts of them, and it reuses no frames while a tracer is attached.
func (g *Gossip) recycle(f *wire.Frame) {
	if f.Hello == nil && f.Exchange == nil && len(f.Infos) <= maxReusedInfos && g.tracer == nil {
		f.Clear()
		frames.Put(f)
	}
}

// sentFrames pools the buffers of large frames that have been sent. A buffer is only pooled if its link is a
// transport.Copier, because other links may keep using the buffer after Send returns.
var sentFrames sync.Pool

// largeFrame is the minimum size in bytes of a buffer in sentFrames. Smaller buffers would displace the large ones,
// and would have to be reallocated for a large frame anyway.
const largeFrame = 4 << 10

// frameMemory returns a pooled buffer for encoding a frame of the given size, or nil if the core should allocate
// one.
func frameMemory(size int) []byte {
	if size >= largeFrame {
		if b, ok := sentFrames.Get().(*[]byte); ok {
			return *b
		}
	}
	return nil
}
