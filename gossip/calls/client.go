package calls

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A call is the caller's state of one request.
type call struct {
	deadline time.Time     // zero if the call has no deadline
	done     chan struct{} // closed by finish
	abandon  func()        // withdraws the request, or cancels its handler

	// The field sent is set before the request is passed to the link. While it is false, no handler can run.
	sent      bool
	responded bool

	finished   bool
	response   []byte
	mayHaveRun bool
	err        error
}

// finish records the outcome of k and wakes its caller. Only the first outcome counts.
func (k *call) finish(response []byte, mayHaveRun bool, err error) {
	if !k.finished {
		k.finished, k.response, k.mayHaveRun, k.err = true, response, mayHaveRun, err
		close(k.done)
	}
}

// receive finishes k with the member's response. It copies the payload.
func (k *call) receive(kind wire.CallKind, payload []byte) {
	if k.finished {
		return
	}
	k.responded = true
	switch kind {
	case wire.CallOK:
		k.finish(bytes.Clone(payload), true, nil)
	case wire.CallFailed:
		k.finish(nil, true, &HandlerError{Text: errorText(string(payload))})
	case wire.CallPanicked:
		k.finish(nil, true, ErrPanic)
	case wire.CallTooLarge:
		k.finish(nil, true, fmt.Errorf("%w: the response exceeds %d bytes", gossip.ErrTooLarge, MaxPayload))
	case wire.CallNoHandler:
		k.finish(nil, false, ErrNoHandler)
	case wire.CallBusy:
		k.finish(nil, false, fmt.Errorf("%w: the handler has reached Options.MaxConcurrent", ErrBusy))
	case wire.CallBadRequest:
		k.finish(nil, false, fmt.Errorf("%w: %s", ErrBadRequest, errorText(string(payload))))
	case wire.CallStopping:
		k.finish(nil, false, ErrDraining)
	default:
		k.finish(nil, true, &HandlerError{Text: fmt.Sprint("response of unknown kind ", kind)})
	}
}

// Call sends a request to the handler of a method on the member with the given ID, and returns the response. It does
// not retain request, and the caller owns the response. A call to the node's own ID runs the handler in the same way,
// without the network.
//
// Call returns when ctx is done, and the handler's context is then canceled. Every error is an [*Error].
func (e *Endpoint) Call(ctx context.Context, to gossip.NodeID, method string, request []byte) ([]byte, error) {
	k := &call{done: make(chan struct{})}
	k.deadline, _ = ctx.Deadline()
	e.gate(method, uint64(to), request)
	serial, began := e.serial.Add(1), e.now()
	err := e.start(ctx, k, to, method, request)
	if err != nil {
		k.finish(nil, false, err)
	}
	select {
	case <-k.done:
	case <-ctx.Done():
	}
	e.gate("returns", serial, nil)

	e.mu.Lock()
	if !k.finished {
		k.finish(nil, k.sent, contextError(ctx))
		k.abandon()
	}
	if err == nil {
		e.calling--
		e.checkIdle()
	}
	e.countCall(ctx, k, to, method, began)
	e.mu.Unlock()
	if k.err != nil {
		return nil, &Error{Method: method, NodeID: to, Name: e.g.NodeName(to), MayHaveRun: k.mayHaveRun, Err: k.err}
	}
	return k.response, nil
}

// start queues the request of k. If it returns an error, nothing else refers to k.
func (e *Endpoint) start(ctx context.Context, k *call, to gossip.NodeID, method string, request []byte) error {
	if err := errors.Join(checkName(method), checkSize(request)); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return contextError(ctx)
	}
	m := wire.Call{Kind: wire.CallRequest, Method: method, Payload: bytes.Clone(request)}
	e.mu.Lock()
	defer e.mu.Unlock()
	switch self := e.g.GetNodeID(); {
	case e.isStopped(), e.refusesRequests() && e.stats.Running == 0: // a draining node lets its handlers make calls
		return gossip.ErrStopped
	case self == 0:
		return gossip.ErrNoNodeID
	case self == to:
		e.calling++
		e.startLocal(k, m, Caller{NodeID: self, Name: e.g.NodeName(self)})
		return nil
	}
	c, err := e.connect(to)
	if err != nil {
		return err
	}
	if c.goingAway {
		return ErrDraining
	}
	if len(c.calls) >= MaxPending {
		return fmt.Errorf("%w: %d calls to this member are in progress", ErrBusy, len(c.calls))
	}
	e.calling++
	c.lastID++
	id := c.lastID
	m.ID, c.calls[id], c.idle = id, k, 0
	k.abandon = func() { c.abandon(id) }
	c.send(m)
	return nil
}

// isStopped also covers an Endpoint that was created after its node had stopped.
func (e *Endpoint) isStopped() bool {
	select {
	case <-e.g.Done():
		return true
	default:
		return e.stopped
	}
}

