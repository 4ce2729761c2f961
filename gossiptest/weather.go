package gossiptest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/activefaults"
	"github.com/grapevine-go/grapevine/internal/sim/agenda"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/transport"
)

// Weather applies the faults of a [Sim] to transports passed to [Wrap], whose links may use real sockets or
// anything else. The transports of a Weather are its nodes, numbered from 0 in the order of Wrap. A transport
// whose address was wrapped before, for example that of a restarted process, is the same node.
//
// # Effects
//
// Without faults, rules and Network, frames pass unchanged. Otherwise frames are lost and delayed
// by the same code as in a Sim. The fate of a frame depends only on the seed, the link and the
// frame's number on it, so another fault does not change the others. The latency of the real
// transports is added to that, and is not reproducible.
//
// A cut loses everything that is sent or in flight. Since links must not lose frames while they are
// up, nothing more arrives on such a link in that direction, and the link ends when the cut does. A
// dial fails after the DialTimeout of the [NetworkModel]. Faults may overlap; an effect lasts until
// the last fault that causes it has ended. fault.Datagrams, Duplicate and Reorder, the Drop of a
// rule, and DatagramLoss break the contract of links. Use them for transports that promise less.
//
// # Affected links
//
// The transport that has dialled a link applies the faults to both directions, if the dialled transport was
// wrapped as well. All other links are unaffected. A Weather adds nothing to what is sent over the wire. For
// a fault that begins, a frame counts as in flight until the real transport has it.
//
// # Time
//
// Times are measured from NewWeather, on the clock in its options. In a testing/synctest bubble
// that is the bubble's time. On a manual [Clock], everything happens during its Advance. Do not use
// Wrap with [Run]: a Sim has these faults already, and cannot replay those of a Weather.
//
// All methods are safe for concurrent use. Functions passed to Rule are called one at a time, and
// must not call methods of the Weather.
type Weather struct {
	clock clock.Clock
	seed  uint64
	start time.Time

	mu          sync.Mutex // guards the following fields
	net         *simnet.Net
	nodes       map[transport.Addr]int
	dials       map[uint64]*wrappedDial
	dialed      uint64
	ends        map[endOf]*wrappedLink
	links       map[int]*wrappedLink // links by number in net
	faults      *activefaults.Set
	schedule    fault.Schedule
	rules       frameRules
	model       bool // Network was called, so there are latencies
	stream      float64
	datagram    float64
	alarm       agenda.Alarm // for the next event of net
	afterUnlock []func()     // functions to call after unlocking mu
}

// WeatherOptions configure a Weather. The zero value is ready for use.
type WeatherOptions struct {
	Clock clock.Clock // clock for latencies and faults; nil means clock.System()
	Seed  uint64      // determines the fate of frames, and the faults of Chaos
}

// NewWeather returns a Weather without faults. Nil opts mean the zero WeatherOptions. A Weather
// need not be closed.
func NewWeather(opts *WeatherOptions) *Weather {
	opts = cmp.Or(opts, &WeatherOptions{})
	w := &Weather{
		clock: cmp.Or(opts.Clock, clock.System()), seed: opts.Seed,
		nodes: make(map[transport.Addr]int), dials: make(map[uint64]*wrappedDial),
		ends: make(map[endOf]*wrappedLink), links: make(map[int]*wrappedLink), faults: activefaults.New(nil),
	}
	w.start = w.clock.Now()
	w.net = simnet.New(simnet.Options{
		Seed: w.seed, Instant: true, Driver: (*weatherDriver)(w), Watcher: (*weatherDriver)(w),
		Model: simnet.Model{DialTimeout: NetworkModel{}.network().DialTimeout},
	})
	return w
}

// Network adds latencies and losses to those of the real transports from now on. See [Sim.Network].
func (w *Weather) Network(m NetworkModel) {
	m.check()
	w.lock()
	defer w.unlock()
	w.model = true
	w.net.SetModel(m.network())
	w.stream, w.datagram = m.Loss, m.DatagramLoss
	w.applyFaults()
}

// Faults schedules faults at their times, measured from NewWeather. They may overlap. If a fault
// has already begun, the rest of it happens. Faults panics if a fault is invalid for the existing
// nodes, or does not affect the network (see [fault.Kind.OfNetwork]). It also panics for Slow,
// Loss, Burst and Reorder before a call of Network, since they depend on its latencies.
func (w *Weather) Faults(faults ...fault.Fault) {
	w.lock()
	defer w.unlock()
	for _, f := range faults {
		w.check("Faults", &f)
	}
	for _, f := range faults {
		w.schedule = append(w.schedule, f)
		i, now := w.faults.Add(f), w.net.Now()
		if f.End() < now || f.For == 0 {
			continue
		}
		w.net.After(f.At-now, func() { w.beginFault(i) })
		w.net.After(f.End()-now, func() { w.endFault(i) })
	}
}

// Chaos schedules faults that are drawn from the seed. If c.Kinds is nil, it uses kinds that do not
// break the contract of links, and those that depend on latencies only after a call of Network.
func (w *Weather) Chaos(c fault.Chaos) { w.Faults(w.draw(c)...) }

