package store_test

import (
	"math/rand/v2"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/store"
)

// TestBaseIsEquivalentToWrites compares a store that receives every write with one that starts from a Base of the
// first half and receives the second half. Both must report the same changes, and have the same contents and
// digest. The comparison runs twice with the same Base, to check that the first run did not modify it.
func TestBaseIsEquivalentToWrites(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 2))
		writes := randomWrites(rng, 40)
		tell := func() *node {
			n := newNode()
			for _, w := range writes[:20] {
				n.put(w)
			}
			n.Flush()
			return n
		}
		base := tell().Snapshot(now)
		for range 2 {
			told, begun := tell(), newNodeFrom(base)
			if got, want := base.Digest(), told.Digest(); got != want {
				t.Fatalf("seed %d: the base has digest %x, want %x", seed, got, want)
			}
			wantSame(t, seed, "at the start", begun, told)
			for _, w := range writes[20:] {
				got, _ := begun.put(w)
				want, _ := told.put(w)
				if got.Kind != want.Kind {
					t.Fatalf("seed %d: write %+v causes a change of kind %d, want %d", seed, w, got.Kind, want.Kind)
				}
			}
			wantSame(t, seed, "after more writes", begun, told)
			for range 20 { // fill gaps, some of which are in the Base
				id, inc, from := 1+rng.Uint64N(2), 1+rng.Uint64N(2), rng.Uint64N(12)
				begun.Claim(now, begun.origin(id, inc), from, from+1)
				told.Claim(now, told.origin(id, inc), from, from+1)
				wantSame(t, seed, "after a claim", begun, told)
			}
			for _, o := range told.Origins() {
				if got, want := begun.lastWrites(o.ID), told.lastWrites(o.ID); got != want {
					t.Errorf("seed %d: the store with a base lists writes %q of origin %v, want %q", seed, got, o.ID, want)
				}
			}
			for at := now; at <= now+4*maxTTL; at += maxTTL / 5 {
				begun.expire(at)
				told.expire(at)
				wantSame(t, seed, "as infos expire", begun, told)
			}
		}
	}
}

// wantSame fails the test if a store that started from a Base differs from one that received every write.
func wantSame(t *testing.T, seed uint64, when string, begun, told *node) {
	t.Helper()
	begun.Flush()
	told.Flush()
	if got, want := begun.contents(), told.contents(); got != want {
		t.Fatalf("seed %d, %s: the store with a base holds\n%s\nwant\n%s", seed, when, got, want)
	}
	if got, want := begun.Digest(), told.Digest(); got != want {
		t.Fatalf("seed %d, %s: the store with a base has digest %x, want %x", seed, when, got, want)
	}
	if got, want := begun.Len(), told.Len(); got != want {
		t.Fatalf("seed %d, %s: the store with a base has %d keys, want %d", seed, when, got, want)
	}
}

func (n *node) expire(at int64) {
	for ok := true; ok; {
		_, _, ok = n.Expire(at)
	}
}

// TestNewBaseIsASnapshot checks that a Base built from a list of records equals a snapshot of a store that received
// them.
func TestNewBaseIsASnapshot(t *testing.T) {
	n := newNode()
	var records []*store.Record
	for i, key := range []string{"b", "a", "c"} {
		change, _ := n.put(write{node: uint64(2 + i/2), seq: uint64(1 + i), key: key, value: "v"})
		records = append(records, change.Record.Clone())
	}
	n.Claim(now, n.origin(2, 1), 0, 2)
	n.Claim(now, n.origin(3, 1), 0, 3)
	n.Flush()
	wantSame(t, 0, "from a list", newNodeFrom(store.NewBase(records)), newNodeFrom(n.Snapshot(now)))
}
