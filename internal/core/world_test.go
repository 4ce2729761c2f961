package core_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// descriptorAt returns the descriptor of a node at another address than usual.
func descriptorAt(t *testing.T, id uint64, addr wire.Addr) string {
	t.Helper()
	d := gossippb.NodeDescriptor{NodeId: id, Address: &gossippb.UnresolvedAddr{Network: addr.Network, Address: addr.Address}, Forgets: true}
	value, err := d.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	return string(value)
}

const (
	ms     = int64(1e6)
	second = 1000 * ms
	hour   = 3600 * second

	epoch = int64(1_767_225_600_000_000_000) // wall clock at Mono 0
)

// world is a few nodes and their links. Nothing happens by itself: the test delivers frames and
// lets time pass. Node n has ID n, from 1 on. Node 0 stands for peers whose frames the test makes.
type world struct {
	now   int64
	nodes []node
	conns []conn
	todo  []task
	wrote []write // everything any node wrote, in order
	wrong []error // what must not be
	steps int     // without time passing

	// How the world works.
	slowSends bool       // a frame is sent only when it arrives; else at once
	handDials bool       // dials wait for connect
	handSaves bool       // incarnations wait for saved
	latency   int64      // that run counts a frame as under way
	memory    *memory    // nil: none
	eager     bool       // what a node begins with is its own at once, all of it
	isEarly   bool       // see stepEarly
	batches   *rand.Rand // if not nil, decides which inputs have More set; run ends the batches
	watch     func(node int, in core.Input, out *core.Outputs)
}

type node struct {
	core     *core.Core
	print    uint64 // the core's Fingerprint, in a world that remembers steps
	cfg      core.Config
	up       bool
	next     int64
	batching bool  // whether its last input had More set
	stepped  int64 // when it took its last step
	skew     int64 // of its wall clock
	seenSkew int64 // at that step
	stored   uint64
	last     core.LinkID
	lives    uint64
	seeds    []wire.Addr
	others   core.Others             // what the resolvers say of others
	spare    uint64                  // ID that it takes if another process keeps its own; 0: it ends
	view     map[string]*core.Record // what it shows and what is left of that, by its Changes

	// What it has put out so far.
	events  []core.Event
	changes []core.Change
	replies []core.Reply
	dials   []core.Dial
	saves   []uint64
	asks    int // of its resolvers
	closes  []core.Close
	fatal   wire.Refusal
	rival   wire.Addr // that came with it
}

// conn is a link, which ends[0] dialled.
type conn struct {
	ends   [2]end
	frames [2]int // sent so far
}

type end struct {
	node int
	id   core.LinkID
	up   bool     // the node knows of it
	out  [][]byte // on their way from here
	fin  bool     // and behind them the end of the link
	hold bool     // run and settle leave out alone
}

type task struct {
	node int
	in   core.Input
}

// write is a write of a node, for checks.
type write struct {
	origin core.Origin
	seq    uint64
	rec    *core.Record
}

// config returns the configuration of the node with that ID, with the defaults of the library.
func config(id uint64) core.Config {
	return core.Config{
		ClusterID: "test", Node: id, Addr: addrOf(id), Seed: 1, Instance: 1000 + id, MaxPeers: 10,
		Limits: core.Limits{Infos: 1 << 20, Origins: 1 << 16, Frame: 2 << 20},
		Timers: core.Timers{
			Ping: second, Advert: 20 * ms, Graft: 10 * ms, Pace: 10 * ms, Interval: 200 * ms, Resolve: second, TombstoneTTL: 24 * hour, MaxSkew: 500 * ms,
		},
	}
}

func addrOf(id uint64) wire.Addr {
	return wire.Addr{Network: "test", Address: "n" + strconv.FormatUint(id, 10)}
}

// newWorld returns n nodes that do not run yet; set, if it is not nil, changes their configuration.
func newWorld(n int, set func(*core.Config)) *world {
	w := &world{now: second, nodes: make([]node, n+1), latency: ms}
	for i := range w.nodes {
		cfg := config(uint64(i))
		if set != nil {
			set(&cfg)
		}
		w.nodes[i].cfg = cfg
	}
	return w
}

// start starts nodes, which are empty and know only their seeds.
func (w *world) start(ids ...int) {
	for _, i := range ids {
		n := &w.nodes[i]
		cfg := n.cfg
		n.lives++
		cfg.Instance += 1000 * n.lives
		n.core, n.up, n.fatal, n.view = core.New(cfg), true, 0, viewOf(cfg.Base)
		n.print = n.core.Fingerprint()
		w.do(i, core.Input{Kind: core.InStart, Incarnation: n.stored})
	}
}

