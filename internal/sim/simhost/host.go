package simhost

import (
	"context"
	"errors"
	"maps"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// Host is a simulated machine. Its goroutines run one after the other.
type Host struct {
	w     *World
	id    int
	store *store // survives runs
	run   *Run   // nil if the host is down
	runs  []*Run // runs that have not ended

	trace   uint64        // hash of the inputs and outputs of its cores
	lastNow time.Duration // latest time returned by Clock.Now, since the start of the World

	// Effects of active faults.
	down   int // number of faults that keep the host down
	offset time.Duration
	drift  float64
	paused bool
	busy   float64 // seconds that an event takes
}

// Run is one run of a host, from its start to its end or crash.
type Run struct {
	w    *World
	host *Host
	n    int // number among the runs of the host, from 1
	ctx  context.Context
	stop context.CancelFunc
	done chan struct{} // closed when the function of the run has returned

	// World.mu guards the following fields.
	begun      bool // the function of the run was called
	dead       bool // the run has ended or crashed; its goroutines have no effect any more
	ended      bool // the function has returned, or will never be called
	err        error
	joins      []func()       // called when the function has returned, for Join
	timers     []*timer       // pending
	starting   []*func()      // goroutines that have not started yet
	delayed    []*delayedTask // calls of delay that are still pending
	writes     []*write       // writes to the store in progress
	posts      []*post        // pending calls of Post, in call order; one task is scheduled while there are any
	timersMade uint64
	waiting    []*call // blocked calls
	turns      uint64  // number of turns taken
	queued     map[callKey][]*queuedCall
	endpoint   endpoint
}

// Name returns the name of a host, such as "n0".
func Name(host int) string { return "n" + strconv.Itoa(host) }

// Start starts a run of a host that is down. It calls f on a goroutine of the run; goroutines started from
// there belong to the run as well. The run is over when f has returned. The run's context is cancelled when
// the run should end. If the world has been stopped, Start does not return but ends the goroutine.
func (h *Host) Start(f func(r *Run) error) *Run {
	w := h.w
	w.lock()
	defer w.unlock()
	if w.stopped {
		runtime.Goexit()
	}
	w.net.Boot(h.id)
	r := &Run{w: w, host: h, n: w.net.Boots(h.id), done: make(chan struct{}), queued: make(map[callKey][]*queuedCall)}
	r.endpoint = endpoint{run: r, conns: make(map[simnet.ID]*conn), dials: make(map[uint64]*call), listeners: make(map[int]*Listener)}
	labels := pprof.Labels("node", Name(h.id)+"."+strconv.Itoa(r.n), "seed", strconv.FormatUint(w.opts.Net.Seed, 10))
	r.ctx, r.stop = context.WithCancel(pprof.WithLabels(context.Background(), labels))
	h.run = r
	h.runs = append(h.runs, r)
	r.task(0, simnet.Begin, "run", 0, func() {
		r.begun = true
		go r.withLabels(func() {
			err := errExited
			defer w.wake(func() { r.end(err) })
			err = f(r)
		})
	})
	return r
}

// end records that the function of the run has returned. mu is held.
func (r *Run) end(err error) {
	r.ended, r.err = true, err
	h := r.host
	h.runs = slices.DeleteFunc(h.runs, func(other *Run) bool { return other == r })
	close(r.done)
	for _, f := range r.joins {
		f()
	}
	r.joins = nil
}

// errExited is the error of a run whose function ended its goroutine.
var errExited = errors.New("called runtime.Goexit")

// Count returns the number of runs that the host has started, and of its links.
func (h *Host) Count() (runs, links int) {
	h.w.lock()
	defer h.w.mu.Unlock()
	h.w.net.Links(h.id, func(simnet.ID) { links++ })
	return h.w.net.Boots(h.id), links
}

// Run returns the current run of the host, nil if it is down.
func (h *Host) Run() *Run {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	return h.run
}

// withLabels calls f with the profiler label of the run on the current goroutine.
func (r *Run) withLabels(f func()) {
	pprof.SetGoroutineLabels(r.ctx)
	f()
}

// Context returns a context that is cancelled when the run should end.
func (r *Run) Context() context.Context { return r.ctx }

// Number returns the number of the run among those of its host, from 1.
func (r *Run) Number() int { return r.n }

// Ended reports whether the function of the run has returned, and its error.
func (r *Run) Ended() (bool, error) {
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	return r.ended, r.err
}

// Done returns a channel that is closed when the function of the run has returned.
func (r *Run) Done() <-chan struct{} { return r.done }

// End cancels the context of the run. Join waits for the run to end.
func (r *Run) End() { r.stop() }

// Join waits until the function of the run has returned, closes what it left open, and returns its
// error. Goroutines that wait for the same run continue one after the other, in the order of their
// calls. If the world is stopped, Join ends the goroutine.
func (r *Run) Join() error {
	r.w.block(false, func(done func()) {
		over := func() {
			r.w.net.After(0, func() {
				r.halt()
				done()
			})
		}
		if r.ended {
			over()
		} else {
			r.joins = append(r.joins, over)
		}
	})
	_, err := r.Ended()
	return err
}

// Crash ends the run like the crash of a process: links break, the store keeps what survives a crash, and
// nothing that its goroutines still do has an effect. With silence, peers are not notified.
func (r *Run) Crash(silence bool) {
	w := r.w
	w.lock()
	defer w.unlock()
	if r.dead {
		return
	}
	if silence {
		w.net.Silence(r.host.id)
		for _, id := range slices.Sorted(maps.Keys(r.endpoint.conns)) {
			if s := r.endpoint.conns[id].stream; s != nil {
				s.awaitReset(keepAliveTries)
			}
		}
	} else {
		r.disconnect()
	}
	r.crashStore()
	r.kill()
}

// Silence makes a host that is down ignore dials instead of refusing them.
func (h *Host) Silence() {
	h.w.lock()
	defer h.w.unlock()
	if h.run == nil {
		h.w.net.Silence(h.id)
	}
}

// Halt closes what a run has left open. Its function must have returned.
func (r *Run) Halt() {
	r.w.lock()
	defer r.w.unlock()
	r.halt()
}

// halt is Halt. mu is held.
func (r *Run) halt() {
	if !r.dead {
		r.disconnect()
		r.kill()
	}
}

// disconnect ends the links and streams of a process that has ended. It first sends what the process has
// written to streams, as the kernel does. mu is held.
func (r *Run) disconnect() {
	for _, id := range slices.Sorted(maps.Keys(r.endpoint.conns)) {
		if c := r.endpoint.conns[id]; c.stream != nil && len(c.stream.out) > 0 {
			r.w.transmit(c, c.stream.out)
		}
	}
	r.w.net.Crash(r.host.id)
}

// kill ends the run. mu is held.
func (r *Run) kill() {
	r.dead = true
	if r.host.run == r {
		r.host.run = nil
	}
	if !r.begun {
		r.end(errDead)
	}
	for _, c := range r.waiting {
		c.finish(errDead)
	}
	for _, b := range r.starting {
		go r.withLabels(*b) // somebody may wait for them
	}
	r.waiting, r.timers, r.starting, r.delayed, r.writes, r.queued = nil, nil, nil, nil, nil, nil
	for _, c := range r.endpoint.conns {
		if c.stream != nil {
			c.stream.changed.Broadcast()
		}
	}
	for _, p := range r.posts {
		go p.f() // it has no effect any more, but its caller may wait for an answer
	}
	r.posts = nil
	r.stop()
}

// task calls f in d, with mu held, unless the run has ended by then. Tasks of the same class and
// instant are ordered by a hash of name and number.
func (r *Run) task(d time.Duration, c simnet.Class, name string, n uint64, f func()) {
	r.w.net.Task(d, c, r.host.id, simnet.NameKey(name, n), func() {
		r.w.log.nameStep(name)
		f()
	})
}

// delayedTask is a pending call of the method delay.
type delayedTask struct {
	at   time.Duration
	name string
	f    func()
}

// delay is task with number 0, for tasks that may share a name. Of those due at the same instant,
// the one that was scheduled first is called first.
func (r *Run) delay(d time.Duration, c simnet.Class, name string, f func()) {
	r.delayed = append(r.delayed, &delayedTask{r.w.net.Now() + d, name, f})
	r.task(d, c, name, 0, func() { // the queue cannot tell tasks of one name apart
		next := -1
		for i, l := range r.delayed {
			if l.name == name && (next < 0 || l.at < r.delayed[next].at) {
				next = i
			}
		}
		l := r.delayed[next]
		r.delayed = slices.Delete(r.delayed, next, next+1)
		l.f()
	})
}

// Go implements simhook.Scheduler: it runs f on a new goroutine of the run.
func (r *Run) Go(name string, n uint64, f func()) {
	r.w.lock()
	defer r.w.unlock()
	if r.dead { // the order no longer matters
		go r.withLabels(f)
		return
	}
	r.starting = append(r.starting, &f)
	r.task(0, simnet.Begin, name, n, func() {
		r.starting = slices.DeleteFunc(r.starting, func(other *func()) bool { return other == &f })
		go r.withLabels(f)
	})
}

// Gate implements simhook.Scheduler: it returns when it is the caller's turn.
func (r *Run) Gate(what string) {
	_ = r.takeTurn(context.Background(), simnet.Leave, what+"\x00\x00", 0, func(*call) bool { return true })
}
