package threadtest_test

import (
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// inBubble runs f with a race in a synctest bubble. The goroutines of a bubble still run in parallel, but its time stands
// still while any of them runs, so a busy machine causes no timeouts and refills no token bucket.
func inBubble(t *testing.T, f func(r *race)) {
	nodetest.Bubble(t, func(t *testing.T, _ *gossiptest.Network) { f(newRace(t)) })
}

// stagger yields the processor a number of times that depends on i, so that successive attempts meet another goroutine at
// different points.
func stagger(i int64) {
	for range i % 16 {
		runtime.Gosched()
	}
}

// A gauge counts the goroutines that are inside a function.
type gauge struct{ inside atomic.Int64 }

// enter records a failure if more than limit goroutines are inside, and returns the function to call on leaving.
func (g *gauge) enter(r *race, limit int64) (leave func()) {
	n := g.inside.Add(1)
	r.want(n <= limit, "%d calls are running at once, want at most %d", n, limit)
	return func() { g.inside.Add(-1) }
}
