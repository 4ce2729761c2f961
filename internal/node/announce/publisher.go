package announce

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	// TTL is the TTL of an announced entry. Readers do not wait for it, so it only bounds how long the entries of a
	// failed node and the tombstones of withdrawn entries take up memory.
	TTL time.Duration = core.AnnouncedTTL

	// announcedRefresh is the time between two writes of an announced entry.
	announcedRefresh = TTL / 2

	// After refreshBatch refreshes, the loop turns to other work for refreshPause.
	refreshBatch, refreshPause = 256, time.Millisecond

	// restoreInterval is the minimum time between two restorations of an entry. Without it, a node that deletes the entry
	// whenever it appears would race with the owner as fast as the network allows.
	restoreInterval = time.Second

	// refreshRetryInterval is the wait before a refused write is tried again.
	refreshRetryInterval = 500 * time.Millisecond
)

// An Announcement is one call of Announce. Only the event loop may use the fields other than text.
type Announcement struct {
	// text is a record with the key and the value, or nil until the announcement has been accepted. It is usually the
	// record in the store, so that neither is held twice.
	text atomic.Pointer[core.Record]
	at   int64 // the hybrid logical time of the call, in Unix nanoseconds; 0 for a handover

	// An open announcement is in a list with this node's other open announcements of its key.
	owner          *announcedKey // nil unless the announcement has been accepted and not withdrawn
	earlier, later *Announcement

	hasReplaced bool // whether the call has replaced another node's announcement
}

// Key returns the key of an announcement that has been accepted. It is safe for concurrent use.
func (a *Announcement) Key() string { return a.text.Load().Key() }

// An announcedKey is a key that has open announcements on this node.
type announcedKey struct {
	latest     *Announcement // nil once all announcements have ended
	prev, next *announcedKey // neighbors in Publisher.refreshes
	refreshAt  int64         // monotonic time
	contest    *contest      // nil until another writer or a limit has interfered

	// These fields tell whether another node may have an announcement too; see Publisher.isShared.
	foreignWrites uint32 // the result of core.Core.ForeignWrites after this node's first announcement
	hasReplaced   bool   // whether one of this node's announcements has replaced another node's
}

// A contest holds the state that an announcedKey needs only once it has had to compete for its entry.
type contest struct {
	seen        int64       // the highest wall time of another writer's record, which this node may not hold
	restoreAt   int64       // monotonic time before which the entry is not restored again
	timer       clock.Timer // for a restoration or a retry; nil until the first one
	droppedFrom uint64      // the node under which doubts.dropped lists the key, or 0
	isLost      bool        // the next write is a restoration
	isRefused   bool        // the last write was refused, and that has been logged
}

// contested returns k.contest, which it allocates if necessary.
func (k *announcedKey) contested() *contest {
	if k.contest == nil {
		k.contest = new(contest)
	}
	return k.contest
}

// A keyQueue is a doubly linked list of keys. Unlike container/list, it needs no allocation for each key.
type keyQueue struct{ first, last *announcedKey }

// remove removes k, if it is in q.
func (q *keyQueue) remove(k *announcedKey) {
	if k.prev != nil {
		k.prev.next = k.next
	} else if q.first == k {
		q.first = k.next
	}
	if k.next != nil {
		k.next.prev = k.prev
	} else if q.last == k {
		q.last = k.prev
	}
	k.prev, k.next = nil, nil
}

// moveToBack makes k the last key of q, whether or not it is in q.
func (q *keyQueue) moveToBack(k *announcedKey) {
	q.remove(k)
	if q.last == nil {
		q.first = k
	} else {
		q.last.next = k
	}
	k.prev, q.last = q.last, k
}

// all iterates over the keys in order. The caller must not modify q meanwhile.
func (q *keyQueue) all(yield func(*announcedKey) bool) {
	for k := q.first; k != nil && yield(k); k = k.next {
	}
}

// A Publisher keeps this node's announcements published (rules J1 to J3 in gossip/DESIGN.md). Only the event loop may
// use it.
//
// All announcements of a key share one entry. A node writes the entry whenever readers do not see an announcement that is
// at least as late as its own. Every write gets the lowest timestamp that replaces the current record, so that a refresh or
// a withdrawal loses against a later announcement that has not arrived yet.
type Publisher struct {
	cfg Config

	byKey map[string]*announcedKey
	peak  shrink.Peak

	// All keys share one timer for their refreshes. With a timer each, the Go runtime would spend more time on an idle
	// node than the node itself does.
	refreshes keyQueue    // in the order of refreshAt
	timer     *jobs.Timer // nil unless a call of refresh is scheduled or running

	doubts

	handovers int             // number of handovers in progress
	leaving   []chan struct{} // closed when that number falls to 0
}

