package watches

import (
	"slices"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/shrink"
)

// A syncCall is a Sync call that the core has processed, but that is still waiting for callbacks and watches. Only the
// event loop may access its fields.
type syncCall struct {
	abandoned *atomic.Bool // set when the caller has given up
	done      func()       // completes the call
	remaining int          // number of callbacks and watches that still have earlier events to handle
}

// finish records that one callback or watch has handled all events that preceded the Sync call. When none remain,
// it completes the Sync call.
func (s *syncCall) finish() {
	s.remaining--
	if s.remaining == 0 {
		s.done()
	}
}

// Await implements Gossip.Sync. It calls done on the event loop once each consumer with Options.Sync has handled the
// events that are queued for it now, or has been removed. If there is nothing to wait for, it returns false and never
// calls done.
//
// Any goroutine may set abandoned when the caller gives up. The function done may then never be called.
func (d *Dispatcher) Await(abandoned *atomic.Bool, done func()) (pending bool) {
	call := &syncCall{abandoned: abandoned, done: done}
	// Iterate backward, because settle moves the last element.
	for i := len(d.unsettled) - 1; i >= 0; i-- {
		w := d.unsettled[i]
		isSettled := w.await(call)
		w.watchSyncs()
		if isSettled {
			d.settle(w)
		}
	}
	return call.remaining > 0
}

// Unsettled returns the number of consumers that the next call of Await visits. It lets tests check that a Sync call
// spends no time on idle consumers.
func (d *Dispatcher) Unsettled() int { return len(d.unsettled) }

// unsettle adds w to d.unsettled if Sync calls wait for its consumer.
func (d *Dispatcher) unsettle(w *Watch) {
	if w.opts.Sync && w.unsettledAt == 0 {
		d.unsettled = append(d.unsettled, w)
		w.unsettledAt = len(d.unsettled)
	}
}

// settle removes w from d.unsettled, if it is there, by moving the last element to its place.
func (d *Dispatcher) settle(w *Watch) {
	if w.unsettledAt == 0 {
		return
	}

	last := len(d.unsettled) - 1
	moved := d.unsettled[last]
	d.unsettled[w.unsettledAt-1] = moved
	moved.unsettledAt = w.unsettledAt

	w.unsettledAt = 0 // after the move, because moved may be w
	d.unsettled[last] = nil
	d.unsettled = shrink.Slice(d.unsettled[:last])
}

// await queues a barrier that holds up the Sync call s until the consumer has handled all earlier
// events. It does nothing if the consumer is idle or Options.Sync is not set. It also drops Sync calls whose
// callers have given up, so that they do not accumulate behind a stuck consumer.
//
// The result is true if no later Sync call can have to wait for the consumer, unless another event is queued.
func (w *watchQueue) await(s *syncCall) (isSettled bool) {
	w.syncs = slices.DeleteFunc(w.syncs, func(old *syncCall) bool { return old.abandoned.Load() })

	w.mu.Lock()
	defer w.unlock()
	if !w.opts.Sync || w.isReleased || (w.ready && !w.isPending()) {
		// A mark that is still to be taken makes the consumer busy without another event being queued.
		return !w.opts.Mark || w.isMarked
	}

	w.dropAbandonedBarriers()
	w.live.push(queuedEvent{sync: s})
	w.syncs = append(w.syncs, s)
	s.remaining++
	return false
}

// dropAbandonedBarriers removes the barriers of abandoned Sync calls that follow the last queued event. The caller must
// hold w.mu.
func (w *watchQueue) dropAbandonedBarriers() {
	// Check the size in each round, because removing the last element empties the slice.
	for i := len(w.live.events) - 1; i >= 0 && w.live.size > 0; i-- {
		e := &w.live.events[i]
		if e.rec != nil {
			return
		}
		if e.sync != nil && e.sync.abandoned.Load() {
			w.live.remove(e)
		}
	}
}

// syncReached tells the loop that the consumer has handled all events before the barrier of s.
func (w *watchQueue) syncReached(s *syncCall) {
	w.cfg.Post(func() { w.finishSyncs(s) })
}

// finishSyncs releases the Sync call s from waiting for this consumer, or all Sync calls if s is nil. It runs on
// the loop.
func (w *watchQueue) finishSyncs(s *syncCall) {
	w.syncs = slices.DeleteFunc(w.syncs, func(other *syncCall) bool {
		if s != nil && s != other {
			return false
		}
		other.finish()
		return true
	})
	w.watchSyncs()
}

// watchSyncs has the consumer watched for as long as Sync calls wait for it. It runs on the loop after w.syncs has changed. A
// callback is watched whenever it has a worker.
func (w *watchQueue) watchSyncs() {
	switch {
	case w.opts.Callback != nil:
	case len(w.syncs) > 0:
		w.cfg.Stalls.Begin(w.activity)
	default:
		w.cfg.Stalls.End(w.activity)
	}
}
