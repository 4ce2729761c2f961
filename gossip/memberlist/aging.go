package memberlist

import "time"

// maxTracked bounds each map in which the bridge remembers messages. Forgetting one early only causes a duplicate.
const maxTracked = 1 << 16

// An aging is a map that forgets each element one to two periods after it was last put, or sooner if there are too many. It is
// not safe for concurrent use.
type aging[K, V comparable] struct {
	period      time.Duration
	began       time.Time
	young, aged map[K]V
}

// get returns the value of k, or the zero V.
func (a *aging[K, V]) get(k K) V {
	a.expire()
	if v, ok := a.young[k]; ok {
		return v
	}
	return a.aged[k]
}

// put sets the value of k. The zero V removes k.
func (a *aging[K, V]) put(k K, v V) {
	a.expire()
	if a.young == nil {
		a.young = make(map[K]V)
	}
	delete(a.aged, k)
	if v == *new(V) {
		delete(a.young, k)
	} else {
		a.young[k] = v
	}
}

func (a *aging[K, V]) expire() {
	if age := time.Since(a.began); age >= 2*a.period {
		a.began, a.young, a.aged = time.Now(), nil, nil
	} else if age >= a.period || len(a.young) >= maxTracked {
		a.began, a.young, a.aged = time.Now(), nil, a.young
	}
}

// takeOne decrements the count of k, and reports whether it was positive.
func takeOne[K comparable](counts *aging[K, int], k K) bool {
	n := counts.get(k)
	counts.put(k, max(n-1, 0))
	return n > 0
}
