package store_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestStoredRecords checks that records restored from disk are not part of the digest, the origins or a snapshot,
// and that they lose to a record with the same timestamp.
func TestStoredRecords(t *testing.T) {
	stored := func(key string, wall, ttl, born int64) *store.Record {
		return (&store.Record{Born: born}).WithBody(wire.Body{Stamp: wire.Stamp{Wall: wall}, TTL: ttl}.With(key, "v"))
	}
	n := newNode()
	empty := n.Digest()
	for _, tt := range []struct {
		rec  *store.Record
		want store.ChangeKind
	}{
		{stored("lives", 5, 0, now), store.Added},
		{stored("over", 5, 10, now-10), store.AddedDead},
	} {
		if got := n.PutStored(now, tt.rec); got.Kind != tt.want {
			t.Errorf("%s causes a change of kind %d, want %d", tt.rec.Key(), got.Kind, tt.want)
		}
	}
	n.Flush()
	if n.Len() != 2 {
		t.Errorf("%d keys are there, want 2", n.Len())
	}
	if n.Digest() != empty || n.Known() != 0 {
		t.Errorf("the digest is %x, and %d origins are known; want %x as before, and none", n.Digest(), n.Known(), empty)
	}
	if base := n.Snapshot(now); base.Record("lives") != nil {
		t.Error("the snapshot contains a restored record, which has no origin")
	}
	if change, _ := n.put(write{node: 1, seq: 1, key: "lives", value: "v", wall: 5}); change.Kind != store.Moved {
		t.Errorf("the same info from its origin causes a change of kind %d, want %d", change.Kind, store.Moved)
	}
	if left := n.Key("over"); left.Record.RetainedUntil(now, maxTTL) != now+maxTTL {
		t.Errorf("the expired record is garbage-collected at %d, want %d", left.Record.RetainedUntil(now, maxTTL), now+maxTTL)
	}
}
