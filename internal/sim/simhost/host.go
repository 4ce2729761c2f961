package simhost

import (
	"context"
	"errors"
	"maps"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/transport"
)

// Host is a simulated machine. The World wakes its goroutines one at a time.
type Host struct {
	w     *World
	id    int
	group *group
	store *store // persists across restarts
	run   *Run   // nil if the host is down
	isOff bool   // see TurnOff
	runs  []*Run // processes whose function has not returned yet, including crashed ones

	attached atomic.Pointer[attachedStores] // nil until a node has a store other than that of the host

	// advertised holds the address of the host's latest node with a transport of the application, by network. It outlasts the runs.
	advertised map[string]transport.Addr

	tcp        transport.Addr // see Deploy; it is set before the first run, and read without a lock
	rejections int            // the calls of Reject that have not ended

	used    Usage
	hasNode atomic.Bool   // Usage.Node, which is set without a lock
	trace   uint64        // hash of the inputs and outputs of the gossip nodes on this host
	lastNow time.Duration // latest time that Clock.Now returned to a living run, measured from the start of the World

	// The remaining fields hold the effects of the active faults.
	offset time.Duration
	drift  float64
	paused bool
	busy   float64 // processor time of each event, in seconds
}

// A Run is one simulated process on a host, from its start until it exits or crashes.
type Run struct {
	w    *World
	host *Host
	n    int // 1 for the first run of the host, 2 for the next, and so on
	ctx  context.Context
	stop context.CancelFunc
	done chan struct{} // closed when the function passed to Host.Start has returned

	httpTransport    atomic.Value                       // see NetTransport
	hasLentTransport atomic.Bool                        // see LendTransport
	hasLastCopies    atomic.Bool                        // see HasLastCopies
	runningNodes     atomic.Int32                       // the calls of NoteStart, less those of NoteStop
	startCheck       atomic.Pointer[simhook.StartCheck] // see Clock.AddNode; may be nil

	process *seeded.Process // nil without World.SetMachines
	gone    chan struct{}   // see Killed; nil if process is nil

	// World.mu guards the following fields.
	begun      bool // the function passed to Host.Start has been called
	dead       bool // the run was halted or has crashed, so its goroutines have no further effect
	ended      bool // the function passed to Host.Start has returned, or will never be called
	crashed    bool // Crash has interrupted that function
	killed     bool // KillProcess has ended the goroutines
	killedNode bool // see KilledNode
	reaped     bool // gone is closed
	err        error
	endedAt    time.Duration
	hasStarted bool           // see AwaitStart
	onStart    func()         // wakes the caller of AwaitStart; may be nil
	hasBooted  bool           // see NoteBooted
	onBoot     []func()       // wake the callers of AwaitBoot
	onKill     []func()       // see Clock.OnKill
	onExit     []func()       // see Clock.AttachTransport
	brokerEnds []func()       // see Broker.OnExit
	joins      []func()       // callbacks that wake callers of Join when the function has returned
	timers     []*timer       // armed timers
	starting   []*func()      // goroutines that have not started yet
	delayed    []*delayedTask // tasks that Run.delay has scheduled and that have not run yet
	writes     []*write       // store writes in progress
	storeCalls []*storeCall   // calls of attached stores in progress
	// posts holds the calls of Run.Post that have not been executed yet, in call order. While it is not empty,
	// exactly one task is scheduled to execute the next of them.
	posts      []*post
	lastNow    time.Duration // like Host.lastNow, but also advances after the run is dead
	tickets    uint64        // number of calls of Ticket
	timersMade uint64
	waiting    []*call // blocked calls, which fail if the run crashes
	turns      uint64  // number of calls that takeTurn has executed
	queued     map[callKey][]*queuedCall
	endpoint   endpoint
}

// Name returns the name of a host, such as "n0".
func Name(host int) string { return "n" + strconv.Itoa(host) }

