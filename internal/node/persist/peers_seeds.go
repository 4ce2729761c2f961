package persist

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// The stored peers belong to the deployment in which the node ran. Other seeds suggest that the Store has been copied or
// moved to another one, so the record of the peers includes hashes of the seeds.

// maxSeedHashes is the number of seed addresses whose hashes are stored.
const maxSeedHashes = 16

// A seedList is a result of the resolvers, in hashed form. The zero value says nothing about the seeds.
type seedList struct {
	names string   // the hash of the names of all seeds, or "" if some are unknown
	addrs []string // the lowest hashes of the addresses of other nodes, sorted; two similar lists choose similar samples
}

func newSeedList(names []string, others []wire.Addr, isKnown bool) (l seedList) {
	if isKnown {
		l.names = hashOf(slices.Compact(slices.Sorted(slices.Values(names)))...)
	}
	for _, a := range others {
		l.addrs = append(l.addrs, hashOf(a.Network, a.Address))
	}
	slices.Sort(l.addrs)
	l.addrs = slices.Compact(l.addrs)
	l.addrs = slices.Clone(l.addrs[:min(len(l.addrs), maxSeedHashes)])
	return l
}

// hashOf returns a hash of parts in 16 hexadecimal digits. It is part of the stored format.
func hashOf(parts ...string) string {
	h := sha256.New()
	for _, part := range parts {
		fmt.Fprintf(h, "%d:%s", len(part), part)
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// supersedes reports whether l has addresses, or names other than those of old.
func (l seedList) supersedes(old seedHashes) bool {
	return len(l.addrs) > 0 || l.names != "" && l.names != old.Names
}

// hasReplaced reports whether l has other names than old, and no address in common with it.
func (l seedList) hasReplaced(old seedHashes) bool {
	return differ(l.names, old.Names) && !overlap(l.addrs, old.Addrs)
}

// hashes returns the stored form of l for a node that has the given cluster ID.
func (l seedList) hashes(cluster string) seedHashes {
	h := seedHashes{Names: l.names, Addrs: l.addrs}
	if cluster != "" {
		h.Cluster = hashOf(cluster)
	}
	return h
}

// seedHashes is the stored form of a seedList and a cluster ID. A field is empty if its value is unknown.
type seedHashes struct {
	Cluster string   `json:"cluster,omitempty"`
	Names   string   `json:"names,omitempty"`
	Addrs   []string `json:"addrs,omitempty"`
}

func (h seedHashes) equal(other seedHashes) bool {
	return h.Cluster == other.Cluster && h.Names == other.Names && slices.Equal(h.Addrs, other.Addrs)
}

// differ reports whether two hashes of names are both known, and are not equal. An outage of DNS does not cause that.
func differ(names, other string) bool { return names != "" && other != "" && names != other }

// isSameDeployment reports whether a node with the hashes h belongs to the same cluster as one with the hashes last.
//
// Equal names do not show that, because a name such as "db" leads to other nodes in each Kubernetes namespace. But the
// addresses behind a name come and go, so one in common is enough. Without a cluster ID, the node would join any node that has
// the addresses of its former peers now.
func (h seedHashes) isSameDeployment(last seedHashes) bool {
	isSameCluster := h.Cluster != "" && h.Cluster == last.Cluster
	return isSameCluster && !differ(h.Names, last.Names) && overlap(h.Addrs, last.Addrs)
}

// overlap reports whether a and b have an element in common.
func overlap[T comparable](a, b []T) bool {
	return slices.ContainsFunc(a, func(x T) bool { return slices.Contains(b, x) })
}
