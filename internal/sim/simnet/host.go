package simnet

import (
	"math/bits"
	"time"
)

// ID identifies a link at one of its hosts, within one run of the host. IDs start at 1.
type ID uint32

// host is one simulated machine. Everything except its links survives a crash.
type host struct {
	id       int32
	boots    uint32 // number of runs so far; identifies the current run
	part     int32  // its part of the partition
	cutsFrom cutSet // one-way cuts that stop frames from this host
	cutsTo   cutSet // one-way cuts that stop frames to this host
	clock    clock
	slow     float64 // factor for the latency of all frames to and from it; 0 means 1
	up       bool
	silent   bool // neither sends nor receives anything
	refs     []ref
	lastID   ID // ID given to a link

	paused    bool
	postponed []event    // events postponed until Resume
	processor *processor // nil: its events take no time
	work      int64      // for how long an event occupies the processor
	bandwidth float64    // bandwidth in bytes a second; 0: unlimited
	freeAt    int64      // when all frames sent so far have left

	batch     batch
	dials     uint32 // number of dials in all runs
	deadline  int64  // time passed to SetDeadline, by the host's monotonic clock; 0: none
	scheduled int64  // time of its earliest queued evDeadline; 0: none
}

// ref is a host's reference to a link.
type ref struct {
	id   ID
	link int32
	side uint8
	peer int32
	dial uint32 // of the link
}

func (h *host) ref(id ID) (ref, bool) {
	for i := len(h.refs) - 1; i >= 0; i-- {
		if h.refs[i].id == id {
			return h.refs[i], true
		}
	}
	return ref{}, false
}

// Boot starts a run of a host that is down.
func (n *Net) Boot(host int) {
	h := &n.hosts[host]
	h.boots++
	h.batch.first, h.batch.overdue = 0, false
	h.up, h.silent, h.lastID = true, false, 0
}

// Boots returns the number of runs that the host has started.
func (n *Net) Boots(host int) int { return int(n.hosts[host].boots) }

// Up reports whether the host runs: it was booted, and has not crashed or fallen silent since.
func (n *Net) Up(host int) bool { return n.hosts[host].up }

// StartAll schedules Driver.Start for each host at a random instant within the given time, if the
// host is then down.
func (n *Net) StartAll(within time.Duration) {
	for i := range n.hosts {
		at := n.now
		if within > 0 {
			at += Below(Hash(n.opts.Seed, saltStart, uint64(i)), int64(within)+1)
		}
		n.schedule(newEvent(at, evStart, int32(i), 0, 0, -1))
	}
}

// Crash ends the run of a host that is up. Its peers see their links end. The driver gets no more
// events of that run.
func (n *Net) Crash(host int) {
	h := &n.hosts[host]
	for _, r := range h.refs {
		n.sendEnd(r.link, r.side, false)
		n.setDown(r.link, r.side)
	}
	h.halt()
}

// Silence ends the run of a host, if it is up, without telling its peers. Dials to it time out
// until EndSilence or the next run.
func (n *Net) Silence(host int) {
	h := &n.hosts[host]
	h.silent = true
	for _, r := range h.refs {
		n.setDown(r.link, r.side)
	}
	h.halt()
}

// EndSilence ends the silence of a host that is down: dials to it are refused from now on.
func (n *Net) EndSilence(host int) { n.hosts[host].silent = false }

// halt ends a run. The caller takes care of the links.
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

// Flag requests a call of Watcher.LinkDown when the link ends at this host.
func (n *Net) Flag(host int, l ID) {
	if r, ok := n.hosts[host].ref(l); ok {
		n.links[r.link].ends[r.side].watched = true
	}
}

// Mono returns the host's monotonic time, in nanoseconds.
func (n *Net) Mono(host int) int64 { return n.hosts[host].clock.now(n.now) }

// Offset returns how far the host's wall clock, counted from New, is ahead of its monotonic clock.
func (n *Net) Offset(host int) int64 { return n.hosts[host].clock.offset }

// When returns the first instant at which the host's monotonic clock shows at least mono.
func (n *Net) When(host int, mono int64) time.Duration {
	return time.Duration(n.hosts[host].clock.when(mono))
}

// SetDeadline schedules Driver.Deadline for the moment at which the host's monotonic clock shows at
// least mono. It replaces the previous deadline; 0 cancels it.
func (n *Net) SetDeadline(host int, mono int64) {
	h := &n.hosts[host]
	h.deadline = mono
	n.scheduleDeadline(h)
}

// scheduleDeadline makes sure that an event is queued at or before the host's deadline. Events that
// turn out to be early or superfluous have no effect.
func (n *Net) scheduleDeadline(h *host) {
	if h.deadline == 0 {
		return
	}
	if at := max(h.clock.when(h.deadline), n.now); h.scheduled == 0 || at < h.scheduled {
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
			h.works(n.now, evDeadline)
		}
		h.deadline = 0
		n.opts.Driver.Deadline(int(h.id))
		return
	}
	n.scheduleDeadline(h)
}

// clock is the clock of a host. It shows mono at the instant at, and continues from there at its own rate.
type clock struct {
	at, mono int64
	rate     int64 // nanoseconds gained each second
	offset   int64 // lead of the wall clock over the monotonic clock
}

const perSecond = int64(time.Second)

// now returns the monotonic time that the clock shows at an instant.
func (c *clock) now(at int64) int64 {
	d := at - c.at
	if c.rate != 0 {
		d += d/perSecond*c.rate + d%perSecond*c.rate/perSecond
	}
	return c.mono + d
}

// when returns the first instant at which the clock shows at least mono.
func (c *clock) when(mono int64) int64 {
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

// SetClock sets the host's wall clock ahead of the network's time by offset, and makes both of its
// clocks gain drift seconds each second. The wall clock jumps; the monotonic clock does not.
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