// Start starts a new run on a host that is down, and calls f on a new goroutine. Goroutines that f starts also
// belong to the run. f should return when the run's context is canceled. If the World has been stopped, Start calls
// runtime.Goexit.
func (h *Host) Start(f func(r *Run) error) *Run {
	w := h.w
	w.lock()
	defer w.unlock()
	if w.stopped {
		runtime.Goexit()
	}
	h.isOff = false
	w.net.Boot(h.id)
	r := &Run{w: w, host: h, n: w.net.Boots(h.id), done: make(chan struct{}), queued: make(map[callKey][]*queuedCall)}
	r.endpoint = endpoint{run: r, conns: make(map[simnet.ID]*conn), dials: make(map[uint64]*call), listeners: make(map[int]*Listener)}
	labels := pprof.Labels("node", r.label(), "seed", strconv.FormatUint(w.opts.Net.Seed, 10))
	r.ctx, r.stop = context.WithCancel(pprof.WithLabels(context.Background(), labels))
	if w.Machines() != nil {
		r.process, r.gone = new(seeded.Process), make(chan struct{})
		seeded.SetSkew(r.process, h.offset)
	}
	w.starting.Add(1)
	h.run = r
	h.runs = append(h.runs, r)
	w.updateStrikes(func(s *Strike) { s.Up = append(s.Up, h.id) })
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

// end records that the run's function has returned err. The caller must hold World.mu.
func (r *Run) end(err error) {
	r.ended, r.endedAt, r.err = true, r.w.Now(), err
	r.signalStart()
	h := r.host
	h.runs = slices.DeleteFunc(h.runs, func(other *Run) bool { return other == r })
	close(r.done)
	r.endpoint.wakeSockets()
	for _, f := range r.joins {
		f()
	}
	r.joins = nil
}

// errExited is the result of a run whose function called runtime.Goexit.
var errExited = errors.New("called runtime.Goexit")

// Count returns how many times the host has been started, and how many open links it has.
func (h *Host) Count() (runs, links int) {
	h.w.lock()
	defer h.w.mu.Unlock()
	h.w.net.Links(h.id, func(simnet.ID) { links++ })
	return h.w.net.Boots(h.id), links
}

// Run returns the current run of the host, or nil if the host is down.
func (h *Host) Run() *Run {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	return h.run
}

// label returns the value of the profiler label "node" on the goroutines of the run.
func (r *Run) label() string { return r.HostName() + "." + strconv.Itoa(r.n) }

// withLabels sets the run's profiler labels on the current goroutine, makes the run its owner, and calls f.
func (r *Run) withLabels(f func()) {
	pprof.SetGoroutineLabels(r.ctx)
	seeded.Enter(r)
	f()
}

// Context returns a context that is canceled when the run should stop.
func (r *Run) Context() context.Context { return r.ctx }

// Number returns 1 for the first run of a host, 2 for the next, and so on.
func (r *Run) Number() int { return r.n }

// HostName returns the name of the run's host.
func (r *Run) HostName() string { return Name(r.host.id) }

// Ended reports whether the run's function has returned and, if so, its error.
func (r *Run) Ended() (bool, error) {
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	return r.ended, r.err
}

// Done returns a channel that is closed when the run's function has returned.
func (r *Run) Done() <-chan struct{} { return r.done }

// End asks the run to stop by canceling its context. Use Join to wait for it.
func (r *Run) End() {
	r.w.log.noteStop()
	r.stop()
}

// Join waits until the run's function has returned, closes any connections that it left open, and returns its
// error. Goroutines that wait for the same run resume one at a time, in call order. If the World is stopped, Join
// calls runtime.Goexit.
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

// Crash simulates a crash of the process. Its links close, the store keeps only what would survive a crash, and its
// goroutines have no further effect. If silence is true, peers are not notified.
func (r *Run) Crash(silence bool) {
	w := r.w
	w.lock()
	defer w.unlock()
	defer r.reap()
	r.host.used.Killed = r.killed
	if r.dead {
		return
	}
	r.crashed = !r.ended
	w.updateStrikes(func(s *Strike) { s.Crashed = append(s.Crashed, r.host.id) })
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

// Crashed reports whether the process has crashed before its function returned.
func (r *Run) Crashed() bool {
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	return r.crashed
}

// Silence makes a host that is down ignore dials instead of refusing them.
func (h *Host) Silence() {
	h.w.lock()
	defer h.w.unlock()
	if h.run == nil {
		h.w.net.Silence(h.id)
	}
}

// Halt closes any connections that the process left open. The function passed to Host.Start must have returned.
func (r *Run) Halt() {
	r.w.lock()
	defer r.w.unlock()
	r.halt()
}

// halt implements Halt. The caller must hold World.mu.
func (r *Run) halt() {
	if !r.dead {
		r.disconnect()
		r.kill()
	}
}

// disconnect closes the links and streams of a process that has exited. Like a kernel, it first sends the data that
// is still buffered in streams. The caller must hold World.mu.
func (r *Run) disconnect() {
	for _, id := range slices.Sorted(maps.Keys(r.endpoint.conns)) {
		if s := r.endpoint.conns[id].stream; s != nil {
			s.abortIfUnread()
			if len(s.out) > 0 {
				r.w.transmit(s.c, s.out)
			}
		}
	}
	r.w.net.Crash(r.host.id)
}

// kill marks the run as dead, fails its blocked calls and cancels its context. The caller must hold World.mu.
func (r *Run) kill() {
	r.dead = true
	r.killedNode = r.runningNodes.Load() > 0
	r.startCheck.Store(nil) // lets the node be garbage-collected
	r.signalStart()
	r.signalBoot()
	r.Clock().Record(&simhook.Record{Kind: simhook.ProcessExited})
	if r.host.run == r {
		r.host.run = nil
	}
	seeded.Pause(r.process, false) // the end of a fault.Pause no longer reaches this run
	if !r.begun && !r.ended {
		r.end(errDead)
	}
	for _, c := range r.waiting {
		c.finish(errDead)
	}
	for _, c := range r.storeCalls {
		c.cancel()
	}
	for _, b := range r.starting {
		go r.withLabels(*b) // start it anyway, because another goroutine may be waiting for it
	}
	r.waiting, r.timers, r.starting, r.delayed, r.writes, r.queued = nil, nil, nil, nil, nil, nil
	for _, c := range r.endpoint.conns {
		if c.stream != nil {
			c.stream.changed.Broadcast()
		}
	}
	r.endpoint.wakeSockets()
	for _, p := range r.posts {
		go p.f() // the command has no effect now, but its caller may be waiting for a reply
	}
	r.posts = nil
	for _, end := range r.brokerEnds {
		end()
	}
	r.brokerEnds = nil
	r.announceExit()
	r.stop()
}

// task schedules f to be called after d with World.mu held, unless the process has crashed or halted by then. Tasks
// of the same class that are due at the same instant are ordered by a hash of the arguments name and n.
func (r *Run) task(d time.Duration, c simnet.Class, name string, n uint64, f func()) {
	from := r.w.log.caller()
	r.w.net.Task(d, c, r.host.id, simnet.NameKey(name, n), func() {
		r.w.log.nameStep(name, from)
		f()
	})
}

// delayedTask is a task that Run.delay has scheduled and that has not run yet.
type delayedTask struct {
	at   time.Duration
	name string
	f    func()
}

// delay is like [Run.task], but allows several pending tasks with the same name. If they are due at the same
// instant, they run in the order in which they were scheduled.
func (r *Run) delay(d time.Duration, c simnet.Class, name string, f func()) {
	r.delayed = append(r.delayed, &delayedTask{r.w.net.Now() + d, name, f})
	r.task(d, c, name, 0, func() { // the event queue cannot order tasks with equal keys, so pick the earliest here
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
	if r.dead { // the process has crashed or halted, so f has no effect and need not be ordered
		go r.withLabels(f)
		return
	}
	r.starting = append(r.starting, &f)
	r.task(0, simnet.Begin, name, n, func() {
		r.starting = slices.DeleteFunc(r.starting, func(other *func()) bool { return other == &f })
		go r.withLabels(f)
	})
}

// Gate implements simhook.Scheduler. It blocks until the World wakes the caller in a separate simulation step, so
// that goroutines that became runnable together continue one at a time.
func (r *Run) Gate(what string) {
	what, ticket, _ := strings.Cut(what, ticketMark)
	t := &queuedCall{call: newCall(), ticket: ticket, f: func(*call) bool { return true }}
	if r.queue(context.Background(), simnet.Leave, what+"\x00\x00", 0, t) != nil { // the run is dead
		r.waitAsOrphan(what, ticket)
	}
}

// AwaitStart blocks until the run has called Started, has ended or has crashed, and returns in a step of its own. It does not wait
// for the goroutines of a crashed run, which are no longer scheduled by the World. Call it at most once, immediately after
// Host.Start. If the World is stopped, AwaitStart calls runtime.Goexit.
func (r *Run) AwaitStart() {
	r.w.block(true, func(done func()) {
		r.onStart = done
		if r.hasStarted {
			r.signalStart()
		}
	})
}

// Started ends the wait of AwaitStart, once the calling goroutine has blocked.
func (r *Run) Started() { r.w.Locked(r.signalStart) }

// signalStart implements Started. The caller must hold World.mu.
func (r *Run) signalStart() {
	if !r.hasStarted {
		r.w.starting.Add(-1)
	}
	r.hasStarted = true
	if r.onStart != nil {
		r.w.net.After(0, r.onStart)
		r.onStart = nil
	}
}
