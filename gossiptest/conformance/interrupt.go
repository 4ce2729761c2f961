package conformance

import (
	"context"
	"sync/atomic"
	"time"
)

// A countdownContext cancels itself when it has been consulted a given number of times. A plugin, or the client library
// that it uses, consults its context before each request to its backend. A countdown therefore makes a call fail between
// any two requests, which a concurrent cancellation does only by luck.
type countdownContext struct {
	context.Context
	cancel context.CancelFunc
	left   atomic.Int64
}

func (c *countdownContext) Done() <-chan struct{} { c.count(); return c.Context.Done() }
func (c *countdownContext) Err() error            { c.count(); return c.Context.Err() }

func (c *countdownContext) count() {
	if c.left.Add(-1) == 0 {
		c.cancel()
	}
}

// interrupt calls f with contexts that end at later and later steps, until one outlasts f. The function must pass its
// context to one call of the plugin, and not use it otherwise.
func (tr *trial) interrupt(ctx context.Context, f func(ending context.Context, step int)) {
	hasTime := tr.budget(time.Second)
	for step := 1; step <= 6 || step < 100 && hasTime(); step += 1 + step/12 {
		c := new(countdownContext)
		c.Context, c.cancel = context.WithCancel(ctx)
		c.left.Store(int64(step))
		f(c, step)
		c.cancel()
		if c.left.Load() > 0 {
			return
		}
	}
}
