package announce

import (
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/shrink"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TTL is the TTL of an announced entry. Readers do not wait for it, so it only bounds how long the entries of a failed node
// and the tombstones of withdrawn entries take up memory. It is part of the protocol and must not change, because nodes
// recognize a withdrawal by this retention time.
const TTL time.Duration = core.AnnouncedTTL

// retryInterval is the wait before a write that a limit has refused is tried again.
const retryInterval = 500 * time.Millisecond

// An Announcement stands for one call of gossip.Gossip.Announce. The caller allocates a zero Announcement, and passes it to
// [Publisher.Prepare], [Publisher.NoteWrite] and [Publisher.Withdraw], in that order. The announcement is open from NoteWrite
// until it ends. Any goroutine may call Key, and only the event loop may use the fields other than text.
type Announcement struct {
	// text is a record with the key and the value, or nil until the announcement has been accepted. It is usually the
	// record in the store, so that neither is held twice.
	text atomic.Pointer[core.Record]

	at int64 // the hybrid logical time of the call, in Unix nanoseconds; 0 for a handover

	// An open announcement is in a list with this node's other open announcements of its key.
	owner          *announcedKey // nil unless the announcement has been accepted and not withdrawn
	earlier, later *Announcement

	hasReplaced bool // whether the call has replaced another node's announcement
}

// Key returns the announced key. It must not be called before [Publisher.NoteWrite] has accepted a. It is safe for
// concurrent use.
func (a *Announcement) Key() string { return a.text.Load().Key() }

// An announcedKey is a key that has open announcements on this node.
type announcedKey struct {
	latest     *Announcement // nil once all announcements have ended
	prev, next *announcedKey // neighbors in Publisher.refreshes
	refreshAt  int64         // the monotonic time at which the next refresh is due
	contest    *contest      // nil until another writer or a limit has interfered

	// These fields tell whether another node may have an announcement too; see Publisher.isShared.
	foreignWrites uint32 // the result of core.Core.ForeignWrites after this node's first announcement
	hasReplaced   bool   // whether one of this node's announcements has replaced another node's
}

// A Publisher keeps this node's announcements published (rules J1 to J3 in docs/internals/protocol.md). Only the event loop may
// use it.
//
// All announcements of a key share one entry. A node writes the entry whenever readers do not see an announcement that is
// at least as late as its own. Every write gets the lowest timestamp that replaces the current record, so that a refresh or
// a withdrawal loses against a later announcement that has not arrived yet.
type Publisher struct {
	cfg Config

	byKey map[string]*announcedKey // the keys that have an open announcement or a handover
	peak  shrink.Peak              // of byKey

	// All keys share one timer for their refreshes. With a timer each, the Go runtime would spend more time on an idle
	// node than the node itself does.
	refreshes keyQueue    // in the order of refreshAt
	timer     *jobs.Timer // nil unless a call of refresh is scheduled or running

	doubts

	handovers         int             // number of handovers in progress
	leaving           []chan struct{} // closed when that number falls to 0
	hasReleasedShared bool            // whether ReleaseShared has been called
}

// NewPublisher returns a Publisher without announcements.
func NewPublisher(cfg Config) *Publisher {
	return &Publisher{cfg: cfg, byKey: make(map[string]*announcedKey)}
}

// Prepare dates a, and sets the timestamp and the age of c, the write that announces a. The loop calls it just before it
// passes c to the core.
func (p *Publisher) Prepare(c *core.Command, a *Announcement) {
	rec := cmp.Or(p.cfg.Records.Get(c.Key), p.cfg.Hidden.Find(c.Key))
	a.at = p.nextWall(c.Key, c.At)
	a.hasReplaced = rec != nil && IsAnnounced(rec) && rec.Node != p.cfg.Self()
	p.stamp(c, a)
}

// stamp gives c the timestamp and the age with which it publishes a.
func (p *Publisher) stamp(c *core.Command, a *Announcement) {
	wall := p.nextWall(c.Key, max(a.at, p.leastWall))
	c.Stamp = announcedStamp(wall, a.at)
	c.Age = announcedAge
}

// nextWall returns the lowest wall time, from least on, with which a write replaces every record of key that this node has seen.
func (p *Publisher) nextWall(key string, least int64) int64 {
	if rec := p.cfg.Core().Record(key); rec != nil {
		least = max(least, wallAfter(rec.Stamp().Wall))
	}
	if k := p.byKey[key]; k != nil && k.contest != nil {
		least = max(least, wallAfter(k.contest.seen))
	}
	return least
}

// NoteWrite records that the core has accepted c, a write or deletion by the application. If c announces a, NoteWrite opens a.
// For any other command, a is nil, and this node's announcements of the key end unless the entry is still one of them.
func (p *Publisher) NoteWrite(c *core.Command, a *Announcement) {
	switch {
	case a != nil:
		rec := p.stored(c)
		if rec == nil {
			rec = core.NewRecord(wire.Body{}.With(c.Key, c.Value))
		}
		a.text.Store(rec)
		p.open(a)
	case p.Has(c.Key) && !p.isPublished(c.Key): // a versioned write may have had no effect
		p.forget(c.Key)
	}
}

// stored returns the record of c.Key if it has the value of the write c, and otherwise nil.
func (p *Publisher) stored(c *core.Command) *core.Record {
	if rec := p.cfg.Core().Record(c.Key); rec != nil && rec.State == wire.Live && rec.Value() == c.Value {
		return rec
	}
	return nil
}

// open adds a, which has just been published, as the latest announcement of its key.
func (p *Publisher) open(a *Announcement) {
	k := p.byKey[a.Key()]
	if k == nil {
		k = &announcedKey{foreignWrites: p.cfg.Core().ForeignWrites(a.Key())}
	} else if k.latest.isHandover() {
		k.latest.owner = nil
		k.latest = nil
		p.noteHandedOver()
	} else {
		k.latest.later = a
	}
	p.byKey[a.Key()] = k

	a.owner = k
	a.earlier = k.latest
	k.latest = a
	k.hasReplaced = k.hasReplaced || a.hasReplaced
	p.scheduleRefresh(k)
}

// publish writes the latest announcement of k, unless another node has a later one. In that case, NoteChange schedules
// another call when the other announcement ends.
func (p *Publisher) publish(k *announcedKey) {
	a := k.latest
	if a == nil {
		return // the timer fired just before it was stopped
	}
	p.scheduleRefresh(k)
	if p.outranks(p.cfg.Records.Get(a.Key()), a) {
		return
	}

	isQuiet := false
	if x := k.contest; x != nil {
		if x.isLost {
			x.isLost = false
			x.restoreAt = p.cfg.Jobs.Now().Mono + int64(restoreInterval)
		}
		isQuiet = x.isRefused
		x.isRefused = false
	}

	c := core.Command{
		Op:    core.OpAdd,
		Key:   a.Key(),
		Value: a.text.Load().Value(),
		TTL:   int64(TTL),
	}
	p.stamp(&c, a)
	isLimited := p.cfg.Write(c, isQuiet)
	if isLimited {
		k.contested().isRefused = true
		p.publishAfter(k, retryInterval)
		return
	}

	// Refer to the new record, so that the previous one can be garbage-collected.
	if rec := p.stored(&c); rec != nil && k.latest == a {
		a.text.Store(rec)
		p.byKey[rec.Key()] = k // replaces the map's key, which is part of the previous record
	}
}

// Withdraw ends a, and does nothing if a is not open. If a was this node's latest announcement of its key, the one before it
// is published again. If a was the only one, the key is deleted or handed over. Withdraw must not be called during a step.
func (p *Publisher) Withdraw(a *Announcement) {
	k := a.owner
	earlier, later := a.earlier, a.later
	a.owner = nil
	a.earlier, a.later = nil, nil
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
		p.publish(k)
	default:
		p.release(k)
	}
}

