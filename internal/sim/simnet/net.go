// Package simnet simulates a network of hosts in virtual time. It provides an event queue, links between hosts, and
// faults of both hosts and links. A [Driver] runs the hosts themselves, either as state machines or as goroutines.
//
// A run of a host lasts from one call of Boot until the host crashes or is silenced. A cut is a partition or a
// one-way block between hosts. A link normally retransmits lost frames, as TCP does. Datagram faults make it drop,
// duplicate or reorder frames instead.
//
// A Net is deterministic and not safe for concurrent use. Events that are due at the same instant run in the order
// of their keys or, with [Options.Explore], in an order derived from the seed. The order in which they were queued
// does not matter. The random draws for a frame depend only on the seed, the two hosts, the link, and the frame's
// number on that link.
package simnet

import (
	"errors"
	"math"
	"slices"
	"time"
)

// Options configure a Net. Zero fields are not replaced by defaults.
type Options struct {
	Hosts int
	Seed  uint64
	// Explore shuffles the events of each instant with the seed, instead of ordering them by key.
	Explore bool
	// Instant allows a latency of zero. Otherwise every frame takes at least 1 ns.
	Instant bool
	Model

	// Batch is the longest time for which a host groups its inputs into one batch; see [Net.More]. If it is zero, a
	// batch ends at the instant at which it began.
	Batch time.Duration

	Loss         float64
	DatagramLoss float64

	Driver  Driver
	Watcher Watcher     // may be nil
	OnEvent func(Event) // if not nil, called before each event

	// Refuses, if not nil, reports whether the target host, which is up, refuses a dial that has reached it. The first
	// two arguments are those of Net.Dial.
	Refuses func(host int, dial uint64, target int) bool

	disorder Disorder
	bursts   float64
}

// A Driver runs the hosts. [Net.Step] calls its methods one at a time, and they may call methods of the Net.
type Driver interface {
	// Start is called at the random instant that StartAll chose for the host.
	Start(host int)
	// Deadline is called when the time passed to SetDeadline is reached.
	Deadline(host int)
	// Dialed reports that a dial succeeded and opened link l.
	Dialed(host int, dial uint64, l ID)
	// DialFailed reports that a dial was refused or timed out.
	DialFailed(host int, dial uint64)
	// Accepted reports that another host has opened link l to this host.
	Accepted(host int, l ID)
	// Frame delivers a frame that arrived on link l.
	Frame(host int, l ID, frame []byte)
	// Sent reports that the frame passed to Send has left the host, so the next frame may be sent on l.
	Sent(host int, l ID)
	// Down reports that link l is down. broken is false if either host closed the link or crashed, and true if the
	// link was reset.
	Down(host int, l ID, broken bool)
}

// Watcher is notified of what happens to frames and links. It must not change the network.
type Watcher interface {
	FrameSent(w Direction, frame []byte)
	FrameLost(w Direction, frame []byte, why DropReason)
	LinkDown(w Direction) // called only for links marked with Net.Flag
}

// DropReason says why a frame was lost.
type DropReason uint8

// Reasons for losing a frame.
const (
	Cut           DropReason = iota // the hosts are partitioned, or one of them is silenced
	LinkBroken                      // a partition dropped an earlier frame in this direction of the link
	NoReceiver                      // the receiver no longer has the link
	RandomLoss                      // random datagram loss
	DroppedByRule                   // SendLate was called with lost set to true
)

// String returns the reason in a few words, for reports.
func (w DropReason) String() string {
	return [...]string{Cut: "cut", LinkBroken: "link broken by a partition",
		NoReceiver: "link closed at the receiver", RandomLoss: "loss", DroppedByRule: "rule"}[w]
}

// Direction describes one direction of a link, from host From to host To.
type Direction struct {
	Link     int // number of the link, unique within the Net
	From, To int
	Stream   bool // whether the link carries a byte stream
}

// Counts holds the totals of a Net since it was created.
type Counts struct {
	Dials  int // dials attempted
	Lost   int // frames that never arrived
	Resent int // retransmissions of lost frames
}

