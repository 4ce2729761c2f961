package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	// announcedTTL is the TTL of an announced entry. Readers do not wait for it, so it only bounds how long the entries of a
	// failed node and the tombstones of withdrawn entries take up memory.
	announcedTTL time.Duration = core.AnnouncedTTL

	// announcedRefresh is the time between two writes of an announced entry.
	announcedRefresh = announcedTTL / 2

	// After refreshBatch refreshes, the loop turns to other work for refreshPause.
	refreshBatch, refreshPause = 256, time.Millisecond
)

// Announce sets key to a copy of val for as long as something is present on this node, such as a user's connection. The
// announcement lasts until the caller calls withdraw, or the node stops:
//
//	withdraw, err := node.Announce(ctx, "online:"+user, []byte(status))
//	if err != nil {
//		return err
//	}
//	defer withdraw()
//
// Read and watch the key like any other. A node hides the entry while this node has failed, as after a crash or on the
// other side of a partition, and shows it again if this node returns. Watches report that as [Expired] and [Added].
// An entry is refreshed only twice an hour, so a node can announce many thousands of keys. [Info.Announced] marks it. It
// does not outlive its node through a Store or a backup.
//
// A key may have several announcements, on one node or on many. It has the value of the latest one, and exists until all
// have ended. A user who reconnects is therefore found at the new connection, whenever the old one is closed. To change
// the value, announce the key again, and then withdraw the earlier announcement. An announcement is not a lock.
//
// If a key has been announced on several nodes, it outlasts its last announcement by two seconds, so that it has no gap
// if another one remains. Until the nodes have agreed, it may have the value of any of them. It can still be absent for
// about a round trip when the node with the latest announcement has just joined, stops or fails, and when a partition heals.
// To report joins and leaves, use package presence, which announces one key for each user and node.
//
// A node that was cut off for longer than [Status.WithdrawalRetention] may show withdrawn entries for up to an hour, and
// logs a warning.
//
// Calling Put, Delete or [Gossip.Release] for the key on this node withdraws all of this node's announcements of it. If another node
// deletes the key, this node restores it. If another node puts the key, that value stays until it is deleted or expires.
//
// Announce waits as [Gossip.Put] does with nil options, and returns the same errors, or one that wraps [ErrBadKey] if key
// is reserved. After an error there is no announcement, and withdraw does nothing. The context does not limit how long the
// announcement lasts. The function withdraw returns once this node has processed the withdrawal, and never waits for
// the network. It may be called more than once, from any goroutine, and after the node has stopped.
func (g *Gossip) Announce(ctx context.Context, key string, val []byte) (withdraw func(), err error) {
	c := newWrite(key, val, announcedTTL)
	a := new(announcement)
	c.announcement = a
	if !g.owned.hasAnnounced.Load() {
		g.owned.hasAnnounced.Store(true)
	}
	if syskeys.IsReserved(key) {
		err = fmt.Errorf("%w: it is reserved", ErrBadKey)
	} else {
		err = g.acknowledge(ctx, c, new(WriteOptions))
	}
	if err == nil {
		return func() {
			if c, err := g.enqueueWithdrawal(a, a.key()); err == nil {
				g.awaitReply(context.Background(), c)
			}
		}, nil
	}
	if c.abandoned.Load() { // the write is still queued, or has just been accepted
		_, _ = g.enqueueWithdrawal(a, key)
	}
	return func() {}, fmt.Errorf("announce %s: %w", quoted(key), err)
}

// enqueueWithdrawal queues the command that ends a. It fails only if the node is stopping, which ends a too.
func (g *Gossip) enqueueWithdrawal(a *announcement, key string) (*command, error) {
	c := &command{Command: core.Command{Op: core.OpSync, Key: key}, announcement: a, reply: make(chan response, 1)}
	return c, g.enqueue(c)
}

// An announcement is one call of Announce. Only the event loop may use the fields other than text.
type announcement struct {
	// text is a record with the key and the value, or nil until the announcement has been accepted. It is usually the
	// record in the store, so that neither is held twice.
	text atomic.Pointer[core.Record]
	at   int64 // the hybrid logical time of the call, in Unix nanoseconds; 0 for a handover

	// An open announcement is in a list with this node's other open announcements of its key.
	owner          *announcedKey // nil unless the announcement has been accepted and not withdrawn
	earlier, later *announcement

	hasReplaced bool // whether the call has replaced another node's announcement
}

func (a *announcement) key() string { return a.text.Load().Key() }

