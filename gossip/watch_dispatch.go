package gossip

import (
	"log/slog"
	"math"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/keymatch"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
)

// subscriptions passes changes to callbacks and watches, and runs the workers of callbacks. It belongs to the
// loop.
type subscriptions struct {
	*loop
	index    keymatch.Index[*watch]
	matched  []*watch // reused by notify
	notified []*watch // callbacks with new events in this step
	watches  int      // how many index has that are no callbacks
}

// add adds a callback or a watch, unless it was released before.
func (s *subscriptions) add(w *watch) {
	s.g.commands.dequeued(0)
	if w.isUnregistered.Load() {
		return
	}
	s.g.watches.Store(w, nil)
	w.onWorkerExit = func() { s.workerExited(w) }
	for i := range w.patterns {
		s.index.Add(&w.patterns[i], w)
	}
	if w.callback == nil {
		s.watches++
	}
	// Read the known infos on a goroutine, and then add the replay. The loop publishes a change to readers
	// before it queues the change for watches. So only there, between two steps, has w got every change that
	// the goroutine can have read, and addReplay can drop duplicates.
	var replay eventQueue
	began := s.g.lastInput.Load()
	s.background(w.name, func() error {
		now := int64(math.MinInt64) // includes infos whose TTL has ended: the loop will queue Expired
		if w.callback != nil {
			now = s.g.now().Mono
		}
		var known []*core.Record
		for i := range w.patterns {
			known = append(known, s.g.records.Match(now, &w.patterns[i])...)
		}
		replay = newReplay(known, began)
		return nil
	}, func(error) {
		if w.isSystemConfig {
			replay = eventQueue{}
			if rec := s.g.system.Load(); rec != nil { // also if it has ended
				replay = newReplay([]*core.Record{rec}, began)
			}
		}
		w.addReplay(replay)
		s.startWorker(w)
	})
}

func (s *subscriptions) remove(w *watch) {
	if _, isActive := s.g.watches.LoadAndDelete(w); !isActive {
		return
	}
	for i := range w.patterns {
		s.index.Remove(&w.patterns[i], w)
	}
	if w.callback == nil {
		s.watches--
	}
	w.finishSyncs(nil)
}

// notify queues a published change for the callbacks and watches whose pattern matches.
func (s *subscriptions) notify(c core.Change) {
	switch {
	case c.Kind == core.Buried, c.Kind == core.Unchanged,
		(c.Kind == core.Refreshed || c.Kind == core.Moved) && s.watches == 0:
		return
	}
	s.matched = s.index.Match(c.Record.Key(), s.matched[:0])
	for _, w := range s.matched {
		switch {
		case w.isSystemConfig: // see systemConfig
		case c.Kind == core.Moved:
			if w.wantsOriginChanges {
				w.push(core.Change{Kind: core.Refreshed, Record: c.Record})
			}
		case w.callback == nil:
			w.push(c)
		case c.Kind != core.Refreshed:
			w.push(c)
			s.notified = append(s.notified, w)
		}
	}
	clear(s.matched) // so that released watches can be freed
}

func (s *subscriptions) startWorkers() {
	for _, w := range s.notified {
		s.startWorker(w)
	}
	clear(s.notified)
	s.notified = s.notified[:0]
}

// startWorker starts a goroutine that calls a callback as long as there are events, unless one runs.
func (s *subscriptions) startWorker(w *watch) {
	if w.callback == nil || w.isBusy || w.isUnregistered.Load() {
		return
	}
	w.mu.Lock()
	hasWork := w.ready && w.isPending()
	w.mu.Unlock()
	if !hasWork {
		return
	}
	w.isBusy = true
	s.spawn(w.name, func() {
		defer s.g.inbox.call(w.onWorkerExit)
		s.g.runCallback(w)
	})
}

// runCallback calls a callback for the events that are queued.
func (g *Gossip) runCallback(w *watch) {
	for !w.isUnregistered.Load() && !g.stopping.Load() {
		n, ok := w.take(new(Event))
		if !ok {
			return
		}
		w.isCalling = true
		g.stats.callbacks.Add(1)
		err := tasks.Guard(func() error { w.callback(n.rec); return nil })
		w.isCalling = false
		if err != nil {
			g.stats.callbackPanics.Add(1)
			g.report(logEvent{level: slog.LevelError, text: "callback panicked", key: n.rec.Key(), err: err})
		}
	}
}

// workerExited starts the next worker, if there is work. A call that ended its goroutine counts as a panic.
func (s *subscriptions) workerExited(w *watch) {
	if w.isBusy = false; w.isCalling {
		w.isCalling = false
		s.g.stats.callbackPanics.Add(1)
		s.report(logEvent{level: slog.LevelError, text: "callback panicked",
			key: w.current.rec.Key(), err: tasks.ErrGoexit})
	}
	s.startWorker(w)
}

// systemConfig handles a new value under KeySystemConfig. The loop decodes it here, so that it
// always keeps the last good one. Limits.Value bounds the work.
func (s *subscriptions) systemConfig(rec *core.Record) {
	g := s.g
	if last := g.system.Load(); last != nil && last.Value() == rec.Value() {
		return
	}
	if _, err := decodeSystemConfig([]byte(rec.Value())); err != nil {
		g.stats.badSystemConfigs.Add(1)
		writer := Peer{NodeID: g.writerOf(rec), Name: g.NodeName(g.writerOf(rec))}
		s.report(logEvent{level: slog.LevelWarn, text: "ignored an invalid system config",
			peer: writer, aboutSelf: writer.NodeID == g.GetNodeID(), key: rec.Key(), err: err})
		return
	}
	g.system.Store(rec)
	for _, w := range s.index.Match(KeySystemConfig, nil) {
		if w.isSystemConfig {
			w.push(core.Change{Kind: core.Updated, Record: rec})
			s.notified = append(s.notified, w)
		}
	}
}

// await has c, a Sync, wait for callbacks and watches. It reports whether there are any to wait for.
func (s *subscriptions) await(c *command) (pending bool) {
	call := &syncCall{c: c, calls: s.calls}
	s.index.Each(func(w *watch) { w.await(call) })
	return call.remaining > 0
}
