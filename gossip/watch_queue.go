package gossip

import (
	"cmp"
	"slices"
	"sync"

	"github.com/grapevine-go/grapevine/internal/core"
)

// watchQueue is the queue between the loop, which adds changes, and the consumer of a watch, which takes
// events.
type watchQueue struct {
	g        *Gossip
	opts     WatchOptions
	callback func(*core.Record) // gets the new infos, but no end of one; nil: a program iterates over events
	wake     chan struct{}      // holds a token while there may be an event
	syncs    []*syncCall        // Syncs that wait for the consumer; belongs to the loop

	mu         sync.Mutex  // guards what follows
	isMarked   bool        // the consumer knows that the replay is over; changed by the consumer only
	isHandling bool        // the consumer has an event, and has not come for the next
	current    queuedEvent // that event
	barriers   []*syncCall // Syncs that wait until the consumer has dealt with the last batch
	isReleased bool
	ready      bool // replay is complete
	replay     eventQueue
	live       eventQueue
	dropped    uint64
}

// signal wakes the consumer.
func (w *watchQueue) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// acknowledge notes that the consumer has dealt with what it had. w.mu is held.
func (w *watchQueue) acknowledge() {
	w.isHandling, w.current = false, queuedEvent{}
	for _, s := range w.barriers {
		w.syncReached(s)
	}
	w.barriers = nil
}

// pop removes the next event. It sets e.Dropped to the number of events dropped before it. w.mu is held.
//
// With SkipOwn, pop skips own events. They have been queued because they replace older events of
// their keys, which the consumer must not get any more.
func (w *watchQueue) pop(e *Event) (n queuedEvent, ok bool) {
	for w.ready {
		q := &w.replay
		next := q.first()
		if next == nil && w.opts.Mark && !w.isMarked {
			w.isMarked, w.isHandling = true, true
			return queuedEvent{kind: Replayed}, true
		}
		if next == nil {
			q = &w.live
			next = q.first()
		}
		if next == nil {
			break
		}
		n = *next
		q.remove(next)
		switch {
		case n.sync != nil && w.isHandling: // it waits for the events of this batch
			w.barriers = append(w.barriers, n.sync)
		case n.sync != nil:
			w.syncReached(n.sync)
		case !w.skips(&n):
			w.isHandling, w.current = true, n
			if !n.replay {
				e.Dropped, w.dropped = w.dropped, 0
			}
			return n, true
		}
	}
	return queuedEvent{}, false
}

func (w *watchQueue) skips(n *queuedEvent) bool { return w.opts.SkipOwn && isOwn(n.rec) }

// isPending reports whether the consumer has not dealt with all that is queued. w.mu is held.
func (w *watchQueue) isPending() bool { return w.isHandling || w.replay.size+w.live.size > 0 }

// await has s wait until the consumer has dealt with all that is queued, if there is anything.
func (w *watchQueue) await(s *syncCall) {
	w.syncs = slices.DeleteFunc(w.syncs, func(old *syncCall) bool { return old.c.abandoned.Load() })
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.opts.Sync || w.isReleased || w.ready && !w.isPending() {
		return
	}
	events := w.live.events
	for i := len(events) - 1; i >= 0 && events[i].rec == nil; i-- {
		if e := &events[i]; e.sync != nil && e.sync.c.abandoned.Load() {
			w.live.remove(e)
		}
	}
	w.live.push(queuedEvent{sync: s})
	w.syncs = append(w.syncs, s)
	s.remaining++
}

// syncReached tells the loop that the consumer has dealt with what a Sync waits for.
func (w *watchQueue) syncReached(s *syncCall) { w.g.inbox.call(func() { w.finishSyncs(s) }) }

// finishSyncs ends the wait of s, or of all Syncs if s is nil.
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
	n := queuedEvent{rec: c.Record, kind: eventKinds[c.Kind], at: w.g.lastInput.Load(),
		consumerHasKey: c.Kind != core.Added && w.callback == nil}
	w.mu.Lock()
	if !w.isReleased {
		w.enqueue(n)
	}
	w.mu.Unlock()
	if w.callback == nil {
		w.signal()
	}
}

