package overlay

import (
	"cmp"
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// Callers returns the request/response clients that hold a connection slot. The slice must not be modified.
func (o *Overlay) Callers() []*Caller { return o.callers }

// Changed reports whether the set of request/response clients has changed since the last call to Changed.
func (o *Overlay) Changed() bool {
	is := o.changed
	o.changed = false
	return is
}

// AdmitCaller finds or allocates the connection slot of a request/response client, and returns the client. It returns nil
// if all slots are taken. All clients without a node ID share one slot.
func (o *Overlay) AdmitCaller(node, inc uint64, addr wire.Addr) *Caller {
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
		return k // the node's link already holds a slot, so do not allocate another
	case i < 0 && o.Incoming() >= o.cfg.MaxPeers:
		return nil
	case i >= 0:
		o.callers[i] = k // a restarted client gets a new ID, because it may have lost what it sent before
	default:
		o.callers = append(o.callers, k)
	}
	o.changed = true
	return k
}

// Incoming returns the number of connection slots in use by incoming links and request/response clients.
func (o *Overlay) Incoming() int {
	in, _ := o.counts()
	return in + len(o.callers)
}

// callerExpiry returns the time at which the client k loses its connection slot unless it makes another request.
func (o *Overlay) callerExpiry(k *Caller) int64 { return k.seen + silentIntervals*o.cfg.Interval }

// CallersNext returns the time at which CallersDue should next be called, or [Never].
func (o *Overlay) CallersNext() int64 {
	at := int64(Never)
	for _, k := range o.callers {
		at = min(at, o.callerExpiry(k))
	}
	return at
}

// CallersDue frees the connection slots of request/response clients that have been idle for too long.
func (o *Overlay) CallersDue() {
	had := len(o.callers)
	o.callers = slices.DeleteFunc(o.callers, func(k *Caller) bool { return o.now >= o.callerExpiry(k) })
	o.changed = o.changed || len(o.callers) < had
}

// evictCaller frees the connection slot of the request/response client that has been idle longest. It returns false
// if there are no clients.
func (o *Overlay) evictCaller() bool {
	if len(o.callers) == 0 {
		return false
	}
	first := slices.MinFunc(o.callers, func(a, b *Caller) int { return cmp.Compare(a.seen, b.seen) })
	o.callers = slices.DeleteFunc(o.callers, func(k *Caller) bool { return k == first })
	o.changed = true
	return true
}
