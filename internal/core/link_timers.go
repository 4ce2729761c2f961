package core

import (
	"slices"
	"sort"
)

// links holds all links of a core and one timer per link. The timers are in a separate, compact slice, so that a
// step can find the links that are due without touching the memory of the others.
type links struct {
	all    []*link     // sorted by LinkID
	timers []linkTimer // timers[i] belongs to all[i]
	nextAt int64       // the earliest time in timers
	pace   int64       // the value of writer.pace when the timers were computed
}

// linkTimer is the next deadline of one link.
type linkTimer struct {
	id LinkID
	at int64 // the result of writer.nextOf, or 0 if it must be recomputed in this step
}

func (ls *links) add(l *link) {
	ls.all = append(ls.all, l)
	ls.timers = append(ls.timers, linkTimer{id: l.id})
}

func (ls *links) remove(id LinkID) {
	i := ls.index(id)
	ls.all, ls.timers = slices.Delete(ls.all, i, i+1), slices.Delete(ls.timers, i, i+1)
}

// index returns the position of a link in ls.all, or -1 if no link has that ID.
func (ls *links) index(id LinkID) int {
	if len(ls.timers) == 0 || id < ls.timers[0].id {
		return -1
	}
	// IDs strictly increase and are usually consecutive, so the link is usually at this offset and never after it.
	last := min(int(id-ls.timers[0].id), len(ls.timers)-1)
	i := last
	if ls.timers[i].id > id {
		i = sort.Search(last, func(i int) bool { return ls.timers[i].id >= id })
	}
	if ls.timers[i].id != id {
		return -1
	}
	return i
}

// find returns the link with the given ID, or nil.
func (ls *links) find(id LinkID) *link {
	if i := ls.index(id); i >= 0 {
		return ls.all[i]
	}
	return nil
}

// isUp reports whether the link with the given ID exists and carries gossip.
func (ls *links) isUp(id LinkID) bool {
	if id == 0 {
		return false
	}
	l := ls.find(id)
	return l != nil && l.Up
}

// wake marks l so that the current step sends its queued data and recomputes its timer. Call it after queuing
// anything on l.
func (ls *links) wake(l *link) { ls.timers[ls.index(l.id)].at = 0 }

// wakeAll calls wake for every link.
func (ls *links) wakeAll() {
	for i := range ls.timers {
		ls.timers[i].at = 0
	}
}

// nextOf returns the earliest deadline of l, among those for its timeout, a digest comparison, a heartbeat and the
// next frame. A deadline that does not apply is due.Never.
func (w *writer) nextOf(l *link) int64 {
	return min(w.closesAt(l), w.pings.quiet.lateAt(l), l.sync.compareAt, l.sync.agreeBy, w.heartbeatAt(l), w.sendsAt(l))
}

// linkDue runs the expired timers of l, except for sending frames, which sendDue does at the end of the step. The caller
// must have woken l.
func (c *Core) linkDue(l *link) {
	now := c.now.Mono
	if now >= c.quiet.lateAt(l) {
		c.quiet.unsettle()
	}
	if now >= c.closesAt(l) {
		isLost := l.Up
		c.closeLink(l, 0)
		if isLost {
			c.suspicions.probeLater(l)
		}
		return
	}
	c.sync.due(l)
	if now >= c.writer.heartbeatAt(l) {
		c.pings.heartbeat(l)
	}
}

// closesAt returns the monotonic time at which l times out.
func (e *env) closesAt(l *link) int64 {
	at := int64(never)
	switch {
	case l.phase == closing:
		return never
	case l.Up:
		at = e.overdueAt(e.silentAt(l))
	case l.phase == handshaking:
		at = e.overdueAt(l.hs.deadline)
	}
	if l.closeAt != 0 {
		at = min(at, l.closeAt)
	}
	return at
}

// heartbeatAt returns when a heartbeat is due on l. It returns due.Never if the link cannot send a
// heartbeat or is about to send a frame anyway.
func (w *writer) heartbeatAt(l *link) int64 {
	if !l.Up || l.out.busy || !w.state.maySend() || len(l.out.pings) > 0 || l.out.keepalive {
		return never
	}
	return w.pings.heartbeatAt(l)
}

// sendsAt returns when the next frame may be written to l. It returns due.Never if nothing is queued or
// the link cannot send.
func (w *writer) sendsAt(l *link) int64 {
	switch {
	case l.out.busy || !w.state.maySend():
		return never
	case l.phase == unary:
		return l.exchange.until // writer.flush responds before this deadline if an entry changes
	case !l.Up: // handshake and Bye frames are not rate limited; flush writes them immediately
		return never
	case l.out.fragments.pending():
		return l.out.lastSent // the rate limit counts whole frames
	case l.out.pending():
		return w.paceAllowsAt(l)
	case l.out.advertAt != 0:
		return max(l.out.advertAt, w.paceAllowsAt(l))
	}
	return never
}

// linksDue runs the expired timers of all links. inputLink is the link that the current input refers
// to. In the common case that no timer has expired, only that link is checked.
func (c *Core) linksDue(inputLink LinkID) {
	// Recompute all timers if the rate limit changed or sending is suspended. Also recompute them if this node has
	// ever served a unary request (Log.On), because a waiting request must check for changed entries in every step.
	if pace := c.writer.pace(); pace != c.links.pace || !c.state.maySend() || c.store.Log.On {
		c.links.pace = pace
		c.links.wakeAll()
	}
	i := c.links.index(inputLink)
	if i >= 0 {
		c.links.timers[i].at = 0
	}
	if c.now.Mono < c.links.nextAt {
		if i >= 0 {
			c.linkDue(c.links.all[i])
		}
		return
	}
	for i, l := range c.links.all {
		if c.links.timers[i].at <= c.now.Mono {
			c.links.timers[i].at = 0 // make sendDue recompute the timer, even if linkDue does nothing
			c.linkDue(l)
		}
	}
}

// sendDue visits the links that were marked by links.wake. For each, it writes a frame if there is data to send,
// and recomputes the timer.
func (w *writer) sendDue() {
	w.links.nextAt = never
	for i := range w.links.timers {
		t := &w.links.timers[i]
		if t.at == 0 {
			l := w.links.all[i]
			w.flush(l)
			t.at = w.nextOf(l)
		}
		w.links.nextAt = min(w.links.nextAt, t.at)
	}
}