// enqueue queues n, or merges it with the queued event of the same key. w.mu is held.
func (w *watchQueue) enqueue(n queuedEvent) {
	if w.opts.Every {
		if n.kind == Refreshed && !w.opts.Redundant || w.skips(&n) {
			return
		}
		w.live.push(n)
		for w.live.size-w.live.barriers > w.opts.Buffer {
			w.live.remove(w.live.oldest())
			w.dropped++
			w.g.stats.watchDropped.Add(1)
		}
		return
	}
	if w.callback == nil || !w.ready || n.kind != Added { // else a callback has no event of the key
		for _, q := range [...]*eventQueue{&w.live, &w.replay} {
			if p := q.find(n.rec.Key()); p != nil {
				w.merge(q, p, &n)
				return
			}
		}
	}
	if n.kind == Refreshed && !w.opts.Redundant || w.callback != nil && w.ready && n.kind.gone() {
		return
	}
	w.live.push(n)
}

// merge updates p, which q has, by the newer event n of the same key. w.mu is held.
func (w *watchQueue) merge(q *eventQueue, p, n *queuedEvent) {
	if w.callback != nil && !n.kind.gone() {
		w.g.stats.callbacksCoalesced.Add(1)
	}
	q.update(p, n.rec)
	switch {
	case n.kind.gone() && !p.consumerHasKey && w.ready:
		q.remove(p)
	case n.kind.gone(): // until w is ready, the replay may find an older info of the key
		p.kind = n.kind
	case !p.consumerHasKey:
		p.kind = Added
	case n.kind != Refreshed || p.kind != Refreshed:
		p.kind = Updated
	}
}

// newReplay returns the replay of infos that were known when a watch began, sorted by key.
func newReplay(recs []*core.Record, began int64) eventQueue {
	q := eventQueue{events: make([]queuedEvent, len(recs)), size: len(recs)}
	for i, rec := range recs {
		q.events[i] = queuedEvent{rec: rec, kind: Added, replay: true, at: began}
	}
	q.find("") // makes byKey now, not on the loop
	return q
}

// addReplay puts the replay before the queued changes. A goroutine read the infos while the loop
// queued changes, so a queued change may be older or newer than the replayed info of its key.
func (w *watchQueue) addReplay(replay eventQueue) {
	w.mu.Lock()
	defer w.signal()
	defer w.mu.Unlock()
	if w.isReleased {
		return
	}
	added := map[string]bool{} // keys of which the consumer gets a queued change before the next, and no replay
	events := w.live.events
	for i := range events {
		n := &events[i]
		if n.rec == nil || added[n.rec.Key()] {
			continue
		}
		t := replay.find(n.rec.Key())
		switch {
		case t == nil && n.kind.gone():
			w.live.remove(n)
		case t == nil:
			n.kind, n.consumerHasKey = Added, false
			added[n.rec.Key()] = w.opts.Every
		case !n.isNewer(t.rec):
			w.live.remove(n)
		case w.opts.Every:
		case n.kind.gone():
			replay.remove(t)
			w.live.remove(n)
		default:
			replay.update(t, n.rec)
			w.live.remove(n)
		}
	}
	w.replay, w.ready = replay, true
}

// take takes the next event, once the consumer has dealt with the one before.
func (w *watchQueue) take(e *Event) (n queuedEvent, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.acknowledge()
	return w.pop(e)
}

func (w *watchQueue) tryNext() (e Event, ok bool) {
	n, ok := w.take(&e)
	if ok {
		w.describe(&e, &n)
	}
	return e, ok
}

// tryBatch returns all queued events. The replay is a batch of its own, also if it is empty.
func (w *watchQueue) tryBatch() (batch []Event, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.acknowledge(); ; {
		var e Event
		n, ok := w.pop(&e)
		if !ok || n.kind == Replayed {
			return batch, ok || len(batch) > 0
		}
		w.mu.Unlock() // copying a value may take long
		w.describe(&e, &n)
		w.mu.Lock()
		batch = append(batch, e)
	}
}

