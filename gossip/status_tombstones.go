package gossip

import (
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// tombstoneStatus is the part of Status that describes the tombstones. The loop updates it after each step, and any
// goroutine may read it.
type tombstoneStatus struct {
	count     atomic.Int64
	prefix    atomic.Pointer[string] // see core.TombstoneUse; nil before the first step
	evictedTo atomic.Int64           // likewise; valid if prefix is not nil
}

// update copies the state of c.
func (t *tombstoneStatus) update(c *core.Core) {
	use := c.TombstoneUse()
	storeIfChanged(&t.count, int64(c.Tombstones()))
	storeIfChanged(&t.evictedTo, use.EvictedTo)
	if old := t.prefix.Load(); old == nil || *old != use.Prefix {
		prefix := use.Prefix // a copy, so that use does not escape to the heap
		t.prefix.Store(&prefix)
	}
}

// retention returns the values of Status.Retention and Status.BusyPrefix.
func (g *Gossip) retention() (_ time.Duration, busyPrefix string) {
	full := core.Retention(int64(g.cfg.Timers.TombstoneTTL))
	prefix := g.tombstones.prefix.Load()
	if prefix == nil {
		return time.Duration(full), ""
	}
	if at := g.tombstones.evictedTo.Load(); at != math.MinInt64 {
		full = min(full, max(0, g.now().Mono-at))
	}
	return time.Duration(full), *prefix
}

// logCrowdedTombstones warns that the node will soon evict tombstones.
func (l *loop) logCrowdedTombstones() {
	use, limits := l.core.TombstoneUse(), l.g.coreLimits()
	l.log.Report(nodelog.Event{Level: slog.LevelWarn, Text: "tombstones are approaching their budget",
		Args: []any{"tombstones", l.core.Tombstones(), "limit", limits.Retained(), "prefix", use.Prefix,
			"oldest", time.Duration(use.Oldest).Round(time.Second),
			"hint", "the oldest tombstones with this prefix will be evicted; delete fewer such keys, " +
				"or raise Limits.Tombstones (Limits.Bytes if there are far fewer than the limit)"}})
}

// logEvictedTombstones reports the DeletionsEvicted event e.
func (l *loop) logEvictedTombstones(e coreEvent) {
	l.stats.tombstonesEvicted.Add(uint64(e.Count))
	retention, prefix := l.g.retention()
	err, args := errEvictedForOrigins, []any{"retention", retention.Round(time.Second)}
	if e.Text != "origins" {
		err, args = errEvicted, append(args, "prefix", prefix)
	}
	l.log.Report(nodelog.Event{Level: slog.LevelError, Peer: e.peer.logged(), AboutSelf: true, Err: err,
		Args: []any{"what", "deletions"}, LateArgs: args, Text: "limit reached", Variant: "deletions" + e.Text})
}
