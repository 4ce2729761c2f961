package gossip

import (
	"fmt"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// This file keeps the application's data out of the node's own keys, where the node would overwrite it, fail to persist it, or
// act on it.

// checkReserved returns an error wrapping ErrBadKey if the write or deletion c may not use its key.
//
// The application may delete a reserved key that is not in use. That removes a failed member, or data that a node of an earlier
// release has accepted under the key.
func (g *Gossip) checkReserved(c *command) error {
	switch {
	case c.mayUseReserved || !syskeys.IsOwn(c.Key):
		return nil
	case syskeys.IsBan(c.Key):
		return fmt.Errorf("%w: it is reserved for a ban; use Bar or Unbar, or choose another key", ErrBadKey)
	case c.Op == core.OpAdd:
		return fmt.Errorf("%w: it is reserved for the node's own use; choose another key", ErrBadKey)
	case !syskeys.IsEvent(c.Key) && !strings.HasPrefix(c.Key, syskeys.ClaimPrefix) && !g.liveness.IsProtected(c.Key):
		return nil
	case syskeys.IsDescriptor(c.Key):
		return fmt.Errorf("%w: it is reserved for a member that has not failed; to remove the member, use members.View.Forget", ErrBadKey)
	}
	return fmt.Errorf("%w: it is reserved, and the cluster depends on its entry", ErrBadKey)
}

// isConventional reports whether the write c is one of those that a program ported from CockroachDB makes with AddInfo: the
// cluster ID, a sentinel, or a descriptor.
func isConventional(c *command) bool {
	if id, ok := descriptorNode(c.Key); ok {
		return id != 0 && describes(c.Value, id)
	}
	if c.Key == KeySentinel { // a sentinel that never expires cannot reveal a partition
		return 0 < c.TTL && time.Duration(c.TTL) <= maxFiniteTTL
	}
	return c.Key == KeyClusterID // submit refuses the ID of another cluster
}

// A copyAction is what AddInfos and Import do with an entry under one of the node's own keys. Their input may be the result of
// Infos(""), which includes such entries.
type copyAction uint8

const (
	refuseCopy  copyAction = iota // the entry is other data under that key
	skipCopy                      // the entry describes the running nodes of the cluster that it was read from
	restoreCopy                   // the application made the entry with Bar or AddInfoProto
)

// actionOnCopy returns the copyAction for an entry whose key satisfies syskeys.IsOwn.
func (g *Gossip) actionOnCopy(key string, info Info) copyAction {
	if id, ok := descriptorNode(key); ok {
		desc := new(NodeDescriptor)
		switch {
		case id == 0 || desc.UnmarshalVT(info.Value) != nil || NodeID(desc.NodeId) != id:
			return refuseCopy
		case info.NodeID == id, info.NodeID == 0 && desc.Forgets: // only a node sets Forgets
			return skipCopy
		case id == g.GetNodeID():
			return refuseCopy
		}
		return restoreCopy
	}

	wasRead := info.NodeID != 0
	expires := info.TTL > 0 || !info.Expires.IsZero()
	switch {
	case !wasRead && info.Stamp.IsZero():
		return refuseCopy
	case syskeys.IsBan(key):
		return restoreCopy
	case wasRead, expires, key == KeyClusterID:
		return skipCopy
	}
	return refuseCopy
}
