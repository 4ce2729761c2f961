package overlay

import (
	"cmp"
	"iter"
	"slices"
	"sort"
)

// Base is an immutable member list from which simulated overlays can start. Any number of overlays may share one
// Base. It is not used in production.
type Base struct {
	members ring
	lost    int
}

// NewBase returns a Base with the given members. It sets IsSuspected of each member to the value of IsLost.
func NewBase(members []Member) *Base {
	b := &Base{}
	for _, m := range members {
		m.IsSuspected = m.IsLost
		b.members.insert(&member{Member: m, pos: position(m.Node), shared: true})
		if m.IsLost {
			b.lost++
		}
	}
	for _, p := range b.members.parts {
		p.shared = true
	}
	return b
}

// Nodes returns the IDs of the members, in ring order.
func (b *Base) Nodes() []uint64 {
	nodes := make([]uint64, 0, b.members.n)
	for m := range b.members.all() {
		nodes = append(nodes, m.Node)
	}
	return nodes
}

// ring holds the members, sorted by their position on the ring. It is split into arcs so that simulated overlays
// that start from the same Base can share the arcs that they have not modified.
type ring struct {
	parts []*arc
	n     int
}

// arc is a non-empty run of consecutive members of a ring. If shared is true, neither the arc nor its members may
// be modified.
type arc struct {
	members []*member
	shared  bool
}

// maxArc is the number of members at which an arc is split in two.
const maxArc = 128

// share returns a copy-on-write copy of r. All arcs of r must already be marked as shared.
func (r *ring) share() ring { return ring{parts: slices.Clone(r.parts), n: r.n} }

// at returns the i-th member in ring order, or nil if i is too large.
func (r *ring) at(i int) *member {
	for _, p := range r.parts {
		if i < len(p.members) {
			return p.members[i]
		}
		i -= len(p.members)
	}
	return nil
}

// from iterates once around the ring, starting at the i-th member.
func (r *ring) from(i int) iter.Seq[*member] {
	return func(yield func(*member) bool) {
		k, before := 0, 0 // index of the arc that holds member i, and number of members in earlier arcs
		for k < len(r.parts) && i >= before+len(r.parts[k].members) {
			before += len(r.parts[k].members)
			k++
		}
		if k == len(r.parts) {
			k, before, i = 0, 0, 0
		}
		for range r.n {
			p := r.parts[k]
			if !yield(p.members[i-before]) {
				return
			}
			i++
			if i-before == len(p.members) {
				k, before = k+1, i
				if k == len(r.parts) {
					k, before, i = 0, 0, 0
				}
			}
		}
	}
}

func (r *ring) all() iter.Seq[*member] { return r.from(0) }

// find returns the index of the arc that holds the given node, and the node's index within that arc. If ok is
// false, they say where the node would be inserted.
func (r *ring) find(pos, node uint64) (part, i int, ok bool) {
	reaches := func(m *member) bool { return cmp.Or(cmp.Compare(m.pos, pos), cmp.Compare(m.Node, node)) >= 0 }
	part = sort.Search(len(r.parts), func(k int) bool {
		ms := r.parts[k].members
		return reaches(ms[len(ms)-1])
	})
	if part == len(r.parts) {
		if part == 0 {
			return 0, 0, false
		}
		part--
		return part, len(r.parts[part].members), false
	}
	ms := r.parts[part].members
	i = sort.Search(len(ms), func(k int) bool { return reaches(ms[k]) })
	return part, i, ms[i].Node == node
}

// after returns the index of the first member at or after the ring position of the given node.
func (r *ring) after(node uint64) int {
	part, i, _ := r.find(position(node), node)
	for _, p := range r.parts[:part] {
		i += len(p.members)
	}
	return i
}

// member returns the member with the given ID, or nil if there is no such member. Call edit before modifying the
// result.
func (r *ring) member(node uint64) *member {
	if part, i, ok := r.find(position(node), node); ok {
		return r.parts[part].members[i]
	}
	return nil
}

// own returns r.parts[part] in a form that the caller may modify. If the arc is shared, own first replaces it with
// a private copy.
func (r *ring) own(part int) *arc {
	p := r.parts[part]
	if p.shared {
		p = &arc{members: slices.Clone(p.members)}
		r.parts[part] = p
	}
	return p
}

// edit returns m for modification. If m is shared with a Base, edit replaces it with a private copy and returns the
// copy.
func (r *ring) edit(m *member) *member {
	if !m.shared {
		return m
	}
	part, i, _ := r.find(m.pos, m.Node)
	own := *m
	own.shared = false
	r.own(part).members[i] = &own
	return &own
}

// insert adds m, which must not be in the ring yet.
func (r *ring) insert(m *member) {
	r.n++
	if len(r.parts) == 0 {
		r.parts = append(r.parts, &arc{members: []*member{m}})
		return
	}
	part, i, _ := r.find(m.pos, m.Node)
	p := r.own(part)
	p.members = slices.Insert(p.members, i, m)
	if half := len(p.members) / 2; 2*half >= maxArc {
		r.parts = slices.Insert(r.parts, part+1, &arc{members: slices.Clone(p.members[half:])})
		p.members = slices.Delete(p.members, half, len(p.members))
	}
}

// remove removes m, which must be in the ring.
func (r *ring) remove(m *member) {
	r.n--
	part, i, _ := r.find(m.pos, m.Node)
	p := r.own(part)
	if p.members = slices.Delete(p.members, i, i+1); len(p.members) == 0 {
		r.parts = slices.Delete(r.parts, part, part+1)
	}
}
