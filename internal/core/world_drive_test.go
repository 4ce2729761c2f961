package core_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// takeDials returns the dials that node i has started since the last call.
func (w *world) takeDials(i int) []core.Dial {
	dials := w.nodes[i].dials
	w.nodes[i].dials = nil
	return dials
}

// linkedPair returns two linked nodes that are in sync.
func linkedPair(set func(*core.Config)) *world {
	w := newWorld(2, set)
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.nodes[1].seeds = []wire.Addr{addrOf(2)}
	w.start(1, 2)
	w.describe(1)
	w.describe(2)
	w.run(3 * second)
	return w
}

// assemble starts nodes 1 to n, pause nanoseconds apart, with node 1 as their seed. It returns once they have
// formed a cluster.
func (w *world) assemble(n int, pause int64) {
	for i := 1; i <= n; i++ {
		w.nodes[i].seeds = []wire.Addr{addrOf(1)}
		w.start(i)
		w.describe(i)
		if pause > 0 {
			w.run(pause)
		}
	}
	w.run(5 * second)
}

// agree fails the test if nodes a and b have different live entries, or if an invariant is violated.
func agree(t *testing.T, w *world, a, b int) {
	t.Helper()
	if d := w.differ(a, b); d != "" {
		t.Errorf("%s; marks %v and %v", d, w.nodes[a].core.Marks(), w.nodes[b].core.Marks())
	}
	w.wantValid(t)
}

// deliver delivers the next frame from the given side of connection k. If that side has closed and no frames
// remain, it delivers the close. It reports whether it delivered anything.
func (w *world) deliver(k, side int) bool {
	c := &w.conns[k]
	from, to := &c.ends[side], &c.ends[1-side]
	if len(from.out) == 0 {
		if !from.fin || !to.up {
			return false
		}
		w.cut(k, side)
		return true
	}
	frame := from.out[0]
	from.out = from.out[1:]
	fromNode, fromID, slow := from.node, from.id, w.slowSends && from.up
	if to.up {
		f, err := w.decode(frame)
		if err != nil {
			w.violations = append(w.violations, err)
			return true
		}
		w.do(to.node, core.Input{Kind: core.InFrame, Link: to.id, Frame: f})
	}
	if slow {
		w.do(fromNode, core.Input{Kind: core.InSent, Link: fromID})
	}
	return true
}

// cut closes the given side of connection k without notifying its node, drops the frames in flight, and reports
// InDown to the other side.
func (w *world) cut(k, side int) {
	from, to := &w.conns[k].ends[side], &w.conns[k].ends[1-side]
	from.out, from.fin, from.up = nil, true, false
	if to.up {
		to.up, to.fin, to.out = false, true, nil
		w.do(to.node, core.Input{Kind: core.InDown, Link: to.id})
	}
}

// sever breaks all links between nodes a and b, and notifies both.
func (w *world) sever(a, b int) {
	for k := range w.conns {
		e := w.conns[k].ends
		if e[0].up && e[1].up && (e[0].node == a && e[1].node == b || e[0].node == b && e[1].node == a) {
			w.cut(k, 0)
			w.do(e[0].node, core.Input{Kind: core.InDown, Link: e[0].id})
		}
	}
}

// settle delivers frames until none are in flight, without advancing time. It skips held frames.
func (w *world) settle() {
	for more := true; more; {
		more = false
		for k := 0; k < len(w.conns); k++ {
			for s := range 2 {
				if !w.conns[k].ends[s].hold && w.conns[k].ends[1-s].node != 0 {
					more = w.deliver(k, s) || more
				}
			}
		}
	}
}

// run advances time by d nanoseconds, delivering frames after w.latency and firing deadlines as they come due.
func (w *world) run(d int64) {
	end := w.now + d
	w.endBatches()
	for {
		at := end
		for i := range w.nodes {
			if n := &w.nodes[i]; n.up && n.next != 0 {
				at = min(at, n.next)
			}
		}
		if w.inFlight() {
			at = min(at, w.now+w.latency)
		}
		if at > w.now {
			w.now, w.steps = at, 0
		}
		w.round()
		fired := false
		for i := range w.nodes {
			if n := &w.nodes[i]; n.up && n.next != 0 && n.next <= w.now {
				fired = true
				w.do(i, core.Input{Kind: core.InDeadline})
			}
		}
		if flushed := w.endBatches(); w.now >= end && !fired && !flushed {
			return
		}
	}
}

