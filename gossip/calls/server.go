package calls

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A Handler responds to a request. Each request runs on its own goroutine, so a Handler must be safe for concurrent
// use. It may make calls itself. It owns request, and must not modify the response after returning it.
//
// The context has the time that the caller had left, counted from when the request is received, but not the caller's
// values. It is canceled when the caller gives up, the connection is lost or the node stops. A handler is not started
// if its context is already done, but a delayed request can still start it after its call has failed.
//
// [gossip.Gossip.Shutdown] lets running handlers finish. A node that stops in any other way cancels their contexts,
// waits for them and delivers their responses. [gossip.Gossip.Run] returns an error that names those still running
// after [gossip.Timers.Shutdown].
//
// The caller receives an error as a [*HandlerError], and a panic as [ErrPanic].
type Handler func(ctx context.Context, from Caller, request []byte) (response []byte, err error)

// A Caller identifies the node that made a call.
type Caller struct {
	// NodeID is the ID that the caller presented. It is authenticated only if [gossip.Admission.NodeID] is set.
	NodeID gossip.NodeID

	// Name is the caller's [gossip.Config.Name], or "". The caller chooses it, so it is only for display.
	Name string

	// Identities lists the names under which the Transport authenticated the caller, such as those in its certificate.
	// It is empty if the Transport does not authenticate peers, and for a call of a node to itself. On a dial-only
	// node, the names may be those under which one of its hubs has authenticated the caller.
	Identities []string
}

// Options configures the handler of a method. A nil *Options is equivalent to the zero value.
type Options struct {
	// MaxConcurrent is the maximum number of requests that the handler runs concurrently on one node. Further calls
	// fail with [ErrBusy]. Zero means 128, and a negative value is an error. The limit keeps a handler that hangs from
	// affecting other methods, provided that it is less than [MaxPending].
	MaxConcurrent int
}

const defaultMaxConcurrent = 128

// A handler is a registered Handler.
type handler struct {
	f              Handler
	goroutine      string // names the handler in the error of a shutdown that times out
	limit, running int
}

// Handle registers h as the handler of a method, until the node stops or [Endpoint.Unhandle] is called. Earlier calls
// fail with [ErrNoHandler]; to avoid that, register handlers before starting the node.
//
// The error wraps [gossip.ErrConfig] if the method already has a handler, if its name is not 1 to [MaxName] bytes of
// valid UTF-8, if h is nil, or if opts is invalid.
func (e *Endpoint) Handle(method string, h Handler, opts *Options) error {
	limit := cmp.Or(cmp.Or(opts, &Options{}).MaxConcurrent, defaultMaxConcurrent)
	e.mu.Lock()
	defer e.mu.Unlock()
	err := checkName(method)
	switch {
	case err != nil:
	case h == nil:
		err = fmt.Errorf("%w: nil handler", gossip.ErrConfig)
	case limit < 0:
		err = fmt.Errorf("%w: negative MaxConcurrent %d", gossip.ErrConfig, limit)
	case e.handlers[method] != nil:
		err = fmt.Errorf("%w: the method already has a handler", gossip.ErrConfig)
	default:
		e.handlers[method] = &handler{f: h, goroutine: fmt.Sprintf("call handler %q", method), limit: limit}
		e.methods.reserve(method, e.handlers)
		return nil
	}
	return fmt.Errorf("handle %.*q: %w", MaxName, method, err)
}

// Unhandle removes the handler of a method, if it has one. Requests that the handler has already accepted continue.
func (e *Endpoint) Unhandle(method string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	shrink.Delete(&e.handlers, &e.handlersPeak, method)
}

// A job is the callee's state of one request. Its functions are called with Endpoint.mu held.
type job struct {
	respond func(kind wire.CallKind, payload []byte) // delivers the response, unless the request was canceled
	cancel  context.CancelCauseFunc                  // cancels the handler's context; set by dispatch
	call    *call                                    // the caller's state if the node is calling itself, or nil
}

