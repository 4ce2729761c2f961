package calls

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Stats holds the counters of an [Endpoint]. They start at zero and never decrease, except for Running, Outgoing
// and Incoming. Calls of a node to itself count on both sides.
type Stats struct {
	Calls     uint64 // calls that this node has made and that have returned, including those of queries
	Failed    uint64 // the calls that returned an error
	Uncertain uint64 // the failed calls whose request was sent, but got no response

	Handled       uint64 // requests whose handler has returned or panicked
	HandlerErrors uint64 // the handled requests that ended with an error or an oversized response
	Panics        uint64 // the handled requests that ended with a panic
	NoHandler     uint64 // requests that were rejected because no handler has their name
	Busy          uint64 // requests that were rejected because of Options.MaxConcurrent
	BadRequests   uint64 // requests that were rejected because they could not be decoded

	Dials         uint64 // attempts to open a call connection
	DialsFailed   uint64 // the attempts that failed or were refused
	BytesSent     uint64 // bytes in the frames sent on call connections, without the handshake
	BytesReceived uint64 // bytes in the frames received on call connections, without the handshake

	Running  int // handlers that are running now
	Outgoing int // connections that this node has dialed or is dialing, and that are open now
	Incoming int // connections that this node has accepted, and that are open now
}

// Stats returns a snapshot of e's counters.
func (e *Endpoint) Stats() Stats {
	e.mu.Lock()
	defer e.mu.Unlock()
	s := e.stats
	for _, c := range e.conns {
		if c.dialed {
			s.Outgoing++
		} else {
			s.Incoming++
		}
	}
	return s
}

// MethodStats holds the counters of one method on one node. A call of a node to itself counts on both sides.
type MethodStats struct {
	Method  string // the method's name, or "" for the sum of the methods that are not counted separately
	Made    Counts // the calls that this node has made, including those of queries
	Handled Counts // the requests that this node has handled or rejected
}

// Counts describes the calls of a method that have ended, as either their caller or their handler saw them. Unlike
// [Stats], it includes the requests that a [Method] could not encode and the responses that it could not decode, if
// the Method's Client is an [Endpoint] or a grapevine.Node.
type Counts struct {
	Succeeded uint64 // calls that ended without an error

	// Interrupted counts the errors that are part of normal operation: the caller canceled the call or left its query
	// early, the local node was shutting down, or the member was shutting down. A member that cannot be reached counts as
	// shutting down for one minute after it began to drain or left.
	Interrupted uint64

	// Failed counts all other errors by cause, and is nil if there were none. The causes are "timeout", "unreachable",
	// "unknown_member", "no_handler", "busy", "bad_request", "bad_response", "too_large", "handler_error", "panic" and
	// "other". The list may grow.
	Failed map[string]uint64

	Recent       uint64            // calls that ended in the last 50 to 60 seconds, with any result
	RecentFailed map[string]uint64 // like Failed, for the recent calls

	// LastFailure describes the latest call in Failed, or is nil. For a handled request, its member is the local node.
	LastFailure *Error

	// Durations is a histogram of how long the calls took, with the buckets of [gossip.DelayBound]. For handled requests,
	// it measures the handler, and omits the requests that were rejected without running it.
	Durations   [gossip.DelayBuckets]uint64
	DurationSum time.Duration // the sum of the durations in the histogram
}

// MethodStats returns a snapshot of the counters of each method that has been called or given a handler, sorted by
// name. The caller owns the result.
//
// At most 128 methods are counted separately, and at most 16 of them may be names for which no handler has been seen,
// on this node or on a member that it called. The others share the name "". If a method gets a handler on this node
// when the limit has been reached, it displaces the least used method that has none, whose counts move to "".
func (e *Endpoint) MethodStats() []MethodStats {
	now := e.now()
	e.mu.Lock()
	defer e.mu.Unlock()
	var all []MethodStats
	if rest := &e.methods.rest; rest.total() > 0 {
		all = append(all, MethodStats{"", rest.made.snapshot(now, e.g), rest.handled.snapshot(now, e.g)})
	}
	for _, name := range slices.Sorted(maps.Keys(e.methods.rows)) {
		r := e.methods.rows[name]
		all = append(all, MethodStats{name, r.made.snapshot(now, e.g), r.handled.snapshot(now, e.g)})
	}
	return all
}

