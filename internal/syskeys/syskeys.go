// Package syskeys defines the keys that the protocol reserves, and decodes their values.
//
// Only the exact forms are reserved. A key that merely shares a prefix with one, such as "node:web", belongs to
// the application.
package syskeys

import (
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
)

// Reserved keys and key prefixes.
const (
	// ClusterID holds the ID of the cluster.
	ClusterID = "cluster-id"

	// Sentinel is refreshed periodically by one node. A node on which it expires is partitioned from that node.
	Sentinel = "sentinel"

	// DescriptorPrefix starts the key "node:<node>", under which each node publishes its descriptor.
	DescriptorPrefix = "node:"

	// ClaimPrefix starts the key "duplicate:<node>", under which one of several processes with the same node ID
	// claims that ID.
	ClaimPrefix = "duplicate:"

	// suspicionPrefix starts the key "suspect:<node>:<stamp>", where <stamp> is the wall time of the suspected
	// node's newest descriptor that the writer holds. All nodes that suspect the same descriptor write the same
	// key. A newer descriptor therefore refutes the suspicion everywhere, and a delayed suspicion of an older
	// descriptor cannot overwrite a current one.
	suspicionPrefix = "suspect:"

	// Absences is the key under which a node persists its list of absent members. No entry has it. It has the form of a
	// suspicion of the invalid node ID 0, so that every release treats it as reserved, and hides it from the application.
	Absences = suspicionPrefix + "0:0"

	// banPrefix starts the key "barred:<node>", which bans a node. Unlike the reserved keys, a ban is persisted
	// and its tombstone is retained, because no node would write either again.
	banPrefix = "barred:"

	// RateLimitPrefix starts the keys of package ratelimit. It is not reserved.
	RateLimitPrefix = "ratelimit:"

	// uptime is not written by any node. It is reserved because a store may hold an entry of the protocol under it,
	// which must not reach the application.
	uptime = "network-uptime"
)

// maxRefutationTimeout bounds the timeout that a suspicion can specify, in nanoseconds: one hour.
const maxRefutationTimeout = 3600e9

// Descriptor returns the key of a node's descriptor.
func Descriptor(node uint64) string { return DescriptorPrefix + strconv.FormatUint(node, 10) }

// Claim returns the key under which a process claims a contested node ID.
func Claim(node uint64) string { return ClaimPrefix + strconv.FormatUint(node, 10) }

// Suspicion returns the key that other nodes write to report that they suspect a node of having failed. The
// argument "stamp" is the wall time in the timestamp of the suspected node's descriptor.
func Suspicion(node uint64, stamp int64) string {
	return suspicionPrefix + strconv.FormatUint(node, 10) + ":" + strconv.FormatInt(stamp, 10)
}

// ParseSuspicion is the inverse of [Suspicion]. ok is false if key does not have exactly the form that Suspicion
// produces.
func ParseSuspicion(key string) (node uint64, stamp int64, ok bool) {
	text, ok := strings.CutPrefix(key, suspicionPrefix)
	if !ok {
		return 0, 0, false
	}
	id, wall, _ := strings.Cut(text, ":")
	var errs [2]error
	node, errs[0] = strconv.ParseUint(id, 10, 64)
	stamp, errs[1] = strconv.ParseInt(wall, 10, 64)
	return node, stamp, errs == [2]error{} && key == Suspicion(node, stamp)
}

// RefutationTimeout decodes the value of a suspicion entry. The value is the time, in nanoseconds, that the
// suspected node has to refute the suspicion before it is declared failed. The result is capped at one hour. ok is
// false if the value is not a number.
func RefutationTimeout(suspicion string) (timeout int64, ok bool) {
	timeout, err := strconv.ParseInt(suspicion, 10, 64)
	return min(max(timeout, 0), maxRefutationTimeout), err == nil
}

// IsReserved reports whether key is reserved by the protocol, which means that running nodes write it
// automatically.
func IsReserved(key string) (reserved bool) {
	switch {
	case strings.HasPrefix(key, DescriptorPrefix):
		_, reserved = ParseNode(key, DescriptorPrefix)
	case strings.HasPrefix(key, ClaimPrefix):
		_, reserved = ParseNode(key, ClaimPrefix)
	case strings.HasPrefix(key, suspicionPrefix):
		_, _, reserved = ParseSuspicion(key)
	}
	return reserved || key == ClusterID || key == Sentinel || key == uptime
}

// IsDescriptor reports whether key is that of a node's descriptor.
func IsDescriptor(key string) bool {
	_, ok := ParseNode(key, DescriptorPrefix)
	return ok
}

// IsMembership reports whether key is reserved or bans a node. The limits on bytes and on the write rate do not
// apply to these keys, so that a full cluster can still manage its members.
func IsMembership(key string) bool { return IsBan(key) || IsReserved(key) }

// IsOwn reports whether key belongs to the node and not to the application: it is reserved, bans a node, or carries an
// event.
func IsOwn(key string) bool { return IsMembership(key) || IsEvent(key) }

// Ban returns the key of the entry that bans a node.
func Ban(node uint64) string { return banPrefix + strconv.FormatUint(node, 10) }

// IsBan reports whether key bans a node.
func IsBan(key string) bool {
	_, ok := ParseNode(key, banPrefix)
	return ok
}

// ParseNode returns the node ID that follows prefix in key. ok is false unless the rest of the key is exactly an
// ID in canonical decimal form.
func ParseNode(key, prefix string) (node uint64, ok bool) {
	id, ok := strings.CutPrefix(key, prefix)
	if !ok {
		return 0, false
	}
	node, err := strconv.ParseUint(id, 10, 64)
	return node, err == nil && id == strconv.FormatUint(node, 10)
}

// DecodeDescriptor decodes a descriptor for the application, without the fields that only the protocol uses. It
// returns nil if value is not a descriptor.
func DecodeDescriptor(value []byte) *gossippb.NodeDescriptor {
	d := new(gossippb.NodeDescriptor)
	if d.UnmarshalVT(value) != nil {
		return nil
	}
	d.Forgets, d.Capabilities, d.MaxBytes, d.MaxBytesSource, d.Hubs = false, 0, 0, 0, nil
	return d
}
