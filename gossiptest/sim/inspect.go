package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Version identifies a write. Of the writes of a key, the one with the greatest Version wins.
type Version struct {
	Wall        int64  // physical part of the write's hybrid logical clock stamp, in nanoseconds since 1970
	Logical     int32  // logical part of the stamp
	Node        int    // the writer
	Incarnation uint64 // of the writer
	Seq         uint64 // number of the write within that incarnation, from 1
}

// Compare returns -1 if v is older than w, 0 if they are equal, and 1 if v is newer.
func (v Version) Compare(w Version) int {
	return cmp.Or(cmp.Compare(v.Wall, w.Wall), cmp.Compare(v.Logical, w.Logical), cmp.Compare(v.Node, w.Node),
		cmp.Compare(v.Incarnation, w.Incarnation), cmp.Compare(v.Seq, w.Seq))
}

// Entry is what a node stores under a key: an info, or the remains of a deleted or expired one.
type Entry struct {
	Key     string        // of the info
	Value   string        // empty unless Live
	Version Version       // of the write or deletion
	TTL     time.Duration // lifetime of the info, or of its remains at least; zero means for ever
	Live    bool          // false if the info is deleted or has expired, and only its version is left
	Deleted bool          // whether the entry is a deletion
	Age     time.Duration // when the node got the info; zero for own writes, except by [Swarm.AddAt]
}

// Origin describes what a node knows about an origin, one run of a writing node: how much it has of
// its writes, and from which peers it receives them.
type Origin struct {
	Node        int    // the writer
	Incarnation uint64 // of the writer in this run
	Covered     uint64 // the node has every write up to this number, or a newer one of the same key
	Parent      int    // peer that sends the writes; -1: none
	Second      int    // second peer that sends them, mostly later, see [Options.Parents]; -1: none
}

// Step describes an input of a node and the resulting changes. Its slices are valid only during the call.
type Step struct {
	Node    int     // the node that took the step
	Run     int     // number of the node's run, from 1; each run starts empty, but for Stored
	Stored  []Entry // in the first step of a run, what the node had on disk, see [Options.KeepInfos]
	Wrote   []Entry // what the node itself wrote
	Changed []Entry // the new entries of all changed keys, in order, including own writes
	Links   bool    // whether the node's links have changed
	Placed  bool    // placed by [Swarm.Place], and present since the time of their versions
}

// inspector is the part of [core.Core] that the inspection methods use.
type inspector interface {
	Origins(yield func(core.OriginInfo) bool)
	Record(key string) *core.Record
	Records(yield func(*core.Record) bool)
	Incarnation() uint64
	Digest() uint64
	Backlog(id core.LinkID) int
}

var _ inspector = (*core.Core)(nil)

// Observe adds a function that is called after each step of each node from now on: after each
// frame, write, timer or other input. f may read the Swarm, but must not change it.
func (s *Swarm) Observe(f func(Step)) { s.observers = append(s.observers, f) }

func (s *Swarm) observe(n *node, in *core.Input, out *core.Outputs) {
	if len(s.observers) == 0 {
		return
	}
	st := Step{Node: int(n.id), Run: s.net.Boots(int(n.id)), Links: out.Links,
		Wrote: s.lastStep.Wrote[:0], Changed: s.lastStep.Changed[:0]}
	if in.Kind == core.InStart {
		st.Stored = n.disk.entries()
	}
	note := func(r *core.Record) {
		e := n.disk.entry(r)
		st.Changed = append(st.Changed, e)
		if n.isWriter(r) && r.Seq > n.reported[r.Incarnation] {
			if n.reported == nil {
				n.reported = map[uint64]uint64{}
			}
			n.reported[r.Incarnation] = r.Seq
			st.Wrote = append(st.Wrote, e)
		}
	}
	for i := range out.Changes {
		note(out.Changes[i].Record)
	}
	// A deletion of an expired info causes no change that the core reports, and neither does a version
	// whose lifetime is over.
	if c := in.Command; c != nil && (c.Op == core.OpDelete || c.Op == core.OpAdd) && n.inspected != nil {
		r := n.inspected.Record(c.Key)
		shown := func(c core.Change) bool { return c.Record == r }
		if r != nil && r.Taken == s.net.Mono(int(n.id)) && !slices.ContainsFunc(out.Changes, shown) {
			note(r)
		}
	}
	s.lastStep = st
	s.notifyObservers(st)
}

