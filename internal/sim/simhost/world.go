// Package simhost runs the goroutines of simulated hosts deterministically, one step at a time, inside a
// testing/synctest bubble.
//
// Each host has a transport, a store, a resolver and a clock, all backed by one network from package simnet. When a
// goroutine blocks in one of their methods, or reaches a point where its order relative to other goroutines
// matters, it is parked as a task in the network's event queue. The World runs one event, waits until every
// goroutine in the bubble is blocked again, and then runs the next event. The Go scheduler therefore never decides
// which goroutine goes first. A seed produces the same simulation every time, on any number of processors and with
// or without the race detector, as long as goroutines share only data that they explicitly pass to each other.
//
// For the technique and its limits, see guidobattiston.com/posts/dst-go (2026) and J. Aten on golang-nuts (12
// October 2025).
package simhost

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/activefaults"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// Options configure a World. Zero fields are not replaced by defaults.
type Options struct {
	Net      simnet.Options // the World sets Driver, Refuses, Watcher and OnEvent itself
	MaxFrame int            // maximum size of a frame, in bytes
	MaxSteps int            // number of steps after which the simulation fails
	Resets   bool           // whether links that lost data to a partition break when it heals
	Origins  bool           // whether the log records which call has scheduled each step; see Log.Divergence

	// OrderedTimers makes the timers of a host that are due at the same instant fire in the order of their creation,
	// instead of in the order of a hash. A sim.Swarm uses the same order, so the two can be compared step by step.
	OrderedTimers bool

	// Awaited holds the first host of each group that counts as running nodes before it has created one.
	Awaited []int

	// MayPreview lets the simulation turn into a preview, which finds the value for Awaited; see preview.go.
	MayPreview bool

	// OnPreviewExit, if not nil, is called with the World locked, on each goroutine that a preview ends for creating a node.
	OnPreviewExit func()

	// Rule, if not nil, decides for each frame that is sent whether to drop it and how long to delay it. It is
	// called with the World locked.
	Rule func(from, to int, frame []byte) (drop bool, late time.Duration)

	// Seeds returns the hosts whose addresses the simulated resolvers report. It is called with the World locked.
	Seeds func() []int

	// OnCore, if not nil, is called whenever a gossip node starts, with the configuration of its protocol state
	// machine (its core). OnStep, if not nil, is called after the core has handled each input, with the World
	// locked.
	OnCore func(host, run int, cfg core.Config)
	OnStep func(host, run int, now core.Now, in *core.Input, out *core.Outputs)

	// OnFrame, if not nil, is called when a frame is sent, received or lost. It is called with the World locked.
	OnFrame func(p FrameEvent)

	// OnSocket, if not nil, is called without the World locked when a host opens a socket with package net.
	OnSocket func(udp bool)

	// OnWarning, if not nil, is called without the World locked when there is a reason to doubt the simulation.
	OnWarning func(what, detail string)
}

// FrameEvent reports that a frame was sent, received or lost.
type FrameEvent struct {
	At       time.Duration
	From, To int
	Link     int
	Frame    []byte
	Stream   bool   // whether Frame is a chunk of a byte stream
	Fate     string // "sent", "recv", or the reason for the loss
}

