package simhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/transport"
)

// Network is the network name in the addresses of hosts.
const Network = "sim"

// Addr returns the address of a host.
func Addr(host int) transport.Addr { return transport.MakeAddr(Network, Name(host)) }

func (w *World) hostAt(a transport.Addr) (int, bool) {
	text := a.String()
	if a.Network() != Network || len(text) < 2 {
		return 0, false
	}
	i, err := strconv.Atoi(text[1:])
	if err != nil || i < 0 || i >= len(w.hosts) || a != Addr(i) {
		return 0, false
	}
	return i, true
}

var (
	errDead   = fmt.Errorf("%w: the process has crashed", transport.ErrClosed)
	errFailed = errors.New("connection refused or timed out")
	errVacant = fmt.Errorf("%w%.0w", errFailed, syscall.ECONNREFUSED) // %.0w wraps without printing
	errFarEnd = fmt.Errorf("%w: the peer closed the link", transport.ErrClosed)
	errBroken = fmt.Errorf("%w: the link was reset", transport.ErrClosed)
)

// endpoint is the transport state of a run. World.mu guards its fields.
type endpoint struct {
	run       *Run
	closed    bool // Transport.Close was called; streams are not affected
	backlog   []*conn
	accept    *call
	conns     map[simnet.ID]*conn
	dials     map[uint64]*call
	dialsMade uint64            // number of dials so far
	listeners map[int]*Listener // stream listeners, by port
	sockets   map[int]*Socket   // UDP sockets, by port
	portsMade int               // number of ephemeral ports tried so far
	links     bool              // Transport.Accept was called
}

// Transport is the transport.Transport of a run.
type Transport struct{ r *Run }

var _ transport.FrameLimiter = Transport{}

// Transport returns the transport of the run.
func (r *Run) Transport() Transport { return Transport{r} }

func (t Transport) Addr() transport.Addr { return Addr(t.r.host.id) }

func (t Transport) MaxFrame() int { return t.r.w.opts.MaxFrame }

func (t Transport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	l, err := t.dial(ctx, to, nil)
	if err != nil {
		return nil, fmt.Errorf("dial %s from %s: %w", to, t.Addr(), err)
	}
	return l, nil
}

// dial dials a link, or a stream if target is not nil.
func (t Transport) dial(ctx context.Context, to transport.Addr, target *Target) (*conn, error) {
	r, w := t.r, t.r.w
	r.previewDial(to)
	var end simnet.ID
	// The dial takes a turn even if ctx is done, because the cancellation may have raced with the call.
	err := r.takeTurn(ctx, simnet.Out, "dial "+to.String(), simhook.Dial(ctx), func(k *call) bool {
		host, ok := w.hostAt(to)
		r.noteDial(to)
		switch {
		case r.endpoint.closed && target == nil:
			k.err = transport.ErrClosed
			return true
		case !ok:
			k.err = fmt.Errorf("%w: no such address", errFailed)
			if target != nil {
				k.err = fmt.Errorf("%w: no such address; dial and advertise the name of a simulated host, such as %q, or its IP address",
					syscall.EHOSTUNREACH, Name(r.host.id)+":80")
			}
			return true
		}
		k.end, k.target = &end, target
		r.endpoint.dialsMade++
		r.endpoint.dials[r.endpoint.dialsMade] = k
		if target != nil && target.Loopback.IsValid() {
			w.net.DialLoopback(r.host.id, r.endpoint.dialsMade)
		} else {
			r.host.used.Network = true
			w.net.Dial(r.host.id, r.endpoint.dialsMade, host)
		}
		return false
	})
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	w.lock()
	defer w.mu.Unlock()
	return r.endpoint.conns[end], nil
}

func (t Transport) Accept() (transport.Link, error) {
	r, w := t.r, t.r.w
	e := &r.endpoint
	err := r.await("accept", 0, func(k *call) bool {
		e.links = true
		if r.hasLentTransport.Load() {
			w.noteNode(r.host.group)
		}
		if len(e.backlog) == 0 && !e.closed {
			if e.accept != nil {
				w.failRace(r, "Accept", "transport")
			}
			e.accept = k
			return false
		}
		return true
	})
	w.lock()
	defer w.mu.Unlock()
	if err != nil || e.closed {
		return nil, fmt.Errorf("accept at %s: %w", t.Addr(), transport.ErrClosed)
	}
	l := e.backlog[0]
	e.backlog = slices.Delete(e.backlog, 0, 1)
	return l, nil
}

func (t Transport) Close() error {
	r, w := t.r, t.r.w
	e := &r.endpoint
	// Ignore the error, which only says that the process has crashed. Close succeeds in that case too.
	_ = r.takeTurn(context.Background(), simnet.Out, "close", 0, func(*call) bool {
		if e.closed {
			return true
		}
		e.closed = true
		for _, c := range e.backlog {
			c.shut()
		}
		e.backlog = nil
		w.net.Links(r.host.id, func(id simnet.ID) {
			if c := e.conns[id]; c.stream == nil {
				c.shut()
			}
		})
		for n, k := range e.dials {
			if k.target == nil {
				r.task(0, simnet.Leave, "dial", n, func() { k.finish(transport.ErrClosed) })
			}
		}
		if k := e.accept; k != nil {
			r.task(0, simnet.Leave, "accept", 0, func() { k.finish(nil) })
		}
		return true
	})
	return nil
}

