package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"
	"weak"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/tally"
)

// minTallyTTL is the minimum that package counter documents. It must be several times tally.Interval, so that the entry of
// a busy Tally does not expire between two writes.
const minTallyTTL = time.Second

// A Tally is what one run of a node has added to a cluster-wide count, and not the total of all nodes. It is safe
// for concurrent use, and need not be closed.
//
// The node publishes the count in decimal, under a key that no other run of any node uses. It writes the first
// addition immediately, later ones at most every 250 ms, and the final count when it leaves or stops. The writes may
// use the capacity that [Limits] reserves for running the cluster. A write that is still refused is logged and
// retried.
//
// If the entry is deleted or expires, the count starts again from zero. The entry keeps the version of its first
// write, so that a deletion wins against concurrent additions. [Info.Stamp], [Info.Age] and [Info.TTL] therefore
// count from that first write.
//
// Deprecated: Use package [github.com/grapevine-go/grapevine/gossip/counter], which also sums the counts of all nodes.
type Tally struct {
	shares *tally.Shares
	key    string
	ttl    time.Duration

	// latest spares Add a lookup. It is nil, or a share of key that may have been retired.
	latest atomic.Pointer[tally.Share]
}

// Tally returns this run's [Tally] for the given name. Calls with the same name return the same Tally. The error
// wraps [ErrBadKey] if name is empty or does not yield a valid key.
//
// Deprecated: Use package [github.com/grapevine-go/grapevine/gossip/counter], which also sums the counts of all nodes.
func (g *Gossip) Tally(name string) (*Tally, error) {
	t, err := g.newTally(name, 0)
	if err != nil {
		return nil, err
	}

	// A Tally holds no part of the count, so it makes no difference when the garbage collector frees it.
	handles := g.owned.tallies
	key := t.key
	p := weak.Make(t)
	for {
		old, found := handles.LoadOrStore(key, p)
		if !found {
			runtime.AddCleanup(t, func(key string) { handles.CompareAndDelete(key, p) }, key)
			return t, nil
		}
		if same := old.(weak.Pointer[Tally]).Value(); same != nil {
			return same, nil
		}
		handles.CompareAndDelete(key, old)
	}
}

// newTally implements [hook.Tallies.Open].
func (g *Gossip) newTally(name string, ttl time.Duration) (*Tally, error) {
	all := g.shares()
	key := all.Key(name)
	err := cmp.Or(g.checkInfo(name, 0), g.checkInfo(key, 0))
	if err == nil && ttl != 0 && ttl < minTallyTTL {
		err = fmt.Errorf("%w: TTL is %v, want zero or at least %v", ErrConfig, ttl, minTallyTTL)
	}
	if err != nil {
		return nil, fmt.Errorf("count %s: %w", quoted(name), err)
	}
	if ttl > maxFiniteTTL {
		ttl = 0
	}
	return &Tally{shares: all, key: key, ttl: ttl}, nil
}

// Key returns the key under which the count is published: the name, a colon and 16 hexadecimal digits.
func (t *Tally) Key() string { return t.key }

// Count returns the sum of all additions to t, whether or not they have been published, except for those that have
// been deleted or have expired.
func (t *Tally) Count() uint64 { return t.shares.Count(t.key) }

// Add adds n to the count, which saturates at [math.MaxUint64]. It never blocks. Additions made after the node has
// left or begun to stop are not published.
func (t *Tally) Add(n uint64) {
	if n == 0 {
		return
	}
	for s := t.latest.Load(); s == nil || !t.shares.Add(s, n, t.ttl); {
		s = t.shares.Open(t.key)
		t.latest.Store(s)
	}
}

// shares returns the shares of g, which are created on first use.
func (g *Gossip) shares() *tally.Shares {
	if g.owned.shares.Load() == nil {
		g.owned.shares.CompareAndSwap(nil, tally.NewShares(tally.Config{
			Suffix:  fmt.Sprintf("%s%016x", separator, g.coreConfig().Instance),
			Slots:   max(1, g.cfg.Limits.Commands/8),
			Clock:   &g.clock,
			Records: g.records,
			Post:    g.inbox.call,
			Report:  g.report,
			Submit: func(s *tally.Share, c core.Command, isQuiet bool) error {
				return g.submit(&command{Command: c, writeArgs: writeArgs{share: s, isQuiet: isQuiet}})
			},
			ErrStopped: ErrStopped,
			ErrLimit:   ErrLimit,
			RateLimit:  rateLimit,
		}))
	}
	return g.owned.shares.Load()
}

// rateLimit implements tally.Config.RateLimit.
func rateLimit(err error) (wait time.Duration, cause error) {
	var limit *LimitError
	if errors.As(err, &limit) && limit.Limit == LimitWriteRate {
		return limit.RetryAfter, limit
	}
	return 0, nil
}
