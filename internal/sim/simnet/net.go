// Package simnet simulates a network of hosts in virtual time: an event queue, the links between
// hosts, and the faults of both. A [Driver] runs the hosts themselves, as state machines that it
// steps or as goroutines that block.
//
// A Net belongs to one goroutine at a time. It is deterministic. Events due at the same instant
// happen in the order of their keys or, with [Options.Explore], in an order derived from the seed,
// never in the order in which they were queued. The random draws for a frame depend only on the
// seed, the two hosts, the link, and the frame's number on that link.
package simnet

import (
	"errors"
	"math"
	"slices"
	"time"
)

// Options describe a network. There are no defaults.
type Options struct {
	Hosts   int
	Seed    uint64
	Explore bool // order events of the same instant by the seed instead of by key
	Instant bool // allow a latency of 0; otherwise it is at least 1 ns
	Model

	// Batch is the longest time for which a batch of inputs stays open; see
	// [Net.More]. If it is zero, a batch ends at the instant at which it began.
	Batch time.Duration

	Loss         float64
	DatagramLoss float64

	Driver  Driver
	Watcher Watcher     // may be nil
	OnEvent func(Event) // nil; called before each event

	disorder Disorder
	bursts   float64
}

// Driver runs the hosts. Step calls its methods one after the other. They may call methods of Net.
type Driver interface {
	Start(host int)                     // at the random instant chosen by StartAll
	Deadline(host int)                  // the time passed to SetDeadline has come
	Dialed(host int, dial uint64, l ID) // a Dial has succeeded
	DialFailed(host int, dial uint64)   // a Dial has failed
	Accepted(host int, l ID)            // another host has dialled this one
	Frame(host int, l ID, frame []byte) // a frame has arrived
	Sent(host int, l ID)                // the frame passed to Send has left the host; the next may be sent
	Down(host int, l ID, broken bool)   // broken unless one end closed it or announced its crash
}

// Watcher is notified of what happens to frames and links. It must not change the network.
type Watcher interface {
	FrameSent(w Direction, frame []byte)
	FrameLost(w Direction, frame []byte, why DropReason)
	LinkDown(w Direction) // only for links marked by Flag
}

// DropReason is the reason for which a frame was lost.
type DropReason uint8

// The reasons.
const (
	Cut           DropReason = iota // a cut separates the hosts, or one of them is silent
	LinkBroken                      // an earlier frame was lost to a cut, which ended this direction
	NoReceiver                      // the receiver no longer has the link
	RandomLoss                      // random datagram loss
	DroppedByRule                   // the sender passed lost to SendLate
)

// String returns the reason in a few words, for reports.
func (w DropReason) String() string {
	return [...]string{Cut: "cut", LinkBroken: "link broken by a cut",
		NoReceiver: "nobody there", RandomLoss: "loss", DroppedByRule: "rule"}[w]
}

// Direction is a link in one direction, as the host From sees it.
type Direction struct {
	Link     int // numbered over the whole Net
	From, To int
	Stream   bool // carries a byte stream
}

// Counts are totals.
type Counts struct {
	Dials  int // attempts
	Lost   int // frames that never arrived
	Resent int // losses of frames that were then sent again
}