// World is a set of simulated hosts and their goroutines. It must be created, used and stopped within a single
// synctest bubble.
type World struct {
	opts  Options
	start time.Time
	kick  chan struct{} // wakes runUntil

	machines   atomic.Pointer[Machines] // nil unless SetMachines was called
	inspection atomic.Pointer[func()]   // see Inspect; usually nil
	starting   atomic.Int64             // the number of runs whose hasStarted is false

	firstWithNodes atomic.Pointer[group] // the group that has created the first node, or nil
	isPreview      atomic.Bool           // see preview.go
	forbidsPreview atomic.Bool           // see ForbidPreview

	// mu guards the following fields and all hosts. It is held while an event runs.
	mu       sync.Mutex
	net      *simnet.Net
	hosts    []*Host
	faults   *activefaults.Set
	strikes  []Strike
	life     Lifecycle
	stale    []int // the outdated seeds that resolvers return during a fault.ResolverStale
	log      Log
	dialers  map[int]*Stream // the dialing end of each stream that is not yet accepted, by link number
	returned bool            // the function passed to Run has returned
	sleeping int             // number of test goroutines that are waiting in World.block
	watching int             // number of goroutines that are waiting in Watch
	activeAt int             // length of the log when a test goroutine was last known to be active
	stopped  bool            // Stop or Abandon was called
	shutdown bool            // End was called, so pause and overload faults no longer apply
	wakeAt   time.Duration   // time at which the sleeping runUntil will next check for events
	sleepers []chan struct{} // one channel for each goroutine in World.block, closed to wake it
	yielded  []chan struct{} // the same for World.yield
	waiters  []waiter        // goroutines in Change, Watch or Settle, in call order
	timeout  time.Duration   // earliest time at which a waiter times out, or 0 if none is scheduled
	orphans  orphans
	err      error

	directory directory

	lastGroup  *group        // the group that was formed last, or nil
	previewEnd time.Duration // the time at which a preview stops waiting for nodes

	strictTCP  bool               // StrictTCP was called
	codeHashes map[callers]uint64 // caches the results of hashCode

	streamWindow, streamChunk int // see SetStreamSizes
}

// A simulation counts as livelocked once it has spent this fraction of Options.MaxSteps at one instant. A lower limit would
// find a livelock sooner, but could not tell it from a loop that loads a large table.
const instantParts = 5

// New returns a world whose hosts are all down.
func New(opts Options) *World {
	w := &World{opts: opts, start: time.Now(), kick: make(chan struct{}, 1), dialers: make(map[int]*Stream),
		codeHashes: make(map[callers]uint64)}
	opts.Net.Driver = (*driver)(w)
	opts.Net.Refuses = w.refuses
	opts.Net.OnEvent = w.log.record
	if opts.OnFrame != nil {
		opts.Net.Watcher = (*watcher)(w)
	}
	if opts.Origins {
		w.log.origins = newOrigins()
	}
	w.net = simnet.New(opts.Net)
	w.net.AllowPerInstant(opts.MaxSteps / instantParts)
	w.faults = activefaults.New(w.net, activefaults.Effects{Apply: w.applyKind, Crash: w.crashHost, Recover: w.recoverHost})
	w.addHosts(opts.Net.Hosts, nil)
	return w
}

// addHosts adds hosts to g, or to a new group if g is nil.
func (w *World) addHosts(hosts int, g *group) {
	if g == nil && hosts > 0 {
		g = &group{first: len(w.hosts), previous: w.lastGroup, isAwaited: slices.Contains(w.opts.Awaited, len(w.hosts))}
		w.lastGroup = g
	}
	for range hosts {
		w.hosts = append(w.hosts, &Host{w: w, id: len(w.hosts), group: g, store: newStore()})
	}
}

// Grow adds the given number of hosts, which start out down, and returns the index of the first. They join the group of
// sibling, or form a new group if that is nil.
func (w *World) Grow(hosts int, sibling *Host) (first int) {
	w.lock()
	defer w.unlock()
	var g *group
	if sibling != nil {
		g = sibling.group
	}
	first = len(w.hosts)
	w.net.Grow(hosts)
	w.addHosts(hosts, g)
	w.updateStrikes(func(s *Strike) { s.Hosts = len(w.hosts) })
	w.updateSynced()
	w.applyFaults() // active faults apply to new hosts, too
	return first
}

// Len returns the number of hosts.
func (w *World) Len() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.hosts)
}

// SetMaxSteps sets Options.MaxSteps.
func (w *World) SetMaxSteps(n int) {
	w.Locked(func() {
		w.opts.MaxSteps = n
		w.net.AllowPerInstant(n / instantParts)
	})
}

// SetModel sets the latencies of links.
func (w *World) SetModel(m simnet.Model) { w.Locked(func() { w.net.SetModel(m) }) }

