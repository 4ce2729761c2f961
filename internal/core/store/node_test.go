package store_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	now    = int64(1000) // the time at which every write arrives
	maxTTL = int64(500)
)

// node wraps a store with helpers that apply writes one at a time.
type node struct{ *store.Store }

func newNode() *node { return &node{store.New(maxTTL)} }

// write describes one write as it arrives from a peer.
type write struct {
	node, inc, seq uint64 // an inc of 0 means incarnation 1
	key, value     string
	wall           int64 // wall time of the timestamp
	ttl            int64 // 0 means that the entry never expires
	deletes        bool  // whether the write is a tombstone
	again          bool  // whether the origin had written the key before
	claims         bool  // whether the write also completes the range (seq-1, seq]
}

// newNodeFrom returns a store that starts from a Base.
func newNodeFrom(b *store.Base) *node {
	n := newNode()
	n.Begin(b, 0)
	for _, id := range b.OutOfOrder() { // the digest needs these origins
		n.CopyIncarnations(id.Node)
	}
	n.Flush()
	return n
}

// Expire returns the first change that is due at the time now, if any.
func (n *node) Expire(now int64) (change store.Change, old *store.Record, ok bool) {
	for ok = true; ok; {
		if change, old, ok = n.Store.Expire(now); change.Kind != store.Unchanged {
			break
		}
	}
	return change, old, ok
}

// origin returns the given origin, adding it if it is unknown.
func (n *node) origin(id, inc uint64) *store.Origin {
	n.CopyIncarnations(id)
	if o := n.Origin(id, inc); o != nil {
		return o
	}
	return n.AddOrigin(id, inc)
}

// put applies a write, and returns the change and the record that was replaced.
func (n *node) put(w write) (store.Change, *store.Record) {
	state := wire.Live
	if w.deletes {
		state = wire.Tombstone
	}
	inc := max(w.inc, 1)
	o := n.origin(w.node, inc)
	change, old := n.Put(n.Key(w.key), now, (&store.Record{Incarnation: inc, Hops: 1, From: 1, Born: now, Taken: now}).WithBody(wire.Body{Node: w.node, Seq: w.seq, Stamp: wire.Stamp{Wall: w.wall}, TTL: w.ttl, State: state, Again: w.again}.With(w.key, w.value)), o)
	if w.claims {
		n.Claim(now, o, w.seq-1, w.seq)
	}
	return change, old
}

// contents describes the store for comparison: each key's record, the time until which the key rejects older
// writes, and each origin's high-water mark.
func (n *node) contents() string {
	var lines []string
	for k := range n.Keys() {
		r := n.Record(k.Name())
		lines = append(lines, fmt.Sprintf("%s=%q: write %d of %d/%d, state %d, expires %d, keeps out until %d",
			r.Key(), r.Value(), r.Seq, r.Node, r.Incarnation, r.State, r.Expires(), max(k.RejectOlderUntil, r.Expires())))
	}
	for i := range int32(n.Known()) {
		if o := n.At(i); o.Covered > 0 {
			lines = append(lines, fmt.Sprintf("covers %d/%d up to %d", o.ID.Node, o.ID.Incarnation, o.Covered))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// writesAfter lists an origin's latest write to each key, after a given sequence number.
func writesAfter(o *store.Origin, after uint64) string {
	var all []string
	for _, w := range o.After(after) {
		if w.IsLast(o) {
			all = append(all, fmt.Sprint(w.Seq, w.Key.Name()))
		}
	}
	return strings.Join(all, " ")
}

// lastWrites lists an origin's latest write to each key.
func (n *node) lastWrites(id store.OriginID) string {
	return writesAfter(n.origin(id.Node, id.Incarnation), 0)
}

// randomWrites returns writes that are drawn from few origins, keys and timestamps, so that many of them conflict.
func randomWrites(rng *rand.Rand, n int) []write {
	type origin struct{ node, inc uint64 }
	last := map[origin]uint64{}
	written := map[string]bool{}
	var all []write
	for range n {
		o := origin{1 + rng.Uint64N(2), 1 + rng.Uint64N(2)}
		last[o]++
		w := write{
			node: o.node, inc: o.inc, seq: last[o], key: fmt.Sprint("k", rng.IntN(5)), wall: rng.Int64N(4),
			ttl: []int64{0, 10, 2 * maxTTL}[rng.IntN(3)], deletes: rng.IntN(4) == 0, claims: rng.IntN(3) > 0,
		}
		w.value = fmt.Sprint(w.seq, " of ", o)
		id := fmt.Sprint(o, w.key)
		w.again, written[id] = written[id], true
		all = append(all, w)
	}
	return all
}
