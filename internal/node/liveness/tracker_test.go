package liveness_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestSecondSuspicionKeepsDeadline(t *testing.T) {
	withNode(t, func(n *node) {
		n.change(core.Added, n.suspicion(3, 5*sec))
		n.pass(4 * sec)
		n.change(core.Refreshed, n.suspicion(3, 5*sec))
		n.checkState(3, "suspected")
		n.pass(sec)
		n.checkState(3, "gone")
	})
}

func TestSuspicionEnds(t *testing.T) {
	withNode(t, func(n *node) {
		n.change(core.Added, n.suspicion(3, 5*sec))
		n.change(core.Refreshed, n.descriptor(3))
		n.checkState(3, "alive")

		suspicion := n.suspicion(3, 5*sec)
		n.change(core.Added, suspicion)
		n.checkState(3, "suspected")
		n.change(core.Expired, suspicion.AsExpired())
		n.checkState(3, "alive")

		n.change(core.Added, n.record(wire.Body{Node: 2}, suspicion.Key(), "not a timeout"))
		n.checkState(3, "alive")
	})
}

// TestOldSuspicion checks that the age of a suspicion counts toward its timeout only while the node is joining.
func TestOldSuspicion(t *testing.T) {
	for isJoining, want := range map[bool]string{false: "suspected", true: "gone"} {
		withNode(t, func(n *node) {
			n.isJoining = isJoining
			suspicion := n.suspicion(3, 5*sec)
			suspicion.Born -= int64(time.Minute)
			n.change(core.Added, suspicion)
			n.checkState(3, want)
		})
	}
}

func TestEntriesCountUntilTheyExpire(t *testing.T) {
	withNode(t, func(n *node) {
		body := wire.Body{Node: 4, TTL: int64(sec)}
		n.change(core.Added, n.record(body, "node:4", n.encode(&gossippb.NodeDescriptor{NodeId: 4})))
		n.change(core.Added, n.record(body, syskeys.Ban(5), ""))
		n.change(core.Added, n.record(body, "node:6", "\xff"))
		n.checkState(4, "alive")
		if got := n.Descriptor(4); got.GetNodeId() != 4 {
			n.t.Errorf("Descriptor(4) = %v, want that of node 4", got)
		}
		if got := n.Descriptor(6); got != nil {
			n.t.Errorf("Descriptor(6) = %v, want nil for an invalid value", got)
		}
		if !n.IsBarred(5) || n.IsBarred(4) {
			n.t.Errorf("IsBarred is %t for node 5 and %t for node 4, want only node 5 banned", n.IsBarred(5), n.IsBarred(4))
		}

		n.pass(sec)
		n.checkState(4, "gone")
		if n.Descriptor(4) != nil || n.IsBarred(5) {
			n.t.Errorf("after the TTL, Descriptor(4) = %v and IsBarred(5) = %t, want nil and false",
				n.Descriptor(4), n.IsBarred(5))
		}
	})
}

func TestIsProtected(t *testing.T) {
	withNode(t, func(n *node) {
		check := func(key string, want bool) {
			n.t.Helper()
			if got := n.IsProtected(key); got != want {
				n.t.Errorf("IsProtected(%q) = %t, want %t", key, got, want)
			}
		}
		check(syskeys.ClusterID, false)

		refuted := n.suspicion(2, sec)
		current := n.suspicion(3, sec)
		n.change(core.Added, refuted)
		n.change(core.Refreshed, n.descriptor(2))
		n.change(core.Added, current)
		n.change(core.Added, n.suspicion(self, sec))
		for _, key := range []string{"mine", "node:4", syskeys.ClusterID, syskeys.Sentinel} {
			n.change(core.Added, n.record(wire.Body{Node: 2}, key, ""))
		}
		check("mine", false)
		check("node:2", true)
		check("node:3", true)
		check("node:4", false) // written by another node
		check(refuted.Key(), false)
		check(current.Key(), true)
		check(syskeys.ClusterID, true)
		check(syskeys.Sentinel, false) // has no TTL

		n.change(core.Refreshed, n.record(wire.Body{Node: 2, TTL: int64(sentinelTTL)}, syskeys.Sentinel, ""))
		n.pass(sec)
		check(syskeys.Sentinel, true)
		check("node:3", false) // has failed
		check("node:1", true)  // has failed too, but is this node
	})
}

func TestMemberIsDepartingForMinute(t *testing.T) {
	withNode(t, func(n *node) {
		check := func(want bool, ids ...uint64) {
			n.t.Helper()
			for _, id := range ids {
				if got := n.IsDeparting(id); got != want {
					n.t.Errorf("after %v, IsDeparting(%d) = %t, want %t", time.Since(n.clock.Epoch), id, got, want)
				}
			}
		}
		check(false, 2, 3, 4)

		draining := n.encode(&gossippb.NodeDescriptor{NodeId: 2, Draining: true})
		n.change(core.Updated, n.record(wire.Body{Node: 2}, "node:2", draining))
		n.change(core.Deleted, n.tombstone(3, "node:3"))
		n.pass(time.Minute)
		check(true, 2, 3)
		check(false, 4)

		n.pass(1)
		check(false, 2, 3)
	})
}

func TestOldestLeaverIsForgotten(t *testing.T) {
	withNode(t, func(n *node) {
		for id := range uint64(1025) {
			n.NoteLeft(syskeys.Descriptor(100 + id))
		}
		if n.IsDeparting(100) || !n.IsDeparting(101) {
			n.t.Errorf("IsDeparting is %t for the oldest leaver and %t for the next, want false and true",
				n.IsDeparting(100), n.IsDeparting(101))
		}
	})
}
