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
	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/stalls"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A Handler responds to a request. Each request runs on its own goroutine, so a Handler must be safe for concurrent
// use. It may make calls itself. It owns request, and must not modify the response after returning it.
//
// The context has the time that the caller had left, counted from when the request is received, but not the caller's
// values. It is canceled when the caller gives up, the connection is lost or the node stops. A handler is not started
// if its context is already done, but a delayed request can still start it after its call has failed.
// If the caller's deadline comes from a mock clock, and is at most a second ahead of the real time, the context has no deadline.
// It is canceled when the mock reaches the caller's.
//
// [gossip.Gossip.Shutdown] lets running handlers finish. A node that stops in any other way cancels their contexts,
// waits for them and delivers their responses. [gossip.Gossip.Run] returns an error that names those still running
// after [gossip.Timers.Shutdown].
//
// The caller receives an error as a [*HandlerError], and a panic as [ErrPanic].
type Handler func(ctx context.Context, from Caller, request []byte) (response []byte, err error)

// A Caller identifies the node that made a call.
type Caller struct {
	// NodeID is the ID that the caller presented. It is authenticated only if [gossip.Admission.NodeID] is set and
	// Identities is not empty.
	NodeID gossip.NodeID

	// Name is the caller's [gossip.Config.Name], or "". The caller chooses it, so it is only for display.
	Name string

	// Identities lists the names under which the Transport authenticated the caller, such as those in its certificate.
	// It is empty if the Transport does not authenticate peers, if the call came over a plaintext link, and for a call of
	// a node to itself. On a dial-only node, the names may be those under which one of its hubs has authenticated the
	// caller.
	Identities []string
}

// Options configures a method. A nil *Options is equivalent to the zero value.
type Options struct {
	// MaxConcurrent is the maximum number of requests that the handler runs concurrently on one node. Further calls
	// fail with [ErrBusy]. Zero means 128, and a negative value is an error. A request or response that exceeds
	// [MaxPayload] also counts while it is being transferred, so a node holds at most MaxConcurrent of them.
	MaxConcurrent int

	// MaxSize is the maximum size of an encoded request or response, in bytes. Zero means [MaxPayload], and a value that
	// is negative or above 64 MiB is an error. If the caller and the member have different limits, the lower one
	// applies. A call that exceeds it fails with [gossip.ErrTooLarge].
	MaxSize int
}

const defaultMaxConcurrent = 128

// A handler is a registered Handler.
type handler struct {
	f              Handler
	goroutine      string // names the handler in the error of a shutdown that times out
	maxSize        int
	limit, running int // the field running includes the large payloads in transfer; see job.hold
}

