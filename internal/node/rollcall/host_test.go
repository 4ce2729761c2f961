package rollcall_test

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/rollcall"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// ping is the ping interval of all nodes.
const ping = int64(1e9)

// A world is a set of nodes in virtual time. The nodes have the IDs 1 to n and the incarnation 1, and a link is named after the node
// at its other end. Only the messages of roll calls travel by themselves. A test delivers writes by setting host.marks.
type world struct {
	t       *testing.T
	now     int64
	timers  []*timer
	hosts   map[uint64]*host
	members map[uint64]rollcall.Member
}

type timer struct {
	at int64
	f  func()
}

// A host implements rollcall.Host.
type host struct {
	*world
	id    uint64
	node  *rollcall.Node
	peers []rollcall.Peer
	marks map[uint64]uint64 // the high-water mark of each origin

	isJoining, isRestoring, isDiskStuck bool
	isDown                              bool // the node receives nothing
	isCongested                         bool // the node's links accept nothing
	hasLeft                             bool

	received int // the number of queries that have arrived
}

// newChain returns n nodes, each of which is linked to the next. All have the only write, which is by node 1.
func newChain(t *testing.T, n uint64) *world {
	w := &world{t: t, now: ping, hosts: map[uint64]*host{}, members: map[uint64]rollcall.Member{}}
	for id := uint64(1); id <= n; id++ {
		h := &host{world: w, id: id, marks: map[uint64]uint64{1: 1}}
		h.node = rollcall.New(h, ping)
		w.hosts[id] = h
		w.members[id] = rollcall.Member{ID: id, Incarnation: 1}
		if id > 1 {
			w.link(id-1, id)
		}
	}
	return w
}

func (w *world) link(a, b uint64) {
	w.hosts[a].peers = append(w.hosts[a].peers, rollcall.Peer{Link: core.LinkID(b), ID: b, Incarnation: 1, Confirms: true})
	w.hosts[b].peers = append(w.hosts[b].peers, rollcall.Peer{Link: core.LinkID(a), ID: a, Incarnation: 1, Confirms: true})
}

// crash stops a node and closes its links. It remains a member.
func (w *world) crash(id uint64) {
	w.hosts[id].isDown = true
	for _, h := range w.hosts {
		h.peers = slices.DeleteFunc(h.peers, func(p rollcall.Peer) bool { return p.ID == id })
	}
}

// run advances time by d.
func (w *world) run(d int64) {
	end := w.now + d
	for len(w.timers) > 0 {
		next := slices.MinFunc(w.timers, func(a, b *timer) int { return cmp.Compare(a.at, b.at) })
		if next.at > end {
			break
		}
		w.stop(next)
		w.now = next.at
		next.f()
	}
	w.now = end
}

func (w *world) stop(x *timer) {
	w.timers = slices.DeleteFunc(w.timers, func(other *timer) bool { return other == x })
}

// A call is a request of node 1, and the results that it has received.
type call struct {
	rollcall.Request
	*world
	results []rollcall.Result
}

func (w *world) call() *call {
	c := &call{world: w}
	c.Done = func(r rollcall.Result) { c.results = append(c.results, r) }
	w.hosts[1].node.Call(&c.Request)
	return c
}

// wantPending checks that c does not end within three ping intervals.
func (c *call) wantPending() {
	c.t.Helper()
	c.run(3 * ping)
	if len(c.results) > 0 {
		c.t.Fatalf("the roll call has ended with %+v, want it to wait", c.results)
	}
}

// result checks that c ends within three ping intervals, and returns its result.
func (c *call) result() rollcall.Result {
	c.t.Helper()
	c.run(3 * ping)
	if len(c.results) != 1 {
		c.t.Fatalf("the roll call has the results %+v, want one", c.results)
	}
	return c.results[0]
}

// wantConfirmed checks that all members confirm c within three ping intervals.
func (c *call) wantConfirmed() {
	c.t.Helper()
	if r := c.result(); r.TimedOut || len(r.Failed) > 0 {
		c.t.Fatalf("the roll call has ended with %+v, want all members to confirm", r)
	}
}

func (w *world) Now() int64 { return w.now }

func (w *world) After(d int64, f func()) (stop func()) {
	x := &timer{w.now + d, f}
	w.timers = append(w.timers, x)
	return func() { w.stop(x) }
}

func (w *world) Members() iter.Seq[rollcall.Member] { return maps.Values(w.members) }

func (w *world) Member(id uint64) (rollcall.Member, bool) {
	m, ok := w.members[id]
	return m, ok
}

func (w *world) HasLeft(id, _ uint64) bool { return w.hosts[id].hasLeft }

func (h *host) Self() wire.Mark         { return wire.Mark{NodeID: h.id, Incarnation: 1, Seq: h.marks[h.id]} }
func (h *host) Has(m wire.Mark) bool    { return h.marks[m.NodeID] >= m.Seq }
func (h *host) HasJoined() bool         { return !h.isJoining }
func (h *host) IsRestored() bool        { return !h.isRestoring }
func (h *host) Persist() rollcall.Flush { return flush{h} }
func (h *host) Peers() []rollcall.Peer  { return h.peers }

func (h *host) Send(link core.LinkID, m *wire.RollCall) bool {
	if h.isCongested {
		return false
	}
	to, sent := h.hosts[uint64(link)], *m
	sent.Answers = slices.Clone(m.Answers)
	h.After(ping/1000, func() {
		if to.isDown {
			return
		}
		if len(sent.Answers) == 0 {
			to.received++
		}
		to.node.Receive(core.LinkID(h.id), &sent)
	})
	return true
}

func (h *host) Ask(link core.LinkID, m wire.Mark) {
	m.Seq = h.hosts[uint64(link)].marks[m.NodeID]
	h.After(ping/1000, func() { h.node.Confirmed(link, &wire.Ping{Holds: m}) })
}

type flush struct{ h *host }

func (f flush) IsDone() bool { return !f.h.isDiskStuck }
func (f flush) Abandon()     {}