// do gives a node an input, and does what follows without a frame arriving or time passing.
func (w *world) do(i int, in core.Input) {
	w.todo = append(w.todo, task{i, in})
	w.drain()
}

func (w *world) drain() {
	for len(w.todo) > 0 {
		t := w.todo[0]
		w.todo = w.todo[1:]
		if w.nodes[t.node].up {
			if w.batches != nil {
				t.in.More = w.batches.IntN(2) == 0
			}
			w.step(t.node, t.in)
		}
	}
}

// endBatches ends all open batches with an InDeadline, as the event loop of a
// real node does. It reports whether there were any.
func (w *world) endBatches() (found bool) {
	for {
		i := slices.IndexFunc(w.nodes, func(n node) bool { return n.up && n.batching })
		if i < 0 {
			return found
		}
		found = true
		w.step(i, core.Input{Kind: core.InDeadline})
		w.drain()
	}
}

func (w *world) step(i int, in core.Input) {
	n := &w.nodes[i]
	if w.steps++; w.steps > 100_000 {
		panic("core_test: the nodes keep each other busy without time passing")
	}
	if in.Kind == core.InDeadline && !w.isEarly {
		w.stepEarly(i)
	}
	out := w.advance(n, in)
	if w.isEarly && !isIdle(out) {
		panic(fmt.Sprintf("core_test: after %d ms, node %d has something to do before its deadline: %+v", w.now/ms, i, out))
	}
	n.stepped, n.seenSkew = w.now, n.skew
	if w.eager && (in.Kind == core.InStart || in.Kind == core.InResume) {
		n.core.TouchAll()
	}
	if id := n.core.StaleTurn(); id != 0 && !in.More {
		w.wrong = append(w.wrong, fmt.Errorf("node %d has a stale deadline for link %d", i, id))
	}
	if w.watch != nil && !w.isEarly {
		w.watch(i, in, out)
	}
	if n.batching = in.More; !in.More {
		n.next = out.Next
	}
	if out.Persist != 0 {
		n.saves = append(n.saves, out.Persist)
		if !w.handSaves {
			w.saved(i)
		}
	}
	for _, s := range out.Sends {
		w.sent(i, s)
	}
	for _, d := range out.Dials {
		n.dials = append(n.dials, d)
		if !w.handDials {
			w.connect(i, d)
		}
	}
	for _, c := range out.Closes {
		n.closes = append(n.closes, c)
		w.close(i, c.Link)
	}
	if out.Resolve {
		n.asks++
		w.todo = append(w.todo, task{i, core.Input{Kind: core.InResolved, Addrs: n.seeds, Others: n.others}})
	}
	for _, c := range out.Changes {
		w.changed(i, c)
	}
	n.events = append(n.events, out.Events...)
	n.replies = append(n.replies, out.Replies...)
	switch {
	case out.Fatal != 0 && n.spare != 0:
		w.todo = append(w.todo, task{i, core.Input{Kind: core.InCommand, Command: w.renaming(i)}})
		n.cfg.Node, n.spare = n.spare, 0
	case out.Fatal != 0:
		n.fatal, n.rival = out.Fatal, out.Rival
		w.crash(i) // as its driver has it end
	}
}

// saved makes the newest incarnation of a node durable.
func (w *world) saved(i int) {
	n := &w.nodes[i]
	n.stored = n.saves[len(n.saves)-1]
	w.todo = append(w.todo, task{i, core.Input{Kind: core.InPersisted, Incarnation: n.stored}})
}

// changed notes a change, which must not bring an older info back.
func (w *world) changed(i int, c core.Change) {
	n := &w.nodes[i]
	n.changes = append(n.changes, c)
	if old := n.view[c.Record.Key()]; old != nil && compare(c.Record, old) < 0 {
		w.wrong = append(w.wrong, fmt.Errorf("node %d shows %s after %s", i, show(c.Record), show(old)))
	}
	n.view[c.Record.Key()] = c.Record
	if r := c.Record; r.From == 0 && r.Node == n.cfg.Node && r.Incarnation == n.core.Incarnation() && r.State != wire.Expired {
		w.wrote = append(w.wrote, write{core.Origin{Node: r.Node, Incarnation: r.Incarnation}, r.Seq, r})
	}
}

// find returns the link with that ID at a node, and the side of the node.
func (w *world) find(i int, id core.LinkID) (*conn, int) {
	for k := range w.conns {
		for s := range 2 {
			if e := &w.conns[k].ends[s]; e.node == i && e.id == id && e.up {
				return &w.conns[k], s
			}
		}
	}
	return nil, 0
}

