package core

import (
	"slices"
	"sort"
)

// links holds the links of a core, and a timer for each. Each step has to know which link is due,
// and the links of a large simulation fit in no cache. So the timers stand together, apart from the
// links, and a step only looks at links that are due or that something has happened to.
type links struct {
	all    []*link     // by LinkID
	timers []linkTimer // of the links, in the same order
	nextAt int64       // the earliest of the timers
	pace   int64       // the pace that the timers were set by
}

// linkTimer is when a link has something to do.
type linkTimer struct {
	id LinkID
	at int64 // Mono, as writer.nextOf says; 0: it has to be set anew
}

func (ls *links) add(l *link) {
	ls.all = append(ls.all, l)
	ls.timers = append(ls.timers, linkTimer{id: l.id})
}

func (ls *links) remove(id LinkID) {
	i := ls.index(id)
	ls.all, ls.timers = slices.Delete(ls.all, i, i+1), slices.Delete(ls.timers, i, i+1)
}

// index returns the index of a link, -1 if there is none with that ID.
func (ls *links) index(id LinkID) int {
	if len(ls.timers) == 0 || id < ls.timers[0].id {
		return -1
	}
	// IDs rise by at least one, and mostly by one: so the link is here, or before.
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

// find returns a link, nil if there is none with that ID.
func (ls *links) find(id LinkID) *link {
	if i := ls.index(id); i >= 0 {
		return ls.all[i]
	}
	return nil
}

// isUp reports whether there is a link with that ID, and it carries infos.
func (ls *links) isUp(id LinkID) bool {
	if id == 0 {
		return false
	}
	l := ls.find(id)
	return l != nil && l.Up
}

// wake has this step send what l has to say, and set its timer anew.
func (ls *links) wake(l *link) { ls.timers[ls.index(l.id)].at = 0 }

// wakeAll wakes all links.
func (ls *links) wakeAll() {
	for i := range ls.timers {
		ls.timers[i].at = 0
	}
}

// What a link does by the clock. Each of endsAt, checksAt, sendsAt and the fields compareAt and agreeBy says
// when one thing is due, and never if it is not. linkDue and flush do it.

// nextOf returns when linkDue or flush has something to do for l.
func (w *writer) nextOf(l *link) int64 {
	return min(w.closesAt(l), l.sync.compareAt, l.sync.agreeBy, w.heartbeatAt(l), w.sendsAt(l))
}

// linkDue does what is due on l.
func (c *Core) linkDue(l *link) {
	now := c.now.Mono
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
		c.links.wake(l)
	}
}

// endsAt returns when to end l.
func (e *env) closesAt(l *link) int64 {
	at := int64(never)
	switch {
	case l.phase == closing:
		return never
	case l.Up:
		at = e.overdueAt(l.lastRecv + silentPings*e.cfg.Timers.Ping)
	case l.phase == handshaking:
		at = e.overdueAt(l.hs.deadline)
	}
	if l.closeAt != 0 {
		at = min(at, l.closeAt)
	}
	return at
}

// checksAt returns when l owes its peer a sign of life.
func (w *writer) heartbeatAt(l *link) int64 {
	if !l.Up || l.out.busy || !w.state.maySend() || len(l.out.pings) > 0 || l.out.keepalive { // there is one already
		return never
	}
	return w.pings.heartbeatAt(l)
}

// sendsAt returns when to write the next frame for l, if there is anything to say.
func (w *writer) sendsAt(l *link) int64 {
	switch {
	case l.out.busy || !w.state.maySend():
		return never
	case l.phase == unary:
		return l.exchange.until // or before, once something is new: see flush
	case !l.Up: // its only frame is written at once
		return never
	case l.out.pending():
		return w.paceAllowsAt(l)
	case l.out.advertAt != 0:
		return max(l.out.advertAt, w.paceAllowsAt(l))
	}
	return never
}

// linksDue does what is due on all links. As long as nothing is, it looks only at the link that the input is
// about.
func (c *Core) linksDue(about LinkID) {
	if pace := c.writer.pace(); pace != c.links.pace || !c.state.maySend() || c.store.Log.On { // exchanges look for news in each step
		c.links.pace = pace
		c.links.wakeAll()
	}
	i := c.links.index(about)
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
			c.links.timers[i].at = 0 // sendDue sets it anew, also if l has nothing to do yet
			c.linkDue(l)
		}
	}
}

// sendDue writes the frames of the links that have something to say, and sets their timers.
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
