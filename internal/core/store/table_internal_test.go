package store

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/grapevine-go/grapevine/internal/wire"
)

func keyNamed(name string) *Key { return &Key{Record: NewRecord(wire.Body{}.With(name, ""))} }

// TestTableMatchesMap adds and removes random keys, in phases that make the table grow and shrink, and compares it
// with a map.
func TestTableMatchesMap(t *testing.T) {
	var got table
	want, rng := map[string]*Key{}, rand.New(rand.NewPCG(1, 1))
	for phase := range 20 {
		for range 2000 {
			name := strconv.Itoa(rng.IntN(400))
			if got.get(name) != want[name] {
				t.Fatalf("in phase %d, the table and the map differ on key %s", phase, name)
			}
			switch k := want[name]; {
			case k == nil && (phase%2 == 0 || rng.IntN(50) == 0):
				want[name] = keyNamed(name)
				got.add(want[name])
			case k != nil && (phase%2 == 1 || rng.IntN(5) == 0):
				delete(want, name)
				got.remove(k)
			}
		}
		if n := len(slices.Collect(got.all())); n != len(want) || got.len() != n || len(got.keys) > max(minSlots, 4*n) {
			t.Fatalf("the table yields %d keys, counts %d and has %d slots; want %d keys", n, got.len(), len(got.keys), len(want))
		}
	}
}

// TestTableKeepsKeysWithSameHash searches for two names with the same hash, and checks that the table tells them
// apart.
func TestTableKeepsKeysWithSameHash(t *testing.T) {
	var a, b *Key
	for i, seen := 0, map[uint32]string{}; a == nil; i++ {
		name := strconv.Itoa(i)
		if other, ok := seen[hashName(name)]; ok {
			a, b = keyNamed(other), keyNamed(name)
		}
		seen[hashName(name)] = name
	}
	var keys table
	keys.add(a)
	keys.remove(b)
	if keys.get(b.Name()) != nil || keys.get(a.Name()) != a {
		t.Error("the table takes one key for the other")
	}
	keys.add(b)
	keys.remove(a)
	if keys.get(b.Name()) != b || keys.get(a.Name()) != nil {
		t.Error("removing the first key did not leave just the second")
	}
}