// Net simulates hosts, their links and their virtual time.
type Net struct {
	opts   Options
	normal *logNormal // latency source if Spread is LogNormal, otherwise nil

	now       int64
	due       queue // events scheduled for a later instant
	ready     queue // events scheduled for the current instant, which run before those in the queue above
	payloads  payloadStore
	hosts     []host
	calls     uint64 // number of calls of After
	lastCalls uint64 // the same for Last, which a test may call while a goroutine that it has just started calls After

	links     []link
	freeLinks []int32
	linksMade uint32            // number of links created so far
	dials     map[uint64]uint32 // number of dials that reached their target, for each ordered pair of hosts
	cuts      int               // number of active one-way cuts
	shaper    shaper

	datagrams   map[uint64]uint32 // number of datagrams sent, for each ordered pair of hosts
	lastInOrder map[uint64]int64  // latest arrival time of a datagram from SendInOrder, for each ordered pair of hosts
	retransmit  bool              // RetransmitStreams was called
	refused     bool              // the result of Refused

	waited  int64 // nanoseconds that the current event spent waiting for its host's processor
	counts  Counts
	allowed int // see AllowPerInstant
	budget  int // events still allowed at this instant before a livelock is reported
	err     error
}

// New returns a network at time 0 with all hosts down.
func New(opts Options) *Net {
	n := &Net{opts: opts, dials: make(map[uint64]uint32)}
	n.SetModel(opts.Model)
	n.Grow(opts.Hosts)
	if opts.Explore {
		n.due.seed, n.ready.seed = opts.Seed|1, opts.Seed|1
	}
	n.budget = n.eventLimit()
	return n
}

// Grow adds hosts, which start out down. It must not be called during Step.
func (n *Net) Grow(hosts int) {
	n.hosts = slices.Grow(n.hosts, hosts)
	for range hosts {
		n.hosts = append(n.hosts, host{id: int32(len(n.hosts))})
	}
	n.budget += eventsPerHost * hosts
}

// Model describes the latencies of the network.
type Model struct {
	Latency     time.Duration
	Spread      Spread
	Jitter      float64
	DialLatency time.Duration
	DialTimeout time.Duration
	Distance    func(from, to int) time.Duration // mean latency between two hosts; if nil, Latency is used
}

// SetModel replaces the latency model. Existing links keep their mean latency.
func (n *Net) SetModel(m Model) {
	n.opts.Model, n.normal = m, nil
	if m.Spread == LogNormal {
		n.normal = newLogNormal(m.Jitter)
	}
}

// Now returns the virtual time since New.
func (n *Net) Now() time.Duration { return time.Duration(n.now) }

// Counts returns the totals so far.
func (n *Net) Counts() Counts { return n.counts }

// Err returns the first error of the simulation: either a driver misused a link, or events kept causing new events
// without time advancing. No event runs after an error.
func (n *Net) Err() error { return n.err }

// Held returns the numbers of links and queued events that the Net holds, so that tests can detect leaks. Both are
// 0 if all links are down and nothing is in flight.
func (n *Net) Held() (links, events int) {
	return len(n.links) - len(n.freeLinks), len(n.due.events) + len(n.ready.events)
}

// Fail records err unless an earlier error is recorded.
func (n *Net) Fail(err error) {
	if n.err == nil {
		n.err = err
	}
}

// Next returns the time of the next event. It returns false if no event is queued.
func (n *Net) Next() (at time.Duration, ok bool) {
	switch {
	case len(n.ready.events) > 0:
		return time.Duration(n.now), true
	case len(n.due.events) > 0:
		return time.Duration(n.due.events[0].at), true
	}
	return 0, false
}

// Ready reports whether an event is due at the current instant.
func (n *Net) Ready() bool {
	return len(n.ready.events) > 0 || len(n.due.events) > 0 && n.due.events[0].at <= n.now
}

// Advance moves the virtual time forward to the given instant. The caller must ensure that no event is due earlier.
func (n *Net) Advance(at time.Duration) {
	if int64(at) > n.now {
		n.now, n.budget = int64(at), n.eventLimit()
	}
}

// Refill resets the count of events at this instant, which is used to detect livelock.
func (n *Net) Refill() { n.budget = n.eventLimit() }

// ErrLivelock is the error of a Net that has run too many events at one instant.
var ErrLivelock = errors.New("livelock: events keep occurring without time advancing")

