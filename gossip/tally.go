package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"sync/atomic"
	"time"
)

// tallyInterval is the minimum time between two writes of one Tally.
const tallyInterval = 250 * time.Millisecond

// A Tally is what one run of a node has added to a cluster-wide count. It is an advanced building block; most
// programs should use package counter, which sums the tallies of all nodes. It is safe for concurrent use.
//
// The node publishes the count in decimal, under a key that no other run of any node uses. It writes the first
// addition immediately, later ones at most every 250 ms, and the final count when it leaves or stops. A write that is
// refused because of [Limits] is logged and retried.
type Tally struct {
	g     *Gossip
	key   string
	count atomic.Uint64

	// publishing is true while a call to publish is running or scheduled. There is never more than one, so the
	// counts are written in increasing order.
	publishing atomic.Bool
	refused    bool // the last write was refused, and that has been logged; only publish uses it
}

// Tally returns this run's [Tally] for the given name. Calls with the same name return the same Tally. The error
// wraps [ErrBadKey] if name is empty or does not yield a valid key.
func (g *Gossip) Tally(name string) (*Tally, error) {
	key := MakeKey(name, fmt.Sprintf("%016x", g.coreConfig().Instance))
	if err := cmp.Or(g.checkInfo(name, 0), g.checkInfo(key, 0)); err != nil {
		return nil, fmt.Errorf("count %s: %w", quoted(name), err)
	}
	t, _ := g.owned.tallies.LoadOrStore(key, &Tally{g: g, key: key})
	return t.(*Tally), nil
}

// Key returns the key under which the count is published: the name, a colon and 16 hexadecimal digits.
func (t *Tally) Key() string { return t.key }

// Count returns the sum of all additions to t, whether or not they have been published.
func (t *Tally) Count() uint64 { return t.count.Load() }

// Add adds n to the count, which saturates at [math.MaxUint64]. It never blocks. Additions made after the node has
// left or begun to stop are not published.
func (t *Tally) Add(n uint64) {
	if n == 0 {
		return
	}
	for {
		old := t.count.Load()
		if t.count.CompareAndSwap(old, old+min(n, math.MaxUint64-old)) {
			break
		}
	}
	if !t.publishing.Load() && t.publishing.CompareAndSwap(false, true) {
		t.publish()
	}
}

// publish writes the count, and runs again every tallyInterval until the replica has the current count. Reading the
// count back detects a write that the event loop refused after AddInfo had returned.
func (t *Tally) publish() {
	count := t.Count()
	value := formatCount(count)
	if published, _ := t.g.GetInfo(t.key); string(published) == value {
		t.publishing.Store(false)
		// An Add since the count was read has seen t.publishing set, and relies on this call.
		if t.Count() == count || !t.publishing.CompareAndSwap(false, true) {
			return
		}
		value = formatCount(t.Count())
	}
	err := t.g.AddInfo(t.key, []byte(value), 0)
	if errors.Is(err, ErrStopped) {
		return
	}
	if err != nil && !t.refused {
		t.g.report(logEvent{level: slog.LevelWarn, text: "cannot publish a counter; retrying", key: t.key, err: err})
	}
	t.refused = err != nil
	t.g.cfg.Clock.AfterFunc(tallyInterval, t.publish)
}

func formatCount(n uint64) string { return strconv.FormatUint(n, 10) }
