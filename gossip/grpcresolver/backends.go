package grpcresolver

import (
	"maps"
	"slices"
	"time"
)

// grace is how long a lost backend is remembered while the node is not cut off. Before a cut is noticed, it covers
// the backends that time out one after another. After a cut, it gives them time to refute their suspicions.
const grace = 10 * time.Second

// A backend is what the resolver knows about one entry.
type backend struct {
	addr       string // "" if the entry is omitted
	descriptor string // key of the writer's node descriptor
	local      bool   // the writer is the client's own node, so the entry says nothing about the network

	lost  bool      // the entry has expired, or its writer has failed or restarted
	kept  bool      // the backend is lost, but is still listed because the node was cut off
	since time.Time // when the backend was lost or, if later, when the node was last cut off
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

// update merges the current entries into known. It returns the sorted addresses to use, and whether any lost backend
// is still remembered, in which case the result can change although the entries do not.
func (known backends) update(current backends, linked bool, now time.Time) (addrs []string, hasLost bool) {
	seesOthers := false
	for key, b := range current {
		if !b.lost {
			known[key] = b
			seesOthers = seesOthers || !b.local && b.addr != ""
		}
	}
	cutOff := !linked || !seesOthers
	for key, b := range known {
		if c, ok := current[key]; !ok || c.lost {
			if !b.lost || cutOff {
				b.lost, b.kept, b.since = true, cutOff, now
			}
			if now.Sub(b.since) >= grace {
				delete(known, key)
				continue
			}
			known[key], hasLost = b, true
		}
		if b.addr != "" && (!b.lost || b.kept) {
			addrs = append(addrs, b.addr)
		}
	}
	slices.Sort(addrs)
	return slices.Compact(addrs), hasLost
}
