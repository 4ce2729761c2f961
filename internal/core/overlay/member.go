package overlay

import "github.com/grapevine-go/grapevine/internal/wire"

// Member is a node whose descriptor is in the replica. [Overlay.SetMember] treats a change to any field other than
// Zone, IsSuspected and IsLost as a restart of the node.
type Member struct {
	Node        uint64
	Addr        wire.Addr
	Incarnation uint64
	Zone        string // the zone by which the member routes, or ""
	StartsAlone bool   // see wire.CapStartsAlone
	IsSuspected bool   // the member has been suspected at some time during this incarnation
	IsLost      bool   // the member is suspected now, and has not refuted the suspicion
}

// member is a Member together with the overlay's bookkeeping for it.
type member struct {
	Member
	pos           uint64 // position on the ring
	since         int64  // time at which this incarnation became known
	lostChangedAt int64  // time at which IsLost last changed, or 0 if it never has
	sweptAt       int64  // time at which a sweep or a lost link last caused a dial to the member, or 0
	heardAt       int64  // time of the latest handshake with the member; recorded only once sweptAt is set
	unlinkedAt    int64  // time at which this node last lost a link to the member, or 0 if it never has
	refutations   int32  // number of suspicions that the member has refuted in this incarnation
	// shared is true if the member belongs to a Base, which simulated nodes share. ring.edit must then copy the
	// member before it is modified.
	shared bool
}

// position returns the position of a node on the ring.
func position(node uint64) uint64 { return wire.Hash(node) }
