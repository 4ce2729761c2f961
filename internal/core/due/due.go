// Package due provides a min-heap of values ordered by deadline.
//
// A deadline is usually a monotonic time in nanoseconds, but any int64 will do: package store also uses a List to
// order keys by sequence number.
package due

import (
	"cmp"
	"math"
	"slices"
)

// Value is the constraint on the values in a [List]. Compare breaks ties between values with the same deadline, so
// that the order in which they are popped is deterministic.
type Value[T any] interface {
	comparable
	Compare(T) int
}

// Never is a deadline that is never reached.
const Never = math.MaxInt64

// Item is a value together with its deadline, At.
type Item[T Value[T]] struct {
	At    int64
	Value T
}

// Compare orders items by deadline, then by value.
func (a Item[T]) Compare(b Item[T]) int {
	if a.At != b.At {
		return cmp.Compare(a.At, b.At)
	}
	return a.Value.Compare(b.Value)
}

// Less reports whether a sorts before b.
func (a Item[T]) Less(b Item[T]) bool {
	return a.At < b.At || a.At == b.At && a.Value.Compare(b.Value) < 0
}

// List is a binary min-heap of items. The zero value is an empty list.
//
// An item cannot be updated in place. To change the deadline of a value, push the value again. The old item stays
// in the heap, so the caller of Pop must check that the item it gets is still current.
type List[T Value[T]] []Item[T]

// First returns the earliest deadline, or [Never] if the list is empty.
func (l List[T]) First() int64 {
	if len(l) == 0 {
		return Never
	}
	return l[0].At
}

// Append is like the built-in append, but doubles the capacity until it is in the thousands. The built-in grows by
// as little as a quarter, and so allocates up to five times the final size along the way. That is worthwhile only
// where the spare capacity would be large.
func Append[S ~[]E, E any](s S, e E) S {
	const maxDoubled = 1 << 13
	if n := len(s); n == cap(s) && n <= maxDoubled {
		s = append(make(S, 0, max(1, 2*n)), s...)
	}
	return append(s, e)
}

// Push adds value to the list. The parameter at is the value's deadline.
func (l *List[T]) Push(at int64, value T) {
	*l = Append(*l, Item[T]{at, value})
	q := *l
	for i := len(q) - 1; i > 0; {
		up := (i - 1) / 2
		if !q[i].Less(q[up]) {
			break
		}
		q[i], q[up] = q[up], q[i]
		i = up
	}
}

// Keep removes from l duplicate items, and the items for which ok returns false.
func Keep[T Value[T]](l *List[T], ok func(Item[T]) bool) {
	q := slices.DeleteFunc(*l, func(x Item[T]) bool { return !ok(x) })
	slices.SortFunc(q, Item[T].Compare) // a sorted slice is a valid heap
	*l = slices.Compact(q)
	l.shrink()
}

// shrink frees the unused capacity of a large list, once that is most of it.
func (l *List[T]) shrink() {
	if cap(*l) > 4*len(*l)+64 {
		*l = append(List[T](nil), *l...) // slices.Clone would keep the array of an empty list
	}
}

// Pop removes and returns the item with the earliest deadline. If no deadline is at or before now, it removes
// nothing and ok is false.
func (l *List[T]) Pop(now int64) (at int64, value T, ok bool) {
	q := *l
	if len(q) == 0 || q[0].At > now {
		return 0, value, false
	}
	top, n := q[0], len(q)-1
	q[0], q[n] = q[n], Item[T]{}
	q = q[:n]
	*l = q
	for i := 0; ; {
		child := 2*i + 1
		if child >= n {
			break
		}
		if child+1 < n && q[child+1].Less(q[child]) {
			child++
		}
		if !q[child].Less(q[i]) {
			break
		}
		q[i], q[child] = q[child], q[i]
		i = child
	}
	l.shrink()
	return top.At, top.Value, true
}
