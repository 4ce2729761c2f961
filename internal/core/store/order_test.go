package store_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestCompareIsTotal compares every pair in a list of records that is sorted by timestamp, node, incarnation and
// sequence number.
func TestCompareIsTotal(t *testing.T) {
	record := func(wall int64, logical int32, node, inc, seq uint64) *store.Record {
		body := wire.Body{Stamp: wire.Stamp{Wall: wall, Logical: logical}, Node: node, Seq: seq}
		return (&store.Record{Incarnation: inc}).WithBody(body)
	}
	ascending := []*store.Record{
		record(1, 0, 9, 9, 9),
		record(1, 1, 1, 9, 9),
		record(1, 1, 2, 1, 9),
		record(1, 1, 2, 2, 1),
		record(1, 1, 2, 2, 2),
		record(2, 0, 1, 1, 1),
	}
	for i, a := range ascending {
		for j, b := range ascending {
			if got, want := store.Compare(a, b), cmp.Compare(i, j); got != want {
				t.Errorf("Compare(record %d, record %d) = %d, want %d", i, j, got, want)
			}
		}
	}
}

// TestArrivalOrderDoesNotMatter applies the same writes to two stores, in different orders and with duplicates.
// Their contents and digests must be equal.
func TestArrivalOrderDoesNotMatter(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 1))
		writes := randomWrites(rng, 30)
		a, b := newNode(), newNode()
		for _, n := range []*node{a, b} {
			for _, i := range rng.Perm(len(writes)) {
				n.put(writes[i])
				if rng.IntN(4) == 0 {
					n.put(writes[rng.IntN(len(writes))])
				}
				if rng.IntN(4) == 0 {
					n.Flush()
				}
			}
			n.Flush()
		}
		if got, want := b.contents(), a.contents(); got != want {
			t.Fatalf("seed %d: one store holds\n%s\nthe other\n%s", seed, got, want)
		}
		if got, want := b.Digest(), a.Digest(); got != want {
			t.Errorf("seed %d: the stores have equal contents but different digests, %x and %x", seed, got, want)
		}
		for _, o := range a.Origins() {
			if got, want := b.lastWrites(o.ID), a.lastWrites(o.ID); got != want {
				t.Errorf("seed %d: one store lists writes %q of origin %v, the other %q", seed, got, o.ID, want)
			}
		}
	}
}

// TestDigestShowsEachDifference checks that stores that differ in any one respect have different digests.
func TestDigestShowsEachDifference(t *testing.T) {
	covered := write{node: 2, seq: 1, key: "covered", claims: true}
	uncovered := write{node: 2, seq: 5, key: "uncovered"}
	digest := func(writes ...write) uint64 {
		n := newNode()
		for _, w := range writes {
			n.put(w)
		}
		n.Flush()
		return n.Digest()
	}
	names := map[uint64]string{}
	for name, got := range map[string]uint64{
		"nothing":              digest(),
		"a covered write":      digest(covered),
		"an uncovered write":   digest(uncovered),
		"both":                 digest(covered, uncovered),
		"another write number": digest(covered, write{node: 2, seq: 6, key: "uncovered"}),
	} {
		if other, ok := names[got]; ok {
			t.Errorf("a store with %s has the same digest as a store with %s", name, other)
		}
		names[got] = name
	}
}

// TestDigestAfterClaim checks that the digest is the same whether a range is completed together with its writes or
// later.
func TestDigestAfterClaim(t *testing.T) {
	late, atOnce := newNode(), newNode()
	for seq := uint64(1); seq <= 3; seq++ {
		late.put(write{node: 2, seq: seq, key: fmt.Sprint("k", seq)})
		atOnce.put(write{node: 2, seq: seq, key: fmt.Sprint("k", seq), claims: true})
	}
	late.Flush()
	atOnce.Flush()
	if late.Digest() == atOnce.Digest() {
		t.Error("before Claim, the digest already equals that of a store with the complete range")
	}
	late.Claim(now, late.origin(2, 1), 0, 3)
	late.Flush()
	if got, want := late.Digest(), atOnce.Digest(); got != want {
		t.Errorf("after the claim, the digest is %x, want %x", got, want)
	}
}
