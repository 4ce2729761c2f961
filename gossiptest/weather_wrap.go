package gossiptest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/transport"
)

// Wrap returns a transport that behaves like tr, but is subject to the faults of w. Closing the result closes tr.
// The caller must no longer use or close tr directly.
//
//	w := gossiptest.NewWeather(nil)
//	a, b := gossiptest.Wrap(listen(t), w), gossiptest.Wrap(listen(t), w)
//	heal := w.Begin(fault.Fault{Kind: fault.Partition, Nodes: []int{0}})
//	...
//	heal()
//
// Unless a fault deliberately violates the contract of package transport, the result satisfies that contract if tr
// does, with two exceptions. If tr rejects a delayed frame as too large, the link closes. Closing a link drops the
// frames that w is still delaying.
func Wrap(tr transport.Transport, w *Weather) transport.Transport {
	w.lock()
	defer w.unlock()
	addr := tr.Addr()
	node, ok := w.nodes[addr]
	if !ok {
		node = len(w.nodes)
		w.nodes[addr] = node
		w.net.Grow(1)
		w.net.Boot(node)
		w.applyFaults()
	}
	return &wrappedTransport{Transport: tr, w: w, node: node, closing: make(chan struct{})}
}

// A wrappedTransport is what Wrap returns. Weather.mu guards its fields.
type wrappedTransport struct {
	transport.Transport
	w       *Weather
	node    int
	closed  bool
	closing chan struct{}
	links   []*wrappedLink // links that this transport has dialed and not yet closed
}

// wrappedDial is a dial in progress in the simulated network. The dial on the real transport starts only after the
// simulated dial has succeeded.
type wrappedDial struct {
	from      *wrappedTransport
	to        int
	done      chan struct{}
	link      *wrappedLink // set before the channel done is closed; nil if the dial timed out
	abandoned bool         // Dial has already returned an error
}

var errDialTimeout = errors.New("connection timed out")

func (t *wrappedTransport) Unwrap() transport.Transport { return t.Transport }

func (t *wrappedTransport) MaxFrame() int { return transport.MaxFrame(t.Transport) }

func (t *wrappedTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	w := t.w
	w.lock()
	node, ok := w.nodes[to]
	if !ok || t.closed {
		w.unlock()
		return t.Transport.Dial(ctx, to)
	}
	d := &wrappedDial{from: t, to: node, done: make(chan struct{})}
	w.dialed++
	w.dials[w.dialed] = d
	w.net.Dial(t.node, w.dialed, node)
	w.unlock()
	var err error
	select {
	case <-d.done:
		if d.link == nil {
			err = errDialTimeout
		}
	case <-ctx.Done():
		err = ctx.Err()
	case <-t.closing:
		err = transport.ErrClosed
	}
	if err != nil {
		w.lock()
		d.abandoned = true
		if d.link != nil {
			d.link.close()
		}
		w.unlock()
		return nil, fmt.Errorf("dial %s from %s: %w", to, t.Addr(), err)
	}
	inner, err := t.Transport.Dial(ctx, to)
	w.lock()
	defer w.unlock()
	if err == nil && t.closed {
		err = fmt.Errorf("dial %s from %s: %w", to, t.Addr(), transport.ErrClosed)
		w.afterUnlock = append(w.afterUnlock, func() { _ = inner.Close() })
	}
	if err != nil {
		d.link.close()
		return nil, err
	}
	d.link.setInner(inner)
	return d.link, nil
}

func (t *wrappedTransport) Close() error {
	w := t.w
	w.lock()
	if !t.closed {
		t.closed = true
		close(t.closing)
		for _, l := range slices.Clone(t.links) {
			l.close()
		}
	}
	w.unlock()
	return t.Transport.Close()
}

// linkEnd identifies one end of a link in the simulated network.
type linkEnd struct {
	host int
	id   simnet.ID
}

// weatherDriver handles the events of a Weather's simulated network. Its methods are called with Weather.mu held.
type weatherDriver Weather

func (d *weatherDriver) Start(int)    {}
func (d *weatherDriver) Deadline(int) {}

// Each host has its own ID for a link. linkNumber converts that ID to the link's number, which is the same on both
// hosts.
func (d *weatherDriver) linkNumber(host int, id simnet.ID) int {
	way, _ := d.net.Direction(host, id)
	return way.Link
}

func (d *weatherDriver) Dialed(host int, dial uint64, id simnet.ID) {
	k := d.dials[dial]
	delete(d.dials, dial)
	l := newWrappedLink(k, id)
	l.number = d.linkNumber(host, id)
	d.ends[linkEnd{host, id}], d.links[l.number] = l, l
	k.link = l
	if k.abandoned {
		l.close()
		return
	}
	close(k.done)
}

func (d *weatherDriver) DialFailed(host int, dial uint64) {
	close(d.dials[dial].done)
	delete(d.dials, dial)
}

func (d *weatherDriver) Accepted(host int, id simnet.ID) {
	l := d.links[d.linkNumber(host, id)]
	d.ends[linkEnd{host, id}] = l
	l.in.id, l.open = id, true
	l.changed.Broadcast()
}

func (d *weatherDriver) Frame(host int, id simnet.ID, frame []byte) {
	if l := d.ends[linkEnd{host, id}]; l.isNear(host, id) {
		l.frameDone(&l.in)
		l.arrivedNear(frame)
	} else {
		l.arrivedFar(frame)
	}
}

func (d *weatherDriver) Sent(host int, id simnet.ID) {
	l := d.ends[linkEnd{host, id}]
	l.path(host, id).busy = false
	l.changed.Broadcast()
}

func (d *weatherDriver) Down(host int, id simnet.ID, _ bool) {
	l := d.ends[linkEnd{host, id}]
	delete(d.ends, linkEnd{host, id})
	if l.isNear(host, id) {
		l.onNearDown()
	} else {
		l.onFarDown()
	}
}

func (d *weatherDriver) FrameSent(simnet.Direction, []byte) {}

func (d *weatherDriver) FrameLost(way simnet.Direction, _ []byte, _ simnet.DropReason) {
	if l := d.links[way.Link]; l != nil {
		l.onLost(way.From)
	}
}

func (d *weatherDriver) LinkDown(simnet.Direction) {}