// failRace fails the simulation because two goroutines are concurrently in a method that the transport contract
// allows only one goroutine to call at a time. The caller must hold w.mu.
func (w *World) failRace(r *Run, call, of string) {
	w.net.Fail(fmt.Errorf("two goroutines on %s called %s concurrently on the same %s, which the transport contract forbids", Name(r.host.id), call, of))
}

// conn is one end of a link. World.mu guards its fields.
type conn struct {
	run     *Run
	id      simnet.ID
	link    int // number of the link, which both ends share
	peer    transport.Addr
	inbox   [][]byte
	recv    *call
	send    *call
	closing *call
	stream  *Stream // nil unless the link carries a byte stream
	closed  bool    // this end has closed the link
	ended   bool    // the network has reported that the link is down
	broken  bool    // the link went down without either end closing it
}

var _ transport.Link = (*conn)(nil)

// newConn creates the run's end of a new link. The caller must hold World.mu.
func (r *Run) newConn(id simnet.ID) *conn {
	way, _ := r.w.net.Direction(r.host.id, id)
	c := &conn{run: r, id: id, link: way.Link, peer: Addr(way.To)}
	r.endpoint.conns[id] = c
	return c
}

func (c *conn) Peer() transport.Peer { return transport.Peer{Addr: c.peer} }

// Number returns the number of the link, which both ends share.
func (c *conn) Number() int { return c.link }

func (c *conn) Send(frame []byte) error {
	r, w := c.run, c.run.w
	if limit := w.opts.MaxFrame; len(frame) > limit {
		w.lock()
		over := c.closed || c.ended || r.dead
		w.mu.Unlock()
		if !over {
			return c.wrap("send to", fmt.Errorf("%w: %d bytes, limit is %d", transport.ErrFrameTooLarge, len(frame), limit))
		}
	}
	err := r.takeTurn(context.Background(), simnet.Out, "send", uint64(c.id), func(k *call) bool {
		switch {
		case c.closed || c.ended:
			k.err = c.endError()
			return true
		case c.send != nil:
			w.failRace(r, "Send", "link with "+c.peer.String())
			return true
		}
		c.send = k
		w.transmit(c, frame)
		return false
	})
	if err != nil {
		return c.wrap("send to", err)
	}
	return nil
}

func (c *conn) Recv() ([]byte, error) {
	r, w := c.run, c.run.w
	err := r.await("recv", uint64(c.id), func(k *call) bool {
		if len(c.inbox) == 0 && !c.closed && !c.ended {
			if c.recv != nil {
				w.failRace(r, "Recv", "link with "+c.peer.String())
			}
			c.recv = k
			return false
		}
		return true
	})
	w.lock()
	defer w.mu.Unlock()
	switch {
	case err != nil:
		return nil, c.wrap("recv from", err)
	case c.closed || len(c.inbox) == 0:
		return nil, c.wrap("recv from", c.endError())
	}
	frame := c.inbox[0]
	c.inbox = slices.Delete(c.inbox, 0, 1)
	return frame, nil
}

func (c *conn) Close() error {
	r, w := c.run, c.run.w
	w.lock()
	if r.dead {
		w.mu.Unlock()
		return nil
	}
	k := c.closing
	if k == nil { // concurrent calls of Close share one task, because the event queue cannot order identical tasks
		k = newCall()
		c.closing = k
		r.register(k)
		r.task(0, simnet.Out, "close link", uint64(c.id), func() {
			c.shut()
			k.finish(nil)
		})
	}
	w.unlock()
	<-k.done
	return nil
}

// shut closes the link unless it is closed already. The caller must hold World.mu.
func (c *conn) shut() {
	if c.closed {
		return
	}
	c.closed = true
	if !c.ended {
		c.run.w.net.Close(c.run.host.id, c.id)
	}
}

// onEnd unblocks pending calls after the link has gone down. The caller must hold World.mu.
func (c *conn) onEnd() {
	c.ended = true
	if c.stream != nil {
		c.stream.changed.Broadcast()
	}
	if c.recv != nil {
		c.recv.finish(nil)
	}
	if k := c.send; k != nil { // use a separate step, so that Recv and Send do not return concurrently
		c.run.task(0, simnet.Leave, "send", uint64(c.id), func() { k.finish(c.endError()) })
	}
}

func (c *conn) endError() error {
	if c.closed {
		return transport.ErrClosed
	}
	if c.broken {
		return errBroken
	}
	return errFarEnd
}

func (c *conn) wrap(what string, err error) error {
	return fmt.Errorf("%s %s at %s: %w", what, c.peer, Addr(c.run.host.id), err)
}