// observeWritten reports the writes of infos that exist before the nodes are placed.
func (s *Swarm) observeWritten(held []*core.Record) {
	if len(s.observers) == 0 {
		return
	}
	for _, r := range held {
		node, e := int(r.Node)-1, []Entry{disk(nil).entry(r)}
		s.nodes[node].reported = map[uint64]uint64{r.Incarnation: r.Seq}
		s.notifyObservers(Step{Node: node, Run: 1, Wrote: e, Changed: e, Placed: true})
	}
}

// observeHeld reports the infos of other nodes that a placed node holds.
func (s *Swarm) observeHeld(n *node, held []*core.Record) {
	if len(s.observers) == 0 {
		return
	}
	var all []Entry
	for _, r := range held {
		if int(r.Node)-1 != int(n.id) {
			all = append(all, n.disk.entry(r))
		}
	}
	s.notifyObservers(Step{Node: int(n.id), Run: 1, Changed: all, Placed: true})
}

func (s *Swarm) notifyObservers(st Step) {
	for _, f := range s.observers {
		f(st)
	}
}

// entry describes what a node holds under a key. What it has from its disk keeps the Version of the
// write that it comes from.
func (d disk) entry(r *core.Record) Entry {
	e := Entry{Key: r.Key(), Version: version(d.original(r)), TTL: time.Duration(r.TTL),
		Live: r.State == wire.Live, Deleted: r.State == wire.Tombstone}
	if e.Live {
		e.Value = r.Value()
	}
	e.Age = time.Duration(r.Taken - r.Born)
	return e
}

func version(r *core.Record) Version {
	return Version{Wall: r.Stamp.Wall, Logical: r.Stamp.Logical, Node: int(r.Node) - 1, Incarnation: r.Incarnation, Seq: r.Seq}
}

// Entry returns what the node stores under the key, including the remains of infos. It returns
// false if there is nothing or the node does not run.
func (s *Swarm) Entry(node int, key string) (Entry, bool) {
	if n := &s.nodes[node]; n.inspected != nil {
		if r := n.inspected.Record(key); r != nil {
			return n.disk.entry(r), true
		}
	}
	return Entry{}, false
}

// Origins calls yield for each origin that the node knows, in the order in which it learned of
// them, until yield returns false.
func (s *Swarm) Origins(node int, yield func(Origin) bool) {
	n := &s.nodes[node]
	if n.inspected == nil {
		return
	}
	n.inspected.Origins(func(o core.OriginInfo) bool {
		from := func(l core.LinkID) int {
			if w, ok := s.net.Direction(node, simnet.ID(l)); ok {
				return w.To
			}
			return -1
		}
		return yield(Origin{
			Node: int(o.Node) - 1, Incarnation: o.Incarnation, Covered: o.Covered, Parent: from(o.Parent), Second: from(o.Second),
		})
	})
}

// Digest returns the hash of the node's coverage of all origins that it sends to its peers. It
// returns zero if the node does not run.
func (s *Swarm) Digest(node int) uint64 {
	if n := &s.nodes[node]; n.inspected != nil {
		return n.inspected.Digest()
	}
	return 0
}

// Incarnation returns the incarnation of the node's current run, zero if it does not run.
func (s *Swarm) Incarnation(node int) uint64 {
	if n := &s.nodes[node]; n.inspected != nil {
		return n.inspected.Incarnation()
	}
	return 0
}

// Backlog returns the number of origins waiting to be sent, advertised or requested on the node's
// busiest link.
func (s *Swarm) Backlog(node int) int {
	n, most := &s.nodes[node], 0
	if n.inspected == nil {
		return 0
	}
	s.net.Links(node, func(l simnet.ID) { most = max(most, n.inspected.Backlog(core.LinkID(l))) })
	return most
}

// Degree returns how many of the node's admitted links it dialled, and how many others dialled.
func (s *Swarm) Degree(node int) (dialed, accepted int) {
	n := &s.nodes[node]
	if !n.running() {
		return 0, 0
	}
	for _, l := range n.core.Links() {
		switch {
		case !l.Admitted:
		case l.Dialed:
			dialed++
		default:
			accepted++
		}
	}
	return dialed, accepted
}

// Reaches reports whether a frame sent now from one node to the other would arrive, apart from
// random loss. Both nodes must be running.
func (s *Swarm) Reaches(from, to int) bool { return s.net.Reaches(from, to) }
