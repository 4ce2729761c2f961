package core

import (
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// descriptorOf decodes the node descriptor in rec. It returns nil unless rec is a live, valid descriptor written by
// the node that it describes.
func descriptorOf(rec *Record) *gossippb.NodeDescriptor {
	if rec.State != wire.Live || rec.Key() != syskeys.Descriptor(rec.Node) {
		return nil
	}
	d := new(gossippb.NodeDescriptor)
	if err := d.UnmarshalVT([]byte(rec.Value())); err != nil || d.GetNodeId() != rec.Node {
		return nil
	}
	return d
}

// isDeparture reports whether rec is the tombstone with which a node deletes its own descriptor when it leaves.
func isDeparture(rec *Record) bool {
	return rec.State == wire.Tombstone && rec.Key() == syskeys.Descriptor(rec.Node)
}

// forcedLogical is the logical counter in the timestamp of a forced deletion. The timestamp carries the mark because
// every node forwards and stores it unchanged. Other deletions have a counter of 0 or 1. This is rule F12 in
// docs/internals/protocol.md.
const forcedLogical = 127

// IsForced reports whether rec is a tombstone that removes a member on purpose, even if the member has not failed.
func IsForced(rec *Record) bool {
	return rec.State == wire.Tombstone && rec.Stamp().Logical == forcedLogical
}

// addressOf returns the address at which the node with descriptor d can be dialed.
func addressOf(d *gossippb.NodeDescriptor) wire.Addr {
	return wire.Addr{Network: d.GetAddress().GetNetwork(), Address: d.GetAddress().GetAddress()}
}

// memberOf returns the overlay's view of the member whose descriptor d is stored in rec.
func memberOf(rec *Record, d *gossippb.NodeDescriptor, isLost bool) overlay.Member {
	return overlay.Member{Node: d.NodeId, Addr: addressOf(d), Incarnation: rec.Incarnation, Zone: zoneOf(d), IsLost: isLost,
		StartsAlone: wire.Caps(d.Capabilities).Has(wire.CapStartsAlone)}
}

// memberChanged updates the overlay's member list if rec, which replaces old, is a descriptor or deletes one.
func (c *Core) memberChanged(rec, old *Record) {
	if !strings.HasPrefix(rec.Key(), syskeys.DescriptorPrefix) {
		return
	}
	defer c.dialOnly.checkSoon()
	d := descriptorOf(rec)
	if d == nil {
		// Take the node ID from the key, because old.Node is zero if the record was loaded from disk.
		if id, ok := syskeys.ParseNode(rec.Key(), syskeys.DescriptorPrefix); ok && old != nil && old.State == wire.Live {
			c.overlay.Remove(id)
			c.dialOnly.remove(id)
			c.departure.memberDeparts()
			c.bytes.described(id, memberLimit{}, false)
			c.bytes.compare(id, nil)
		}
		return
	}
	c.bytes.described(d.NodeId, limitOf(rec, d), !c.catchUp.phase.isCaughtUp())
	c.bytes.compare(d.NodeId, d)
	if d.NodeId != c.node && d.DialOnly {
		c.overlay.Remove(d.NodeId) // the node may have had the other role before a restart
		c.dialOnly.set(dialOnlyMemberOf(d, c.suspicions.suspected(rec)))
	} else if d.NodeId != c.node {
		c.dialOnly.remove(d.NodeId)
		c.overlay.SetMember(memberOf(rec, d, c.suspicions.suspected(rec)))
	} else if rec.Incarnation == c.inc {
		c.overlay.SetZone(zoneOf(d))
	}
}

// addressChanges delays a descriptor that moves a node ID to a new process at a different address.
//
// Usually the node has restarted elsewhere, and the descriptor takes effect after one ping interval. But the new
// process may have been started with a duplicate ID by mistake. The original process then rewrites its descriptor
// within that interval, and neither the application nor the overlay ever sees the wrong address.
type addressChanges struct {
	*env
	suspicions *suspicions
	pending    []addressChange
}

// addressChange is a descriptor that is in the store but has not taken effect yet.
type addressChange struct {
	visible *Record // the previous descriptor, which readers still see
	inc     uint64  // the incarnation of the new process
	at      int64   // monotonic time at which the new descriptor takes effect
}

// delay decides whether to postpone the change ch, which replaces oldRec. If ch is an address change that
// must wait, the method sets ch.Kind to Unchanged and returns true. Otherwise it makes ch.Kind describe the change
// relative to what readers have seen, and returns false.
func (n *addressChanges) delay(ch *Change, oldRec *Record) bool {
	rec, at := ch.Record, n.now.Mono+n.cfg.Timers.Ping
	if !strings.HasPrefix(rec.Key(), syskeys.DescriptorPrefix) {
		return false
	}
	if p, ok := n.drop(rec.Key()); ok {
		oldRec = p.visible
		if p.inc == rec.Incarnation {
			at = p.at
		}
		switch {
		case rec.State != wire.Live:
		case rec.Value() == oldRec.Value():
			ch.Kind = Refreshed
		default:
			ch.Kind = Updated
		}
	}
	if !n.isAddressChange(oldRec, rec) {
		return false
	}
	n.pending = append(n.pending, addressChange{oldRec, rec.Incarnation, at})
	ch.Kind = store.Unchanged
	return true
}

// isAddressChange reports whether rec is a descriptor received from a peer that replaces old with a different
// incarnation at a different address. old may be nil. It returns false if the old process is already suspected,
// because its replacement need not wait.
func (n *addressChanges) isAddressChange(old, rec *Record) bool {
	if old == nil || old.Node != rec.Node || old.Incarnation == rec.Incarnation || rec.From == 0 ||
		len(n.pending) >= maxAddressChanges {
		return false
	}
	was, is := descriptorOf(old), descriptorOf(rec)
	return was != nil && is != nil && addressOf(was) != addressOf(is) && !n.suspicions.suspected(old)
}

// isPending reports whether the descriptor stored under key is being delayed.
func (n *addressChanges) isPending(key string) bool { return n.index(key) >= 0 }

func (n *addressChanges) index(key string) int {
	return slices.IndexFunc(n.pending, func(p addressChange) bool { return p.visible.Key() == key })
}

// drop stops delaying the descriptor under key, and returns the pending change if there was one.
func (n *addressChanges) drop(key string) (p addressChange, ok bool) {
	i := n.index(key)
	if i < 0 {
		return p, false
	}
	p = n.pending[i]
	n.pending = slices.Delete(n.pending, i, i+1)
	return p, true
}

// unanswered is called when dialing the given node at addr fails. If addr is the address that a delayed descriptor
// replaces, the old process is gone. In that case the method returns true, and the new descriptor takes effect in
// this step.
func (n *addressChanges) unanswered(node uint64, addr wire.Addr) bool {
	for i := range n.pending {
		p := &n.pending[i]
		if p.visible.Node == node && addressOf(descriptorOf(p.visible)) == addr {
			p.at = n.now.Mono
			return true
		}
	}
	return false
}

// due yields the delayed descriptors that take effect now.
func (n *addressChanges) due(yield func(*Record) bool) {
	for i := 0; i < len(n.pending); {
		p := &n.pending[i]
		if n.now.Mono < p.at {
			i++
			continue
		}
		rec := n.store.Record(p.visible.Key())
		if n.isClaimed(rec, p.at-n.cfg.Timers.Ping) {
			p.at = n.now.Mono + n.cfg.Timers.Ping // the original process is alive and defends its ID, so keep waiting
			continue
		}
		n.pending = slices.Delete(n.pending, i, i+1)
		if !yield(rec) {
			return
		}
	}
}

// isClaimed reports whether another process has disputed the node ID with the process that wrote rec, by publishing
// an idClaim at or after the given monotonic time.
func (n *addressChanges) isClaimed(rec *Record, since int64) bool {
	said := n.liveInfo(syskeys.Claim(rec.Node))
	if said == nil || said.Taken < since {
		return false
	}
	cl, ok := parseClaim(said.Value())
	return ok && slices.Contains(cl.incarnations, rec.Incarnation)
}

// next returns the monotonic time at which addressChanges.due must run next.
func (n *addressChanges) next() int64 {
	at := int64(never)
	for i := range n.pending {
		at = min(at, n.pending[i].at)
	}
	return at
}
