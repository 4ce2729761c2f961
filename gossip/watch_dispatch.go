package gossip

import (
	"log/slog"
	"math"
	"sync"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// subscriptions dispatches changes to the registered callbacks and watches, and starts the worker goroutines that
// run callbacks. It is owned by the loop.
type subscriptions struct {
	loopEnv
	calls    pendingCalls
	commands *commands
	records  *readindex.Index
	active   *sync.Map                    // Gossip.watches
	system   *atomic.Pointer[core.Record] // Gossip.system
	nodeName func(NodeID) string

	index    keymatch.Index[*watch]
	matched  []*watch // scratch buffer for notify
	notified []*watch // callbacks that received events in this step and may need a worker
	watches  int      // number of registered watches, not counting callbacks

	// unsettled holds every consumer that a Sync call may have to wait for, so that the call need not visit the idle ones.
	// A consumer enters when it is registered or gets an event, and leaves when a Sync call finds it idle.
	unsettled []*watch
}

// add registers a callback or watch, unless it has already been released.
func (s *subscriptions) add(w *watch) {
	s.commands.dequeued(0)
	if w.isUnregistered.Load() {
		return
	}
	s.active.Store(w, nil)
	s.unsettle(w)
	w.onWorkerExit = func() { s.workerExited(w) }
	for i := range w.patterns {
		s.index.Add(&w.patterns[i], w)
	}
	if w.callback == nil {
		s.watches++
	}
	// A new watch first receives the existing entries, called the replay. Collect them in the background, but hand
	// them to w on the event loop. The loop publishes a change to readers before it queues the change for watches,
	// so the background read may see a change that is not in w's queue yet. On the loop, between two steps of the
	// core, every such change has been queued, so addReplay can detect the duplicates.
	var replay eventQueue
	began := s.clock.LastStep()
	s.jobs.Background(w.name, func() error {
		// For a watch, use the earliest possible time, so that Match includes entries whose TTL has just elapsed.
		// The event loop is about to send the watch an Expired event for each of them. A callback gets no such
		// events, so it uses the current time.
		now := int64(math.MinInt64)
		if w.callback != nil {
			now = s.now().Mono
		}
		var known []*core.Record
		for i := range w.patterns {
			known = append(known, s.records.Match(now, &w.patterns[i])...)
		}
		replay = newReplay(known, began)
		return nil
	}, func(error) {
		if w.isSystemConfig {
			replay = eventQueue{}
			if rec := s.system.Load(); rec != nil { // the last valid config is replayed even if it was deleted or has expired
				replay = newReplay([]*core.Record{rec}, began)
			}
		}
		w.addReplay(replay)
		s.startWorker(w)
	})
}

// remove unregisters a callback or watch, and releases any Sync calls that are waiting for it.
func (s *subscriptions) remove(w *watch) {
	if _, isActive := s.active.LoadAndDelete(w); !isActive {
		return
	}
	for i := range w.patterns {
		s.index.Remove(&w.patterns[i], w)
	}
	if w.callback == nil {
		s.watches--
	}
	s.settle(w)
	w.finishSyncs(nil)
}

// notify queues a published change for each callback and watch whose pattern matches its key.
func (s *subscriptions) notify(c core.Change) {
	switch {
	case c.Kind == core.AddedDead, c.Kind == core.Unchanged,
		(c.Kind == core.Refreshed || c.Kind == core.Moved) && s.watches == 0:
		return
	}
	s.matched = s.index.Match(c.Record.Key(), s.matched[:0])
	for _, w := range s.matched {
		switch {
		case w.isSystemConfig: // skip; the method subscriptions.systemConfig notifies this callback
		case c.Kind == core.Moved:
			if w.wantsOriginChanges {
				s.push(w, core.Change{Kind: core.Refreshed, Record: c.Record})
			}
		case w.callback == nil:
			s.push(w, c)
		case c.Kind != core.Refreshed:
			s.push(w, c)
			s.notified = append(s.notified, w)
		}
	}
	clear(s.matched) // drop the pointers, so that released watches can be garbage-collected
}

// notifyHidden tells the watches that follow hidden entries that the one under the key of rec has changed.
func (s *subscriptions) notifyHidden(rec *core.Record) {
	if s.watches == 0 {
		return
	}
	s.matched = s.index.Match(rec.Key(), s.matched[:0])
	for _, w := range s.matched {
		if w.wantsHidden {
			s.push(w, core.Change{Kind: core.Expired, Record: rec.AsExpired()})
		}
	}
	clear(s.matched)
}

func (s *subscriptions) startWorkers() {
	for _, w := range s.notified {
		s.startWorker(w)
	}
	clear(s.notified)
	s.notified = s.notified[:0]
}

// startWorker starts a goroutine that runs the callback w until its queue is empty. It does nothing if w already
// has a worker or has no events, so an idle callback costs no goroutine.
func (s *subscriptions) startWorker(w *watch) {
	if w.callback == nil || w.isBusy || w.isUnregistered.Load() {
		return
	}
	w.mu.Lock()
	hasWork := w.ready && w.isPending()
	w.unlock()
	if !hasWork {
		return
	}
	w.isBusy = true
	s.jobs.Spawn(w.name, func() {
		defer s.inbox.call(w.onWorkerExit)
		w.runCallback()
	})
}

// runCallback is the body of a worker goroutine. It calls the callback w for each queued event.
func (w *watch) runCallback() {
	for !w.isUnregistered.Load() && !w.stopping.Load() {
		n, ok := w.take(new(Event))
		if !ok {
			return
		}
		w.isCalling = true
		w.stats.callbacks.Add(1)
		err := tasks.Guard(func() error { w.callback(n.rec); return nil })
		w.isCalling = false
		if err != nil {
			w.stats.callbackPanics.Add(1)
			w.report(nodelog.Event{Level: slog.LevelError, Text: "callback panicked", Key: n.rec.Key(), Err: err})
		}
	}
}

// workerExited runs on the loop after a worker has exited, and starts a new one if events have arrived since. A
// callback that called runtime.Goexit is reported as a panic.
func (s *subscriptions) workerExited(w *watch) {
	if w.isBusy = false; w.isCalling {
		w.isCalling = false
		s.stats.callbackPanics.Add(1)
		s.log.Report(nodelog.Event{Level: slog.LevelError, Text: "callback panicked",
			Key: w.current.rec.Key(), Err: tasks.ErrGoexit})
	}
	s.startWorker(w)
}

// systemConfig handles a new value under KeySystemConfig. The value is decoded on the loop so that no update is
// skipped and the last valid config is always retained. Limits.Value bounds the time that decoding takes.
func (s *subscriptions) systemConfig(rec *core.Record) {
	if last := s.system.Load(); last != nil && last.Value() == rec.Value() {
		return
	}
	if _, err := decodeSystemConfig([]byte(rec.Value())); err != nil {
		s.stats.badSystemConfigs.Add(1)
		writer := Peer{NodeID: s.writerOf(rec), Name: s.nodeName(s.writerOf(rec))}
		s.log.Report(nodelog.Event{Level: slog.LevelWarn, Text: "ignored an invalid system config",
			Peer: writer.logged(), AboutSelf: writer.NodeID == s.self(), Key: rec.Key(), Err: err})
		return
	}
	s.system.Store(rec)
	for _, w := range s.index.Match(KeySystemConfig, nil) {
		if w.isSystemConfig {
			s.push(w, core.Change{Kind: core.Updated, Record: rec})
			s.notified = append(s.notified, w)
		}
	}
}

// await makes the Sync call c wait until callbacks and watches have handled their queued events. It returns false
// if there is nothing to wait for.
func (s *subscriptions) await(c *command) (pending bool) {
	call := &syncCall{c: c, calls: s.calls}
	for i := len(s.unsettled) - 1; i >= 0; i-- {
		if w := s.unsettled[i]; w.await(call) {
			s.settle(w)
		}
	}
	return call.remaining > 0
}

// push queues a change for the consumer of w.
func (s *subscriptions) push(w *watch, c core.Change) {
	s.unsettle(w)
	w.push(c)
}

// unsettle adds w to s.unsettled if Sync calls wait for its consumer.
func (s *subscriptions) unsettle(w *watch) {
	if w.opts.Sync && w.unsettledAt == 0 {
		s.unsettled = append(s.unsettled, w)
		w.unsettledAt = len(s.unsettled)
	}
}

// settle replaces w, if it is in s.unsettled, with the last element.
func (s *subscriptions) settle(w *watch) {
	if w.unsettledAt == 0 {
		return
	}
	last := len(s.unsettled) - 1
	moved := s.unsettled[last]
	s.unsettled[w.unsettledAt-1], moved.unsettledAt = moved, w.unsettledAt
	s.unsettled[last], w.unsettledAt = nil, 0
	s.unsettled = shrink.Slice(s.unsettled[:last])
}
