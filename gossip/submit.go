package gossip

import (
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/announce"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/platform/system"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func newWrite(key string, val []byte, ttl time.Duration) *command {
	return &command{Op: core.OpAdd, Key: key, Value: string(val), TTL: int64(ttl)}
}

func newDeletion(key string) *command {
	return &command{Op: core.OpDelete, Key: key}
}

// add submits the write c, and adds the key to any error.
func (g *Gossip) add(c *command) error {
	if err := g.submit(c); err != nil {
		return fmt.Errorf("add info %s: %w", quoted(c.Key), err)
	}
	return nil
}

// addVersion submits the write c with the given time as its version, and adds the key and version to any error.
func (g *Gossip) addVersion(c *command, at time.Time) error {
	if err := g.submitVersion(c, at); err != nil {
		return fmt.Errorf("add info %s with version %v: %w", quoted(c.Key), at, err)
	}
	return nil
}

// submitVersion submits c with the given time as its timestamp.
func (g *Gossip) submitVersion(c *command, at time.Time) error {
	if err := g.checkVersion(at); err != nil {
		return err
	}
	if err := g.checkAge(at, time.Duration(c.TTL)); err != nil {
		return err
	}

	c.Stamp = wire.Stamp{Wall: at.UnixNano()}
	if c.Stamp.Wall == 0 {
		c.Stamp.Logical++ // the zero Stamp stands for a write without a version
	}
	if c.Op == core.OpDelete {
		c.Stamp.Logical++ // a deletion wins over a write of the same version
	}
	c.versioned = true
	g.owned.versionsQueued.Add(1)
	err := g.submit(c)
	if err != nil {
		g.owned.versionsQueued.Add(-1)
	}
	return err
}

// checkVersion returns an error wrapping ErrConfig if at cannot be a version. No later write could supersede a time at the end of
// the timestamp range. The Unix epoch is normally a timestamp that was never set, but it is also the time of a new mock clock.
//
// A node whose clock has not been set cannot tell whether a version is in the future, and must still be able to load its data.
func (g *Gossip) checkVersion(at time.Time) error {
	const outOfRange = "version must be between the years 1970 and 2262"
	switch now := g.latestWall(); {
	case at.Unix() < 0, at.Unix() >= math.MaxInt64/int64(time.Second):
		return fmt.Errorf("%w: %s", ErrConfig, outOfRange)
	case at.UnixNano() == 0 && g.cfg.Clock.Now().UTC().Year() != 1970:
		return fmt.Errorf("%w: %s, and after the Unix epoch; if it is the time of a new mock clock, advance that clock first",
			ErrConfig, outOfRange)
	case isFarAhead(at.UnixNano(), now) && g.isClockSet(now):
		return fmt.Errorf("%w: version %s is more than a day ahead of this node's clock, which shows %s; "+
			"pass the time at which the value was created, and check its unit and the clock",
			ErrConfig, at.UTC().Format(time.RFC3339), time.Unix(0, now).UTC().Format(time.RFC3339))
	}
	return nil
}

// isFarAhead reports whether the time at is more than a day after now, which no time zone explains. Both are in Unix nanoseconds.
func isFarAhead(at, now int64) bool { return at-now > int64(24*time.Hour) }

// isClockSet reports whether the wall time now may be correct. A machine that has lost its time starts at a fixed date, such as 1970
// or 2000. The stored incarnation reveals even a recent date, because it is at least the wall time at the start of each earlier run.
func (g *Gossip) isClockSet(now int64) bool {
	return now >= earliestTime() && !isFarAhead(int64(g.lastRun.Load()), now)
}

// earliestTime returns the earliest time that a correct clock can show, in Unix nanoseconds. A real clock cannot show a year that had
// ended before this code was written. In a simulation, the correct time starts in 2000.
func earliestTime() int64 {
	if system.InBubble() {
		return core.FirstTime
	}
	return time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC).UnixNano()
}

// latestWall returns the later of the node's wall time and its corrected wall time, in Unix nanoseconds. Either may be the true
// one: of two nodes that disagree, the one that is ahead corrects its clock, even if the other clock is the wrong one.
func (g *Gossip) latestWall() int64 {
	return g.now().Wall + max(0, g.stamps.correction.Load())
}

// checkAge returns an error wrapping ErrExpired if an entry with the given timestamp and TTL has already expired.
func (g *Gossip) checkAge(at time.Time, ttl time.Duration) error {
	if age := g.cfg.Clock.Now().Round(0).Sub(at.Round(0)); ttl > 0 && age >= ttl {
		return fmt.Errorf("%w: TTL of %v has elapsed since the version's timestamp", ErrExpired, ttl)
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
	if desc := g.ownDescriptorIn(c); desc != nil {
		return g.submitDescriptor(c, desc)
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

	if c.mode.skipUnchanged && g.isUnchanged(c) {
		c.skipped = true
		if core.HasAnyPrefix(c.Key, g.cfg.keptPrefixes()) {
			g.owned.hasSkippedKept.Store(true)
		}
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

// isUnchanged reports whether the write c would only repeat what this run of the node has already written, and can
// be skipped as WriteOptions.SkipUnchanged describes. It consults the replica instead of remembering the last
// write, so an entry that has expired, been deleted or been replaced is always written again.
func (g *Gossip) isUnchanged(c *command) bool {
	// A queued versioned write is invisible to readers, but may be about to replace the entry.
	if c.versioned || g.owned.versionsQueued.Load() > 0 || !g.commands.acceptsWrites() {
		return false
	}

	now := g.now()
	h, ok := g.lookup(c.Key, now)
	if !ok {
		return false
	}

	if h.rec == nil {
		// The queued write may yet be refused, so it cannot stand in for a write whose caller waits for the result.
		w := h.write
		return !c.isAwaited() && !w.announced && w.value == c.Value && w.ttl == time.Duration(c.TTL) && w.ephemeral == c.mode.ephemeral
	}

	_, isEphemeral := g.owned.ephemerals.Load(c.Key)
	isDue := !isEphemeral && c.TTL > 0 && now.Mono-h.rec.Born >= c.TTL/refreshesPerTTL
	return readindex.IsOwn(h.rec) && !announce.IsAnnounced(h.rec) && h.rec.Value() == c.Value && h.rec.TTL() == c.TTL &&
		isEphemeral == c.mode.ephemeral && !isDue
}

// leastTTL is the TTL below which a write is assumed to be missing its unit. A day, given in seconds, is still below it.
const leastTTL = 100 * time.Microsecond

// warnIfFleeting logs a warning if the write c expires before any other node can read it.
func (g *Gossip) warnIfFleeting(c *command) {
	if ttl := time.Duration(c.TTL); 0 < ttl && ttl < leastTTL {
		g.warnOnce("TTL", nodelog.Event{
			Text: "TTL is too short to be intended; it is in nanoseconds, so write 5 * time.Second for 5 s",
			Key:  c.Key,
			Args: []any{"ttl", ttl},
		})
	}
}
