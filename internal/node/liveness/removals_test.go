package liveness_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestPackageExample follows the example in the package comment.
func TestPackageExample(t *testing.T) {
	withNode(t, func(n *node) {
		n.remove(2)
		n.remove(3)
		n.pass(2 * sec)
		n.removals.HeardFrom(2, n.clock.Now().Mono)
		n.pass(sec)
		n.checkState(3, "alive")

		n.change(core.Added, n.suspicion(3, 5*sec))
		n.pass(5*sec - 1)
		n.checkState(3, "suspected")
		n.checkWritten()

		n.pass(1)
		n.checkState(3, "gone")
		n.checkWritten("node:3")

		n.removals.Finish() // would delete the descriptor of node 2 if that deletion were still waiting
		n.checkWritten()
	})
}

func TestRemovalHappensWhenMemberFails(t *testing.T) {
	withNode(t, func(n *node) {
		n.remove(3)
		n.change(core.Added, n.suspicion(3, 2*ping+ping/2)) // between two regular checks
		n.pass(2*ping + ping/2)
		n.checkWritten("node:3")
	})
}

// TestWhatDiscardsRemoval stops the node, which performs exactly the removals that are still waiting.
func TestWhatDiscardsRemoval(t *testing.T) {
	for _, tt := range []struct {
		name      string
		then      func(n *node)
		isWaiting bool
	}{
		{name: "early frame", isWaiting: true, then: func(n *node) {
			n.pass(ping)
			n.removals.HeardFrom(3, n.clock.Now().Mono)
		}},
		{name: "later frame", then: func(n *node) {
			n.pass(ping + 1)
			n.removals.HeardFrom(3, n.clock.Now().Mono)
		}},
		{name: "newer descriptor", then: func(n *node) {
			n.change(core.Refreshed, n.descriptor(3))
		}},
		{name: "not suspected yet", isWaiting: true, then: func(n *node) {
			n.pass(89 * ping)
		}},
		{name: "never suspected", then: func(n *node) {
			n.pass(90 * ping)
		}},
		{name: "suspected late", isWaiting: true, then: func(n *node) {
			n.pass(89 * ping)
			n.change(core.Added, n.suspicion(3, 5*ping))
			n.pass(2 * ping)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withNode(t, func(n *node) {
				n.remove(3)
				tt.then(n)
				n.checkWritten()

				n.removals.Finish()
				if tt.isWaiting {
					n.checkWritten("node:3")
				} else {
					n.checkWritten()
				}
			})
		})
	}
}

func TestWhichDeletionsArePostponed(t *testing.T) {
	withNode(t, func(n *node) {
		n.change(core.Added, n.record(wire.Body{Node: 2}, syskeys.ClusterID, "test"))
		n.removals.Add(&core.Command{Op: core.OpDelete, Key: syskeys.ClusterID}, false)
		n.remove(self)

		stamp := n.records.Get("node:2").Stamp() // older than the descriptor of node 3
		n.removals.Add(&core.Command{Op: core.OpDelete, Key: "node:2", Stamp: stamp}, true)
		n.removals.Add(&core.Command{Op: core.OpDelete, Key: "node:3", Stamp: stamp}, true)

		n.removals.Finish()
		n.checkWritten("node:2")
	})
}
