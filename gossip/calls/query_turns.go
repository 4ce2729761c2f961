package calls

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// A query has QueryOptions.Concurrency places, and starts each call in a free one. Members that do not respond at all
// must not keep their places, or the query would never get to the healthy ones. Only the Endpoint can tell such a
// member from a slow handler, so the query passes it a turn in the call's context.
//
// Once one member has been silent, the query becomes wary: it then probes all remaining members concurrently, and gives
// places only to those that respond. The delay therefore does not grow with the number of silent members.
//
// A member that has a connection may be silent too. By default, the query sends the request anyway, so that it costs
// nothing extra among healthy members, and takes the place back if the member turns out to be silent. The handler may be
// running by then. A program that sets Concurrency may rely on the bound, for example to restart one member at a time,
// so its query is strict: it probes each member first, and a request keeps its place. A query with large payloads is
// strict too, because the bound limits its memory, and congestion looks like silence. This is rule K15 in DESIGN.md.

const (
	// probeAfter is how long a call keeps its place while it waits for a dial or for its first probe, and how long it
	// waits for a response before it probes the member.
	probeAfter = 100 * time.Millisecond

	// probeTimeout, plus the time that the dial took, is how long a call keeps its place while a probe gets no response.
	probeTimeout = 200 * time.Millisecond
)

// A turnEvent is what the goroutine of a call tells its query.
type turnEvent struct {
	turn *turn
	kind turnEventKind
}

type turnEventKind int

const (
	callReturned turnEventKind = iota
	memberSilent               // the call gives up its place
	memberReady                // the call needs a place before it sends its request
	memberBack                 // the call has sent its request, so it takes a place even if none is free
)

// turnKey is the context key of a *turn.
type turnKey struct{}

// A turn is a query's call to one member.
type turn struct {
	member int // index in the query's list of members
	to     gossip.NodeID
	strict bool // whether the request must keep its place
	wary   bool // whether the query was wary when it started the call
	events chan<- turnEvent
	placed chan struct{} // closed by the query in response to memberReady
	taken  atomic.Bool   // set by the call that uses the turn; a wrapper may make several calls with one context

	// The result, which is set before callReturned is sent.
	response []byte
	err      error

	hasPlace, returned bool // only for the query's goroutine
}

// places holds a query's account of its places.
type places struct {
	free    int     // negative after memberBack has overdrawn it
	waiting []*turn // the calls that have sent memberReady, oldest first
	wary    bool
}

func (p *places) give(t *turn) { p.free, t.hasPlace = p.free-1, true }

// serve gives the free places to the calls that are waiting.
func (p *places) serve() {
	for ; p.free > 0 && len(p.waiting) > 0; p.waiting = p.waiting[1:] {
		if t := p.waiting[0]; !t.returned {
			p.give(t)
			close(t.placed)
		}
	}
}

func (p *places) update(ev turnEvent) {
	t := ev.turn
	if t.returned { // a wrapper has returned before the Endpoint
		return
	}
	if t.hasPlace {
		p.free, t.hasPlace = p.free+1, false
	}
	switch ev.kind {
	case callReturned:
		t.returned = true
	case memberSilent:
		p.wary = true
	case memberReady:
		p.waiting = append(p.waiting, t)
	case memberBack:
		p.give(t)
	}
}

// takeTurn returns the turn of a call to the given member, or nil if the call has none.
func takeTurn(ctx context.Context, to gossip.NodeID) *turn {
	if t, _ := ctx.Value(turnKey{}).(*turn); t != nil && t.to == to && t.taken.CompareAndSwap(false, true) {
		return t
	}
	return nil
}

func (t *turn) tell(ctx context.Context, kind turnEventKind) {
	select {
	case t.events <- turnEvent{t, kind}:
	case <-ctx.Done():
	}
}

// awaitTurn blocks until the call with the turn t may send its request, or until ctx is done. It returns an error if
// the member cannot be reached.
func (e *Endpoint) awaitTurn(ctx context.Context, t *turn, serial uint64) error {
	var p *call
	e.mu.Lock()
	// Endpoint.start reports an error of route.
	if c, _ := e.route(t.to); c != nil && (c.link == nil || t.strict || t.wary) {
		p = c.probe()
	}
	e.mu.Unlock()
	if p == nil {
		return nil
	}
	defer e.endProbe(p)
	if t.wary || !e.await(ctx, serial, probeAfter, p.done) {
		t.tell(ctx, memberSilent)
		if e.await(ctx, serial, 0, p.done) && p.err == nil {
			t.tell(ctx, memberReady)
			e.await(ctx, serial, 0, t.placed)
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return p.err
}

// watchTurn gives up the place of the call k for as long as its member is silent. It returns when k has finished or ctx
// is done.
func (e *Endpoint) watchTurn(ctx context.Context, t *turn, k *call, serial uint64) {
	for pause := probeAfter; !e.await(ctx, serial, pause, k.done) && ctx.Err() == nil; pause = min(2*pause, tickInterval) {
		e.mu.Lock()
		c := k.conn
		if k.finished {
			e.mu.Unlock()
			return
		}
		p, timeout := c.probe(), probeTimeout+c.dialTime
		e.mu.Unlock()
		if !e.await(ctx, serial, timeout, p.done) {
			t.tell(ctx, memberSilent)
			if e.await(ctx, serial, 0, p.done) {
				t.tell(ctx, memberBack)
			}
		}
		e.endProbe(p)
	}
}

// await waits until done is closed, ctx is done, or the timeout has elapsed, unless that is zero. It reports whether
// done is closed.
func (e *Endpoint) await(ctx context.Context, serial uint64, timeout time.Duration, done <-chan struct{}) bool {
	var expired chan struct{}
	if timeout > 0 {
		expired = make(chan struct{})
		defer e.g.Clock().AfterFunc(timeout, func() { close(expired) }).Stop()
	}
	select {
	case <-done:
	case <-expired:
	case <-ctx.Done():
	}
	e.gate("waits", serial, nil)
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// probe returns a call without a request, which succeeds when the dial of c succeeds or c next receives a frame.
func (c *conn) probe() *call {
	p := &call{done: make(chan struct{}), conn: c}
	c.calls[p], c.probes = struct{}{}, append(c.probes, p)
	if c.link != nil {
		c.window.Solicit()
		c.wakeWriter()
	}
	return p
}

// finishProbes is called whenever the member has shown that it is alive.
func (c *conn) finishProbes() {
	for _, p := range c.probes {
		p.finish(nil, false, nil)
		delete(c.calls, p)
	}
	c.probes = nil
}

// endProbe withdraws p if it has not finished.
func (e *Endpoint) endProbe(p *call) {
	e.mu.Lock()
	defer e.mu.Unlock()
	c := p.conn
	if !p.finished {
		c.probes = slices.DeleteFunc(c.probes, func(other *call) bool { return other == p })
		delete(c.calls, p)
		c.closeIfDone()
	}
}
