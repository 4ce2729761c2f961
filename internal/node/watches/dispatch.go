package watches

import (
	"log/slog"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// A Dispatcher passes changes to the registered callbacks and watches, and starts the worker goroutines that run
// callbacks. Only the event loop may use it.
type Dispatcher struct {
	cfg LoopConfig

	index    keymatch.Index[*Watch]
	matched  []*Watch // scratch buffer for Notify and NotifyHidden
	notified []*Watch // callbacks that received events in this step and may need a worker
	watches  int      // number of registered watches, not counting callbacks

	// unsettled holds every consumer that a Sync call may have to wait for, so that the call need not visit the idle ones.
	// A consumer enters when it is registered or gets an event, and leaves when a Sync call finds it idle.
	unsettled []*Watch
}

// NewDispatcher returns a Dispatcher without watches.
func NewDispatcher(cfg LoopConfig) *Dispatcher { return &Dispatcher{cfg: cfg} }

// Add registers a callback or watch and starts to collect its replay, unless it has already been released.
func (d *Dispatcher) Add(w *Watch) {
	if w.isUnregistered.Load() {
		return
	}

	d.cfg.Active.Store(w, nil)
	d.unsettle(w)
	w.onWorkerExit = func() { d.workerExited(w) }
	for i := range w.opts.Patterns {
		d.index.Add(&w.opts.Patterns[i], w)
	}
	if w.opts.Callback == nil {
		d.watches++
	}

	d.startReplay(w)
}

// Remove unregisters a callback or watch, and releases any Sync calls that are waiting for it.
func (d *Dispatcher) Remove(w *Watch) {
	_, wasActive := d.cfg.Active.LoadAndDelete(w)
	if !wasActive {
		return
	}

	for i := range w.opts.Patterns {
		d.index.Remove(&w.opts.Patterns[i], w)
	}
	if w.opts.Callback == nil {
		d.watches--
	}

	d.settle(w)
	w.finishSyncs(nil)
}

// Notify queues a change for each callback and watch whose pattern matches its key. The change must already be visible in
// LoopConfig.Records. Callbacks do not run until [Dispatcher.StartWorkers] is called.
func (d *Dispatcher) Notify(c core.Change) {
	switch c.Kind {
	case core.AddedDead, core.Unchanged: // readers see no difference
		return
	case core.Refreshed, core.Moved: // the value is the same, so callbacks are not called
		if d.watches == 0 {
			return
		}
	}

	d.matched = d.index.Match(c.Record.Key(), d.matched[:0])
	for _, w := range d.matched {
		switch {
		case w.opts.IsSystemConfig:
			// Only NotifySystemConfig notifies this callback.
		case c.Kind == core.Moved:
			if w.opts.OriginChanges {
				d.push(w, core.Change{Kind: core.Refreshed, Record: c.Record})
			}
		case w.opts.Callback == nil:
			d.push(w, c)
		case c.Kind != core.Refreshed:
			d.push(w, c)
			d.notified = append(d.notified, w)
		}
	}
	clear(d.matched) // drop the pointers, so that released watches can be garbage-collected
}

// NotifyHidden reports a change of an announced entry that is hidden from readers. It queues an Expired event for each
// watch that has Options.Hidden and matches the key of rec.
func (d *Dispatcher) NotifyHidden(rec *core.Record) {
	if d.watches == 0 {
		return
	}

	d.matched = d.index.Match(rec.Key(), d.matched[:0])
	for _, w := range d.matched {
		if w.opts.Hidden {
			d.push(w, core.Change{Kind: core.Expired, Record: rec.AsExpired()})
		}
	}
	clear(d.matched)
}

// NotifySystemConfig queues a new, valid system config for the callbacks that have Options.IsSystemConfig. They do not run
// until [Dispatcher.StartWorkers] is called.
func (d *Dispatcher) NotifySystemConfig(rec *core.Record) {
	for _, w := range d.index.Match(rec.Key(), nil) {
		if w.opts.IsSystemConfig {
			d.push(w, core.Change{Kind: core.Updated, Record: rec})
			d.notified = append(d.notified, w)
		}
	}
}

// push queues a change for the consumer of w.
func (d *Dispatcher) push(w *Watch, c core.Change) {
	d.unsettle(w)
	w.push(c)
}

// StartWorkers starts a worker for each callback that has been notified since the previous call and has no worker. The
// loop calls it after it has queued all changes of a step.
func (d *Dispatcher) StartWorkers() {
	for _, w := range d.notified {
		d.startWorker(w)
	}
	clear(d.notified)
	d.notified = d.notified[:0]
}

// startWorker starts a goroutine that runs the callback w until its queue is empty. It does nothing if w already
// has a worker or has no events, so an idle callback costs no goroutine.
func (d *Dispatcher) startWorker(w *Watch) {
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
	w.cfg.Stalls.Begin(w.activity)
	d.cfg.Jobs.Spawn(w.opts.Name, func() {
		defer d.cfg.Jobs.Post(w.onWorkerExit)
		w.runCallback()
	})
}

// runCallback is the body of a worker goroutine. It calls the callback w for each queued event.
func (w *Watch) runCallback() {
	for !w.isUnregistered.Load() && !w.cfg.Stopping.Load() {
		item, ok := w.Take()
		if !ok {
			return
		}

		w.isCalling = true
		w.cfg.Counters.Calls.Add(1)
		err := callout.Call(w.opts.Name, func() error {
			w.opts.Callback(item.Record)
			return nil
		})
		w.isCalling = false

		if err != nil {
			w.cfg.Counters.Panics.Add(1)
			w.cfg.Report(nodelog.Event{
				Level: slog.LevelError,
				Text:  "callback panicked",
				Key:   item.Record.Key(),
				Err:   err,
			})
		}
	}
}

// workerExited runs on the loop after a worker has exited, and starts a new one if events have arrived since. A
// callback that called runtime.Goexit is reported as a panic.
func (d *Dispatcher) workerExited(w *Watch) {
	w.isBusy = false
	w.cfg.Stalls.End(w.activity)
	if w.isCalling {
		w.isCalling = false
		w.cfg.Counters.Panics.Add(1)
		d.cfg.Log.Report(nodelog.Event{
			Level: slog.LevelError,
			Text:  "callback panicked",
			Key:   w.current.rec.Key(),
			Err:   callout.Exited(w.opts.Name),
		})
	}
	d.startWorker(w)
}