// Net simulates hosts, their links and their virtual time.
type Net struct {
	opts   Options
	normal *logNormal // draws latencies if Spread is LogNormal, else nil

	now      int64
	due      queue // events of later instants
	ready    queue // events of the current instant; they precede all of due
	payloads payloadStore
	hosts    []host
	calls    uint64 // calls of After and Last, to number their events

	links     []link
	freeLinks []int32
	linksMade uint32            // number of links ever made
	dials     map[uint64]uint32 // number of links ever made, by dialling and dialled host
	cuts      int               // number of active one-way cuts

	waited int64 // for how long the current event has waited for its host's processor
	counts Counts
	budget int // number of events still allowed at this instant
	err    error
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

// Model sets the latencies of links opened, and frames sent, from now on.
type Model struct {
	Latency     time.Duration
	Spread      Spread
	Jitter      float64
	DialLatency time.Duration
	DialTimeout time.Duration
	Distance    func(from, to int) time.Duration // nil: Latency
}

// SetModel replaces the latencies that Options set.
func (n *Net) SetModel(m Model) {
	if n.opts.Model, n.normal = m, nil; m.Spread == LogNormal {
		n.normal = newLogNormal(m.Jitter)
	}
}

// Now returns the virtual time since New.
func (n *Net) Now() time.Duration { return time.Duration(n.now) }

// Counts returns the totals so far.
func (n *Net) Counts() Counts { return n.counts }

// Err returns the first error: a driver broke a rule, or events keep causing events at the same
// instant without end. No event happens after an error.
func (n *Net) Err() error { return n.err }

// Held returns the number of links and events that the network holds. Both are 0 if all links are
// down and nothing is in flight.
func (n *Net) Held() (links, events int) {
	return len(n.links) - len(n.freeLinks), len(n.due.events) + len(n.ready.events)
}

// Fail records err unless an earlier error is recorded.
func (n *Net) Fail(err error) {
	if n.err == nil {
		n.err = err
	}
}

// Next returns the time of the next event, and false if there is none.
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

// Advance advances the time to at. The caller makes sure that no event is due before.
func (n *Net) Advance(at time.Duration) {
	if int64(at) > n.now {
		n.now, n.budget = int64(at), n.eventLimit()
	}
}

// Refill resets the limit on the number of events at this instant.
func (n *Net) Refill() { n.budget = n.eventLimit() }

// eventsPerHost is how much each host adds to eventLimit.
const eventsPerHost = 10_000

// eventLimit returns the maximum number of events at one instant.
func (n *Net) eventLimit() int { return eventsPerHost * (1 + len(n.hosts)) }

// Step executes the next event that is due up to until. If there is none, it advances the time to
// until and returns false. After an error it only returns false.
func (n *Net) Step(until time.Duration) bool {
	if n.err != nil {
		return false
	}
	var e event
	if len(n.ready.events) > 0 {
		e = n.ready.pop()
	} else if len(n.due.events) > 0 && n.due.events[0].at <= int64(until) {
		e = n.due.pop()
		n.Advance(time.Duration(e.at))
	} else {
		n.now = max(n.now, int64(until))
		return false
	}
	if n.opts.OnEvent != nil {
		n.opts.OnEvent(n.describe(&e))
	}
	n.execute(e)
	if n.budget--; n.budget == 0 {
		n.Fail(errors.New("events without end at one instant"))
	}
	return true
}

// instantAfter returns the instant d from now, without overflow.
func (n *Net) instantAfter(d time.Duration) int64 {
	return n.now + min(int64(max(d, 0)), math.MaxInt64-n.now)
}

// After schedules f to run in d, before all other events of that instant. Functions due at the same
// instant run in the order of the calls of After.
func (n *Net) After(d time.Duration, f func()) {
	n.calls++
	n.schedule(newEvent(n.instantAfter(d), evCall, 0, 0, n.calls, n.payloads.put(payload{call: f})))
}

// Last schedules f to run in d, after all other events of that instant. Functions due at the same instant run
// in the order of the calls of Last, each once the events caused by the previous one are done.
func (n *Net) Last(d time.Duration, f func()) {
	n.calls++
	n.due.push(newEvent(n.instantAfter(d), evLast, 0, 0, n.calls, n.payloads.put(payload{call: f})))
}

// Task schedules f to run at a host in d, unless the host's current run has ended by then. Tasks of
// the same class, host and instant run in ascending order of their keys.
func (n *Net) Task(d time.Duration, c Class, host int, key uint64, f func()) {
	n.task(n.instantAfter(d), c, &n.hosts[host], 0, key, payload{call: f})
}

// task schedules an event that is dropped if the host's current run ends first.
func (n *Net) task(at int64, c Class, h *host, peer int32, key uint64, l payload) {
	l.boot = h.boots
	n.schedule(newEvent(at, c, h.id, peer, key, n.payloads.put(l)))
}

// schedule queues e. An event of the past happens now.
func (n *Net) schedule(e event) {
	if e.at <= n.now {
		e.at = n.now
		n.ready.push(e)
		return
	}
	n.due.push(e)
}

func (n *Net) execute(e event) {
	if e.class() == evCall || e.class() == evLast { // these belong to no host
		n.payloads.take(e.payload).call()
		return
	}
	h := &n.hosts[e.host()]
	if e.class() > evStart {
		if h.paused {
			h.postponed = append(h.postponed, e)
			return
		}
		if h.processor != nil && !n.takes(h, e) {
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
	case evOpen:
		n.onOpen(h, l)
	case evFrame:
		n.onFrame(h, l)
	case evEnd:
		n.onEnd(h, l)
	case evSent:
		n.onSent(l)
	default: // events bound to one run of the host
		if !h.up || h.boots != l.boot {
			return
		}
		switch e.class() {
		case evDialed:
			n.onDialed(h, l)
		case evDialFailed:
			n.opts.Driver.DialFailed(int(h.id), l.num)
		default:
			l.call()
		}
	}
}
