package gossip

import (
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// logMissedWithdrawals warns that this node has missed withdrawals that the given peer has evicted.
func (l *loop) logMissedWithdrawals(peer Peer) {
	l.warnOfWithdrawals(peer, l.now(), "it was out of contact for longer than its peers retain withdrawals; restart it, "+
		"or raise Limits.Tombstones (Limits.Bytes if there are far fewer than the limit)")
}

// warnOfWithdrawals warns that this node has missed withdrawals, unless it holds no entry that they could have ended.
func (l *loop) warnOfWithdrawals(peer Peer, now core.Now, hint string) {
	until := l.hider.HeldUntil(l.clock.LastStep())
	if until == 0 {
		return
	}
	l.stats.retentionExceeded.Add(1)
	l.log.Report(nodelog.Event{
		Level: slog.LevelWarn,
		Text:  "node may list announcements that have been withdrawn",
		Peer:  peer.logged(),
		Args:  []any{"until", time.Unix(0, now.Wall).Add(time.Duration(until - now.Mono)), "hint", hint},
	})
}

// logCrowdedTombstones warns that the node will soon evict exposed tombstones.
func (l *loop) logCrowdedTombstones() {
	use := l.core.TombstoneUse()
	l.log.Report(nodelog.Event{
		Level: slog.LevelWarn,
		Text:  "tombstones are approaching their budget",
		Args: []any{
			"tombstones", l.core.Tombstones(),
			"prefix", use.Prefix,
			"oldest", time.Duration(use.Oldest).Round(time.Second),
			"hint", "the oldest tombstones with this prefix will be evicted although an absent node may need them; " +
				"raise Limits.Tombstones (Limits.Bytes if there are far fewer than eight times the limit)",
		},
	})
}

// logEvictedTombstones reports the DeletionsEvicted event e, with the time before which a node must not have gone missing.
func (l *loop) logEvictedTombstones(e coreEvent) {
	l.stats.tombstonesEvicted.Add(uint64(e.Count))
	retention, prefix := l.g.retention()
	err := errEvictedForOrigins
	since := time.Unix(0, l.now().Wall).Add(-retention).UTC()
	args := []any{"retention", retention.Round(time.Second), "stale_if_absent_before", since.Truncate(time.Second).Add(time.Second)}
	if e.Text != "origins" {
		err = errEvicted
		args = append(args, "prefix", prefix)
	}

	l.log.Report(nodelog.Event{
		Level:     slog.LevelError,
		Text:      "limit reached",
		Peer:      e.peer.logged(),
		AboutSelf: true,
		Err:       err,
		Args:      []any{"what", "deletions"},
		LateArgs:  args,
		Variant:   "deletions" + e.Text,
	})
}
