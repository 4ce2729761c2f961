package store_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestExpiredRecordRejectsOlderWrites checks that an expired record rejects older writes for maxTTL and is then
// garbage-collected.
func TestExpiredRecordRejectsOlderWrites(t *testing.T) {
	const ttl = 10
	for _, tt := range []struct {
		name     string
		replaced int64 // TTL of the entry that was overwritten, or -1 if the key was new
		forgets  int64
	}{
		{name: "nothing replaced", replaced: -1, forgets: now + ttl + maxTTL},
		{name: "replaced one that lived longer", replaced: 3 * maxTTL, forgets: now + ttl + maxTTL},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := newNode()
			if tt.replaced >= 0 {
				n.put(write{node: 2, seq: 1, key: "k", value: "replaced", wall: 2, ttl: tt.replaced})
			}
			n.put(write{node: 3, seq: 1, key: "k", value: "newest", wall: 3, ttl: ttl})
			if _, _, ok := n.Expire(now + ttl - 1); ok {
				t.Error("the info expires a nanosecond early")
			}
			change, old, ok := n.Expire(now + ttl)
			if !ok || change.Kind != store.Expired || old.Value() != "newest" {
				t.Fatalf("Expire() = %+v, %+v, %t, want the info to expire", change, old, ok)
			}
			older := write{node: 4, seq: 1, key: "k", value: "older", wall: 1, ttl: 1}
			if change, _ := n.put(older); change.Kind != store.Unchanged || change.Record.State != wire.Expired {
				t.Errorf("an older write causes a change of kind %d, and the record has state %d; want %d and %d",
					change.Kind, change.Record.State, store.Unchanged, wire.Expired)
			}
			n.Expire(tt.forgets - 1)
			if n.Record("k") == nil {
				t.Errorf("the key was garbage-collected before %d", tt.forgets)
			}
			n.Expire(tt.forgets)
			if n.Record("k") != nil {
				t.Errorf("at %d the key has not been garbage-collected", tt.forgets)
			}
		})
	}
}

// TestChangeKinds checks the kind of change that Put reports for a series of writes to one key.
func TestChangeKinds(t *testing.T) {
	n := newNode()
	for i, tt := range []struct {
		write
		want store.ChangeKind
	}{
		{write{value: "a"}, store.Added},
		{write{value: "b"}, store.Updated},
		{write{value: "b"}, store.Refreshed},
		{write{deletes: true, ttl: 10}, store.Deleted},
		{write{deletes: true, ttl: 10}, store.AddedDead},
		{write{value: "b"}, store.Added},
		{write{value: "older", wall: -100}, store.Unchanged},
	} {
		w := tt.write
		w.node, w.seq, w.key, w.wall = 2, uint64(i)+1, "k", w.wall+int64(i)
		if change, _ := n.put(w); change.Kind != tt.want {
			t.Errorf("write %d causes a change of kind %d, want %d", i+1, change.Kind, tt.want)
		}
	}
}

// TestOldValuesAreFreed overwrites a key many times with 1 MB values, and checks that only the last value stays in
// memory.
func TestOldValuesAreFreed(t *testing.T) {
	const size, writes = 1 << 20, 5
	n, before := newNode(), heap.Live()
	for i := range uint64(writes) {
		n.put(write{node: 2, seq: i + 1, key: "k", value: strings.Repeat("v", size), wall: int64(i), ttl: int64(1e9 - i)})
	}
	held := heap.Live() - before
	t.Logf("the heap grew by %d bytes", held)
	if held > 2*size-size/2 {
		t.Errorf("after %d writes of a megabyte, %d bytes are held", writes, held)
	}
	runtime.KeepAlive(n)
}

// TestStoppedOriginIsFreed checks that the keys of an origin that no longer writes are freed after they expire.
// Otherwise every restart of a node would leak all of its keys.
func TestStoppedOriginIsFreed(t *testing.T) {
	const keys, ttl = 1000, 10
	n := newNode()
	for i := range uint64(keys) {
		n.put(write{node: 2, seq: i + 1, key: fmt.Sprint("k", i), value: "v", ttl: ttl})
	}
	for at := n.FirstExpiry(); at <= now+ttl+maxTTL; at = n.FirstExpiry() {
		for ok := true; ok; {
			_, _, ok = n.Expire(at)
		}
	}
	if held := len(n.origin(2, 1).After(0)); n.Len() > 0 || held > 16 {
		t.Errorf("%d keys and %d writes are held, want none and at most 16", n.Len(), held)
	}
}

// TestRenewedInfoExpiresOnce refreshes an entry with longer and shorter TTLs, and checks that it expires exactly
// once.
func TestRenewedInfoExpiresOnce(t *testing.T) {
	n := newNode()
	for i, ttl := range []int64{10, 30, 5, 20} {
		n.put(write{node: 2, seq: uint64(i) + 1, key: "k", value: "v", wall: int64(i), ttl: ttl})
	}
	for at := n.FirstExpiry(); at < now+20; at = n.FirstExpiry() {
		if _, _, ok := n.Expire(at); ok {
			t.Fatalf("the info expires at %d, want %d", at, now+20)
		}
	}
	if change, _, ok := n.Expire(now + 20); !ok || change.Kind != store.Expired {
		t.Errorf("Expire() = %+v, %t, want the info to expire", change, ok)
	}
	if _, _, ok := n.Expire(now + 40); ok {
		t.Error("the info expires twice")
	}
}