// AllowPerInstant lets at least the given number of events run at one instant, however few hosts there are.
func (n *Net) AllowPerInstant(events int) {
	n.allowed = events
	n.Refill()
}

// eventsPerHost is the number of events that each host may cause at one instant before the Net reports a livelock.
const eventsPerHost = 10_000

// eventLimit returns the maximum number of events at one instant.
func (n *Net) eventLimit() int { return max(n.allowed, eventsPerHost*(1+len(n.hosts))) }

// Step runs the next event that is due at or before the deadline, and returns true. If there is no such event, it
// advances to that time and returns false. After an error it does nothing and returns false.
func (n *Net) Step(deadline time.Duration) bool {
	if n.err != nil {
		return false
	}
	var e event
	if len(n.ready.events) > 0 {
		e = n.ready.pop()
	} else if len(n.due.events) > 0 && n.due.events[0].at <= int64(deadline) {
		e = n.due.pop()
		n.Advance(time.Duration(e.at))
	} else {
		n.now = max(n.now, int64(deadline))
		return false
	}
	if n.opts.OnEvent != nil {
		n.opts.OnEvent(n.describe(&e))
	}
	n.execute(e)
	n.budget--
	if n.budget == 0 {
		n.Fail(ErrLivelock)
	}
	return true
}

// instantAfter returns the time d from now, in nanoseconds, saturating on overflow.
func (n *Net) instantAfter(d time.Duration) int64 {
	return n.now + min(int64(max(d, 0)), math.MaxInt64-n.now)
}

// After schedules f to run after d, before all other events of that instant. Functions that are due at the same
// instant run in the order in which they were scheduled.
func (n *Net) After(d time.Duration, f func()) {
	n.calls++
	n.schedule(newEvent(n.instantAfter(d), evCall, 0, 0, n.calls, n.payloads.put(payload{call: f})))
}

// Last schedules f to run after d, once all other events of that instant are done. Functions that are due at the
// same instant run in the order in which they were scheduled, and each waits for the events that the previous
// function caused.
func (n *Net) Last(d time.Duration, f func()) {
	n.lastCalls++
	n.due.push(newEvent(n.instantAfter(d), evLast, 0, 0, n.lastCalls, n.payloads.put(payload{call: f})))
}

// Task schedules f to run on a host after d. The task is dropped if the host crashes first. Tasks with the same
// class, host and instant run in ascending order of their keys.
func (n *Net) Task(d time.Duration, c Class, host int, key uint64, f func()) {
	n.task(n.instantAfter(d), c, &n.hosts[host], 0, key, payload{call: f})
}

// task schedules an event that is dropped if the host crashes or restarts before it is due.
func (n *Net) task(at int64, c Class, h *host, peer int32, key uint64, l payload) {
	e := newEvent(at, c, h.id, peer, key, n.payloads.put(l))
	e.boot = h.boots
	n.schedule(e)
}

// schedule queues e. If its time has already passed, it runs at the current instant.
func (n *Net) schedule(e event) {
	if e.at <= n.now {
		e.at = n.now
		n.ready.push(e)
		return
	}
	n.due.push(e)
}

func (n *Net) execute(e event) {
	if e.class() == evCall || e.class() == evLast { // events of After and Last belong to no host
		n.payloads.take(e.payload).call()
		return
	}
	h := &n.hosts[e.host()]
	if e.class() > evStart {
		if h.paused {
			h.postponed = append(h.postponed, e)
			return
		}
		if h.processor != nil && !n.tryRun(h, e) {
			return
		}
	}
	l := n.payloads.take(e.payload)
	switch e.class() {
	case evStart:
		if !h.up {
			n.opts.Driver.Start(int(h.id))
		}
	case evDeadline:
		n.onDeadline(h, e.at)
	case evOpen, evFrame, evEnd:
		n.arrive(h, e.class(), l)
	case evSent:
		n.onSent(l)
	default: // tasks, which are dropped if the host has crashed since they were scheduled
		if !h.up || h.boots != e.boot {
			return
		}
		switch e.class() {
		case evDialed:
			n.onDialed(h, l)
		case evDialFailed:
			n.refused = l.refused
			n.opts.Driver.DialFailed(int(h.id), l.num)
		default:
			l.call()
		}
	}
}
