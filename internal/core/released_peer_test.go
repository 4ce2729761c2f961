package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A peer sends a value that is older than a two-day-old tombstone. A peer on an earlier release has already
// collected the tombstone, so its value may be an import and must take effect. An upgraded peer would have given an
// import a horizon, so its value is stale and must be rejected.
func TestOldValueAgainstAgedTombstone(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates 49 hours, twice")
	}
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
