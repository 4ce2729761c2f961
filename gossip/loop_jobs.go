package gossip

import (
	"context"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
)

// jobs runs goroutines and timers on behalf of the loop, and delivers their results back to it through the inbox.
// It is owned by the loop.
type jobs struct {
	g      *Gossip
	ctx    context.Context // context for background work; canceled after the loop exits
	timers []*loopTimer
}

// spawn runs f on a new goroutine that Run waits for at shutdown. If the goroutine does not finish in time, Run's
// error includes the given name.
func (j *jobs) spawn(name string, f func()) { j.g.goroutines.Go(j.g.sched, name, f) }

// background runs the function work on a new goroutine, and then passes its result to the function done on the
// event loop. A panic or runtime.Goexit on that goroutine is converted to an error. If the loop has exited by then,
// the result is discarded.
func (j *jobs) background(name string, work func() error, done func(error)) {
	j.spawn(name, func() {
		err := tasks.ErrGoexit
		defer func() { j.g.inbox.call(func() { done(err) }) }()
		err = tasks.Guard(work)
	})
}

// runAtShutdown runs the function work on a new goroutine. Its context stays valid after the event loop exits, and
// expires after 90% of Timers.Shutdown. The returned pointer receives the function's error, and may only be read
// after the goroutine has finished.
func (j *jobs) runAtShutdown(name string, work func(context.Context) error) (failed *error) {
	failed = new(error)
	ctx, cancel := j.g.withTimeout(context.WithoutCancel(j.ctx), j.g.cfg.Timers.Shutdown*9/10)
	j.spawn(name, func() {
		defer cancel()
		*failed = tasks.ErrGoexit
		*failed = tasks.Guard(func() error { return work(ctx) })
	})
	return failed
}

// withTimeout is like context.WithTimeout, but uses Config.Clock.
func (g *Gossip) withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := g.cfg.Clock.AfterFunc(d, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// A loopTimer calls a function on the loop after a delay.
type loopTimer struct {
	jobs  *jobs
	timer clock.Timer
}

// after calls f on the loop after the delay d. If the loop stops the timer first, f is never called, even if the
// underlying timer has already fired.
func (j *jobs) after(d time.Duration, f func()) *loopTimer {
	a := &loopTimer{jobs: j}
	a.timer = j.g.cfg.Clock.AfterFunc(d, func() {
		j.g.inbox.call(func() {
			if a.stop() {
				f()
			}
		})
	})
	j.timers = append(j.timers, a)
	return a
}

// stop cancels the timer and reports whether it was still pending. It may be called on a nil timer.
func (a *loopTimer) stop() bool {
	if a == nil {
		return false
	}
	i := slices.Index(a.jobs.timers, a)
	if i < 0 {
		return false
	}
	a.jobs.timers = slices.Delete(a.jobs.timers, i, i+1)
	a.timer.Stop()
	return true
}

func (j *jobs) stopTimers() {
	for _, a := range j.timers {
		a.timer.Stop()
	}
	j.timers = nil
}
