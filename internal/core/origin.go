package core

import (
	"cmp"

	"github.com/grapevine-go/grapevine/internal/core/store"
)

// origin is one life of a node: what the store knows of its writes, and this node's place in its
// tree.
type origin struct {
	*store.Origin
	own      bool  // a life of this process
	progress int64 // Mono at which a parent sent an info of it last
	pushed   int64 // Mono of the last push that moved Covered and came after an advert
	resentAt int64 // Mono at which a deletion of it that was not news was last sent: see Core.defendDeletion
	unused   bool  // the node could have forgotten it when it looked last, see forgetter

	// The tree. The parent pushes updates. The alternates could, over as few hops.
	parent, alt, alt2 LinkID
	secondParent      LinkID // the other parent, if Config.Parents is 2
	former            LinkID // parent before the last graft: it may still push, late
	tree              bool   // this node knows which links to push to
	orphan            bool   // there is no parent any more
	hops              uint32 // links that the newest info has crossed
	hopsSeq           uint64 // number of that info
	dueAt             int64  // Mono at which the newest update came, or would have from a parent chosen since
	updates           uint32 // how often Covered has moved, counted up to settledUpdates+1

	// What was advertised and has not come.
	want      uint64 // the highest number advertised
	wantSince int64  // Mono of the first advert of it; 0: the last update came before any advert
	advs      []advert
	graftAt   int64 // Mono at which to send a graft, also in trees.grafts; 0: there is nothing to ask for
	graftedAt int64 // Mono of the last graft for it; 0: none
}

// Compare orders origins as they became known.
func (o *origin) Compare(x *origin) int { return cmp.Compare(o.Index, x.Index) }

// advert says that a peer covers an origin up to a number.
type advert struct {
	link   LinkID
	to     uint64
	hops   uint32
	grafts uint8 // number of grafts to the peer that brought nothing
	due    int64 // Mono at which a push of it would have come; never: the peer does not say
}

// maxIncarnation is later than any clock shows. A node that heard of an incarnation close to it
// would have none left to take.
const maxIncarnation = 1 << 62

// pushedBy reports whether a link is that of a parent.
func (o *origin) pushedBy(id LinkID) bool { return id == o.parent || id == o.secondParent }

// shortensPathOf reports whether the path over this node would be shorter for a peer that gets no adverts.
func (o *origin) shortensPathOf(p *perOrigin) bool { return o.hops+2 <= p.hops() }

// prefer makes a link the first alternate: the first to be grafted if a parent is lost.
func (o *origin) prefer(id LinkID) {
	o.noAlternate(id)
	o.alt, o.alt2 = id, o.alt
}

// noAlternate removes a link from the two alternates.
func (o *origin) noAlternate(id LinkID) {
	switch id {
	case o.alt:
		o.alt, o.alt2 = o.alt2, 0
	case o.alt2:
		o.alt2 = 0
	}
}
