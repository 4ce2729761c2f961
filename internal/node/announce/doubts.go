package announce

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A node restores an announcement when it sees the end of the entry that has replaced it. It may never see that end, because
// its peers have evicted the withdrawal, or because its limits rejected the entry. It then writes its announcements again, with
// the current time as their timestamp (rule J6 in docs/internals/protocol.md). If a later announcement is still open, its node restores it.

// recoveryInterval is the minimum time between two refreshes of all keys because of missed withdrawals.
const recoveryInterval = 30 * time.Second

// doubts is the part of a Publisher that tracks which of its entries other nodes may have replaced without its knowledge.
type doubts struct {
	missedAt  int64 // monotonic time at which the node last found that it had missed withdrawals, or 0
	recoverAt int64 // monotonic time of the latest refresh that this has caused, which may be in the future, or 0
	leastWall int64 // the lowest wall time of any further write; above that of the records that the node has missed

	dropped map[uint64][]*announcedKey // for each other node, the keys for which a limit has rejected that node's write
}

// mayHaveEnded reports whether this node may have missed the withdrawal of the live entry rec.
func (d *doubts) mayHaveEnded(rec *core.Record) bool {
	return d.missedAt != 0 && rec.Taken < d.missedAt && IsAnnounced(rec)
}

// latestWall returns the current time of the hybrid logical clock, in Unix nanoseconds.
func (p *Publisher) latestWall() int64 {
	newest, correction := p.cfg.Core().NewestStamp()
	return max(newest, p.cfg.Jobs.Now().Wall+correction)
}

// NoteMissed records that this node has missed withdrawals that its peers have evicted, and schedules a refresh of all keys.
// Such refreshes are recoveryInterval apart, because a node on a slow link may miss withdrawals all the time, and must not add
// more traffic each time.
func (p *Publisher) NoteMissed() {
	now := p.cfg.Jobs.Now().Mono
	p.missedAt = now
	if p.recoverAt > now || len(p.byKey) == 0 {
		return
	}

	if p.recoverAt != 0 {
		p.recoverAt += int64(recoveryInterval)
	}
	p.recoverAt = max(p.recoverAt, now)
	p.cfg.Jobs.After(time.Duration(p.recoverAt-now), func() {
		p.leastWall = wallAfter(p.latestWall()) // a node with a larger budget still has the withdrawals
		p.RefreshAll()
	})
}

// DoubtBefore records that the other nodes' announcements that arrived before the monotonic time at may have ended, so that the
// next refresh replaces them. The loop calls it after a suspension during which their withdrawals may have expired (rule J7).
//
// Unlike [Publisher.NoteMissed], it does not advance the timestamps to the current time. No node has those withdrawals any more,
// and the refresh must lose against the writes that this node has yet to receive, such as an ordinary entry under the same key.
func (p *Publisher) DoubtBefore(at int64) { p.missedAt = max(p.missedAt, at) }

// NoteDropped records that a limit has kept this node from storing a write of key by the node writer. If this node announces
// key, it writes the entry again later. If writer is a live member, as isAlive tells, that happens at the next
// [Publisher.NoteMember] for writer, and otherwise after [core.RefutePings] ping intervals.
func (p *Publisher) NoteDropped(key string, writer uint64, isAlive bool) {
	k := p.byKey[key]
	if k == nil {
		return
	}

	x := k.contested()
	x.seen = max(x.seen, p.latestWall())
	if !isAlive {
		p.publishAfter(k, core.RefutePings*p.cfg.Ping)
	} else if x.droppedFrom != writer {
		if p.dropped == nil {
			p.dropped = make(map[uint64][]*announcedKey)
		}
		x.droppedFrom = writer
		p.dropped[writer] = append(p.dropped[writer], k)
	}
}

// NoteMember schedules a write of the keys for which [Publisher.NoteDropped] has named the member id. The loop calls it when
// the member's descriptor or suspicion has changed, as when the member fails or restarts.
func (p *Publisher) NoteMember(id uint64) {
	for _, k := range p.dropped[id] {
		if k.latest != nil && k.contest.droppedFrom == id {
			k.contest.droppedFrom = 0
			p.publishAfter(k, 0)
		}
	}
	delete(p.dropped, id)
}
