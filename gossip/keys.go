package gossip

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// A NodeID identifies a node within a cluster. Zero means that the node has no ID yet.
type NodeID uint64

// A StoreID identifies one of the application's data stores, for use with [MakeStoreKey]. It is unrelated to
// [Config.Store].
type StoreID uint64

// Keys and key prefixes that this package uses, or that applications use by convention.
const (
	// KeyClusterID is the key of the cluster ID. Nodes reject any value under this key that differs from their own
	// cluster ID.
	KeyClusterID = "cluster-id"

	// KeyStorePrefix is the first component of the keys under which an application describes its data stores. It is
	// unrelated to [Config.Store].
	KeyStorePrefix = "store"

	// KeyNodeIDPrefix is the first component of the keys that hold node descriptors, such as "node:7". A write of
	// other data under such a key fails with [ErrBadKey].
	KeyNodeIDPrefix = "node"

	// KeySuspectPrefix is the first component of the keys that hold suspicions, which report that a node may have
	// failed. See package members.
	KeySuspectPrefix = "suspect"

	// KeyBarredPrefix is the first component of the keys that ban nodes. See [Gossip.Bar].
	KeyBarredPrefix = "barred"

	// KeySentinel is the key of the sentinel, an entry that one node refreshes continually so that the others can
	// detect a partition. A node that sees the sentinel expire has lost contact with its writer. The node then sets
	// [Status.Partitioned] and queries its resolvers again.
	//
	// Nodes with [Config.KeepSentinel] publish the sentinel, with the cluster ID as its value. If no node sets
	// KeepSentinel, the node with the lowest ID publishes it, with the value "by default"; if that node fails, the
	// node with the next lowest ID takes over. A node that has resolvers but no links never takes over.
	KeySentinel = "sentinel"

	// KeyFirstRangeDescriptor is reserved for the application.
	KeyFirstRangeDescriptor = "first-range"

	// KeySystemConfig is the key of the cluster-wide [SystemConfig].
	KeySystemConfig = "system-db"
)

// separator joins the components of a key.
const separator = ":"

// MakeKey joins components with colons: MakeKey("store", "3") returns "store:3". It does not escape colons within a
// component, so MakeKey("user:7", "n1") and MakeKey("user", "7:n1") return the same key. Use [net/url.QueryEscape]
// on components that may contain colons, such as user names.
func MakeKey(components ...string) string { return strings.Join(components, separator) }

// MakeNodeIDKey returns the key of a node's descriptor, such as "node:7".
func MakeNodeIDKey(id NodeID) string { return syskeys.Descriptor(uint64(id)) }

// MakeStoreKey returns the key under which an application describes one of its data stores, such as "store:3".
func MakeStoreKey(id StoreID) string {
	return MakeKey(KeyStorePrefix, strconv.FormatUint(uint64(id), 10))
}

// MakePrefixPattern returns a regular expression that matches exactly the keys that start with prefix and a colon.
// Pass it to [Gossip.RegisterCallback], or to [Gossip.Watch] without [WatchOptions.Prefix]. The matching keys are
// those that [MakeKey] builds from prefix and at least one more component. The expression is anchored at both ends.
//
// The prefix may include the colon, as it does for [Gossip.Infos]: "load" and "load:" give the same expression.
func MakePrefixPattern(prefix string) string {
	return "^" + regexp.QuoteMeta(strings.TrimSuffix(prefix, separator)+separator) + "(?s:.*)$"
}

// quoted quotes key for use in an error message, truncating it if it is long.
func quoted(key string) string {
	if len(key) > 64 {
		return fmt.Sprintf("%.64q…", key)
	}
	return fmt.Sprintf("%q", key)
}

// descriptorNode returns the node ID in a descriptor key such as "node:7". It returns false for any other key.
func descriptorNode(key string) (id NodeID, ok bool) {
	node, ok := syskeys.ParseNode(key, KeyNodeIDPrefix+separator)
	return NodeID(node), ok
}
