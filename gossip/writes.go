package gossip

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
	"google.golang.org/protobuf/proto"
)

// AddInfoAt is like [Gossip.AddInfo], but for data that carries its own version. The version, given by the argument
// "at", is the time when the application created this value. On every node, the write replaces only older entries,
// regardless of which node wrote them or the order in which they arrive. If two writes have the same version, the
// higher node ID wins.
//
// AddInfoAt is an advanced call for code that must not block. Otherwise, use [Gossip.Put] with
// [WriteOptions.Version].
//
// AddInfoAt sends nothing and returns nil if this node already has a newer entry, a newer tombstone, or the same
// version with the same value. Any number of nodes can therefore load the same file and write its contents. A
// tombstone that is older than [Timers.TombstoneTTL] at the time of the call is an exception: it does not block the
// write, so a deleted key can be restored from a backup.
//
// The TTL is measured from the version, and reads report the version as [Info.Stamp]. Unlike with AddInfo, local
// reads do not see the value until the node has processed the call, because only then is it known whether the write
// wins. To read your own write, use [Gossip.Put] with [WriteOptions.Version], which returns once that is known.
//
// AddInfoAt returns the same errors as AddInfo. In addition, the error wraps [ErrExpired] if the TTL has already
// elapsed, or [ErrConfig] if the version is not between the years 1970 and 2262. A version more than
// [Timers.MaxSkew] in the future is counted in [Stats.ClocksAhead], and a later AddInfo of the same key still
// replaces it.
func (g *Gossip) AddInfoAt(key string, val []byte, at time.Time, ttl time.Duration) error {
	return g.addVersion(newWrite(key, val, ttl), at)
}

// addVersion submits the write c with the given time as its version, and adds the key and version to any error.
func (g *Gossip) addVersion(c *command, at time.Time) error {
	if err := g.submitVersion(c, at); err != nil {
		return fmt.Errorf("add info %s with version %v: %w", quoted(c.Key), at, err)
	}
	return nil
}

// DeleteInfoAt is like [Gossip.DeleteInfo], but for data that carries its own version (see [Gossip.AddInfoAt]). On
// every node, it deletes the entry unless the entry's version is later than the given time. Versions up to and
// including that time are also blocked from being written again.
//
// If the key already has a tombstone with a later timestamp, DeleteInfoAt has no effect. In particular, it does not
// extend that tombstone's retention, and it does not block an AddInfoAt call that the tombstone is too old to
// block.
func (g *Gossip) DeleteInfoAt(key string, at time.Time) error {
	c := &command{Command: core.Command{Op: core.OpDelete, Key: key}}
	if err := g.submitVersion(c, at); err != nil {
		return fmt.Errorf("delete info %s with version %v: %w", quoted(key), at, err)
	}
	return nil
}

// submitVersion submits c with the given time as its timestamp. It rejects a time at the end of the timestamp
// range, because no later write could supersede it.
func (g *Gossip) submitVersion(c *command, at time.Time) error {
	if at.Unix() <= 0 || at.Unix() >= math.MaxInt64/int64(time.Second) {
		return fmt.Errorf("%w: version must be between the years 1970 and 2262", ErrConfig)
	}
	if err := g.checkAge(at, time.Duration(c.TTL)); err != nil {
		return err
	}
	c.Stamp = wire.Stamp{Wall: at.UnixNano()}
	if c.Op == core.OpDelete {
		c.Stamp.Logical = 1 // a deletion wins over a write of the same version
	}
	c.versioned = true
	g.owned.versionsQueued.Add(1)
	err := g.submit(c)
	if err != nil {
		g.owned.versionsQueued.Add(-1)
	}
	return err
}

// checkAge returns an error wrapping ErrExpired if an entry with the given timestamp and TTL has already expired.
func (g *Gossip) checkAge(at time.Time, ttl time.Duration) error {
	if age := g.cfg.Clock.Now().Round(0).Sub(at.Round(0)); ttl > 0 && age >= ttl {
		return fmt.Errorf("%w: TTL of %v has elapsed since the version's timestamp", ErrExpired, ttl)
	}
	return nil
}

