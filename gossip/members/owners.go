package members

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// OwnerOptions configures [Owners]. A nil *OwnerOptions is equivalent to the zero value. All nodes must use the same
// options to agree on the fallbacks of a key.
type OwnerOptions struct {
	// SpreadZones takes a member from every zone before it takes a second one from any, and so on, so that the outage
	// of a zone leaves each key with a fallback. It changes only the fallbacks, never the owner. Members without a
	// zone count as one zone. The zones should be of similar size, because a small zone provides as many fallbacks as
	// a large one.
	SpreadZones bool
}

// Owners returns the n members of list that are responsible for key: its owner, followed by the fallbacks in the order
// in which to try them. It uses rendezvous hashing, so all members own about the same number of keys, and a key changes
// its owner only if that owner goes away or a new member takes the key over.
//
// Only members that are alive or suspect, and not draining, are eligible. If there are fewer than n, Owners returns
// all of them. The result is therefore empty if all members are draining, and also if n is not positive. To restrict
// the owners further, for example to members with a certain role, remove the others from list.
//
// # Ownership is not exclusive
//
// Nodes agree on an owner only if their member lists agree. During a partition, each side has its own owner of every
// key, and two nodes may also disagree for a moment whenever a member joins, drains or fails. Use ownership to place
// work or cached data, never as a lock. A member that receives a forwarded request should handle it without consulting
// Owners again, because two nodes that disagree would pass the request back and forth.
//
// # The mapping
//
// The result depends only on the key and on the IDs and zones of the eligible members, not on their order in list. The
// following definition will never change. All arithmetic is on unsigned 64-bit integers, and wraps.
//
//	mix(x):  x = (x xor x>>30) * 0xbf58476d1ce4e5b9
//	         x = (x xor x>>27) * 0x94d049bb133111eb
//	         return x xor x>>31
//	hash   = the first 8 bytes of the SHA-256 hash of key, as a big-endian integer
//	score  = mix(hash xor mix(NodeID))
//
// The result is the first n members in order of descending score. Different IDs never have the same score. With
// [OwnerOptions.SpreadZones], the members are ordered first by ascending rank, and then by descending score. The rank
// of a member is the number of eligible members that have the same Zone and a higher score. For example, the key
// "user:7" has the hash 0x20bdc7ae7082d21e, and gives node 1 the score 0xecc5282aac997477. The file
// testdata/owners.txt has more test vectors.
//
// Owners takes time proportional to n times len(list). It does not modify list, and the caller owns the result.
func Owners(list []Member, key string, n int, opts *OwnerOptions) []Member {
	// A hash ring would need hundreds of tokens for each member to balance its keys, and would have to be rebuilt when the
	// members change. Rendezvous hashing is a function of the member list alone, and its order also gives the fallbacks.
	// The cost is that a lookup scores every member. The score depends on the node ID, because a member need not have a
	// name or an address.
	sum := sha256.Sum256([]byte(key))
	hash := binary.BigEndian.Uint64(sum[:])
	candidates := slices.Grow(make([]candidate, 0, 64), len(list)) // the constant capacity keeps a short list on the stack
	for i := range list {
		if m := &list[i]; (m.State == StateAlive || m.State == StateSuspect) && !m.Draining {
			candidates = append(candidates, candidate{index: i, score: mix(hash ^ mix(uint64(m.NodeID)))})
		}
	}
	spread := opts != nil && opts.SpreadZones
	owners := make([]Member, 0, max(0, min(n, len(candidates))))
	for len(owners) < n && len(candidates) > 0 {
		best := candidates[0]
		for _, c := range candidates[1:] {
			if c.rank < best.rank || c.rank == best.rank && c.score > best.score {
				best = c
			}
		}
		owners = append(owners, list[best.index])
		rest := candidates[:0]
		for _, c := range candidates {
			if spread && list[c.index].Zone == list[best.index].Zone {
				c.rank++
			}
			if c.score != best.score { // also drops the duplicates of a member that is listed twice
				rest = append(rest, c)
			}
		}
		candidates = rest
	}
	return owners
}

// A candidate is an eligible member that Owners has not chosen yet.
type candidate struct {
	index int // the member's position in the list
	score uint64
	rank  int // the number of members chosen from the same zone, or 0 without SpreadZones
}

// mix is the finalizer of SplitMix64. It is a bijection in which every input bit affects every output bit, so that
// sequential node IDs get unrelated scores.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
