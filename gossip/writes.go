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

// AddInfoAt is AddInfo for data that have a version of their own: at is when the application made this
// version. On every node, it replaces older infos only, whoever wrote them and in whatever order they arrive.
// If this node holds a newer info, a recent newer deletion, or the same version with the same bytes, it writes
// and sends nothing, and that is no error. So any number of nodes may add what they have loaded from a file. Of
// two values with one version, that of the higher node ID stays. A deletion that was made more than
// Timers.TombstoneTTL before the call does not apply, so a backup can restore the key.
//
// ttl counts from at. Reads show at as [Info.Stamp]. They see the value once the node has processed the call,
// which [Gossip.Sync] waits for: before that, the node does not know whether it replaces what is there.
//
// The error is as that of AddInfo. It also wraps ErrExpired if the lifetime is over, and ErrConfig
// if at is not between 1970 and 2262. A version that is more than Timers.MaxSkew ahead of the clock
// counts in Stats.ClocksAhead; a later AddInfo under the key still replaces it.
func (g *Gossip) AddInfoAt(key string, val []byte, at time.Time, ttl time.Duration) error {
	return g.addVersion(newWrite(key, val, ttl), at)
}

// addVersion submits c, which writes the version at of an info.
func (g *Gossip) addVersion(c *command, at time.Time) error {
	if err := g.submitVersion(c, at); err != nil {
		return fmt.Errorf("add info %s with version %v: %w", quoted(c.Key), at, err)
	}
	return nil
}

// DeleteInfoAt is DeleteInfo for data that have a version of their own, as AddInfoAt is AddInfo. It
// deletes infos of version at and older ones, on every node, and keeps them out.
//
// DeleteInfoAt has no effect of its own while the key has a deletion with a later stamp. It does not extend
// the retention of that deletion, and a versioned write that overrides that deletion takes effect.
func (g *Gossip) DeleteInfoAt(key string, at time.Time) error {
	c := &command{Command: core.Command{Op: core.OpDelete, Key: key}}
	if err := g.submitVersion(c, at); err != nil {
		return fmt.Errorf("delete info %s with version %v: %w", quoted(key), at, err)
	}
	return nil
}

// submitVersion submits c with the stamp of a version, which must leave room for later stamps.
func (g *Gossip) submitVersion(c *command, at time.Time) error {
	if at.Unix() <= 0 || at.Unix() >= math.MaxInt64/int64(time.Second) {
		return fmt.Errorf("%w: version must be between the years 1970 and 2262", ErrConfig)
	}
	if err := g.checkAge(at, time.Duration(c.TTL)); err != nil {
		return err
	}
	c.Stamp = wire.Stamp{Wall: at.UnixNano()}
	if c.Op == core.OpDelete {
		c.Stamp.Logical = 1 // it also wins over the info of that version
	}
	return g.submit(c)
}

// checkAge returns an error if the lifetime of a version made at that time is over.
func (g *Gossip) checkAge(at time.Time, ttl time.Duration) error {
	if age := g.cfg.Clock.Now().Round(0).Sub(at.Round(0)); ttl > 0 && age >= ttl {
		return fmt.Errorf("%w: TTL of %v has elapsed since the version's timestamp", ErrExpired, ttl)
	}
	return nil
}

// AddInfos writes any number of infos, for example all that a program has loaded from a file. Where
// AddInfo would return ErrLimit, since many calls are queued, AddInfos waits for the node. When it
// returns, reads on this node see the infos, and they are on their way to the peers.
//
// Of each Info, the Value, the Stamp and the TTL count. Without a Stamp, the info is written as by
// [Gossip.AddInfo]: it replaces whatever is there, so check that what you load has its times. With one, it
// is written as by [Gossip.AddInfoAt]: it replaces older infos only, and is passed over if its lifetime is
// over. So the infos that [Gossip.Infos] of one node yields can be written to another network as they are.
//
// An info that cannot be written stops none of the others. The error then has their number, and
// wraps that of the first one: see AddInfo, and ErrLimit if the node holds Limits.Infos. AddInfos
// stops early if the error wraps context.Cause(ctx), since ctx has ended, or ErrStopped.
//
// AddInfos waits for the node, before Run for that too, but not for callbacks.
func (g *Gossip) AddInfos(ctx context.Context, infos iter.Seq2[string, Info]) error {
	b := new(bulk)
	for key, info := range infos {
		if err := g.addToBulk(ctx, b, key, info); err != nil {
			return err
		}
	}
	return g.finishBulk(ctx, b)
}

