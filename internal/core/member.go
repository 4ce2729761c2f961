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

// descriptorOf returns the descriptor in rec, nil if it is none, or one of another node than rec's
// origin.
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

// addressOf returns where a descriptor says that its node can be dialled.
func addressOf(d *gossippb.NodeDescriptor) wire.Addr {
	return wire.Addr{Network: d.GetAddress().GetNetwork(), Address: d.GetAddress().GetAddress()}
}

// memberOf returns what the overlay knows of a member by its descriptor d, which stands in rec.
func memberOf(rec *Record, d *gossippb.NodeDescriptor, isLost bool) overlay.Member {
	return overlay.Member{Node: d.NodeId, Addr: addressOf(d), Incarnation: rec.Incarnation, IsLost: isLost}
}

// memberChanged keeps the members of the overlay in step with the descriptors.
func (c *Core) memberChanged(rec, old *Record) {
	if !strings.HasPrefix(rec.Key(), syskeys.DescriptorPrefix) {
		return
	}
	d := descriptorOf(rec)
	if d == nil {
		// The old one may be a stored info, which is of no node.
		if id, ok := syskeys.ParseNode(rec.Key(), syskeys.DescriptorPrefix); ok && old != nil && old.State == wire.Live {
			c.overlay.Remove(id)
			c.gc.described(id, nil)
		}
		return
	}
	c.gc.described(d.NodeId, d)
	if d.NodeId != c.node {
		c.overlay.SetMember(memberOf(rec, d, c.suspicions.suspected(rec)))
	}
}

// newcomers delays the descriptor of a process that begins with the ID of another one, at another
// address. The new process may be the node, restarted elsewhere: then its descriptor takes effect after a
// ping period. Or the earlier process is alive: then it writes its own descriptor again before that, and
// neither readers nor the overlay of this node see the other address.
type addressChanges struct {
	*env
	suspicions *suspicions
	pending    []addressChange
}

// newcomer is a descriptor that stands in the store and has yet to take effect.
type addressChange struct {
	visible *Record // the descriptor of the earlier process, which is in effect
	inc     uint64  // the incarnation of the new process
	at      int64   // Mono at which the descriptor of the new process takes effect
}

// maxNewcomers is how many descriptors are delayed at once. Others take effect at once, so that a peer
// that invents many does not keep this node busy.
const maxAddressChanges = 1000

// delay handles a change of a key where old stood before. It reports whether the change has yet to take
// effect. ch.Kind is then Unchanged, and otherwise says what has changed for readers.
func (n *addressChanges) delay(ch *Change, old *Record) bool {
	rec, at := ch.Record, n.now.Mono+n.cfg.Timers.Ping
	if !strings.HasPrefix(rec.Key(), syskeys.DescriptorPrefix) {
		return false
	}
	if p, ok := n.drop(rec.Key()); ok {
		if old = p.visible; p.inc == rec.Incarnation {
			at = p.at
		}
		switch {
		case rec.State != wire.Live:
		case rec.Value() == old.Value():
			ch.Kind = Refreshed
		default:
			ch.Kind = Updated
		}
	}
	if !n.isAddressChange(old, rec) {
		return false
	}
	n.pending = append(n.pending, addressChange{old, rec.Incarnation, at})
	ch.Kind = store.Unchanged
	return true
}

// isNewcomer reports whether a peer has sent rec, and rec is the descriptor of another process than old
// at another address. old may be nil. The new descriptor of a suspected node takes effect at once.
func (n *addressChanges) isAddressChange(old, rec *Record) bool {
	if old == nil || old.Node != rec.Node || old.Incarnation == rec.Incarnation || rec.From == 0 ||
		len(n.pending) >= maxAddressChanges {
		return false
	}
	was, is := descriptorOf(old), descriptorOf(rec)
	return was != nil && is != nil && addressOf(was) != addressOf(is) && !n.suspicions.suspected(old)
}

// isPending reports whether the descriptor under a key has yet to take effect.
func (n *addressChanges) isPending(key string) bool { return n.index(key) >= 0 }

func (n *addressChanges) index(key string) int {
	return slices.IndexFunc(n.pending, func(p addressChange) bool { return p.visible.Key() == key })
}

// drop removes the newcomer of a key, if there is one.
func (n *addressChanges) drop(key string) (p addressChange, ok bool) {
	i := n.index(key)
	if i < 0 {
		return p, false
	}
	p = n.pending[i]
	n.pending = slices.Delete(n.pending, i, i+1)
	return p, true
}

// unanswered notes that nobody answers at an address of a node. If that is the address of the earlier
// process, unanswered returns true, and the descriptor of the new one takes effect in this step.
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

// due yields the descriptors that take effect now.
func (n *addressChanges) due(yield func(*Record) bool) {
	for i := 0; i < len(n.pending); {
		p := &n.pending[i]
		if n.now.Mono < p.at {
			i++
			continue
		}
		rec := n.store.Record(p.visible.Key())
		if n.isClaimed(rec, p.at-n.cfg.Timers.Ping) {
			p.at = n.now.Mono + n.cfg.Timers.Ping // the earlier process is alive
			continue
		}
		n.pending = slices.Delete(n.pending, i, i+1)
		if !yield(rec) {
			return
		}
	}
}

// isClaimed reports whether another process has claimed the ID of the one that wrote rec since a time.
func (n *addressChanges) isClaimed(rec *Record, since int64) bool {
	said := n.liveInfo(syskeys.Claim(rec.Node))
	if said == nil || said.Taken < since {
		return false
	}
	cl, ok := parseClaim(said.Value())
	return ok && slices.Contains(cl.incarnations, rec.Incarnation)
}

// next returns when due has something to do.
func (n *addressChanges) next() int64 {
	at := int64(never)
	for i := range n.pending {
		at = min(at, n.pending[i].at)
	}
	return at
}