// AddInfos writes any number of entries, for example everything that a program has loaded from a file. It waits
// where AddInfo would return a temporary [ErrLimit], as it does for a full command queue or [Limits.WriteRate]. When
// AddInfos returns, the entries are visible to local reads and are being sent to peers.
//
// AddInfos is an advanced call for bulk loads. To write one entry, use [Gossip.Put].
//
// An Info with a zero Stamp is written as by [Gossip.AddInfo] and overwrites any existing value, so make sure that
// restored data includes its timestamps. An Info with a Stamp is written as by [Gossip.AddInfoAt]: it replaces only
// older entries, and is skipped if it has already expired. The output of [Gossip.Infos] can therefore be copied
// unchanged to another cluster. Skipping an entry is not an error; [Gossip.Import] lists the skipped entries.
//
// The TTL of an Info decides when it expires. If TTL is zero, Expires does, except in an Info that came from a read
// (its NodeID is set), so that clearing the TTL of such an Info makes the entry permanent.
//
// If an entry cannot be written, AddInfos continues with the rest. It then returns a [*BulkError] that lists the
// failures and wraps the first of them, which is one of the errors of AddInfo, or ErrLimit if the node has
// reached [Limits.Infos]. AddInfos stops early only if ctx is done or the node stops, in which case the error wraps
// context.Cause(ctx) or [ErrStopped].
//
// AddInfos blocks until the node is running and has processed the writes. It does not wait for callbacks.
func (g *Gossip) AddInfos(ctx context.Context, infos iter.Seq2[string, Info]) error {
	return g.addAll(ctx, new(bulk), infos)
}

func (g *Gossip) addAll(ctx context.Context, b *bulk, infos iter.Seq2[string, Info]) error {
	for key, info := range infos {
		if err := g.addToBulk(ctx, b, key, info); err != nil {
			return err
		}
	}
	return g.finishBulk(ctx, b)
}

// addToBulk queues one write of the bulk operation b, waiting as submitWaiting does. It records a rejected
// write in b, and returns an error only if the whole operation must stop.
func (g *Gossip) addToBulk(ctx context.Context, b *bulk, key string, info Info) error {
	b.size++
	err := g.submitWaiting(ctx, func() error { return g.addOne(b, key, info) })
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrExpired):
		b.expired(key)
		return nil
	case errors.Is(err, ErrStopped) || ctx.Err() != nil:
		return fmt.Errorf("bulk write stopped at entry %d: %w", b.size, err)
	}
	b.refused(key, err)
	return nil
}

// finishBulk waits until the node has processed all writes of b, and returns the operation's result.
func (g *Gossip) finishBulk(ctx context.Context, b *bulk) error {
	if err := g.awaitProcessed(ctx); err != nil {
		return fmt.Errorf("bulk write stopped after queuing all %d entries: %w", b.size, err)
	}
	return b.err()
}

func (g *Gossip) addOne(b *bulk, key string, info Info) error {
	ttl, err := g.bulkTTL(key, info)
	if err != nil {
		return err
	}
	c := newWrite(key, info.Value, ttl)
	c.bulk, c.mode = b, b.mode
	if info.Stamp.IsZero() {
		return g.add(c)
	}
	return g.addVersion(c, info.Stamp)
}

func (g *Gossip) awaitProcessed(ctx context.Context) error {
	return g.request(ctx, core.OpSync, untilProcessed).err
}

// AddInfo sets key to val and replicates the write to the rest of the cluster. It replaces any existing value,
// regardless of which node wrote it. The entry expires on every node after ttl. A ttl of 0, or of more than 100
// years, means that it never expires.
//
// AddInfo is the CockroachDB-compatible way to write. Prefer [Gossip.Put], which reports whether the node accepted
// the write, unless the caller must not block.
//
// AddInfo validates its arguments, queues a copy of val and returns. It never blocks, so it is safe to call while
// holding a lock. Local reads see the new value immediately, with its final timestamp. The one exception is a write
// made before the node has read its Store: if it replaces a stored entry whose timestamp is in the future, its own
// timestamp is moved later.
//
// The TTL counts from the call, however long the write is queued. The exception is a write made before Start or Run,
// whose TTL starts when the node does. When the node stops, it first hands its remaining writes to its peers, if it
// has any.
//
// The returned error wraps one of:
//
//   - [ErrNoNodeID], [ErrBadKey] or [ErrTooLarge]
//   - [ErrConfig], if ttl is negative
//   - [ErrLimit], if the command queue has reached [Limits.Commands] or [Limits.CommandBytes]
//   - a [*LimitError], which wraps ErrLimit, for [Limits.Bytes], [Limits.WriterBytes] or [Limits.WriteRate]
//   - [ErrOtherCluster], if key is [KeyClusterID] and val is not this node's cluster ID
//   - [ErrStopped], if the node has left the cluster or stopped
//
// The node may still reject the write after AddInfo has returned, for example because it has reached
// [Limits.Infos]. It then logs the rejection, counts it and reports it to the [Observer]. Use [Gossip.Put] to find
// out whether a write was accepted.
func (g *Gossip) AddInfo(key string, val []byte, ttl time.Duration) error {
	return g.add(newWrite(key, val, ttl))
}

