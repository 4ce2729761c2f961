package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// A key whose timestamp is in the future rejects every correct version until that time. An ordinary write does not help,
// because it must take a still later timestamp in order to win. A write with a lower timestamp can replace only a tombstone,
// so a repair has two steps: it deletes the key, and then overrides that deletion.

// repairPings is the time between the two steps of a repair, in ping intervals. A link sends only the latest record of a key,
// so a node that has not received the tombstone by then keeps the old value, and spreads it again. The time covers the loss
// of a link, and the delay with which nodes persist changes.
const repairPings = 5

// errRepairOvertaken reports that a key got a timestamp in the future again between the two steps of a repair.
var errRepairOvertaken = errors.New("another write gave the key a timestamp in the future during the repair; " +
	"stop that writer, and try again")

// repair performs a Put with WriteOptions.Repair.
func (g *Gossip) repair(ctx context.Context, key string, val []byte, opts *WriteOptions) error {
	if opts.Version.IsZero() || opts.NoWait {
		return fmt.Errorf("%w: Repair requires a Version, and cannot be combined with NoWait", ErrConfig)
	}
	put := func(repairs bool) (isBlocked bool, err error) {
		c := newPut(key, val, opts)
		c.Repairs, c.isQuiet = repairs, true
		if err := g.acknowledge(ctx, c, opts); err != nil {
			return false, err
		}
		return c.isBlocked, nil
	}
	// The first attempt also checks the arguments, so that an invalid call deletes nothing.
	if isBlocked, err := put(false); !isBlocked {
		return err
	}
	if err := g.acknowledge(ctx, newDeletion(key), &WriteOptions{Stored: opts.Stored, Replicas: opts.Replicas}); err != nil {
		return err
	}
	if err := g.pause(ctx, repairPings*g.cfg.Timers.Ping); err != nil {
		return err
	}
	if isBlocked, err := put(true); !isBlocked {
		return err
	}
	return errRepairOvertaken
}

// versionBlocked logs and counts the versioned write c, which had no effect because the timestamp of rec is in the future.
func (l *loop) versionBlocked(c *command, rec *core.Record) {
	if c.isBlocked = true; c.isQuiet {
		return
	}
	l.stats.versionsBlocked.Add(1)
	l.log.Report(nodelog.Event{Level: slog.LevelWarn, Key: c.Key,
		Text: "versioned write had no effect because the key has a timestamp in the future",
		Args: []any{"version", time.Unix(0, c.Stamp.Wall).UTC(), "stamp", time.Unix(0, rec.Stamp().Wall).UTC(),
			"hint", "if that timestamp is a mistake, Put the key with WriteOptions.Repair (for gossipd, put --repair)"}})
}
