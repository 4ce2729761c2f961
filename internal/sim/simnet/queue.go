package simnet

import (
	"fmt"
	"time"
)

// Class is the kind of an event. Events at the same instant run in the order of their classes.
type Class uint8

// Event classes. Drivers schedule events of the exported classes with [Net.Task].
const (
	evCall       Class = iota // a function passed to After runs
	evStart                   // a host starts
	Begin                     // a goroutine starts
	Enter                     // a command enters a node
	Leave                     // a blocked call returns
	evDeadline                // the time passed to SetDeadline is reached
	Timer                     // a timer fires
	Stored                    // a storage operation completes
	Resolved                  // the resolver answers
	Out                       // the host starts an operation: a send, dial, store access or lookup
	evSent                    // a frame has left the host
	evDialed                  // a dial succeeds
	evDialFailed              // a dial has failed
	evOpen                    // a connection request arrives at the dialed host
	evFrame                   // a frame arrives
	evEnd                     // a link goes down at one host
	evLast                    // a function passed to Last runs
	evBatchEnd                // an open batch of inputs times out; see Net.More
)

// event is an entry of the event queue. Events at the same instant are ordered by the key (hi, lo), which encodes
// the class, host, peer, dial, side and frame number. The order therefore never depends on when an event was
// queued.
type event struct {
	at      int64
	hi, lo  uint64
	payload int32 // index in Net.payloads, or -1 if the event has no payload

	// For a task, boot is the value of host.boots when it was scheduled. A task from before a crash can have the same key
	// and instant as a later one, and this field then orders them.
	boot uint32
}

func newEvent(at int64, c Class, host, peer int32, lo uint64, payload int32) event {
	return event{at: at, hi: uint64(c)<<56 | uint64(host)<<28 | uint64(peer), lo: lo, payload: payload}
}

func (e event) class() Class { return Class(e.hi >> 56) }
func (e event) host() int32  { return int32(e.hi >> 28 & (1<<28 - 1)) }

func (e *event) before(f *event) bool {
	if e.at != f.at {
		return e.at < f.at
	}
	if e.hi != f.hi {
		return e.hi < f.hi
	}
	if e.lo != f.lo {
		return e.lo < f.lo
	}
	return e.boot < f.boot
}

// Event describes an event to Options.OnEvent.
type Event struct {
	At  time.Duration
	Key [2]uint64 // identifies the event among those at the same instant, except that calls of Last share a key
	Sum uint64    // hash of the frame's bytes, or 0 if there is no frame
}

func (n *Net) describe(e *event) Event {
	h := Event{At: time.Duration(n.now), Key: [2]uint64{e.hi, e.lo}}
	switch e.class() {
	case evFrame:
		h.Sum = MixBytes(0, n.payloads.slab[e.payload].frame)
	case evLast:
		// Goroutines of a test may call Last concurrently, so the number of a call depends on the Go scheduler. If their
		// order matters, the following events show it.
		h.Key[1] = 0
	}
	return h
}

var classes = [...]string{
	evCall: "call", evStart: "start", Begin: "begin", Enter: "enter", Leave: "leave", evDeadline: "deadline", Timer: "timer",
	Stored: "stored", Resolved: "resolved", Out: "out", evSent: "sent", evDialed: "dialed", evDialFailed: "dial failed",
	evOpen: "accepted", evFrame: "frame", evEnd: "link down", evBatchEnd: "batch ends", evLast: "end-of-instant call",
}

// Host returns the host of the event.
func (h Event) Host() int { return int(event{hi: h.Key[0]}.host()) }

// String returns the kind of the event and its host.
func (h Event) String() string {
	e := event{hi: h.Key[0], lo: h.Key[1]}
	s := classes[e.class()]
	switch c := e.class(); {
	case c == evLast:
		return s
	case c == evCall:
		return fmt.Sprintf("%s %d", s, e.lo)
	case c == evSent || c >= evOpen && c <= evEnd:
		return fmt.Sprintf("n%d: %s, link %d with n%d", e.host(), s, e.lo>>33, e.hi&(1<<28-1))
	}
	return fmt.Sprintf("n%d: %s", e.host(), s)
}

// queue is a priority queue of events, implemented as a 4-ary heap.
type queue struct {
	events []event
	// seed, if not zero, shuffles the events of each instant. If it is zero, they are ordered by key.
	seed uint64
}

// before reports whether e comes before f.
func (q *queue) before(e, f *event) bool {
	if q.seed == 0 || e.at != f.at || e.fixedOrder() || f.fixedOrder() {
		return e.before(f)
	}
	if a, b := q.shuffleKey(e), q.shuffleKey(f); a != b {
		return a < b
	}
	return e.before(f)
}

// fixedOrder reports whether e is exempt from shuffling. After and Last promise a fixed order.
func (e *event) fixedOrder() bool { return e.class() <= evStart || e.class() == evLast }

// shuffleKey returns the hash that orders e among the events of its instant. All arrivals at one end of a link get
// the same hash, so shuffling does not reorder them.
func (q *queue) shuffleKey(e *event) uint64 {
	if e.class() >= evOpen {
		return Hash(q.seed, uint64(e.at), e.hi&(1<<56-1), e.lo>>32)
	}
	return Hash(q.seed, uint64(e.at), e.hi, e.lo)
}

func (q *queue) push(e event) {
	h := append(q.events, e)
	q.events = h
	i := len(h) - 1
	for i > 0 {
		p := (i - 1) / 4
		if !q.before(&e, &h[p]) {
			break
		}
		h[i] = h[p]
		i = p
	}
	h[i] = e
}

// pop removes and returns the first event of a non-empty queue.
func (q *queue) pop() event {
	h := q.events
	first, n := h[0], len(h)-1
	e := h[n]
	h = h[:n]
	q.events = h
	i := 0
	for {
		c := 4*i + 1
		if c >= n {
			break
		}
		end := min(c+4, n)
		for j := c + 1; j < end; j++ {
			if q.before(&h[j], &h[c]) {
				c = j
			}
		}
		if !q.before(&h[c], &e) {
			break
		}
		h[i] = h[c]
		i = c
	}
	if n > 0 {
		h[i] = e
	}
	return first
}

// payload holds the data of an event that is not part of its key. Unused fields are zero.
type payload struct {
	frame []byte
	num   uint64 // for a dial, the identifier that the driver chose
	link  int32  // index of the link or, for a dial, of the target host
	nth   uint32 // for a dial, its position among all dials of its host
	side  uint8  // side of the link at which the event happens

	refused        bool // for a failed dial, whether the target refused it
	loopback       bool // for a dial, whether it came from DialLoopback
	retransmission bool // the event delivers the backlog of its end of the link

	call func()
}

// payloadStore stores the payloads of all events in one slice, so that an event needs no allocation
// of its own.
type payloadStore struct {
	slab []payload
	free []int32
}

func (l *payloadStore) put(v payload) int32 {
	if n := len(l.free); n > 0 {
		i := l.free[n-1]
		l.free = l.free[:n-1]
		l.slab[i] = v
		return i
	}
	l.slab = append(l.slab, v)
	return int32(len(l.slab) - 1)
}

func (l *payloadStore) take(i int32) payload {
	if i < 0 {
		return payload{}
	}
	v := l.slab[i]
	l.slab[i] = payload{}
	l.free = append(l.free, i)
	return v
}