// Handle registers h as the handler of a method, until the node stops or [Endpoint.Unhandle] is called. Earlier calls
// fail with [ErrNoHandler]; to avoid that, register handlers before starting the node.
//
// The error wraps [gossip.ErrConfig] if the method already has a handler, if its name is not 1 to [MaxName] bytes of
// valid UTF-8, if h is nil, or if opts is invalid.
func (e *Endpoint) Handle(method string, h Handler, opts *Options) error {
	o := *cmp.Or(opts, &Options{})
	limit := cmp.Or(o.MaxConcurrent, defaultMaxConcurrent)
	e.mu.Lock()
	defer e.mu.Unlock()
	err := cmp.Or(checkName(method), o.checkSizeLimit())
	switch {
	case err != nil:
	case h == nil:
		err = fmt.Errorf("%w: nil handler", gossip.ErrConfig)
	case limit < 0:
		err = fmt.Errorf("%w: negative MaxConcurrent %d", gossip.ErrConfig, limit)
	case e.handlers[method] != nil:
		err = fmt.Errorf("%w: the method already has a handler", gossip.ErrConfig)
	default:
		e.handlers[method] = &handler{f: h, goroutine: fmt.Sprintf("%s%q", hook.HandlerPrefix, method),
			maxSize: o.sizeLimit(), limit: limit}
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
	cancel  context.CancelCauseFunc                  // cancels the handler's context, if there is one yet
	call    *call                                    // the caller's state if the node is calling itself, or nil

	method   string
	limit    int       // maximum size of the response, in bytes
	deadline time.Time // zero if the call has no deadline
	handler  *handler  // set by admit
	holds    bool      // whether hold has been called without release

	isRunning bool             // whether the goroutine of the handler has been started, and is not done
	overrun   *stalls.Activity // is in progress if the handler is running although its caller is gone; otherwise nil

	// Only for a call from another member.
	lane            *lane
	response        message // has its ID from the start
	isCallerWarming bool
}

func newJob(method string, limit int, deadline time.Time) *job {
	return &job{cancel: func(error) {}, method: method, limit: limit, deadline: deadline}
}

// abort cancels j, whose caller has given up or is gone. A handler may take as long as its caller waits, but one that goes on
// long afterward is reported as stuck.
func (e *Endpoint) abort(j *job, cause error) {
	j.cancel(cause)
	if j.isRunning && j.overrun == nil {
		j.overrun = &stalls.Activity{Name: j.handler.goroutine, Hint: "the request was canceled, but still counts toward " +
			"Options.MaxConcurrent, and Shutdown waits for it; make the handler return when its context is done"}
		e.node.Stalls.Begin(j.overrun)
	}
}

// endRun records that the goroutine of j is done with the handler.
func (e *Endpoint) endRun(j *job) {
	j.handler.running--
	j.isRunning = false
	e.node.Stalls.End(j.overrun)
}

// hold counts j toward Options.MaxConcurrent while a payload of the given size is in transfer, if the size exceeds
// MaxPayload. That bounds the memory for such payloads however many connections there are. The transfer depends only on
// the network, and a call that finds no place is rejected instead of waiting, so no deadlock is possible.
func (j *job) hold(size uint64) {
	if j.holds = size > MaxPayload; j.holds {
		j.handler.running++
	}
}

func (j *job) release() {
	if j.holds {
		j.holds = false
		j.handler.running--
	}
}

// receiveRequest handles a frame, other than a heartbeat, on a connection that this node accepted.
func (c *conn) receiveRequest(m wire.Call) error {
	switch {
	case m.Kind == wire.CallCancel:
		// Respond now, because the handler may ignore its context, and the request occupies one of the caller's slots.
		if j := c.jobs[m.ID]; j != nil {
			c.e.abort(j, context.Canceled)
			j.respond(wire.CallCanceled, nil)
		}
		return nil
	case m.Kind != wire.CallRequest:
		return nil // unknown kinds are ignored, so that the protocol can gain new ones
	case m.Offset > 0 && m.ID <= c.lastID:
		if j := c.jobs[m.ID]; j != nil {
			return c.receivePart(j, m)
		}
		return nil // the part has crossed the rejection of its request
	case m.ID <= c.lastID || m.Offset > 0:
		return fmt.Errorf("%w: request %d follows request %d", gossip.ErrMisbehaved, m.ID, c.lastID)
	case len(c.jobs)+len(c.control) > maxStarted: // c.control may also hold one heartbeat
		return fmt.Errorf("%w: more than %d requests are in progress", gossip.ErrMisbehaved, maxStarted)
	}
	if err := c.check(); err != nil {
		return err
	}
	j := c.startJob(m)
	if m.Size == 0 {
		c.dispatch(j, bytes.Clone(m.Payload))
		return nil
	}
	if !c.e.admit(j, m.Size, m.Size > MaxPayload) {
		return nil
	}
	if err := j.lane.arriving.begin(m); err != nil {
		return err
	}
	j.hold(m.Size)
	return c.receivePart(j, m)
}

// startJob adds the job of the request whose first frame is m.
func (c *conn) startJob(m wire.Call) *job {
	j := newJob(m.Method, MaxPayload, time.Time{})
	if m.Limit > 0 {
		j.limit = int(min(m.Limit, maxSize))
	}
	if m.Timeout > 0 && m.Timeout < math.MaxInt64/uint64(time.Microsecond) {
		j.deadline = time.Now().Add(time.Duration(m.Timeout) * time.Microsecond) // see conn.startRequest
	}
	j.lane, j.response = c.join(m.Method), message{ID: m.ID, job: j}
	j.respond = func(kind wire.CallKind, payload []byte) { c.respond(j, kind, payload) }
	j.isCallerWarming = c.link.IsWarming
	c.lastID, c.jobs[m.ID], c.idle = m.ID, j, 0
	return j
}

// receivePart adds a part to the request of j, and runs the handler after the last one.
func (c *conn) receivePart(j *job, m wire.Call) error {
	payload, done, err := j.lane.arriving.add(m)
	switch {
	case err != nil:
		return err
	case done:
		if err := c.check(); err != nil {
			return err
		}
		j.release()
		c.dispatch(j, payload)
	case c.e.refusesRequests():
		j.respond(wire.CallStopping, nil)
	}
	return nil
}

// dispatch starts the handler for the complete request of j, or rejects the request.
func (c *conn) dispatch(j *job, payload []byte) {
	if c.e.admit(j, uint64(len(payload)), true) {
		c.e.dispatch(j, Caller{NodeID: c.peer, Name: c.link.Name, Identities: slices.Clone(c.link.Names)}, payload)
	}
}

// respond queues the response of j. CallCanceled replaces a response that has not been sent completely.
func (c *conn) respond(j *job, kind wire.CallKind, payload []byte) {
	m := &j.response
	if c.jobs[m.ID] == nil {
		return
	}
	switch kind {
	case wire.CallOK, wire.CallFailed, wire.CallBadRequest: // the handler has chosen the payload
		m.Kind, m.Payload = kind, payload
		j.hold(uint64(len(payload)))
		c.enqueue(j.lane, m)
		return
	}
	c.endJob(j)
	c.send(wire.Call{ID: m.ID, Kind: kind, Payload: payload})
}

// endJob removes j from c.
func (c *conn) endJob(j *job) {
	j.release()
	c.dequeue(&j.response)
	delete(c.jobs, j.response.ID)
	c.leave(j.lane, j.response.ID)
}

// admit sets the handler of j, whose request has the given size, or rejects the request and returns false. It applies
// Options.MaxConcurrent only if needsPlace is set.
func (e *Endpoint) admit(j *job, size uint64, needsPlace bool) bool {
	switch h := e.handlers[j.method]; {
	case e.refusesRequests():
		j.respond(wire.CallStopping, nil)
	case h == nil:
		e.countRejected(j.method, wire.CallNoHandler)
		j.respond(wire.CallNoHandler, nil)
	case size > uint64(h.maxSize):
		e.countRejected(j.method, wire.CallRequestTooLarge)
		j.respond(wire.CallRequestTooLarge, tooLarge("request", h.maxSize))
	case needsPlace && h.running >= h.limit:
		e.countRejected(j.method, wire.CallBusy)
		j.respond(wire.CallBusy, nil)
	default:
		j.handler = h
		return true
	}
	return false
}

// dispatch starts the handler of j, which has been admitted. It does not block.
func (e *Endpoint) dispatch(j *job, from Caller, request []byte) {
	h := j.handler
	ctx, cancel := context.WithCancelCause(context.Background())
	j.cancel = cancel
	if !e.node.Go(h.goroutine, func() { e.runHandler(ctx, j, from, request) }) {
		cancel(nil)
		j.respond(wire.CallStopping, nil)
		return
	}
	j.isRunning = true
	h.running++
	e.stats.Running++
}

// runHandler runs the handler of j, and responds with its result.
func (e *Endpoint) runHandler(ctx context.Context, j *job, from Caller, request []byte) {
	h := j.handler
	if j.isCallerWarming {
		ctx = context.WithValue(ctx, warmingCallerKey{}, from.NodeID)
	}
	if !j.deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, j.deadline)
		defer cancel()
	}
	if ctx.Err() != nil { // the caller has given up, or is about to
		e.mu.Lock()
		defer e.mu.Unlock()
		e.endRun(j)
		e.stats.Running--
		if e.stopped {
			j.respond(wire.CallStopping, nil)
		}
		e.checkIdle()
		return
	}
	var kind wire.CallKind
	var payload []byte
	serial, began, panicked := e.serial.Add(1), e.now(), callout.ErrGoexit
	record := e.recordHandler(j, from, request)
	defer func() {
		// A handler that fails because the deadline has passed is racing with the caller's own timer. Leave the call
		// to that timer, so that the caller always gets the error of its context. Likewise, the caller of a handler
		// that fails because the node stops gets ErrUnreachable when the connection closes.
		late := kind == wire.CallFailed &&
			(ctx.Err() == context.DeadlineExceeded || errors.Is(context.Cause(ctx), gossip.ErrStopped))
		e.recordResult(record, kind, payload, panicked != nil)
		e.gate("responds", serial, nil)
		if panicked == callout.ErrGoexit {
			panicked = callout.Exited("Handler")
		}
		if panicked != nil {
			kind, payload = wire.CallPanicked, nil
			e.node.Conns.LogError("call handler panicked", j.method, uint64(from.NodeID), from.Name, panicked)
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		e.endRun(j)
		e.countHandled(ctx, j.method, kind, payload, began)
		j.cancel(nil)
		if !late {
			j.respond(kind, payload)
		}
		e.checkIdle()
	}()
	panicked = callout.Call("Handler", func() error {
		response, err := h.f(ctx, from, request)
		if mistake := callout.CheckError("Handler", err); mistake != nil {
			e.node.Conns.LogError("call handler returned an invalid error", j.method, uint64(from.NodeID), from.Name, mistake)
		}
		kind, payload = result(response, err, min(j.limit, h.maxSize)) // err.Error may panic too
		return nil
	})
}

// result converts what a handler has returned to a response.
func result(response []byte, err error, limit int) (wire.CallKind, []byte) {
	switch {
	case err == hook.ErrNotRun:
		return wire.CallStopping, nil
	case err != nil && errors.As(err, new(badRequest)): // the target is allocated
		return wire.CallBadRequest, []byte(errorText(err.Error()))
	case err != nil:
		return wire.CallFailed, []byte(errorText(err.Error()))
	case len(response) > limit:
		return wire.CallTooLarge, tooLarge("response", limit)
	}
	return wire.CallOK, response
}
