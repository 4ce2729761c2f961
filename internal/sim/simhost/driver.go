package simhost

import (
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// driver implements simnet.Driver. It unblocks the calls that wait for network events. Its methods are called with
// World.mu held.
type driver World

func (d *driver) run(host int) *Run { return d.hosts[host].run }

func (d *driver) conn(host int, id simnet.ID) *conn { return d.hosts[host].run.endpoint.conns[id] }

func (d *driver) Start(host int)    {}
func (d *driver) Deadline(host int) {}

func (d *driver) Dialed(host int, dial uint64, id simnet.ID) {
	r := d.run(host)
	k := r.endpoint.dials[dial]
	delete(r.endpoint.dials, dial)
	c := r.newConn(id)
	if k.over || r.endpoint.closed && k.target == nil { // the dial was canceled, or the transport was closed
		c.shut()
		return
	}
	if k.target != nil {
		d.net.Stream(host, id)
		if k.target.Strict {
			d.net.Retransmit(host, id)
		}
		d.dialers[c.link] = c.startStream(0, *k.target)
	}
	*k.end = id
	k.finish(nil)
}

func (d *driver) DialFailed(host int, dial uint64) {
	r := d.run(host)
	k := r.endpoint.dials[dial]
	delete(r.endpoint.dials, dial)
	switch {
	case k.target == nil && d.net.Refused():
		k.finish(errVacant)
	case k.target == nil:
		k.finish(errFailed)
	case d.net.Refused():
		k.finish(syscall.ECONNREFUSED)
	default:
		k.finish(syscall.ETIMEDOUT)
	}
}

func (d *driver) Accepted(host int, id simnet.ID) {
	r := d.run(host)
	c := r.newConn(id)
	e := &r.endpoint
	dialer := d.dialers[c.link]
	delete(d.dialers, c.link)
	switch {
	case dialer != nil:
		if l := e.listenerFor(&dialer.target); l != nil {
			s := c.startStream(1, dialer.target)
			s.far, dialer.far = dialer, s
			l.add(c)
		} else {
			c.turnAway(dialer)
		}
	case e.closed || len(e.listeners) > 0 && !e.links: // nothing accepts this link
		c.shut()
	default:
		e.backlog = append(e.backlog, c)
		if k := e.accept; k != nil {
			e.accept = nil
			k.finish(nil)
		}
	}
}

func (d *driver) Frame(host int, id simnet.ID, frame []byte) {
	c := d.conn(host, id)
	if d.opts.OnFrame != nil {
		way, _ := d.net.Direction(host, id)
		way.From, way.To = way.To, way.From
		(*watcher)(d).report(way, frame, "recv")
	}
	if c.stream != nil {
		c.stream.onChunk(frame)
		return
	}
	c.inbox = append(c.inbox, frame)
	if k := c.recv; k != nil {
		c.recv = nil
		k.finish(nil)
	}
}

func (d *driver) Sent(host int, id simnet.ID) {
	c := d.conn(host, id)
	if c.stream != nil {
		c.stream.onSent()
	}
	if k := c.send; k != nil {
		c.send = nil
		k.finish(nil)
	}
}

func (d *driver) Down(host int, id simnet.ID, broken bool) {
	c := d.conn(host, id)
	delete(d.run(host).endpoint.conns, id)
	c.broken = broken
	c.onEnd()
}

// transmit sends a frame on a link, after letting Options.Rule drop or delay it unless the link is on loopback.
// The caller must hold w.mu.
func (w *World) transmit(c *conn, frame []byte) {
	host, drop, late := c.run.host.id, false, time.Duration(0)
	if isLoopback := c.stream != nil && c.stream.target.Loopback.IsValid(); w.opts.Rule != nil && !isLoopback {
		way, _ := w.net.Direction(host, c.id)
		drop, late = w.opts.Rule(host, way.To, frame)
	}
	if w.log.origins != nil {
		w.log.noteSent(simnet.MixBytes(0, frame))
	}
	w.net.SendLate(host, c.id, frame, late, drop)
}

// watcher reports frames to Options.OnFrame. Its methods are called with World.mu held.
type watcher World

func (w *watcher) report(way simnet.Direction, frame []byte, fate string) {
	w.opts.OnFrame(FrameEvent{At: w.net.Now(), From: way.From, To: way.To,
		Link: way.Link, Frame: frame, Stream: way.Stream, Fate: fate})
}

func (w *watcher) FrameSent(way simnet.Direction, frame []byte) { w.report(way, frame, "sent") }
func (w *watcher) FrameLost(way simnet.Direction, frame []byte, why simnet.DropReason) {
	w.report(way, frame, why.String())
}
func (w *watcher) LinkDown(simnet.Direction) {}
