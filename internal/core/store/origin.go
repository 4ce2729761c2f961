package store

import (
	"cmp"
	"slices"
	"sort"
)

func (n *incarnations) newest() *Origin { return n.all[len(n.all)-1] }

func (n *incarnations) add(o *Origin) {
	o.incarnations = n
	if n.all == nil {
		n.all = n.first[:0]
	}
	i, _ := n.find(o.ID.Incarnation)
	n.all = slices.Insert(n.all, i, o)
}

func (n *incarnations) remove(o *Origin) {
	if i, ok := n.find(o.ID.Incarnation); ok {
		n.all = slices.Delete(n.all, i, i+1)
	}
}

// find returns where the life of an incarnation is, or belongs.
func (n *incarnations) find(inc uint64) (i int, ok bool) {
	return slices.BinarySearchFunc(n.all, inc, func(o *Origin, inc uint64) int {
		return cmp.Compare(o.ID.Incarnation, inc)
	})
}

// Lives returns all known lives of the origin's node, the oldest first. The slice is the store's.
func (o *Origin) Lives() []*Origin { return o.incarnations.all }

// Wrote reports whether o wrote the record that stands under a key.
func (o *Origin) Wrote(k *Key) bool {
	return k.Record.Node == o.ID.Node && k.Record.Incarnation == o.ID.Incarnation
}

// Known returns how many origins are known, those that only the base has included.
func (s *Store) Known() int { return s.known - len(s.dropped) }

// Indexes returns one past the highest Index of an origin. Where one was dropped, an empty Origin without
// an ID is in its place.
func (s *Store) Indexes() int32 { return int32(s.known) }

// Origins lists the origins, by Index, but those that only the base has. The slice is the store's.
func (s *Store) Origins() []*Origin { return s.origins }

// Origin returns the origin of a node's incarnation, nil if it is unknown or only the base has it.
func (s *Store) Origin(node, inc uint64) *Origin {
	if n := s.nodes[node]; n != nil {
		if i, ok := n.find(inc); ok {
			return n.all[i]
		}
	}
	return nil
}

// Newest returns the newest life of a node, nil if none is known or only the base has them.
func (s *Store) Newest(node uint64) *Origin {
	if n := s.nodes[node]; n != nil {
		return n.newest()
	}
	return nil
}

// LatestIncarnation returns the newest known incarnation of a node, 0 if none is.
func (s *Store) LatestIncarnation(node uint64) uint64 {
	n := s.nodes[node]
	if n == nil && s.base != nil {
		n = s.base.nodes[node]
	}
	if n == nil {
		return 0
	}
	return n.newest().ID.Incarnation
}

// AddOrigin adds an origin that is unknown.
func (s *Store) AddOrigin(node, inc uint64) *Origin {
	o := &Origin{ID: OriginID{node, inc}}
	if n := len(s.dropped); n > 0 {
		o.Index = s.dropped[n-1]
		o.Slot = o.Index
		s.dropped, s.origins[o.Index] = s.dropped[:n-1], o
		addIncarnation(s.nodes, o)
		return o
	}
	o.Index = int32(s.known)
	s.known++
	s.register(o)
	return o
}

func (s *Store) register(o *Origin) {
	o.Slot = int32(len(s.origins))
	i := len(s.origins)
	for i > 0 && s.origins[i-1].Index > o.Index {
		i--
	}
	s.origins = slices.Insert(s.origins, i, o)
	addIncarnation(s.nodes, o)
}

// addLife lists an origin among those of its node.
func addIncarnation(nodes map[uint64]*incarnations, o *Origin) {
	n := nodes[o.ID.Node]
	if n == nil {
		n = &incarnations{}
		nodes[o.ID.Node] = n
	}
	n.add(o)
}

// Copied returns an origin by its Index, nil if only the base has it.
func (s *Store) Copied(index int32) *Origin {
	if s.base == nil {
		return s.origins[index]
	}
	i := sort.Search(len(s.origins), func(i int) bool { return s.origins[i].Index >= index })
	if i == len(s.origins) || s.origins[i].Index != index {
		return nil
	}
	return s.origins[i]
}

// At returns an origin by its Index. It may be the base's, which nobody changes.
func (s *Store) At(index int32) *Origin {
	if o := s.Copied(index); o != nil {
		return o
	}
	return s.base.origins[index]
}

// HasBase reports whether the store began with a base.
func (s *Store) HasBase() bool { return s.base != nil }