// startLocal starts a call of this node to itself.
func (e *Endpoint) startLocal(k *call, m wire.Call, from Caller) {
	j := &job{call: k}
	j.respond = func(kind wire.CallKind, payload []byte) {
		delete(e.local, j)
		k.receive(kind, payload)
	}
	k.sent, e.local[j] = true, struct{}{}
	k.abandon = func() {
		delete(e.local, j)
		j.cancel(context.Canceled)
	}
	e.dispatch(j, from, m, k.deadline)
}

// abandon ends the call with the given ID, whose caller has stopped waiting. A request that was sent stays in c.calls
// until its response arrives. That bounds the member's queue of responses, and lets tick notice a dead connection even
// if every caller gives up early.
func (c *conn) abandon(id uint64) {
	if c.calls[id].sent {
		c.send(wire.Call{ID: id, Kind: wire.CallCancel})
		return
	}
	delete(c.calls, id)
	c.queue = slices.DeleteFunc(c.queue, func(m wire.Call) bool { return m.ID == id })
}

// receiveResponse handles a frame, other than a heartbeat, on a connection that this node dialed.
func (c *conn) receiveResponse(m wire.Call) error {
	k := c.calls[m.ID]
	if k == nil || !k.sent || m.Kind < wire.CallOK {
		return fmt.Errorf("%w: frame of kind %d for call %d was not expected", gossip.ErrMisbehaved, m.Kind, m.ID)
	}
	delete(c.calls, m.ID)
	k.receive(m.Kind, m.Payload)
	c.closeIfDone()
	return nil
}

// connect returns the connection to a member, and starts to dial it if necessary. It does not block.
func (e *Endpoint) connect(to gossip.NodeID) (*conn, error) {
	incarnation := e.node.Incarnation(uint64(to))
	if c := e.outgoing[to]; c != nil && incarnation != 0 {
		err := c.check()
		if err == nil {
			return c, nil
		}
		c.close(err)
	}
	desc, err := e.g.GetNodeDescriptor(to)
	switch {
	case err != nil:
		return nil, ErrUnknownMember
	case incarnation == 0:
		return nil, ErrMemberFailed
	case !wire.Caps(desc.GetCapabilities()).Has(wire.CapCalls):
		return nil, ErrUnsupported
	case desc.GetDialOnly() && !wire.Caps(desc.GetCapabilities()).Has(wire.CapRoutes):
		return nil, ErrDialOnly
	case len(e.outgoing) >= hook.MaxConns && !e.closeIdlest():
		return nil, fmt.Errorf("%w: calls to %d members are in progress", ErrBusy, len(e.outgoing))
	}
	ctx, cancel := context.WithCancel(context.Background())
	c := e.newConn(to)
	c.dialed, c.incarnation, c.stopDial = true, incarnation, cancel
	if !e.node.Go("make calls", func() { c.closeAfter(func() error { return c.dial(ctx) }) }) {
		cancel()
		return nil, gossip.ErrStopped
	}
	e.stats.Dials++
	e.outgoing[to] = c
	e.add(c)
	return c, nil
}

// closeIdlest closes the outgoing connection that has been idle the longest. It returns false if none is idle.
func (e *Endpoint) closeIdlest() bool {
	var idlest *conn
	for _, c := range e.conns {
		if c.dialed && !c.retired && len(c.calls) == 0 && (idlest == nil || c.idle > idlest.idle) {
			idlest = c
		}
	}
	if idlest != nil {
		idlest.close(errIdle)
	}
	return idlest != nil
}

// dial opens c and then runs it. The dial belongs to no single call, so it continues if the first caller gives up.
func (c *conn) dial(ctx context.Context) error {
	link, err := c.e.node.Conns.Dial(ctx, uint64(c.peer))
	c.dialEnded(link, err)
	if err != nil {
		return err
	}
	defer closeLink(link.Link)
	return c.run()
}

// dialEnded records the outcome of the dial. It closes c for the refusals that have errors of their own.
func (c *conn) dialEnded(link *hook.Conn, err error) {
	c.e.mu.Lock()
	defer c.e.mu.Unlock()
	if err == nil {
		c.link, c.incarnation = link, max(c.incarnation, link.Incarnation)
		return
	}
	c.e.stats.DialsFailed++
	switch {
	case errors.Is(err, hook.ErrUnsupported):
		c.close(ErrUnsupported)
	case errors.Is(err, hook.ErrNoService):
		c.close(ErrNoHandler)
	case errors.Is(err, hook.ErrStopping):
		c.close(ErrDraining)
	case errors.Is(err, hook.ErrFull):
		c.close(fmt.Errorf("%w: %v", ErrBusy, err))
	}
}

func unreachable(cause error) error { return fmt.Errorf("%w: %w", ErrUnreachable, cause) }
