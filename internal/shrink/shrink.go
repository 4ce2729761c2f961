// Package shrink frees the memory that a map or a slice has kept since it was larger. Go never does that, so a
// container that is indexed by name would otherwise stay at the size of its largest burst of names.
package shrink

import "maps"

// slack is the number of unused elements that is not worth an allocation to free.
const slack = 8

// A Peak is the largest length that [Delete] has seen a map have since it was last reallocated. The zero value is
// ready to use.
type Peak int32

// Delete deletes key from *m, and replaces *m with a copy once it has lost three quarters of its elements. It takes
// amortized constant time. The caller must not be iterating over *m.
func Delete[M ~map[K]V, K comparable, V any](m *M, peak *Peak, key K) {
	*peak = max(*peak, Peak(len(*m)))
	delete(*m, key)
	if int(*peak) > 4*len(*m)+slack {
		*m, *peak = Map(*m), Peak(len(*m))
	}
}

// Map returns a copy of m that has no unused capacity, which [maps.Clone] would keep. The copy of nil is nil.
func Map[M ~map[K]V, K comparable, V any](m M) M {
	if m == nil {
		return nil
	}
	small := make(M, len(m))
	maps.Copy(small, m)
	return small
}

// Slice returns s, or a copy of s if three quarters of its capacity are unused.
func Slice[S ~[]E, E any](s S) S {
	if cap(s) > 4*len(s)+slack {
		return append(S(nil), s...)
	}
	return s
}
