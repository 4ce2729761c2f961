package gossip

import (
	"context"
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// addVersion submits the write c with the given time as its version, and adds the key and version to any error.
func (g *Gossip) addVersion(c *command, at time.Time) error {
	if err := g.submitVersion(c, at); err != nil {
		return fmt.Errorf("add info %s with version %v: %w", quoted(c.Key), at, err)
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

func (g *Gossip) awaitProcessed(ctx context.Context) error {
	return g.request(ctx, core.OpSync, untilProcessed).err
}

func newWrite(key string, val []byte, ttl time.Duration) *command {
	return &command{Command: core.Command{Op: core.OpAdd, Key: key, Value: string(val), TTL: int64(ttl)}}
}

func newDeletion(key string) *command {
	return &command{Command: core.Command{Op: core.OpDelete, Key: key}}
}

// add submits the write c, and adds the key to any error.
func (g *Gossip) add(c *command) error {
	if err := g.submit(c); err != nil {
		return fmt.Errorf("add info %s: %w", quoted(c.Key), err)
	}
	return nil
}

// submit validates a write or deletion and queues it for the event loop. The core may still reject the write later,
// after local readers have already seen it.
func (g *Gossip) submit(c *command) (err error) {
	defer func() {
		if err != nil && !c.isAwaited() { // otherwise submitWaiting decides whether the refusal is final
			g.writeRefused(c.Key, err)
		}
	}()
	if err := g.checkInfo(c.Key, len(c.Value)); err != nil {
		return err
	}
	if err := g.checkReserved(c); err != nil {
		return err
	}
	if c.TTL < 0 {
		return fmt.Errorf("%w: negative ttl %v", ErrConfig, time.Duration(c.TTL))
	}
	g.warnIfFleeting(c)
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
	c.isProtected = c.Op == core.OpDelete && !c.Forced && g.liveness.IsProtected(c.Key)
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
