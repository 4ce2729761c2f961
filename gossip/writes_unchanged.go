package gossip

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/node/announce"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
)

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

// acceptsWrites reports whether the node has neither left nor begun to stop.
func (q *commands) acceptsWrites() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.closed && !q.left.Load()
}