// receiveRequest handles a frame, other than a heartbeat, on a connection that this node accepted.
func (c *conn) receiveRequest(m wire.Call) error {
	switch {
	case m.Kind == wire.CallCancel:
		// Respond now, because the handler may ignore its context, and the request occupies one of the caller's slots.
		if j := c.jobs[m.ID]; j != nil {
			j.cancel(context.Canceled)
			j.respond(wire.CallCanceled, nil)
		}
		return nil
	case m.Kind != wire.CallRequest:
		return nil // a later release may add kinds
	case m.ID <= c.lastID:
		return fmt.Errorf("%w: request %d follows request %d", gossip.ErrMisbehaved, m.ID, c.lastID)
	case len(c.jobs)+len(c.queue) > MaxPending: // the queue may also hold one heartbeat
		return fmt.Errorf("%w: more than %d requests are in progress", gossip.ErrMisbehaved, MaxPending)
	}
	if err := c.check(); err != nil {
		return err
	}
	id, j := m.ID, new(job)
	j.respond = func(kind wire.CallKind, payload []byte) {
		if c.jobs[id] != nil {
			delete(c.jobs, id)
			c.send(wire.Call{ID: id, Kind: kind, Payload: payload})
		}
	}
	c.lastID, c.jobs[id], c.idle = id, j, 0
	var deadline time.Time
	if m.Timeout > 0 && m.Timeout < math.MaxInt64/uint64(time.Microsecond) {
		deadline = time.Now().Add(time.Duration(m.Timeout) * time.Microsecond) // see conn.next
	}
	m.Payload = bytes.Clone(m.Payload)
	c.e.dispatch(j, Caller{NodeID: c.peer, Name: c.link.Name, Identities: slices.Clone(c.link.Names)}, m, deadline)
	return nil
}

// dispatch starts the handler of the request m, or rejects the request. It does not block.
func (e *Endpoint) dispatch(j *job, from Caller, m wire.Call, deadline time.Time) {
	h := e.handlers[m.Method]
	switch {
	case e.refusesRequests():
		j.respond(wire.CallStopping, nil)
		return
	case h == nil:
		e.countRejected(m.Method, wire.CallNoHandler)
		j.respond(wire.CallNoHandler, nil)
		return
	case h.running >= h.limit:
		e.countRejected(m.Method, wire.CallBusy)
		j.respond(wire.CallBusy, nil)
		return
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	j.cancel = cancel
	if !e.node.Go(h.goroutine, func() { e.runHandler(ctx, j, h, from, m, deadline) }) {
		cancel(nil)
		j.respond(wire.CallStopping, nil)
		return
	}
	h.running++
	e.stats.Running++
}

// runHandler runs the handler h for the request m, and responds with its result.
func (e *Endpoint) runHandler(ctx context.Context, j *job, h *handler, from Caller, m wire.Call, deadline time.Time) {
	if !deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	if ctx.Err() != nil { // the caller has given up, or is about to
		e.mu.Lock()
		defer e.mu.Unlock()
		h.running--
		e.stats.Running--
		if e.stopped {
			j.respond(wire.CallStopping, nil)
		}
		e.checkIdle()
		return
	}
	var kind wire.CallKind
	var payload []byte
	serial, began, panicked := e.serial.Add(1), e.now(), tasks.ErrGoexit
	defer func() {
		// A handler that fails because the deadline has passed is racing with the caller's own timer. Leave the call
		// to that timer, so that the caller always gets the error of its context. Likewise, the caller of a handler
		// that fails because the node stops gets ErrUnreachable when the connection closes.
		late := kind == wire.CallFailed &&
			(ctx.Err() == context.DeadlineExceeded || errors.Is(context.Cause(ctx), gossip.ErrStopped))
		e.gate("responds", serial, nil)
		if panicked != nil {
			kind, payload = wire.CallPanicked, nil
			e.node.Conns.LogError("call handler panicked", m.Method, uint64(from.NodeID), panicked)
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		h.running--
		e.countHandled(ctx, m.Method, kind, payload, began)
		j.cancel(nil)
		if !late {
			j.respond(kind, payload)
		}
		e.checkIdle()
	}()
	panicked = tasks.Guard(func() error {
		kind, payload = result(h.f(ctx, from, m.Payload)) // the Error method of the handler's error may panic too
		return nil
	})
}

// result converts what a handler has returned to a response.
func result(response []byte, err error) (wire.CallKind, []byte) {
	switch {
	case errors.As(err, new(badRequest)):
		return wire.CallBadRequest, []byte(errorText(err.Error()))
	case err != nil:
		return wire.CallFailed, []byte(errorText(err.Error()))
	case len(response) > MaxPayload:
		return wire.CallTooLarge, nil
	}
	return wire.CallOK, response
}
