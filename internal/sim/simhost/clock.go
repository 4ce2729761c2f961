package simhost

import (
	"math"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/sim/tracehash"
)

// Clock is the clock and the goroutine scheduler of a [Run]. It starts at the time that the synctest bubble had
// when the World was created.
//
// A gossip node reads the monotonic and wall clocks separately, with [Clock.Times]. Other callers use [Clock.Now].
// A time.Time cannot represent a wall clock that was set back while the monotonic clock kept going, so after such a
// jump Clock.Now stands still until the wall clock has caught up.
type Clock struct{ r *Run }

var (
	_ clock.Clock       = Clock{}
	_ simhook.Scheduler = Clock{}
	_ simhook.Batcher   = Clock{}
	_ simhook.Killer    = Clock{}
	_ simhook.Recorder  = Clock{}
	_ simhook.Registry  = Clock{}
	_ simhook.Times     = Clock{}
	_ simhook.Tracer    = Clock{}
)

// Clock returns the clock of the run.
func (r *Run) Clock() Clock { return Clock{r} }

func (c Clock) Go(name string, n uint64, f func())     { c.r.Go(name, n, f) }
func (c Clock) Post(what, key, value string, f func()) { c.r.Post(what, key, value, f) }
func (c Clock) Gate(what string)                       { c.r.Gate(what) }
func (c Clock) Ticket() string                         { return c.r.Ticket() }

// OnKill implements [simhook.Killer].
func (c Clock) OnKill(f func()) bool {
	if c.r.process == nil || seeded.Owner() != c.r { // a node that the test creates outlives the host
		return false
	}
	c.r.w.Locked(func() { c.r.onKill = append(c.r.onKill, f) })
	return true
}

// HasExited implements [simhook.Killer].
func (c Clock) HasExited() bool {
	c.r.w.mu.Lock()
	defer c.r.w.mu.Unlock()
	return c.r.dead
}

// More implements [simhook.Batcher].
func (c Clock) More(flush func()) bool {
	r := c.r
	r.w.lock()
	defer r.w.unlock()
	return !r.dead && r.w.net.More(r.host.id, flush)
}

// Times returns the monotonic and the wall time of the host, in nanoseconds.
func (c Clock) Times() (mono, wall int64) {
	r := c.r
	r.w.lock()
	defer r.w.mu.Unlock()
	r.host.used.Clock = true
	mono = r.w.net.Mono(r.host.id)
	return mono, r.w.start.UnixNano() + mono + r.w.net.Offset(r.host.id)
}

// Begin reports the configuration of a starting node's protocol state machine (its core) to Options.OnCore.
func (c Clock) Begin(cfg core.Config) {
	c.Record(&simhook.Record{Kind: simhook.NodeStarted, Node: cfg.Node, Run: cfg.Instance})
	c.r.w.Locked(func() { c.r.w.log.noteConfig(c.r.host.id, &cfg) })
	if f := c.r.w.opts.OnCore; f != nil {
		f(c.r.host.id, c.r.n, cfg)
	}
}

// Step adds one input of the node's state machine, and the resulting outputs, to the log and reports them to
// Options.OnStep.
func (c Clock) Step(now core.Now, in *core.Input, out *core.Outputs) {
	r := c.r
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	if !r.dead {
		h := &r.host.trace
		*h = tracehash.Step(*h, r.host.id, r.w.start.UnixNano(), now, in, nil, out)
		r.w.log.addCoreHash(*h)
		if f := r.w.opts.OnStep; f != nil {
			f(r.host.id, r.n, now, in, out)
		}
	}
}

func (c Clock) Now() time.Time {
	r := c.r
	r.w.lock()
	defer r.w.mu.Unlock()
	h := r.host
	h.used.Clock = true
	r.lastNow = max(r.lastNow, h.lastNow, r.w.net.Clock(h.id)+r.w.net.Now())
	if !r.dead { // whether the goroutines of a crashed run still read the clock is a matter of chance
		h.lastNow = r.lastNow
	}
	return r.w.start.Add(r.lastNow)
}

// timer is a pending call of AfterFunc.
type timer struct {
	r         *Run
	id        uint64
	scheduled uint64 // counts calls to scheduleEvent; events from all but the latest call are ignored
	f         func()
	at        int64 // due time on the host's monotonic clock
	armed     bool
}

func (c Clock) AfterFunc(d time.Duration, f func()) clock.Timer {
	r := c.r
	r.w.lock()
	defer r.w.unlock()
	r.host.used.Clock = true
	r.timersMade++
	t := &timer{r: r, id: r.timersMade, f: f}
	t.set(d)
	return t
}

func (t *timer) Stop() bool {
	t.r.w.lock()
	defer t.r.w.unlock()
	return t.clear()
}

func (t *timer) Reset(d time.Duration) bool {
	t.r.w.lock()
	defer t.r.w.unlock()
	was := t.clear()
	t.set(d)
	return was
}

// clear stops the timer and reports whether it was armed. The caller must hold World.mu.
func (t *timer) clear() bool {
	was := t.armed
	if was {
		t.armed = false
		t.r.timers = slices.DeleteFunc(t.r.timers, func(other *timer) bool { return other == t })
	}
	return was
}

// set arms the timer to fire after d. The caller must hold World.mu.
func (t *timer) set(d time.Duration) {
	if t.r.dead {
		return
	}
	t.armed = true
	mono := t.r.w.net.Mono(t.r.host.id)
	t.at = mono + min(int64(max(d, 0)), math.MaxInt64-mono)
	t.r.timers = append(t.r.timers, t)
	t.scheduleEvent()
}

// scheduleEvent queues an event for the time at which the timer is due, given the current drift of the host's clock.
func (t *timer) scheduleEvent() {
	t.scheduled++
	turn, net, from := t.scheduled, t.r.w.net, t.r.w.log.caller()
	key := t.id<<32 | turn&(1<<32-1)
	if !t.r.w.opts.OrderedTimers {
		key = simnet.NameKey("timer", key)
	}
	net.Task(net.When(t.r.host.id, t.at)-net.Now(), simnet.Timer, t.r.host.id, key, func() {
		t.r.w.log.nameStep("timer", from)
		if t.armed && t.scheduled == turn {
			t.clear()
			go t.r.withLabels(t.f)
		}
	})
}

// setClock sets the offset and drift of a host's clock and reschedules its timers. The caller must hold w.mu.
func (w *World) setClock(host int, offset time.Duration, drift float64) {
	w.net.SetClock(host, offset, drift)
	if r := w.hosts[host].run; r != nil {
		for _, t := range r.timers {
			t.scheduleEvent()
		}
	}
}
