package gossip

import (
	"maps"
	"math"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// stamps assigns the timestamp of a local write on the caller's goroutine, before the core sees the write. Readers
// see the write immediately and may use its timestamp as a version, so the timestamp must not change
// afterwards.
type stamps struct {
	// The fields newest and correction are copies of the core's hybrid logical clock state, in nanoseconds: its
	// newest timestamp, and the offset that it adds to the wall clock. See core.Core.NewestStamp. The event loop
	// updates them before it publishes the changes of a step.
	newest, correction atomic.Int64

	// These fields are used only by the loop.
	wall    int64 // wall time of the last step
	hasDead bool  // whether the map ahead has ever held the timestamp of a tombstone or expired record

	// The remaining fields are guarded by commands.mu.
	// queued is the value of the hybrid logical clock after the last queued write.
	queued int64
	// The map ahead holds, by key, the future timestamps that cannot be found in Gossip.records: those of
	// tombstones, expired records and queued versioned writes or deletions. A new write of the key must get a
	// higher timestamp.
	ahead map[string]futureStamp
	// overflow counts the timestamps that were dropped because the map above was full.
	overflow int
}

// A futureStamp is an element of stamps.ahead.
type futureStamp struct {
	wall   int64
	isDead bool // the timestamp is that of a tombstone or expired record, and not of a queued write
}

// maxAhead is the maximum number of keys in the map stamps.ahead. If a key's future timestamp did not fit in the
// map, the next write of the key may get too low a timestamp, which the core then raises.
const maxAhead = 1 << 12

// isAhead reports whether stamp is in the future, meaning that the next local write might not get a higher
// timestamp from the hybrid logical clock. The argument wall is the current time in Unix nanoseconds.
func (s *stamps) isAhead(stamp wire.Stamp, wall int64) bool {
	return stamp.Wall > s.newest.Load() && stamp.Wall >= wall+s.correction.Load()
}

// noteAhead records a timestamp for which isAhead returned true. The caller must hold commands.mu.
func (s *stamps) noteAhead(key string, stamp futureStamp) {
	if s.ahead == nil {
		s.ahead = make(map[string]futureStamp)
	}
	if len(s.ahead) < maxAhead {
		if stamp.wall >= s.ahead[key].wall {
			s.ahead[key] = stamp
		}
		return
	}
	const purgeEvery = maxAhead / 4 // amortizes the scan of a full map to constant time per call
	s.overflow++
	if s.overflow%purgeEvery == 0 {
		newest := s.newest.Load()
		maps.DeleteFunc(s.ahead, func(_ string, at futureStamp) bool { return at.wall <= newest })
	}
}

// next returns the timestamp for a new write of key, which is higher than that of every write of key that the node
// knows. It returns 0 if there is no higher timestamp, in which case the core chooses one. The caller must hold
// commands.mu.
func (s *stamps) next(q *commands, recs *readindex.Index, key string, wall int64) int64 {
	last := s.newest.Load()
	// Once no write is pending, ignore s.queued: the core has seen all writes, and may have corrected its clock
	// backward.
	if len(q.pendingWrites) > 0 {
		last = max(last, s.queued)
	}

	s.queued = max(wall+s.correction.Load(), last+1)
	replaced := s.ahead[key].wall
	if w, ok := q.pendingWrites[key]; ok {
		replaced = max(replaced, w.wall)
	}
	if rec := recs.Get(key); rec != nil {
		replaced = max(replaced, rec.Stamp().Wall)
	}

	if replaced == math.MaxInt64 {
		return 0
	}
	return max(s.queued, replaced+1)
}

// publishStamps copies the clock state that the method stamps.next needs out of the core c. It is called after each step
// of the core, with the changes that the step produced.
func publishStamps(s *stamps, q *commands, c *core.Core, changes []core.Change, wall int64) {
	newest, correction := c.NewestStamp()
	fell := newest < s.newest.Load() || correction < s.correction.Load() || s.wall-wall > jobs.ClockJump
	s.wall = wall
	storeIfChanged(&s.newest, newest)
	storeIfChanged(&s.correction, correction)

	for _, ch := range changes {
		// A write with a horizon may have overridden the dead record. Later writes must not inherit the timestamp of that
		// record, or they would undo a repair.
		if s.hasDead && ch.Record.Horizon() != 0 {
			s.forgetDead(q, ch.Record.Key())
		}
		s.noteDead(q, ch.Record, wall)
	}

	// If the clock has moved backward, existing tombstones may now have timestamps in the future, so check all of
	// them again.
	if fell {
		for rec := range c.DeadRecords() {
			s.noteDead(q, rec, wall)
		}
	}
}

// noteDead records the timestamp of rec if it is a tombstone or an expired record whose timestamp is in the future.
func (s *stamps) noteDead(q *commands, rec *core.Record, wall int64) {
	if rec.State == wire.Live || !s.isAhead(rec.Stamp(), wall) {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	s.noteAhead(rec.Key(), futureStamp{wall: rec.Stamp().Wall, isDead: true})
	s.hasDead = true
}

// forgetDead removes key from the map ahead, unless its timestamp there is that of a queued write.
func (s *stamps) forgetDead(q *commands, key string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if s.ahead[key].isDead {
		delete(s.ahead, key)
	}
}
