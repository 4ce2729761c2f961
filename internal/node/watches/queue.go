package watches

import (
	"cmp"
	"sync"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/node/stalls"
)

// A watchQueue buffers events between the loop, which produces them, and the consumer of one watch or callback.
//
// The consumer first receives the replay, which has the entries that existed when the watch began, and then the
// live changes. Unless Options.Every is set, changes of the same key are merged, so the queue is bounded by
// the number of keys however slow the consumer is.
//
// A Sync call queues a barrier, and completes when the consumer has handled every event before the barrier.
type watchQueue struct {
	cfg   *Config
	opts  Options
	wake  chan struct{} // signaled when an event may be available
	syncs []*syncCall   // Sync calls that are waiting for this consumer; owned by the loop

	// activity is in progress while a callback has a worker, or while a Sync call waits for any other consumer. A consumer that
	// nobody waits for may be as slow as it likes. The field is nil if Sync calls ignore the consumer and it is no callback.
	activity *stalls.Activity

	mu         sync.Mutex  // guards the fields below; release it with the method unlock
	isMarked   bool        // whether the mark of Options.Mark was delivered; written only by the consumer
	isHandling bool        // whether the consumer has taken an event and not yet asked for the next
	current    queuedEvent // the event that the consumer is handling
	barriers   []*syncCall // Sync calls that complete once the consumer finishes its current batch
	isReleased bool        // whether Release has emptied the queue for good
	ready      bool        // whether addReplay has supplied the existing entries; nothing is delivered until then
	replay     eventQueue  // the existing entries that the consumer has not taken
	live       eventQueue  // the changes and barriers that follow the replay
	dropped    uint64      // events dropped since the consumer last took a live change
	counted    int         // the number of this queue's events in Counters.Queued
}

// push queues a change for the consumer.
func (w *watchQueue) push(c core.Change) {
	n := queuedEvent{
		rec:            c.Record,
		kind:           c.Kind,
		at:             w.cfg.Clock.LastStep(),
		consumerHasKey: c.Kind != core.Added && w.opts.Callback == nil,
	}

	w.mu.Lock()
	if !w.isReleased {
		w.enqueue(n)
	}
	w.unlock()

	if w.opts.Callback == nil {
		w.Signal()
	}
}

// enqueue appends n to the queue, or merges it into a queued event of the same key. The caller must hold w.mu.
func (w *watchQueue) enqueue(n queuedEvent) {
	if w.opts.Every {
		if (n.kind == core.Refreshed && !w.opts.Redundant) || w.skips(&n) {
			return
		}
		w.live.push(n)
		for w.live.size-w.live.barriers > w.opts.Buffer {
			w.live.remove(w.live.oldest())
			w.dropped++
			w.cfg.Counters.Dropped.Add(1)
		}
		return
	}

	// Look for a queued event of the same key to merge with. The search is unnecessary for an Added event sent to a
	// callback: the key had no entry before, and a callback's queue keeps no events for deleted or expired keys.
	if w.opts.Callback == nil || !w.ready || n.kind != core.Added {
		for _, q := range [...]*eventQueue{&w.live, &w.replay} {
			if p := q.find(n.rec.Key()); p != nil {
				w.merge(q, p, &n)
				return
			}
		}
	}

	if n.kind == core.Refreshed && !w.opts.Redundant {
		return
	}
	// A callback gets no deletions or expirations. They are queued only until addReplay has used them to cancel
	// older values in the replay.
	if w.opts.Callback != nil && w.ready && isGone(n.kind) {
		return
	}
	w.live.push(n)
}

// merge folds the newer event n into p, an event of the same key in q. The resulting kind describes the change
// relative to what the consumer last saw. The caller must hold w.mu.
func (w *watchQueue) merge(q *eventQueue, p, n *queuedEvent) {
	if w.opts.Callback != nil && !isGone(n.kind) {
		w.cfg.Counters.Coalesced.Add(1)
	}

	q.update(p, n.rec)
	switch {
	case isGone(n.kind) && !p.consumerHasKey && w.ready:
		q.remove(p)
		if w.opts.OnCancel != nil {
			w.opts.OnCancel(n.rec.Key())
		}
	case isGone(n.kind):
		// Keep the deletion or expiry in the queue. Even if the consumer has not seen the key, the existing entries
		// that are still being collected for it may include an older value, which this event has to cancel.
		p.kind = n.kind
	case !p.consumerHasKey:
		p.kind = core.Added
	case n.kind != core.Refreshed || p.kind != core.Refreshed:
		p.kind = core.Updated
	}
}

