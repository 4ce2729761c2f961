// Package agenda schedules future events for the manual clock, the in-memory network and the fault injector of
// gossiptest. Nothing in it is safe for concurrent use; callers hold their own lock.
package agenda

import (
	"container/heap"
	"time"

	"github.com/grapevine-go/grapevine/clock"
)

// An Alarm is a timer that is kept set to the time of its owner's next event. The zero value is not set.
type Alarm struct {
	timer clock.Timer
	at    time.Time // when the timer fires, or zero if it is not set
}

// Set arranges for onAlarm to be called at dueTime. The duration d must be the time remaining until then. Set does
// nothing if the alarm is already set to that time. Every call must pass the same clock and function, and the function
// must call [Alarm.Fired].
func (a *Alarm) Set(clk clock.Clock, dueTime time.Time, d time.Duration, onAlarm func()) {
	if dueTime.Equal(a.at) {
		return
	}
	a.at = dueTime
	if a.timer == nil {
		a.timer = clk.AfterFunc(d, onAlarm)
	} else {
		a.timer.Reset(d)
	}
}

// Fired records that the timer has fired, so that the next Set restarts it even for the same time.
func (a *Alarm) Fired() { a.at = time.Time{} }

// A Queue is a min-heap of events: element 0 is due first. T is a pointer to a struct that embeds [Item].
// Callers use Add and Remove; the other methods implement [heap.Interface].
type Queue[T interface{ item() *Item }] []T

// An Item holds an event's position in a [Queue]. Its fields must not change while the event is queued.
type Item struct {
	Due    time.Time
	Serial uint64 // orders events that are due at the same time, lowest first
	pos    int    // heap index plus 1, or 0 if the event is not queued
}

func (it *Item) item() *Item { return it }

// Add adds x, which must not be in the queue already.
func (q *Queue[T]) Add(x T) { heap.Push(q, x) }

// Remove removes x and reports whether it was in the queue.
func (q *Queue[T]) Remove(x T) bool {
	pos := x.item().pos
	if pos > 0 {
		heap.Remove(q, pos-1)
	}
	return pos > 0
}

func (q Queue[T]) Len() int { return len(q) }

func (q Queue[T]) Less(i, j int) bool {
	a, b := q[i].item(), q[j].item()
	return a.Due.Before(b.Due) || a.Due.Equal(b.Due) && a.Serial < b.Serial
}

func (q Queue[T]) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].item().pos, q[j].item().pos = i+1, j+1
}

func (q *Queue[T]) Push(x any) {
	*q = append(*q, x.(T))
	x.(T).item().pos = len(*q)
}

func (q *Queue[T]) Pop() any {
	last := len(*q) - 1
	x := (*q)[last]
	clear((*q)[last:])
	*q = (*q)[:last]
	x.item().pos = 0
	return x
}
