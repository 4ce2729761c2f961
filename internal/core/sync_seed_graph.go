package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/syskeys"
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

	// allMembers stands for every member in a list of seeds. It replaces a list that is too long.
	allMembers = 0

	// The maximum sizes of an element of the list, in bytes.
	namedSeedSize, allMembersSize = 14, 3
)

// descriptorOfNode returns the descriptor of the node with the given ID, or nil.
func (e *env) descriptorOfNode(node uint64) *gossippb.NodeDescriptor {
	if rec := e.store.Record(syskeys.Descriptor(node)); rec != nil {
		return descriptorOf(rec)
	}
	return nil
}

// followsSeeds reports whether rule U10 applies. A node that cannot name its seeds must not wait, because they may be waiting for it.
func (u *catchUp) followsSeeds() bool {
	return u.cfg.NamesSeeds && !u.waivesSeeds() && u.ownInfos.hasRoom(allMembersSize)
}

// nameSeeds updates the list of seeds in the node's descriptor. A node that joins a ready cluster never has one.
func (u *catchUp) nameSeeds() {
	var named []uint64
	// The list of a dial-only node would be taken for its hubs, and such a node is not a seed of any other.
	if u.seedsFoundAt != 0 && u.followsSeeds() && !u.cfg.DialOnly && u.findsNoneReady() {
		named = append([]uint64{u.node}, u.overlay.SeedMembers()...) // its own ID keeps the list from being empty
		if len(named) > maxNamedSeeds || !u.ownInfos.hasRoom(len(named)*namedSeedSize) {
			named = []uint64{allMembers}
		}
	}
	u.ownInfos.setSeeds(named)
}

// awaitsOthersSeeds reports whether the node waits under rule U10.
func (u *catchUp) awaitsOthersSeeds() bool {
	if !u.followsSeeds() {
		return false
	}
	if id := u.findAwaited(); id != 0 {
		u.awaited, u.awaitedAt = id, u.now.Mono
		return true
	}
	// If the awaited node is gone, allMembers no longer leads to it. The nodes whose seed it was need time to withdraw their lists.
	return u.awaited != 0 && !u.isLive(u.awaited) && u.now.Mono < u.awaitedAt+settlePings*u.cfg.Timers.Ping
}

// findAwaited follows the lists from the node's own seeds. It returns the ID of a node on the way that is not a live member or
// has no list, or else 0.
func (u *catchUp) findAwaited() uint64 {
	isVisited := map[uint64]bool{}
	for pending := u.overlay.SeedMembers(); len(pending) > 0; {
		id := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		if isVisited[id] {
			continue
		}
		isVisited[id] = true
		switch id {
		case allMembers:
			for m := range u.overlay.MembersAfter(u.node) {
				if !m.IsLost {
					pending = append(pending, m.Node)
				}
			}
		case u.node:
		default:
			seeds := u.descriptorOfNode(id).GetHubs()
			if !u.isLive(id) || len(seeds) == 0 {
				return id
			}
			for _, seed := range seeds {
				pending = append(pending, seed.GetNodeId())
			}
		}
	}
	return 0
}

// isLive reports whether the node with the given ID is a live member.
func (u *catchUp) isLive(node uint64) bool {
	m, ok := u.overlay.Member(node)
	return ok && !m.IsLost
}

// AwaitsOthersSeeds reports whether the node has found its own seeds and no ready node, but waits under rule U10.
func (c *Core) AwaitsOthersSeeds() bool { return c.catchUp.awaitsOthers && c.catchUp.findsNoneReady() }

// setSeeds schedules a rewrite of the descriptor, unless it already names these seeds.
func (w *ownInfos) setSeeds(seeds []uint64) {
	if !slices.Equal(seeds, w.seeds) {
		w.seeds, w.descriptor.at = seeds, w.now.Mono
	}
}

// hasRoom reports whether the node's size limits allow it to add the given number of bytes to its descriptor.
func (w *ownInfos) hasRoom(size int) bool {
	return w.cfg.Limits.allowSizes(len(w.descriptor.Key), len(w.descriptor.Value)+size)
}
