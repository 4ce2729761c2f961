package gossip

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/grapevine-go/grapevine/internal/node/remote"
)

// MaxName is the maximum length of a node name, in bytes. It is long enough for any DNS name.
const MaxName = 255

var _ [MaxName]byte = [remote.MaxName]byte{} // the two must be equal

// CheckName returns an error wrapping [ErrConfig] if name is not a valid node name. See [Config.Name] for the
// rules.
//
// The names that this package returns or logs have already been checked. The name inside a [NodeDescriptor] has
// not, because another program may have written the descriptor.
func CheckName(name string) error {
	if name == "" {
		return fmt.Errorf("%w: empty name", ErrConfig)
	}
	if problem := remote.NameProblem(name); problem != "" {
		return fmt.Errorf("%w: name %s %s", ErrConfig, quoted(name), problem)
	}
	return nil
}

// MakeNodeID derives a node ID from a name. It is the ID that a node uses if [Config.Name] is set and
// [Config.NodeID] is not.
//
// The ID is the first 52 bits of the SHA-256 hash of name, or 1 if those bits are all zero. This will not change in
// future releases. Using 52 bits keeps the ID exact in tools that parse numbers as floating point, such as
// JavaScript and jq. To compute an ID in a shell:
//
//	echo $((0x$(printf %s web-1 | sha256sum | cut -c-13)))
//
// Names are compared byte for byte, so "web-1" and "Web-1" have different IDs. In a cluster of 10,000 nodes, the
// probability that any two names collide is 1 in 90 million.
func MakeNodeID(name string) NodeID {
	hash := sha256.Sum256([]byte(name))
	return max(1, NodeID(binary.BigEndian.Uint64(hash[:])>>12))
}

// quotedName returns name in quotes followed by a space, or "" if name is empty.
func quotedName(name string) string {
	if name == "" {
		return ""
	}
	return fmt.Sprintf("%q ", name)
}

// maxLoggedNodes is the maximum number of members listed in one log record.
const maxLoggedNodes = 8

// nameList is a list of node names that a text log prints with each name quoted.
type nameList []string

func (n nameList) String() string { return fmt.Sprintf("%q", []string(n)) }

// nodeNames returns the name of each node in ids, in the same order, or nil if none of them has a name.
func (g *Gossip) nodeNames(ids []NodeID) nameList {
	names := make(nameList, len(ids))
	found := false
	for i, id := range ids {
		names[i] = g.NodeName(id)
		found = found || names[i] != ""
	}
	if !found {
		return nil
	}
	return names
}

// peerName returns the name of the node with the given ID. It uses the name from the handshake on link k if there
// is one, and otherwise the name in the node's descriptor. The link k may be nil.
func (g *Gossip) peerName(k *link, id NodeID) string {
	if k != nil && k.name != "" {
		return k.name
	}
	// If the peer is another process that uses this node's ID, the descriptor would give this node's own name, so
	// return no name.
	if id == g.GetNodeID() {
		return ""
	}
	return g.NodeName(id)
}
