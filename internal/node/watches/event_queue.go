package watches

import (
	"math/bits"
	"slices"
	"sync"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A queuedEvent is an element of an eventQueue: an event for the consumer, or a barrier for a Sync call. The zero
// value marks a removed element.
type queuedEvent struct {
	rec            *core.Record // the changed record; nil for a barrier
	sync           *syncCall    // the Sync call that waits at this barrier; nil for an event
	at             int64        // monotonic time when the event was queued
	kind           core.ChangeKind
	consumerHasKey bool // whether the consumer currently believes that the key has an entry
	replay         bool // whether the event is part of the replay
}

// An eventQueue is a FIFO queue of events that also supports lookup and removal by key. Removed elements are zeroed
// in place, and compacted away by push.
type eventQueue struct {
	events   []queuedEvent
	next     int            // index in events before which all elements have been removed
	size     int            // number of queued elements, including barriers
	barriers int            // number of queued barriers
	byKey    map[string]int // maps the keys in events[:scanned] to their indexes; built lazily by find
	scanned  int            // number of elements that find has added to byKey
}

const (
	maxLinearSearch = 16 // maximum queue length that find scans without building byKey
	maxReusedEvents = 64 // maximum capacity that an empty queue keeps for reuse
)

// push appends an event or barrier. It invalidates all pointers to elements of the queue.
func (q *eventQueue) push(e queuedEvent) {
	if len(q.events) >= 2*q.size+maxLinearSearch { // more than half of the elements are removed
		q.compact()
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

// compact closes the gaps that removed elements have left. It discards byKey, because the indexes change.
func (q *eventQueue) compact() {
	isRemoved := func(e queuedEvent) bool { return e.rec == nil && e.sync == nil }
	kept := slices.DeleteFunc(q.events[q.next:], isRemoved)
	n := copy(q.events, kept)
	clear(q.events[n:])
	*q = eventQueue{events: q.events[:n], size: q.size, barriers: q.barriers}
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
		*q = eventQueue{}
		if cap(events) <= maxReusedEvents {
			q.events = events[:0]
		} else {
			recycleEvents(events)
		}
	}
}

// grow moves the events to a slice whose capacity is the next power of two.
func (q *eventQueue) grow() {
	old := q.events
	capacity := 1 << bits.Len(uint(len(old)))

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

// eventBuffers pools the larger slices of all event queues. In a burst, a queue fills and empties once per frame, and
// would otherwise allocate a slice each time. The garbage collector empties the pools after the burst.
//
// Pool i holds empty, zeroed slices with a capacity of maxReusedEvents<<(i+1).
var eventBuffers [8]sync.Pool

// eventPool returns the pool for slices of the given capacity, or nil if such slices are not pooled.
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
