package watches

import (
	"context"
	"iter"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/contexts"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/stalls"
)

// An Item is an event in the form in which a consumer takes it. Its Record is shared, and must not be modified. The
// Record is nil if the Item marks the end of the replay; see Options.Mark.
type Item struct {
	core.Change
	Replay  bool   // whether the entry existed before the watch began
	Dropped uint64 // the number of events that were dropped before this one
}

// A Watch is one subscription to changes, with the queue of its events. It has a single consumer, which is either a
// goroutine that takes the events or, if Options.Callback is set, a worker.
type Watch struct {
	watchQueue
	isUnregistered atomic.Bool // whether Release has been called

	unsettledAt int // 1 plus the index in Dispatcher.unsettled, or 0; accessed only by the event loop

	// The remaining fields are used only for callbacks. A callback runs on a worker goroutine, which exits when the
	// queue is empty.
	isBusy       bool   // a worker is running; accessed only by the event loop
	isCalling    bool   // the callback is executing; accessed by the worker, and by the loop after the worker has exited
	onWorkerExit func() // called on the event loop each time a worker exits
}

// New returns a Watch that keeps using cfg. It receives no events until it is passed to [Dispatcher.Add].
func New(cfg *Config, opts Options) *Watch {
	return &Watch{watchQueue: watchQueue{
		cfg:  cfg,
		opts: opts,
		wake: make(chan struct{}, 1),

		activity: activityOf(&opts),
	}}
}

// activityOf returns the value of watchQueue.activity.
func activityOf(opts *Options) *stalls.Activity {
	switch {
	case opts.Callback != nil:
		return &stalls.Activity{Name: opts.Name, Hint: "the callback gets no further changes, and Sync and WaitReady wait for it; " +
			"do not call those or Node.Join from a callback, and move work that blocks to another goroutine"}
	case opts.Sync:
		return &stalls.Activity{Name: opts.Name, Hint: "Sync and WaitReady wait for the consumer of this watch, as its options ask; " +
			"keep iterating, and do not call those from the loop"}
	}
	return nil
}

// Name returns Options.Name. Any goroutine may call it.
func (w *Watch) Name() string { return w.opts.Name }

// Woken returns a channel that receives a value when an event may be available. Only the consumer may receive from it.
func (w *Watch) Woken() <-chan struct{} { return w.wake }

// IsMarked reports whether the consumer has taken the end of the replay. Only the consumer may call it.
func (w *Watch) IsMarked() bool { return w.isMarked }

// Release frees the queue of w, and asks the event loop to unregister w. It does not wait for a running callback. Any
// goroutine may call it, any number of times.
func (w *Watch) Release() {
	if w.isUnregistered.Swap(true) {
		return
	}

	w.mu.Lock()
	w.isReleased = true
	w.replay = eventQueue{}
	w.live = eventQueue{}
	w.unlock()

	w.cfg.Unregister(w)
	if w.opts.OnRelease != nil {
		w.opts.OnRelease()
	}
}

// Iterate returns a single-use iterator over the values that the function try makes from the events of w. That function
// must not block, and returns false if it has no value yet. It runs on the iterating goroutine, which is the consumer of w.
//
// The iteration ends when ctx is done or the node is stopping. The watch is released when the iteration ends for any
// reason, or when ctx is done, even if the iteration has not begun.
func Iterate[E any](ctx context.Context, w *Watch, try func() (E, bool)) iter.Seq[E] {
	stop := context.AfterFunc(ctx, w.Release)
	var begun atomic.Bool

	return func(yield func(E) bool) {
		if begun.Swap(true) {
			return
		}
		defer func() {
			stop()
			w.Release()
		}()

		for {
			e, ok := next(ctx, w, try)
			if !ok || !yield(e) {
				return
			}
		}
	}
}

// next calls the non-blocking function "try" each time w is woken, until that function returns a value. It returns
// false if ctx is done or the node is stopping.
func next[E any](ctx context.Context, w *Watch, try func() (E, bool)) (E, bool) {
	for {
		if contexts.Err(ctx) != nil || w.cfg.Stopping.Load() {
			var none E
			return none, false
		}
		if e, ok := try(); ok {
			return e, true
		}

		select {
		case <-w.wake:
		case <-ctx.Done():
		case <-w.cfg.Stopped:
		}
		w.cfg.Gate(w.opts.Name + w.opts.Ticket)
	}
}
