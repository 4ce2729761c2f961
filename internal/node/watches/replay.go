package watches

import (
	"math"

	"github.com/grapevine-go/grapevine/internal/core"
)

// startReplay collects the existing entries for the new watch w in the background, and hands them to w on the event loop.
//
// The loop publishes a change to readers before it queues the change for watches, so the background read may see a
// change that is not in w's queue yet. On the loop, between two steps of the core, every such change has been queued,
// so addReplay can detect the duplicates.
func (d *Dispatcher) startReplay(w *Watch) {
	var replay eventQueue
	began := d.cfg.Jobs.LastStep()

	collect := func() error {
		replay = newReplay(d.existingRecords(w), began)
		return nil
	}
	deliver := func(error) {
		if w.opts.IsSystemConfig {
			replay = d.systemConfigReplay(began)
		}
		w.addReplay(replay)
		d.startWorker(w)
	}
	d.cfg.Jobs.Background(w.opts.Name, collect, deliver)
}

// existingRecords returns the entries that match the patterns of w. It runs on a background goroutine.
func (d *Dispatcher) existingRecords(w *Watch) []*core.Record {
	// For a watch, use the earliest possible time, so that Match includes entries whose TTL has just elapsed.
	// The event loop is about to send the watch an Expired event for each of them. A callback gets no such
	// events, so it uses the current time.
	now := int64(math.MinInt64)
	if w.opts.Callback != nil {
		now = d.cfg.Jobs.Now().Mono
	}

	var recs []*core.Record
	for i := range w.opts.Patterns {
		recs = append(recs, d.cfg.Records.Match(now, &w.opts.Patterns[i])...)
	}
	return recs
}

// systemConfigReplay returns a replay of the last valid system config, even if its entry has been deleted or has expired.
func (d *Dispatcher) systemConfigReplay(began int64) eventQueue {
	rec := d.cfg.System.Load()
	if rec == nil {
		return eventQueue{}
	}
	return newReplay([]*core.Record{rec}, began)
}

// newReplay returns a queue with an Added event for each of recs, in the same order. The second argument is the
// monotonic time at which the watch was registered.
func newReplay(recs []*core.Record, began int64) eventQueue {
	q := eventQueue{events: make([]queuedEvent, len(recs)), size: len(recs)}
	for i, rec := range recs {
		q.events[i] = queuedEvent{rec: rec, kind: core.Added, replay: true, at: began}
	}
	q.find("") // a dummy lookup builds the index q.byKey here, rather than later on the event loop
	return q
}

// addReplay installs the replay ahead of the queued changes, and starts delivery. The replay was collected while
// the loop kept queuing changes, so each queued change may be older or newer than the replayed entry of its key.
// addReplay reconciles the two, so that the consumer sees no duplicates and never goes back to an older value.
func (w *watchQueue) addReplay(replay eventQueue) {
	w.mu.Lock()
	defer w.Signal()
	defer w.unlock()
	if w.isReleased {
		return
	}

	// The map "begun" is needed only with Options.Every. It holds the keys whose first change to deliver has been
	// found. Later changes of those keys are delivered unmodified.
	begun := map[string]bool{}
	for i := 0; i < len(w.live.events); i++ { // removing the last event empties the slice
		n := &w.live.events[i]
		if n.rec == nil || begun[n.rec.Key()] {
			continue
		}

		replayed := replay.find(n.rec.Key())
		switch {
		case replayed == nil && isGone(n.kind): // the consumer never learns of the key
			w.live.remove(n)
		case replayed == nil: // the key is new to the consumer
			n.kind = core.Added
			n.consumerHasKey = false
			begun[n.rec.Key()] = w.opts.Every
		case !n.isNewer(replayed.rec): // the replay already reflects the change
			w.live.remove(n)
		case w.opts.Every:
			begun[n.rec.Key()] = true // an announced entry can expire and then return with the same record
		case isGone(n.kind):
			replay.remove(replayed)
			w.live.remove(n)
		default:
			replay.update(replayed, n.rec)
			w.live.remove(n)
		}
	}

	w.replay = replay
	w.ready = true
}

// isNewer reports whether e describes a later state of its key than rec does.
func (e *queuedEvent) isNewer(rec *core.Record) bool {
	d := core.Compare(e.rec, rec)
	return d > 0 || (d == 0 && e.kind == core.Expired)
}
