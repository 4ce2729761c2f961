package core_test

import (
	"fmt"
	"hash/maphash"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/race"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// baseOfDescriptors returns a base with the descriptors of n nodes, all of incarnation 100.
func baseOfDescriptors(at core.Now, n int) *core.Base {
	records := make([]*core.Record, n)
	for i := range records {
		id := uint64(i) + 1
		records[i] = (&core.Record{Incarnation: 100, Born: at.Mono, Taken: at.Mono}).WithBody(wire.Body{Node: id, Seq: 1, Stamp: wire.Stamp{Wall: at.Wall}, TTL: 2 * hour}.With(fmt.Sprint("node:", id), descriptor(id)))
	}
	return core.NewBase(at, records)
}

// resumedNode returns a node that resumes from a base of n members, its four peers (nodes 2 to 5), and the base.
func resumedNode(t testing.TB, n int) (*world, []*peer, *core.Base) {
	w := newWorld(1, nil)
	base := baseOfDescriptors(core.Now{Mono: w.now, Wall: epoch + w.now}, n)
	x := &w.nodes[1]
	x.cfg.Base = base
	x.core, x.up, x.view = core.New(x.cfg), true, viewOf(base)
	w.do(1, core.Input{Kind: core.InResume, Incarnation: 100})
	var peers []*peer
	for id := uint64(2); id <= 5; id++ {
		c := w.link(0, 1)
		p := &peer{t: t, w: w, k: len(w.conns) - 1, to: 1, id: id, inc: 100}
		w.do(1, core.Input{Kind: core.InLinked, Link: c.ends[1].id, Frame: helloFrom(id, base.Digest())})
		peers = append(peers, p)
	}
	return w, peers, base
}

// helloFrom returns the Hello that node id sends when it dials.
func helloFrom(id, digest uint64) *wire.Frame {
	return &wire.Frame{NodeID: id, Addr: addrOf(id), Hello: &wire.Hello{
		MinVersion: 1, MaxVersion: 1, ClusterID: "test", Incarnation: 100, Instance: 77_000 + id, Reason: wire.Chord, Digest: digest,
	}}
}

// viewOf returns the live entries of b by key. It returns an empty map if b is nil.
func viewOf(b *core.Base) map[string]*core.Record {
	view := map[string]*core.Record{}
	if b != nil {
		for _, rec := range b.Live() {
			view[rec.Key()] = rec
		}
	}
	return view
}

// A core that starts from a base must have the same state as a core that received everything over its first link.
func TestBaseMatchesFullSync(t *testing.T) {
	w := clusterWithHistory(t)
	base := w.nodes[1].core.Base()
	cfg := config(9)
	w.nodes = append(w.nodes, node{cfg: cfg, seeds: []wire.Addr{addrOf(1)}})
	w.start(len(w.nodes) - 1)
	w.settle()
	told := w.nodes[len(w.nodes)-1].core

	cfg.Base = base
	c := core.New(cfg)
	c.Step(core.Now{Mono: w.now, Wall: epoch + w.now}, core.Input{Kind: core.InStart})
	if origins, keys := c.OwnState(); origins > 3 || keys > 3 {
		t.Errorf("%d origins and %d keys are copied at the start, want 3 at most: the core's own and out-of-order ones", origins, keys)
	}
	if !maps.Equal(c.Marks(), told.Marks()) || c.Digest() != told.Digest() || c.Digest() != c.RecomputeDigest() {
		t.Errorf("marks are %v, want %v, and digests the same", c.Marks(), told.Marks())
	}
	if !slices.Equal(c.Keys(), told.Keys()) {
		t.Errorf("keys are %q, want %q", c.Keys(), told.Keys())
	}
	for range 2 { // before and after copying the base
		for _, key := range told.Keys() {
			got, want := unexposed(c.Record(key)), unexposed(told.Record(key))
			if got.From != core.FromBase || want.From != 1 {
				t.Errorf("%q has From %d after a full sync and %d from the base, want 1 and FromBase", key, want.From, got.From)
			}
			got.From, got.Taken, want.From, want.Taken = 0, 0, 0, 0 // a base dates from the last step before it was taken
			got.Class, want.Class = 0, 0                            // Class depends on TombstoneTTL, which clusterWithHistory shortens
			if got, want := fmt.Sprintf("%+v %+v", got, got.Body()), fmt.Sprintf("%+v %+v", want, want.Body()); got != want {
				t.Errorf("%q is %q, want %q", key, got, want)
			}
		}
		c.CopyBase()
	}
	for _, key := range told.Keys() {
		// A record that outlives the writes it replaced does not carry their retention time.
		own := c.Record(key).Expires()
		if got, want := max(c.RejectOlderUntil(key), own), max(told.RejectOlderUntil(key), own); got != want {
			t.Errorf("%q rejects older writes until %d, want %d", key, got, want)
		}
	}
	for node := uint64(2); node <= 6; node++ {
		suspected, lost := told.Member(node)
		if s, l := c.Member(node); s != suspected || l != lost || lost != (node == 6) {
			t.Errorf("node %d was suspected: %t, is: %t; want %t and %t", node, s, l, suspected, lost)
		}
	}
	for o := range told.Marks() {
		if got, want := c.LastOverwrite(o), w.nodes[1].core.LastOverwrite(o); got != want {
			t.Errorf("of %v the last key written again was %d, want %d", o, got, want)
		}
		if got, want := c.LiveIndex(o), told.LiveIndex(o); !slices.Equal(got, want) {
			t.Errorf("index of %v is %q, want %q", o, got, want)
		}
	}
	if got, want := c.Base(), told.Base(); got.Digest() != want.Digest() || !slices.Equal(got.Members(), want.Members()) || len(want.Members()) < 4 {
		t.Errorf("members are %v, want %v", got.Members(), want.Members())
	}
}

// A process starts from a base ten seconds after the base was taken, with an unrelated monotonic clock. The entries
// must have aged by the elapsed wall time.
func TestBaseAgesWithWallClock(t *testing.T) {
	at := core.Now{Mono: 500 * second, Wall: epoch}
	record := func(key string, seq uint64, ttl int64) *core.Record {
		return (&core.Record{Incarnation: 100, Born: at.Mono - second, Taken: at.Mono}).WithBody(wire.Body{Node: 2, Seq: seq, Stamp: wire.Stamp{Wall: epoch}, TTL: ttl}.With(key, "v"))
	}
	base := core.NewBase(at, []*core.Record{record("over", 1, 5*second), record("soon", 2, 20*second), record("never", 3, 0)})
	for name, touch := range map[string]bool{"untouched": false, "touched": true} {
		t.Run(name, func(t *testing.T) {
			cfg := config(1)
			cfg.Base = base
			c := core.New(cfg)
			now := core.Now{Mono: 7 * second, Wall: epoch + 10*second} // 10 s later by the wall clock
			out := c.Step(now, core.Input{Kind: core.InStart})
			if len(out.Changes) != 1 || out.Changes[0].Kind != core.Expired || out.Changes[0].Record.Key() != "over" {
				t.Errorf("changes at the start are %+v, want that \"over\" has expired", out.Changes)
			}
			if touch {
				c.CopyBase()
			}
			soon := c.Record("soon")
			if born, expires := now.Mono-11*second, now.Mono+9*second; soon.Born != born || soon.Expires() != expires {
				t.Errorf("\"soon\" was born at %d and expires at %d, want %d and %d", soon.Born, soon.Expires(), born, expires)
			}
			for now.Mono < 16*second {
				now.Wall += c.Next() - now.Mono
				now.Mono = c.Next()
				out = c.Step(now, core.Input{Kind: core.InDeadline})
				for _, ch := range out.Changes {
					if ch.Kind != core.Expired || ch.Record.Key() != "soon" || now.Mono != 16*second {
						t.Errorf("%d: %s, want \"soon\" to expire at 16 s", now.Mono, show(ch.Record))
					}
				}
			}
			if c.Record("soon").State != wire.Expired || c.Record("never").State != wire.Live {
				t.Errorf("in the end the core holds %s and %s, want an expired record and a live entry", show(c.Record("soon")), show(c.Record("never")))
			}
			again := c.Base()
			if got := again.Live(); len(got) != 1 || got[0].Key() != "never" || got[0].Born != 7*second-11*second {
				t.Errorf("a base of the core has %+v, want only \"never\", born 11 s ago", got)
			}
		})
	}
}

// Links open and close, high-water marks are compared, and origins are grafted. The core must copy from its base
// only the origins that differ or that a peer asks for.
func TestBaseIsCopiedOnlyOnDemand(t *testing.T) {
	const nodes = 500
	w, peers, base := resumedNode(t, nodes)
	w.manualDials = true
	c := w.nodes[1].core
	want := 1 // the node's own origin
	touched := func(what string) {
		t.Helper()
		if origins, _ := c.OwnState(); origins != want {
			t.Fatalf("%s: %d origins are copied from the base, want %d", what, origins, want)
		}
	}
	touched("at the start")
	if rec := c.Record("node:1"); rec.From != 0 || rec.Hops != 0 || c.Record("node:2").From != core.FromBase {
		t.Errorf("its own entry is from %d, over %d hops; want 0", rec.From, rec.Hops)
	}
	w.do(1, core.Input{Kind: core.InDown, Link: peers[0].link()})
	w.run(900 * ms) // meanwhile the node probes the lost peer and dials others
	touched("a link is lost")
	var p *peer
	dial := func(id uint64) {
		p = w.dialIn(t, id, 1)
		p.inc = 100
		p.hello(wire.Hello{ClusterID: "test", Reason: wire.Ring, Digest: c.Digest()})
		w.run(10 * ms)
	}
	dial(6)
	touched("a link comes")
	marks := func(of func(id uint64) (seq uint64)) {
		var b []byte
		for id := uint64(1); id <= nodes; id++ {
			if seq := of(id); seq > 0 {
				b = wire.AppendMark(b, wire.Mark{NodeID: id, Incarnation: 100, Seq: seq})
			}
		}
		p.drop()
		p.send(wire.AppendMarksEnd(b))
		w.run(100 * ms)
	}
	marks(func(uint64) uint64 { return 1 })
	touched("equal marks")
	if f := p.recv(); f != nil && len(f.Adverts) > 0 {
		t.Errorf("a peer with equal marks gets adverts %+v, want none", f.Adverts)
	}
	dial(206) // use a new link, because marks are rate-limited per link
	marks(func(id uint64) uint64 {
		if id == 77 || id == 1 {
			return 0
		}
		return 1
	})
	want++
	touched("marks that lack one")
	if f := p.recv(); f == nil || len(f.Adverts) != 2 || f.Adverts[1].NodeID != 77 {
		t.Errorf("a peer that is missing origins 1 and 77 gets %+v, want an advert of each", f)
	}
	dial(306)
	marks(func(id uint64) uint64 { return 1 + id/nodes })
	want++
	touched("marks that have one more")
	if f := p.recv(); f == nil || len(f.Grafts) != 1 || f.Grafts[0].NodeID != nodes || f.Grafts[0].From != 1 {
		t.Errorf("a peer with one more write gets %+v, want a graft", f)
	}
	p.drop()
	p.send(frame(graft(core.Origin{Node: 88, Incarnation: 100}, 0)))
	want++
	touched("a graft")
	if f := p.recv(); f == nil || len(f.Infos) != 1 || f.Infos[0].Key() != "node:88" {
		t.Errorf("a peer that grafts an origin gets %+v, want its entry", f)
	}
	if got := c.Known(peers[1].link(), core.Origin{Node: 88, Incarnation: 100}); got != 1 {
		t.Errorf("a peer with the same digest is assumed to have high-water mark %d, want 1", got)
	}
	r := w.dialIn(t, 7, 1)
	r.inc = 100
	r.hello(wire.Hello{ClusterID: "test", Reason: wire.Ring, Digest: 1})
	for _, o := range []uint64{89, 90} { // r sends its marks in two parts, the second after origin 89 has been copied
		var b []byte
		for id := uint64(1); id <= nodes; id++ {
			if id < 400 == (o == 89) {
				b = wire.AppendMark(b, wire.Mark{NodeID: id, Incarnation: 100, Seq: 1})
			}
		}
		if o == 90 {
			b = wire.AppendMarksEnd(b)
		}
		r.send(b)
		p.send(frame(graft(core.Origin{Node: o, Incarnation: 100}, 0)))
		want++
		touched("another graft")
		if got := c.Known(r.link(), core.Origin{Node: o, Incarnation: 100}); got != 1 {
			t.Errorf("a peer whose mark is 1 is assumed to have high-water mark %d, want 1", got)
		}
	}
	q := w.dialIn(t, 1000, 1)
	q.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
	q.send(wire.AppendMarksEnd(nil))
	w.run(second)
	want = nodes + 1
	touched("a node joins that has nothing")
	if base.Digest() != baseOfDescriptors(core.Now{Mono: second, Wall: epoch + second}, nodes).Digest() {
		t.Error("the base has changed")
	}
}

// A base and its digest must include out-of-order records until the high-water mark passes them.
func TestBaseIncludesOutOfOrderRecords(t *testing.T) {
	o := core.Origin{Node: 20, Incarnation: 100}
	w, p := nodeWithPeer(t, nil)
	p.send(claim(o, 0, 2)(info(o, 2, "covered", "v", 1, 0)(nil)))
	p.send(info(o, 5, "stray", "v", 2, 0)(nil))
	base := w.nodes[1].core.Base()
	if got, want := base.Digest(), w.nodes[1].core.Digest(); got != want || got != w.nodes[1].core.RecomputeDigest() {
		t.Errorf("the base has digest %x, the core %x", got, want)
	}
	x, q := nodeWithPeer(t, func(c *core.Config) { c.Base = base })
	c := x.nodes[1].core
	if got, want := c.Digest(), c.RecomputeDigest(); got != want || got != base.Digest() {
		t.Errorf("digest is %x, want %x and that of the base, %x", got, want, base.Digest())
	}
	q.send(claim(o, 2, 5)(nil))
	if got, want := c.Digest(), c.RecomputeDigest(); got != want || c.Marks()[o] != 5 {
		t.Errorf("digest is %x, want %x, with marks %v", got, want, c.Marks())
	}
}

func TestBaseCountsAgainstLimits(t *testing.T) {
	base := baseOfDescriptors(core.Now{Mono: second, Wall: epoch + second}, 10)
	w := newWorld(1, func(c *core.Config) {
		c.Base, c.Limits.Infos, c.Limits.Origins = base, 11, 11
		c.Node = 100
	})
	w.start(1)
	if got := w.add(1, "new", "v", 0); got != core.OK {
		t.Errorf("the 11th entry: %v, want OK", got)
	}
	if got := w.add(1, "newer", "v", 0); got != core.LimitReached {
		t.Errorf("the 12th entry: %v, want LimitReached", got)
	}
	if got := w.add(1, "node:3", "v", 0); got != core.OK {
		t.Errorf("an entry in place of another: %v, want OK", got)
	}
	p := w.admitted(t, 10, 1, wire.Chord)
	p.send(claim(core.Origin{Node: 3, Incarnation: 100}, 1, 2)(nil))
	if !p.up() {
		t.Error("a link closes over an origin that is known")
	}
	p.send(claim(core.Origin{Node: 3, Incarnation: 101}, 0, 2)(nil))
	if p.up() {
		t.Error("the link is still up after a range from the 12th origin")
	}
}

// A core must use less than a byte for each origin that it has not copied from its base.
func TestSharedBaseCostsLittleMemory(t *testing.T) {
	const few, many, cores = 1000, 10_000, 50
	perCore := func(nodes uint64) float64 {
		now := core.Now{Mono: second, Wall: epoch + second}
		base := baseOfDescriptors(now, int(nodes))
		before := heap.Live()
		all := make([]*core.Core, cores)
		for i := range all {
			cfg := config(uint64(i) + 1)
			cfg.Base = base
			all[i] = core.New(cfg)
			all[i].Step(now, core.Input{Kind: core.InResume, Incarnation: 100})
			for k := range uint64(20) {
				all[i].Step(now, core.Input{Kind: core.InLinked, Link: core.LinkID(k + 1), Frame: helloFrom(nodes/2+k, base.Digest())})
			}
		}
		size := float64(heap.Live()-before) / cores
		if origins, _ := all[cores-1].OwnState(); origins != 1 || all[0].Digest() != base.Digest() {
			t.Errorf("%d origins are copied from the base, want 1", origins)
		}
		runtime.KeepAlive(base)
		return size
	}
	// The difference leaves out the size of a core and its links.
	got := (perCore(many) - perCore(few)) / (many - few)
	t.Logf("%.2f bytes for each node and origin", got)
	if got > 1 {
		t.Errorf("%.2f bytes for each core and origin that it has not copied, want at most 1", got)
	}
}

// rebase replaces the core of every running node with one that resumes from a shared base, keeping its links. The
// nodes must be in sync, with no frames in flight.
func (w *world) rebase(t testing.TB) *core.Base {
	t.Helper()
	var base *core.Base
	instance := func(i int) uint64 { return w.nodes[i].cfg.Instance + 1000*w.nodes[i].starts }
	links := make([][]core.LinkInfo, len(w.nodes))
	for i := range w.nodes {
		n := &w.nodes[i]
		if !n.up {
			continue
		}
		if base == nil {
			base = n.core.Base()
		}
		if n.core.Digest() != base.Digest() {
			t.Fatalf("node %d holds other things than the base", i)
		}
		links[i] = n.core.Links()
	}
	for i := range w.nodes {
		n := &w.nodes[i]
		if !n.up {
			continue
		}
		cfg := n.cfg
		cfg.Base, cfg.Instance = base, instance(i)
		n.core, n.view = core.New(cfg), viewOf(base)
		n.fingerprint = n.core.Fingerprint()
		w.todo = append(w.todo, task{i, core.Input{Kind: core.InResume, Incarnation: n.stored}})
		for _, l := range links[i] {
			c, s := w.find(i, l.Link)
			peer := c.ends[1-s].node
			hello := &wire.Hello{
				MinVersion: 1, MaxVersion: 1, ClusterID: "test", Incarnation: l.Incarnation, Instance: instance(peer),
				Reason: l.Reason, Digest: base.Digest(), Wall: (epoch + w.now) / ms,
			}
			if l.Dialed {
				hello.Verdict = wire.Admitted
			}
			f := &wire.Frame{NodeID: l.Node, Addr: l.Addr, Hello: hello}
			w.todo = append(w.todo, task{i, core.Input{Kind: core.InLinked, Link: l.Link, Frame: f}})
		}
	}
	w.drain()
	return base
}

// clusterWithHistory returns a cluster of five running nodes with every kind of record: expired, overwritten and
// deleted entries, writes by an earlier incarnation and by a crashed node, suspicions, and a sentinel.
func clusterWithHistory(t testing.TB) *world {
	w := newWorld(6, func(c *core.Config) {
		c.Sentinel, c.ClusterLife = 10*second, 120*second
		c.Timers.TombstoneTTL = 20 * second
	})
	for i := 1; i <= 6; i++ {
		w.nodes[i].seeds = []wire.Addr{addrOf(1), addrOf(2)}
		w.start(i)
		w.describe(i)
		w.run(300 * ms)
	}
	w.run(2 * second)
	for i := 1; i <= 6; i++ {
		w.add(i, fmt.Sprint("own/", i), "v", 0)
		w.add(i, fmt.Sprint("short/", i), "v", int64(i)*4*second)
		w.add(i, "common", fmt.Sprint(i), 0)
		w.add(i, fmt.Sprint("pair/", i/2), fmt.Sprint(i), 15*second)
		w.add(i, fmt.Sprint("gone/", i), "v", 0)
		w.run(200 * ms)
	}
	for i := 1; i <= 6; i++ {
		w.remove(i%6+1, fmt.Sprint("gone/", i))
		w.run(100 * ms)
	}
	stored := w.nodes[5].stored
	w.crash(5)
	w.run(500 * ms)
	w.nodes[5].stored = stored
	w.start(5)
	w.describe(5)
	w.add(5, "own/5", "again", 0)
	w.add(1, "long", "v", 100*second)
	w.run(100 * ms)
	w.add(2, "long", "w", 5*second)
	w.crash(6)
	w.run(9 * second)
	for _, err := range w.check() {
		t.Fatal(err)
	}
	return w
}

func at(list []string, i int) string {
	if i < len(list) {
		return list[i]
	}
	return "nothing"
}

// describeStep formats a step and its outputs for comparison.
func describeStep(i int, now int64, in core.Input, out *core.Outputs) string {
	s := fmt.Sprintf("%d at %d: kind %d on %d\nsends %x\n", i, now, in.Kind, in.Link, out.Sends)
	for _, c := range out.Changes {
		r := c.Record
		s += fmt.Sprintf("change %d %s hops %d from %d, %d %d %d\n", c.Kind, show(r), r.Hops, r.From, r.Born, r.Taken, r.Expires())
	}
	return s + fmt.Sprint(out.Dials, out.Closes, out.Events, out.Replies, out.Links, out.Persist, out.Resolve, out.Next, out.Fatal)
}

// randomEvents applies random writes and faults, and then lets the cluster converge. The nodes handle their inputs
// in random batches.
func randomEvents(t testing.TB, w *world, base *core.Base, r *rand.Rand) {
	keys := []string{"common", "own/1", "own/2", "own/5", "own/6", "short/4", "short/6", "pair/1", "pair/2", "gone/1", "gone/3", "new"}
	key := func() string { return keys[r.IntN(len(keys))] }
	w.batches = rand.New(rand.NewPCG(r.Uint64(), 0))
	for range 12 {
		i := 1 + r.IntN(6)
		n := &w.nodes[i]
		switch what := r.IntN(10); {
		case !n.up && what < 5: // restart the node, either empty or from the base
			n.cfg.Base = nil
			if r.IntN(2) == 0 {
				n.cfg.Base = base
			}
			w.start(i)
			w.describe(i)
		case !n.up:
		case what < 4:
			for range 1 + r.IntN(3) { // several, so that a batch can hold more than one write
				w.add(i, key(), fmt.Sprint(r.IntN(3)), []int64{0, second, hour}[r.IntN(3)])
			}
		case what < 6:
			w.remove(i, key())
		case what < 7:
			stored := n.stored
			w.crash(i)
			if r.IntN(2) == 0 {
				n.stored = stored
			}
		case what < 9:
			w.sever(i, 1+r.IntN(6))
		default:
			p := w.client(t, 90).ask(i)
			w.run(second)
			p.drop()
			p.close()
		}
		w.run(r.Int64N([]int64{20 * ms, 500 * ms, 5 * second}[r.IntN(3)]))
	}
	w.run(10 * second)
}

// Cores that copy from their base on demand must produce exactly the same outputs as cores that copy all of it at
// startup, under the same random events.
func TestLazyBaseCopyMatchesEagerCopy(t *testing.T) {
	seeds := shortrun.Size[uint64](40, 3)
	if race.Enabled {
		seeds = min(seeds, 8)
	}
	seed := maphash.MakeSeed()
	untouched := 0
	for s := range seeds {
		play := func(eager bool) (steps []uint64, said []string, w *world) {
			w = clusterWithHistory(t)
			w.copyBase = eager
			w.watch = func(i int, in core.Input, out *core.Outputs) {
				text := describeStep(i, w.now, in, out)
				steps = append(steps, maphash.String(seed, text))
				said = append(said, text)
			}
			base := w.rebase(t)
			print := base.Fingerprint()
			randomEvents(t, w, base, rand.New(rand.NewPCG(s, 1)))
			if base.Fingerprint() != print {
				t.Errorf("seed %d: the base has changed", s)
			}
			return steps, said, w
		}
		_, lazy, w := play(false)
		_, eager, _ := play(true)
		for i := range max(len(lazy), len(eager)) {
			if i >= len(lazy) || i >= len(eager) || lazy[i] != eager[i] {
				t.Fatalf("seed %d: step %d of %d and %d differs:\n%s\nand, with the whole base copied:\n%s", s, i, len(lazy), len(eager), at(lazy, i), at(eager, i))
			}
		}
		for _, err := range w.check() {
			t.Errorf("seed %d: %v", s, err)
		}
		for i := range w.nodes {
			if n := &w.nodes[i]; n.up {
				origins, keys := n.core.OwnState()
				if origins < len(n.core.Marks()) || keys < len(n.core.Keys()) {
					untouched++
				}
				for j := 1; j < i; j++ {
					if !w.nodes[j].up {
						continue
					}
					if diff := w.differ(i, j); diff != "" {
						t.Errorf("seed %d: in the end %s", s, diff)
					}
				}
			}
		}
	}
	t.Logf("%d cores have left something untouched", untouched)
	if untouched == 0 {
		t.Error("no core has left anything untouched: nothing was tested")
	}
}

// unexposed returns a copy of r without the mark of an exposed record, which depends on what its node has witnessed.
func unexposed(r *core.Record) *core.Record {
	body := r.Body()
	body.Exposed = false
	return r.WithBody(body)
}
