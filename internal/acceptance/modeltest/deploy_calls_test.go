package modeltest

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
)

// echo returns its request, which is an index into ledger.requests.
var echo = calls.NewMethod("echo", gossip.JSON[int](), gossip.JSON[int](), nil)

// A request is one call or query.
type request struct {
	from  *pod
	began time.Duration
	work  time.Duration           // how long the handler takes
	ranOn []*pod                  // the pods whose handlers have started
	safe  map[gossip.NodeID]error // the members on which it failed as safe to repeat
}

func (q *request) runs(id gossip.NodeID) (n int) {
	for _, p := range q.ranOn {
		if p.id() == id {
			n++
		}
	}
	return n
}

func (f *fleet) newRequest(p *pod, r *rand.Rand) (int, *request) {
	work := time.Duration(r.Int64N(int64(oneOf(r, time.Millisecond, 300*time.Millisecond, 1500*time.Millisecond))))
	q := &request{from: p, began: f.now(), work: work, safe: map[gossip.NodeID]error{}}
	f.requests = append(f.requests, q)
	return len(f.requests) - 1, q
}

// handle is the handler of echo.
func (p *pod) handle(ctx context.Context, from calls.Caller, n int) (int, error) {
	f := p.fleet
	var q *request
	f.inside(func() {
		q = f.requests[n]
		if !p.isLive() {
			return
		}
		q.ranOn = append(q.ranOn, p)
		if q.runs(p.id()) > 1 || from.NodeID != q.from.id() {
			f.violate(p, "call-twice: request %d of %v ran on %v, with the caller %v", n, q.from, q.ranOn, from.NodeID)
		}
	})
	select {
	case <-time.After(q.work):
		return n, nil
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

func (f *fleet) call(p *pod, to grapevine.Member, r *rand.Rand) {
	n, q := f.newRequest(p, r)
	var got int
	err := f.attempt(p, func(ctx context.Context) (err error) {
		got, err = echo.Call(ctx, p.node, to.NodeID, n)
		return err
	})
	f.checkAnswer(n, to.NodeID, got, err)
	if i := slices.IndexFunc(q.ranOn, func(p *pod) bool { return p.id() != to.NodeID }); i >= 0 {
		f.violate(p, "call-misrouted: request %d for %s ran on %v", n, to.Name, q.ranOn[i])
	}
}

func (f *fleet) query(p *pod, r *rand.Rand) {
	n, q := f.newRequest(p, r)
	var wanted, unwanted []*pod
	for _, to := range f.serving() {
		if f.isStable(p) && f.isStable(to) && to.draining {
			unwanted = append(unwanted, to)
		} else if f.isStable(p) && f.isStable(to) {
			wanted = append(wanted, to)
		}
	}
	answers, asked := map[gossip.NodeID]int{}, map[gossip.NodeID]error{}
	err := f.attempt(p, func(ctx context.Context) error {
		query := echo.Query(ctx, p.node, n, nil)
		for m, got := range query.Answers() {
			answers[m.NodeID], asked[m.NodeID] = got, nil
		}
		return query.Wait()
	})
	if incomplete, ok := errors.AsType[*calls.QueryError](err); ok {
		for _, missing := range incomplete.Missing {
			asked[missing.NodeID] = missing
		}
	}
	for _, to := range f.podsWhere(func(p *pod) bool { return p.run == 1 }) {
		if err, ok := asked[to.id()]; ok {
			f.checkAnswer(n, to.id(), answers[to.id()], err)
		}
	}
	for _, to := range slices.Concat(wanted, unwanted) {
		_, got := asked[to.id()]
		if want := slices.Contains(wanted, to); got != want && f.calm && p.isServing() && to.drainingAt < q.began {
			f.violate(p, "query: %v asked %v: %v, want %v", p, to, got, want)
		}
	}
}

// checkAnswer checks the outcome of request n on one member.
func (f *fleet) checkAnswer(n int, id gossip.NodeID, got int, err error) {
	q := f.requests[n]
	p, to := q.from, f.latest(id)
	if !p.isLive() {
		return
	}
	f.counts["calls"]++
	if err != nil && !calls.MayHaveRun(err) {
		q.safe[id] = err
	}
	switch {
	case err == nil && (got != n || q.runs(id) != 1):
		f.violate(p, "call-wrong: request %d from %v to %v returned %d, and ran on %v", n, p, to, got, q.ranOn)
	case err == nil:
	case errors.Is(err, calls.ErrNoHandler):
		f.violate(p, "no-handler: %v called %v: %v", p, to, err)
	case !f.calm, f.closing:
	case calls.MayHaveRun(err):
		f.violate(p, "in-doubt: request %d from %v to %v at %v: %v", n, p, to, q.began, err)
	case p.isServing() && to.isServing() && to.ready+grace < q.began:
		f.violate(p, "call-failed: request %d from %v to %v at %v: %v", n, p, to, q.began, err)
	}
}

// checkCalls checks that no request ran, even late, after it had failed as safe to repeat.
func (f *fleet) checkCalls() {
	for n, q := range f.requests {
		for _, p := range q.ranOn {
			if err := q.safe[p.id()]; err != nil {
				f.violate(p, "call-unsafe: request %d from %v ran on %v, but returned: %v", n, q.from, p, err)
			}
		}
	}
}