// Locked calls f with the World locked, so that f can safely modify data that the callbacks in Options read.
func (w *World) Locked(f func()) {
	w.lock()
	defer w.unlock()
	f()
}

// Host returns the i-th host.
func (w *World) Host(i int) *Host {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hosts[i]
}

// Now returns the virtual time since New.
func (w *World) Now() time.Duration { return seeded.Now().Sub(w.start) }

// Log returns the log of all steps so far. While a step is running, only [Log.Steps] may be called on it.
func (w *World) Log() *Log { return &w.log }

// lock acquires w.mu and advances the network's time to that of the synctest bubble.
func (w *World) lock() {
	w.mu.Lock()
	w.net.Advance(w.Now())
}

// unlock releases w.mu. It wakes runUntil if the caller has scheduled an event earlier than runUntil planned to
// wake up.
func (w *World) unlock() {
	early := w.dueEarly()
	w.mu.Unlock()
	if early {
		w.wakeUp()
	}
}

// wakeUp makes runUntil check its condition and the event queue again.
func (w *World) wakeUp() {
	select {
	case w.kick <- struct{}{}:
	default:
	}
}

// dueEarly reports whether an event is due before runUntil plans to wake up. The caller must hold w.mu.
func (w *World) dueEarly() bool {
	at, ok := w.net.Next()
	return ok && (at < w.wakeAt || w.net.Ready())
}

// errEndless is returned if the simulation exceeds Options.MaxSteps.
var errEndless = errors.New("step limit exceeded")

// Run calls f on a new goroutine and runs events until f has returned. If the simulation itself fails, for example
// by exceeding MaxSteps, Run returns that error early.
func (w *World) Run(f func()) error {
	go func() {
		defer w.wake(func() { w.returned = true })
		f()
	}()
	return w.runUntil(func() bool { return w.returned })
}

// wake calls f with mu held, and makes runUntil check its condition again.
func (w *World) wake(f func()) {
	w.lock()
	f()
	w.mu.Unlock()
	w.wakeUp()
}

// Inspect arranges for f to be called before the next step, while all other goroutines are blocked. It replaces a function
// that is still waiting. Inspect may be called with any lock held, and adds no step to the log.
func (w *World) Inspect(f func()) { w.inspection.Store(&f) }

// Stop makes Run return before the next event.
func (w *World) Stop() { w.wake(func() { w.stopped = true }) }

// End shuts down the hosts one at a time, by canceling the context of each host's process and waiting for the
// process to return. If a process does not return within the duration limit, End reports its host to onHang and then
// halts the process. Because a paused host cannot shut down, End first lifts all fault.Pause faults and ignores later
// ones.
func (w *World) End(limit time.Duration, onHang func(host int)) {
	w.wake(func() {
		w.shutdown = true
		w.applyFaults()
	})
	for i := range w.Len() {
		r := w.Host(i).Run()
		if r == nil {
			continue
		}
		r.End()
		late := false
		timer := time.AfterFunc(limit, func() { w.wake(func() { late = true }) })
		// If Stop cuts the wait short, the process has not had its time to return.
		if err := w.runUntil(func() bool { return r.ended || late }); err != nil || late && !r.ended {
			onHang(i)
		}
		timer.Stop()
		r.Halt()
	}
}

