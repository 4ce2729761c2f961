package memberlist

import "time"

// A counts is a multiset that forgets each element after one to two periods, or sooner if there are too many. It is not
// safe for concurrent use.
type counts[T comparable] struct {
	period      time.Duration
	began       time.Time
	young, aged map[T]int
}

func (c *counts[T]) add(x T) {
	if c.expire(); c.young == nil {
		c.young = make(map[T]int)
	}
	c.young[x]++
}

func (c *counts[T]) has(x T) bool {
	c.expire()
	return c.aged[x]+c.young[x] > 0
}

// take removes one copy of x, and reports whether there was one.
func (c *counts[T]) take(x T) bool {
	c.expire()
	for _, m := range []map[T]int{c.aged, c.young} {
		if m[x] > 0 {
			if m[x]--; m[x] == 0 {
				delete(m, x)
			}
			return true
		}
	}
	return false
}

func (c *counts[T]) expire() {
	if age := time.Since(c.began); age >= 2*c.period {
		c.began, c.young, c.aged = time.Now(), nil, nil
	} else if age >= c.period || len(c.young) >= maxTracked {
		c.began, c.young, c.aged = time.Now(), nil, c.young
	}
}