// inFlight reports whether any frame or close is waiting to be delivered.
func (w *world) inFlight() bool {
	for k := range w.conns {
		for s := range 2 {
			e, to := &w.conns[k].ends[s], &w.conns[k].ends[1-s]
			if !e.hold && to.node != 0 && (len(e.out) > 0 || e.fin && to.up) {
				return true
			}
		}
	}
	return false
}

// round delivers the frames that are currently in flight, but not the frames sent in response to them.
func (w *world) round() {
	type due struct{ k, side, n int }
	var all []due
	for k := range w.conns {
		for s := range 2 {
			if e, to := &w.conns[k].ends[s], &w.conns[k].ends[1-s]; !e.hold && to.node != 0 {
				n := len(e.out)
				if e.fin && to.up {
					n++
				}
				if n > 0 {
					all = append(all, due{k, s, n})
				}
			}
		}
	}
	for _, d := range all {
		for range d.n {
			w.deliver(d.k, d.side)
		}
	}
}

// command submits c to node i and returns the error in its reply. It returns OK if there is no reply yet.
func (w *world) command(i int, c core.Command) core.Problem {
	n := &w.nodes[i]
	c.N = uint64(len(n.replies)) + 1_000_000
	w.do(i, core.Input{Kind: core.InCommand, Command: &c})
	for _, r := range n.replies {
		if r.N == c.N {
			return r.Err
		}
	}
	return core.OK
}

// add writes an entry on node i. A ttl of zero means that the entry never expires.
func (w *world) add(i int, key, value string, ttl int64) core.Problem {
	return w.command(i, core.Command{Op: core.OpAdd, Key: key, Value: value, TTL: ttl})
}

func (w *world) remove(i int, key string) core.Problem {
	return w.command(i, core.Command{Op: core.OpDelete, Key: key})
}

// describe makes node i publish its descriptor, with node ID i.
func (w *world) describe(i int) core.Problem {
	id := uint64(i)
	return w.command(i, core.Command{
		Op: core.OpDescriptor, Node: id, Key: "node:" + strconv.FormatUint(id, 10), Value: descriptor(id),
	})
}

// linkOf returns node a's admitted link to node b, or 0 if there is none.
func (w *world) linkOf(a, b int) core.LinkID {
	for _, l := range w.nodes[a].core.Links() {
		if c, s := w.find(a, l.Link); l.Admitted && c != nil && c.ends[1-s].node == b {
			return l.Link
		}
	}
	return 0
}

// wire returns node a's end of its newest link with node b.
func (w *world) wire(a, b int) *end {
	for k := len(w.conns) - 1; k >= 0; k-- {
		for s := range 2 {
			if e := &w.conns[k].ends[s]; e.node == a && w.conns[k].ends[1-s].node == b {
				return e
			}
		}
	}
	panic(fmt.Sprintf("core_test: no link from %d to %d", a, b))
}

// pass delivers the next frame from node a to node b.
func (w *world) pass(a, b int) bool {
	e := w.wire(a, b)
	for k := range w.conns {
		for s := range 2 {
			if &w.conns[k].ends[s] == e {
				return w.deliver(k, s)
			}
		}
	}
	return false
}

// check returns all invariant violations. The main invariant is that a node has every write up to its high-water
// mark for the origin, or a newer write of the same key.
func (w *world) check() []error {
	errs := slices.Clone(w.violations)
	for i := range w.nodes {
		n := &w.nodes[i]
		if !n.up {
			continue
		}
		if got, want := n.core.Digest(), n.core.RecomputeDigest(); got != want {
			errs = append(errs, fmt.Errorf("node %d: digest %x, want %x", i, got, want))
		}
		if counted, are := n.core.LostMembers(); counted != are {
			errs = append(errs, fmt.Errorf("node %d counts %d lost members, want %d", i, counted, are))
		}
		for o := range n.core.Marks() {
			if p, s := n.core.Parent(o), n.core.SecondParent(o); s != 0 && (p == 0 || p == s) {
				errs = append(errs, fmt.Errorf("node %d's parents for node %d's entries are links %d and %d", i, o.Node, p, s))
			}
			for _, l := range []core.LinkID{n.core.Parent(o), n.core.SecondParent(o)} {
				if m := n.core.Mode(l, o); m != wire.Lazy {
					errs = append(errs, fmt.Errorf("node %d sends node %d's entries with mode %d to a parent, want lazy", i, o.Node, m))
				}
			}
		}
		marks := n.core.Marks()
		for _, wr := range w.writes {
			if wr.seq > marks[wr.origin] {
				continue
			}
			rec := n.core.Record(wr.rec.Key())
			if rec == nil && w.mayBeCollected(wr.rec) {
				continue
			}
			if rec == nil || compare(rec, wr.rec) < 0 {
				errs = append(errs, fmt.Errorf("node %d has high-water mark %d for node %d, %s, but has %s", i, wr.seq, wr.origin.Node, show(wr.rec), show(rec)))
			}
		}
		for _, k := range n.core.Keys() {
			rec, seen := n.core.Record(k), n.view[k]
			live, shown := rec.State == wire.Live, seen != nil && seen.State == wire.Live
			if live != shown || live && (compare(rec, seen) != 0 || rec.Value() != seen.Value()) {
				errs = append(errs, fmt.Errorf("node %d holds %s, but its Changes say %s", i, show(rec), show(seen)))
			}
		}
	}
	return errs
}

