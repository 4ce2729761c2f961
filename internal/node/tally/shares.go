package tally

import (
	"container/list"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

// A Share holds this run's additions to one count that are not in the replica yet. The count is the live entry plus these
// additions, so a deleted or expired total is not remembered, and an idle name needs no Share. A caller gets one from
// [Shares.Open], and may keep it and use it from any goroutine.
//
// An active share goes through a cycle: it waits for its turn, its write is queued, the loop applies the write, and it
// rests; see Shares.pauseAfter. If nothing is pending by then, it is retired, and the next addition opens a new share.
type Share struct {
	key string

	mu      sync.Mutex    // guards the fields below; acquired after the lock of the node's command queue and Shares.mu
	pending uint64        // the additions that no write has taken
	ttl     time.Duration // of the next write, or 0 if the entry does not expire
	err     error         // why the last write was refused, or nil
	pause   time.Duration // how long the share rests after the write that the loop has applied last

	// While the loop applies a write, taken holds the additions that the write has taken from pending, and total is the
	// value of the write. Otherwise both are zero.
	taken, total uint64

	// deletion is the Command.N of the last queued deletion of key by this node, or 0 if none is queued.
	deletion uint64

	// addedAt is the monotonic time at which the node noticed the last addition. Add only sets isFresh, because reading
	// the clock would cost more than all of its other work.
	addedAt int64
	isFresh bool

	isActive  bool // whether the share is in a cycle
	isRetired bool // whether the share has been removed from Shares.byKey, which is final
}

// Shares collects the additions to all counts of a node, and decides when each is written. It is safe for concurrent use.
type Shares struct {
	cfg   Config
	byKey sync.Map // maps a key to its *Share, unless that is retired

	mu      sync.Mutex // guards the fields below
	waiting list.List  // of *Share, in the order of their turns
	queued  int        // number of writes in the command queue
	paused  error      // the refusal because of which all shares wait for a timer, or nil

	// resting has a list of restingShare for each length of pause, so that each list is in order of time. No list is empty, and a
	// call to wake is due for each.
	resting map[time.Duration]*list.List
}

// NewShares returns a Shares without additions.
func NewShares(cfg Config) *Shares {
	return &Shares{cfg: cfg, resting: make(map[time.Duration]*list.List)}
}

// Key returns the key under which this run publishes the count with the given name.
func (all *Shares) Key(name string) string { return name + all.cfg.Suffix }

// owns reports whether key has the form of one of the shares. It returns false if all is nil.
func (all *Shares) owns(key string) bool {
	return all != nil && strings.HasSuffix(key, all.cfg.Suffix)
}

// find returns the share of key, or nil.
func (all *Shares) find(key string) *Share {
	v, _ := all.byKey.Load(key)
	s, _ := v.(*Share)
	return s
}

// Open returns the share of key, which it creates if necessary. The key must be a result of [Shares.Key]. The share may be retired
// at any time, so the caller must check the result of [Shares.Add].
func (all *Shares) Open(key string) *Share {
	if s := all.find(key); s != nil {
		return s
	}
	s, _ := all.byKey.LoadOrStore(key, &Share{key: key})
	return s.(*Share)
}

// openLocked returns the share of key, which is not retired. The caller must unlock its mu.
func (all *Shares) openLocked(key string) *Share {
	for {
		s := all.Open(key)
		s.mu.Lock()
		if !s.isRetired {
			return s
		}
		s.mu.Unlock()
	}
}

// retireIfIdle forgets s unless it is in use. The caller must hold s.mu.
func (all *Shares) retireIfIdle(s *Share) {
	if !s.isActive && s.deletion == 0 {
		s.isRetired = true
		all.byKey.Delete(s.key)
	}
}

// Add adds n to s, saturating at [math.MaxUint64], and does not wait for the write. The entry expires ttl after its last write,
// or never if ttl is zero. If s is retired, Add does nothing and returns false. The caller must then open the share again.
func (all *Shares) Add(s *Share, n uint64, ttl time.Duration) bool {
	s.mu.Lock()
	if s.isRetired {
		s.mu.Unlock()
		return false
	}
	wasActive := s.isActive
	s.pending = addCounts(s.pending, n)
	s.ttl = ttl
	s.isFresh = true
	s.isActive = true
	s.mu.Unlock()

	if !wasActive {
		all.schedule(s)
	}
	return true
}

// Count returns this run's count under key, including the additions that have not been published.
func (all *Shares) Count(key string) uint64 {
	for {
		s := all.find(key)
		now := all.cfg.Clock.Now().Mono
		if s == nil {
			return liveCount(all.cfg.Records.Get(key), now)
		}

		s.mu.Lock()
		n := all.countOf(s, now)
		isRetired := s.isRetired
		s.mu.Unlock()
		if !isRetired {
			return n
		}
	}
}

// countOf returns the count of s at the monotonic time now. The caller must hold s.mu.
func (all *Shares) countOf(s *Share, now int64) uint64 {
	switch {
	case s.deletion != 0: // the entry is about to be deleted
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

// formatCount returns the value of an entry with the count n.
func formatCount(n uint64) string { return strconv.FormatUint(n, 10) }
