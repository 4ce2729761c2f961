package gossip

import (
	"cmp"

	"github.com/grapevine-go/grapevine/internal/core"
)

// A lifetime is the TTL of a queued write, together with the time from which it counts. The TTL counts from the
// application's call and not from when the loop takes the write, so that an entry expires at the same time however
// long it was queued. The zero lifetime never ends.
type lifetime struct {
	ttl    int64 // in nanoseconds
	called int64 // monotonic time of the call, or 0 if the call preceded Run
}

// lifetimeOf returns the lifetime of the write c, which is being queued at the monotonic time now.
func (g *Gossip) lifetimeOf(c *command, now int64) lifetime {
	switch {
	// The TTL of a versioned write counts from its version. An ephemeral or announced entry must not expire while the
	// node runs, and its refreshes are timed from when the loop takes the write.
	case c.Op != core.OpAdd, c.versioned, c.mode.ephemeral, c.announcement != nil:
		return lifetime{}
	case !g.called.Load():
		return lifetime{ttl: c.TTL}
	}
	return lifetime{ttl: c.TTL, called: now}
}

// noteRun records that Start or Run has been called. Without a Store, this is when the node starts. With one, the
// node starts once the Store is loaded; see loop.begin.
func (g *Gossip) noteRun() {
	if g.cfg.Store == nil {
		g.startedAt.CompareAndSwap(0, g.now().Mono)
	}
	g.called.Store(true)
}

// elapsed returns how much of l has elapsed at the monotonic time now, in nanoseconds.
func (g *Gossip) elapsed(l lifetime, now int64) int64 {
	from := cmp.Or(l.called, g.startedAt.Load())
	if l.ttl == 0 || from == 0 {
		return 0
	}
	return max(0, now-from)
}

// isGone reports whether the pending write w hides its key from readers at the monotonic time now, because it is a
// deletion or has expired in the queue.
func (g *Gossip) isGone(w *pendingWrite, now int64) bool {
	return w.deleted || w.life.ttl > 0 && g.elapsed(w.life, now) >= w.life.ttl
}
