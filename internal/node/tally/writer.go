package tally

import (
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A Writer applies the writes of shares, and adds again what another node's deletion must not remove. For that, it remembers
// when each live entry grew, because a deletion can arrive at any later time. Only the event loop may use it.
type Writer struct {
	cfg       WriterConfig
	maxSkew   time.Duration
	histories sync.Map // maps a key to its *history; unlike a built-in map, it shrinks
}

// NewWriter returns a Writer that has written nothing. The corrected clocks of two nodes may differ by up to maxSkew.
func NewWriter(cfg WriterConfig, maxSkew time.Duration) *Writer {
	return &Writer{cfg: cfg, maxSkew: maxSkew}
}

// Apply performs c, a write of s that comes from [Config.Submit] or [Shares.Final]. It modifies c so that c adds the pending
// additions of s to the entry that the replica has now, or becomes a [core.OpSync] if there is nothing to add. It then calls
// step, which must pass c to the core at the given time, update [WriterConfig.Records], and return the reason if the core has
// refused c. Apply returns that reason. Additions that were not written become pending again.
func (w *Writer) Apply(s *Share, c *core.Command, step func(core.Now) error) error {
	now := w.cfg.Jobs.Now()
	old := w.cfg.Records.Get(s.key)
	base := liveCount(old, now.Mono)

	s.mu.Lock()
	if s.deletion == 0 { // otherwise the pending additions were made after a deletion that is queued behind c
		s.taken = s.pending
		s.pending = 0
		s.total = addCounts(base, s.taken)
	}
	taken := s.taken
	total := s.total
	ttl := s.ttl
	s.mu.Unlock()

	c.Value = formatCount(total)
	c.TTL = int64(ttl)
	if taken == 0 {
		c.Op = core.OpSync
	} else if base != 0 {
		w.continueVersion(c, old, now)
	}
	refusal := step(now)

	// The core drops a write without an error if a newer deletion has arrived since the write was queued.
	rec := w.cfg.Records.Get(s.key)
	isWritten := taken != 0 && rec != nil && rec != old && rec.Value() == c.Value
	if isWritten {
		w.noteWrite(s.key, base, total, ttl, w.correctedNow())
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if !isWritten && s.deletion == 0 {
		s.pending = addCounts(s.pending, taken)
	}
	s.pause = Interval
	if isWritten {
		s.pause = w.cfg.Shares.Load().pauseAfter(ttl)
	}
	if taken != 0 {
		w.cfg.Shares.Load().setErr(s, refusal)
	}
	s.taken = 0
	s.total = 0
	return refusal
}
