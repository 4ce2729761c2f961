// Package jobs runs the goroutines and timers of a node's event loop, and delivers their results back to the loop. The
// parts of the loop therefore need no locks, and a simulation can order all of their work.
package jobs

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/node/stalls"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// Config holds the dependencies of a Runner.
type Config struct {
	*Clock
	Context   context.Context   // for background work; canceled after the loop exits
	Post      func(func())      // queues a function to run on the loop, unless that has exited; safe for concurrent use
	Group     *tasks.Group      // tracks the goroutines, so that the node can wait for them at shutdown
	Scheduler simhook.Scheduler // starts the goroutines in a simulation; otherwise nil
	Stalls    *stalls.Watchdog  // reports the calls of the application that do not return; may be nil
	Shutdown  time.Duration     // the time limit of the node's shutdown
}

// A Runner starts goroutines and timers. Only the event loop may call the methods that Runner declares.
type Runner struct {
	Config
	timers []*Timer // exactly the timers whose functions are still to be called
}

// New returns a Runner that has no goroutines or timers yet.
func New(cfg Config) *Runner { return &Runner{Config: cfg} }

// Spawn runs f on a new goroutine that the node waits for at shutdown. If the goroutine does not finish in time, the
// node's error includes the given name.
func (r *Runner) Spawn(name string, f func()) { r.Group.Go(r.Scheduler, name, f) }

// Background runs the function work on a new goroutine, and then passes its result to the function done on the
// event loop. A panic or runtime.Goexit on that goroutine is converted to an error. If the loop has exited by then,
// the result is discarded.
func (r *Runner) Background(name string, work func() error, done func(error)) {
	r.Call(name, "", work, done)
}

// Call is like Background, for work that calls one method of the application. An error for a mistake names that method.
func (r *Runner) Call(name, method string, work func() error, done func(error)) {
	r.Spawn(name, func() {
		err := callout.ErrGoexit
		defer func() {
			if err == callout.ErrGoexit && method != "" {
				err = callout.Exited(method)
			}
			r.Post(func() { done(err) })
		}()
		err = callout.Call(method, work)
	})
}

// AtShutdown runs the function work on a new goroutine. Its context stays valid after the event loop exits, and
// expires after 90% of Config.Shutdown. The returned pointer receives the function's error, and may only be read
// after the goroutine has finished.
func (r *Runner) AtShutdown(name string, work func(context.Context) error) (failed *error) {
	failed = new(error)
	ctx, cancel := r.WithTimeout(context.WithoutCancel(r.Context), r.Shutdown*9/10)
	r.Spawn(name, func() {
		defer cancel()
		*failed = callout.ErrGoexit
		*failed = callout.Guard(func() error { return work(ctx) })
	})
	return failed
}

// A Timer calls a function on the loop after a delay.
type Timer struct {
	runner *Runner
	timer  clock.Timer
	index  int // position in runner.timers, or -1 once the timer has ended
}

// After calls f on the loop after the delay d. If the loop stops the timer first, f is never called, even if the
// underlying timer has already fired.
func (r *Runner) After(d time.Duration, f func()) *Timer {
	t := &Timer{runner: r, index: len(r.timers)}
	t.timer = r.Source.AfterFunc(d, func() {
		r.Post(func() {
			if t.Stop() {
				f()
			}
		})
	})
	r.timers = append(r.timers, t)
	return t
}

// Stop cancels the timer and reports whether it was still pending. It may be called on a nil timer.
func (t *Timer) Stop() bool {
	if t == nil || t.index < 0 {
		return false
	}
	r := t.runner
	last := len(r.timers) - 1
	moved := r.timers[last]
	r.timers[t.index], moved.index = moved, t.index
	r.timers[last], t.index = nil, -1
	r.timers = r.timers[:last]
	t.timer.Stop()
	return true
}

// StopTimers cancels all pending timers.
func (r *Runner) StopTimers() {
	for _, t := range r.timers {
		t.timer.Stop()
		t.index = -1
	}
	r.timers = nil
}

// Shrink frees the memory that r keeps for timers that have ended.
func (r *Runner) Shrink() { r.timers = shrink.Slice(r.timers) }