// describe has e say what n is about.
func (w *watchQueue) describe(e *Event, n *queuedEvent) {
	if e.Kind = n.kind; e.Kind == Replayed {
		return
	}
	e.Replay, e.Key, e.Info = n.replay, n.rec.Key(), w.g.makeInfo(n.rec, w.g.now())
	if i := &e.Info; n.kind.gone() {
		*i = Info{Stamp: i.Stamp, Hops: i.Hops, NodeID: i.NodeID, Age: i.Age, Own: i.Own}
	}
}

// waitingSince returns the Mono at which the oldest event was queued that the consumer has not taken, or from
// which the callback has not returned; 0: there is none.
func (w *watchQueue) waitingSince() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.ready {
		return 0
	}
	if w.callback != nil && w.isHandling {
		return w.current.at
	}
	if next := cmp.Or(w.replay.oldest(), w.live.oldest()); next != nil {
		return next.at
	}
	return 0
}

// queuedEvent is an event that the consumer of a watch has not taken, or a mark for a Sync.
type queuedEvent struct {
	rec            *core.Record // nil: this is a mark, or was removed
	sync           *syncCall    // of a mark: it waits until the consumer has come that far
	at             int64        // Mono at which it was queued
	kind           EventKind
	consumerHasKey bool // the consumer knows an earlier info of the key, and not of its end
	replay         bool
}

// isNewer reports whether e is about a later state of its key than rec.
func (e *queuedEvent) isNewer(rec *core.Record) bool {
	d := core.Compare(e.rec, rec)
	return d > 0 || d == 0 && e.kind == Expired
}

// eventQueue has events in the order of delivery.
type eventQueue struct {
	events   []queuedEvent
	next     int            // index of the first one that may be there still
	size     int            // how many there are
	barriers int            // how many of these are marks
	byKey    map[string]int // index in events by key, for events[:scanned]; nil: not needed so far
	scanned  int
}

const (
	maxLinearSearch = 16 // longest queue that find searches without a map
	maxReusedEvents = 64 // largest capacity of an empty queue whose memory is used again
)

func (q *eventQueue) push(e queuedEvent) {
	if len(q.events) >= 2*q.size+maxLinearSearch { // most have gone
		isGone := func(e queuedEvent) bool { return e.rec == nil && e.sync == nil }
		kept := slices.DeleteFunc(q.events[q.next:], isGone)
		n := copy(q.events, kept)
		clear(q.events[n:])
		*q = eventQueue{events: q.events[:n], size: q.size, barriers: q.barriers}
	}
	q.events = append(q.events, e)
	q.size++
	if e.sync != nil {
		q.barriers++
	}
}

// first returns the next event; nil: there is none.
func (q *eventQueue) first() *queuedEvent {
	for ; q.next < len(q.events); q.next++ {
		if e := &q.events[q.next]; e.rec != nil || e.sync != nil {
			return e
		}
	}
	return nil
}

// oldest returns the next event that is no mark; nil: there is none.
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

// find returns the event of key, nil if there is none. It holds until the next push.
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

// update gives e, which is in the queue, a newer record of the same key.
func (q *eventQueue) update(e *queuedEvent, rec *core.Record) {
	e.rec = rec
	if i, ok := q.byKey[rec.Key()]; ok {
		q.byKey[rec.Key()] = i // the former key keeps the memory of the whole former info
	}
}

// remove removes e, which is in the queue.
func (q *eventQueue) remove(e *queuedEvent) {
	if e.sync != nil {
		q.barriers--
	} else {
		delete(q.byKey, e.rec.Key())
	}
	*e = queuedEvent{}
	if q.size--; q.size == 0 {
		events := q.events
		if *q = (eventQueue{}); cap(events) <= maxReusedEvents {
			q.events = events[:0]
		}
	}
}
