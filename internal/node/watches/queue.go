package watches

import (
	"cmp"
	"math/bits"
	"slices"
	"sync"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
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

	mu         sync.Mutex  // guards the fields below; release it with the method unlock
	isMarked   bool        // whether the mark of Options.Mark was delivered; written only by the consumer
	isHandling bool        // whether the consumer has taken an event and not yet asked for the next
	current    queuedEvent // the event that the consumer is handling
	barriers   []*syncCall // Sync calls that complete once the consumer finishes its current batch
	isReleased bool
	ready      bool // whether addReplay has supplied the existing entries; nothing is delivered until then
	replay     eventQueue
	live       eventQueue
	dropped    uint64
	counted    int // the number of this queue's events in Counters.Queued
}

// Signal wakes the consumer if it is waiting. It never blocks.
func (w *watchQueue) Signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// acknowledge records that the consumer has finished handling the events that it took. The caller must hold w.mu.
func (w *watchQueue) acknowledge() {
	w.isHandling, w.current = false, queuedEvent{}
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
			w.isMarked, w.isHandling = true, true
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
			w.isHandling, w.current = true, n
			e := Item{Change: core.Change{Kind: n.kind, Record: n.rec}, Replay: n.replay}
			if !n.replay {
				e.Dropped, w.dropped = w.dropped, 0
			}
			return e, true
		}
	}
	return Item{}, false
}

func (w *watchQueue) skips(n *queuedEvent) bool { return w.opts.SkipOwn && readindex.IsOwn(n.rec) }

// isPending reports whether the consumer has queued events or is still handling one. The caller must hold w.mu.
func (w *watchQueue) isPending() bool { return w.isHandling || w.replay.size+w.live.size > 0 }

// await queues a marker (a barrier) that holds up the Sync call s until the consumer has handled all earlier
// events. It does nothing if the consumer is idle or Options.Sync is not set. It also drops Sync calls whose
// callers have given up, so that they do not accumulate behind a stuck consumer.
//
// The result is true if no later Sync call can have to wait for the consumer, unless another event is queued.
func (w *watchQueue) await(s *syncCall) (isSettled bool) {
	w.syncs = slices.DeleteFunc(w.syncs, func(old *syncCall) bool { return old.abandoned.Load() })
	w.mu.Lock()
	defer w.unlock()
	if !w.opts.Sync || w.isReleased || w.ready && !w.isPending() {
		return !w.opts.Mark || w.isMarked
	}
	for i := len(w.live.events) - 1; i >= 0 && w.live.size > 0 && w.live.events[i].rec == nil; i-- {
		if e := &w.live.events[i]; e.sync != nil && e.sync.abandoned.Load() {
			w.live.remove(e)
		}
	}
	w.live.push(queuedEvent{sync: s})
	w.syncs = append(w.syncs, s)
	s.remaining++
	return false
}

// syncReached tells the loop that the consumer has handled all events before the barrier of s.
func (w *watchQueue) syncReached(s *syncCall) { w.cfg.Post(func() { w.finishSyncs(s) }) }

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
}

