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

// descriptorAt returns an encoded descriptor for node id that advertises addr instead of the node's usual address.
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

	epoch = int64(1_767_225_600_000_000_000) // wall time at monotonic time 0
)

// A world is a small simulated cluster. Nothing happens until the test delivers frames or advances time. nodes[n]
// has node ID n by default. nodes[0] is a placeholder for scripted peers, whose frames the test builds; see [peer].
type world struct {
	now        int64
	nodes      []node
	conns      []conn
	todo       []task
	writes     []write // every write by any node, in order
	violations []error // invariant violations, reported by check
	steps      int     // steps since time last advanced, to detect livelock

	// The remaining fields are options that a test may set.
	slowSends     bool       // report InSent when a frame is delivered, not when it is sent
	manualDials   bool       // leave dials pending until the test answers them
	manualPersist bool       // leave incarnations unpersisted until the test calls finishPersist
	latency       int64      // one-way delay of a frame during run
	cache         *stepCache // caches steps during an exhaustive search, and is nil otherwise
	copyBase      bool       // make nodes copy their whole base at startup instead of on demand
	isEarly       bool       // set while stepEarly is running
	batches       *rand.Rand // if not nil, randomly sets More on inputs; run ends the open batches
	watch         func(node int, in core.Input, out *core.Outputs)
}

// A node is one simulated process: a core, and the state that its driver would hold.
type node struct {
	core        *core.Core
	fingerprint uint64 // the core's Fingerprint, maintained only if the world caches steps
	cfg         core.Config
	up          bool
	next        int64
	batching    bool  // whether the last input had More set
	stepped     int64 // monotonic time of the last step
	skew        int64 // offset of the node's wall clock from true time
	seenSkew    int64 // value of skew at the last step
	stored      uint64
	last        core.LinkID
	starts      uint64
	seeds       []wire.Addr
	others      core.Others             // reported to the core in InResolved, together with seeds
	spareID     uint64                  // ID to switch to if this one is a duplicate; if zero, the node stops instead
	view        map[string]*core.Record // the latest record of each key, as reported in Outputs.Changes

	// The node's accumulated outputs.
	events   []core.Event
	changes  []core.Change
	replies  []core.Reply
	dials    []core.Dial
	persists []uint64
	resolves int // number of requests to resolve the seeds
	closes   []core.Close
	fatal    wire.Refusal
	rival    wire.Addr // address of the other process, if fatal reports a duplicate ID
}

// A conn is a simulated connection. ends[0] is the side that dialed.
type conn struct {
	ends   [2]end
	frames [2]int // number of frames sent by each end
}

type end struct {
	node int
	id   core.LinkID
	up   bool     // whether this end is open
	out  [][]byte // frames in flight from this end
	fin  bool     // whether this end has closed; the other end finds out after receiving out
	hold bool     // if set, run and settle do not deliver the frames in out
}

type task struct {
	node int
	in   core.Input
}

// A write records a local write, so that check can verify that no node has lost it.
type write struct {
	origin core.Origin
	seq    uint64
	rec    *core.Record
}

// config returns the configuration for node id, with the library's defaults.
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

// newWorld returns a world of n nodes that have not been started. If set is not nil, it is called to adjust each
// node's configuration.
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

// start starts a new process for each of the given nodes.
func (w *world) start(ids ...int) {
	for _, i := range ids {
		n := &w.nodes[i]
		cfg := n.cfg
		n.starts++
		cfg.Instance += 1000 * n.starts
		n.core, n.up, n.fatal, n.view = core.New(cfg), true, 0, viewOf(cfg.Base)
		n.fingerprint = n.core.Fingerprint()
		w.do(i, core.Input{Kind: core.InStart, Incarnation: n.stored})
	}
}

// do gives node i an input, and then processes all inputs that follow from it without a frame being delivered or
// time passing.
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
		panic("core_test: livelock: too many steps without time passing")
	}
	if in.Kind == core.InDeadline && !w.isEarly {
		w.stepEarly(i)
	}
	out := w.advance(n, in)
	if w.isEarly && !isIdle(out) {
		panic(fmt.Sprintf("core_test: after %d ms, node %d has something to do before its deadline: %+v", w.now/ms, i, out))
	}
	n.stepped, n.seenSkew = w.now, n.skew
	if w.copyBase && (in.Kind == core.InStart || in.Kind == core.InResume) {
		n.core.CopyBase()
	}
	if id := n.core.StaleTimer(); id != 0 && !in.More {
		w.violations = append(w.violations, fmt.Errorf("node %d has a stale timer for link %d", i, id))
	}
	if w.watch != nil && !w.isEarly {
		w.watch(i, in, out)
	}
	if n.batching = in.More; !in.More {
		n.next = out.Next
	}
	if out.Persist != 0 {
		n.persists = append(n.persists, out.Persist)
		if !w.manualPersist {
			w.finishPersist(i)
		}
	}
	for _, s := range out.Sends {
		w.sent(i, s)
	}
	for _, d := range out.Dials {
		n.dials = append(n.dials, d)
		if !w.manualDials {
			w.connect(i, d)
		}
	}
	for _, c := range out.Closes {
		n.closes = append(n.closes, c)
		w.close(i, c.Link)
	}
	if out.Resolve {
		n.resolves++
		w.todo = append(w.todo, task{i, core.Input{Kind: core.InResolved, Addrs: n.seeds, Others: n.others}})
	}
	for _, c := range out.Changes {
		w.changed(i, c)
	}
	n.events = append(n.events, out.Events...)
	n.replies = append(n.replies, out.Replies...)
	switch {
	case out.Fatal != 0 && n.spareID != 0:
		w.todo = append(w.todo, task{i, core.Input{Kind: core.InCommand, Command: w.renaming(i)}})
		n.cfg.Node, n.spareID = n.spareID, 0
	case out.Fatal != 0:
		n.fatal, n.rival = out.Fatal, out.Rival
		w.crash(i) // a real driver would stop the node
	}
}

