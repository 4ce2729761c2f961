package gossip

import (
	"maps"
	"math"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// stamps assigns the stamp of a write during the call. Readers see the write before the loop processes it,
// and may pass its stamp to DeleteInfoAt, so the stamp must not change afterwards.
type stamps struct {
	// The loop publishes the hybrid clock of the core here, before it publishes the changes of a step.
	newest, correction atomic.Int64

	wall int64 // of the last step; only the loop uses it

	// Guarded by commands.mu.
	queued   int64            // the hybrid clock after the last queued write
	ahead    map[string]int64 // by key, stamps beyond the hybrid clock that readers cannot see
	overflow int              // stamps that did not fit into ahead
}

// clockStep is the least change of the wall clock that counts as setting it.
const clockStep = int64(time.Second)

// maxAhead bounds stamps.ahead. Beyond it, the core gives a write over such a stamp a later stamp itself.
const maxAhead = 1 << 12

// isAhead reports whether the next write could get a stamp that is not later than stamp.
func (s *stamps) isAhead(stamp wire.Stamp, wall int64) bool {
	return stamp.Wall > s.newest.Load() && stamp.Wall >= wall+s.correction.Load()
}

// noteAhead records a stamp for which isAhead is true. commands.mu is held.
func (s *stamps) noteAhead(key string, stamp wire.Stamp) {
	if s.ahead == nil {
		s.ahead = make(map[string]int64)
	}
	if len(s.ahead) < maxAhead {
		s.ahead[key] = max(s.ahead[key], stamp.Wall)
		return
	}
	const purgeEvery = maxAhead / 4 // so that a full map costs constant time per call
	if s.overflow++; s.overflow%purgeEvery == 0 {
		newest := s.newest.Load()
		maps.DeleteFunc(s.ahead, func(_ string, at int64) bool { return at <= newest })
	}
}

// storeIfChanged stores n in a, which only the loop writes. It avoids the cost of a store if nothing changes.
func storeIfChanged(a *atomic.Int64, n int64) {
	if a.Load() != n {
		a.Store(n)
	}
}

// next returns the stamp for a write of key that replaces everything the node knows of, or 0 if the core
// has to choose it. commands.mu is held.
func (s *stamps) next(q *commands, recs *readindex.Index, key string, wall int64) int64 {
	last := s.newest.Load()
	if len(q.overlay) > 0 { // otherwise the core has caught up, and may have corrected its clock backwards
		last = max(last, s.queued)
	}
	s.queued = max(wall+s.correction.Load(), last+1)
	replaced := s.ahead[key]
	if w, ok := q.overlay[key]; ok {
		replaced = max(replaced, w.stamp.UnixNano())
	}
	if rec := recs.Get(key); rec != nil {
		replaced = max(replaced, rec.Stamp.Wall)
	}
	if replaced == math.MaxInt64 {
		return 0
	}
	return max(s.queued, replaced+1)
}

// publish publishes what next needs to know after a step of c with these changes.
func (s *stamps) publish(q *commands, c *core.Core, changes []core.Change, wall int64) {
	newest, correction := c.NewestStamp()
	fell := newest < s.newest.Load() || correction < s.correction.Load() || s.wall-wall > clockStep
	s.wall = wall
	storeIfChanged(&s.newest, newest)
	storeIfChanged(&s.correction, correction)
	note := func(rec *core.Record) {
		if rec.State != wire.Live && s.isAhead(rec.Stamp, wall) {
			q.mu.Lock()
			defer q.mu.Unlock()
			s.noteAhead(rec.Key(), rec.Stamp)
		}
	}
	for _, ch := range changes {
		note(ch.Record)
	}
	if fell { // earlier deletions may now be ahead of the clock
		for rec := range c.Graves() {
			note(rec)
		}
	}
}
