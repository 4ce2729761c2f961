package overlay

import "github.com/grapevine-go/grapevine/internal/wire"

// Member is a node that gossips its descriptor. SetMember treats a change of any field but IsSuspected
// and IsLost as a new life of the node.
type Member struct {
	Node        uint64
	Addr        wire.Addr
	Incarnation uint64
	IsSuspected bool // somebody has suspected it in this life
	IsLost      bool // somebody suspects the descriptor that stands
}

// member is a Member in its place.
type member struct {
	Member
	pos           uint64 // in the ring
	since         int64  // time at which it became known
	lostChangedAt int64  // time at which it became lost, or was found again, last; 0: it never was lost
	shared        bool   // it belongs to a Base: see ring.edit
}

func position(node uint64) uint64 { return wire.Hash(node) }
