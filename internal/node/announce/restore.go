package announce

import (
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// restoreInterval is the minimum time between two restorations of an entry. Without it, a node that deletes the entry
// whenever it appears would race with the owner as fast as the network allows.
const restoreInterval = time.Second

// A contest holds the state that an announcedKey needs only once it has had to compete for its entry.
type contest struct {
	seen        int64       // the highest wall time of another writer's record, which this node may not hold
	restoreAt   int64       // monotonic time before which the entry is not restored again
	timer       clock.Timer // for a restoration or a retry; nil until the first one
	droppedFrom uint64      // the node under which doubts.dropped lists the key, or 0
	isLost      bool        // whether the next attempt to write advances restoreAt; false for a retry, and for rule J6
	isRefused   bool        // whether the last write was refused, which has then been logged
}

// contested returns k.contest, which it allocates if necessary.
func (k *announcedKey) contested() *contest {
	if k.contest == nil {
		k.contest = new(contest)
	}
	return k.contest
}

// NoteChange schedules a restoration if rec removes a key that this node announces, or replaces the entry with an earlier
// announcement. If the key is being handed over, another node's record ends the handover instead. The loop calls NoteChange for
// each record that readers are about to see, after [Hider.Note], so an entry that is being hidden arrives as an expired record.
func (p *Publisher) NoteChange(rec *core.Record) {
	k := p.byKey[rec.Key()]
	if k == nil || rec.State == wire.Live && readindex.IsOwn(rec) {
		return
	}
	if k.latest.isHandover() {
		p.forget(rec.Key())
		return
	}

	x := k.contested()
	x.seen = max(x.seen, rec.Stamp().Wall)
	if p.outranks(rec, k.latest) {
		return
	}

	at := x.restoreAt
	if IsAnnounced(rec) && At(rec) < k.latest.at {
		// Replace an earlier announcement without delay. If several nodes restore a key concurrently, the earliest
		// announcement wins, so waiting for restoreInterval would cost a second for each of those nodes. The nodes cannot
		// replace each other's entries forever, because each yields to a later announcement.
		at = 0
	}
	if p.isHiddenOnArrival(rec) {
		// When a partition heals, an entry can arrive before the news that its writer is alive, and is hidden meanwhile.
		// Replacing it immediately would send the whole cluster to a connection that the user has left.
		at = max(at, rec.Taken+core.RefutePings*int64(p.cfg.Ping))
	}

	x.isLost = true
	p.publishAfter(k, time.Duration(max(0, at-p.cfg.Jobs.Now().Mono)))
}

// outranks reports whether rec, which may be nil, is another node's live entry that a must not replace, because it was
// announced or written no earlier than a.
func (p *Publisher) outranks(rec *core.Record, a *Announcement) bool {
	if rec == nil || rec.State != wire.Live || readindex.IsOwn(rec) {
		return false
	}
	return At(rec) >= a.at && !p.mayHaveEnded(rec)
}

// isHiddenOnArrival reports whether rec is the expired record that readers see in place of another node's live entry, which
// has arrived in the latest step.
func (p *Publisher) isHiddenOnArrival(rec *core.Record) bool {
	held := p.cfg.Core().Record(rec.Key())
	isHidden := rec.State == wire.Expired && held != nil && held.State == wire.Live
	return isHidden && !readindex.IsOwn(rec) && rec.Taken >= p.cfg.Jobs.LastStep()
}

// publishAfter calls publish after the delay d, in place of an earlier such call.
func (p *Publisher) publishAfter(k *announcedKey, d time.Duration) {
	x := k.contested()
	if x.timer != nil {
		x.timer.Reset(d)
		return
	}

	// This timer comes straight from the clock, because a jobs.Timer cannot be reset.
	x.timer = p.cfg.Jobs.Source.AfterFunc(d, func() {
		p.cfg.Jobs.Post(func() { p.publish(k) })
	})
}
