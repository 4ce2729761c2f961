// Package tally publishes what one run of a node adds to cluster-wide counts. It implements gossip.Tally, on which package
// counter builds.
package tally

import (
	"container/list"
	"errors"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// Interval is the minimum time between two writes of one share.
const Interval = 250 * time.Millisecond

// A Share holds the additions to one Tally that are not in the replica yet. The count is the
// live entry plus these additions, so a deleted or expired total is not remembered, and an idle name needs no share.
//
// An active share goes through a cycle: it waits for its turn, its write is queued, the loop applies the write, and it
// rests for Interval. If nothing is pending by then, it is retired, and the next addition opens a new share.
type Share struct {
	key string

	mu      sync.Mutex // guards the fields below; acquired after the lock of the node's command queue and Shares.mu
	pending uint64     // the additions that no write has taken
	ttl     time.Duration
	err     error // why the last write was refused, or nil

	// While the loop applies a write, taken holds the additions that the write has taken from pending, and total is the
	// value of the write. Otherwise both are zero.
	taken, total uint64

	// deletion is the Command.N of the last queued deletion of key by this node, or 0 if none is queued.
	deletion uint64

	// addedAt is the monotonic time at which the node noticed the last addition. Add only sets isFresh, because reading
	// the clock would cost more than all of its other work.
	addedAt int64
	isFresh bool

	isActive, isRetired bool
}

// Config holds the settings and dependencies of Shares. Its functions must be safe for concurrent use.
type Config struct {
	Suffix string // what this run appends to a name to form its key
	Slots  int    // the maximum number of queued writes

	Clock   *jobs.Clock
	Records *readindex.Index
	Post    func(func())        // queues a function to run on the event loop
	Report  func(nodelog.Event) // logs an event

	// Submit queues the write c of s. The event loop must pass it to Writer.Apply, and then call Shares.Applied. A refusal
	// by the core is logged unless isQuiet is set.
	Submit func(s *Share, c core.Command, isQuiet bool) error

	// These fields classify the errors of writes. RateLimit returns the cause within err and the time to wait if the write
	// rate is exceeded, and otherwise a nil cause.
	ErrStopped, ErrLimit error
	RateLimit            func(err error) (wait time.Duration, cause error)
}

// Shares publishes the additions to the tallies of a node. It is safe for concurrent use.
type Shares struct {
	cfg   Config
	byKey sync.Map // maps a key to its *Share, unless that is retired

	mu      sync.Mutex // guards the fields below
	waiting list.List  // of *Share, in the order of their turns
	resting list.List  // of restingShare, in order of time; a call to wake is due if the list is not empty
	queued  int        // number of writes in the command queue
	paused  error      // the refusal because of which all shares wait for a timer, or nil
}

// NewShares returns a Shares without additions.
func NewShares(cfg Config) *Shares { return &Shares{cfg: cfg} }

// Key returns the key under which this run publishes the count with the given name.
func (all *Shares) Key(name string) string { return name + all.cfg.Suffix }

// owns reports whether key has the form of one of the shares. It returns false if all is nil.
func (all *Shares) owns(key string) bool { return all != nil && strings.HasSuffix(key, all.cfg.Suffix) }

// find returns the share of key, or nil.
func (all *Shares) find(key string) *Share {
	v, _ := all.byKey.Load(key)
	s, _ := v.(*Share)
	return s
}

// Open returns the share of key, which it creates if necessary. The share may be retired before the caller locks it.
func (all *Shares) Open(key string) *Share {
	if s := all.find(key); s != nil {
		return s
	}
	s, _ := all.byKey.LoadOrStore(key, &Share{key: key})
	return s.(*Share)
}

// retireIfIdle forgets s unless it is in use. The caller must hold s.mu.
func (all *Shares) retireIfIdle(s *Share) {
	if !s.isActive && s.deletion == 0 {
		s.isRetired = true
		all.byKey.Delete(s.key)
	}
}

// Add adds n to s. It returns false, and does nothing, if s is retired.
func (all *Shares) Add(s *Share, n uint64, ttl time.Duration) bool {
	s.mu.Lock()
	if s.isRetired {
		s.mu.Unlock()
		return false
	}
	wasActive := s.isActive
	s.pending, s.ttl, s.isFresh, s.isActive = addCounts(s.pending, n), ttl, true, true
	s.mu.Unlock()
	if !wasActive {
		all.schedule(s)
	}
	return true
}

// Count returns the count under key, including the pending additions.
func (all *Shares) Count(key string) uint64 {
	for {
		s, now := all.find(key), all.cfg.Clock.Now().Mono
		if s == nil {
			return liveCount(all.cfg.Records.Get(key), now)
		}
		s.mu.Lock()
		n, isRetired := all.countOf(s, now), s.isRetired
		s.mu.Unlock()
		if !isRetired {
			return n
		}
	}
}

// countOf returns the count of s at the monotonic time now. The caller must hold s.mu.
func (all *Shares) countOf(s *Share, now int64) uint64 {
	switch {
	case s.deletion != 0:
		return s.pending
	case s.taken != 0: // the replica may or may not have the write yet
		return addCounts(s.total, s.pending)
	}
	return addCounts(liveCount(all.cfg.Records.Get(s.key), now), s.pending)
}

// Refusal returns the error that keeps the pending additions under key from being published, or nil.
func (all *Shares) Refusal(key string) error {
	s := all.find(key)
	if s == nil {
		return nil
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.pending == 0:
		return nil
	case s.err != nil:
		return s.err
	}
	return all.paused
}

// schedule begins a cycle of the active share s, or retires s if it has nothing to publish.
func (all *Shares) schedule(s *Share) {
	if !all.review(s) {
		return
	}
	all.mu.Lock()
	mustWait := all.waiting.Len() > 0 || !all.hasSlot()
	if mustWait {
		all.waiting.PushBack(s)
	} else {
		all.queued++
	}
	all.mu.Unlock()
	if !mustWait && !all.submit(s) {
		all.cfg.Post(all.advance) // another share may have begun to wait for the slot; Add must not do its work
	}
}

// review drops the pending additions of s if their TTL has ended, and reports whether any remain. If none do, s
// ceases to be active.
func (all *Shares) review(s *Share) bool {
	now := all.cfg.Clock.Now().Mono
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isFresh {
		s.addedAt, s.isFresh = now, false
	}
	if s.ttl > 0 && now-s.addedAt >= int64(s.ttl) {
		s.pending = 0
	}
	// The final write is made outside the cycle, and returns what it has taken if it is refused.
	if s.isActive = s.pending != 0 || s.taken != 0; !s.isActive {
		s.err = nil
		all.retireIfIdle(s)
	}
	return s.isActive
}

// hasSlot reports whether another write may be queued. The writes are exempt from Limits.Commands, so that a full
// queue cannot starve them, and have a limit of their own. The caller must hold all.mu.
func (all *Shares) hasSlot() bool {
	return all.paused == nil && all.queued < all.cfg.Slots
}

// advance queues the writes of the waiting shares, as far as the limits allow.
func (all *Shares) advance() {
	for {
		all.mu.Lock()
		if all.waiting.Len() == 0 || !all.hasSlot() {
			all.mu.Unlock()
			return
		}
		s := all.waiting.Remove(all.waiting.Front()).(*Share)
		all.queued++
		all.mu.Unlock()
		if all.review(s) {
			all.submit(s)
		} else {
			all.freeSlot()
		}
	}
}

func (all *Shares) freeSlot() {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.queued--
}

// submit queues a write of s, for which the caller has taken a slot. If the write is refused, submit frees the slot,
// arranges a retry and returns false.
func (all *Shares) submit(s *Share) bool {
	now := all.cfg.Clock.Now().Mono
	s.mu.Lock()
	// The value is provisional. A deletion may arrive while the write is queued, so the loop computes it again.
	c := s.command(all.countOf(s, now))
	isQuiet := s.err != nil // the first refusal has been logged
	s.mu.Unlock()
	err := all.cfg.Submit(s, c, isQuiet)
	if err == nil {
		return true
	}
	isStopped := errors.Is(err, all.cfg.ErrStopped)
	if all.noteRefusal(s, err) && !isStopped {
		// Passing the key as an argument makes the log's rate limit apply to all counters together.
		all.cfg.Report(nodelog.Event{Level: slog.LevelWarn, Text: "cannot publish a counter; retrying", Args: []any{"key", s.key},
			Err: err})
	}
	switch wait, cause := all.cfg.RateLimit(err); {
	case isStopped:
	case cause != nil:
		all.pause(s, wait, cause)
	default: // the writes of other shares may still fit, so they need not wait
		all.rest(s)
	}
	all.freeSlot()
	return false
}

// command returns a write of the given count. The caller must hold s.mu.
func (s *Share) command(count uint64) core.Command {
	return core.Command{Op: core.OpAdd, Key: s.key, Value: formatCount(count), TTL: int64(s.ttl), Reserve: true, IsShare: true}
}

// noteRefusal records that a write of s was refused, and reports whether the previous write had been accepted.
func (all *Shares) noteRefusal(s *Share, err error) (isFirst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isFirst = s.err == nil
	all.setErr(s, err)
	return isFirst
}

// setErr records the result of a write. A retry after the node has left does not replace the reason why the final
// write failed. The caller must hold s.mu.
func (all *Shares) setErr(s *Share, err error) {
	if !errors.Is(err, all.cfg.ErrStopped) || !errors.Is(s.err, all.cfg.ErrLimit) {
		s.err = err
	}
}

// pause makes all shares wait after the write rate has refused s. The share keeps its turn; if each share retried on a
// timer of its own, the same few would win every time.
func (all *Shares) pause(s *Share, wait time.Duration, cause error) {
	all.mu.Lock()
	all.waiting.PushFront(s)
	wasPaused := all.paused != nil
	all.paused = cause
	all.mu.Unlock()
	if wasPaused {
		return
	}
	// The rate allows a burst, so a longer wait costs no writes, and causes fewer refusals.
	all.cfg.Clock.Source.AfterFunc(max(wait, Interval), func() {
		all.mu.Lock()
		all.paused = nil
		all.mu.Unlock()
		all.advance()
	})
}

// A restingShare is a share whose next cycle begins at the monotonic time until.
type restingShare struct {
	share *Share
	until int64
}

// rest ends a cycle of s. All resting shares use one timer, because each timer that fires starts a goroutine, and the
// runtime keeps memory for the largest number of goroutines that it has ever had.
func (all *Shares) rest(s *Share) {
	until := all.cfg.Clock.Now().Mono + int64(Interval)
	all.mu.Lock()
	all.resting.PushBack(restingShare{s, until})
	isFirst := all.resting.Len() == 1
	all.mu.Unlock()
	if isFirst {
		all.cfg.Clock.Source.AfterFunc(Interval, all.wake)
	}
}

// wake begins the next cycle of the shares that have rested, and sets the timer for the remaining ones.
func (all *Shares) wake() {
	now := all.cfg.Clock.Now().Mono
	var due []*Share
	var wait time.Duration
	all.mu.Lock()
	for all.resting.Len() > 0 {
		first := all.resting.Front().Value.(restingShare)
		if first.until > now {
			wait = time.Duration(first.until - now)
			break
		}
		all.resting.Remove(all.resting.Front())
		due = append(due, first.share)
	}
	all.mu.Unlock()
	for _, s := range due {
		all.schedule(s)
	}
	if wait > 0 {
		all.cfg.Clock.Source.AfterFunc(wait, all.wake)
	}
}

// Applied is called after a queued write of s has been applied. It gives the write's slot to the next share.
func (all *Shares) Applied(s *Share) {
	all.rest(s)
	all.freeSlot()
	all.advance()
}

// Apply makes c add the pending additions of s to the entry that the replica has now. It then calls step, which must pass
// c to the core and return the reason if the core refuses it. Apply returns that reason.
func (w *Writer) Apply(s *Share, c *core.Command, step func(core.Now) error) error {
	now := w.cfg.Jobs.Now()
	old := w.cfg.Records.Get(s.key)
	base := liveCount(old, now.Mono)
	s.mu.Lock()
	if s.deletion == 0 { // otherwise the pending additions were made after a deletion that is queued behind c
		s.taken, s.pending = s.pending, 0
		s.total = addCounts(base, s.taken)
	}
	taken, total, ttl := s.taken, s.total, s.ttl
	s.mu.Unlock()

	c.Value, c.TTL = formatCount(total), int64(ttl)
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
		w.noteWrite(s.key, base, total, ttl, now.Mono)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !isWritten && s.deletion == 0 {
		s.pending = addCounts(s.pending, taken)
	}
	if taken != 0 {
		w.cfg.Shares.Load().setErr(s, refusal)
	}
	s.taken, s.total = 0, 0
	return refusal
}

// Final iterates over the shares that have pending additions, in the order of their keys, and yields a last write for each.
// The caller must pass the write to Writer.Apply.
func (all *Shares) Final(yield func(*Share, core.Command) bool) {
	var keys []string
	for key := range all.byKey.Range {
		keys = append(keys, key.(string))
	}
	slices.Sort(keys)
	for _, key := range keys {
		s := all.find(key)
		if s == nil {
			continue
		}
		s.mu.Lock()
		c, pending := s.command(0), s.pending
		// A deletion that is still queued comes too late to be applied, so it must not hold back the final write.
		s.deletion = 0
		s.mu.Unlock()
		if pending != 0 && !yield(s, c) {
			return
		}
	}
}

// liveCount returns the count in rec, or 0 if rec is nil, is not a count, or has expired by the monotonic time now.
func liveCount(rec *core.Record, now int64) uint64 {
	if !readindex.IsLive(rec, now) {
		return 0
	}
	n, err := strconv.ParseUint(rec.Value(), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// addCounts returns a+b, or math.MaxUint64 if the sum is larger.
func addCounts(a, b uint64) uint64 { return a + min(b, math.MaxUint64-a) }

func formatCount(n uint64) string { return strconv.FormatUint(n, 10) }
