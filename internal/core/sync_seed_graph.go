package core

import (
	"encoding/binary"
	"hash/fnv"
	"slices"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// Suppose that A holds the data and is the seed of B, which is the seed of C. B and C restart, and can reach only each other.
// Every seed of C is then a live member. If C became ready, B would follow it, and both would be empty.
//
// So a node also checks the seeds of its seeds, and theirs in turn (rule U10). For that purpose, a node that has found all of its
// seeds, but no ready node, names them in its descriptor. A member that names none keeps the others waiting. The evidence is
// positive: unless the seeds change, a crash, a cut or a late message can only prolong the wait.
//
// If n nodes all have each other as seeds, their lists would take n² IDs, although they are all the same. So a node names only a
// checksum of its list, which is enough for every node with the same list, until one of its seeds names a different one. That cannot
// block a new cluster: either some node has the same list as all of its seeds, and needs no other, or all nodes name theirs in full.

// A seedList is what a descriptor says about the seeds of its node. It has one of three forms:
//
//   - It is empty if the node has not found all of its seeds, or is not waiting.
//   - In full, it has the node's own ID, and then those of its seeds.
//   - Otherwise, its only element is the checksum of the full list.
type seedList []uint64

// isFull reports whether s, which is the list of the given node, consists of IDs.
func (s seedList) isFull(node uint64) bool { return len(s) > 0 && s[0] == node }

// checksum returns the checksum of s, which is the list of the given node and not empty. It does not depend on the order of the IDs.
func (s seedList) checksum(node uint64) uint64 {
	if !s.isFull(node) {
		return s[0]
	}
	var b []byte
	for _, id := range slices.Sorted(slices.Values(s)) {
		b = binary.BigEndian.AppendUint64(b, id)
	}
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64() | 1<<63 // never 0, and never a small ID
}

// descriptorOfNode returns the descriptor of the node with the given ID, or nil.
func (e *env) descriptorOfNode(node uint64) *gossippb.NodeDescriptor {
	if rec := e.store.Record(syskeys.Descriptor(node)); rec != nil {
		return descriptorOf(rec)
	}
	return nil
}

// seedsOf returns the list in the descriptor of the node with the given ID.
func (u *catchUp) seedsOf(node uint64) (s seedList) {
	for _, h := range u.descriptorOfNode(node).GetHubs() {
		s = append(s, h.GetNodeId())
	}
	return s
}

// ownSeeds returns this node's list in full.
func (u *catchUp) ownSeeds() seedList { return append(seedList{u.node}, u.overlay.SeedMembers()...) }

// followsSeeds reports whether rule U10 applies.
func (u *catchUp) followsSeeds() bool { return u.cfg.NamesSeeds && !u.waivesSeeds() }

// nameSeeds updates the list of seeds in the node's descriptor. It must follow a call of checkSeeds.
//
// A node whose size limits do not allow its list keeps the others waiting, and follows their lists like any other node.
func (u *catchUp) nameSeeds() {
	var named seedList
	// The list of a dial-only node would be taken for its hubs, and such a node is not a seed of any other.
	if (u.seedsFoundAt != 0 || u.keepsList()) && u.followsSeeds() && !u.cfg.DialOnly && u.findsNoneReady() && u.hasProbedPeers() {
		if u.seedsFoundAt != 0 {
			u.listed = u.ownSeeds()
		}
		own := u.listed
		sum := own.checksum(u.node)
		differs := func(seed uint64) bool {
			s := u.seedsOf(seed)
			return len(s) > 0 && s.checksum(seed) != sum
		}
		if u.ownInfos.hasRoom(own) && slices.ContainsFunc(own[1:], differs) {
			named = own
		} else if u.ownInfos.hasRoom(seedList{sum}) {
			named = seedList{sum}
		}
	}
	u.ownInfos.setSeeds(named)
}

// hasProbedPeers reports whether the peers of the node's previous run have had time to answer. The first call starts that time.
// A node in its first run does not settle, so it would otherwise act on the list before they have answered.
func (u *catchUp) hasProbedPeers() bool {
	if u.namesAt == 0 {
		u.namesAt = u.now.Mono + settlePings*u.cfg.Timers.Ping
	}
	return u.isFirstRun || u.now.Mono >= u.namesAt
}

// keepsList reports whether the node has named a list, and its resolvers have not responded in full since, or returned a further seed.
// If it withdrew the list, a new cluster would have to wait until the latest queries of all nodes had succeeded.
func (u *catchUp) keepsList() bool {
	isNew := func(id uint64) bool { return !slices.Contains(u.listed, id) }
	return len(u.ownInfos.seeds) > 0 && len(u.missingSeeds) == 0 && !slices.ContainsFunc(u.overlay.SeedMembers(), isNew)
}

// awaitsOthersSeeds reports whether the node waits under rule U10. It follows the lists from the node's own seeds, and looks for a
// node that is not a live member or whose seeds are unknown.
func (u *catchUp) awaitsOthersSeeds() bool {
	if !u.followsSeeds() {
		return false
	}
	reached := u.ownSeeds()
	sameAsOwn := seedList{reached.checksum(u.node)}
	isReached := make(map[uint64]bool, len(reached))
	for _, id := range reached {
		isReached[id] = true
	}
	for i := 1; i < len(reached); i++ {
		node := reached[i]
		if !u.isLive(node) {
			return true
		}
		seeds := u.seedsOf(node)
		if slices.Equal(seeds, sameAsOwn) {
			continue
		}
		if !seeds.isFull(node) {
			return true
		}
		for _, id := range seeds {
			if !isReached[id] {
				isReached[id] = true
				reached = append(reached, id)
			}
		}
	}
	return false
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

// hasRoom reports whether the node's size limits allow it to add the list to its descriptor.
func (w *ownInfos) hasRoom(seeds seedList) bool {
	var d gossippb.NodeDescriptor
	for _, id := range seeds {
		d.Hubs = append(d.Hubs, &gossippb.Hub{NodeId: id})
	}
	return w.cfg.Limits.allowSizes(len(w.descriptor.Key), len(w.descriptor.Value)+d.SizeVT())
}
