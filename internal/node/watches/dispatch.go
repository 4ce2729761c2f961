package watches

import (
	"log/slog"
	"math"
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// LoopConfig holds the dependencies of a Dispatcher.
type LoopConfig struct {
	Jobs    *jobs.Runner
	Log     *nodelog.Log
	Records *readindex.Index
	Active  *sync.Map                    // receives the set of registered watches, keyed by *Watch
	System  *atomic.Pointer[core.Record] // the latest valid system config, or nil
}

// A Dispatcher dispatches changes to the registered callbacks and watches, and starts the worker goroutines that
// run callbacks. It is owned by the loop.
type Dispatcher struct {
	cfg LoopConfig

	index    keymatch.Index[*Watch]
	matched  []*Watch // scratch buffer for notify
	notified []*Watch // callbacks that received events in this step and may need a worker
	watches  int      // number of registered watches, not counting callbacks

	// unsettled holds every consumer that a Sync call may have to wait for, so that the call need not visit the idle ones.
	// A consumer enters when it is registered or gets an event, and leaves when a Sync call finds it idle.
	unsettled []*Watch
}

// NewDispatcher returns a Dispatcher without watches.
func NewDispatcher(cfg LoopConfig) *Dispatcher { return &Dispatcher{cfg: cfg} }

// Add registers a callback or watch, unless it has already been released.
func (s *Dispatcher) Add(w *Watch) {
	if w.isUnregistered.Load() {
		return
	}
	s.cfg.Active.Store(w, nil)
	s.unsettle(w)
	w.onWorkerExit = func() { s.workerExited(w) }
	for i := range w.opts.Patterns {
		s.index.Add(&w.opts.Patterns[i], w)
	}
	if w.opts.Callback == nil {
		s.watches++
	}
	// A new watch first receives the existing entries, called the replay. Collect them in the background, but hand
	// them to w on the event loop. The loop publishes a change to readers before it queues the change for watches,
	// so the background read may see a change that is not in w's queue yet. On the loop, between two steps of the
	// core, every such change has been queued, so addReplay can detect the duplicates.
	var replay eventQueue
	began := s.cfg.Jobs.LastStep()
	s.cfg.Jobs.Background(w.opts.Name, func() error {
		// For a watch, use the earliest possible time, so that Match includes entries whose TTL has just elapsed.
		// The event loop is about to send the watch an Expired event for each of them. A callback gets no such
		// events, so it uses the current time.
		now := int64(math.MinInt64)
		if w.opts.Callback != nil {
			now = s.cfg.Jobs.Now().Mono
		}
		var known []*core.Record
		for i := range w.opts.Patterns {
			known = append(known, s.cfg.Records.Match(now, &w.opts.Patterns[i])...)
		}
		replay = newReplay(known, began)
		return nil
	}, func(error) {
		if w.opts.IsSystemConfig {
			replay = eventQueue{}
			if rec := s.cfg.System.Load(); rec != nil { // the last valid config is replayed even if it was deleted or has expired
				replay = newReplay([]*core.Record{rec}, began)
			}
		}
		w.addReplay(replay)
		s.startWorker(w)
	})
}

// Remove unregisters a callback or watch, and releases any Sync calls that are waiting for it.
func (s *Dispatcher) Remove(w *Watch) {
	if _, isActive := s.cfg.Active.LoadAndDelete(w); !isActive {
		return
	}
	for i := range w.opts.Patterns {
		s.index.Remove(&w.opts.Patterns[i], w)
	}
	if w.opts.Callback == nil {
		s.watches--
	}
	s.settle(w)
	w.finishSyncs(nil)
}

// Notify queues a published change for each callback and watch whose pattern matches its key.
func (s *Dispatcher) Notify(c core.Change) {
	switch {
	case c.Kind == core.AddedDead, c.Kind == core.Unchanged,
		(c.Kind == core.Refreshed || c.Kind == core.Moved) && s.watches == 0:
		return
	}
	s.matched = s.index.Match(c.Record.Key(), s.matched[:0])
	for _, w := range s.matched {
		switch {
		case w.opts.IsSystemConfig: // skip; the method NotifySystemConfig notifies this callback
		case c.Kind == core.Moved:
			if w.opts.OriginChanges {
				s.push(w, core.Change{Kind: core.Refreshed, Record: c.Record})
			}
		case w.opts.Callback == nil:
			s.push(w, c)
		case c.Kind != core.Refreshed:
			s.push(w, c)
			s.notified = append(s.notified, w)
		}
	}
	clear(s.matched) // drop the pointers, so that released watches can be garbage-collected
}

// NotifyHidden tells the watches that follow hidden entries that the one under the key of rec has changed.
func (s *Dispatcher) NotifyHidden(rec *core.Record) {
	if s.watches == 0 {
		return
	}
	s.matched = s.index.Match(rec.Key(), s.matched[:0])
	for _, w := range s.matched {
		if w.opts.Hidden {
			s.push(w, core.Change{Kind: core.Expired, Record: rec.AsExpired()})
		}
	}
	clear(s.matched)
}

func (s *Dispatcher) StartWorkers() {
	for _, w := range s.notified {
		s.startWorker(w)
	}
	clear(s.notified)
	s.notified = s.notified[:0]
}

// startWorker starts a goroutine that runs the callback w until its queue is empty. It does nothing if w already
// has a worker or has no events, so an idle callback costs no goroutine.
func (s *Dispatcher) startWorker(w *Watch) {
	if w.opts.Callback == nil || w.isBusy || w.isUnregistered.Load() {
		return
	}
	w.mu.Lock()
	hasWork := w.ready && w.isPending()
	w.unlock()
	if !hasWork {
		return
	}
	w.isBusy = true
	s.cfg.Jobs.Spawn(w.opts.Name, func() {
		defer s.cfg.Jobs.Post(w.onWorkerExit)
		w.runCallback()
	})
}

// runCallback is the body of a worker goroutine. It calls the callback w for each queued event.
func (w *Watch) runCallback() {
	for !w.isUnregistered.Load() && !w.cfg.Stopping.Load() {
		n, ok := w.Take()
		if !ok {
			return
		}
		w.isCalling = true
		w.cfg.Counters.Calls.Add(1)
		err := tasks.Guard(func() error { w.opts.Callback(n.Record); return nil })
		w.isCalling = false
		if err != nil {
			w.cfg.Counters.Panics.Add(1)
			w.cfg.Report(nodelog.Event{Level: slog.LevelError, Text: "callback panicked", Key: n.Record.Key(), Err: err})
		}
	}
}

// workerExited runs on the loop after a worker has exited, and starts a new one if events have arrived since. A
// callback that called runtime.Goexit is reported as a panic.
func (s *Dispatcher) workerExited(w *Watch) {
	w.isBusy = false
	if w.isCalling {
		w.isCalling = false
		w.cfg.Counters.Panics.Add(1)
		s.cfg.Log.Report(nodelog.Event{Level: slog.LevelError, Text: "callback panicked",
			Key: w.current.rec.Key(), Err: tasks.ErrGoexit})
	}
	s.startWorker(w)
}

// NotifySystemConfig queues a new, valid system config for the callbacks that have Options.IsSystemConfig.
func (s *Dispatcher) NotifySystemConfig(rec *core.Record) {
	for _, w := range s.index.Match(rec.Key(), nil) {
		if w.opts.IsSystemConfig {
			s.push(w, core.Change{Kind: core.Updated, Record: rec})
			s.notified = append(s.notified, w)
		}
	}
}

// A syncCall is a Sync call that the core has processed, but that is still waiting for callbacks and watches.
type syncCall struct {
	abandoned *atomic.Bool
	done      func()
	remaining int // number of callbacks and watches that still have earlier events to handle
}

// finish records that one callback or watch has handled all events that preceded the Sync call. When none remain,
// it completes the Sync call.
func (s *syncCall) finish() {
	s.remaining--
	if s.remaining == 0 {
		s.done()
	}
}

// Unsettled returns the number of consumers that the next call of Await visits.
func (s *Dispatcher) Unsettled() int { return len(s.unsettled) }

// Await calls done once callbacks and watches have handled their queued events. It may forget the call after abandoned
// is set. It returns false, and does not call done, if there is nothing to wait for.
func (s *Dispatcher) Await(abandoned *atomic.Bool, done func()) (pending bool) {
	call := &syncCall{abandoned: abandoned, done: done}
	for i := len(s.unsettled) - 1; i >= 0; i-- {
		if w := s.unsettled[i]; w.await(call) {
			s.settle(w)
		}
	}
	return call.remaining > 0
}

// push queues a change for the consumer of w.
func (s *Dispatcher) push(w *Watch, c core.Change) {
	s.unsettle(w)
	w.push(c)
}

// unsettle adds w to s.unsettled if Sync calls wait for its consumer.
func (s *Dispatcher) unsettle(w *Watch) {
	if w.opts.Sync && w.unsettledAt == 0 {
		s.unsettled = append(s.unsettled, w)
		w.unsettledAt = len(s.unsettled)
	}
}

// settle replaces w, if it is in s.unsettled, with the last element.
func (s *Dispatcher) settle(w *Watch) {
	if w.unsettledAt == 0 {
		return
	}
	last := len(s.unsettled) - 1
	moved := s.unsettled[last]
	s.unsettled[w.unsettledAt-1], moved.unsettledAt = moved, w.unsettledAt
	s.unsettled[last], w.unsettledAt = nil, 0
	s.unsettled = shrink.Slice(s.unsettled[:last])
}
