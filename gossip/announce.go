package gossip

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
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
	announcedTTL = time.Hour

	// announcedRefresh is the time between two writes of an announced entry.
	announcedRefresh = announcedTTL / 2

	// handoverTime is how long a withdrawn entry stays if another node may have an earlier announcement. That node may have
	// to wait for restoreInterval.
	handoverTime = 2 * restoreInterval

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
// An entry is refreshed only twice an hour, so a node can announce many thousands of keys.
//
// A key may have several announcements, on one node or on many. It has the value of the latest one, and exists until all
// have ended. A user who reconnects is therefore found at the new connection, whenever the old one is closed. To change
// the value, announce the key again, and then withdraw the earlier announcement. An announcement is not a lock.
//
// If a key has been announced on several nodes, it outlasts its last announcement by two seconds, so that it has no gap
// if another one remains. Until the nodes have agreed, it may have the value of any of them. It can still be absent for
// about a round trip when the node with the latest announcement stops or fails, and when a partition heals.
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
	a := &announcement{key: key, value: c.Value}
	c.announcement = a
	if syskeys.IsReserved(key) {
		err = fmt.Errorf("%w: it is reserved", ErrBadKey)
	} else {
		err = g.acknowledge(ctx, c, new(WriteOptions))
	}
	if err == nil {
		return func() {
			if c, err := g.enqueueWithdrawal(a); err == nil {
				g.awaitReply(context.Background(), c)
			}
		}, nil
	}
	if c.abandoned.Load() { // the write is still queued, or has just been accepted
		_, _ = g.enqueueWithdrawal(a)
	}
	return func() {}, fmt.Errorf("announce %s: %w", quoted(key), err)
}

// enqueueWithdrawal queues the command that ends a. It fails only if the node is stopping, which ends a too.
func (g *Gossip) enqueueWithdrawal(a *announcement) (*command, error) {
	c := &command{Command: core.Command{Op: core.OpSync, Key: a.key}, announcement: a, reply: make(chan response, 1)}
	return c, g.enqueue(c)
}

// An announcement is one call of Announce. Only the event loop may use the fields other than key and value.
type announcement struct {
	key, value string
	at         int64 // the hybrid logical time of the call, in Unix nanoseconds; 0 for a handover
	isShared   bool  // whether the call has replaced another node's announcement

	// An open announcement is in a list with this node's other open announcements of its key.
	owner          *announcedKey // nil unless the announcement has been accepted and not withdrawn
	earlier, later *announcement
}

// isHandover reports whether a only keeps a withdrawn entry in place. It is earlier than any real announcement, so that
// another node that has one replaces it.
func (a *announcement) isHandover() bool { return a.at == 0 }

// An announcedKey is a key that has open announcements on this node.
type announcedKey struct {
	latest    *announcement // nil once all announcements have ended
	element   *list.Element // in announcements.refreshes
	refreshAt int64         // monotonic time
	restoreAt int64         // monotonic time before which the entry is not restored again
	timer     clock.Timer   // for a restoration or a retry; nil until the first one
	isShared  bool          // another node has announced the key too, and may not have withdrawn it
	isLost    bool          // the next write is a restoration
	isRefused bool          // the last write was refused, and that has been logged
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
	apply   func(*command)

	byKey map[string]*announcedKey
	peak  shrink.Peak

	// All keys share one timer for their refreshes. With a timer each, the Go runtime would spend more time on an idle
	// node than the node itself does.
	refreshes list.List   // of *announcedKey, in the order of refreshAt
	timer     *jobs.Timer // nil unless a call of refresh is scheduled or running
}

// prepare gives the write c of a call of Announce its timestamp.
func (s *announcements) prepare(c *command) {
	rec := s.records.Get(c.Key)
	c.announcement.at, c.announcement.isShared = s.nextWall(c.Key, c.At), rec != nil && isAnnounced(rec) && !isOwn(rec)
	s.stamp(c, c.announcement)
}

// stamp makes c the write that publishes a.
func (s *announcements) stamp(c *command, a *announcement) {
	c.Stamp, c.Age = announcedStamp(s.nextWall(a.key, a.at), a.at), announcedAge
}

// nextWall returns the lowest wall time, from least on, with which a write replaces the record of key.
func (s *announcements) nextWall(key string, least int64) int64 {
	if rec := s.core.Record(key); rec != nil {
		wall := rec.Stamp().Wall
		return max(least, wall, wall+1) // the sum overflows for a record that nothing can replace
	}
	return least
}

// noteResult is called when the core has accepted or refused the write c of the application.
func (s *announcements) noteResult(c *command, err error) {
	switch {
	case err != nil || c.byUpkeep:
	case c.announcement != nil:
		s.open(c.announcement)
	case s.has(c.Key) && !s.isPublished(c.Key): // a versioned write may have had no effect
		s.forget(c.Key)
	}
}

