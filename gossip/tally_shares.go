package gossip

import (
	"container/list"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// shareInterval is the minimum time between two writes of one share.
const shareInterval = 250 * time.Millisecond

// A tallyShare, or share for short, holds the additions to one Tally that are not in the replica yet. The count is the
// live entry plus these additions, so a deleted or expired total is not remembered, and an idle name needs no share.
//
// An active share goes through a cycle: it waits for its turn, its write is queued, the loop applies the write, and it
// rests for shareInterval. If nothing is pending by then, it is retired, and the next addition opens a new share.
type tallyShare struct {
	key string

	mu      sync.Mutex // guards the fields below; acquired after commands.mu and tallyShares.mu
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

// tallyShares publishes the additions to the tallies of a node. It is safe for concurrent use.
type tallyShares struct {
	*env
	records *readindex.Index
	enqueue func(*command) error // Gossip.submit

	suffix string   // what this run appends to a name to form its key
	byKey  sync.Map // maps a key to its *tallyShare, unless that is retired

	// handles maps a key to a weak.Pointer[Tally]. It is a separate allocation, because the cleanup of a Tally refers to
	// it and must not keep the node in memory.
	handles *sync.Map

	mu      sync.Mutex // guards the fields below
	waiting list.List  // of *tallyShare, in the order of their turns
	resting list.List  // of restingShare, in order of time; a call to wake is due if the list is not empty
	queued  int        // number of writes in the command queue
	paused  error      // the refusal because of which all shares wait for a timer, or nil
}

// shares returns the shares of g, which are created on first use.
func (g *Gossip) shares() *tallyShares {
	if g.owned.shares.Load() == nil {
		suffix := fmt.Sprintf("%s%016x", separator, g.coreConfig().Instance)
		g.owned.shares.CompareAndSwap(nil, &tallyShares{env: &g.env, records: g.records, enqueue: g.submit,
			suffix: suffix, handles: new(sync.Map)})
	}
	return g.owned.shares.Load()
}

// sharesOf returns the node's shares if key has the form of one of them, and otherwise nil.
func (o *owned) sharesOf(key string) *tallyShares {
	if all := o.shares.Load(); all != nil && strings.HasSuffix(key, all.suffix) {
		return all
	}
	return nil
}

// find returns the share of key, or nil.
func (all *tallyShares) find(key string) *tallyShare {
	v, _ := all.byKey.Load(key)
	s, _ := v.(*tallyShare)
	return s
}

// open returns the share of key, which it creates if necessary. The share may be retired before the caller locks it.
func (all *tallyShares) open(key string) *tallyShare {
	if s := all.find(key); s != nil {
		return s
	}
	s, _ := all.byKey.LoadOrStore(key, &tallyShare{key: key})
	return s.(*tallyShare)
}

// retireIfIdle forgets s unless it is in use. The caller must hold s.mu.
func (all *tallyShares) retireIfIdle(s *tallyShare) {
	if !s.isActive && s.deletion == 0 {
		s.isRetired = true
		all.byKey.Delete(s.key)
	}
}

// add adds n to s. It returns false, and does nothing, if s is retired.
func (all *tallyShares) add(s *tallyShare, n uint64, ttl time.Duration) bool {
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

// count returns the count under key, including the pending additions.
func (all *tallyShares) count(key string) uint64 {
	for {
		s, now := all.find(key), all.now().Mono
		if s == nil {
			return liveCount(all.records.Get(key), now)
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
func (all *tallyShares) countOf(s *tallyShare, now int64) uint64 {
	switch {
	case s.deletion != 0:
		return s.pending
	case s.taken != 0: // the replica may or may not have the write yet
		return addCounts(s.total, s.pending)
	}
	return addCounts(liveCount(all.records.Get(s.key), now), s.pending)
}

// refusal returns the error that keeps the pending additions under key from being published, or nil.
func (all *tallyShares) refusal(key string) error {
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
func (all *tallyShares) schedule(s *tallyShare) {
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
		all.inbox.call(all.advance) // another share may have begun to wait for the slot; Add must not do its work
	}
}

// review drops the pending additions of s if their TTL has ended, and reports whether any remain. If none do, s
// ceases to be active.
func (all *tallyShares) review(s *tallyShare) bool {
	now := all.now().Mono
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
func (all *tallyShares) hasSlot() bool {
	return all.paused == nil && all.queued < max(1, all.cfg.Limits.Commands/8)
}

// advance queues the writes of the waiting shares, as far as the limits allow.
func (all *tallyShares) advance() {
	for {
		all.mu.Lock()
		if all.waiting.Len() == 0 || !all.hasSlot() {
			all.mu.Unlock()
			return
		}
		s := all.waiting.Remove(all.waiting.Front()).(*tallyShare)
		all.queued++
		all.mu.Unlock()
		if all.review(s) {
			all.submit(s)
		} else {
			all.freeSlot()
		}
	}
}

func (all *tallyShares) freeSlot() {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.queued--
}

// submit queues a write of s, for which the caller has taken a slot. If the write is refused, submit frees the slot,
// arranges a retry and returns false.
func (all *tallyShares) submit(s *tallyShare) bool {
	now := all.now().Mono
	s.mu.Lock()
	// The value is provisional. A deletion may arrive while the write is queued, so the loop computes it again.
	c := s.command(all.countOf(s, now))
	c.isQuiet = s.err != nil // the first refusal has been logged
	s.mu.Unlock()
	err := all.enqueue(c)
	if err == nil {
		return true
	}
	isStopped := errors.Is(err, ErrStopped)
	if s.noteRefusal(err) && !isStopped {
		// Passing the key as an argument makes the log's rate limit apply to all counters together.
		all.report(nodelog.Event{Level: slog.LevelWarn, Text: "cannot publish a counter; retrying", Args: []any{"key", s.key},
			Err: err})
	}
	var limit *LimitError
	switch {
	case isStopped:
	case errors.As(err, &limit) && limit.Limit == LimitWriteRate:
		all.pause(s, limit)
	default: // the writes of other shares may still fit, so they need not wait
		all.rest(s)
	}
	all.freeSlot()
	return false
}

// command returns a write of the given count. The caller must hold s.mu.
func (s *tallyShare) command(count uint64) *command {
	return &command{writeArgs: writeArgs{share: s},
		Command: core.Command{Op: core.OpAdd, Key: s.key, Value: formatCount(count), TTL: int64(s.ttl), Reserve: true, IsShare: true}}
}

// noteRefusal records that a write of s was refused, and reports whether the previous write had been accepted.
func (s *tallyShare) noteRefusal(err error) (isFirst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isFirst = s.err == nil
	s.setErr(err)
	return isFirst
}

// setErr records the result of a write. A retry after the node has left does not replace the reason why the final
// write failed. The caller must hold s.mu.
func (s *tallyShare) setErr(err error) {
	if !errors.Is(err, ErrStopped) || !errors.Is(s.err, ErrLimit) {
		s.err = err
	}
}

// pause makes all shares wait after the write rate has refused s. The share keeps its turn; if each share retried on a
// timer of its own, the same few would win every time.
func (all *tallyShares) pause(s *tallyShare, limit *LimitError) {
	all.mu.Lock()
	all.waiting.PushFront(s)
	wasPaused := all.paused != nil
	all.paused = limit
	all.mu.Unlock()
	if wasPaused {
		return
	}
	// The rate allows a burst, so a longer wait costs no writes, and causes fewer refusals.
	all.cfg.Clock.AfterFunc(max(limit.RetryAfter, shareInterval), func() {
		all.mu.Lock()
		all.paused = nil
		all.mu.Unlock()
		all.advance()
	})
}

// A restingShare is a share whose next cycle begins at the monotonic time until.
type restingShare struct {
	share *tallyShare
	until int64
}

// rest ends a cycle of s. All resting shares use one timer, because each timer that fires starts a goroutine, and the
// runtime keeps memory for the largest number of goroutines that it has ever had.
func (all *tallyShares) rest(s *tallyShare) {
	until := all.now().Mono + int64(shareInterval)
	all.mu.Lock()
	all.resting.PushBack(restingShare{s, until})
	isFirst := all.resting.Len() == 1
	all.mu.Unlock()
	if isFirst {
		all.cfg.Clock.AfterFunc(shareInterval, all.wake)
	}
}

// wake begins the next cycle of the shares that have rested, and sets the timer for the remaining ones.
func (all *tallyShares) wake() {
	now := all.now().Mono
	var due []*tallyShare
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
		all.cfg.Clock.AfterFunc(wait, all.wake)
	}
}

// writeShare applies the queued write c of a share, and gives its slot to the next share.
func (u *upkeep) writeShare(c *command) {
	_ = u.applyShare(c) // the next cycle retries a refused write
	all := u.owned.shares.Load()
	all.rest(c.share)
	all.freeSlot()
	all.advance()
}

// applyShare makes c add the pending additions of its share to the entry that the replica has now, and passes c to the
// core. It returns the reason if the core refuses the write.
func (u *upkeep) applyShare(c *command) error {
	s, now := c.share, u.now()
	old := u.records.Get(s.key)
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
		u.continueVersion(c, old, now)
	}
	u.calls[c.N] = c
	u.stepAt(now, core.Input{Kind: core.InCommand, Command: &c.Command})

	// The core drops a write without an error if a newer deletion has arrived since the write was queued.
	rec := u.records.Get(s.key)
	isWritten := taken != 0 && rec != nil && rec != old && rec.Value() == c.Value
	if isWritten {
		u.histories.noteWrite(s.key, base, total, ttl, now.Mono)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !isWritten && s.deletion == 0 {
		s.pending = addCounts(s.pending, taken)
	}
	if taken != 0 {
		s.setErr(c.refusal)
	}
	s.taken, s.total = 0, 0
	return c.refusal
}

// finishShares publishes all pending additions, regardless of the write rate. It returns an error that wraps ErrLimit
// if some of them do not fit.
func (u *upkeep) finishShares() error {
	all := u.owned.shares.Load()
	if all == nil {
		return nil
	}
	var first error
	refused := 0
	for _, key := range sortedKeys(&all.byKey) {
		s := all.find(key)
		if s == nil {
			continue
		}
		s.mu.Lock()
		c, pending := s.command(0), s.pending
		// A deletion that is still queued comes too late to be applied, so it must not hold back the final write.
		s.deletion = 0
		s.mu.Unlock()
		if pending == 0 {
			continue
		}
		c.N, c.byUpkeep, c.isQuiet = u.commands.next(), true, true
		if err := u.applyShare(c); errors.Is(err, ErrLimit) {
			if refused++; first == nil {
				first = fmt.Errorf("%s: %w", quoted(key), err)
			}
		}
	}
	if first != nil {
		return fmt.Errorf("publish the last additions to %d of the counters: %w", refused, first)
	}
	return nil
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
