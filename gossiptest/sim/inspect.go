package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Version identifies a write. Among writes to the same key, the one with the greatest Version wins.
type Version struct {
	Wall        int64  // physical part of the hybrid logical clock timestamp, in Unix nanoseconds
	Logical     int32  // logical part of the timestamp
	Node        int    // the writer
	Incarnation uint64 // the writer's incarnation
	Seq         uint64 // sequence number of the write within the incarnation, starting at 1
}

// Compare returns -1 if v is older than w, 0 if they are equal, and 1 if v is newer.
func (v Version) Compare(w Version) int {
	return cmp.Or(cmp.Compare(v.Wall, w.Wall), cmp.Compare(v.Logical, w.Logical), cmp.Compare(v.Node, w.Node),
		cmp.Compare(v.Incarnation, w.Incarnation), cmp.Compare(v.Seq, w.Seq))
}

// Entry is what a node stores for a key: either a live value or the tombstone of a deleted or expired one.
type Entry struct {
	Key     string        // the key under which the entry is stored
	Value   string        // empty unless Live
	Version Version       // identifies the write or deletion
	TTL     time.Duration // TTL of the value, or minimum retention of the tombstone; zero means forever
	Live    bool          // false for a tombstone
	Deleted bool          // whether the tombstone is from a deletion rather than from expiry
	Age     time.Duration // age on arrival at the node; zero for local writes, except with [Swarm.AddAt]
}

// Origin describes a node's view of an origin (one incarnation of a writer): which of the origin's writes the node
// has, and which peers forward them to it.
type Origin struct {
	Node        int    // the writer
	Incarnation uint64 // the writer's incarnation
	// Covered is the high-water mark: the node has every write of the origin up to this sequence number, or a newer
	// write to the same key.
	Covered uint64
	// Parent is the peer that forwards the origin's writes, or -1 if there is none.
	Parent int
	// Second is the second parent, whose copies usually arrive later, or -1 if there is none. See
	// [Options.Parents].
	Second int
}

// Step describes the effects of one input to a node. Its slices are valid only during the call to the observer.
type Step struct {
	Node    int     // the node that took the step
	Run     int     // how many times the node has been started, including this incarnation
	Stored  []Entry // entries loaded from disk, on the first step only; see [Options.KeepInfos]
	Wrote   []Entry // entries that the node itself wrote
	Changed []Entry // new entry of each changed key, in order, including local writes
	Links   bool    // whether the node's links have changed
	Placed  bool    // the step was made by [Swarm.Place]; its entries were written at their Version.Wall
}

// inspector is the part of [core.Core] that the inspection methods use.
type inspector interface {
	Origins(yield func(core.OriginInfo) bool)
	Record(key string) *core.Record
	Records(yield func(*core.Record) bool)
	Incarnation() uint64
	Digest() uint64
	Usage() core.Usage
	Backlog(id core.LinkID) int
}

var _ inspector = (*core.Core)(nil)

// Observe registers f to be called after every step of every node, that is, after each frame, write, timer or other
// input. f may read the Swarm but must not modify it.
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
	// The core reports no change when it deletes an entry that has already expired, or adds one whose TTL has
	// already elapsed. Both are still writes that observers need to see, so look up the record directly.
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

// observeWritten reports the descriptors that [Swarm.Place] creates to the observers, as if each node had written
// its own.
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

// observeHeld reports to the observers that node n, started by [Swarm.Place], holds the descriptors of all other
// nodes.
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

// entry converts a record to an Entry. A record that was restored from disk keeps the Version of its original
// write.
func (d disk) entry(r *core.Record) Entry {
	e := Entry{Key: r.Key(), Version: version(d.original(r)), TTL: time.Duration(r.TTL()),
		Live: r.State == wire.Live, Deleted: r.State == wire.Tombstone}
	if e.Live {
		e.Value = r.Value()
	}
	e.Age = time.Duration(r.Taken - r.Born)
	return e
}

func version(r *core.Record) Version {
	return Version{Wall: r.Stamp().Wall, Logical: r.Stamp().Logical, Node: int(r.Node) - 1, Incarnation: r.Incarnation, Seq: r.Seq}
}

// Entry returns the node's entry for key, which may be a tombstone. It returns false if there is no entry or the
// node is not running.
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

// Digest returns the hash of the node's version vector, as sent to its peers for anti-entropy. It returns zero if
// the node is not running.
func (s *Swarm) Digest(node int) uint64 {
	if n := &s.nodes[node]; n.inspected != nil {
		return n.inspected.Digest()
	}
	return 0
}

// Incomplete reports whether the node is missing entries because it had no room for them (see [Options.Bytes]). It
// returns false if the node is not running.
func (s *Swarm) Incomplete(node int) bool {
	n := &s.nodes[node]
	return n.inspected != nil && n.inspected.Usage().Incomplete
}

// Incarnation returns the node's current incarnation number, or zero if the node is not running.
func (s *Swarm) Incarnation(node int) uint64 {
	if n := &s.nodes[node]; n.inspected != nil {
		return n.inspected.Incarnation()
	}
	return 0
}

// Backlog returns the length of the longest queue on any of the node's links. The length is the number of origins
// (see [Origin]) that have writes waiting to be sent, advertised or requested.
func (s *Swarm) Backlog(node int) int {
	n, most := &s.nodes[node], 0
	if n.inspected == nil {
		return 0
	}
	s.net.Links(node, func(l simnet.ID) { most = max(most, n.inspected.Backlog(core.LinkID(l))) })
	return most
}

// Degree returns the number of the node's links that have completed the handshake, split into outbound (dialed) and
// inbound (accepted). It omits inbound links from dial-only nodes, which do not count toward [Options.MaxPeers].
func (s *Swarm) Degree(node int) (dialed, accepted int) {
	n := &s.nodes[node]
	if !n.running() {
		return 0, 0
	}
	for _, l := range n.core.Links() {
		switch {
		case !l.Admitted, l.DialOnly:
		case l.Dialed:
			dialed++
		default:
			accepted++
		}
	}
	return dialed, accepted
}

// Reaches reports whether a frame sent now from one node to the other would arrive, ignoring random loss. Both
// nodes must be running.
func (s *Swarm) Reaches(from, to int) bool { return s.net.Reaches(from, to) }
