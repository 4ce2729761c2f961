// Package watches queues the changes of a node's entries for its watches and callbacks, and runs the callbacks.
package watches

import (
	"context"
	"iter"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// Config holds the dependencies that all watches of a node share. Its functions must be safe for concurrent use.
type Config struct {
	Clock      *jobs.Clock
	Counters   *Counters
	Stopping   *atomic.Bool        // whether the node has begun to stop
	Stopped    <-chan struct{}     // closed after Stopping is set
	Post       func(func())        // queues a function to run on the event loop
	Unregister func(*Watch)        // queues a call of Dispatcher.Remove
	Report     func(nodelog.Event) // logs an event
	Gate       func(what string)   // see simhook.Scheduler
}

// Counters holds the totals of all watches and callbacks of a node.
type Counters struct {
	Calls, Coalesced, Panics atomic.Uint64 // of callbacks
	Dropped                  atomic.Uint64 // events that did not fit in Options.Buffer
	Queued                   atomic.Int64  // events that are queued now
}

// Options describes a Watch.
type Options struct {
	Patterns []keymatch.Pattern // the watch receives keys that match any of these
	Name     string             // identifies the watch in logs and goroutine names
	Ticket   string             // orders watches with the same name in a simulation

	// See gossip.WatchOptions.
	Redundant, Every, SkipOwn, Mark, Sync bool
	Buffer                                int

	// OriginChanges makes the watch also report an entry whose value is unchanged but whose writer may have
	// changed, as when an entry restored from the Store is replaced by the cluster's copy.
	OriginChanges bool

	Hidden bool // whether the watch also reports each change of a hidden, announced entry, as Expired

	// Callback receives each new value, but no deletions or expirations. It is nil for a watch, whose consumer
	// iterates over the events.
	Callback       func(*core.Record)
	IsSystemConfig bool // the callback receives the last valid system config, even if deleted or expired
}

// An Item is an event as a consumer takes it. Its Record is nil if it marks the end of the replay.
type Item struct {
	core.Change
	Replay  bool   // whether the entry existed before the watch began
	Dropped uint64 // the number of events that were dropped before this one
}

// A Watch is one subscription to changes.
type Watch struct {
	watchQueue
	isUnregistered atomic.Bool

	unsettledAt int // 1 plus the index in Dispatcher.unsettled, or 0; accessed only by the event loop

	// The remaining fields are used only for callbacks. A callback runs on a worker goroutine, which exits when the
	// queue is empty.
	isBusy       bool   // a worker is running; accessed only by the event loop
	isCalling    bool   // the callback is executing; accessed only by the worker
	onWorkerExit func() // called on the event loop each time a worker exits
}

// New returns a Watch. It receives no events until it is passed to Dispatcher.Add.
func New(cfg *Config, opts Options) *Watch {
	return &Watch{watchQueue: watchQueue{cfg: cfg, opts: opts, wake: make(chan struct{}, 1)}}
}

// Name returns Options.Name.
func (w *Watch) Name() string { return w.opts.Name }

// Woken returns a channel that receives a value when an event may be available.
func (w *Watch) Woken() <-chan struct{} { return w.wake }

// IsMarked reports whether the consumer has taken the end of the replay. Only the consumer may call it.
func (w *Watch) IsMarked() bool { return w.isMarked }

// Release unregisters w and frees its queue. It is idempotent.
func (w *Watch) Release() {
	if w.isUnregistered.Swap(true) {
		return
	}
	w.mu.Lock()
	w.isReleased = true
	w.replay, w.live = eventQueue{}, eventQueue{}
	w.unlock()
	w.cfg.Unregister(w)
}

// Iterate returns a single-use iterator that gets its values by calling the non-blocking function "try". It
// releases w when the iteration stops or ctx is done.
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
func next[E any](ctx context.Context, w *Watch, try func() (E, bool)) (e E, ok bool) {
	for {
		if ctx.Err() != nil || w.cfg.Stopping.Load() {
			return e, false
		}
		if e, ok = try(); ok {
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
