package announce

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A node restores an announcement when it sees the end of the entry that has replaced it. It may never see that end, because
// its peers have evicted the withdrawal, or because its limits rejected the entry. It then writes its announcements again, with
// the current time as their timestamp (rule J6 in gossip/DESIGN.md). If a later announcement is still open, its node restores it.

// recoveryInterval is the minimum time between two refreshes of all keys because of missed withdrawals.
const recoveryInterval = 30 * time.Second

// doubts is the part of a Publisher that tracks the entries that other nodes may have replaced unseen.
type doubts struct {
	missedAt  int64 // monotonic time at which the node last found that it had missed withdrawals, or 0
	recoverAt int64 // monotonic time of the latest refresh that this has caused, which may be in the future, or 0
	leastWall int64 // the lowest wall time of any further write; above that of the records that the node has missed

	dropped map[uint64][]*announcedKey // the keys under which this node could not store a write of each other node
}

// mayHaveEnded reports whether this node may have missed the withdrawal of the live entry rec.
func (d *doubts) mayHaveEnded(rec *core.Record) bool {
	return d.missedAt != 0 && rec.Taken < d.missedAt && IsAnnounced(rec)
}

// latestWall returns the current time of the hybrid logical clock, in Unix nanoseconds.
func (s *Publisher) latestWall() int64 {
	newest, correction := s.cfg.Core().NewestStamp()
	return max(newest, s.cfg.Jobs.Now().Wall+correction)
}

// NoteMissed is called when this node has missed withdrawals that its peers have evicted. A node on a slow link may miss
// withdrawals all the time, and must not add more traffic each time.
func (s *Publisher) NoteMissed() {
	now := s.cfg.Jobs.Now().Mono
	s.missedAt = now
	if s.recoverAt > now || len(s.byKey) == 0 {
		return
	}
	if s.recoverAt != 0 {
		s.recoverAt += int64(recoveryInterval)
	}
	s.recoverAt = max(s.recoverAt, now)
	s.cfg.Jobs.After(time.Duration(s.recoverAt-now), func() {
		s.leastWall = wallAfter(s.latestWall()) // a node with a larger budget still has the withdrawals
		s.RefreshAll()
	})
}

// NoteDropped is called when a limit has kept this node from storing another node's write of key. The argument isAlive
// tells whether that node is a live member.
func (s *Publisher) NoteDropped(key string, writer uint64, isAlive bool) {
	k := s.byKey[key]
	if k == nil {
		return
	}
	x := k.contested()
	x.seen = max(x.seen, s.latestWall())
	if !isAlive {
		s.publishAfter(k, core.RefutePings*s.cfg.Ping)
	} else if x.droppedFrom != writer {
		if s.dropped == nil {
			s.dropped = make(map[uint64][]*announcedKey)
		}
		x.droppedFrom, s.dropped[writer] = writer, append(s.dropped[writer], k)
	}
}

// NoteMember is called when a member's descriptor or suspicion has changed, as when it fails or restarts.
func (s *Publisher) NoteMember(id uint64) {
	for _, k := range s.dropped[id] {
		if k.latest != nil && k.contest.droppedFrom == id {
			k.contest.droppedFrom = 0
			s.publishAfter(k, 0)
		}
	}
	delete(s.dropped, id)
}
