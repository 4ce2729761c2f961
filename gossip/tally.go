package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/tally"
)

// minTallyTTL is the minimum that package counter documents. It must be several times tally.Interval, so that the entry of
// a busy tally does not expire between two writes.
const minTallyTTL = time.Second

// tallyHandle implements [hook.Tally].
type tallyHandle struct {
	shares *tally.Shares
	key    string
	ttl    time.Duration

	// latest spares Add a lookup. It is nil, or a share of key that may have been retired.
	latest atomic.Pointer[tally.Share]
}

// newTally implements [hook.Tallies.Open].
func (g *Gossip) newTally(name string, ttl time.Duration) (*tallyHandle, error) {
	all := g.shares()
	key := all.Key(name)
	err := cmp.Or(g.checkInfo(name, 0), g.checkInfo(key, 0))
	if err == nil { // the hexadecimal digits of a run can all be decimal, and then complete a key such as "node:7"
		err = g.checkReserved(newWrite(MakeKey(name, "1"), nil, 0))
	}
	if err == nil && ttl != 0 && ttl < minTallyTTL {
		err = fmt.Errorf("%w: TTL is %v, want zero or at least %v", ErrConfig, ttl, minTallyTTL)
	}
	if err != nil {
		return nil, fmt.Errorf("count %s: %w", quoted(name), err)
	}
	if ttl > maxFiniteTTL {
		ttl = 0
	}
	return &tallyHandle{shares: all, key: key, ttl: ttl}, nil
}

// Key returns the key under which the count is published: the name, a colon and 16 hexadecimal digits.
func (t *tallyHandle) Key() string { return t.key }

// Count returns the sum of all additions to t, whether or not they have been published, except for those that have
// been deleted or have expired.
func (t *tallyHandle) Count() uint64 { return t.shares.Count(t.key) }

// Add adds n to the count, which saturates at [math.MaxUint64]. It never blocks. Additions made after the node has
// left or begun to stop are not published.
func (t *tallyHandle) Add(n uint64) {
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
			Pause:   g.cfg.Timers.Counter,
			Clock:   &g.clock,
			Records: g.records,
			Post:    g.inbox.call,
			Report:  g.report,
			Submit: func(s *tally.Share, c core.Command, isQuiet bool) error {
				return g.submit(&command{Command: c, share: s, isQuiet: isQuiet})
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
	if limit, ok := errors.AsType[*LimitError](err); ok && limit.Limit == LimitWriteRate {
		return limit.RetryAfter, limit
	}
	return 0, nil
}
