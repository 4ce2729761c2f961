package liveness_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestHiddenDeletionEnds lets node 2 delete the descriptor of node 3, and checks what readers see in the end.
func TestHiddenDeletionEnds(t *testing.T) {
	for _, tt := range []struct {
		name string
		then func(n *node)
		want string
	}{
		{name: "member writes the same value", want: "refreshed node:3", then: func(n *node) {
			n.change(core.Added, n.descriptor(3))
		}},
		{name: "member writes another value", want: "updated node:3", then: func(n *node) {
			n.change(core.Added, n.record(wire.Body{Node: 3}, "node:3", ""))
		}},
		{name: "record expires", want: "expired node:3", then: func(n *node) {
			n.change(core.Expired, n.descriptor(3).AsExpired())
		}},
		{name: "member is silent", want: "deleted node:3", then: func(n *node) {
			n.pass(1)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withNode(t, func(n *node) {
				n.change(core.Deleted, n.tombstone(2, "node:3"))
				n.pass(core.RefutePings*ping - 1)
				n.checkShown()
				n.checkState(3, "alive")

				tt.then(n)
				n.checkShown(tt.want)
			})
		})
	}
}

func TestDeletionIsHiddenOnlyUntilMemberFails(t *testing.T) {
	withNode(t, func(n *node) {
		n.change(core.Added, n.suspicion(3, 2*sec))
		n.shown = nil
		n.change(core.Deleted, n.tombstone(2, "node:3"))
		n.change(core.Deleted, n.tombstone(2, "other"))
		n.pass(2*sec - 1)
		n.checkShown("deleted other")
		n.pass(1)
		n.checkShown("deleted node:3")
	})
}

func TestLocalAndForcedDeletionsAreNotHidden(t *testing.T) {
	withNode(t, func(n *node) {
		local := n.tombstone(self, "node:2")
		local.From = 0
		n.change(core.Deleted, local)
		n.checkShown("deleted node:2")

		forced := wire.Body{Node: 2, State: wire.Tombstone, Stamp: wire.Stamp{Logical: 127}}
		n.change(core.Deleted, n.record(forced, "node:3", ""))
		n.checkShown("deleted node:3")
	})
}

func TestDeletedSentinelIsHiddenUntilItWouldExpire(t *testing.T) {
	withNode(t, func(n *node) {
		n.change(core.Added, n.record(wire.Body{Node: 2, TTL: int64(sentinelTTL)}, syskeys.Sentinel, ""))
		n.pass(3 * sec)
		n.change(core.Deleted, n.tombstone(3, syskeys.Sentinel))
		n.pass(sentinelTTL - 3*sec - 1)
		n.checkShown("added sentinel")
		n.pass(1)
		n.checkShown("deleted sentinel")
	})
}

// TestMemberLeavesWhileDeletionIsHidden replaces a hidden tombstone with the member's own, for which the core reports
// no change.
func TestMemberLeavesWhileDeletionIsHidden(t *testing.T) {
	withNode(t, func(n *node) {
		n.connect()
		n.receive(1, n.descriptor(3))
		n.receive(1, n.tombstone(2, "node:3"))
		n.checkShown("added node:3")
		n.receive(2, n.tombstone(3, "node:3"))
		n.checkShown("deleted node:3")
	})
}

// TestDepartureWaitsForEarlierWrites delivers the third and last write of node 3 before its second.
func TestDepartureWaitsForEarlierWrites(t *testing.T) {
	for _, tt := range []struct {
		name string
		then func(n *node)
		want []string
	}{
		{name: "write arrives", want: []string{"added k", "deleted node:3"}, then: func(n *node) {
			n.receive(2, n.record(wire.Body{Node: 3}, "k", ""))
		}},
		{name: "write is lost", want: []string{"deleted node:3"}, then: func(n *node) {
			n.pass(1)
		}},
		{name: "member returns", want: []string{"deleted node:3", "added node:3"}, then: func(n *node) {
			n.change(core.Added, n.descriptor(3))
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withNode(t, func(n *node) {
				n.connect()
				n.receive(1, n.descriptor(3))
				n.receive(3, n.tombstone(3, "node:3"))
				n.pass(core.RefutePings*ping - 1)
				n.checkShown("added node:3")

				tt.then(n)
				n.checkShown(tt.want...)
			})
		})
	}
}
