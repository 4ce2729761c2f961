package overlay

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// silentIntervals is for how many intervals without a request a caller keeps its place.
const silentIntervals = 10

// Callers lists the callers that hold a place. The slice is the overlay's.
func (o *Overlay) Callers() []*Caller { return o.callers }

// Changed reports whether a caller has come or gone since it was asked last.
func (o *Overlay) Changed() bool {
	is := o.changed
	o.changed = false
	return is
}

// Seat returns a caller, with its place; nil if all are taken. Callers without an ID share one.
func (o *Overlay) Seat(node, inc uint64, addr wire.Addr) *Caller {
	i := slices.IndexFunc(o.callers, func(k *Caller) bool { return k.Node == node })
	if i >= 0 && o.callers[i].Incarnation == inc {
		k := o.callers[i]
		k.Addr, k.seen = addr, o.now
		return k
	}
	o.lastCaller++
	k := &Caller{ID: o.lastCaller, Node: node, Incarnation: inc, Addr: addr, seen: o.now}
	switch {
	case node != 0 && o.Linked(node) != nil:
		return k // it has a place already
	case i < 0 && o.Incoming() >= o.cfg.MaxPeers:
		return nil
	case i >= 0:
		o.callers[i] = k // another life: it may have lost what the one before brought
	default:
		o.callers = append(o.callers, k)
	}
	o.changed = true
	return k
}

// Incoming returns how many places the peers hold that have dialled this node.
func (o *Overlay) Incoming() int {
	in, _ := o.counts()
	return in + len(o.callers)
}

// leavesAt returns when the place of the caller is free, unless it calls again.
func (o *Overlay) callerExpiry(k *Caller) int64 { return k.seen + silentIntervals*o.cfg.Interval }

// CallersNext returns when CallersDue has something to do.
func (o *Overlay) CallersNext() int64 {
	at := int64(Never)
	for _, k := range o.callers {
		at = min(at, o.callerExpiry(k))
	}
	return at
}

// CallersDue frees the places of callers that have not called for long.
func (o *Overlay) CallersDue() {
	had := len(o.callers)
	o.callers = slices.DeleteFunc(o.callers, func(k *Caller) bool { return o.now >= o.callerExpiry(k) })
	o.changed = o.changed || len(o.callers) < had
}

// unseat frees the place of the caller that has been silent for longest, and reports whether there
// was one.
func (o *Overlay) evictCaller() bool {
	if len(o.callers) == 0 {
		return false
	}
	first := slices.MinFunc(o.callers, func(a, b *Caller) int { return cmp.Compare(a.seen, b.seen) })
	o.callers = slices.DeleteFunc(o.callers, func(k *Caller) bool { return k == first })
	o.changed = true
	return true
}
