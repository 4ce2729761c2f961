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
	"github.com/grapevine-go/grapevine/internal/node/tasks"
)

// QueryOptions configures [Method.Query]. A nil *QueryOptions is equivalent to the zero value.
type QueryOptions struct {
	// Filter reports whether to ask a member. If it is nil, all living members that are not draining are asked.
	Filter func(members.Member) bool

	// Concurrency is the maximum number of calls that are in progress or whose answers have not been read. Zero means
	// 64. A negative value is an error.
	Concurrency int
}

const defaultConcurrency = 64

// A Query is a request to many members. It runs once, when [Query.Answers] is iterated or [Query.Wait] is called, and
// sends nothing before that. A Query is not safe for concurrent use.
type Query[Resp any] struct {
	run func(yield func(members.Member, Resp) bool) error // nil once the query has started
	err error
}

// Query returns a query that calls m on each living member, including the local node and members that are suspected of
// having failed. Members that are draining, or have failed or left, when the query starts are neither asked nor
// reported as missing, and neither are those that a node which is still joining has yet to learn of. A member that
// begins to shut down before it gets the request is not reported either.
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
		return &Query[Resp]{err: fmt.Errorf("query %.*q: %w", MaxName, m.name, err)}
	}
	request = slices.Clone(request) // with the codec gossip.Bytes, it is the caller's slice
	return &Query[Resp]{run: func(yield func(members.Member, Resp) bool) error {
		to := slices.DeleteFunc(q.Members(), func(m members.Member) bool {
			isGone := m.State == members.StateFailed || m.State == members.StateLeft
			return isGone || m.Draining || o.Filter != nil && !o.Filter(m)
		})
		return m.ask(ctx, q, to, request, cmp.Or(o.Concurrency, defaultConcurrency), yield)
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

// ask calls the given members, at most limit at a time, and passes their answers to yield.
func (m Method[Req, Resp]) ask(
	ctx context.Context, c Client, to []members.Member, request []byte, limit int,
	yield func(members.Member, Resp) bool,
) error {
	type answer struct {
		from     members.Member
		response []byte
		err      error
	}
	answers := make(chan answer, min(limit, len(to))) // one slot per running call, so no sender blocks
	started, running, skipped := 0, 0, 0
	ctx, cancel := context.WithCancel(ctx)
	defer func() { // ends the calls that remain if yield returns false or panics
		for cancel(); running > 0; running-- {
			<-answers
		}
	}()
	var missing []*Error
	miss := func(member members.Member, mayHaveRun bool, err error) {
		if e := (*Error)(nil); errors.As(err, &e) {
			err = e.Err
		}
		missing = append(missing,
			&Error{Method: m.name, NodeID: member.NodeID, Name: member.Name, MayHaveRun: mayHaveRun, Err: err})
	}
	reading := true
	for reading {
		for ; running < limit && started < len(to) && ctx.Err() == nil; started, running = started+1, running+1 {
			member := to[started]
			go func() {
				a := answer{from: member, err: tasks.ErrGoexit} // stays if a mock ends the goroutine with t.Fatal
				defer func() { answers <- a }()
				a.response, a.err = c.Call(ctx, member.NodeID, m.name, request)
			}()
		}
		if running == 0 {
			break
		}
		a := <-answers
		running--
		var resp Resp
		if a.err == nil {
			resp, a.err = m.decode(a.from.NodeID, a.response)
		}
		switch {
		case a.err == nil:
			reading = yield(a.from, resp)
		case hasDeparted(a.err):
			skipped++
		default:
			miss(a.from, MayHaveRun(a.err), a.err)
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

// hasDeparted reports whether a call has failed because its member is shutting down or has left. The list of members
// with which the query began was then slightly out of date.
func hasDeparted(err error) bool {
	return errors.Is(err, ErrDraining) || errors.Is(err, ErrUnknownMember) && errors.As(err, new(*Error))
}