// An announcedKey is a key that has open announcements on this node.
type announcedKey struct {
	latest     *announcement // nil once all announcements have ended
	prev, next *announcedKey // neighbors in announcements.refreshes
	refreshAt  int64         // monotonic time
	contest    *contest      // nil until another writer or a limit has interfered

	// These fields tell whether another node may have an announcement too; see announcements.isShared.
	foreignWrites uint32 // the result of core.Core.ForeignWrites after this node's first announcement
	hasReplaced   bool   // whether one of this node's announcements has replaced another node's
}

// A contest holds the state that an announcedKey needs only once it has had to compete for its entry.
type contest struct {
	seen        int64       // the highest wall time of another writer's record, which this node may not hold
	restoreAt   int64       // monotonic time before which the entry is not restored again
	timer       clock.Timer // for a restoration or a retry; nil until the first one
	droppedFrom NodeID      // the node under which doubts.dropped lists the key, or 0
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
	if q.remove(k); q.last == nil {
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

// announcements keeps this node's announcements published (rules J1 to J3 in DESIGN.md). Only the event loop may
// use it.
//
// All announcements of a key share one entry. A node writes the entry whenever readers do not see an announcement that is
// at least as late as its own. Every write gets the lowest timestamp that replaces the current record, so that a refresh or
// a withdrawal loses against a later announcement that has not arrived yet.
type announcements struct {
	loopEnv
	core    *coreRef
	records *readindex.Index
	hidden  *hiddenEntries
	apply   func(*command)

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

// prepare gives the write c of a call of Announce its timestamp.
func (s *announcements) prepare(c *command) {
	a, rec := c.announcement, cmp.Or(s.records.Get(c.Key), s.hidden.find(c.Key))
	a.at, a.hasReplaced = s.nextWall(c.Key, c.At), rec != nil && isAnnounced(rec) && NodeID(rec.Node) != s.self()
	s.stamp(c, a)
}

// stamp makes c the write that publishes a.
func (s *announcements) stamp(c *command, a *announcement) {
	c.Stamp, c.Age = announcedStamp(s.nextWall(c.Key, max(a.at, s.leastWall)), a.at), announcedAge
}

// nextWall returns the lowest wall time, from least on, with which a write replaces every record of key that this node has seen.
func (s *announcements) nextWall(key string, least int64) int64 {
	if rec := s.core.Record(key); rec != nil {
		least = max(least, wallAfter(rec.Stamp().Wall))
	}
	if k := s.byKey[key]; k != nil && k.contest != nil {
		least = max(least, wallAfter(k.contest.seen))
	}
	return least
}

// noteResult is called when the core has accepted or refused the write c of the application.
func (s *announcements) noteResult(c *command, err error) {
	switch {
	case err != nil || c.byUpkeep:
	case c.announcement != nil:
		rec := s.stored(c)
		if rec == nil {
			rec = core.NewRecord(wire.Body{}.With(c.Key, c.Value))
		}
		c.announcement.text.Store(rec)
		s.open(c.announcement)
	case s.has(c.Key) && !s.isPublished(c.Key): // a versioned write may have had no effect
		s.forget(c.Key)
	}
}

// stored returns the record of c.Key if it has the value of the write c, and otherwise nil.
func (s *announcements) stored(c *command) *core.Record {
	if rec := s.core.Record(c.Key); rec != nil && rec.State == wire.Live && rec.Value() == c.Value {
		return rec
	}
	return nil
}

// open adds a, which has just been published, as the latest announcement of its key.
func (s *announcements) open(a *announcement) {
	k := s.byKey[a.key()]
	if k == nil {
		k = &announcedKey{foreignWrites: s.core.ForeignWrites(a.key())}
	} else if k.latest.isHandover() {
		k.latest.owner, k.latest = nil, nil
		s.noteHandedOver()
	} else {
		k.latest.later = a
	}
	s.byKey[a.key()] = k
	a.owner, a.earlier, k.latest, k.hasReplaced = k, k.latest, a, k.hasReplaced || a.hasReplaced
	s.scheduleRefresh(k)
}

// scheduleRefresh makes the next refresh of k due after announcedRefresh.
func (s *announcements) scheduleRefresh(k *announcedKey) {
	k.refreshAt = s.now().Mono + int64(announcedRefresh)
	s.refreshes.moveToBack(k)
	if s.timer == nil {
		s.timer = s.jobs.After(announcedRefresh, s.refresh)
	}
}

// refresh publishes the keys whose refresh is due, and sets the timer for the next one.
func (s *announcements) refresh() {
	for n := 0; s.refreshes.first != nil; n++ {
		k := s.refreshes.first
		if wait := time.Duration(k.refreshAt - s.now().Mono); wait > 0 || n == refreshBatch {
			s.timer = s.jobs.After(max(wait, refreshPause), s.refresh)
			return
		}
		s.publish(k)
	}
	s.timer = nil
}

// refreshAll makes every refresh due, because other nodes may no longer have this node's entries.
func (s *announcements) refreshAll() {
	for k := range s.refreshes.all {
		k.refreshAt = 0
	}
	if s.timer.Stop() {
		s.timer = s.jobs.After(0, s.refresh)
	}
}

// publishAfter calls publish after the delay d, in place of an earlier such call.
func (s *announcements) publishAfter(k *announcedKey, d time.Duration) {
	if t := k.contested().timer; t != nil {
		t.Reset(d)
		return
	}
	// A jobs.Timer cannot be reset.
	k.contest.timer = s.cfg.Clock.AfterFunc(d, func() { s.inbox.call(func() { s.publish(k) }) })
}

// withdraw ends a, unless it has already ended. It must not be called during a step.
func (s *announcements) withdraw(a *announcement) {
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

// end ends all of this node's announcements of key. It deletes the entry, unless another node has replaced it. It must not
// be called during a step.
func (s *announcements) end(key string) {
	if !s.has(key) {
		return
	}
	if s.forget(key); s.isPublished(key) {
		s.apply(newWithdrawal(s.records.Get(key)))
	}
}

// forget ends all of this node's announcements of key, which must have some, and leaves the entry alone.
func (s *announcements) forget(key string) {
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

// finish ends all announcements when the node leaves or stops.
func (s *announcements) finish() {
	for _, key := range slices.Sorted(maps.Keys(s.byKey)) {
		s.end(key)
	}
}

func (s *announcements) has(key string) bool { return s.byKey[key] != nil }

// isPublished reports whether the entry under key is an announcement of this node.
func (s *announcements) isPublished(key string) bool {
	rec := s.records.Get(key)
	return rec != nil && isOwn(rec) && isAnnounced(rec)
}

// outranks reports whether rec, the record that readers see or nil, is another node's entry that a must not replace.
func (s *announcements) outranks(rec *core.Record, a *announcement) bool {
	return rec != nil && rec.State == wire.Live && !isOwn(rec) && announcedAt(rec) >= a.at && !s.mayHaveEnded(rec)
}

// publish writes the latest announcement of k, unless another node has a later one. In that case, noteChange schedules
// another call when the other announcement ends.
func (s *announcements) publish(k *announcedKey) {
	a := k.latest
	if a == nil {
		return // the timer fired just before it was stopped
	}
	if s.scheduleRefresh(k); s.outranks(s.records.Get(a.key()), a) {
		return
	}
	c := &command{Command: core.Command{Op: core.OpAdd, Key: a.key(), Value: a.text.Load().Value(), TTL: int64(announcedTTL)}}
	if x := k.contest; x != nil {
		if x.isLost {
			x.isLost, x.restoreAt = false, s.now().Mono+int64(restoreInterval)
		}
		c.isQuiet, x.isRefused = x.isRefused, false
	}
	s.stamp(c, a)
	s.apply(c)
	if errors.Is(c.refusal, ErrLimit) {
		k.contested().isRefused = true
		s.publishAfter(k, refreshRetryInterval)
	} else if rec := s.stored(c); rec != nil && k.latest == a {
		a.text.Store(rec)
		s.byKey[rec.Key()] = k // replaces the map's key, which is part of the previous record
	}
}

// noteChange schedules a restoration if rec, which readers now see, removes an announced key of this node or gives it an
// earlier announcement.
func (s *announcements) noteChange(rec *core.Record) {
	k := s.byKey[rec.Key()]
	if k == nil || rec.State == wire.Live && isOwn(rec) {
		return
	}
	if k.latest.isHandover() {
		s.forget(rec.Key())
		return
	}
	x := k.contested()
	if x.seen = max(x.seen, rec.Stamp().Wall); s.outranks(rec, k.latest) {
		return
	}
	at := x.restoreAt
	if isAnnounced(rec) && announcedAt(rec) < k.latest.at {
		// Of concurrent restorations, the earliest announcement wins, so a pause would cost a second for each node. The two
		// nodes cannot take turns, because the other yields to a later announcement.
		at = 0
	}
	if held := s.core.Record(rec.Key()); rec.State == wire.Expired && held != nil && held.State == wire.Live &&
		!isOwn(rec) && rec.Taken >= s.clock.LastStep() {
		// When a partition heals, an entry can arrive before the news that its writer is alive, and is hidden meanwhile.
		// Replacing it immediately would send the whole cluster to a connection that the user has left.
		at = max(at, rec.Taken+core.RefutePings*int64(s.cfg.Timers.Ping))
	}
	x.isLost = true
	s.publishAfter(k, time.Duration(max(0, at-s.now().Mono)))
}