func (w *world) sent(i int, s core.Send) {
	c, side := w.find(i, s.Link)
	if c == nil {
		w.wrong = append(w.wrong, fmt.Errorf("node %d sends on link %d, which is not up", i, s.Link))
		return
	}
	if len(s.Frame) > w.nodes[i].cfg.Limits.Frame {
		w.wrong = append(w.wrong, fmt.Errorf("node %d sends a frame of %d bytes, over %d", i, len(s.Frame), w.nodes[i].cfg.Limits.Frame))
	}
	if _, err := decode(s.Frame); err != nil {
		w.wrong = append(w.wrong, fmt.Errorf("node %d sends a frame that is none: %w", i, err))
	}
	c.frames[side]++
	e, other := &c.ends[side], &c.ends[1-side]
	if other.up || other.node == 0 {
		e.out = append(e.out[:len(e.out):len(e.out)], s.Frame)
		if w.slowSends {
			return
		}
	}
	w.todo = append(w.todo, task{i, core.Input{Kind: core.InSent, Link: s.Link}})
}

// decode decodes a frame with the limits of the library.
func decode(b []byte) (*wire.Frame, error) {
	return wire.Decode(b, wire.Limits{Frame: 2 << 20, Key: 1 << 10, Value: 1 << 20, Items: 1 << 16})
}

// connect answers a dial: with a link, if a node runs at the address.
func (w *world) connect(i int, d core.Dial) {
	for j := 1; j < len(w.nodes); j++ {
		if w.nodes[j].up && w.nodes[j].cfg.Addr == d.Addr {
			c := w.link(i, j)
			w.todo = append(w.todo,
				task{i, core.Input{Kind: core.InDialed, Dial: d.ID, Link: c.ends[0].id}},
				task{j, core.Input{Kind: core.InAccepted, Link: c.ends[1].id}})
			return
		}
	}
	w.todo = append(w.todo, task{i, core.Input{Kind: core.InDialFailed, Dial: d.ID}})
}

// link adds a link that neither end knows yet.
func (w *world) link(i, j int) *conn {
	w.nodes[i].last++
	a := w.nodes[i].last
	w.nodes[j].last++
	b := w.nodes[j].last
	w.conns = append(w.conns, conn{ends: [2]end{{node: i, id: a, up: true}, {node: j, id: b, up: true}}})
	return &w.conns[len(w.conns)-1]
}

// close ends a link at one end. The frames that it has sent still arrive.
func (w *world) close(i int, id core.LinkID) {
	c, side := w.find(i, id)
	if c == nil {
		return
	}
	e := &c.ends[side]
	e.up, e.fin = false, true
	w.forget(&c.ends[1-side])
	w.todo = append(w.todo, task{i, core.Input{Kind: core.InDown, Link: id}})
}

// forget drops the frames on their way from e, as if they were sent.
func (w *world) forget(e *end) {
	if w.slowSends && e.up && len(e.out) > 0 {
		w.todo = append(w.todo, task{e.node, core.Input{Kind: core.InSent, Link: e.id}})
	}
	e.out = nil
}

// crash ends a node and forgets its state. The frames that it has sent still arrive.
func (w *world) crash(i int) {
	n := &w.nodes[i]
	n.up, n.core, n.print, n.next, n.stored, n.view = false, nil, 0, 0, 0, nil
	for k := range w.conns {
		for s := range 2 {
			if e := &w.conns[k].ends[s]; e.node == i && e.up {
				e.up, e.fin = false, true
				w.forget(&w.conns[k].ends[1-s])
			}
		}
	}
	w.drain()
}

// compare orders records as the protocol defines it.
func compare(a, b *core.Record) int {
	return cmp.Or(
		cmp.Compare(a.Stamp.Wall, b.Stamp.Wall), cmp.Compare(a.Stamp.Logical, b.Stamp.Logical), cmp.Compare(a.Node, b.Node),
		cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.Seq, b.Seq))
}

func show(r *core.Record) string {
	if r == nil {
		return "nothing"
	}
	state := []string{"", "tombstone ", "expired record "}[r.State]
	return fmt.Sprintf("%s%s=%.20q (%d of node %d at %d)", state, r.Key(), r.Value(), r.Seq, r.Node, r.Stamp.Wall-epoch)
}

// descriptor returns the descriptor of a node.
func descriptor(id uint64) string { return encodeDescriptor(id, true) }

// releasedDescriptor returns the descriptor of a node of a release that forgets no origins.
func releasedDescriptor(id uint64) string { return encodeDescriptor(id, false) }

func encodeDescriptor(id uint64, forgets bool) string {
	a := addrOf(id)
	d := gossippb.NodeDescriptor{NodeId: id, Address: &gossippb.UnresolvedAddr{Network: a.Network, Address: a.Address}, Forgets: forgets}
	b, err := d.MarshalVT()
	if err != nil {
		panic(err)
	}
	return string(b)
}

// workload returns full, or short if the tests run with -short.
func workload[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}
