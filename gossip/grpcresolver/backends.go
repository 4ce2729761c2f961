package grpcresolver

import (
	"maps"
	"slices"
	"time"
)

// grace is the time that an outage of gossip may take to reach, or to release, every backend. When a node is cut off, its backends
// time out one after another, and all of them must be listed again once the last one has timed out. When the node has a link
// again, they return one after another.
const grace = 10 * time.Second

// A contact describes how well gossip works for the client's node.
type contact struct {
	linked   bool      // the node has a link to a peer
	frames   uint64    // the number of frames that the node has received
	cutOffAt time.Time // when the resolver last found the node without a link; zero if it never has
}

// provesDeath reports whether the lost backend b is gone, as opposed to hidden by an outage of gossip.
//
// A link alone proves nothing, because the links of a node that is cut off stay open until they time out, and an entry with a
// short TTL expires before that. A frame must have arrived after the loss.
func (c contact) provesDeath(b backend, now time.Time) bool {
	return b.local || c.linked && c.frames > b.frames && now.Sub(c.cutOffAt) >= grace
}

// A backend is what the resolver knows about one entry.
type backend struct {
	addr       string // "" if the entry is omitted
	descriptor string // key of the writer's node descriptor
	local      bool   // the writer is the client's own node, so the entry says nothing about the network
	described  bool   // the writer has a descriptor
	draining   bool   // the writer's descriptor says that it wants no new work
	expired    bool   // the watch has reported the expiry of the entry or the descriptor since the backend was last live

	lost   bool      // the entry has expired, or its writer has failed or restarted
	lostAt time.Time // when the backend was found to be lost
	frames uint64    // contact.frames at lostAt
	since  time.Time // lostAt or, if later, the last time at which no live backend remained
}

// backends maps the key of each entry to its backend.
type backends map[string]backend

// remove forgets the backends whose entry or whose writer's descriptor is among the deleted keys.
func (known backends) remove(deleted []string) {
	slices.Sort(deleted)
	maps.DeleteFunc(known, func(key string, b backend) bool {
		_, isDeleted := slices.BinarySearch(deleted, key)
		_, hasLeft := slices.BinarySearch(deleted, b.descriptor)
		return isDeleted || hasLeft
	})
}

// removeUnwatched forgets the backends whose entry or whose writer's descriptor has gone before the watch has reported it.
// The watch may never report such a key, so a deleted backend would otherwise count as lost, and stay listed.
func (known backends) removeUnwatched(current backends, watched *watchedKeys) {
	for key, b := range known {
		if b.expired || watched.expired[key] || watched.expired[b.descriptor] {
			b.expired = true
			known[key] = b
			continue
		}
		now, exists := current[key]
		hasWriterGone := exists && b.described && !now.described
		if !exists && !watched.has(key) {
			delete(known, key)
		} else if hasWriterGone && !watched.has(b.descriptor) {
			delete(known, key)
		}
	}
}

// update merges the current entries into known, and returns the sorted addresses to use: those of the live backends
// that are not draining, or else those of the draining ones, or else those of the lost ones. A lost backend is
// forgotten as soon as node proves its death, and at the latest after the duration limit. hasLost reports whether one is
// still remembered, in which case the result can change although the entries do not.
func (known backends) update(
	current backends, node contact, now time.Time, limit time.Duration,
) (addrs []string, hasLost bool) {
	var hasLive, hasServing bool
	for key, b := range current {
		if b.lost {
			continue
		}
		known[key] = b
		// To a node without links, a remote backend that has not timed out yet is no more alive than one that has.
		if b.addr != "" && (b.local || node.linked) {
			hasLive, hasServing = true, hasServing || !b.draining
		}
	}
	for key, b := range known {
		if c, ok := current[key]; !ok || c.lost {
			if !b.lost {
				b.lost, b.lostAt, b.since, b.frames = true, now, now, node.frames
			} else if !hasLive {
				b.since = now
			}
			if node.provesDeath(b, now) || now.Sub(b.since) >= grace || now.Sub(b.lostAt) >= limit {
				delete(known, key)
				continue
			}
			known[key], hasLost = b, true
		}
		if b.addr != "" && !(b.lost && hasLive) && !(b.draining && hasServing) {
			addrs = append(addrs, b.addr)
		}
	}
	slices.Sort(addrs)
	return slices.Compact(addrs), hasLost
}