// NewPublisher returns a Publisher without announcements.
func NewPublisher(cfg Config) *Publisher {
	return &Publisher{cfg: cfg, byKey: make(map[string]*announcedKey)}
}

// Prepare gives c, the first write of a, its timestamp.
func (s *Publisher) Prepare(c *core.Command, a *Announcement) {
	rec := cmp.Or(s.cfg.Records.Get(c.Key), s.cfg.Hidden.Find(c.Key))
	a.at, a.hasReplaced = s.nextWall(c.Key, c.At), rec != nil && IsAnnounced(rec) && rec.Node != s.cfg.Self()
	s.stamp(c, a)
}

// stamp makes c the write that publishes a.
func (s *Publisher) stamp(c *core.Command, a *Announcement) {
	c.Stamp, c.Age = announcedStamp(s.nextWall(c.Key, max(a.at, s.leastWall)), a.at), announcedAge
}

// nextWall returns the lowest wall time, from least on, with which a write replaces every record of key that this node has seen.
func (s *Publisher) nextWall(key string, least int64) int64 {
	if rec := s.cfg.Core().Record(key); rec != nil {
		least = max(least, wallAfter(rec.Stamp().Wall))
	}
	if k := s.byKey[key]; k != nil && k.contest != nil {
		least = max(least, wallAfter(k.contest.seen))
	}
	return least
}

// NoteWrite is called when the core has accepted the write c of the application. a is what c announces, or nil.
func (s *Publisher) NoteWrite(c *core.Command, a *Announcement) {
	switch {
	case a != nil:
		rec := s.stored(c)
		if rec == nil {
			rec = core.NewRecord(wire.Body{}.With(c.Key, c.Value))
		}
		a.text.Store(rec)
		s.open(a)
	case s.Has(c.Key) && !s.isPublished(c.Key): // a versioned write may have had no effect
		s.forget(c.Key)
	}
}

// stored returns the record of c.Key if it has the value of the write c, and otherwise nil.
func (s *Publisher) stored(c *core.Command) *core.Record {
	if rec := s.cfg.Core().Record(c.Key); rec != nil && rec.State == wire.Live && rec.Value() == c.Value {
		return rec
	}
	return nil
}

// open adds a, which has just been published, as the latest announcement of its key.
func (s *Publisher) open(a *Announcement) {
	k := s.byKey[a.Key()]
	if k == nil {
		k = &announcedKey{foreignWrites: s.cfg.Core().ForeignWrites(a.Key())}
	} else if k.latest.isHandover() {
		k.latest.owner, k.latest = nil, nil
		s.noteHandedOver()
	} else {
		k.latest.later = a
	}
	s.byKey[a.Key()] = k
	a.owner, a.earlier, k.latest, k.hasReplaced = k, k.latest, a, k.hasReplaced || a.hasReplaced
	s.scheduleRefresh(k)
}

// scheduleRefresh makes the next refresh of k due after announcedRefresh.
func (s *Publisher) scheduleRefresh(k *announcedKey) {
	k.refreshAt = s.cfg.Jobs.Now().Mono + int64(announcedRefresh)
	s.refreshes.moveToBack(k)
	if s.timer == nil {
		s.timer = s.cfg.Jobs.After(announcedRefresh, s.refresh)
	}
}

// refresh publishes the keys whose refresh is due, and sets the timer for the next one.
func (s *Publisher) refresh() {
	for n := 0; s.refreshes.first != nil; n++ {
		k := s.refreshes.first
		if wait := time.Duration(k.refreshAt - s.cfg.Jobs.Now().Mono); wait > 0 || n == refreshBatch {
			s.timer = s.cfg.Jobs.After(max(wait, refreshPause), s.refresh)
			return
		}
		s.publish(k)
	}
	s.timer = nil
}

// RefreshAll makes every refresh due, because other nodes may no longer have this node's entries.
func (s *Publisher) RefreshAll() {
	for k := range s.refreshes.all {
		k.refreshAt = 0
	}
	if s.timer.Stop() {
		s.timer = s.cfg.Jobs.After(0, s.refresh)
	}
}

// publishAfter calls publish after the delay d, in place of an earlier such call.
func (s *Publisher) publishAfter(k *announcedKey, d time.Duration) {
	if t := k.contested().timer; t != nil {
		t.Reset(d)
		return
	}
	// A jobs.Timer cannot be reset.
	k.contest.timer = s.cfg.Jobs.Source.AfterFunc(d, func() { s.cfg.Jobs.Post(func() { s.publish(k) }) })
}