// End ends all of this node's announcements of key, without a handover. It deletes the entry, unless another node has
// replaced it. It must not be called during a step.
func (p *Publisher) End(key string) {
	if !p.Has(key) {
		return
	}
	p.forget(key)
	if p.isPublished(key) {
		p.cfg.Write(newWithdrawal(p.cfg.Records.Get(key)), false)
	}
}

// forget ends all of this node's announcements of key, which must have some, and leaves the entry alone.
func (p *Publisher) forget(key string) {
	k := p.byKey[key]
	if k.contest != nil && k.contest.timer != nil {
		k.contest.timer.Stop()
	}
	if k.latest.isHandover() {
		p.noteHandedOver()
	}

	k.latest = nil
	p.refreshes.remove(k)
	shrink.Delete(&p.byKey, &p.peak, key)
}

// Finish calls [Publisher.End] for every key, in sorted order. The loop calls it when the node leaves or stops. It must not
// be called during a step.
func (p *Publisher) Finish() {
	for _, key := range slices.Sorted(maps.Keys(p.byKey)) {
		p.End(key)
	}
}

// Has reports whether this node has an open announcement of key, or is handing key over.
func (p *Publisher) Has(key string) bool { return p.byKey[key] != nil }

// isPublished reports whether the entry under key is an announcement of this node.
func (p *Publisher) isPublished(key string) bool {
	rec := p.cfg.Records.Get(key)
	return rec != nil && readindex.IsOwn(rec) && IsAnnounced(rec)
}
