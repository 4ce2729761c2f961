package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// The node resends an old tombstone, and then receives the value that it has deleted. It must republish the tombstone unless the
// two may have crossed (rule G7). Republishing then would double the traffic after every partition, and never republishing would
// let the key flap on a peer that evicts the tombstone each time.
func TestTombstoneIsRepublishedUnlessItHasCrossedTheValue(t *testing.T) {
	writer, deleter := core.Origin{Node: 30, Incarnation: 100}, core.Origin{Node: 31, Incarnation: 100}
	value := frame(info(writer, 1, "k", "v", 1, 0))
	marker := wire.AppendWithheld(nil, wire.Withheld{
		Key: "k", NodeID: writer.Node, Incarnation: writer.Incarnation, Seq: 1, KeySize: 1, ValueSize: 1 << 21, Stamp: wire.Stamp{Wall: epoch + 1},
	})
	for _, tt := range []struct {
		name                string
		stale               []byte
		hadValue, isNewLink bool
		want                bool
	}{
		{name: "a known value on an established link", stale: value, hadValue: true, want: true},
		{name: "its marker", stale: marker, hadValue: true, want: true},
		{name: "a known value on a new link", stale: value, hadValue: true, isNewLink: true},
		{name: "a new value on an established link", stale: value},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			if tt.hadValue {
				p.send(frame(info(writer, 1, "k", "v", 1, 0), claim(writer, 0, 1)))
			}
			p.send(frame(tombstone(deleter, 1, "k", 2, 0), claim(deleter, 0, 1)))
			w.idle(p, 10*second)
			if tt.isNewLink {
				p = w.admitted(t, 11, 1, wire.Chord)
			}
			p.send(frame(graft(deleter, 0)))
			w.run(100 * ms)
			if got := p.recvAll().infos; len(got) != 1 {
				t.Fatalf("the peer gets %q, want the tombstone", got)
			}

			p.send(tt.stale)
			if got := w.record(1).Node == 1; got != tt.want {
				t.Errorf("republished: %t, want %t", got, tt.want)
			}
		})
	}
}

// A node whose clock is two days ahead imports a value, whose horizon is then in the future. A deletion by a node that holds the
// value must remove it nevertheless (rule G5).
func TestDeletionRemovesImportFromClockThatIsAhead(t *testing.T) {
	w := linkedPair(nil)
	w.setApart(1, 2, true)
	w.nodes[2].skew = 48 * hour
	w.run(second)
	w.command(2, core.Command{Op: core.OpAdd, Key: "k", Value: "imported", Stamp: wire.Stamp{Wall: epoch - hour}, Undeletes: true})
	w.setApart(1, 2, false)
	w.run(20 * second)
	if r := w.record(1); w.holds(1) != "imported" || r.IgnoresDeletionsTo() <= epoch+w.now {
		t.Fatalf("node 1 has %s, want the import with a horizon in the future", show(r))
	}

	w.remove(1, "k")
	w.run(5 * second)
	if w.holds(1) != "" || w.holds(2) != "" {
		t.Errorf("the deletion has no effect:%s", w.holdings())
	}
}
