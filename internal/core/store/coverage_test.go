package store_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/store"
)

// TestClaimsWithGaps checks that the high-water mark stops at the first gap, and jumps over the ranges above the
// gap once the gap is filled.
func TestClaimsWithGaps(t *testing.T) {
	n := newNode()
	o := n.origin(2, 1)
	for _, tt := range []struct {
		from, to uint64
		covered  uint64
	}{
		{from: 0, to: 2, covered: 2},
		{from: 3, to: 5, covered: 2},   // 3 is missing
		{from: 7, to: 9, covered: 2},   // 6 and 7 are missing too
		{from: 2, to: 3, covered: 5},   // closes the first gap
		{from: 1, to: 4, covered: 5},   // nothing new
		{from: 4, to: 8, covered: 9},   // overlaps the ranges on both sides
		{from: 9, to: 10, covered: 10}, // the next write
	} {
		before := o.Covered
		moved := n.Claim(now, o, tt.from, tt.to)
		if o.Covered != tt.covered || moved != (tt.covered > before) {
			t.Errorf("after Claim(%d, %d): Covered = %d, advanced = %t; want Covered = %d", tt.from, tt.to, o.Covered, moved, tt.covered)
		}
	}
}

// TestAfterListsLastWrites checks that After returns the latest write of each key in sequence order, even if the
// writes arrived out of order.
func TestAfterListsLastWrites(t *testing.T) {
	n := newNode()
	for _, w := range []write{
		{seq: 4, key: "b"}, {seq: 1, key: "a"}, {seq: 5, key: "a", again: true}, {seq: 3, key: "c"}, {seq: 2, key: "b"},
	} {
		w.node, w.wall = 2, int64(w.seq)
		n.put(w)
	}
	n.Flush()
	o := n.origin(2, 1)
	for after, want := range []string{"3c 4b 5a", "3c 4b 5a", "3c 4b 5a", "4b 5a", "5a", ""} {
		if got := writesAfter(o, uint64(after)); got != want {
			t.Errorf("after write %d there are %q, want %q", after, got, want)
		}
	}
}

// TestRewrittenKeys checks that the store tracks up to 32 rewritten keys, and reports when there are more.
func TestRewrittenKeys(t *testing.T) {
	n := newNode()
	for seq := uint64(1); seq <= 80; seq++ { // write 40 keys twice each
		n.put(write{node: 2, seq: seq, key: fmt.Sprint("k", seq%40), wall: int64(seq), again: seq > 40})
	}
	o := n.origin(2, 1)
	for _, tt := range []struct {
		after  uint64
		listed int
		all    bool
	}{{0, 32, false}, {47, 32, false}, {48, 32, true}, {78, 2, true}, {80, 0, true}} {
		ws, all := o.Rewritten(tt.after)
		if len(ws) != tt.listed || all != tt.all || o.HasRewritten(tt.after) != (tt.listed > 0) {
			t.Errorf("after write %d, %d rewritten keys are listed, all: %t; want %d, %t", tt.after, len(ws), all, tt.listed, tt.all)
		}
		if !slices.IsSortedFunc(ws, func(a, b store.Write) int { return int(a.Seq) - int(b.Seq) }) {
			t.Errorf("after write %d, the rewritten keys are not in order", tt.after)
		}
	}
}

// Every member rewrites its descriptor once an hour, for as long as it runs.
func TestRewritesOfOneKeyAreListedOnce(t *testing.T) {
	n := newNode()
	for seq := uint64(1); seq <= 50; seq++ {
		n.put(write{node: 2, seq: seq, key: "descriptor", wall: int64(seq), again: seq > 1})
	}
	if ws, all := n.origin(2, 1).Rewritten(0); len(ws) != 1 || cap(ws) != 1 || !all {
		t.Errorf("the list has %d writes and room for %d, all: %t; want 1, 1, true", len(ws), cap(ws), all)
	}
}
