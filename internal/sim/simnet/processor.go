package simnet

import "time"

// processor runs the events of its hosts one at a time, in the order in which they become due.
type processor struct {
	freeAt  int64   // time at which the processor finishes its current work
	waiting []event // events that became due while the processor was busy, oldest first
	resumes bool    // the event being executed is waiting[0], so it must not be queued again
}

// handshakeCost is the processor time that opening a link or failing a dial takes, as a multiple of the time of any
// other event.
const handshakeCost = 12

// ShareProcessor makes the hosts share one processor. By default, each host has its own.
func (n *Net) ShareProcessor(hosts []int) {
	p := &processor{}
	for _, i := range hosts {
		n.hosts[i].processor = p
	}
}

// SetWork makes each later event of the host occupy its processor for d. Events that become due while the processor
// is busy wait in order. Functions passed to After and Last neither wait nor take time.
func (n *Net) SetWork(host int, d time.Duration) {
	h := &n.hosts[host]
	h.work = int64(d)
	if h.processor == nil {
		h.processor = &processor{}
	}
}

// Waited returns how long the current event waited for its host's processor.
func (n *Net) Waited() time.Duration { return time.Duration(n.waited) }

// tryRun reports whether the processor of h can run e now. If it cannot, e is queued.
func (n *Net) tryRun(h *host, e event) bool {
	p := h.processor
	if p.resumes || p.freeAt <= n.now && len(p.waiting) == 0 {
		p.resumes = false
		if e.class() != evDeadline { // for a deadline, onDeadline charges the processor time, and only if it is still valid
			h.charge(n.now, e.class())
		}
		return true
	}
	if p.waiting = append(p.waiting, e); len(p.waiting) == 1 {
		n.After(time.Duration(p.freeAt-n.now), func() { n.resume(p) })
	}
	return false
}

// charge occupies the processor of h with one event of class c.
func (h *host) charge(now int64, c Class) {
	if h.work == 0 {
		return
	}
	d := h.work
	if c == evDialed || c == evDialFailed || c == evOpen {
		d *= handshakeCost
	}
	h.processor.freeAt = max(h.processor.freeAt, now) + d
}

// resume runs the first event that is waiting for p, and schedules itself again if more are waiting. It runs only
// one event per call because a driver may have to wait for its goroutines after each event.
func (n *Net) resume(p *processor) {
	e := p.waiting[0]
	n.waited, p.resumes = n.now-e.at, true
	n.execute(e)
	n.waited, p.resumes = 0, false // tryRun normally clears p.resumes, but is not called for a paused host
	if p.waiting = p.waiting[1:]; len(p.waiting) > 0 {
		n.After(time.Duration(p.freeAt-n.now), func() { n.resume(p) })
	}
}
