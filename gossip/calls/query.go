package calls

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// QueryOptions configures [Method.Query]. A nil *QueryOptions is equivalent to the zero value.
type QueryOptions struct {
	// Filter reports whether to ask a living member that is not draining. If it is nil, all of those are asked.
	Filter func(members.Member) bool

	// Concurrency is the maximum number of calls that are in progress or whose answers have not been read. Zero means
	// 64. A negative value is an error.
	//
	// Unreachable members do not keep the query from asking the others. A member that does not respond to a dial or a
	// probe does not count toward the limit, and its request waits until the member responds.
	//
	// If Concurrency is set, or if the method raises Options.MaxSize, the limit is strict: every request that has been
	// sent counts until its call ends. A query of more members than the limit then takes one more round trip for each
	// member. Otherwise, a request stops counting while its member does not respond to probes. A member whose handler is
	// merely slow does respond to them.
	Concurrency int
}

const defaultConcurrency = 64

// A Query is a request to many members. It runs once, when [Query.Answers] is iterated or [Query.Wait] is called, and
// sends nothing before that. A Query is not safe for concurrent use.
type Query[Resp any] struct {
	run func(yield func(members.Member, Resp) bool) error // nil once the query has started
	err error
}

// Query returns a query that calls m on each living member, including the local node and members that are suspected
// of having failed. The query neither asks nor reports as missing the members that are draining, have failed or
// have left when it starts. If the local node is still joining, the query also omits the members that the node does
// not know yet. A member that refuses the request with [ErrDraining] is not reported either.
//
//	q := has.Query(ctx, e, "user:7", nil)
//	for member, found := range q.Answers() {
//		…
//	}
//	err := q.Wait() // says who did not answer
//
// Give ctx a deadline, or one hung handler keeps the query from finishing.
func (m Method[Req, Resp]) Query(ctx context.Context, q Querier, req Req, opts *QueryOptions) *Query[Resp] {
	o := *cmp.Or(opts, &QueryOptions{})
	request, err := m.encode(req)
	if err == nil && o.Concurrency < 0 {
		err = fmt.Errorf("%w: negative Concurrency %d", gossip.ErrConfig, o.Concurrency)
	}
	if err != nil {
		countMethodError(q, 0, m.name, false, err)
		return &Query[Resp]{err: fmt.Errorf("query %.*q: %w", MaxName, m.name, err)}
	}
	request = slices.Clone(request) // with the codec gossip.Bytes, it is the caller's slice
	return &Query[Resp]{run: func(yield func(members.Member, Resp) bool) error {
		to := slices.DeleteFunc(q.Members(), func(m members.Member) bool {
			isGone := m.State == members.StateFailed || m.State == members.StateLeft
			return isGone || m.Draining || o.Filter != nil && !o.Filter(m)
		})
		return m.ask(ctx, q, to, request, o.Concurrency, yield)
	}}
}

// Answers returns an iterator that runs the query, and yields each member that answers with its response, in order of
// arrival. It ends when every member has answered or failed, or when the query's context is done. Stopping early
// cancels the remaining calls. If the query has already run, the iterator yields nothing.
func (q *Query[Resp]) Answers() iter.Seq2[members.Member, Resp] {
	return func(yield func(members.Member, Resp) bool) {
		if run := q.run; run != nil {
			q.run, q.err = nil, errors.New("calls: Wait was called before the loop over Answers ended")
			q.err = run(yield)
		}
	}
}

// Wait returns nil if every member has answered. If the query has not run yet, Wait runs it and discards the responses.
//
// Failed members are not asked, so Wait also returns nil on the small side of a partition, even on a lone node. To confirm
// a write, also require a majority; see "Confirmed writes" in docs/patterns.md.
//
// If the program left the loop over [Query.Answers] early, Wait reports only the members that had failed to answer by
// then. The others may or may not have handled the request.
//
// The error is a [*QueryError] that says which members did not answer, and why. If the request is invalid, no member is
// asked, and the error wraps [gossip.ErrConfig], [gossip.ErrTooLarge] or a [*gossip.EncodeError] instead.
func (q *Query[Resp]) Wait() error {
	for range q.Answers() {
	}
	return q.err
}

// maxAsking is the maximum number of calls of a query, including those to silent members, unless
// QueryOptions.Concurrency is higher. It leaves some of the node's connections to other calls.
const maxAsking = hook.MaxConns * 7 / 8

// errClientExited is the result of a call that has not returned, although its goroutine has ended.
var errClientExited = callout.Exited("Client.Call")

// ask calls the given members, as many at a time as concurrency allows, and passes their answers to yield.
func (m Method[Req, Resp]) ask(
	ctx context.Context, c Client, to []members.Member, request []byte, concurrency int,
	yield func(members.Member, Resp) bool,
) error {
	limit, strict := cmp.Or(concurrency, defaultConcurrency), concurrency > 0 || m.opts.MaxSize > MaxPayload
	events := make(chan turnEvent, min(limit, len(to))) // a sender blocks if it is full
	started, running, skipped := 0, 0, 0
	ctx, cancel := context.WithCancel(context.WithValue(ctx, sizeKey{}, m.opts.sizeLimit()))
	defer func() { // ends the calls that remain if yield returns false or panics
		for cancel(); running > 0; {
			if ev := <-events; ev.kind == callReturned {
				running--
			}
		}
	}()
	var missing []*Error
	miss := func(member members.Member, mayHaveRun bool, err error) {
		if e, ok := errors.AsType[*Error](err); ok {
			err = e.Err
		}
		missing = append(missing,
			&Error{Method: m.name, NodeID: member.NodeID, Name: member.Name, MayHaveRun: mayHaveRun, Err: err})
	}
	reading, room := true, places{free: limit}
	for reading {
		for room.serve(); room.free > 0 && running < max(limit, maxAsking) && started < len(to) && ctx.Err() == nil; {
			t := &turn{member: started, to: to[started].NodeID, strict: strict, wary: room.wary, events: events, err: errClientExited}
			room.give(t)
			started, running = started+1, running+1
			ctx := ctx
			if len(to) > limit { // otherwise every member has a place
				t.placed = make(chan struct{})
				ctx = context.WithValue(ctx, turnKey{}, t)
			}
			go func() {
				defer func() { events <- turnEvent{t, callReturned} }() // also if a mock ends the goroutine with t.Fatal
				t.err = callout.Call("Client.Call", func() (err error) {
					t.response, err = c.Call(ctx, t.to, m.name, request)
					return err
				})
			}()
		}
		if running == 0 {
			break
		}
		ev := <-events
		room.update(ev)
		if ev.kind != callReturned {
			continue
		}
		running--
		from, err := to[ev.turn.member], ev.turn.err
		var resp Resp
		if err == nil {
			resp, err = m.decode(c, from.NodeID, ev.turn.response)
		}
		switch {
		case err == nil:
			reading = yield(from, resp)
		case hasDeparted(err):
			skipped++
		default:
			miss(from, MayHaveRun(err), err)
		}
	}
	if reading {
		for _, member := range to[started:] {
			miss(member, false, contextError(ctx))
		}
	}
	if len(missing) == 0 {
		return nil
	}
	slices.SortFunc(missing, func(a, b *Error) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return &QueryError{Members: len(to) - skipped, Missing: missing}
}

// hasDeparted reports whether a call has failed because its member is draining or has left. The list of members
// with which the query began was then slightly out of date.
func hasDeparted(err error) bool {
	return errors.Is(err, ErrDraining) || errors.Is(err, ErrUnknownMember) && errors.As(err, new(*Error))
}