// draw returns the faults of Chaos. It panics if c is invalid, or there are fewer than two nodes.
func (w *Weather) draw(c fault.Chaos) fault.Schedule {
	w.mu.Lock()
	defer w.mu.Unlock() // also after a panic: the cleanups of the test close the transports
	if c.Kinds == nil {
		c.Kinds = []fault.Kind{fault.Partition, fault.OneWay, fault.Flap, fault.Bandwidth}
		if w.model {
			c.Kinds = append(c.Kinds, fault.Slow, fault.Loss, fault.Burst)
		}
	}
	return c.Schedule(len(w.nodes), simnet.Hash(w.seed, saltFaults, uint64(len(w.schedule))))
}

// Begin starts a fault now, and ignores its At and For. The fault lasts until the first call of
// end. Begin panics under the same conditions as Faults.
func (w *Weather) Begin(f fault.Fault) (end func()) {
	w.lock()
	defer w.unlock()
	f.At, f.For = w.net.Now(), 0
	w.check("Begin", &f)
	i := w.faults.Add(f)
	w.beginFault(i)
	return func() {
		w.lock()
		defer w.unlock()
		w.endFault(i)
	}
}

// Rule calls f for every frame that is sent from now on, until remove is called. See [Sim.Rule].
func (w *Weather) Rule(f func(p *Packet) Verdict) (remove func()) {
	w.lock()
	defer w.unlock()
	undo := w.rules.add(f)
	return func() {
		w.lock()
		defer w.unlock()
		undo()
	}
}

// Now returns the time since NewWeather.
func (w *Weather) Now() time.Duration { return w.clock.Now().Sub(w.start) }

// String returns a description for failed tests: the seed, the time, the active faults, and all
// scheduled faults.
func (w *Weather) String() string {
	w.lock()
	defer w.unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "weather of seed %d at %v, %d nodes, %d rules\n", w.seed, w.net.Now(), len(w.nodes), len(w.rules))
	for i := range w.faults.Len() {
		if w.faults.Active(i) {
			fmt.Fprintf(&b, "  now: %v\n", w.faults.Fault(i))
		}
	}
	if len(w.schedule) > 0 {
		b.WriteString("  faults asked for:\n" + indent(strings.TrimRight(w.schedule.String(), "\n"), "    "))
	}
	return b.String()
}

// check panics if a fault is not possible. mu is held.
func (w *Weather) check(caller string, f *fault.Fault) {
	err := f.Check(len(w.nodes))
	switch {
	case err != nil:
		panic(fmt.Sprintf("gossiptest: %s: %v", caller, err))
	case !f.Kind.OfNetwork():
		panic(fmt.Sprintf("gossiptest: %s: %v is not a fault of the network", caller, f))
	case !w.model && slices.Contains([]fault.Kind{fault.Slow, fault.Loss, fault.Burst, fault.Reorder}, f.Kind):
		panic(fmt.Sprintf("gossiptest: %s: %v is measured in latencies, and there are none without Network", caller, f))
	}
}

// beginFault starts a fault. mu is held.
func (w *Weather) beginFault(i int) {
	w.faults.Begin(i)
	w.applyFaults()
	if f := w.faults.Fault(i); f.Kind == fault.Flap {
		w.flap(i, f.Every)
	}
}

// flap schedules the next change of a flapping fault.
func (w *Weather) flap(i int, every time.Duration) {
	w.net.After(every, func() {
		if w.faults.Toggle(i) {
			w.applyFaults()
			w.flap(i, every)
		}
	})
}

// endFault ends a fault. mu is held.
func (w *Weather) endFault(i int) {
	w.faults.End(i)
	w.applyFaults()
}

// applyFaults applies all active faults to the network. mu is held.
func (w *Weather) applyFaults() {
	simhost.ApplyFaults(w.net, w.faults, len(w.nodes), w.stream, w.datagram, true)
}

// inactive reports whether frames can pass unchanged. mu is held.
func (w *Weather) inactive() bool { return !w.model && len(w.rules) == 0 && !w.faults.Any() }

// lock locks mu and executes everything that is due.
func (w *Weather) lock() {
	w.mu.Lock()
	w.run()
}

func (w *Weather) run() {
	w.net.Refill()
	for until := w.Now(); w.net.Step(until); {
	}
	if err := w.net.Err(); err != nil {
		panic("gossiptest: Weather: " + err.Error())
	}
}

// unlock executes everything that is due, sets the alarm for the rest, and unlocks mu.
func (w *Weather) unlock() {
	w.run()
	w.arm()
	later := w.afterUnlock
	w.afterUnlock = nil
	w.mu.Unlock()
	for _, f := range later {
		f()
	}
}

// arm sets the alarm for the next event.
func (w *Weather) arm() {
	if at, ok := w.net.Next(); ok {
		w.alarm.Set(w.clock, w.start.Add(at), at-w.Now(), w.ring)
	}
}

// ring is called by the alarm.
func (w *Weather) ring() {
	w.lock()
	w.alarm.Fired()
	w.unlock()
}
