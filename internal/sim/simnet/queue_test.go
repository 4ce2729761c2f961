package simnet

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestQueueOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var want []event
	for at := range int64(5) {
		for c := range evEnd + 1 {
			for host := range int32(4) {
				for lo := range uint64(3) {
					for boot := range uint32(2) { // a task of a crashed run may have the key of a later one
						e := newEvent(at, c, host, 3-host, lo, int32(len(want)))
						e.boot = boot
						want = append(want, e)
					}
				}
			}
		}
	}
	for range 5 {
		var q queue
		for _, i := range r.Perm(len(want)) {
			q.push(want[i])
		}
		for i := range want {
			if got := q.pop(); got != want[i] {
				t.Fatalf("event %d is %+v, want %+v", i, got, want[i])
			}
		}
	}
}

func TestQueueOrderWhilePushing(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	var q queue
	var mirror []int64
	for range 10_000 {
		if len(mirror) == 0 || r.IntN(5) < 3 {
			at := r.Int64N(1000)
			q.push(event{at: at})
			mirror = append(mirror, at)
			continue
		}
		slices.Sort(mirror)
		if got, want := q.pop().at, mirror[0]; got != want {
			t.Fatalf("popped %d, want %d", got, want)
		}
		mirror = mirror[1:]
	}
}

// TestQueueComparesSiblingsOnly builds a heap in which each event on the lowest level is earlier
// than the one before, across the groups of siblings. pop must not look beyond the children of a
// parent.
func TestQueueComparesSiblingsOnly(t *testing.T) {
	q := queue{events: make([]event, 60)}
	for i := range q.events {
		switch {
		case i == 0:
			q.events[i].at = 0
		case i < 5:
			q.events[i].at = int64(i)
		case i < 8:
			q.events[i].at = 20
		case i == 8:
			q.events[i].at = 10
		case i < 12:
			q.events[i].at = 11
		case i < 21:
			q.events[i].at = 5
		case i < 33:
			q.events[i].at = 200
		case i < 49:
			q.events[i].at = int64(200 - i)
		default:
			q.events[i].at = int64(110 - i)
		}
	}
	q.events[49].at = 6
	for last := int64(0); len(q.events) > 0; {
		for i := 1; i < len(q.events); i++ {
			if p := (i - 1) / 4; q.before(&q.events[i], &q.events[p]) {
				t.Fatalf("with %d left, %d is at place %d and %d below, at %d", len(q.events), q.events[p].at, p, q.events[i].at, i)
			}
		}
		at := q.pop().at
		if at < last {
			t.Errorf("popped %d after %d", at, last)
		}
		last = at
	}
}

// A test that starts a goroutine and then waits calls After and Last in either order.
func TestOrderOfAfterAndLastDoesNotShow(t *testing.T) {
	var runs [2][]Event
	for i := range runs {
		n := New(Options{OnEvent: func(e Event) { runs[i] = append(runs[i], e) }})
		calls := []func(time.Duration, func()){n.After, n.Last}
		calls[i](0, func() {})
		calls[1-i](0, func() {})
		for n.Step(time.Second) {
		}
	}
	if len(runs[0]) != 2 || !slices.Equal(runs[0], runs[1]) {
		t.Errorf("the runs have the events %v and %v, want the same two", runs[0], runs[1])
	}
}
