package tally

// This file makes the deletion of a Tally's entry hold.
//
// The entry holds a running total. If the last writer won, one addition by a node that had not heard of the deletion
// yet would bring the whole total back. Each write therefore gets a version just above that of the entry that it
// replaces, which loses against any deletion made since the entry was created, on nodes of every release. When the
// deletion reaches the writer, the writer looks up what it has added since, and publishes that as a new entry.

import (
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// continueVersion turns c into a versioned write that is one nanosecond newer than the live record old.
func (w *Writer) continueVersion(c *core.Command, old *core.Record, now core.Now) {
	age := now.Wall + w.cfg.Correction.Load() - old.Stamp().Wall - 1
	if age <= 0 {
		return // the clock is not past the entry's timestamp, so an ordinary write gets a version that is as close
	}
	c.Stamp, c.Age = wire.Stamp{Wall: old.Stamp().Wall + 1}, age
	if c.TTL != 0 { // the TTL of a versioned write counts from its version
		c.TTL = min(c.TTL+age, int64(w.cfg.MaxTTL))
	}
}

// NoteQueuedDeletion discards the pending additions under the key that c deletes, because they were made before the
// deletion. A versioned deletion may lose, so it is treated like one from another node. The caller must hold the lock of
// the node's command queue. The receiver may be nil.
func (all *Shares) NoteQueuedDeletion(c *core.Command, isVersioned bool) {
	for done := !all.owns(c.Key) || isVersioned; !done; {
		s := all.Open(c.Key)
		s.mu.Lock()
		if done = !s.isRetired; done {
			s.pending, s.deletion = 0, c.N
		}
		s.mu.Unlock()
	}
}

// NoteAppliedDeletion is called when the core has accepted or refused the deletion c. The receiver may be nil.
func (all *Shares) NoteAppliedDeletion(c *core.Command) {
	if !all.owns(c.Key) {
		return
	}
	if s := all.find(c.Key); s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.deletion == c.N {
			s.deletion = 0
			all.retireIfIdle(s)
		}
	}
}

// A history records when the count of an entry grew, so that the node can tell which additions followed a deletion.
// An entry that has been written only once has none.
type history struct {
	steps []historyStep // in order of time; at least two and at most maxHistorySteps
	ttl   time.Duration // of the last write
}

// A historyStep says that a deletion made at or after the monotonic time from, and before the next step, removes
// count.
type historyStep struct {
	from  int64
	count uint64
}

const maxHistorySteps = 32

func (h *history) last() historyStep { return h.steps[len(h.steps)-1] }

// addedAfter returns how much was added after the given monotonic time. The result may be too low, but is never too
// high.
func (h *history) addedAfter(at int64) uint64 {
	next := slices.IndexFunc(h.steps, func(s historyStep) bool { return s.from > at })
	if next <= 0 {
		return 0
	}
	return h.last().count - h.steps[next-1].count
}

// thin merges two neighboring steps. A deletion made during the earlier step then also removes the additions of the
// later one, so thin chooses the pair that is smallest in relation to everything that has been added since.
func (h *history) thin() {
	best, least := 0, math.Inf(1)
	for i := 1; i < len(h.steps)-1; i++ {
		before := h.steps[i-1].count
		if loss := float64(h.steps[i+1].count-before) / float64(h.last().count-before); loss < least {
			best, least = i, loss
		}
	}
	h.steps[best].count = h.steps[best+1].count
	h.steps = slices.Delete(h.steps, best+1, best+2)
}

// WriterConfig holds the settings and dependencies of a Writer.
type WriterConfig struct {
	TombstoneTTL time.Duration // gossip.Timers.TombstoneTTL
	MaxTTL       time.Duration // the longest TTL that is finite

	Jobs       *jobs.Runner
	Records    *readindex.Index
	Shares     *atomic.Pointer[Shares] // holds nil until a Tally is used
	HasLeft    *atomic.Bool            // whether the node has left the cluster
	Correction *atomic.Int64           // what the core adds to the wall clock; see core.Core.NewestStamp
}

// A Writer applies the writes of shares. It holds the history of each live entry of a Tally, until the entry has not been
// written for TombstoneTTL. Only the event loop may use it.
type Writer struct {
	cfg       WriterConfig
	histories sync.Map // maps a key to its *history; unlike a built-in map, it shrinks
	sweeping  bool     // whether a call to sweep is scheduled
}

// NewWriter returns a Writer without histories.
func NewWriter(cfg WriterConfig) *Writer { return &Writer{cfg: cfg} }

// noteWrite records that the node has raised the count under key from base to total, at the monotonic time now.
func (w *Writer) noteWrite(key string, base, total uint64, ttl time.Duration, now int64) {
	if base == 0 {
		w.histories.Delete(key)
		return
	}
	v, _ := w.histories.Load(key)
	h, _ := v.(*history)
	if h == nil || h.last().count != base { // the application may have overwritten the entry
		h = &history{steps: []historyStep{{from: math.MinInt64, count: base}}}
		w.histories.Store(key, h)
	}
	if len(h.steps) == maxHistorySteps {
		h.thin()
	}
	h.steps, h.ttl = append(h.steps, historyStep{from: now, count: total}), ttl
	w.sweepLater()
}

// NoteChange is called before rec replaces the record that readers see. If rec is another node's deletion of the entry
// of a Tally, noteChange adds the additions that followed the deletion again.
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
	// Born does not depend on the clock of the deleting node. It is late by the time that the tombstone has spent in
	// transit, so an addition that the deleting node had seen never comes back.
	h, now := v.(*history), w.cfg.Jobs.Now().Mono
	n := h.addedAfter(rec.Born)
	if n == 0 || liveCount(w.cfg.Records.Get(key), now) != h.last().count {
		return
	}
	w.cfg.Records.Remove(key) // first, or a reader could count the additions twice
	all.addAgain(strings.Clone(key), n, h.ttl)
}

// addAgain adds n under key, unless this node has queued a deletion of its own, which removes n too.
func (all *Shares) addAgain(key string, n uint64, ttl time.Duration) {
	for done := false; !done; {
		s := all.Open(key)
		s.mu.Lock()
		wasActive := s.isActive
		if done = !s.isRetired; done && s.deletion == 0 {
			if !wasActive {
				s.ttl = ttl
			}
			s.pending, s.isFresh, s.isActive = addCounts(s.pending, n), true, true
		}
		isNew := s.isActive && !wasActive
		s.mu.Unlock()
		if isNew {
			all.schedule(s)
		}
	}
}

func (w *Writer) sweepLater() {
	if !w.sweeping {
		w.sweeping = true
		w.cfg.Jobs.After(w.cfg.TombstoneTTL, w.sweep)
	}
}

// sweep frees the histories of the entries that have been idle for Timers.TombstoneTTL.
func (w *Writer) sweep() {
	w.sweeping = false
	now := w.cfg.Jobs.Now().Mono
	for key, h := range w.histories.Range {
		if now-h.(*history).last().from >= int64(w.cfg.TombstoneTTL) {
			w.histories.Delete(key)
		} else {
			w.sweepLater()
		}
	}
}
