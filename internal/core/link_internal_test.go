package core

import (
	"testing"
	"unsafe"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A perOrigin must take 16 bytes, and its packed fields must not overwrite each other.
func TestPerOrigin(t *testing.T) {
	if size := unsafe.Sizeof(perOrigin{}); size != 16 {
		t.Errorf("perOrigin takes %d bytes, want 16", size)
	}
	for f := chosen; f < 1<<modeShift; f <<= 1 {
		for _, told := range []uint64{0, 1, 1 << 33, wire.MaxSeq - 2, wire.MaxSeq} {
			for _, mode := range []wire.Mode{wire.Lazy, wire.Eager, wire.Mute} {
				var p perOrigin
				p.set(f, true)
				p.setAdvertised(told)
				p.setMode(mode)
				pruning := wire.Mute - mode // swaps Lazy and Mute; a prune never requests Eager
				if mode == wire.Eager {
					pruning = wire.Lazy
				}
				p.setPruned()
				if _, ok := p.pruning(); !p.pruned() || ok || !p.is(f) || p.advertised() != told || p.mode() != mode {
					t.Errorf("flag %b, advertised %d, mode %d, pruned: got %+v", f, told, mode, p)
				}
				p.setPruning(pruning)
				if got, ok := p.pruning(); p.pruned() || !p.is(f) || p.advertised() != told || p.mode() != mode || got != pruning || !ok {
					t.Errorf("flag %b, advertised %d, mode %d, pruning %d: got %+v", f, told, mode, pruning, p)
				}
				p.setPruning(-1)
				p.set(f, false)
				p.choose(wire.Lazy)
				if _, ok := p.pruning(); ok || p.advertised() != told || p.mode() != wire.Lazy || p.bits != chosen {
					t.Errorf("flag %b, advertised %d, mode %d: after clearing, got %+v", f, told, mode, p)
				}
			}
		}
	}
}

// A peer is a leaf node only if it dialed this node, and either has no ID or says that it is a leaf. A peer that
// this node dialed may have other links, so it never counts as one.
func TestIsLeaf(t *testing.T) {
	for _, tt := range []struct {
		dialed, says bool
		id           uint64
		want         bool
	}{{id: 0, want: true}, {id: 7}, {id: 7, says: true, want: true}, {dialed: true}, {dialed: true, says: true}} {
		f := &wire.Frame{NodeID: tt.id, Hello: &wire.Hello{Leaf: tt.says}}
		if got := (&link{Peer: &overlay.Peer{IsDialed: tt.dialed}}).isLeaf(f); got != tt.want {
			t.Errorf("%+v: isLeaf = %v", tt, got)
		}
	}
}
