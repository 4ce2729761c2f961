package tally

import (
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file keeps a deleted total from coming back.
//
// An entry holds a running total. If the last writer won, one addition by a node that had not heard of the deletion
// yet would bring the whole total back. Each write therefore gets a version just above that of the entry that it
// replaces, which loses against any deletion made since the entry was created, on nodes of every release. When the
// deletion reaches the writer, the writer looks up what it has added since, and publishes that as a new entry.

// plausibleSkew is the largest difference between the age and the timestamp of a tombstone that is attributed to the clocks, if the
// tombstone does not say that it has been republished. A larger one means that a node was suspended, or has not set the flag.
const plausibleSkew = time.Minute

// continueVersion turns c into a versioned write that is one nanosecond newer than the live record old.
func (w *Writer) continueVersion(c *core.Command, old *core.Record, now core.Now) {
	age := now.Wall + w.cfg.Correction.Load() - old.Stamp().Wall - 1
	if age <= 0 {
		return // the clock is not past the entry's timestamp, so an ordinary write gets a version that is as close
	}

	c.Stamp = wire.Stamp{Wall: old.Stamp().Wall + 1}
	c.Age = age
	if c.TTL != 0 { // the TTL of a versioned write counts from its version
		c.TTL = min(c.TTL+age, int64(w.cfg.MaxTTL))
	}
}

// NoteChange adds again what this run has added after the deletion rec, if rec is another node's deletion of one of this run's
// entries. The event loop must call it for every change, before it applies rec to [WriterConfig.Records].
func (w *Writer) NoteChange(rec *core.Record) {
	key := rec.Key()
	all := w.cfg.Shares.Load()
	if !all.owns(key) || rec.State == wire.Live {
		return
	}

	v, found := w.histories.LoadAndDelete(key)
	if !found || rec.State != wire.Tombstone || readindex.IsOwn(rec) || w.cfg.HasLeft.Load() {
		return
	}

	h := v.(*history)
	now := w.correctedNow()
	n := h.addedAfter(w.deletedAt(rec, now))
	if n == 0 || liveCount(w.cfg.Records.Get(key), now.Mono) != h.last().count {
		return
	}

	w.cfg.Records.Remove(key) // first, or a reader could count the additions twice
	all.addAgain(strings.Clone(key), n, h.ttl)
}

// correctedNow returns the current time, with the wall time on which the cluster has agreed (rule E4).
func (w *Writer) correctedNow() core.Now {
	now := w.cfg.Jobs.Now()
	now.Wall += w.cfg.Correction.Load()
	return now
}

// deletedAt returns the latest time at which the tombstone rec can have been made. An earlier time would bring deleted additions back.
//
// The age of rec gives such a time whatever the clocks show, but it is late by as long as rec has been in transit, or on the disk of a
// node that was down (rule G3). The timestamp does not depend on either, but is wrong by the difference between two clocks.
func (w *Writer) deletedAt(rec *core.Record, now core.Now) core.Now {
	age, stampAge := now.Mono-rec.Born, now.Wall-rec.EndedAt()
	switch {
	case rec.IsAdopted():
		age = max(age, stampAge-int64(w.maxSkew))
	case stampAge-age > int64(max(plausibleSkew, w.maxSkew)):
		age = stampAge - int64(w.maxSkew)
	}
	return core.Now{Mono: now.Mono - age, Wall: now.Wall - age}
}

// addAgain adds n under key, unless this node has queued a deletion of its own, which removes n too.
func (all *Shares) addAgain(key string, n uint64, ttl time.Duration) {
	s := all.openLocked(key)
	if s.deletion != 0 {
		s.mu.Unlock()
		return
	}
	wasActive := s.isActive
	if !wasActive {
		s.ttl = ttl
	}
	s.pending = addCounts(s.pending, n)
	s.isFresh = true
	s.isActive = true
	s.mu.Unlock()

	if !wasActive {
		all.schedule(s)
	}
}

// NoteQueuedDeletion discards the pending additions under the key that c deletes, because they were made before the deletion.
// Later additions are held back until [Shares.NoteAppliedDeletion]. It does nothing if the key is not one of this run's, or if
// isVersioned is set, because a deletion with a version of the application's may lose.
//
// The caller must hold the lock of the node's command queue, so that the calls have the order of the queue, and c.N must not be
// zero. The receiver may be nil.
func (all *Shares) NoteQueuedDeletion(c *core.Command, isVersioned bool) {
	if !all.owns(c.Key) || isVersioned {
		return
	}

	s := all.openLocked(c.Key)
	defer s.mu.Unlock()
	s.pending = 0
	s.deletion = c.N
}

// NoteAppliedDeletion lets the additions that followed the deletion c be written, unless another deletion of the key is queued.
// The event loop calls it when the core has accepted or refused c. The receiver may be nil.
func (all *Shares) NoteAppliedDeletion(c *core.Command) {
	if !all.owns(c.Key) {
		return
	}
	s := all.find(c.Key)
	if s == nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.deletion == c.N {
		s.deletion = 0
		all.retireIfIdle(s)
	}
}
