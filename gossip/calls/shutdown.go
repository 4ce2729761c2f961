package calls

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// An Endpoint shuts down in two phases. While it drains, it refuses new requests and finishes the others. When it
// stops, it cancels whatever is left and asks its callers to close their connections.
//
// The callee must not simply close a connection. That could discard responses in flight, and the caller could not tell
// whether a request that was on its way has been handled. As with GOAWAY in HTTP/2, the callee therefore names the last
// request that it has received, and the caller closes the connection once it has all responses.

// linger is how long an idle, stopped Endpoint waits for its callers to close their connections. A caller that is dead
// or paused never closes them.
const linger = 500 * time.Millisecond

// drain returns a channel that is closed once the calls in progress, in both directions, have finished.
func (e *Endpoint) drain() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.drained == nil {
		e.drained = make(chan struct{})
		e.checkIdle()
	}
	return e.drained
}

// stop aborts the node's own calls and cancels its handlers.
func (e *Endpoint) stop() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stopped = true
	for _, c := range slices.Clone(e.conns) {
		if c.dialed {
			c.close(gossip.ErrStopped)
		} else {
			c.goAway()
		}
	}
	for j := range e.local {
		j.cancel(gossip.ErrStopped)
		j.call.finish(nil, true, gossip.ErrStopped)
	}
	e.checkIdle()
}

// refusesRequests reports whether e is draining or has stopped.
func (e *Endpoint) refusesRequests() bool { return e.drained != nil || e.stopped }

// checkIdle ends the current phase of the shutdown if no work is left. It must be called whenever work ends.
func (e *Endpoint) checkIdle() {
	if !e.refusesRequests() || e.stats.Running > 0 ||
		slices.ContainsFunc(e.conns, func(c *conn) bool { return !c.dialed && c.writing }) {
		return
	}
	if e.drained != nil && !e.isDrained && e.calling == 0 {
		e.isDrained = true
		close(e.drained)
	}
	if e.stopped && e.stopLinger == nil && len(e.conns) > 0 {
		e.stopLinger = e.node.AfterFunc(linger, func() {
			e.mu.Lock()
			defer e.mu.Unlock()
			for _, c := range slices.Clone(e.conns) {
				c.close(gossip.ErrStopped)
			}
		})
	}
}

// goAway cancels the handlers of the accepted connection c, and tells the caller that no further request will run.
func (c *conn) goAway() {
	for _, j := range c.jobs {
		j.cancel(gossip.ErrStopped)
	}
	c.send(wire.Call{ID: c.lastID, Kind: wire.CallHeartbeat, GoAway: true})
}

// receiveGoAway fails the calls on the dialed connection c that come after the given one, because the member will not
// handle them.
func (c *conn) receiveGoAway(lastID uint64) {
	c.goingAway = true
	for k := range c.calls {
		switch id := k.request.ID; {
		case id == 0:
			k.receive(wire.CallStopping, nil)
			c.forget(k)
		case id > lastID:
			k.receive(wire.CallStopping, nil)
			c.dequeue(&k.request)
		}
	}
	c.closeIfDone()
}

// retire keeps new calls from using the dialed connection c. A relay asks for that before it stops.
func (c *conn) retire() {
	if !c.retired {
		c.retired = true
		delete(c.e.outgoing, c.peer)
	}
}

// closeIfDone closes the dialed connection c if it is retired or its member is stopping, and all responses have arrived.
func (c *conn) closeIfDone() {
	if (c.goingAway || c.retired) && len(c.calls) == 0 {
		c.close(ErrDraining)
	}
}