// addToBulk queues the write of an info of b, once there is room. It returns an error if there is no use
// in further writes.
func (g *Gossip) addToBulk(ctx context.Context, b *bulk, key string, info Info) error {
	b.size++
	err := g.addOne(b, key, info)
	for errors.Is(err, ErrLimit) {
		if err = g.awaitProcessed(ctx); err == nil {
			err = g.addOne(b, key, info)
		}
	}
	switch {
	case err == nil || errors.Is(err, ErrExpired):
		return nil
	case errors.Is(err, ErrStopped) || ctx.Err() != nil:
		return fmt.Errorf("bulk write stopped at entry %d: %w", b.size, err)
	}
	b.refused(err)
	return nil
}

// finishBulk waits until the node has processed b.
func (g *Gossip) finishBulk(ctx context.Context, b *bulk) error {
	if err := g.awaitProcessed(ctx); err != nil {
		return fmt.Errorf("bulk write stopped after queuing all %d entries: %w", b.size, err)
	}
	return b.err()
}

func (g *Gossip) addOne(b *bulk, key string, info Info) error {
	c := newWrite(key, info.Value, info.TTL)
	c.bulk = b
	if info.Stamp.IsZero() {
		return g.add(c)
	}
	return g.addVersion(c, info.Stamp)
}

func (g *Gossip) awaitProcessed(ctx context.Context) error {
	return g.request(ctx, core.OpSync, untilProcessed).err
}

// AddInfo writes val under key and spreads it through the network. It replaces the value under key,
// whichever node wrote that. After ttl, the info is gone on every node. A ttl of 0, or of more than
// 100 years, means for ever.
//
// AddInfo copies val, checks its arguments and returns. It never blocks, so it may be called under any lock.
// Reads on this node see the value immediately, with its final stamp. The one exception is a write made before
// the Store is read: it gets a later stamp if it has to replace a stored info with a stamp in the future.
// An info that is written before Run waits for it, and its lifetime
// begins then. When Run ends, it hands the last writes to the peers, if there are any.
//
// The error wraps
//
//   - ErrNoNodeID, ErrBadKey or ErrTooLarge, or ErrConfig for a negative ttl;
//   - ErrLimit if more calls are queued than Limits.Commands and Limits.CommandBytes allow;
//   - ErrOtherCluster for another value under KeyClusterID;
//   - ErrStopped after Leave, or when Run has ended.
//
// A problem that turns up later, for example that Limits.Infos is reached, is logged, counted and
// told to the Observer. Use [Gossip.Put] to learn whether the node has accepted a write.
func (g *Gossip) AddInfo(key string, val []byte, ttl time.Duration) error {
	return g.add(newWrite(key, val, ttl))
}

func newWrite(key string, val []byte, ttl time.Duration) *command {
	return &command{Command: core.Command{Op: core.OpAdd, Key: key, Value: string(val), TTL: int64(ttl)}}
}

// add submits c, which writes an info, and says in an error which one.
func (g *Gossip) add(c *command) error {
	if err := g.submit(c); err != nil {
		return fmt.Errorf("add info %s: %w", quoted(c.Key), err)
	}
	return nil
}

// AddInfoProto encodes msg and writes it as AddInfo does.
func (g *Gossip) AddInfoProto(key string, msg proto.Message, ttl time.Duration) error {
	val, err := proto.MarshalOptions{Deterministic: true}.Marshal(msg)
	if err != nil {
		return fmt.Errorf("add info %s: %w", quoted(key), err)
	}
	return g.AddInfo(key, val, ttl)
}

// DeleteInfo deletes the info under key on every node. As long as nodes remember that (see [Timers]), no
// older write brings it back. The key need not have an info: one may be on its way, so each call costs a
// write. Like AddInfo, DeleteInfo never blocks, reads on this node see the result at once, and the errors are
// the same.
func (g *Gossip) DeleteInfo(key string) error {
	if err := g.submit(&command{Command: core.Command{Op: core.OpDelete, Key: key}}); err != nil {
		return fmt.Errorf("delete info %s: %w", quoted(key), err)
	}
	return nil
}

// submit checks a write, and queues it for the loop. AddInfo returns its error. The core may still refuse the
// write, in writeFor, but readers of this node may have seen it by then.
func (g *Gossip) submit(c *command) error {
	if err := g.checkInfo(c.Key, len(c.Value)); err != nil {
		return err
	}
	if c.TTL < 0 {
		return fmt.Errorf("%w: negative ttl %v", ErrConfig, time.Duration(c.TTL))
	}
	if c.TTL > int64(maxFiniteTTL) {
		c.TTL = 0
	}
	id := g.cfg.ClusterID
	if c.Op == core.OpAdd && c.Key == KeyClusterID && id != "" && c.Value != id {
		return fmt.Errorf("%w: this node is in cluster %q", ErrOtherCluster, id)
	}
	return g.enqueue(c)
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
