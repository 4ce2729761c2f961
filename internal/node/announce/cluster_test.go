package announce

import (
	"slices"
	"sort"
	"strconv"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/liveness"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file connects real cores in memory, and gives each the least of an event loop that a Publisher and a Hider need.
// Everything runs on the test's goroutine, in the order of a fake clock.

const (
	ping    = time.Second
	latency = time.Millisecond // of a frame

	// settleTime is long enough for a write to reach all nodes, and shorter than any timeout of this package.
	settleTime = 200 * time.Millisecond

	// detectionTime is long enough for the nodes to detect a failure, or to recover from a partition.
	detectionTime = 30 * time.Second

	absent = "(absent)" // the value of a key that readers do not see
)

// A fakeClock calls the functions of its timers in the order of their times, and of their creation if the times are equal.
type fakeClock struct {
	now     time.Time
	pending []*fakeTimer
}

type fakeTimer struct {
	clock *fakeClock
	at    time.Time
	f     func()
}

func (c *fakeClock) Now() time.Time { return c.now }

func (c *fakeClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	t := &fakeTimer{clock: c, f: f}
	t.Reset(d)
	return t
}

func (c *fakeClock) advance(d time.Duration) {
	end := c.now.Add(d)
	for len(c.pending) > 0 && !c.pending[0].at.After(end) {
		t := c.pending[0]
		c.pending = c.pending[1:]
		c.now = t.at
		t.f()
	}
	c.now = end
}

func (t *fakeTimer) Stop() bool {
	i := slices.Index(t.clock.pending, t)
	if i < 0 {
		return false
	}
	t.clock.pending = slices.Delete(t.clock.pending, i, i+1)
	return true
}

func (t *fakeTimer) Reset(d time.Duration) bool {
	wasPending := t.Stop()
	c := t.clock
	t.at = c.now.Add(max(d, 0))
	i := sort.Search(len(c.pending), func(i int) bool { return c.pending[i].at.After(t.at) })
	c.pending = slices.Insert(c.pending, i, t)
	return wasPending
}

type cluster struct {
	fakeClock
	t     *testing.T
	nodes []*node // including those that have crashed
	links []*link
}

// A link joins two nodes. Both know it by its position in cluster.links, plus one.
type link struct {
	ends       [2]*node
	assemblers [2]wire.Assembler // join the fragments that each end sends
	isClosed   bool
}

type node struct {
	*cluster
	id        uint64
	core      *core.Core
	cfg       Config
	publisher *Publisher
	hider     *Hider
	deadline  clock.Timer

	isCutOff  bool
	isCrashed bool
	isInStep  bool
	isFull    bool // makes Config.Write report that a limit has refused the write

	writes  []write             // the calls of Config.Write
	batches []int               // the number of changes in each call of Config.Show
	seen    map[string][]string // the successive values that readers have seen under each key
}

type write struct {
	core.Command
	isQuiet bool
}

// newCluster returns a cluster of three nodes that know each other.
func newCluster(t *testing.T) (c *cluster, n1, n2, n3 *node) {
	c = &cluster{t: t}
	c.now = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	n1 = c.start(1)
	n2 = c.start(2)
	n3 = c.start(3)
	c.advance(detectionTime)
	return c, n1, n2, n3
}

func address(id uint64) wire.Addr {
	return wire.Addr{Network: "test", Address: strconv.FormatUint(id, 10)}
}

// start begins a run of the node with the given ID.
func (c *cluster) start(id uint64) *node {
	n := &node{cluster: c, id: id, seen: make(map[string][]string)}
	c.nodes = append(c.nodes, n)
	n.core = core.New(core.Config{
		ClusterID:  "test",
		Node:       id,
		Addr:       address(id),
		Seed:       1,
		Instance:   uint64(len(c.nodes)),
		MaxPeers:   10,
		Resolvers:  1,
		ReportDead: true,
		Limits:     core.Limits{Infos: 1 << 20, Origins: 1 << 10, Frame: 1 << 20},
		Timers: core.Timers{
			Ping:         int64(ping),
			Advert:       int64(20 * time.Millisecond),
			Graft:        int64(10 * time.Millisecond),
			Pace:         int64(10 * time.Millisecond),
			Interval:     int64(200 * time.Millisecond),
			Resolve:      int64(time.Second),
			TombstoneTTL: int64(24 * time.Hour),
			MaxSkew:      int64(500 * time.Millisecond),
		},
	})

	clk := &jobs.Clock{Source: &c.fakeClock, Epoch: c.now}
	records := new(readindex.Index)
	self := func() uint64 { return id }
	n.cfg = Config{
		Ping:    ping,
		Jobs:    jobs.New(jobs.Config{Clock: clk, Post: n.post}),
		Records: records,
		Hidden:  new(Hidden),
		Tracker: liveness.New(liveness.Config{
			Clock:            clk,
			Records:          records,
			Self:             self,
			CameWhileJoining: func(*core.Record) bool { return false },
		}),
		Core: func() *core.Core { return n.core },
		Self: self,
		Show: func(changes []core.Change, _ core.Now) {
			n.batches = append(n.batches, len(changes))
			n.show(changes)
		},
		Write: func(cmd core.Command, isQuiet bool) bool {
			n.writes = append(n.writes, write{cmd, isQuiet})
			if !n.isFull {
				n.command(cmd)
			}
			return n.isFull
		},
	}
	n.publisher = NewPublisher(n.cfg)
	n.hider = NewHider(n.cfg)

	descriptor := gossippb.NodeDescriptor{
		NodeId:  id,
		Address: &gossippb.UnresolvedAddr{Network: "test", Address: address(id).Address},
		Forgets: true,
	}
	value, err := descriptor.MarshalVT()
	if err != nil {
		c.t.Fatal(err)
	}
	n.step(core.Input{Kind: core.InStart})
	n.post(func() {
		n.command(core.Command{Op: core.OpDescriptor, Node: id, Key: syskeys.Descriptor(id), Value: string(value)})
	})
	return n
}

func (n *node) post(f func()) {
	n.AfterFunc(0, func() {
		if !n.isCrashed {
			f()
		}
	})
}

func (n *node) postStep(in core.Input) {
	n.post(func() { n.step(in) })
}

func (n *node) command(c core.Command) {
	n.step(core.Input{Kind: core.InCommand, Command: &c})
}

// step passes one input to the core, and performs the outputs.
func (n *node) step(in core.Input) {
	if n.isInStep {
		n.t.Fatalf("node %d steps its core during a step", n.id)
	}
	n.isInStep = true
	defer func() { n.isInStep = false }()

	now := n.cfg.Jobs.Now()
	n.cfg.Jobs.NoteStep(now.Mono)
	out := n.core.Step(now, in)
	if out.Persist != 0 {
		n.postStep(core.Input{Kind: core.InPersisted, Incarnation: out.Persist})
	}
	for _, s := range out.Sends {
		n.send(s)
	}
	for _, d := range out.Dials {
		n.dial(d)
	}
	for _, c := range out.Closes {
		n.AfterFunc(latency, func() { n.closeLink(c.Link) })
	}
	if out.Resolve {
		n.postStep(core.Input{Kind: core.InResolved, Addrs: []wire.Addr{address(1), address(2), address(3)}})
	}
	n.show(out.Changes)
	n.hider.Check(now)

	if n.deadline != nil {
		n.deadline.Stop()
	}
	if out.Next != 0 {
		n.deadline = n.AfterFunc(time.Duration(out.Next-now.Mono), func() { n.postStep(core.Input{Kind: core.InDeadline}) })
	}
}

func (n *node) send(s core.Send) {
	l := n.links[s.Link-1]
	side := slices.Index(l.ends[:], n)
	peer := l.ends[1-side]
	frame := new(wire.Frame)
	limits := wire.Limits{Frame: 1 << 20, Key: 1 << 10, Value: 1 << 10, Items: 1 << 16}
	if err := l.assemblers[side].Decode(frame, s.Frame, limits); err != nil {
		n.t.Fatal(err)
	}

	n.postStep(core.Input{Kind: core.InSent, Link: s.Link})
	n.AfterFunc(latency, func() {
		if !l.isClosed {
			peer.postStep(core.Input{Kind: core.InFrame, Link: s.Link, Frame: frame})
		}
	})
}

func (n *node) dial(d core.Dial) {
	for _, peer := range n.nodes {
		if address(peer.id) == d.Addr && peer != n && !peer.isCutOff && !n.isCutOff {
			n.links = append(n.links, &link{ends: [2]*node{n, peer}})
			id := core.LinkID(len(n.links))
			n.postStep(core.Input{Kind: core.InDialed, Dial: d.ID, Link: id})
			peer.postStep(core.Input{Kind: core.InAccepted, Link: id})
			return
		}
	}
	n.AfterFunc(latency, func() { n.postStep(core.Input{Kind: core.InDialFailed, Dial: d.ID}) })
}

func (c *cluster) closeLink(id core.LinkID) {
	l := c.links[id-1]
	if l.isClosed {
		return
	}
	l.isClosed = true
	for _, n := range l.ends {
		n.postStep(core.Input{Kind: core.InDown, Link: id})
	}
}

// cutOff closes the links of n, and makes its dials fail until the test clears isCutOff.
func (n *node) cutOff() {
	n.isCutOff = true
	for i, l := range n.links {
		if slices.Contains(l.ends[:], n) {
			n.closeLink(core.LinkID(i + 1))
		}
	}
}

func (n *node) crash() {
	n.isCrashed = true
	n.cutOff()
}

// show does for this package what the event loop does with the changes of a step.
func (n *node) show(changes []core.Change) {
	for _, c := range changes {
		seen, unhidden := n.hider.Note(c)
		if seen.Record != nil {
			n.showChange(seen)
		}
		n.hider.NoteShown(unhidden)
	}
}

func (n *node) showChange(c core.Change) {
	key := c.Record.Key()
	n.publisher.NoteChange(c.Record)
	if c.Kind == core.AddedDead || c.Kind == core.Unchanged {
		return
	}

	if id, ok := syskeys.ParseNode(key, syskeys.DescriptorPrefix); ok {
		if c.Kind == core.Deleted && readindex.IsOwn(c.Record) {
			n.hider.Forget(id)
		}
		n.hider.MembersChanged()
	}
	if _, _, ok := syskeys.ParseSuspicion(key); ok {
		n.cfg.Tracker.SuspicionChanged(c)
		n.hider.MembersChanged()
	}

	before := n.value(key)
	if c.Record.State == wire.Live {
		n.cfg.Records.Set(c.Record)
	} else {
		n.cfg.Records.Remove(key)
	}
	if after := n.value(key); after != before {
		n.seen[key] = append(n.seen[key], after)
	}
}

// announce does what gossip.Gossip.Announce makes the event loop do.
func (n *node) announce(key, value string) *Announcement {
	a := new(Announcement)
	c := core.Command{Op: core.OpAdd, Key: key, Value: value, TTL: int64(TTL), At: n.now.UnixNano()}
	n.publisher.Prepare(&c, a)
	n.command(c)
	n.publisher.NoteWrite(&c, a)
	return a
}

// put makes an ordinary write.
func (n *node) put(key, value string) {
	c := core.Command{Op: core.OpAdd, Key: key, Value: value}
	n.command(c)
	n.publisher.NoteWrite(&c, nil)
}

// delete makes an ordinary deletion.
func (n *node) delete(key string) {
	c := core.Command{Op: core.OpDelete, Key: key, Unseen: true}
	n.command(c)
	n.publisher.NoteWrite(&c, nil)
}

// value returns what readers see under key.
func (n *node) value(key string) string {
	rec := n.cfg.Records.Get(key)
	if rec == nil {
		return absent
	}
	return rec.Value()
}

// wall returns the wall time of the core's record of key.
func (n *node) wall(key string) int64 { return n.core.Record(key).Stamp().Wall }

// wantValue checks what the readers of the given nodes see under key.
func wantValue(t *testing.T, key, want string, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		if got := n.value(key); got != want {
			t.Fatalf("node %d shows %s = %s, want %s", n.id, key, got, want)
		}
	}
}

// wantWrites checks the number of calls of Config.Write so far.
func (n *node) wantWrites(want int) {
	n.t.Helper()
	if got := len(n.writes); got != want {
		n.t.Fatalf("node %d has called Write %d times, want %d", n.id, got, want)
	}
}

// wantHidden checks the number of hidden entries.
func (n *node) wantHidden(want int) {
	n.t.Helper()
	hidden := n.cfg.Hidden
	if hidden.Len() != want || (hidden.Bytes() == 0) != (want == 0) {
		n.t.Fatalf("node %d hides %d entries with %d bytes, want %d entries", n.id, hidden.Len(), hidden.Bytes(), want)
	}
}
