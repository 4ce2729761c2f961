package gossip

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// read is the reader goroutine of a link. It decodes frames and puts them into the event loop's inbox. When it
// exits, it queues an InDown message to report that the link has closed. Only this goroutine queues InDown, so the
// loop always sees InDown after the link's last frame.
//
// The reader of an idle link waits with little on its stack, so that the runtime can shrink it. The work is therefore
// in other functions.
func (g *Gossip) read(k *link) {
	r := linkReader{g: g, link: k, isFirst: true, err: callout.ErrGoexit}
	defer r.exit()

	if err := k.conn.Describe(); err != nil {
		r.err = err
		return
	}
	k.names, k.isPlaintext = k.conn.Names(), k.conn.Peer().Plaintext
	k.conn.ExpectMember(g.limits.peers)
	for ; ; r.isFirst = false {
		raw, err := k.conn.Recv()
		if err != nil {
			r.err = err
			return
		}
		if !r.handle(raw) {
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
	err       error // why the reader exits; the initial value is for a plugin that ends the goroutine
}

func (r *linkReader) exit() {
	g := r.g
	k := r.link
	k.open.Store(nil)
	defer func() { // even if Close ends the goroutine
		if !k.dialed {
			g.accepted.Add(-1)
		}
		g.inbox.put(message{kind: core.InDown, link: k, body: r.err})
	}()
	if k.forCalls.Load() == nil {
		k.conn.Close()
	}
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
			k.conn.SetMember(frame.NodeID, cmp.Or(frame.Hello, new(wire.Hello)).Name)
		}
	}

	k.credit <- struct{}{}
	if !g.inbox.put(m) {
		<-k.credit
		return false
	}
	return true
}