// open adds a, which has just been published, as the latest announcement of its key.
func (s *announcements) open(a *announcement) {
	k := s.byKey[a.key]
	if k == nil {
		k = new(announcedKey)
		s.byKey[a.key], k.element = k, s.refreshes.PushBack(k)
	} else if k.latest.isHandover() {
		k.latest.owner, k.latest = nil, nil
	} else {
		k.latest.later = a
	}
	a.owner, a.earlier, k.latest, k.isShared = k, k.latest, a, k.isShared || a.isShared
	s.scheduleRefresh(k)
}

// scheduleRefresh makes the next refresh of k due after announcedRefresh.
func (s *announcements) scheduleRefresh(k *announcedKey) {
	k.refreshAt = s.now().Mono + int64(announcedRefresh)
	s.refreshes.MoveToBack(k.element)
	if s.timer == nil {
		s.timer = s.jobs.After(announcedRefresh, s.refresh)
	}
}

// refresh publishes the keys whose refresh is due, and sets the timer for the next one.
func (s *announcements) refresh() {
	for n := 0; s.refreshes.Len() > 0; n++ {
		k := s.refreshes.Front().Value.(*announcedKey)
		if wait := time.Duration(k.refreshAt - s.now().Mono); wait > 0 || n == refreshBatch {
			s.timer = s.jobs.After(max(wait, refreshPause), s.refresh)
			return
		}
		s.publish(k)
	}
	s.timer = nil
}

// publishAfter calls publish after the delay d, in place of an earlier such call.
func (s *announcements) publishAfter(k *announcedKey, d time.Duration) {
	if k.timer != nil {
		k.timer.Reset(d)
		return
	}
	// Do not use jobs.Runner.After, which takes time proportional to the number of timers.
	k.timer = s.cfg.Clock.AfterFunc(d, func() { s.inbox.call(func() { s.publish(k) }) })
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
	case k.isShared && !a.isHandover() && s.isPublished(a.key):
		// Deleting the entry would tell all watchers that a user with another open connection has gone offline.
		handover := &announcement{key: a.key, value: a.value, owner: k}
		k.latest = handover
		s.publish(k)
		s.cfg.Clock.AfterFunc(handoverTime, func() { s.inbox.call(func() { s.withdraw(handover) }) })
	default:
		s.end(a.key)
	}
}

// end ends all of this node's announcements of key. It deletes the entry, unless another node has replaced it. It must not
// be called during a step.
func (s *announcements) end(key string) {
	if !s.has(key) {
		return
	}
	if s.forget(key); s.isPublished(key) {
		stamp := wire.Stamp{Wall: s.nextWall(key, 0)}
		s.apply(&command{Command: core.Command{Op: core.OpDelete, Key: key, Stamp: stamp, Bounded: true}})
	}
}

// forget ends all of this node's announcements of key, which must have some, and leaves the entry alone.
func (s *announcements) forget(key string) {
	k := s.byKey[key]
	if k.timer != nil {
		k.timer.Stop()
	}
	k.latest = nil
	s.refreshes.Remove(k.element)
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
func outranks(rec *core.Record, a *announcement) bool {
	return rec != nil && rec.State == wire.Live && !isOwn(rec) && announcedAt(rec) >= a.at
}

// publish writes the latest announcement of k, unless another node has a later one. In that case, noteChange schedules
// another call when the other announcement ends.
func (s *announcements) publish(k *announcedKey) {
	a := k.latest
	if a == nil {
		return // the timer fired just before it was stopped
	}
	if s.scheduleRefresh(k); outranks(s.records.Get(a.key), a) {
		return
	}
	if k.isLost {
		k.isLost, k.restoreAt = false, s.now().Mono+int64(restoreInterval)
	}
	c := &command{Command: core.Command{Op: core.OpAdd, Key: a.key, Value: a.value, TTL: int64(announcedTTL)},
		writeArgs: writeArgs{isQuiet: k.isRefused}}
	s.stamp(c, a)
	s.apply(c)
	if k.isRefused = errors.Is(c.refusal, ErrLimit); k.isRefused {
		s.publishAfter(k, refreshRetryInterval)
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
	if k.isShared = k.isShared || isAnnounced(rec); outranks(rec, k.latest) {
		return
	}
	at := k.restoreAt
	if rec.State == wire.Expired && !isOwn(rec) && rec.Taken >= s.clock.LastStep() {
		// When a partition heals, an entry can arrive before the news that its writer is alive, and is hidden meanwhile.
		// Replacing it immediately would send the whole cluster to a connection that the user has left.
		at = max(at, rec.Taken+core.RefutePings*int64(s.cfg.Timers.Ping))
	}
	k.isLost = true
	s.publishAfter(k, time.Duration(max(0, at-s.now().Mono)))
}
