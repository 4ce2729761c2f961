package store_test

import (
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestHorizonInAnyOrder delivers conflicting records of one key in every order. The stores then exchange
// their records, as anti-entropy does, and must all end with the same winner.
func TestHorizonInAnyOrder(t *testing.T) {
	value := func(node uint64, wall, horizon int64) wire.Body {
		return wire.Body{Node: node, Seq: 1, Stamp: wire.Stamp{Wall: wall}, Horizon: horizon}.With("k", "v")
	}
	deletion := func(node uint64, wall, at int64) wire.Body {
		return wire.Body{Node: node, Seq: 1, Stamp: wire.Stamp{Wall: wall, Logical: 1}, Horizon: at, State: wire.Tombstone}.With("k", "")
	}
	for _, tt := range []struct {
		name   string
		bodies []wire.Body
		want   uint64 // ID of the node whose record must win
	}{
		{"import over an old deletion", []wire.Body{value(1, 10, 60), deletion(2, 50, 0)}, 1},
		{"import under a recent deletion", []wire.Body{value(1, 10, 40), deletion(2, 50, 0)}, 2},
		{"import under a newer value", []wire.Body{value(1, 10, 60), deletion(2, 50, 0), value(3, 55, 0)}, 3},
		{"import under a newer, deleted value", []wire.Body{value(1, 10, 60), deletion(2, 50, 0), value(3, 20, 0)}, 3},
		{"import under a newer value, and a deletion from the future", []wire.Body{value(1, 70, 60), deletion(2, 90, 50), value(3, 80, 0)}, 3},
		{"imported version deleted again", []wire.Body{value(1, 10, 60), deletion(2, 50, 0), deletion(3, 10, 70)}, 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var nodes []*node
			deliver := func(n *node, b wire.Body) {
				n.Put(n.Key("k"), now, (&store.Record{Incarnation: 1, From: 1, Born: now}).WithBody(b), n.origin(b.Node, 1))
			}
			for first := range tt.bodies { // rotations and their reversals give every order of up to three records
				order := slices.Concat(tt.bodies[first:], tt.bodies[:first])
				for range 2 {
					n := newNode()
					for _, b := range order {
						deliver(n, b)
					}
					nodes = append(nodes, n)
					slices.Reverse(order)
				}
			}
			for range 2 {
				for _, from := range nodes {
					for _, to := range nodes {
						deliver(to, from.Record("k").Body())
					}
				}
			}
			for i, n := range nodes {
				if got := n.Record("k").Node; got != tt.want {
					t.Errorf("in order %d, the record of node %d wins, want node %d", i, got, tt.want)
				}
			}
		})
	}
}

// TestExtendedKeepIsPersisted delivers an older tombstone after a short-lived value, whose Keep is long but finite, unlike the
// tombstone's retention. If the change counted as redundant, a restart would undo the extension.
func TestExtendedKeepIsPersisted(t *testing.T) {
	n := newNode()
	deliver := func(b wire.Body) store.Change {
		rec := (&store.Record{Incarnation: 1, From: 1, Born: now}).WithBody(b)
		change, _ := n.Put(n.Key("k"), now, rec, n.origin(b.Node, 1))
		return change
	}
	n.Retains = func(string) bool { return true }
	deliver(wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: 20}, TTL: 10, Keep: 3 * maxTTL}.With("k", "v"))

	change := deliver(wire.Body{Node: 2, Seq: 1, Stamp: wire.Stamp{Wall: 10}, State: wire.Tombstone}.With("k", ""))
	if got, want := change.Record.Keep(), int64(due.Never); got != want || change.Redundant {
		t.Errorf("Keep is %d and Redundant is %t, want %d and false", got, change.Redundant, want)
	}
}
