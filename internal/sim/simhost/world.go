// Package simhost runs the goroutines of simulated hosts one step at a time, in a testing/synctest bubble.
//
// Each host has a transport, a store, a resolver and a clock, on one simulated network of internal/sim/simnet. A
// goroutine that blocks in one of their calls, or reaches a point where its order relative to another
// goroutine matters, waits as a task of the network. The World executes one task or event, waits until every
// goroutine of the bubble is blocked again, and continues with the next. So the Go scheduler never decides
// which goroutine comes first. A seed gives the same run every time, on any number of processors, with or
// without the race detector, as long as goroutines share only what one hands to another.
//
// For the technique and its limits, see guidobattiston.com/posts/dst-go (2026) and J. Aten on
// golang-nuts (12 October 2025).
package simhost

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/activefaults"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// Options configure a World. There are no defaults.
type Options struct {
	Net      simnet.Options // without Driver, Watcher and OnEvent
	MaxFrame int            // maximum size of a frame, in bytes
	MaxSteps int            // maximum number of steps, after which the world is stopped
	Resets   bool           // end links that lost something to a cut once the cut is healed

	// Rule says whether to lose a frame that is being sent, and how long to delay it. It is called with mu
	// held; nil lets all frames pass.
	Rule func(from, to int, frame []byte) (drop bool, late time.Duration)

	// Seeds returns the hosts that resolvers return. It is called with mu held.
	Seeds func() []int

	// OnCore is called with the configuration of each gossip node's core. OnStep is called after
	// each step of a core, with mu held.
	OnCore func(host, run int, cfg core.Config)
	OnStep func(host, run int, now core.Now, in *core.Input, out *core.Outputs)

	// OnFrame is called with mu held when a frame is sent, received or lost.
	OnFrame func(p FrameEvent)
}

// FrameEvent reports that a frame was sent, received or lost.
type FrameEvent struct {
	At       time.Duration
	From, To int
	Link     int
	Frame    []byte
	Stream   bool   // Frame is a chunk of a byte stream
	Fate     string // "sent", "recv", or the reason for the loss
}

// World is a set of simulated hosts with their goroutines. It is created, used and ended in one
// synctest bubble.
type World struct {
	opts  Options
	start time.Time
	kick  chan struct{} // wakes runUntil

	// mu guards the following fields and all hosts. Step holds it while events happen.
	mu       sync.Mutex
	net      *simnet.Net
	hosts    []*Host
	faults   *activefaults.Set
	stale    []int // hosts that resolvers return during a fault.ResolverStale
	log      Log
	streams  map[int][2]*Stream // both ends, by link
	ports    map[int]int        // that were dialled, by the link of a stream that has not arrived yet
	returned bool               // the function passed to Run has returned
	sleeping int                // number of goroutines of the test that are blocked in block
	activeAt int                // number of steps when the last of them returned
	stopped  bool               // Stop or Abandon was called
	shutdown bool               // End was called: no host is paused any more
	wakeAt   time.Duration      // when runUntil looks for due events again
	sleepers []chan struct{}    // closed when the goroutine in block may continue
	waiters  []waiter           // goroutines in Change, Watch or Settle, in the order of their calls
	timeout  time.Duration      // when the first of them returns even if nothing happens; 0: none
	err      error
}

// New returns a world whose hosts are all down.
func New(opts Options) *World {
	w := &World{opts: opts, start: time.Now(), kick: make(chan struct{}, 1),
		faults: activefaults.New(nil), streams: make(map[int][2]*Stream), ports: make(map[int]int)}
	opts.Net.Driver = (*driver)(w)
	opts.Net.OnEvent = w.log.record
	if opts.OnFrame != nil {
		opts.Net.Watcher = (*watcher)(w)
	}
	w.net = simnet.New(opts.Net)
	w.grow(opts.Net.Hosts)
	return w
}

func (w *World) grow(hosts int) {
	for range hosts {
		w.hosts = append(w.hosts, &Host{w: w, id: len(w.hosts), store: newStore()})
	}
}

// Grow adds hosts.
func (w *World) Grow(hosts int) {
	w.lock()
	defer w.unlock()
	w.net.Grow(hosts)
	w.grow(hosts)
	w.updateSynced()
	w.applyFaults() // active faults apply to new hosts, too
}

