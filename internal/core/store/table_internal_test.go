package store

import (
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestTableKeepsKeysWithSameHash simulates a hash collision by storing key a under the hash of "b". It then adds,
// looks up and removes key b.
func TestTableKeepsKeysWithSameHash(t *testing.T) {
	key := func(name string) *Key {
		return &Key{Record: NewRecord(wire.Body{Node: 1, Seq: 1}.With(name, ""))}
	}
	a, b := key("a"), key("b")
	for _, aGoesFirst := range []bool{false, true} {
		table := newTable()
		table.byHash[wire.HashKey("b")] = a
		if k := table.get("b"); k != nil {
			t.Errorf("get(b) = %q before b is there", k.Name())
		}
		table.remove(b)
		table.add(b)
		if got := slices.Collect(table.all()); !slices.Contains(got, a) || !slices.Contains(got, b) || table.len() != 2 {
			t.Errorf("the table has %d keys, and all yields %v, want a and b", table.len(), got)
		}
		if aGoesFirst {
			delete(table.byHash, wire.HashKey("b"))
		}
		if table.get("b") != b {
			t.Errorf("b is not found; a went first: %v", aGoesFirst)
		}
		table.remove(b)
		if k := table.get("b"); k != nil {
			t.Errorf("get(b) = %q after b was removed", k.Name())
		}
	}
}