// push queues a change for the consumer.
func (w *watchQueue) push(c core.Change) {
	n := queuedEvent{rec: c.Record, kind: c.Kind, at: w.cfg.Clock.LastStep(),
		consumerHasKey: c.Kind != core.Added && w.opts.Callback == nil}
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
		if n.kind == core.Refreshed && !w.opts.Redundant || w.skips(&n) {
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
	if n.kind == core.Refreshed && !w.opts.Redundant || w.opts.Callback != nil && w.ready && isGone(n.kind) {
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
		t := replay.find(n.rec.Key())
		switch {
		case t == nil && isGone(n.kind):
			w.live.remove(n)
		case t == nil:
			n.kind, n.consumerHasKey = core.Added, false
			begun[n.rec.Key()] = w.opts.Every
		case !n.isNewer(t.rec):
			w.live.remove(n)
		case w.opts.Every:
			begun[n.rec.Key()] = true // an announced entry can expire and then return with the same record
		case isGone(n.kind):
			replay.remove(t)
			w.live.remove(n)
		default:
			replay.update(t, n.rec)
			w.live.remove(n)
		}
	}
	w.replay, w.ready = replay, true
}

// Take acknowledges the previous event and returns the next one, if any.
func (w *watchQueue) Take() (Item, bool) {
	w.mu.Lock()
	defer w.unlock()
	w.acknowledge()
	return w.pop()
}

// TakeBatch passes all queued events to add without blocking, and reports whether they form a batch. The replay is always a
// separate batch, even if it is empty.
func (w *watchQueue) TakeBatch(add func(Item)) (isBatch bool) {
	w.mu.Lock()
	defer w.unlock()
	for w.acknowledge(); ; {
		e, ok := w.pop()
		if !ok || e.Record == nil {
			return ok || isBatch
		}
		w.unlock() // do not block the loop while copying a large value
		add(e)
		w.mu.Lock()
		isBatch = true
	}
}

// WaitingSince returns the monotonic time at which the oldest unhandled event was queued, or 0 if there is no such
// event. For a callback, an event is unhandled until the call returns; for a watch, until the consumer takes it.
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

func isGone(k core.ChangeKind) bool { return k == core.Expired || k == core.Deleted }

// A queuedEvent is an element of an eventQueue: an event for the consumer, or a barrier for a Sync call. The zero
// value marks a removed element.
type queuedEvent struct {
	rec            *core.Record // the changed record; nil for a barrier
	sync           *syncCall    // the Sync call that waits at this barrier; nil for an event
	at             int64        // monotonic time when the event was queued
	kind           core.ChangeKind
	consumerHasKey bool // whether the consumer currently believes that the key has an entry
	replay         bool
}

// isNewer reports whether e describes a later state of its key than rec does.
func (e *queuedEvent) isNewer(rec *core.Record) bool {
	d := core.Compare(e.rec, rec)
	return d > 0 || d == 0 && e.kind == core.Expired
}

// An eventQueue is a FIFO queue of events that also supports lookup and removal by key. Removed elements are zeroed
// in place, and compacted away by push.
type eventQueue struct {
	events   []queuedEvent
	next     int            // index in events before which all elements have been removed
	size     int            // number of queued elements, including barriers
	barriers int            // number of queued barriers
	byKey    map[string]int // maps the keys in events[:scanned] to their indexes; built lazily by find
	scanned  int
}

const (
	maxLinearSearch = 16 // maximum queue length that find scans without building byKey
	maxReusedEvents = 64 // maximum capacity that an empty queue keeps for reuse
)

// eventBuffers pools the larger slices of all event queues. In a burst, a queue fills and empties once per frame, and
// would otherwise allocate a slice each time. The garbage collector empties the pools after the burst.
//
// Pool i holds empty, zeroed slices with a capacity of maxReusedEvents<<(i+1).
var eventBuffers [8]sync.Pool

// eventPool returns the pool for slices of the given capacity, or nil if there is none.
func eventPool(capacity int) *sync.Pool {
	for i := range eventBuffers {
		if capacity == maxReusedEvents<<(i+1) {
			return &eventBuffers[i]
		}
	}
	return nil
}

// recycleEvents puts a slice into its pool. The caller must not use the slice afterward.
func recycleEvents(events []queuedEvent) {
	if pool := eventPool(cap(events)); pool != nil {
		clear(events)
		empty := events[:0]
		pool.Put(&empty)
	}
}

// grow moves the events to a slice whose capacity is the next power of two.
func (q *eventQueue) grow() {
	old, capacity := q.events, 1<<bits.Len(uint(len(q.events)))
	var pooled *[]queuedEvent
	if pool := eventPool(capacity); pool != nil {
		pooled, _ = pool.Get().(*[]queuedEvent)
	}
	if pooled != nil {
		q.events = append(*pooled, old...)
	} else {
		q.events = append(make([]queuedEvent, 0, capacity), old...)
	}
	recycleEvents(old)
}

func (q *eventQueue) push(e queuedEvent) {
	if len(q.events) >= 2*q.size+maxLinearSearch { // compact once more than half of the elements are removed
		isRemoved := func(e queuedEvent) bool { return e.rec == nil && e.sync == nil }
		kept := slices.DeleteFunc(q.events[q.next:], isRemoved)
		n := copy(q.events, kept)
		clear(q.events[n:])
		*q = eventQueue{events: q.events[:n], size: q.size, barriers: q.barriers}
	}
	if len(q.events) == cap(q.events) {
		q.grow()
	}
	q.events = append(q.events, e)
	q.size++
	if e.sync != nil {
		q.barriers++
	}
}

// first returns the next event or barrier, or nil if the queue is empty.
func (q *eventQueue) first() *queuedEvent {
	for ; q.next < len(q.events); q.next++ {
		if e := &q.events[q.next]; e.rec != nil || e.sync != nil {
			return e
		}
	}
	return nil
}

// oldest returns the next event, skipping barriers, or nil if no event is queued.
func (q *eventQueue) oldest() *queuedEvent {
	if q.first() == nil {
		return nil
	}
	for i := q.next; i < len(q.events); i++ {
		if e := &q.events[i]; e.rec != nil {
			return e
		}
	}
	return nil
}

// find returns the queued event for key, or nil. The pointer is valid until the next push.
func (q *eventQueue) find(key string) *queuedEvent {
	if waiting := q.events[q.next:]; len(waiting) <= maxLinearSearch {
		for i := range waiting {
			if e := &waiting[i]; e.rec != nil && e.rec.Key() == key {
				return e
			}
		}
		return nil
	}
	if q.byKey == nil {
		q.byKey = make(map[string]int, len(q.events))
	}
	for ; q.scanned < len(q.events); q.scanned++ {
		if rec := q.events[q.scanned].rec; rec != nil {
			q.byKey[rec.Key()] = q.scanned
		}
	}
	if i, ok := q.byKey[key]; ok && q.events[i].rec != nil {
		return &q.events[i]
	}
	return nil
}

// update replaces the record of the queued event e with a newer record of the same key.
func (q *eventQueue) update(e *queuedEvent, rec *core.Record) {
	e.rec = rec
	if i, ok := q.byKey[rec.Key()]; ok {
		// This assignment looks redundant, but it replaces the map's key string. The old string shares memory with
		// the old record, and would keep that record's value from being garbage-collected.
		q.byKey[rec.Key()] = i
	}
}

// remove removes e, which must point to an element of the queue. If the queue becomes empty, another queue may take
// over its memory, so the caller must not use e or an earlier copy of q.events afterward.
func (q *eventQueue) remove(e *queuedEvent) {
	if e.sync != nil {
		q.barriers--
	} else {
		delete(q.byKey, e.rec.Key())
	}
	*e = queuedEvent{}
	q.size--
	if q.size == 0 {
		events := q.events
		*q = (eventQueue{})
		if cap(events) <= maxReusedEvents {
			q.events = events[:0]
		} else {
			recycleEvents(events)
		}
	}
}
