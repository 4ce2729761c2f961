package simnet

import (
	"math/bits"
	"slices"
	"time"
)

// ID identifies a link at one of its two hosts. IDs restart at 1 each time the host boots.
type ID uint32

// host is one simulated machine. Everything except its links survives a crash.
type host struct {
	id       int32
	boots    uint32 // number of calls to Boot; tells tasks scheduled before a crash from later ones
	part     int32  // group of the host in the current partition
	cutsFrom cutSet // one-way blocks that drop frames from this host
	cutsTo   cutSet // one-way blocks that drop frames to this host
	clock    clock
	slow     float64 // latency factor for frames to and from this host; 0 is treated as 1
	up       bool
	silent   bool // the host is a black hole, which neither sends nor receives
	firewall bool // dials to the host time out
	refs     []ref
	lastID   ID // most recently assigned link ID

	lastLoopback int64 // latest arrival time of a datagram on the loopback interface

	paused    bool
	postponed []event    // events postponed until Resume
	processor *processor // nil if the host's events take no time
	work      int64      // processor time of each event, in nanoseconds
	bandwidth float64    // outgoing bytes per second, or 0 for no limit
	freeAt    int64      // time at which all frames sent so far will have left the host

	batch     batch
	dials     uint32 // number of dials since the host was created
	deadline  int64  // monotonic time passed to SetDeadline, or 0 if no deadline is set
	scheduled int64  // time of the earliest queued evDeadline, or 0 if none is queued
}

// ref is a host's reference to a link.
type ref struct {
	id   ID
	link int32
	side uint8
	peer int32
	dial uint32 // copy of link.dial
}

func (h *host) ref(id ID) (ref, bool) {
	for _, r := range slices.Backward(h.refs) {
		if r.id == id {
			return r, true
		}
	}
	return ref{}, false
}

// Boot starts a host that is down.
func (n *Net) Boot(host int) {
	h := &n.hosts[host]
	h.boots++
	h.batch.first, h.batch.overdue = 0, false
	h.up, h.silent, h.lastID = true, false, 0
}

// Boots returns how many times the host has been booted.
func (n *Net) Boots(host int) int { return int(n.hosts[host].boots) }

// Up reports whether the host has been booted and has not crashed or been silenced since.
func (n *Net) Up(host int) bool { return n.hosts[host].up }

// StartAll schedules a call of Driver.Start for each host at a random time within the given duration. Hosts that
// are up by then are skipped.
func (n *Net) StartAll(within time.Duration) {
	for i := range n.hosts {
		at := n.now
		if within > 0 {
			at += Below(Hash(n.opts.Seed, saltStart, uint64(i)), int64(within)+1)
		}
		n.schedule(newEvent(at, evStart, int32(i), 0, 0, -1))
	}
}

// Crash stops a running host. Its peers see their links close. The host's pending events are not delivered to the
// driver.
func (n *Net) Crash(host int) {
	h := &n.hosts[host]
	for _, r := range h.refs {
		n.sendEnd(r.link, r.side, false)
		n.setDown(r.link, r.side)
	}
	h.halt()
}

// Silence turns a host into a black hole: the host stops, if it is up, and its peers are not notified. Dials to it
// time out until the next call of EndSilence or Boot.
func (n *Net) Silence(host int) {
	h := &n.hosts[host]
	h.silent = true
	for _, r := range h.refs {
		n.setDown(r.link, r.side)
	}
	h.halt()
}

// EndSilence makes a silenced host refuse dials instead of ignoring them. The host stays down.
func (n *Net) EndSilence(host int) { n.hosts[host].silent = false }

// halt marks the host as down. The caller must close its links first.
func (h *host) halt() { h.up, h.refs, h.deadline, h.scheduled = false, nil, 0, 0 }

// Links calls f for each open link of the host.
func (n *Net) Links(host int, f func(ID)) {
	for _, r := range n.hosts[host].refs {
		f(r.id)
	}
}

// Direction describes the link as seen from the host. It returns false if the host has no link with this ID.
func (n *Net) Direction(host int, l ID) (Direction, bool) {
	r, ok := n.hosts[host].ref(l)
	if !ok {
		return Direction{}, false
	}
	return n.links[r.link].direction(r.side), true
}

