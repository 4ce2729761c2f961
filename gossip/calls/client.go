package calls

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A call is the caller's state of one request.
type call struct {
	deadline time.Time     // zero if the call has no deadline
	done     chan struct{} // closed by finish
	abandon  func()        // withdraws the request, or cancels its handler
	limit    int           // maximum size of the request and of the response, in bytes

	memberDecides bool // the local node knows no size limit for the method

	expectsReady bool // the call waits for a dial, and fails if the member turns out to be warming up

	record *simhook.Record // the start of the call; nil outside a simulation

	// Only for a call to another member. The payload of the request is the caller's slice, so the request must be
	// dequeued when the call finishes.
	conn    *conn
	lane    *lane
	request message

	// The field sent is set before the last frame of the request is passed to the link. While it is false, no handler
	// can run.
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

// receive finishes k with the member's response. It takes ownership of the payload.
func (k *call) receive(kind wire.CallKind, payload []byte) {
	if k.finished {
		return
	}
	k.responded = true
	switch kind {
	case wire.CallOK:
		k.finish(payload, true, nil)
	case wire.CallFailed:
		k.finish(nil, true, &HandlerError{Text: errorText(string(payload))})
	case wire.CallPanicked:
		k.finish(nil, true, ErrPanic)
	case wire.CallTooLarge:
		k.finish(nil, true, remoteError(gossip.ErrTooLarge, string(payload)))
	case wire.CallRequestTooLarge:
		k.finish(nil, false, remoteError(gossip.ErrTooLarge, string(payload)))
	case wire.CallNoHandler:
		k.finish(nil, false, ErrNoHandler)
	case wire.CallBusy:
		k.finish(nil, false, fmt.Errorf("%w: the handler has reached Options.MaxConcurrent", ErrBusy))
	case wire.CallBadRequest:
		k.finish(nil, false, remoteError(ErrBadRequest, string(payload)))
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
// The size limit is the [Options.MaxSize] of the [Method] that makes the call. If the program calls Endpoint.Call
// without a Method, the limit is the MaxSize of the local node's handler for the method, if there is one. The limit
// of the member's handler applies in any case.
//
// Call returns when ctx is done, and the handler's context is then canceled. Every error is an [*Error].
func (e *Endpoint) Call(ctx context.Context, to gossip.NodeID, method string, request []byte) ([]byte, error) {
	k := &call{deadline: e.handlerDeadline(ctx), done: make(chan struct{})}
	e.gate(method, uint64(to), request)
	e.recordCall(k, to, method, request)
	serial, began := e.serial.Add(1), e.now()
	var err error
	t := takeTurn(ctx, to)
	if t != nil && contexts.Err(ctx) == nil {
		err = e.awaitTurn(ctx, t, serial)
	}
	if err == nil {
		err = e.start(ctx, k, to, method, request)
	}
	if err != nil {
		k.finish(nil, false, err)
	} else if t != nil && !t.strict && k.conn != nil {
		e.watchTurn(ctx, t, k, serial)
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
	if k.memberDecides && len(request) > MaxPayload && foundNoHandler(k.err) {
		k.err = fmt.Errorf("%w, and no handler has raised it: %w", checkSize(request, MaxPayload), k.err)
	}
	e.countCall(ctx, k, to, method, began)
	e.recordReturn(k)
	e.mu.Unlock()
	if k.err != nil {
		return nil, &Error{Method: method, NodeID: to, Name: e.g.NodeName(to), MayHaveRun: k.mayHaveRun, Err: k.err}
	}
	return k.response, nil
}

// minMockTimeout is the least real time that a handler gets from a deadline on a mock clock.
const minMockTimeout = time.Second

// handlerDeadline returns the deadline for the handler of a call under ctx, or the zero Time for none.
//
// A request carries the real time that is left, and cannot name another clock. A mock's deadline that has passed in real time,
// or is about to, is therefore left out: the handler might never start, and the call would wait for the mock. The caller cancels
// the handler when ctx is done.
func (e *Endpoint) handlerDeadline(ctx context.Context) time.Time {
	at, _ := ctx.Deadline()
	deadline := e.node.Deadline(ctx)
	isReal := deadline.IsSet && !deadline.OnNodeClock
	if !isReal && time.Until(at) <= minMockTimeout {
		return time.Time{}
	}
	return at
}

// foundNoHandler reports whether the cause of a failed call says that there is no handler, as opposed to one that is
// busy or out of reach.
func foundNoHandler(cause error) bool {
	return cause == ErrNoHandler || cause == ErrUnsupported || cause == ErrUnknownMember || cause == gossip.ErrNoNodeID
}

// start queues the request of k. If it returns an error, nothing else refers to k.
func (e *Endpoint) start(ctx context.Context, k *call, to gossip.NodeID, method string, request []byte) error {
	limit, _ := ctx.Value(sizeKey{}).(int)
	var ctxErr error
	if contexts.Err(ctx) != nil {
		ctxErr = contextError(ctx)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if h := e.handlers[method]; limit == 0 && h != nil {
		limit = h.maxSize
	}
	k.limit, k.memberDecides = cmp.Or(limit, maxSize), limit == 0
	if err := errors.Join(checkName(method), checkSize(request, k.limit)); err != nil {
		return err
	}
	if ctxErr != nil {
		return ctxErr
	}
	c, err := e.route(to)
	switch {
	case err != nil:
		return err
	case c == nil:
		e.calling++
		e.startLocal(k, Caller{NodeID: to, Name: e.g.NodeName(to)}, method, request)
		return nil
	case !c.hasRoom(method):
		return fmt.Errorf("%w: %d calls to this member are in progress (MaxPending)", ErrBusy, len(c.calls))
	}
	e.calling++
	k.conn, k.lane = c, c.join(method)
	k.expectsReady = !c.isOpened && e.takesForReady(to) && !isCallBack(ctx, to)
	k.request = message{Kind: wire.CallRequest, Method: method, Payload: request, call: k}
	if k.lane.calls == 1 {
		k.lane.pace.estimate = limit
	}
	k.abandon = func() { c.abandon(k) }
	c.calls[k], c.idle = struct{}{}, 0
	c.enqueue(k.lane, &k.request)
	return nil
}

// route returns the connection for a new call to a member, or nil if the member is the local node.
func (e *Endpoint) route(to gossip.NodeID) (*conn, error) {
	switch self := e.g.GetNodeID(); {
	case e.isStopped(), e.refusesRequests() && e.stats.Running == 0: // a draining node lets its handlers make calls
		return nil, gossip.ErrStopped
	case self == 0:
		return nil, gossip.ErrNoNodeID
	case self == to:
		return nil, nil
	}
	c, err := e.connect(to)
	if err == nil && c.goingAway {
		return nil, ErrDraining
	}
	return c, err
}

// maxStarted is the maximum number of requests without a response on one connection.
const maxStarted = 2 * MaxPending

// hasRoom reports whether c takes another call of a method. Beyond MaxPending, a method may have a third as many calls
// as there are places left, so that even several methods that hang leave room for the others.
func (c *conn) hasRoom(method string) bool {
	own := 0
	if l := c.lanes[method]; l != nil {
		own = l.calls
	}
	return len(c.calls) < MaxPending || 3*own < maxStarted-len(c.calls) && len(c.started) < maxStarted
}

// mayStart reports whether the first frame of the request of k may be sent. If not, the writer is woken when that may
// have changed.
func (c *conn) mayStart(k *call) bool {
	if !k.lane.pace.allows() {
		c.timePace(k.lane)
		return false
	}
	return len(c.started) < maxStarted
}

// startRequest completes the request of k, whose first frame is about to be sent. Requests overtake each other in the
// queues, so a request cannot get its ID any earlier.
func (c *conn) startRequest(k *call) {
	m := &k.request
	c.lastID++
	m.ID, c.started[c.lastID] = c.lastID, k
	k.lane.pace.started++
	c.e.recordSent(k)
	if k.limit != MaxPayload {
		m.Limit = uint64(k.limit)
	}
	// The deadline travels as a duration, because the clocks of two nodes differ. Contexts measure it with package
	// time, whatever the node's Clock is.
	if !k.deadline.IsZero() {
		m.Timeout = uint64(max(0, time.Until(k.deadline).Microseconds())) + 1
	}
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
func (e *Endpoint) startLocal(k *call, from Caller, method string, request []byte) {
	j := newJob(method, k.limit, k.deadline)
	j.call = k
	j.respond = func(kind wire.CallKind, payload []byte) {
		delete(e.local, j)
		k.receive(kind, bytes.Clone(payload))
	}
	k.sent, e.local[j] = true, struct{}{}
	k.abandon = func() {
		delete(e.local, j)
		e.abort(j, context.Canceled)
	}
	if e.admit(j, uint64(len(request)), true) {
		e.dispatch(j, from, bytes.Clone(request))
	}
}

// abandon ends the finished call k, which has no response yet. A request that was started stays in c.calls until its
// response arrives. That bounds the member's queue of responses, and lets tick notice a dead connection even if every
// caller gives up early.
func (c *conn) abandon(k *call) {
	id := k.request.ID
	if id == 0 {
		c.forget(k)
		return
	}
	c.dequeue(&k.request)
	if k.lane.arriving.id == id {
		k.lane.arriving.discard()
	}
	c.send(wire.Call{ID: id, Kind: wire.CallCancel})
}

// forget removes k from c.
func (c *conn) forget(k *call) {
	c.dequeue(&k.request)
	if k.request.ID != 0 {
		delete(c.started, k.request.ID)
		k.lane.pace.started--
	}
	delete(c.calls, k)
	c.leave(k.lane, k.request.ID)
	c.wakeWriter() // another request may start now
	c.closeIfDone()
}

// receiveResponse handles a frame, other than a heartbeat, on a connection that this node dialed.
func (c *conn) receiveResponse(m wire.Call) error {
	k, isPart := c.started[m.ID], m.Size > 0 || m.Offset > 0
	// Only a rejection or a cancellation can come before the last part of the request.
	if k == nil || m.Kind < wire.CallOK || !k.sent && m.Kind < wire.CallCanceled || isPart && m.Kind != wire.CallOK {
		return fmt.Errorf("%w: frame of kind %d for call %d was not expected", gossip.ErrMisbehaved, m.Kind, m.ID)
	}
	if m.Kind == wire.CallOK && m.Offset == 0 {
		size := max(m.Size, uint64(len(m.Payload)))
		k.lane.pace.observe(size)
		if size > uint64(k.limit) {
			k.receive(wire.CallTooLarge, tooLarge("response", k.limit))
		}
		if isPart {
			if err := k.lane.arriving.begin(m); err != nil {
				return err
			}
			if k.finished {
				k.lane.arriving.discard()
			}
		}
	}
	if !isPart {
		k.receive(m.Kind, bytes.Clone(m.Payload))
	} else if payload, done, err := k.lane.arriving.add(m); done {
		k.receive(m.Kind, payload)
	} else {
		return err
	}
	c.forget(k)
	return nil
}

// connect returns the connection to a member, and starts to dial it if necessary. It does not block.
func (e *Endpoint) connect(to gossip.NodeID) (*conn, error) {
	e.retireAfterPause() // the caller may resume before the ticker
	incarnation := e.node.Incarnation(uint64(to))
	if c := e.outgoing[to]; c != nil && incarnation != 0 {
		err := c.checkAgainst(incarnation)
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
	case len(e.outgoing) >= hook.MaxConns && !e.closeIdlest():
		return nil, fmt.Errorf("%w: calls to %d members are in progress, which is the limit of call connections", ErrBusy, len(e.outgoing))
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
	began := c.e.now()
	link, err := c.e.node.Conns.Dial(ctx, uint64(c.peer))
	c.dialEnded(link, err)
	if err != nil {
		return err
	}
	defer link.Link.Close()
	c.opened(began)
	return c.run()
}

// opened handles the calls that have waited for a dial that began at the given time.
func (c *conn) opened(began time.Duration) {
	c.e.mu.Lock()
	defer c.e.mu.Unlock()
	c.isOpened = true
	c.dialTime = c.e.now() - began
	c.finishProbes()
	c.refuseIfWarming()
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
		c.close(fmt.Errorf("%w: %v (%d)", ErrBusy, err, hook.MaxConns))
	}
}

func unreachable(cause error) error { return fmt.Errorf("%w: %w", ErrUnreachable, cause) }