func newWrite(key string, val []byte, ttl time.Duration) *command {
	return &command{Command: core.Command{Op: core.OpAdd, Key: key, Value: string(val), TTL: int64(ttl)}}
}

// add submits the write c, and adds the key to any error.
func (g *Gossip) add(c *command) error {
	if err := g.submit(c); err != nil {
		return fmt.Errorf("add info %s: %w", quoted(c.Key), err)
	}
	return nil
}

// AddInfoProto marshals msg and writes it with [Gossip.AddInfo].
//
// AddInfoProto exists for compatibility with CockroachDB. Prefer [Key.Set] on a key with the [Proto] codec.
func (g *Gossip) AddInfoProto(key string, msg proto.Message, ttl time.Duration) error {
	val, err := proto.MarshalOptions{Deterministic: true}.Marshal(msg)
	if err != nil {
		return fmt.Errorf("add info %s: %w", quoted(key), err)
	}
	return g.AddInfo(key, val, ttl)
}

// DeleteInfo deletes key on every node by writing a tombstone. An older write cannot bring the key back for as long
// as nodes retain the tombstone (see [Timers]). DeleteInfo writes a tombstone even if the key does not exist
// locally, because a write to it may still be in flight.
//
// DeleteInfo is an advanced call for code that must not block. Otherwise, use [Gossip.Delete].
//
// Like [Gossip.AddInfo], DeleteInfo never blocks, is visible to local reads immediately, and returns the same
// errors.
func (g *Gossip) DeleteInfo(key string) error {
	if err := g.submit(&command{Command: core.Command{Op: core.OpDelete, Key: key}}); err != nil {
		return fmt.Errorf("delete info %s: %w", quoted(key), err)
	}
	return nil
}

// submit validates a write or deletion and queues it for the event loop. The core may still reject the write later,
// after local readers have already seen it.
func (g *Gossip) submit(c *command) error {
	if err := g.checkInfo(c.Key, len(c.Value)); err != nil {
		return err
	}
	if err := g.checkReserved(c); err != nil {
		return err
	}
	if c.TTL < 0 {
		return fmt.Errorf("%w: negative ttl %v", ErrConfig, time.Duration(c.TTL))
	}
	if err := c.applyMode(); err != nil {
		return err
	}
	if c.TTL > int64(maxFiniteTTL) {
		c.TTL = 0
	}
	id := g.cfg.ClusterID
	if c.Op == core.OpAdd && c.Key == KeyClusterID && id != "" && c.Value != id {
		return fmt.Errorf("%w: this node is in cluster %q", ErrOtherCluster, id)
	}
	if c.mode.skipUnchanged && g.isUnchanged(c) {
		c.skipped = true
		return nil
	}
	return g.nameNode(g.enqueue(c))
}

func (g *Gossip) checkInfo(key string, value int) error {
	switch limit := g.cfg.Limits; {
	case key == "":
		return fmt.Errorf("%w: empty", ErrBadKey)
	case len(key) > limit.Key:
		return fmt.Errorf("%w: %d bytes exceed Limits.Key (%d)", ErrBadKey, len(key), limit.Key)
	case !utf8.ValidString(key):
		return fmt.Errorf("%w: not UTF-8", ErrBadKey)
	case value > limit.Value:
		return fmt.Errorf("%w: %d bytes exceed Limits.Value (%d)", ErrTooLarge, value, limit.Value)
	case len(key)+value > g.limits.info:
		return fmt.Errorf("%w: key and value have %d bytes, but the Transport allows only %d; "+
			"raise its MaxFrame on all nodes", ErrTooLarge, len(key)+value, g.limits.info)
	}
	return nil
}