// Withdraw ends a, unless it has already ended. It must not be called during a step.
func (s *Publisher) Withdraw(a *Announcement) {
	k, earlier, later := a.owner, a.earlier, a.later
	a.owner, a.earlier, a.later = nil, nil, nil
	if k == nil || k.latest == nil {
		return
	}
	if earlier != nil {
		earlier.later = later
	}
	switch {
	case later != nil:
		later.earlier = earlier
	case earlier != nil:
		k.latest = earlier
		s.publish(k)
	default:
		s.release(k)
	}
}

// End ends all of this node's announcements of key. It deletes the entry, unless another node has replaced it. It must not
// be called during a step.
func (s *Publisher) End(key string) {
	if !s.Has(key) {
		return
	}
	s.forget(key)
	if s.isPublished(key) {
		s.cfg.Write(newWithdrawal(s.cfg.Records.Get(key)), false)
	}
}

// forget ends all of this node's announcements of key, which must have some, and leaves the entry alone.
func (s *Publisher) forget(key string) {
	k := s.byKey[key]
	if k.contest != nil && k.contest.timer != nil {
		k.contest.timer.Stop()
	}
	if k.latest.isHandover() {
		s.noteHandedOver()
	}
	k.latest = nil
	s.refreshes.remove(k)
	shrink.Delete(&s.byKey, &s.peak, key)
}

// Finish ends all announcements when the node leaves or stops.
func (s *Publisher) Finish() {
	for _, key := range slices.Sorted(maps.Keys(s.byKey)) {
		s.End(key)
	}
}

// Has reports whether this node has announcements of key.
func (s *Publisher) Has(key string) bool { return s.byKey[key] != nil }

// isPublished reports whether the entry under key is an announcement of this node.
func (s *Publisher) isPublished(key string) bool {
	rec := s.cfg.Records.Get(key)
	return rec != nil && readindex.IsOwn(rec) && IsAnnounced(rec)
}

// outranks reports whether rec, the record that readers see or nil, is another node's entry that a must not replace.
func (s *Publisher) outranks(rec *core.Record, a *Announcement) bool {
	return rec != nil && rec.State == wire.Live && !readindex.IsOwn(rec) && At(rec) >= a.at && !s.mayHaveEnded(rec)
}

// publish writes the latest announcement of k, unless another node has a later one. In that case, noteChange schedules
// another call when the other announcement ends.
func (s *Publisher) publish(k *announcedKey) {
	a := k.latest
	if a == nil {
		return // the timer fired just before it was stopped
	}
	s.scheduleRefresh(k)
	if s.outranks(s.cfg.Records.Get(a.Key()), a) {
		return
	}
	c, isQuiet := &core.Command{Op: core.OpAdd, Key: a.Key(), Value: a.text.Load().Value(), TTL: int64(TTL)}, false
	if x := k.contest; x != nil {
		if x.isLost {
			x.isLost, x.restoreAt = false, s.cfg.Jobs.Now().Mono+int64(restoreInterval)
		}
		isQuiet, x.isRefused = x.isRefused, false
	}
	s.stamp(c, a)
	if isLimited := s.cfg.Write(*c, isQuiet); isLimited {
		k.contested().isRefused = true
		s.publishAfter(k, refreshRetryInterval)
	} else if rec := s.stored(c); rec != nil && k.latest == a {
		a.text.Store(rec)
		s.byKey[rec.Key()] = k // replaces the map's key, which is part of the previous record
	}
}

// NoteChange schedules a restoration if rec, which readers now see, removes an announced key of this node or gives it an
// earlier announcement.
func (s *Publisher) NoteChange(rec *core.Record) {
	k := s.byKey[rec.Key()]
	if k == nil || rec.State == wire.Live && readindex.IsOwn(rec) {
		return
	}
	if k.latest.isHandover() {
		s.forget(rec.Key())
		return
	}
	x := k.contested()
	x.seen = max(x.seen, rec.Stamp().Wall)
	if s.outranks(rec, k.latest) {
		return
	}
	at := x.restoreAt
	if IsAnnounced(rec) && At(rec) < k.latest.at {
		// Of concurrent restorations, the earliest announcement wins, so a pause would cost a second for each node. The two
		// nodes cannot take turns, because the other yields to a later announcement.
		at = 0
	}
	if held := s.cfg.Core().Record(rec.Key()); rec.State == wire.Expired && held != nil && held.State == wire.Live &&
		!readindex.IsOwn(rec) && rec.Taken >= s.cfg.Jobs.LastStep() {
		// When a partition heals, an entry can arrive before the news that its writer is alive, and is hidden meanwhile.
		// Replacing it immediately would send the whole cluster to a connection that the user has left.
		at = max(at, rec.Taken+core.RefutePings*int64(s.cfg.Ping))
	}
	x.isLost = true
	s.publishAfter(k, time.Duration(max(0, at-s.cfg.Jobs.Now().Mono)))
}
