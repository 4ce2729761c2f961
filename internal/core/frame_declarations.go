package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/shrink"
)

// declarations records which incarnation each node ID refers to in the frames that arrive on one link. It takes one bit
// for each origin, because a node has this state for every member on every link. The zero value is empty.
type declarations struct {
	// bits is indexed by store.Origin.Slot. Among the incarnations of a node, at most one has its bit set: the one that
	// the peer declared last.
	bits []uint64
	// cache holds the results of declarations.find, by node ID, for nodes that have more than maxSearched incarnations.
	// Without it, a peer could make every section of a frame cost a search through thousands of incarnations.
	cache map[uint64]*store.Origin
}

// maxSearched is the largest number of incarnations that declarations.find searches without caching the result.
const maxSearched = 8

// add records that the node ID of o now refers to o.
func (d *declarations) add(o *store.Origin) {
	if d.has(o) {
		return
	}
	if old := d.find(o); old != nil {
		d.remove(old)
	}
	for int(o.Slot/64) >= len(d.bits) {
		d.bits = append(d.bits, 0)
	}
	d.bits[o.Slot/64] |= 1 << (o.Slot % 64)
	d.remember(o, o)
}

// remove forgets a declaration of o. It must be called for every origin that is garbage-collected, because another origin
// may get the same slot. The peer declares o again if it refers to o in a later frame.
func (d *declarations) remove(o *store.Origin) {
	delete(d.cache, o.ID.Node)
	if d.has(o) {
		d.bits[o.Slot/64] &^= 1 << (o.Slot % 64)
	}
}

func (d *declarations) has(o *store.Origin) bool {
	return int(o.Slot/64) < len(d.bits) && d.bits[o.Slot/64]&(1<<(o.Slot%64)) != 0
}

// find returns the declared incarnation of a node, given any of its incarnations. It returns nil if the peer has declared
// none, or if the argument is nil.
func (d *declarations) find(of *store.Origin) *store.Origin {
	if of == nil || d.has(of) {
		return of
	}
	found, ok := d.cache[of.ID.Node]
	if ok {
		return found
	}
	if i := slices.IndexFunc(of.Incarnations(), d.has); i >= 0 {
		found = of.Incarnations()[i]
	}
	d.remember(of, found)
	return found
}

// remember caches the result of declarations.find, if the search is long.
func (d *declarations) remember(of, found *store.Origin) {
	if len(of.Incarnations()) <= maxSearched {
		return
	}
	if d.cache == nil {
		d.cache = map[uint64]*store.Origin{}
	}
	d.cache[of.ID.Node] = found
}

// freeUnused frees the memory that only garbage-collected origins needed.
func (d *declarations) freeUnused() {
	used := len(d.bits)
	for used > 0 && d.bits[used-1] == 0 {
		used--
	}
	d.bits = shrink.Slice(d.bits[:used])
	d.cache = nil
}
