package overlay_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core/overlay"
)

func TestPlaceOnRingSkipsSuspectedMembers(t *testing.T) {
	for _, tt := range []struct {
		name     string
		fourth   overlay.Member
		wantSize int
	}{
		{name: "alive", wantSize: 4},
		{name: "suspected", fourth: overlay.Member{IsLost: true}, wantSize: 3},
	} {
		n := newNode()
		for i, m := range []overlay.Member{{}, {}, tt.fourth} {
			m.Node, m.Incarnation = uint64(i+2), 1
			m.Addr = addr(m.Node)
			n.SetMember(m)
			n.Add(&overlay.Peer{Node: m.Node, Addr: m.Addr, Up: true})
		}
		if successor, _, size := n.PlaceOnRing(); size != tt.wantSize || (successor == nil) != (size == 0) {
			t.Errorf("%s: PlaceOnRing() = %v and the size %d, want the size %d", tt.name, successor, size, tt.wantSize)
		}
	}
}
