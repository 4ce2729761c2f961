package events

import (
	"cmp"
	"container/heap"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// This file schedules the work that a Bus does on the node's event loop. Each stream has its own deadline, and one step
// of the loop visits a bounded number of streams, so that thousands of topics do not delay frames and writes.

const (
	// maxVisits is the number of streams that one call to maintain updates, and the number that it ends.
	maxVisits = 64

	// The resolutions of the deadlines. Streams with the same deadline share a timer event, and their heads share frames.
	regularStep = time.Second
	expiryStep  = 200 * time.Millisecond

	immediately time.Duration = math.MinInt64
	never       time.Duration = math.MaxInt64
)

// An agenda is a min-heap of streams, in the order in which maintain must visit them. It implements [heap.Interface].
// Streams of an earlier generation come first, so a new incarnation makes all streams due without touching any.
type agenda []*sender

func (a agenda) Len() int { return len(a) }

func (a agenda) Less(i, j int) bool {
	x, y := a[i], a[j]
	if order := cmp.Or(cmp.Compare(x.generation, y.generation), cmp.Compare(x.dueAt, y.dueAt)); order != 0 {
		return order < 0
	}
	return byTopic(x, y) < 0
}

func (a agenda) Swap(i, j int) {
	a[i], a[j] = a[j], a[i]
	a[i].index, a[j].index = i, j
}

func (a *agenda) Push(x any) {
	s := x.(*sender)
	s.index, s.dueAt = len(*a), never
	*a = append(*a, s)
}

func (a *agenda) Pop() any {
	last := len(*a) - 1
	s := (*a)[last]
	*a = shrink.Slice(slices.Delete(*a, last, last+1))
	return s
}

// set changes the deadline of s, which must be in a.
func (a *agenda) set(s *sender, at time.Duration) {
	if at != s.dueAt {
		s.dueAt = at
		heap.Fix(a, s.index)
	}
}

// firstVisit returns the monotonic time at which the first stream of the agenda is due.
func (all *senders) firstVisit() time.Duration {
	switch {
	case len(all.agenda) == 0:
		return never
	case all.agenda[0].generation != all.generation:
		return immediately
	}
	return all.agenda[0].dueAt
}

// nextVisit returns the deadline of the open stream s. That is its next regular visit, unless its last event expires
// earlier. From then on, only the head can tell a subscriber what it has missed. The caller must hold Bus.mu.
func (s *sender) nextVisit(now time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if expires := s.lastAt + s.retention; expires > now {
		return min(s.regularAt, expires.Truncate(expiryStep)+expiryStep)
	}
	return s.regularAt
}

// visitSoon arranges for maintain to visit s, if its stream is open.
func (b *Bus) visitSoon(s *sender) {
	b.mu.Lock()
	defer b.unlockAndSchedule()
	if b.senders.open[s.topicID] == s {
		b.senders.agenda.set(s, immediately)
	}
}

// unlockAndSchedule unlocks b.mu, and arranges for a call to maintain when the next piece of work is due.
func (b *Bus) unlockAndSchedule() {
	all := &b.senders
	at := min(all.firstVisit(), b.firstCatalogExpiry())
	if len(all.ending) > 0 {
		at = immediately
	}
	mustWake := false
	if at < b.wakeAt && !all.hasLeft && !b.isStopping() {
		b.wakeAt = at
		switch now, _ := b.node.Now(); {
		case at <= now:
			b.wakeAt, mustWake = immediately, true
		case b.timer == nil:
			b.timer = b.g.Clock().AfterFunc(at-now, b.node.Wake)
		default:
			b.timer.Reset(at - now)
		}
	}
	b.mu.Unlock()
	if mustWake {
		b.node.Wake()
	}
}

// A visit is an open stream whose head maintain has to check.
type visit struct {
	*sender
	isRegular bool // see updateHead
}

// takeDue ends or forgets the streams that have been unused for long enough, and returns the other open streams that are
// due. It gives each a new deadline, and considers at most limit streams.
func (all *senders) takeDue(now time.Duration, limit int) (due []visit) {
	for ; limit > 0 && all.firstVisit() <= now; limit-- {
		s := all.agenda[0]
		s.generation = all.generation
		heap.Fix(&all.agenda, 0)
		switch isOpen := all.open[s.topicID] == s; {
		case !isOpen && now-s.endedAt >= resumeTimeout:
			all.forget(s)
		case !isOpen:
			if s.hasFormerID() { // the streams that have ended must be disowned too
				all.ending = append(all.ending, s)
			}
		case s.users == 0 && now-s.usedAt >= idleTimeout:
			all.end(s, now)
		default:
			v := visit{s, now >= s.regularAt}
			if v.isRegular {
				s.regularAt = (now + headInterval).Truncate(regularStep)
			}
			all.agenda.set(s, s.nextVisit(now))
			due = append(due, v)
		}
	}
	return due
}

// takeEnding removes up to limit streams from all.ending, and returns those that have not been opened again. If a stream
// is opened again from here on, the node processes its new head after the one that ends it.
func (all *senders) takeEnding(limit int) (ending []*sender) {
	n := min(limit, len(all.ending))
	for _, s := range all.ending[:n] {
		if all.open[s.topicID] != s {
			ending = append(ending, s)
		}
	}
	clear(all.ending[:n])
	if all.ending = all.ending[n:]; len(all.ending) == 0 {
		all.ending = nil
	}
	slices.SortStableFunc(ending, byTopic)
	return ending
}

// maintain ends unused streams, updates the heads that are due, and schedules its next call. It runs on the node's event loop.
func (b *Bus) maintain(t hook.Turn) {
	b.mu.Lock()
	now, _ := b.node.Now()
	all, limit := &b.senders, maxVisits
	b.wakeAt = never
	if b.timer != nil {
		b.timer.Stop()
	}
	if node := b.g.GetNodeID(); node != all.node || t.Incarnation != all.incarnation {
		all.node, all.incarnation = node, t.Incarnation
		all.generation++
	}
	if t.Last {
		limit = math.MaxInt // windDown has left little to do
	}
	b.expireCatalogs(now)
	due := all.takeDue(now, limit)
	ending := all.takeEnding(limit)
	all.hasLeft = t.Last
	if t.Last {
		due = nil
		for _, s := range slices.SortedFunc(maps.Values(all.open), byTopic) {
			due = append(due, visit{sender: s})
		}
	}
	var moving []*sender
	for _, v := range due {
		if !t.Last && v.hasFormerID() {
			v.users++
			moving = append(moving, v.sender)
		}
	}
	b.unlockAndSchedule()
	for _, s := range moving {
		s.move(t)
		b.mu.Lock()
		now, _ := b.node.Now()
		all.endUse(s, now)
		b.mu.Unlock()
	}
	for _, s := range ending {
		s.backup = backup{}
		s.updateHead(t, true, false)
	}
	for _, v := range due {
		v.restore(t, now)
		v.updateHead(t, t.Last, v.isRegular)
	}
}

// windDown ends some streams ahead of the last call to maintain, which has to end all others in one step. It reports
// whether it has ended any. It spares the streams that were used after the monotonic time began, because a busy publisher
// could open them again forever.
func (b *Bus) windDown(began time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, _ := b.node.Now()
	all, n := &b.senders, 0
	for ; n < maxVisits && len(all.open) > maxVisits && !all.hasLeft; n++ {
		s := all.oldest(began)
		if s == nil {
			break
		}
		written, count := s.written, s.count
		all.end(s, now)
		s.written, s.count = written, count // another event must still not overwrite one within minLifetime
	}
	return n > 0
}
