package gossip

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// NodeID identifies a node of the network. 0 stands for a node that has no ID yet.
type NodeID uint64

// StoreID identifies a store of the application.
type StoreID uint64

// Keys and prefixes of keys that this package uses, or that applications use by convention.
const (
	// KeyClusterID holds the ID of the cluster. Every node refuses another value under it.
	KeyClusterID = "cluster-id"

	// KeyStorePrefix is the first component of the keys under which an application describes its stores.
	KeyStorePrefix = "store"

	// KeyNodeIDPrefix is the first component of the keys of node descriptors.
	KeyNodeIDPrefix = "node"

	// KeySuspectPrefix is the first component of the keys of suspicions: see package members.
	KeySuspectPrefix = "suspect"

	// KeyBarredPrefix is the first component of the keys that bar nodes: see [Gossip.Bar].
	KeyBarredPrefix = "barred"

	// KeySentinel holds an info that some node refreshes all the time. If another node sees it
	// expire, that node is cut off from the one that refreshes it: it reports this in its Status,
	// and asks its resolvers again.
	//
	// Nodes with Config.KeepSentinel publish the sentinel, with the cluster ID as its value. If no
	// node has KeepSentinel set, the node with the lowest ID publishes it, with the value "by
	// default". If that node fails, the one with the next lowest ID takes over. A node that has
	// resolvers but no link does not take part, and publishes no sentinel.
	KeySentinel = "sentinel"

	// KeyNetworkUptime is a counter that nodes of release 0e286598 write. It remains reserved.
	//
	// Deprecated: Nodes no longer write or read it.
	KeyNetworkUptime = "network-uptime"

	// KeyFirstRangeDescriptor is reserved for the application.
	KeyFirstRangeDescriptor = "first-range"

	// KeySystemConfig holds the configuration of the whole system, a [SystemConfig].
	KeySystemConfig = "system-db"
)

// separator joins the components of a key.
const separator = ":"

// MakeKey joins components to a key: "store" and "3" to "store:3". It leaves colons in components as they
// are, so "user:7" and "n1" make the same key as "user" and "7:n1". Text that may have colons, such as the
// name of a user, can be escaped with url.QueryEscape.
func MakeKey(components ...string) string { return strings.Join(components, separator) }

// MakeNodeIDKey returns the key of the descriptor of a node: "node:7".
func MakeNodeIDKey(id NodeID) string { return syskeys.Descriptor(uint64(id)) }

// MakeStoreKey returns the key of the description of a store: "store:3".
func MakeStoreKey(id StoreID) string {
	return MakeKey(KeyStorePrefix, strconv.FormatUint(uint64(id), 10))
}

// MakePrefixPattern returns a pattern for [Gossip.RegisterCallback]. It matches exactly the keys
// that [MakeKey] makes of two or more components, the first of which is prefix. It is a regular
// expression, anchored at both ends.
func MakePrefixPattern(prefix string) string {
	return "^" + regexp.QuoteMeta(prefix+separator) + "(?s:.*)$"
}

// quoted returns key for an error, shortened if it is long.
func quoted(key string) string {
	if len(key) > 64 {
		return fmt.Sprintf("%.64q…", key)
	}
	return fmt.Sprintf("%q", key)
}

func hasAnyPrefix(key string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) })
}

// descriptorNode returns the node whose descriptor is under key; ok is false if that is none.
func descriptorNode(key string) (id NodeID, ok bool) {
	node, ok := syskeys.ParseNode(key, KeyNodeIDPrefix+separator)
	return NodeID(node), ok
}

func isDescriptor(key string) bool {
	if !strings.HasPrefix(key, KeyNodeIDPrefix+separator) { // saves a call for the keys of programs
		return false
	}
	_, ok := descriptorNode(key)
	return ok
}
