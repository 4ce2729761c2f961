package gossip

import (
	"context"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
)

// jobs starts what runs beside the loop, and brings the results back to it. It belongs to the loop.
type jobs struct {
	g       *Gossip
	ctx     context.Context   // of the goroutines; ends when the node stops
	spawned map[string]uint64 // goroutines started, by name
	timers  []*loopTimer
}

// spawn starts a goroutine that Run waits for. Only the loop calls spawn, so in each repetition of a
// simulated run, the n-th goroutine of a name is the same one.
func (j *jobs) spawn(name string, f func()) {
	j.g.goroutines.Add(name)
	run := func() {
		defer j.g.goroutines.Done(name)
		f()
	}
	if j.g.sched == nil {
		go run()
		return
	}
	j.spawned[name]++
	j.g.sched.Go(name, j.spawned[name], run)
}

// background runs work on a goroutine, and has the loop call done with the result. A panic counts as an error,
// and so does the end of the goroutine. Once the loop has ended, nobody calls done.
func (j *jobs) background(name string, work func() error, done func(error)) {
	j.spawn(name, func() {
		err := tasks.ErrGoexit
		defer func() { j.g.inbox.call(func() { done(err) }) }()
		err = tasks.Guard(work)
	})
}

// runAtShutdown runs work as the node stops, for as long as Timers.Shutdown allows. failed has the error once the
// goroutine has ended.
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

// withTimeout returns a context that ends with ctx, or d later by the clock of the node.
func (g *Gossip) withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := g.cfg.Clock.AfterFunc(d, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// loopTimer is a function that the loop calls later.
type loopTimer struct {
	jobs  *jobs
	timer clock.Timer
}

// after has the loop call f in d, unless the alarm is stopped before.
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

// stop cancels a, which may be nil. It reports whether a was still pending.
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