// Abandon crashes all hosts immediately, so that their goroutines have no further effect, and waits up to limit for
// them to return. It returns the hosts whose runs have not returned by then, and whether the function passed to Run
// is still running.
func (w *World) Abandon(limit time.Duration) (hung []int, body bool) {
	w.killAll()
	w.wake(func() {
		w.stopped = true
		for _, h := range w.hosts {
			if h.run != nil {
				w.net.Crash(h.id)
				h.run.kill()
			}
		}
		for _, c := range slices.Concat(w.sleepers, w.yielded) {
			close(c)
		}
		w.sleepers, w.yielded = nil, nil
	})
	for wait := time.Duration(0); ; wait += 10 * time.Millisecond {
		synctest.Wait()
		w.mu.Lock()
		hung, body = nil, !w.returned
		for i, h := range w.hosts {
			for _, r := range h.runs {
				if !r.ended {
					hung = append(hung, i)
				}
			}
		}
		w.mu.Unlock()
		if wait >= limit || len(hung) == 0 && !body {
			return hung, body
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// runUntil executes events until isDone returns true. isDone is called with w.mu held.
func (w *World) runUntil(isDone func() bool) error {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	stepped := false // an event was executed at this instant
	idle := false    // no event has run for a day of virtual time
	for {
		synctest.Wait()
		if f := w.inspection.Swap(nil); f != nil {
			go (*f)()
			synctest.Wait()
		}
		select { // discard a stale wake-up, because the state is about to be checked anyway
		case <-w.kick:
		default:
		}
		w.lock()
		if w.resumeYielded() {
			w.mu.Unlock()
			continue
		}
		if err := w.check(); err != nil || w.stopped || isDone() {
			w.mu.Unlock()
			return err
		}
		at, ok := w.net.Next()
		now := w.net.Now()
		if ok && at <= now {
			w.net.Step(now)
			w.mu.Unlock()
			stepped, idle = true, false
			continue
		}
		if idle && !ok && !w.testSleeps() {
			w.mu.Unlock()
			return errors.New("the test is blocked, and no event has happened for a day")
		}
		again := stepped && w.releaseWaiters(now)
		w.wakeAt = at
		if !ok {
			w.wakeAt = now + 24*time.Hour
		}
		w.mu.Unlock()
		stepped = again
		if again {
			continue
		}
		timer.Reset(w.wakeAt - now)
		select {
		case <-timer.C:
			idle = !ok
		case <-w.kick:
			idle = false
		}
	}
}

// check returns an error if the simulation has failed, is stuck, or has exceeded MaxSteps. The caller must hold
// w.mu.
func (w *World) check() error {
	switch {
	case w.err != nil:
	case errors.Is(w.net.Err(), simnet.ErrLivelock):
		w.err = fmt.Errorf("%w%s\n  If the test does that much at one instant, let some time pass, or raise Sim.MaxSteps", w.net.Err(), w.log.tail(5))
	case w.net.Err() != nil:
		w.err = fmt.Errorf("%w%s", w.net.Err(), w.log.tail(5))
	case !w.returned && w.sleeping == 0 && w.log.Len()-w.activeAt > w.opts.MaxSteps/10 && !w.testSleeps():
		w.err = fmt.Errorf("the test waits without RunFor or a similar call, and nothing has woken it in %d steps, a tenth of MaxSteps", w.opts.MaxSteps/10)
	case w.log.Len() > w.opts.MaxSteps:
		w.err = fmt.Errorf("%w: %d steps%s\n  Sim.MaxSteps sets the limit: a lower one shows this sooner",
			errEndless, w.log.Len(), w.log.tail(5))
	}
	return w.err
}

// testSleeps reports whether the test is blocked in time.Sleep, which the World can detect only by inspecting
// goroutine stacks. That is slow, so testSleeps also resets activeAt to postpone the next inspection. The caller
// must hold w.mu.
func (w *World) testSleeps() bool {
	w.activeAt = w.log.Len()
	for _, g := range goroutines.All() {
		if head, _, _ := strings.Cut(g, "\n"); strings.Contains(head, "[sleep") &&
			strings.Contains(g, "/internal/sim/simhost.(*World).Run ") {
			return true
		}
	}
	return false
}

// After calls f on a new goroutine after d, without the World locked. Functions that are due at the same instant
// are called in the order in which they were scheduled.
func (w *World) After(d time.Duration, f func()) {
	w.Locked(func() { w.net.After(d, w.unlessPreview(func() { go f() })) })
}

// Break breaks all links between hosts a and b, and returns how many there were.
func (w *World) Break(a, b int) (links int) {
	w.Locked(func() { links = w.net.Break(a, b) })
	return links
}
