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
	alarms  []*alarm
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

// beside runs work on a goroutine, and has the loop call done with the result. A panic counts as an error,
// and so does the end of the goroutine. Once the loop has ended, nobody calls done.
func (j *jobs) beside(name string, work func() error, done func(error)) {
	j.spawn(name, func() {
		err := tasks.ErrGoexit
		defer func() { j.g.inbox.call(func() { done(err) }) }()
		err = tasks.Guard(work)
	})
}

// runLast runs work as the node stops, for as long as Timers.Shutdown allows. failed has the error once the
// goroutine has ended.
func (j *jobs) runLast(name string, work func(context.Context) error) (failed *error) {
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

// alarm is a function that the loop calls later.
type alarm struct {
	jobs  *jobs
	timer clock.Timer
}

// after has the loop call f in d, unless the alarm is stopped before.
func (j *jobs) after(d time.Duration, f func()) *alarm {
	a := &alarm{jobs: j}
	a.timer = j.g.cfg.Clock.AfterFunc(d, func() {
		j.g.inbox.call(func() {
			if a.stop() {
				f()
			}
		})
	})
	j.alarms = append(j.alarms, a)
	return a
}

// stop cancels a, which may be nil. It reports whether a was still pending.
func (a *alarm) stop() bool {
	if a == nil {
		return false
	}
	i := slices.Index(a.jobs.alarms, a)
	if i < 0 {
		return false
	}
	a.jobs.alarms = slices.Delete(a.jobs.alarms, i, i+1)
	a.timer.Stop()
	return true
}

func (j *jobs) stopAlarms() {
	for _, a := range j.alarms {
		a.timer.Stop()
	}
	j.alarms = nil
}

// maxQueuedEvents is how many events may wait for the Logger or the Observer. Further ones are
// dropped and counted.
const maxQueuedEvents = 1024

// eventLog passes events to the Logger and the Observer. It belongs to the loop.
type eventLog struct {
	jobs
	logger   eventSink
	observer eventSink
	limiter  logLimiter // of events for the Logger
	armed    bool       // an alarm is set for the end of its first pause
}

// eventSink calls the Logger or the Observer. A goroutine makes the calls of one batch and then ends. batch
// and next belong to the goroutine while it runs.
type eventSink struct {
	name  string
	queue []func()
	batch []func()
	next  int // index in batch
	busy  bool
}

func (l *eventLog) report(e logEvent) {
	e.locate(l.g.cfg.Logger)
	l.queueEvent(e)
	l.startSinks()
}

// queueEvent queues e for the Logger and the Observer.
func (l *eventLog) queueEvent(e logEvent) {
	e.locate(l.g.cfg.Logger)
	cfg, now := &l.g.cfg, l.g.now().Mono
	if cfg.Logger != nil && l.limiter.allow(now, &e) {
		l.queueCall(&l.logger, func() { e.log(cfg.Logger) })
	}
	if cfg.Observer != nil && e.observe != nil {
		l.queueCall(&l.observer, func() { e.observe(cfg.Observer) })
	}
	l.arm(now)
}

func (l *eventLog) queueCall(s *eventSink, call func()) {
	if len(s.queue) == maxQueuedEvents {
		l.g.stats.eventsDropped.Add(1)
		return
	}
	s.queue = append(s.queue, call)
}

// arm sets an alarm for the end of the first pause of the limiter.
func (l *eventLog) arm(now int64) {
	if l.armed || len(l.limiter) == 0 {
		return
	}
	l.armed = true
	l.after(time.Duration(l.limiter.nextAt()-now), func() {
		l.armed = false
		now := l.g.now().Mono
		for _, e := range l.limiter.endPauses(now, false) {
			l.queueEvent(e)
		}
		l.startSinks()
		l.arm(now)
	})
}

// startSinks starts the worker of each sink that has events queued, and reports whether any runs.
func (l *eventLog) startSinks() (busy bool) {
	l.startSink(&l.logger)
	l.startSink(&l.observer)
	return l.logger.busy || l.observer.busy
}

// startSink starts a goroutine that delivers the queued events, unless one runs. An event handler can end the
// goroutine before the end of a batch: the next one goes on.
func (l *eventLog) startSink(s *eventSink) {
	if s.busy {
		return
	}
	if s.next == len(s.batch) {
		s.batch, s.queue, s.next = s.queue, nil, 0
	}
	if len(s.batch) == 0 {
		return
	}
	s.busy = true
	l.beside(s.name, func() error {
		for s.next < len(s.batch) {
			call := s.batch[s.next]
			s.next++
			if err := tasks.Guard(func() error { call(); return nil }); err != nil {
				l.g.stats.eventsDropped.Add(1)
			}
		}
		return nil
	}, func(error) {
		s.busy = false
		l.startSink(s)
	})
}

// flush starts the delivery of the events that are left once the loop and its goroutines have ended. It
// reports whether there are any.
func (l *eventLog) flush() (more bool) {
	for _, e := range l.limiter.endPauses(l.g.now().Mono, true) {
		l.queueEvent(e)
	}
	l.logger.busy, l.observer.busy = false, false
	return l.startSinks()
}