// Flag requests a call of Watcher.LinkDown when link l goes down at this host.
func (n *Net) Flag(host int, l ID) {
	if r, ok := n.hosts[host].ref(l); ok {
		n.links[r.link].ends[r.side].watched = true
	}
}

// Mono returns the host's monotonic time, in nanoseconds.
func (n *Net) Mono(host int) int64 { return n.hosts[host].clock.now(n.now) }

// Offset returns how many nanoseconds the host's wall clock, measured from the creation of the Net, is ahead of its
// monotonic clock.
func (n *Net) Offset(host int) int64 { return n.hosts[host].clock.offset }

// When returns the first instant at which the host's monotonic clock shows at least mono.
func (n *Net) When(host int, mono int64) time.Duration {
	return time.Duration(n.hosts[host].clock.networkTime(mono))
}

// SetDeadline schedules a call of Driver.Deadline for the time when the host's monotonic clock reaches mono. It
// replaces the previous deadline. A mono of 0 cancels the deadline.
func (n *Net) SetDeadline(host int, mono int64) {
	h := &n.hosts[host]
	h.deadline = mono
	n.scheduleDeadline(h)
}

// scheduleDeadline ensures that an event is queued at or before the host's deadline. Queued events are never
// removed, so onDeadline ignores those that turn out to be early or obsolete.
func (n *Net) scheduleDeadline(h *host) {
	if h.deadline == 0 {
		return
	}
	if at := max(h.clock.networkTime(h.deadline), n.now); h.scheduled == 0 || at < h.scheduled {
		h.scheduled = at
		n.schedule(newEvent(at, evDeadline, h.id, 0, 0, -1))
	}
}

func (h *host) reached(at int64) bool { return h.deadline != 0 && h.deadline <= h.clock.now(at) }

func (n *Net) onDeadline(h *host, at int64) {
	if at != h.scheduled {
		return
	}
	h.scheduled = 0
	if h.reached(n.now) {
		if h.processor != nil {
			h.charge(n.now, evDeadline)
		}
		h.deadline = 0
		n.opts.Driver.Deadline(int(h.id))
		return
	}
	n.scheduleDeadline(h)
}

// clock is the clock of a host. The fields "at" and "mono" are a reference point: the network's time and the
// clock's monotonic reading at the same instant, in nanoseconds. Since that instant, the clock has run at its own
// rate.
type clock struct {
	at, mono int64
	rate     int64 // drift, in nanoseconds gained per second
	offset   int64 // nanoseconds by which the wall clock is ahead of the monotonic clock
}

const perSecond = int64(time.Second)

// now converts the network time "at" to the clock's monotonic reading. Both are in nanoseconds.
func (c *clock) now(at int64) int64 {
	d := at - c.at
	if c.rate != 0 {
		d += d/perSecond*c.rate + d%perSecond*c.rate/perSecond
	}
	return c.mono + d
}

// networkTime is the inverse of clock.now: it returns the earliest network time at which the clock reads at least mono.
func (c *clock) networkTime(mono int64) int64 {
	d := mono - c.mono
	if c.rate == 0 || d <= 0 {
		return c.at + d
	}
	hi, lo := bits.Mul64(uint64(d), uint64(perSecond))
	q, _ := bits.Div64(hi, lo, uint64(perSecond+c.rate))
	at := c.at + int64(q)
	for c.now(at) < mono {
		at++
	}
	for c.now(at-1) >= mono {
		at--
	}
	return at
}

// SetClock sets the host's wall clock to the network's time plus offset. From now on, the wall clock and the
// monotonic clock both gain drift seconds per second. Only the wall clock jumps.
func (n *Net) SetClock(host int, offset time.Duration, drift float64) {
	h := &n.hosts[host]
	mono := h.clock.now(n.now)
	h.clock = clock{at: n.now, mono: mono, rate: int64(drift * float64(perSecond)), offset: n.now - mono + int64(offset)}
	if h.up {
		n.scheduleDeadline(h)
	}
}

// Clock returns how far the host's wall clock is ahead of the network's time.
func (n *Net) Clock(host int) time.Duration {
	c := &n.hosts[host].clock
	return time.Duration(c.now(n.now) + c.offset - n.now)
}