// finishPersist records the incarnation that node i last asked to persist, and queues InPersisted.
func (w *world) finishPersist(i int) {
	n := &w.nodes[i]
	n.stored = n.persists[len(n.persists)-1]
	w.todo = append(w.todo, task{i, core.Input{Kind: core.InPersisted, Incarnation: n.stored}})
}

// changed applies a change to node i's view. It records a violation if the change reverts a key to an older record.
func (w *world) changed(i int, c core.Change) {
	n := &w.nodes[i]
	n.changes = append(n.changes, c)
	if old := n.view[c.Record.Key()]; old != nil && compare(c.Record, old) < 0 {
		w.violations = append(w.violations, fmt.Errorf("node %d shows %s after %s", i, show(c.Record), show(old)))
	}
	n.view[c.Record.Key()] = c.Record
	if r := c.Record; r.From == 0 && r.Node == n.cfg.Node && r.Incarnation == n.core.Incarnation() && r.State != wire.Expired {
		w.writes = append(w.writes, write{core.Origin{Node: r.Node, Incarnation: r.Incarnation}, r.Seq, r})
	}
}

// find returns the connection that node i knows as link id, and node i's side of it. It returns nil if the link is
// not open.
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
		w.violations = append(w.violations, fmt.Errorf("node %d sends on link %d, which is not up", i, s.Link))
		return
	}
	if len(s.Frame) > w.nodes[i].cfg.Limits.Frame {
		w.violations = append(w.violations, fmt.Errorf("node %d sends a frame of %d bytes, over %d", i, len(s.Frame), w.nodes[i].cfg.Limits.Frame))
	}
	if _, err := decode(s.Frame); err != nil {
		w.violations = append(w.violations, fmt.Errorf("node %d sends an invalid frame: %w", i, err))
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

// decode decodes a frame with the library's default limits.
func decode(b []byte) (*wire.Frame, error) {
	return wire.Decode(b, wire.Limits{Frame: 2 << 20, Key: 1 << 10, Value: 1 << 20, Items: 1 << 16})
}

// connect completes node i's dial d. The dial succeeds if a node is running at the address, and fails otherwise.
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

// link adds a connection from node i to node j without notifying either core.
func (w *world) link(i, j int) *conn {
	w.nodes[i].last++
	a := w.nodes[i].last
	w.nodes[j].last++
	b := w.nodes[j].last
	w.conns = append(w.conns, conn{ends: [2]end{{node: i, id: a, up: true}, {node: j, id: b, up: true}}})
	return &w.conns[len(w.conns)-1]
}

// close closes node i's end of a link. Frames that it has already sent are still delivered.
func (w *world) close(i int, id core.LinkID) {
	c, side := w.find(i, id)
	if c == nil {
		return
	}
	e := &c.ends[side]
	e.up, e.fin = false, true
	w.discard(&c.ends[1-side])
	w.todo = append(w.todo, task{i, core.Input{Kind: core.InDown, Link: id}})
}

// discard drops the frames in flight from e. If the sender is waiting for InSent, it receives it.
func (w *world) discard(e *end) {
	if w.slowSends && e.up && len(e.out) > 0 {
		w.todo = append(w.todo, task{e.node, core.Input{Kind: core.InSent, Link: e.id}})
	}
	e.out = nil
}

// crash stops node i and discards its state, including its persisted incarnation. Frames that it has already sent
// are still delivered.
func (w *world) crash(i int) {
	n := &w.nodes[i]
	n.up, n.core, n.fingerprint, n.next, n.stored, n.view = false, nil, 0, 0, 0, nil
	for k := range w.conns {
		for s := range 2 {
			if e := &w.conns[k].ends[s]; e.node == i && e.up {
				e.up, e.fin = false, true
				w.discard(&w.conns[k].ends[1-s])
			}
		}
	}
	w.drain()
}

// compare is an independent implementation of the protocol's last-writer-wins order.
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

// descriptor returns the encoded descriptor of node id.
func descriptor(id uint64) string { return encodeDescriptor(id, true) }

// legacyDescriptor returns the descriptor of a node that runs an earlier release, which does not garbage-collect
// origins.
func legacyDescriptor(id uint64) string { return encodeDescriptor(id, false) }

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
