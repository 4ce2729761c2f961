package store

import "github.com/grapevine-go/grapevine/internal/core/due"

// deadlines orders keys by Key.dueAt, the time at which [Store.Expire] should visit them. It has one heap per
// garbage-collection class, so that the same heaps also give the order in which dead records are evicted.
//
// An item is not removed when its key is rewritten, rescheduled or removed. It becomes stale instead; see isCurrent.
type deadlines struct {
	first   int64 // the earliest deadline in any of the heaps, or due.Never
	byClass [numClasses]due.List[*Key]
	// spared holds the expired records that evict skipped because each was the only record left from its origin.
	spared due.List[*Key]
}

// isCurrent reports whether x, an item in the heap of the given class, is still valid.
func isCurrent(class GCClass, x due.Item[*Key]) bool {
	return x.Value.dueAt == x.At && x.Value.Record.Class == class
}

// push adds k to q, one of the heaps. That heap is for records of the given class, and at most n of them are current.
func (d *deadlines) push(q *due.List[*Key], class GCClass, n int, k *Key) {
	d.compact(q, class, n)
	q.Push(k.dueAt, k)
	d.first = min(d.first, k.dueAt)
}

// prune is called when a key has left a class, of which n records remain. Stale items would otherwise keep removed
// keys in memory until their deadlines.
func (d *deadlines) prune(class GCClass, n int) { d.compact(&d.byClass[class], class, n) }

// compact drops the stale items of q if it has well over n items. The parameters are those of push.
func (d *deadlines) compact(q *due.List[*Key], class GCClass, n int) {
	if len(*q) > n+n/2+64 {
		q.Keep(func(x due.Item[*Key]) bool { return isCurrent(class, x) })
		d.first = d.earliest().First()
	}
}

// earliest returns the heap that has the earliest item. It returns an empty heap if all are empty.
func (d *deadlines) earliest() *due.List[*Key] {
	best := &d.spared
	for i := range d.byClass {
		if q := &d.byClass[i]; len(*q) > 0 && (len(*best) == 0 || (*q)[0].Less((*best)[0])) {
			best = q
		}
	}
	return best
}

// pop is like [due.List.Pop] for q, one of the heaps.
func (d *deadlines) pop(q *due.List[*Key], now int64) (at int64, k *Key, ok bool) {
	at, k, ok = q.Pop(now)
	d.first = d.earliest().First()
	return at, k, ok
}