// mayBeCollected reports whether a node is allowed to have garbage-collected rec's key. That is the case if rec has
// expired, or if a write at least as new expired or deleted the key at least TombstoneTTL ago.
func (w *world) mayBeCollected(rec *core.Record) bool {
	return w.now >= rec.Expires() || slices.ContainsFunc(w.writes, func(wr write) bool {
		ended := wr.rec.Expires()
		if wr.rec.State == wire.Tombstone {
			ended = wr.rec.Born
		}
		return wr.rec.Key() == rec.Key() && compare(wr.rec, rec) >= 0 && w.now-ended >= w.nodes[1].cfg.Timers.TombstoneTTL
	})
}

// wantValid fails the test if an invariant is violated; see [world.check].
func (w *world) wantValid(t *testing.T) {
	t.Helper()
	for _, err := range w.check() {
		t.Error(err)
	}
}

// differ describes the first difference between the live entries of the running nodes a and b. It returns "" if
// they agree.
func (w *world) differ(a, b int) string {
	x, y := w.nodes[a].core, w.nodes[b].core
	keys := append(x.Keys(), y.Keys()...)
	slices.Sort(keys)
	for _, k := range slices.Compact(keys) {
		r, s := live(x.Record(k)), live(y.Record(k))
		if (r == nil) != (s == nil) || r != nil && (compare(r, s) != 0 || r.Value() != s.Value()) {
			return fmt.Sprintf("node %d has %s, node %d has %s", a, show(x.Record(k)), b, show(y.Record(k)))
		}
	}
	return ""
}

func live(r *core.Record) *core.Record {
	if r == nil || r.State != wire.Live {
		return nil
	}
	return r
}

func (w *world) origin(i int) core.Origin {
	return core.Origin{Node: w.nodes[i].cfg.Node, Incarnation: w.nodes[i].core.Incarnation()}
}

// countEvents returns how many events of the given kind node i has reported.
func (w *world) countEvents(i int, kind core.EventKind) int {
	n := 0
	for _, e := range w.nodes[i].events {
		if e.Kind == kind {
			n++
		}
	}
	return n
}

// countEventsOf returns how many events of the given kind the node with index at has reported about another node.
func countEventsOf(w *world, at int, kind core.EventKind, node uint64) (n int) {
	for _, e := range w.nodes[at].events {
		if e.Kind == kind && e.Node == node {
			n++
		}
	}
	return n
}

// dialsTo returns how many times the node with index at has dialed the node with index to.
func dialsTo(w *world, at, to int) (n int) {
	for _, d := range w.nodes[at].dials {
		if d.Addr == addrOf(uint64(to)) {
			n++
		}
	}
	return n
}

// linkedTriple returns a stable cluster of three nodes.
func linkedTriple(t *testing.T) *world {
	w := newWorld(3, nil)
	for i := 1; i <= 3; i++ {
		w.nodes[i].seeds = []wire.Addr{addrOf(1)}
		w.start(i)
		w.describe(i)
	}
	w.run(5 * second)
	for i := 2; i <= 3; i++ {
		if w.linkOf(1, i) == 0 || w.differ(1, i) != "" {
			t.Fatalf("nodes 1 and %d have no link, or differ: %s", i, w.differ(1, i))
		}
	}
	return w
}
