package gossip

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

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
			panic("gossip: the core sends a second frame before the first has gone")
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

func (l *links) ended(k *link, err error) {
	k.endErr = err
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
		l.fail("stay in the network", fmt.Errorf("%w: %s", ErrBarred, quoted(rec.Value())))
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

// dials opens links to other nodes. It belongs to the loop.
type dials struct {
	*loop
	open int   // Dials that have not returned
	err  error // cause of the DialFailed event of this step
}

type dialing struct {
	id       core.DialID
	addr     transport.Addr
	end      func() // ends the context of the Dial, and its alarm
	reported bool   // the core knows the result
}

// dial starts a Dial on a goroutine. After Timers.Dial, it counts as failed, even if it has not returned.
func (d *dials) dial(to core.Dial) {
	g := d.g
	g.stats.dials.Add(1)
	k := &dialing{id: to.ID, addr: fromWire(to.Addr)}
	d.attempts.begin(k.addr)
	if d.open >= g.cfg.maxOpenLinks() {
		err := fmt.Errorf("%w: %d dials do not come back", ErrLimit, d.open)
		g.inbox.call(func() { d.failed(k, err) })
		return
	}
	d.open++
	ctx, cancel := context.WithCancel(d.ctx)
	late := d.after(g.cfg.Timers.Dial, func() {
		cancel()
		d.failed(k, fmt.Errorf("no answer in %v", g.cfg.Timers.Dial))
	})
	k.end = func() {
		d.open--
		cancel()
		late.stop()
	}
	addr := d.resolvers.named(to.Addr)
	d.spawn("dial "+k.addr.String(), func() {
		var conn transport.Link
		err := tasks.ErrGoexit
		defer func() {
			if err != nil {
				g.inbox.call(func() {
					k.end()
					d.failed(k, err)
				})
			} else if !g.inbox.put(message{kind: inLinked, link: newLink(conn, k.addr, true), body: k}) {
				closeLink(conn)
			}
		}()
		err = tasks.Guard(func() (err error) {
			if conn, err = g.cfg.Transport.Dial(ctx, addr); err == nil && conn == nil {
				err = errors.New("neither a link nor an error")
			}
			return err
		})
	})
}

// linked passes a link to the core that a Dial has opened, or closes the link if the Dial has taken too long.
func (d *dials) linked(k *dialing, link *link) {
	k.end()
	if k.reported {
		d.links.closeNow(link)
		return
	}
	d.resolvers.noteDialerKnows(toWire(k.addr))
	d.links.serve(link)
	d.step(core.Input{Kind: core.InDialed, Dial: k.id, Link: link.id})
}

// failed tells the core that a Dial has failed, unless the core knows that.
func (d *dials) failed(k *dialing, err error) {
	if k.reported {
		return
	}
	k.reported = true
	d.g.stats.dialsFailed.Add(1)
	d.attempts.record(k.addr, err)
	d.err = err
	in := core.Input{Kind: core.InDialFailed, Dial: k.id}
	switch {
	case outOfFiles(err):
		in.Reason = wire.Busy
	case errors.Is(err, transport.ErrUnauthorized):
		in.Reason = wire.Unauthorized
	}
	d.step(in)
	d.err = nil
}

// outOfFiles reports whether err says that this process, or the system, has no file descriptors left.
func outOfFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}
