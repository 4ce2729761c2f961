package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestOldValueMeetsAgedDeletion has a peer send a value that is older than a two-day-old deletion. From a
// released peer, which has collected the deletion, the value may be an import and must take effect. An upgraded
// peer would have given an import a horizon, so its value is stale.
func TestOldValueMeetsAgedDeletion(t *testing.T) {
	for version, wantLive := range map[uint32]bool{1: true, 2: false} {
		w := newWorld(1, nil)
		w.start(1)
		w.add(1, "k", "v", 0)
		w.run(hour)
		w.remove(1, "k")
		w.run(48 * hour)
		p := w.dialIn(t, 10, 1)
		p.hello(wire.Hello{MinVersion: 1, MaxVersion: version, ClusterID: "test", Reason: wire.Chord})
		o := core.Origin{Node: 30, Incarnation: 100}
		p.send(frame(info(o, 1, "k", "backup", second, 0), claim(o, 0, 1)))
		if rec := w.nodes[1].core.Record("k"); (live(rec) != nil) != wantLive {
			t.Errorf("after the value of a peer of version %d, the node holds %s; want it live: %t", version, show(rec), wantLive)
		}
	}
}
