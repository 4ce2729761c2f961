package check

import (
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// begin records the entries that a starting node has loaded from disk.
func (c *Checker) begin(n *node, stored []sim.Entry) {
	n.stored = slices.Clone(stored)
	c.rewrites = c.rewrites || len(stored) > 0
	for i := range stored {
		if w := c.log.find(stored[i].Version); w != nil {
			*n.latestOf(w.key) = w.entry.Version
		}
	}
}

// latestOf returns a pointer to the latest version that the node has had for the given key index.
func (n *node) latestOf(key int) *sim.Version {
	for key >= len(n.latest) {
		n.latest = append(n.latest, sim.Version{})
	}
	return &n.latest[key]
}

// compare orders versions like [sim.Version.Compare]. Once any node has restored entries from disk, it compares
// only timestamps, because a node may republish a restored entry under its own origin with the original timestamp.
func (c *Checker) compare(v, w sim.Version) int {
	if c.rewrites {
		v, w = sim.Version{Wall: v.Wall, Logical: v.Logical}, sim.Version{Wall: w.Wall, Logical: w.Logical}
	}
	return v.Compare(w)
}

// bornAt returns the time from which the TTL of write e counts. This is normally writeTime. If the node is republishing
// an entry from disk, it is the time of the original write.
func (c *Checker) bornAt(n *node, e *sim.Entry, writeTime time.Duration) time.Duration {
	if key, ok := c.log.keys[e.Key]; ok && e.Live && c.rewrites {
		w := c.log.find(*n.latestOf(key))
		if w != nil && w.entry.Value == e.Value && c.compare(w.entry.Version, e.Version) == 0 {
			return w.at
		}
	}
	return writeTime
}

// checkRestored checks that node i keeps each entry that it restored from disk until the entry expires or is
// replaced by a write that is at least as new.
func (c *Checker) checkRestored(i int, n *node) {
	n.stored = slices.DeleteFunc(n.stored, func(had sim.Entry) bool {
		e, ok := c.s.Entry(i, had.Key)
		if e.Version == had.Version && e.Live == had.Live {
			return false
		}
		w := c.log.find(had.Version)
		switch {
		case ok && e.Version != had.Version && c.compare(e.Version, had.Version) >= 0:
		case w == nil || w.entry.TTL != 0 && c.s.Now() >= w.at+w.entry.TTL: // the entry has expired
		case ok:
			c.fail(Restored, "n%d had %s on disk, and has %s", i, show(&had), show(&e))
		default:
			c.fail(Restored, "n%d had %s on disk, and has no entry for the key", i, show(&had))
		}
		return true
	})
}
