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

// find returns the index of the incarnation inc in n.all. If ok is false, i is the index at which it would be
// inserted.
func (n *incarnations) find(inc uint64) (i int, ok bool) {
	return slices.BinarySearchFunc(n.all, inc, func(o *Origin, inc uint64) int {
		return cmp.Compare(o.ID.Incarnation, inc)
	})
}

// Lives returns all known incarnations of o's node, oldest first. The caller must not modify the slice.
func (o *Origin) Lives() []*Origin { return o.incarnations.all }

// Wrote reports whether o wrote the current record of k.
func (o *Origin) Wrote(k *Key) bool {
	return k.Record.Node == o.ID.Node && k.Record.Incarnation == o.ID.Incarnation
}

// Known returns the number of known origins, including those that are only in the Base.
func (s *Store) Known() int { return s.known - len(s.dropped) }

// Indexes returns the highest Origin.Index plus one. The index of a dropped origin refers to an empty Origin with a
// zero ID until it is reused.
func (s *Store) Indexes() int32 { return int32(s.known) }

// Origins returns the origins in order of Index, except those that are only in the Base. The caller must not modify
// the slice.
func (s *Store) Origins() []*Origin { return s.origins }

// Origin returns the origin with the given node ID and incarnation, or nil if it is unknown or only in the Base.
func (s *Store) Origin(node, inc uint64) *Origin {
	if n := s.nodes[node]; n != nil {
		if i, ok := n.find(inc); ok {
			return n.all[i]
		}
	}
	return nil
}

// Newest returns the newest incarnation of a node, or nil if the node is unknown or only in the Base.
func (s *Store) Newest(node uint64) *Origin {
	if n := s.nodes[node]; n != nil {
		return n.newest()
	}
	return nil
}

// LatestIncarnation returns the highest known incarnation number of a node, or 0 if the node is unknown.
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

// AddOrigin adds and returns a new origin, which must not be known yet. It reuses the Index of a dropped origin if
// there is one.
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

// register assigns o the next Slot and adds it to the store's lists of origins.
func (s *Store) register(o *Origin) {
	o.Slot = int32(len(s.origins))
	i := len(s.origins)
	for i > 0 && s.origins[i-1].Index > o.Index {
		i--
	}
	s.origins = slices.Insert(s.origins, i, o)
	addIncarnation(s.nodes, o)
}

// addIncarnation adds o to the incarnations of its node.
func addIncarnation(nodes map[uint64]*incarnations, o *Origin) {
	n := nodes[o.ID.Node]
	if n == nil {
		n = &incarnations{}
		nodes[o.ID.Node] = n
	}
	n.add(o)
}

// Copied returns the origin with the given Index, or nil if that origin is only in the Base. In production there is
// no Base, and the result is never nil.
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

// At returns the origin with the given Index. If the origin is only in the Base, the caller must not modify it.
func (s *Store) At(index int32) *Origin {
	if o := s.Copied(index); o != nil {
		return o
	}
	return s.base.origins[index]
}

// HasBase reports whether the store was initialized from a [Base], which happens only in simulations.
func (s *Store) HasBase() bool { return s.base != nil }
