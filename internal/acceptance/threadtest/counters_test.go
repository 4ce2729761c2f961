package threadtest_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/counter"
)

// A counter includes the caller's additions, never counts one twice, and never decreases.
func TestCounterCountsEachAdditionOnce(t *testing.T) {
	const names = 100 // a counter is published only four times per second, so it takes many to keep the node busy
	r, nodes := start(t, 2)
	var begun [names]atomic.Uint64
	for _, n := range append(nodes, nodes[0]) {
		var last [names]uint64
		r.loop(scaled(1600), func(i int64) {
			j := i / 8 % names
			c := must(counter.New(n.Gossip, fmt.Sprint("c", j)))
			begun[j].Add(1)
			c.Add(1)
			got := c.Value()
			most := begun[j].Load()
			r.want(last[j] < got && got <= most, "Value = %d after %d and an addition, of %d in all", got, last[j], most)
			last[j] = got
		})
	}
	r.run()

	for _, n := range nodes {
		for j := range names {
			c := must(counter.New(n.Gossip, fmt.Sprint("c", j)))
			if !r.eventually("the sum is exact", func() bool { return c.Value() == begun[j].Load() }) {
				return
			}
		}
	}
}