// Signal wakes the consumer if it is waiting, or else ends its next wait. It never blocks, and any goroutine may call it.
func (w *watchQueue) Signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Take records that the consumer has handled the previous event, and returns the next one. It returns false instead of
// blocking if no event is ready. Only the consumer may call it.
func (w *watchQueue) Take() (Item, bool) {
	w.mu.Lock()
	defer w.unlock()
	w.acknowledge()
	return w.pop()
}

// TakeBatch records that the consumer has handled the previous batch, and passes the queued events to add, without
// waiting for more. It reports whether there is a batch to deliver. With Options.Mark, the replay is a separate batch, even
// if it is empty, and the mark itself is not passed to add. Only the consumer may call TakeBatch.
func (w *watchQueue) TakeBatch(add func(Item)) (isBatch bool) {
	w.mu.Lock()
	defer w.unlock()

	w.acknowledge()
	for {
		e, ok := w.pop()
		if !ok {
			return isBatch
		}
		if e.Record == nil { // the end of the replay
			return true
		}

		w.unlock() // do not block the loop while copying a large value
		add(e)
		w.mu.Lock()
		isBatch = true
	}
}

// acknowledge records that the consumer has finished handling the events that it took. The caller must hold w.mu.
func (w *watchQueue) acknowledge() {
	w.isHandling = false
	w.current = queuedEvent{}
	if w.activity != nil {
		w.cfg.Stalls.Step(w.activity)
	}

	for _, s := range w.barriers {
		w.syncReached(s)
	}
	w.barriers = nil
}

// pop removes and returns the next event. The caller must hold w.mu.
//
// With SkipOwn, local writes are skipped here rather than when they are queued. They have to be queued so that they
// supersede older events of the same key, which the consumer must no longer receive.
func (w *watchQueue) pop() (Item, bool) {
	for w.ready {
		q := &w.replay
		next := q.first()
		if next == nil && w.opts.Mark && !w.isMarked {
			w.isMarked = true
			w.isHandling = true
			return Item{}, true
		}
		if next == nil {
			q = &w.live
			next = q.first()
		}
		if next == nil {
			break
		}

		n := *next
		q.remove(next)
		switch {
		case n.sync != nil && w.isHandling: // the barrier must wait until the current batch is handled
			w.barriers = append(w.barriers, n.sync)
		case n.sync != nil:
			w.syncReached(n.sync)
		case !w.skips(&n):
			w.isHandling = true
			w.current = n
			e := Item{Kind: n.kind, Record: n.rec, Replay: n.replay}
			if !n.replay {
				e.Dropped = w.dropped
				w.dropped = 0
			}
			return e, true
		}
	}
	return Item{}, false
}

// skips reports whether Options.SkipOwn keeps the event n from the consumer.
func (w *watchQueue) skips(n *queuedEvent) bool {
	return w.opts.SkipOwn && readindex.IsOwn(n.rec)
}

// isPending reports whether the consumer has queued events or is still handling one. The caller must hold w.mu.
func (w *watchQueue) isPending() bool { return w.isHandling || w.replay.size+w.live.size > 0 }

// HoldsUpSync reports whether a Sync call would have to wait for the consumer to handle an event. Any goroutine may call it.
func (w *watchQueue) HoldsUpSync() bool {
	w.mu.Lock()
	defer w.unlock()
	return w.opts.Sync && w.ready && w.isPending()
}

// WaitingSince returns the monotonic time at which the oldest unhandled event was queued, or 0 if there is no such
// event. For a callback, an event is unhandled until the call returns; for a watch, until the consumer takes it.
// Any goroutine may call WaitingSince.
func (w *watchQueue) WaitingSince() int64 {
	w.mu.Lock()
	defer w.unlock()
	if !w.ready {
		return 0
	}
	if w.opts.Callback != nil && w.isHandling {
		return w.current.at
	}
	if next := cmp.Or(w.replay.oldest(), w.live.oldest()); next != nil {
		return next.at
	}
	return 0
}

// unlock releases w.mu. It first updates the node's total of queued events, so that Status need not visit every watch.
func (w *watchQueue) unlock() {
	if n := w.replay.size + w.live.size - w.live.barriers; n != w.counted {
		w.cfg.Counters.Queued.Add(int64(n - w.counted))
		w.counted = n
	}
	w.mu.Unlock()
}

// isGone reports whether a change of kind k leaves its key without an entry.
func isGone(k core.ChangeKind) bool { return k == core.Expired || k == core.Deleted }