// now returns the node's monotonic time.
func (e *Endpoint) now() time.Duration {
	mono, _ := e.node.Now()
	return mono
}

// countCall records the finished call k, which was made under ctx and began at the given time. The caller must hold e.mu.
func (e *Endpoint) countCall(ctx context.Context, k *call, to gossip.NodeID, method string, began time.Duration) {
	e.stats.Calls++
	o := succeeded
	if k.err != nil {
		e.stats.Failed++
		if k.sent && !k.responded {
			e.stats.Uncertain++
		}
		o = outcomeOf(ctx, k.err)
		if (o == failedUnreachable || o == failedUnknownMember) && e.node.IsDeparting(uint64(to)) {
			o = interrupted
		}
	}
	now := e.now()
	t := &e.methods.row(method, k.responded && o != failedNoHandler && o != interrupted).made
	t.add(o, now)
	t.addDuration(now - began)
	if o.isFailure() {
		t.noteFailure(method, to, k.mayHaveRun, k.err)
	}
}

// countMethodError records a failure that only a Method has seen: it has refused to pass a request to the client c or,
// if responded is true, it has rejected the response that c returned. It does nothing if c is a mock.
func countMethodError(c Client, member gossip.NodeID, method string, responded bool, err error) {
	e, _ := c.(*Endpoint)
	if node, ok := c.(hook.Holder); ok {
		_ = callout.Guard(func() error { // a mock may embed a nil *grapevine.Node
			e, _ = hook.Attached[*Endpoint](hook.Of(node))
			return nil
		})
	}
	if e == nil {
		return
	}
	o := failedOther
	switch {
	case errors.As(err, new(*gossip.EncodeError)):
		o = failedBadRequest
	case errors.As(err, new(*gossip.DecodeError)):
		o = failedBadResponse
	case errors.Is(err, gossip.ErrTooLarge):
		o = failedTooLarge
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	t, now := &e.methods.row(method, responded).made, e.now()
	if responded {
		t.retractSuccess(now)
	}
	t.add(o, now)
	t.noteFailure(method, member, responded, err)
}

// countRejected records that a request was rejected with CallNoHandler, CallRequestTooLarge or CallBusy. The caller must
// hold e.mu.
func (e *Endpoint) countRejected(method string, kind wire.CallKind) {
	o, err := failedBusy, ErrBusy
	switch kind {
	case wire.CallNoHandler:
		o, err = failedNoHandler, ErrNoHandler
		e.stats.NoHandler++
	case wire.CallRequestTooLarge:
		o, err = failedTooLarge, gossip.ErrTooLarge
	default:
		e.stats.Busy++
	}
	t := &e.methods.row(method, o != failedNoHandler).handled
	t.add(o, e.now())
	t.noteFailure(method, e.g.GetNodeID(), false, err)
}

// countHandled records that a handler, which ran under ctx from the given time, has ended with the given response. The
// caller must hold e.mu, and must not have canceled ctx merely because the handler has ended.
func (e *Endpoint) countHandled(ctx context.Context, method string, kind wire.CallKind, payload []byte, began time.Duration) {
	e.stats.Running--
	var o outcome
	var err error
	switch kind {
	case wire.CallStopping:
		return // see hook.ErrNotRun
	case wire.CallBadRequest:
		e.stats.BadRequests++
		o, err = failedBadRequest, ErrBadRequest
	case wire.CallPanicked:
		e.stats.Panics++
		o, err = failedPanic, ErrPanic
	case wire.CallTooLarge:
		e.stats.HandlerErrors++
		o, err = failedTooLarge, gossip.ErrTooLarge
	case wire.CallFailed:
		e.stats.HandlerErrors++
		switch deadline, ok := ctx.Deadline(); {
		case ctx.Err() == nil:
			o, err = failedHandler, &HandlerError{Text: string(payload)}
		case ctx.Err() == context.DeadlineExceeded, ok && time.Until(deadline).Abs() < deadlineSlack:
			o, err = failedTimeout, context.DeadlineExceeded
		default:
			o = interrupted
		}
	}
	if kind != wire.CallBadRequest {
		e.stats.Handled++
	}
	now := e.now()
	t := &e.methods.row(method, true).handled
	t.add(o, now)
	t.addDuration(now - began)
	if o.isFailure() {
		t.noteFailure(method, e.g.GetNodeID(), o != failedBadRequest, err)
	}
}

// deadlineSlack is how close to its deadline a request must be canceled to count as a timeout. A caller whose deadline
// passes cancels its request, and that message races with the handler's own timer.
const deadlineSlack = 10 * time.Millisecond

// An outcome classifies how a call ended.
type outcome uint8

const (
	succeeded outcome = iota
	interrupted
	failedTimeout
	failedUnreachable
	failedUnknownMember
	failedNoHandler
	failedBusy
	failedBadRequest
	failedBadResponse
	failedTooLarge
	failedHandler
	failedPanic
	failedOther
	outcomes // the number of outcomes
)

// causes holds the keys of Counts.Failed. They are also values of a label in package metrics, and must not change.
var causes = [outcomes]string{
	failedTimeout: "timeout", failedUnreachable: "unreachable", failedUnknownMember: "unknown_member",
	failedNoHandler: "no_handler", failedBusy: "busy", failedBadRequest: "bad_request", failedTooLarge: "too_large",
	failedHandler: "handler_error", failedPanic: "panic", failedBadResponse: "bad_response", failedOther: "other",
}

func (o outcome) isFailure() bool { return o > interrupted }

// outcomeOf classifies the error of a call that was made under ctx.
func outcomeOf(ctx context.Context, err error) outcome {
	// The context comes first, because its cause may be any error, for example from another call in an errgroup.
	switch done := contexts.Err(ctx); {
	case done == context.DeadlineExceeded && errors.Is(err, done):
		return failedTimeout
	case done != nil && errors.Is(err, done), errors.Is(err, ErrDraining), errors.Is(err, gossip.ErrStopped):
		return interrupted
	case errors.Is(err, ErrUnreachable), errors.Is(err, ErrMemberFailed):
		return failedUnreachable
	case errors.Is(err, ErrUnknownMember):
		return failedUnknownMember
	case errors.Is(err, ErrNoHandler), errors.Is(err, ErrUnsupported):
		return failedNoHandler
	case errors.Is(err, ErrBusy):
		return failedBusy
	case errors.Is(err, ErrBadRequest):
		return failedBadRequest
	case errors.Is(err, gossip.ErrTooLarge):
		return failedTooLarge
	case errors.Is(err, ErrPanic):
		return failedPanic
	case errors.As(err, new(*HandlerError)):
		return failedHandler
	}
	return failedOther
}

// The limits of a methodTable, as documented at Endpoint.MethodStats.
const (
	maxMethods     = 128
	maxUnconfirmed = 16
)

// A methodTable holds the counters of a bounded number of methods. Programs and peers can make up any number of names,
// so those that are not known to have a handler get only a small part of the table. The zero value is ready to use.
type methodTable struct {
	rows        map[string]*methodRow
	rest        methodRow // the methods that have no row
	unconfirmed int       // number of rows whose field isConfirmed is false
}

type methodRow struct {
	made, handled tally
	isConfirmed   bool // the method has had a handler, on this node or on another
}

func (r *methodRow) total() uint64 { return r.made.all.total() + r.handled.all.total() }

// row returns the row that counts the given method, and adds one if the limits allow it.
func (m *methodTable) row(method string, hasHandler bool) *methodRow {
	r := m.rows[method]
	if r == nil {
		if len(m.rows) == maxMethods || !hasHandler && m.unconfirmed == maxUnconfirmed || checkName(method) != nil {
			return &m.rest
		}
		if m.rows == nil {
			m.rows = map[string]*methodRow{}
		}
		r = new(methodRow)
		m.rows[strings.Clone(method)] = r
		m.unconfirmed++
	}
	if hasHandler && !r.isConfirmed {
		r.isConfirmed = true
		m.unconfirmed--
	}
	return r
}

// reserve adds a row for a method that has just been given a handler. If the table is full, it first removes the least
// used of the methods that are not in handlers.
func (m *methodTable) reserve(method string, handlers map[string]*handler) {
	if len(m.rows) == maxMethods && m.rows[method] == nil {
		var name string
		var least *methodRow
		for n, r := range m.rows {
			if handlers[n] == nil && (least == nil || cmp.Or(cmp.Compare(r.total(), least.total()), cmp.Compare(n, name)) < 0) {
				name, least = n, r
			}
		}
		if least == nil {
			return
		}
		m.rest.made.merge(&least.made)
		m.rest.handled.merge(&least.handled)
		delete(m.rows, name)
		if !least.isConfirmed {
			m.unconfirmed--
		}
	}
	m.row(method, true)
}

// The recent calls are those of the current period and the periods before it. They are counted as they end, so that the
// result does not depend on when, or how often, it is read.
const (
	period        = 10 * time.Second
	recentPeriods = 6
)

// A tally holds the values from which a Counts is made.
type tally struct {
	all    byOutcome
	recent [recentPeriods]struct {
		period int64 // the monotonic time divided by the constant period; it selects the element, modulo recentPeriods
		byOutcome
	}
	durations   [gossip.DelayBuckets]uint64
	durationSum time.Duration
	reported    uint64 // the value of all[succeeded] in the latest snapshot
	last        Error  // without the member's name; Err is nil if no call has failed
}

type byOutcome [outcomes]uint64

func (b *byOutcome) total() (n uint64) {
	for _, count := range b {
		n += count
	}
	return n
}

func (b *byOutcome) merge(other *byOutcome) {
	for o, n := range other {
		b[o] += n
	}
}

// failures returns the nonzero counts of failed calls by cause, or nil.
func (b *byOutcome) failures() (byCause map[string]uint64) {
	for o, n := range b {
		if n > 0 && outcome(o).isFailure() {
			if byCause == nil {
				byCause = map[string]uint64{}
			}
			byCause[causes[o]] = n
		}
	}
	return byCause
}

// during returns the counts of the given period, or nil if a later period has replaced them.
func (t *tally) during(p int64) *byOutcome {
	r := &t.recent[p%recentPeriods]
	if r.period > p {
		return nil
	} else if r.period < p {
		r.period, r.byOutcome = p, byOutcome{}
	}
	return &r.byOutcome
}

func (t *tally) add(o outcome, now time.Duration) {
	t.all[o]++
	if counts := t.during(int64(now / period)); counts != nil {
		counts[o]++
	}
}

// retractSuccess takes back a success that was added a moment ago. If a snapshot has reported it in the meantime, it
// stays, because Prometheus would mistake a counter that falls for a restart.
func (t *tally) retractSuccess(now time.Duration) {
	if t.all[succeeded] > t.reported {
		t.all[succeeded]--
	}
	if counts := t.during(int64(now / period)); counts != nil && counts[succeeded] > 0 {
		counts[succeeded]--
	}
}

func (t *tally) addDuration(d time.Duration) {
	d = max(0, d)
	n := max(0, d-1) / gossip.DelayBound(0)
	t.durations[min(bits.Len64(uint64(n)), gossip.DelayBuckets-1)]++
	t.durationSum += d
}

func (t *tally) noteFailure(method string, member gossip.NodeID, mayHaveRun bool, err error) {
	if method = method[:min(len(method), MaxName)]; method != t.last.Method {
		t.last.Method = strings.Clone(method) // the original may be part of a large string
	}
	t.last.NodeID, t.last.MayHaveRun, t.last.Err = member, mayHaveRun, err
}

// merge adds the counts of other to t.
func (t *tally) merge(other *tally) {
	t.all.merge(&other.all)
	for _, r := range other.recent {
		if counts := t.during(r.period); counts != nil {
			counts.merge(&r.byOutcome)
		}
	}
	for i, n := range other.durations {
		t.durations[i] += n
	}
	t.durationSum += other.durationSum
	if t.last.Err == nil {
		t.last = other.last
	}
}

func (t *tally) snapshot(now time.Duration, g *gossip.Gossip) Counts {
	var recent byOutcome
	for _, r := range t.recent {
		if r.period > int64(now/period)-recentPeriods {
			recent.merge(&r.byOutcome)
		}
	}
	t.reported = t.all[succeeded]
	c := Counts{Succeeded: t.all[succeeded], Interrupted: t.all[interrupted], Failed: t.all.failures(),
		Recent: recent.total(), RecentFailed: recent.failures(), Durations: t.durations, DurationSum: t.durationSum}
	if last := t.last; last.Err != nil {
		last.Name = g.NodeName(last.NodeID)
		c.LastFailure = &last
	}
	return c
}
