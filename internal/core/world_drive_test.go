package core_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// takeDials returns the dials of a node since the last call.
func (w *world) takeDials(i int) []core.Dial {
	dials := w.nodes[i].dials
	w.nodes[i].dials = nil
	return dials
}

// linkedPair returns two linked nodes that hold the same.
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

// assemble starts nodes 1 to n, one after a pause behind the other. They join through node 1, and all have
// linked when it returns.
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

// agree fails the test if two nodes show different infos, or an invariant is broken.
func agree(t *testing.T, w *world, a, b int) {
	t.Helper()
	if d := w.differ(a, b); d != "" {
		t.Errorf("%s; marks %v and %v", d, w.nodes[a].core.Marks(), w.nodes[b].core.Marks())
	}
	w.wantValid(t)
}

// deliver delivers the next frame, or the end of the link, from one side of a link to the other. It
// reports whether there was one.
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
			w.wrong = append(w.wrong, err)
			return true
		}
		w.do(to.node, core.Input{Kind: core.InFrame, Link: to.id, Frame: f})
	}
	if slow {
		w.do(fromNode, core.Input{Kind: core.InSent, Link: fromID})
	}
	return true
}

// cut ends a link for one end, and drops the frames on their way there.
func (w *world) cut(k, side int) {
	from, to := &w.conns[k].ends[side], &w.conns[k].ends[1-side]
	from.out, from.fin, from.up = nil, true, false
	if to.up {
		to.up, to.fin, to.out = false, true, nil
		w.do(to.node, core.Input{Kind: core.InDown, Link: to.id})
	}
}

// sever breaks a link for both ends at once.
func (w *world) sever(a, b int) {
	for k := range w.conns {
		e := w.conns[k].ends
		if e[0].up && e[1].up && (e[0].node == a && e[1].node == b || e[0].node == b && e[1].node == a) {
			w.cut(k, 0)
			w.do(e[0].node, core.Input{Kind: core.InDown, Link: e[0].id})
		}
	}
}

// settle delivers all frames that are not held, and those sent in answer, without time passing.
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

// run lets d pass: frames take w.latency, and deadlines come.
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
		if w.underway() {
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

// underway reports whether there are frames to deliver.
func (w *world) underway() bool {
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

// round delivers the frames on their way, but not those sent in answer.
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

// command gives a node a command, and returns why it failed, or OK.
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

// add writes an info that lives for ttl; 0 is for ever.
func (w *world) add(i int, key, value string, ttl int64) core.Problem {
	return w.command(i, core.Command{Op: core.OpAdd, Key: key, Value: value, TTL: ttl})
}

func (w *world) remove(i int, key string) core.Problem {
	return w.command(i, core.Command{Op: core.OpDelete, Key: key})
}

// describe writes the descriptor of a node.
func (w *world) describe(i int) core.Problem {
	id := uint64(i)
	return w.command(i, core.Command{
		Op: core.OpDescriptor, Node: id, Key: "node:" + strconv.FormatUint(id, 10), Value: descriptor(id),
	})
}

// linkOf returns the admitted link of node a to node b, 0 if there is none.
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

// check returns the broken invariants. The main one: a node holds whatever it covers, or a newer
// info of the key.
func (w *world) check() []error {
	errs := slices.Clone(w.wrong)
	for i := range w.nodes {
		n := &w.nodes[i]
		if !n.up {
			continue
		}
		if got, want := n.core.Digest(), n.core.DigestAnew(); got != want {
			errs = append(errs, fmt.Errorf("node %d: digest %x, want %x", i, got, want))
		}
		if counted, are := n.core.Lost(); counted != are {
			errs = append(errs, fmt.Errorf("node %d counts %d lost members, want %d", i, counted, are))
		}
		for o := range n.core.Marks() {
			if p, s := n.core.Parent(o), n.core.Second(o); s != 0 && (p == 0 || p == s) {
				errs = append(errs, fmt.Errorf("node %d's parents for node %d's infos are links %d and %d", i, o.Node, p, s))
			}
			for _, l := range []core.LinkID{n.core.Parent(o), n.core.Second(o)} {
				if m := n.core.Mode(l, o); m != wire.Lazy {
					errs = append(errs, fmt.Errorf("node %d sends node %d's infos with mode %d to a parent, want lazy", i, o.Node, m))
				}
			}
		}
		marks := n.core.Marks()
		for _, wr := range w.wrote {
			if wr.seq > marks[wr.origin] {
				continue
			}
			rec := n.core.Record(wr.rec.Key())
			if rec == nil && w.isForgotten(wr.rec) {
				continue
			}
			if rec == nil || compare(rec, wr.rec) < 0 {
				errs = append(errs, fmt.Errorf("node %d covers %d of node %d, %s, but has %s", i, wr.seq, wr.origin.Node, show(wr.rec), show(rec)))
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

// isForgotten reports whether a node may have forgotten the key of rec: rec has expired, or a newer write of
// the key has ended, and that is longer ago than deletions are remembered.
func (w *world) isForgotten(rec *core.Record) bool {
	return w.now >= rec.Expires() || slices.ContainsFunc(w.wrote, func(wr write) bool {
		ended := wr.rec.Expires()
		if wr.rec.State == wire.Tombstone {
			ended = wr.rec.Born
		}
		return wr.rec.Key() == rec.Key() && compare(wr.rec, rec) >= 0 && w.now-ended >= w.nodes[1].cfg.Timers.TombstoneTTL
	})
}

// wantValid fails the test if an invariant is broken, see [world.check].
func (w *world) wantValid(t *testing.T) {
	t.Helper()
	for _, err := range w.check() {
		t.Error(err)
	}
}

// differ returns the first difference between the infos that two running nodes show, "" if there is
// none.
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

// countEvents counts the events of a kind at a node.
func (w *world) countEvents(i int, kind core.EventKind) int {
	n := 0
	for _, e := range w.nodes[i].events {
		if e.Kind == kind {
			n++
		}
	}
	return n
}

// countEventsOf counts the events of a kind at one node that name another.
func countEventsOf(w *world, at int, kind core.EventKind, node uint64) (n int) {
	for _, e := range w.nodes[at].events {
		if e.Kind == kind && e.Node == node {
			n++
		}
	}
	return n
}

// dialsTo counts the dials of a node to the address of another.
func dialsTo(w *world, at, to int) (n int) {
	for _, d := range w.nodes[at].dials {
		if d.Addr == addrOf(uint64(to)) {
			n++
		}
	}
	return n
}

// linkedTriple returns a settled network of three nodes.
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
