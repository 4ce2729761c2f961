package core

import (
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Keys that mean something to the protocol.
const (
	keyClusterID = "cluster-id"
	keySentinel  = "sentinel"

	// keyUptime is written by nodes of release 0e286598. Later nodes only forward it.
	keyUptime = "network-uptime"

	// descriptorPrefix begins the key "node:<node>" of a descriptor, which its node writes.
	descriptorPrefix = "node:"

	// suspicionPrefix begins the key "suspect:<node>:<stamp>" of a suspicion, where <stamp> is the wall
	// time of the newest descriptor of the node that the writer holds. All who suspect a descriptor
	// write the same key. A newer descriptor makes the suspicion void everywhere, and a late suspicion
	// of an older one replaces nothing.
	suspicionPrefix = "suspect:"

	// claimPrefix begins the key "duplicate:<node>" by which one of several processes with that ID says
	// that it keeps the ID, see claim.
	claimPrefix = "duplicate:"
)

// DescriptorKey returns the key of a node's descriptor.
func DescriptorKey(node uint64) string { return descriptorPrefix + strconv.FormatUint(node, 10) }

func claimKey(node uint64) string { return claimPrefix + strconv.FormatUint(node, 10) }

// SuspicionKey returns the key under which nodes suspect a node by its descriptor.
func SuspicionKey(descriptor *Record) string {
	return suspicionKey(descriptor.Node, descriptor.Stamp.Wall)
}

func suspicionKey(node uint64, stamp int64) string {
	return suspicionPrefix + strconv.FormatUint(node, 10) + ":" + strconv.FormatInt(stamp, 10)
}

// ParseSuspicionKey returns the node that a suspicion is about, and the wall time in the stamp of the
// suspected descriptor. ok is false if key is not what [SuspicionKey] returns.
func ParseSuspicionKey(key string) (node uint64, stamp int64, ok bool) {
	text, ok := strings.CutPrefix(key, suspicionPrefix)
	if !ok {
		return 0, 0, false
	}
	id, wall, _ := strings.Cut(text, ":")
	var errs [2]error
	node, errs[0] = strconv.ParseUint(id, 10, 64)
	stamp, errs[1] = strconv.ParseInt(wall, 10, 64)
	return node, stamp, errs == [2]error{} && key == suspicionKey(node, stamp)
}

// TimeToAnswer returns how many nanoseconds a suspected node has before it counts as failed: the value of the
// suspicion, an hour at most. ok is false if the value is no number.
func TimeToAnswer(suspicion string) (time int64, ok bool) {
	time, err := strconv.ParseInt(suspicion, 10, 64)
	return min(max(time, 0), 3600e9), err == nil
}

// IsOwnKey reports whether nodes write the key by themselves, for as long as they run. Keys that only begin
// like theirs, such as "node:web", are those of the application.
func IsOwnKey(key string) (is bool) {
	switch {
	case strings.HasPrefix(key, descriptorPrefix):
		_, is = ParseNodeKey(key, descriptorPrefix)
	case strings.HasPrefix(key, claimPrefix):
		_, is = ParseNodeKey(key, claimPrefix)
	case strings.HasPrefix(key, suspicionPrefix):
		_, _, is = ParseSuspicionKey(key)
	}
	return is || key == keyClusterID || key == keySentinel || key == keyUptime
}

// ParseNodeKey returns the node whose ID stands behind prefix in key. ok is false if key is not exactly that.
func ParseNodeKey(key, prefix string) (node uint64, ok bool) {
	id, ok := strings.CutPrefix(key, prefix)
	if !ok {
		return 0, false
	}
	node, err := strconv.ParseUint(id, 10, 64)
	return node, err == nil && id == strconv.FormatUint(node, 10)
}

// descriptorOf returns the descriptor in rec, nil if it is none, or one of another node than rec's
// origin.
func descriptorOf(rec *Record) *gossippb.NodeDescriptor {
	if rec.State != wire.Live || rec.Key() != DescriptorKey(rec.Node) {
		return nil
	}
	d := new(gossippb.NodeDescriptor)
	if err := d.UnmarshalVT([]byte(rec.Value())); err != nil || d.GetNodeId() != rec.Node {
		return nil
	}
	return d
}

// ReadDescriptor decodes a descriptor for users, who get what its node has set. It returns nil if value is
// none.
func ReadDescriptor(value []byte) *gossippb.NodeDescriptor {
	d := new(gossippb.NodeDescriptor)
	if d.UnmarshalVT(value) != nil {
		return nil
	}
	d.Forgets = false // that is between nodes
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
