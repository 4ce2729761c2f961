package store_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestStoredRecords puts records from disk in. The digest, the origins and a snapshot do not have them, and
// each loses to a record with its stamp.
func TestStoredRecords(t *testing.T) {
	stored := func(key string, wall, ttl, born int64) *store.Record {
		return &store.Record{Body: wire.Body{Stamp: wire.Stamp{Wall: wall}, TTL: ttl}.With(key, "v"), Born: born}
	}
	n := newNode()
	empty := n.Digest()
	for _, tt := range []struct {
		rec  *store.Record
		want store.ChangeKind
	}{
		{stored("lives", 5, 0, now), store.Added}, {stored("dropped", 5, 0, now), store.Added},
		{stored("over", 5, 10, now-10), store.Buried},
	} {
		if got := n.PutStored(now, tt.rec); got.Kind != tt.want {
			t.Errorf("%s makes a change of kind %d, want %d", tt.rec.Key(), got.Kind, tt.want)
		}
	}
	n.DropStored(n.Key("dropped"))
	n.Tidy()
	if n.Len() != 2 || n.Record("dropped") != nil {
		t.Errorf("%d keys are there, want 2 without the dropped one", n.Len())
	}
	if n.Digest() != empty || n.Known() != 0 {
		t.Errorf("the digest is %x, and %d origins are known; want %x as before, and none", n.Digest(), n.Known(), empty)
	}
	if base := n.Snapshot(now); base.Record("lives") != nil {
		t.Error("a snapshot has a stored record, which no origin stands for")
	}
	if change, _ := n.put(write{node: 1, seq: 1, key: "lives", value: "v", wall: 5}); change.Kind != store.Moved {
		t.Errorf("the same info from its origin makes a change of kind %d, want %d", change.Kind, store.Moved)
	}
	if left := n.Key("over"); left.Record.RememberedUntil(now, maxTTL) != now+maxTTL {
		t.Errorf("what is left of an expired info is forgotten at %d, want %d", left.Record.RememberedUntil(now, maxTTL), now+maxTTL)
	}
}
