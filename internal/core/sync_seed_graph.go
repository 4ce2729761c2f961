package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Suppose that A holds the data and is the seed of B, which is the seed of C. B and C restart, and can reach only each other.
// Every seed of C is then a live member. If C became ready, B would follow it, and both would be empty.
//
// So a node also checks the seeds of its seeds, and theirs in turn (rule U10). For that purpose, a node that has found all of its
// seeds, but no ready node, names them in its descriptor. A member that names none keeps the others waiting. The evidence is
// positive: a crash, a cut or a late message can only prolong the wait.

const (
	// maxNamedSeeds is the maximum number of IDs in a descriptor's list of seeds, including the node's own.
	maxNamedSeeds = 32

	// MaxSeedsSize is the maximum number of bytes that a node adds to its descriptor to name its seeds.
	MaxSeedsSize = maxNamedSeeds * 14
)

// namesSeeds reports whether the node with the descriptor d follows rule U10.
func namesSeeds(d *gossippb.NodeDescriptor) bool {
	return wire.Caps(d.GetCapabilities()).Has(wire.CapNamesSeeds)
}

// descriptorOfNode returns the descriptor of the node with the given ID, or nil.
func (e *env) descriptorOfNode(node uint64) *gossippb.NodeDescriptor {
	if rec := e.store.Record(syskeys.Descriptor(node)); rec != nil {
		return descriptorOf(rec)
	}
	return nil
}

// nameSeeds updates the list of seeds in the node's descriptor. A node that joins a ready cluster never has one.
func (u *catchUp) nameSeeds() {
	var named []uint64
	// The list of a dial-only node would be taken for its hubs, and such a node is not a seed of any other.
	if u.seedsFoundAt != 0 && !u.waivesSeeds() && !u.cfg.DialOnly && u.findsNoneReady() && namesSeeds(u.descriptorOfNode(u.node)) {
		named = append([]uint64{u.node}, u.overlay.SeedMembers()...) // its own ID keeps the list from being empty
	}
	u.ownInfos.setSeeds(named[:min(len(named), maxNamedSeeds)])
}

// awaitsOthersSeeds reports whether the node's seeds lead, directly or through their own seeds, to a node that is not a live
// member or has not found all of its seeds.
func (u *catchUp) awaitsOthersSeeds() bool {
	if u.waivesSeeds() || !namesSeeds(u.descriptorOfNode(u.node)) {
		return false
	}
	isVisited := map[uint64]bool{u.node: true}
	for pending := u.overlay.SeedMembers(); len(pending) > 0; {
		id := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		if isVisited[id] {
			continue
		}
		isVisited[id] = true
		d := u.descriptorOfNode(id)
		if m, ok := u.overlay.Member(id); !ok || m.IsLost || namesSeeds(d) && len(d.Hubs) == 0 {
			return true
		}
		for _, seed := range d.GetHubs() {
			pending = append(pending, seed.GetNodeId())
		}
	}
	return false
}

// AwaitsOthersSeeds reports whether the node has found its own seeds and no ready node, but waits under rule U10.
func (c *Core) AwaitsOthersSeeds() bool { return c.catchUp.awaitsOthers && c.catchUp.findsNoneReady() }

// setSeeds schedules a rewrite of the descriptor, unless it already names these seeds.
func (w *ownInfos) setSeeds(seeds []uint64) {
	if !slices.Equal(seeds, w.seeds) {
		w.seeds, w.descriptor.at = seeds, w.now.Mono
	}
}