// Len returns the number of hosts.
func (w *World) Len() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.hosts)
}

// SetMaxSteps sets Options.MaxSteps.
func (w *World) SetMaxSteps(n int) { w.Locked(func() { w.opts.MaxSteps = n }) }

// SetModel sets the latencies of links.
func (w *World) SetModel(m simnet.Model) { w.Locked(func() { w.net.SetModel(m) }) }

// Locked calls f with mu held, so that it can change what the functions of Options read.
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
func (w *World) Now() time.Duration { return time.Since(w.start) }

// Log returns the steps so far. It must not be read during a step, except by Log.Steps.
func (w *World) Log() *Log { return &w.log }

// lock locks mu and advances the network to the time of the bubble.
func (w *World) lock() {
	w.mu.Lock()
	w.net.Advance(time.Since(w.start))
}

// unlock unlocks mu, and wakes runUntil if an event is due earlier than it expects.
func (w *World) unlock() {
	early := w.dueEarly()
	w.mu.Unlock()
	if early {
		w.wakeUp()
	}
}

// wakeUp makes runUntil check its condition, and look for events, again.
func (w *World) wakeUp() {
	select {
	case w.kick <- struct{}{}:
	default:
	}
}

// dueEarly reports whether an event is due before runUntil looks for the next. mu is held.
func (w *World) dueEarly() bool {
	at, ok := w.net.Next()
	return ok && (at < w.wakeAt || w.net.Ready())
}

// errEndless is returned if the world exceeds MaxSteps.
var errEndless = errors.New("the run does not end")

// Run calls f on a new goroutine and executes events until f has returned. It returns early with
// the first error of the simulation itself.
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

// Stop makes Run return before the next event.
func (w *World) Stop() { w.wake(func() { w.stopped = true }) }

// End ends all runs, one after the other, as if each process had been told to stop. If a run does not end
// within limit, End calls hangs with its host, and then halts the run. End first ends each fault.Pause, and
// lets no new one begin, since a paused host cannot stop.
func (w *World) End(limit time.Duration, hangs func(host int)) {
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
		if err := w.runUntil(func() bool { return r.ended || late }); err != nil || !r.ended {
			hangs(i)
		}
		timer.Stop()
		r.Halt()
	}
}

// Abandon ends everything at once: nothing that goroutines still do has an effect. It returns the hosts whose
// run does not end within limit, and whether the function passed to Run is still running.
func (w *World) Abandon(limit time.Duration) (hung []int, body bool) {
	w.wake(func() {
		w.stopped = true
		for _, h := range w.hosts {
			if h.run != nil {
				w.net.Crash(h.id)
				h.run.kill()
			}
		}
		for _, c := range w.sleepers {
			close(c)
		}
		w.sleepers = nil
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

// runUntil executes events until done returns true. done is called with mu held.
func (w *World) runUntil(done func() bool) error {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	stepped := false // an event was executed at this instant
	idle := false    // no event has happened for a day
	for {
		synctest.Wait()
		select { // all goroutines are blocked, so an earlier wake-up is outdated
		case <-w.kick:
		default:
		}
		w.lock()
		if err := w.check(); err != nil || w.stopped || done() {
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
		if w.wakeAt = at; !ok {
			w.wakeAt = now + 24*time.Hour
		}
		w.mu.Unlock()
		if stepped = again; again {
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

// check returns the error of the simulation itself, if any. mu is held.
func (w *World) check() error {
	switch {
	case w.err != nil:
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

// testSleeps reports whether the test is in time.Sleep, which the World cannot observe otherwise. It
// also restarts the count of steps, since looking at all stacks is slow. mu is held.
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

// After calls f on a new goroutine in d, with nothing locked. Functions due at the same instant are
// called in the order of the calls of After.
func (w *World) After(d time.Duration, f func()) {
	w.Locked(func() { w.net.After(d, func() { go f() }) })
}

// Break ends all links between two hosts, and returns their number.
func (w *World) Break(a, b int) (links int) {
	w.Locked(func() { links = w.net.Break(a, b) })
	return links
}
