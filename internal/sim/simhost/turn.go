package simhost

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// call is a blocked call.
type call struct {
	done chan struct{}
	over bool
	err  error
	end  *simnet.ID // of a dial: receives the ID of the link
	port *int       // of a dial: the port of a stream; nil for a link
}

func newCall() *call { return &call{done: make(chan struct{})} }

// finish ends a call. Only the first finish has an effect. mu is held.
func (c *call) finish(err error) {
	if !c.over {
		if c.over = true; err != nil {
			c.err = err
		}
		close(c.done)
	}
}

// callKey is the class and name shared by calls that only their goroutines can tell apart.
type callKey struct {
	class simnet.Class
	key   uint64
}

// queuedCall is a call that waits for its turn.
type queuedCall struct {
	*call
	f         func(*call) (over bool)
	identify  chan struct{} // closed to request the goroutine ID, if several calls share a name
	goroutine uint64        // goroutine ID; 0: not known yet
	turn      uint64        // number among the turns of the run; 0: still waiting
}

// takeTurn blocks until it is the call's turn, and runs f. If f returns false, takeTurn then blocks
// until the call is finished. The end of ctx finishes the call at a turn of its own. If ctx ends
// before the call's turn, f is not run.
//
// If several goroutines make calls of the same name, with number 0, they take turns in the order in which
// they were started, unless the goroutine that starts them moves to another processor meanwhile. Of other
// calls, no two with the same name and number may wait at once.
func (r *Run) takeTurn(ctx context.Context, c simnet.Class, name string, n uint64, f func(*call) (over bool)) error {
	t := &queuedCall{call: newCall(), f: f}
	if ctx.Done() != nil {
		defer context.AfterFunc(ctx, func() {
			r.w.lock()
			defer r.w.unlock()
			switch {
			case r.dead:
			case t.turn == 0:
				t.err = ctx.Err()
			default:
				r.task(0, simnet.Leave, "end of "+name, n|t.turn<<32, func() { t.finish(ctx.Err()) })
			}
		})()
	}
	r.w.lock()
	switch {
	case r.dead:
		t.finish(errDead)
	case n != 0:
		r.register(t.call)
		r.task(0, c, name, n, func() { r.execute(t) })
	default:
		r.register(t.call)
		t.identify = make(chan struct{})
		same := callKey{c, simnet.NameKey(name, 0)}
		r.queued[same] = append(r.queued[same], t)
		r.scheduleCall(same, name)
	}
	r.w.unlock()
	select {
	case <-t.done:
	case <-t.identify:
		who, _ := strconv.ParseUint(goroutines.ID(), 10, 64)
		r.w.lock()
		t.goroutine = who
		r.w.unlock()
		<-t.done
	}
	return t.err
}

// scheduleCall schedules one of the calls that share a name. mu is held.
func (r *Run) scheduleCall(same callKey, name string) {
	r.task(0, same.class, name, 0, func() {
		calls := r.queued[same]
		if len(calls) > 1 && slices.ContainsFunc(calls, func(t *queuedCall) bool { return t.goroutine == 0 }) {
			for _, t := range calls {
				if t.goroutine == 0 {
					close(t.identify)
				}
			}
			r.scheduleCall(same, name) // once the goroutines have set their IDs
			return
		}
		first := slices.MinFunc(calls, func(a, b *queuedCall) int { return cmp.Compare(a.goroutine, b.goroutine) })
		if left := slices.DeleteFunc(calls, func(t *queuedCall) bool { return t == first }); len(left) > 0 {
			r.queued[same] = left
		} else {
			delete(r.queued, same)
		}
		r.execute(first)
	})
}

// execute runs a call at its turn. mu is held.
func (r *Run) execute(t *queuedCall) {
	r.turns++
	t.turn = r.turns
	if t.err != nil || t.f(t.call) { // an error means that the context ended before the turn
		t.finish(nil)
	}
}

// await blocks until something can be received. If f returns true, it is there already, and the
// call returns at its next turn. Otherwise the call returns when it is finished.
func (r *Run) await(name string, n uint64, f func(*call) (there bool)) error {
	k := newCall()
	r.w.lock()
	switch {
	case r.dead:
		k.finish(errDead)
	case f(k):
		r.task(0, simnet.Leave, name, n, func() { k.finish(nil) })
		fallthrough
	default:
		r.register(k)
	}
	r.w.unlock()
	<-k.done
	return k.err
}

// register registers a blocked call, so that the end of the run finishes it. mu is held.
func (r *Run) register(k *call) {
	if len(r.waiting) >= 32 && len(r.waiting) == cap(r.waiting) {
		r.waiting = slices.DeleteFunc(r.waiting, func(c *call) bool { return c.over })
	}
	r.waiting = append(r.waiting, k)
}
