package tally

import (
	"container/list"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// Interval is the minimum time between two writes of one share. Only the writes of [Shares.Final] may follow sooner.
// It also paces the retries of a refused write, whatever [Config.Pause] is. The documentation of gossip.Timers.Counter states its value.
const Interval = 250 * time.Millisecond

// schedule begins a cycle of the active share s, or retires s if it has nothing to publish.
func (all *Shares) schedule(s *Share) {
	isActive := all.review(s)
	if !isActive {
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
	if mustWait {
		return
	}

	isQueued := all.submit(s)
	if !isQueued {
		// Another share may have begun to wait for the slot. Leave that share to the loop, so that Add stays cheap.
		all.cfg.Post(all.advance)
	}
}

// review drops the pending additions of s if their TTL has ended, and reports whether any remain. If none do, s
// ceases to be active.
func (all *Shares) review(s *Share) bool {
	now := all.cfg.Clock.Now().Mono
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.isFresh {
		s.addedAt = now
		s.isFresh = false
	}
	if s.ttl > 0 && now-s.addedAt >= int64(s.ttl) {
		s.pending = 0
	}

	// A write of Final is made outside the cycle, so one may be in progress. If it is refused, taken becomes pending again.
	s.isActive = s.pending != 0 || s.taken != 0
	if !s.isActive {
		s.err = nil
		all.retireIfIdle(s)
	}
	return s.isActive
}

// hasSlot reports whether another write may be queued. The caller must hold all.mu.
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

		isActive := all.review(s)
		if isActive {
			all.submit(s)
		} else {
			all.freeSlot()
		}
	}
}

// freeSlot records that a write has left the command queue, or has not entered it.
func (all *Shares) freeSlot() {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.queued--
}

// submit queues a write of s, for which the caller has taken a slot. If the write is refused, submit frees the slot,
// arranges a retry unless the node has stopped, and returns false.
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
	isFirst := all.noteRefusal(s, err)
	if isFirst && !isStopped {
		// Passing the key as an argument makes the log's rate limit apply to all counters together.
		all.cfg.Report(nodelog.Event{
			Level: slog.LevelWarn,
			Text:  "cannot publish a counter; retrying",
			Args:  []any{"key", s.key},
			Err:   err,
		})
	}

	wait, cause := all.cfg.RateLimit(err)
	switch {
	case isStopped: // no retry can succeed
	case cause != nil:
		all.pause(s, wait, cause)
	default: // the writes of other shares may still fit, so they need not wait
		all.rest(s, Interval)
	}
	all.freeSlot()
	return false
}

// command returns a write of the given count. The caller must hold s.mu.
func (s *Share) command(count uint64) core.Command {
	return core.Command{
		Op:      core.OpAdd,
		Key:     s.key,
		Value:   formatCount(count),
		TTL:     int64(s.ttl),
		Reserve: true,
		IsShare: true,
	}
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

// pausesPerTTL is the number of writes that a busy share makes at least within its TTL, so that its entry does not expire between
// two of them. The documentation of gossip.Timers.Counter states its value.
const pausesPerTTL = 4

// pauseAfter returns how long a share rests after it has written an entry with the given TTL. Rounding limits the number of
// different pauses, each of which needs a timer.
func (all *Shares) pauseAfter(ttl time.Duration) time.Duration {
	if ttl == 0 {
		return all.cfg.Pause
	}
	return min(all.cfg.Pause, max(Interval, (ttl/pausesPerTTL).Truncate(Interval)))
}

// rest ends a cycle of s, and begins the next one after the pause. All shares with the same pause use one timer, because each timer
// that fires starts a goroutine, and the runtime keeps memory for the largest number of goroutines that it has ever had.
func (all *Shares) rest(s *Share, pause time.Duration) {
	until := all.cfg.Clock.Now().Mono + int64(pause)
	all.mu.Lock()
	resting, hasTimer := all.resting[pause]
	if !hasTimer {
		resting = list.New()
		all.resting[pause] = resting
	}
	resting.PushBack(restingShare{s, until})
	all.mu.Unlock()

	if !hasTimer {
		all.cfg.Clock.Source.AfterFunc(pause, func() { all.wake(pause) })
	}
}

// wake begins the next cycle of the shares that have rested for the given pause, and sets the timer for the remaining ones.
func (all *Shares) wake(pause time.Duration) {
	now := all.cfg.Clock.Now().Mono
	var due []*Share
	var wait time.Duration

	all.mu.Lock()
	resting := all.resting[pause]
	for resting.Len() > 0 {
		first := resting.Front().Value.(restingShare)
		if first.until > now {
			wait = time.Duration(first.until - now)
			break
		}
		resting.Remove(resting.Front())
		due = append(due, first.share)
	}
	if resting.Len() == 0 {
		delete(all.resting, pause)
	}
	all.mu.Unlock()

	for _, s := range due {
		all.schedule(s)
	}
	if wait > 0 {
		all.cfg.Clock.Source.AfterFunc(wait, func() { all.wake(pause) })
	}
}

// Applied lets s rest, and gives the slot of its write to the next share. The event loop calls it once for each write that
// [Config.Submit] has queued, after [Writer.Apply], whether or not the core has accepted the write.
func (all *Shares) Applied(s *Share) {
	s.mu.Lock()
	pause := s.pause
	s.mu.Unlock()

	all.rest(s, pause)
	all.freeSlot()
	all.advance()
}

// Final iterates over the shares that have pending additions, in the order of their keys, and yields a last write for each.
// The event loop calls it when the node leaves or stops. It must pass each write to [Writer.Apply], and must not call
// [Shares.Applied], because these writes take no slot.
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
		c := s.command(0) // Apply sets the value
		pending := s.pending
		// A deletion that is still queued comes too late to be applied, so it must not hold back the final write.
		s.deletion = 0
		s.mu.Unlock()

		if pending == 0 {
			continue
		}
		if !yield(s, c) {
			return
		}
	}
}
