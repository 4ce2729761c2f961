package core

import (
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core/overlay"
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
