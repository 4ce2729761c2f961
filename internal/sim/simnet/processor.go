package simnet

import "time"

// processor runs the events of its hosts one at a time, in the order in which they become due.
type processor struct {
	freeAt  int64   // when it has done all work so far
	waiting []event // became due before that
	resumes bool    // the event that is being executed is the first of these
}

// handshake is how many times the work of another event it takes to open a link or to give up a dial.
const handshake = 12

// ShareProcessor gives the hosts one processor in common. By default, each has one of its own.
func (n *Net) ShareProcessor(hosts []int) {
	p := &processor{}
	for _, i := range hosts {
		n.hosts[i].processor = p
	}
}

// SetWork makes each later event of the host occupy its processor for d. Events that become due meanwhile
// wait until it is free, in order. Functions of After and Last neither wait nor take time.
func (n *Net) SetWork(host int, d time.Duration) {
	h := &n.hosts[host]
	if h.work = int64(d); h.processor == nil {
		h.processor = &processor{}
	}
}

// Waited returns for how long the current event has waited for its host's processor.
func (n *Net) Waited() time.Duration { return time.Duration(n.waited) }

// takes reports whether an event of h can happen now. If not, it is queued.
func (n *Net) takes(h *host, e event) bool {
	p := h.processor
	if p.resumes || p.freeAt <= n.now && len(p.waiting) == 0 {
		p.resumes = false
		if e.class() != evDeadline { // see onDeadline
			h.works(n.now, e.class())
		}
		return true
	}
	if p.waiting = append(p.waiting, e); len(p.waiting) == 1 {
		n.After(time.Duration(p.freeAt-n.now), func() { n.resume(p) })
	}
	return false
}

// works occupies the processor of h with an event.
func (h *host) works(now int64, c Class) {
	if h.work == 0 {
		return
	}
	d := h.work
	if c == evDialed || c == evDialFailed || c == evOpen {
		d *= handshake
	}
	h.processor.freeAt = max(h.processor.freeAt, now) + d
}

// resume executes the first event that waits for p. Those behind it follow one by one, since a driver may
// have to wait for its goroutines after each event.
func (n *Net) resume(p *processor) {
	e := p.waiting[0]
	n.waited, p.resumes = n.now-e.at, true
	n.execute(e)
	n.waited, p.resumes = 0, false // a paused host has not taken it
	if p.waiting = p.waiting[1:]; len(p.waiting) > 0 {
		n.After(time.Duration(p.freeAt-n.now), func() { n.resume(p) })
	}
}
