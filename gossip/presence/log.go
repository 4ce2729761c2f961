package presence

import (
	"cmp"
	"container/list"
	"slices"
	"strings"
	"sync"

	"github.com/grapevine-go/grapevine/internal/shrink"
)

// logSlack is the number of changes by which a log may exceed twice its compacted length.
const logSlack = 64

// logs holds the changes that followers have not taken yet.
type logs struct {
	seq        uint64                // the number of the latest change
	all        changeLog             // for the callers of FollowAll
	byRoom     map[string]*changeLog // each has a follower
	byRoomPeak shrink.Peak
	crowded    []*changeLog // the logs that the next tick compacts
}

// A change leads from one state of a user to a different one. It is immutable.
type change struct {
	seq uint64
	seat
	before, after state
}

// A changeLog is shared by the followers of a room, so the cost of a change does not depend on their number.
//
// A slow follower keeps changes in the log. Compaction merges the changes of a user that no follower's position separates,
// so such a follower holds at most one change for each user who is in the room, or who it believes to be.
type changeLog struct {
	followers map[*follower]struct{}
	changes   []*change // in the order of seq; followers read it without the lock, so it is only appended to or replaced
	last      uint64    // the number of the latest change that was appended
	behind    int       // the number of followers whose position is before last
	compacted int       // the length of changes after the last compaction
	isCrowded bool      // the log is in logs.crowded, or is being compacted
	batch     *batch    // the latest result of take, or nil

	// The followers that wait are woken one at a time, each by the previous one before it handles its changes. If thousands were
	// woken together, every other caller would queue behind them, both for the lock and for a processor.
	waiting list.List // of *follower, in the order of their positions
	woken   *follower // the follower that has to wake the next one, or nil
}

// A follower is one call of Follow or FollowAll.
type follower struct {
	log      *changeLog
	position uint64        // the follower has taken all changes up to this number
	wake     chan struct{} // has room for one signal
	waiting  *list.Element // the follower's element of log.waiting, or nil
}

// A batch holds the changes between two positions. The first follower that needs them merges them, without the lock.
type batch struct {
	from, to uint64
	changes  func() []*change
}

// record tells the followers about the new state of a user, if it differs from the previous one.
func (ls *logs) record(s seat, before, after state) {
	roomLog := ls.byRoom[s.room]
	if before == after || roomLog == nil && len(ls.all.followers) == 0 {
		return
	}
	ls.seq++
	c := &change{ls.seq, s, before, after}
	for _, l := range [...]*changeLog{roomLog, &ls.all} {
		if l == nil || len(l.followers) == 0 {
			continue
		}
		l.changes = append(l.changes, c)
		l.last = c.seq
		l.behind = len(l.followers)
		l.wakeNext()
		if !l.isCrowded && len(l.changes) > 2*l.compacted+logSlack {
			l.isCrowded = true
			ls.crowded = append(ls.crowded, l)
		}
	}
}

// openLog returns the log of a room, to which the caller must add a follower.
func (ls *logs) openLog(room string) *changeLog {
	if ls.byRoom == nil {
		ls.byRoom = make(map[string]*changeLog)
	}
	if ls.byRoom[room] == nil {
		ls.byRoom[strings.Clone(room)] = new(changeLog)
	}
	return ls.byRoom[room]
}

// releaseLog forgets the log of a room if it has no followers.
func (ls *logs) releaseLog(room string) {
	if l := ls.byRoom[room]; l != nil && len(l.followers) == 0 {
		shrink.Delete(&ls.byRoom, &ls.byRoomPeak, room)
	}
}

// add returns a new follower, which gets all later changes.
func (l *changeLog) add() *follower {
	if l.followers == nil {
		l.followers = make(map[*follower]struct{})
	}
	f := &follower{log: l, position: l.last, wake: make(chan struct{}, 1)}
	l.followers[f] = struct{}{}
	return f
}

// remove ends a follower.
func (l *changeLog) remove(f *follower) {
	delete(l.followers, f)
	l.advance(f)
}

// take returns the changes that f has not taken yet. If there are none, it returns nil, and f.wake is signaled once there are.
func (l *changeLog) take(f *follower) *batch {
	if _, ok := l.followers[f]; !ok {
		return nil // Its context is done.
	}
	if f.position == l.last {
		f.waiting = l.waiting.PushBack(f)
		return nil
	}

	if l.batch == nil || l.batch.from != f.position || l.batch.to != l.last {
		changes := l.changes[countUpTo(l.changes, f.position):]
		l.batch = &batch{f.position, l.last, sync.OnceValue(func() []*change { return merge(changes) })}
	}
	b := l.batch
	l.advance(f)
	return b
}

// advance moves f to the end of the log.
func (l *changeLog) advance(f *follower) {
	if f.position < l.last {
		f.position = l.last
		l.behind--
	}
	if l.behind == 0 {
		l.changes = nil
		l.compacted = 0
		l.batch = nil
	}

	l.stopWaiting(f)
	if l.woken == f {
		l.woken = nil
		l.wakeNext()
	}
}

func (l *changeLog) stopWaiting(f *follower) {
	if f.waiting != nil {
		l.waiting.Remove(f.waiting)
		f.waiting = nil
	}
}

// wakeNext wakes the follower that has waited longest if there are changes for it, unless another one is about to take its own.
func (l *changeLog) wakeNext() {
	if l.woken != nil || l.waiting.Len() == 0 {
		return
	}
	if f := l.waiting.Front().Value.(*follower); f.position < l.last {
		l.stopWaiting(f)
		l.woken = f
		f.wake <- struct{}{} // never blocks, because a follower receives the signal before it waits again
	}
}

// compactLogs compacts the logs that have doubled in length.
func (x *index) compactLogs() {
	x.mu.Lock()
	crowded := x.crowded
	x.crowded = nil
	x.mu.Unlock()
	for _, l := range crowded {
		x.compactLog(l)
	}
}

// compactLog merges without the lock. That is safe because a follower only ever moves to the end of the log, so no new position
// can fall between the changes that are being merged.
func (x *index) compactLog(l *changeLog) {
	x.mu.Lock()
	old, last := l.changes, l.last
	positions := make([]uint64, 0, len(l.followers)+1)
	for f := range l.followers {
		positions = append(positions, f.position)
	}
	x.mu.Unlock()

	positions = append(positions, last)
	slices.Sort(positions)
	var kept []*change
	for i := 1; i < len(positions); i++ {
		kept = append(kept, merge(old[countUpTo(old, positions[i-1]):countUpTo(old, positions[i])])...)
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	l.isCrowded = false
	if len(old) > 0 && len(l.changes) > 0 && l.changes[0] == old[0] { // Otherwise all followers have caught up meanwhile.
		l.changes = append(kept, l.changes[len(old):]...)
		l.compacted = len(kept)
		l.batch = nil
	}
}

// countUpTo returns the number of changes whose numbers are at most seq.
func countUpTo(changes []*change, seq uint64) int {
	n, _ := slices.BinarySearchFunc(changes, seq+1, func(c *change, seq uint64) int { return cmp.Compare(c.seq, seq) })
	return n
}

// merge replaces the changes of each user with one, in the place of the first, or with none if they cancel out. It does not
// modify its argument, but may return it.
func merge(changes []*change) []*change {
	if len(changes) < 2 {
		return changes
	}
	var merged []*change
	places := make(map[seat]int)
	for _, c := range changes {
		if i, ok := places[c.seat]; ok {
			merged[i] = &change{merged[i].seq, c.seat, merged[i].before, c.after}
		} else {
			places[c.seat] = len(merged)
			merged = append(merged, c)
		}
	}
	if len(merged) == len(changes) {
		return changes
	}
	return slices.DeleteFunc(merged, func(c *change) bool { return c.before == c.after })
}
