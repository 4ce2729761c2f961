package core_test

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// joiningNode returns a node that dials its seed, and the peer there. The node's Hello is the next
// frame.
func joiningNode(t testing.TB, id uint64, set func(*core.Config)) (*world, *peer) {
	t.Helper()
	w := newWorld(1, set)
	w.handDials = true
	w.nodes[1].seeds = []wire.Addr{addrOf(id)}
	w.start(1)
	if n := len(w.nodes[1].dials); n != 1 {
		t.Fatalf("%d dials, want 1", n)
	}
	return w, w.answer(t, 1, w.nodes[1].dials[0], id)
}

// join has a peer join node 1, as a leaf if its ID is 0, and returns it with the node's verdict.
func join(t *testing.T, w *world, id uint64) (*peer, wire.Verdict) {
	t.Helper()
	p := w.dialIn(t, id, 1)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Leaf: id == 0, Instance: 5000 + uint64(len(w.conns))})
	return p, p.recv().Hello.Verdict
}

// agedInfo is a live info that has lived for a while.
func agedInfo(o core.Origin, seq uint64, key string, ttl, age int64) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Ttl: ttl, Age: age,
		Value: &gossippb.Value{RawBytes: []byte("v"), Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	})
}

// nodeWithPeer returns a running node and a peer with a link to it.
func nodeWithPeer(t testing.TB, set func(*core.Config)) (*world, *peer) {
	t.Helper()
	w := newWorld(1, set)
	w.start(1)
	return w, w.admitted(t, 10, 1, wire.Chord)
}

// addMembers has p send the descriptors of n members. The node's dials to them stay unanswered.
func addMembers(w *world, p *peer, n uint64) {
	w.handDials = true // nobody is there to answer
	for id := 1000 + n; id > 1000; id-- {
		o := core.Origin{Node: id, Incarnation: 1}
		p.send(firstDescriptor(o))
	}
	w.run(100 * ms)
	p.drop()
}

// modes lists the modes of the prunes.
func (s received) modes() (modes []wire.Mode) {
	for _, p := range s.prunes {
		modes = append(modes, p.Mode)
	}
	return modes
}

// peer is a node whose frames the test makes.
type peer struct {
	t    testing.TB
	w    *world
	k    int // its link
	side int
	to   int // whom it talks to
	id   uint64
	inc  uint64
}

// dialIn opens a link from a peer with that ID to a node, without a Hello yet.
func (w *world) dialIn(t testing.TB, id uint64, to int) *peer {
	c := w.link(0, to)
	p := &peer{t: t, w: w, k: len(w.conns) - 1, to: to, id: id, inc: uint64(epoch) + id}
	w.do(to, core.Input{Kind: core.InAccepted, Link: c.ends[1].id})
	return p
}

// answer links a node's dial to a peer with that ID. The node's Hello is the next frame.
func (w *world) answer(t testing.TB, from int, d core.Dial, id uint64) *peer {
	c := w.link(from, 0)
	p := &peer{t: t, w: w, k: len(w.conns) - 1, side: 1, to: from, id: id, inc: uint64(epoch) + id}
	w.do(from, core.Input{Kind: core.InDialed, Dial: d.ID, Link: c.ends[0].id})
	return p
}

// link returns the ID by which the node knows the link to p.
func (p *peer) link() core.LinkID { return p.w.conns[p.k].ends[1-p.side].id }

// up reports whether the node still has the link.
func (p *peer) up() bool { return p.w.conns[p.k].ends[1-p.side].up }

// admitted reports whether the node has admitted the link.
func (p *peer) admitted() bool {
	return slices.ContainsFunc(p.w.nodes[p.to].core.Links(), func(l core.LinkInfo) bool { return l.Link == p.link() && l.Admitted })
}

// send delivers a frame to the node.
func (p *peer) send(b []byte) {
	p.t.Helper()
	f, err := decode(b)
	if err != nil {
		p.t.Fatal(err)
	}
	p.w.do(p.to, core.Input{Kind: core.InFrame, Link: p.link(), Frame: f})
}

// hello sends a Hello, with defaults for what h leaves out.
func (p *peer) hello(h wire.Hello) {
	p.t.Helper()
	if h.MinVersion == 0 {
		h.MinVersion, h.MaxVersion = 1, 1
	}
	if h.Incarnation == 0 {
		h.Incarnation = p.inc
	}
	if h.Instance == 0 {
		h.Instance = 77_000 + p.id
	}
	p.send(wire.AppendHello(nil, p.id, addrOf(p.id), &h, p.side == 1))
}

// admitted returns a peer with an admitted link to a node, and drops what the node has sent it.
func (w *world) admitted(t testing.TB, id uint64, to int, reason wire.Reason) *peer {
	t.Helper()
	p := w.dialIn(t, id, to)
	p.hello(wire.Hello{ClusterID: "test", Reason: reason})
	if f := p.recv(); f == nil || f.Hello == nil || f.Hello.Verdict != wire.Admitted {
		t.Fatalf("node %d answers %+v, want a Hello that admits", to, f)
	}
	p.drop()
	return p
}

// nodeWithHandDials returns a node whose dials the test answers, and its peer, node 10, which has
// joined through it.
func nodeWithHandDials(t testing.TB) (*world, *peer) {
	t.Helper()
	w := newWorld(1, nil)
	w.handDials = true
	w.start(1)
	w.describe(1)
	return w, w.admitted(t, 10, 1, wire.Join)
}

// recv returns the next frame that the node has sent to p, nil if there is none.
func (p *peer) recv() *wire.Frame {
	b := p.bytes()
	if b == nil {
		return nil
	}
	f, err := decode(b)
	if err != nil {
		p.t.Fatal(err)
	}
	return f
}

func (p *peer) bytes() []byte {
	e := &p.w.conns[p.k].ends[1-p.side]
	if len(e.out) == 0 {
		return nil
	}
	b := append([]byte{}, e.out[0]...) // not nil, also if the frame is empty
	e.out = e.out[1:]
	if p.w.slowSends && e.up {
		p.w.do(p.to, core.Input{Kind: core.InSent, Link: p.link()})
	}
	return b
}

// ping sends a ping, which keeps the link up.
func (p *peer) ping() {
	p.t.Helper()
	p.send(wire.AppendPing(nil, wire.Ping{}))
}

// drop drops all frames that the node has sent.
func (p *peer) drop() {
	for p.bytes() != nil {
	}
}

// close ends the link.
func (p *peer) close() { p.w.cut(p.k, p.side) }

// part appends a section to a frame.
type part func([]byte) []byte

func frame(parts ...part) []byte {
	var b []byte
	for _, add := range parts {
		b = add(b)
	}
	return b
}

// info is a live info of an origin, stamped so long after the epoch.
func info(o core.Origin, seq uint64, key, value string, stamp, ttl int64) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Ttl: ttl,
		Value: &gossippb.Value{RawBytes: []byte(value), Timestamp: &gossippb.Timestamp{WallTime: epoch + stamp}},
	})
}

// infoForKey is a live info whose key is given to anyInfo.
func infoForKey(o core.Origin, seq uint64, value string, stamp, ttl, age int64) *gossippb.Info {
	return &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Ttl: ttl, Age: age,
		Value: &gossippb.Value{RawBytes: []byte(value), Timestamp: &gossippb.Timestamp{WallTime: epoch + stamp}},
	}
}

// infoOver is a live info of key k that has come over that many hops.
func infoOver(o core.Origin, seq uint64, hops uint32) part {
	return anyInfo("k", &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: hops,
		Value: &gossippb.Value{RawBytes: []byte("v"), Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	})
}

// again is a live info of a key that its origin had written before.
func again(o core.Origin, seq uint64, key string) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Again: true,
		Value: &gossippb.Value{RawBytes: []byte("again"), Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	})
}

// tombstone is a deletion by an origin.
func tombstone(o core.Origin, seq uint64, key string, stamp, ttl int64) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Ttl: ttl, State: gossippb.State_TOMBSTONE,
		Value: &gossippb.Value{Timestamp: &gossippb.Timestamp{WallTime: epoch + stamp}},
	})
}

// tombstoneOver is a tombstone that has come over so many hops.
func tombstoneOver(o core.Origin, seq uint64, key string, ttl int64, hops uint32) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: hops, Ttl: ttl, State: gossippb.State_TOMBSTONE,
		Value: &gossippb.Value{Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	})
}

// anyInfo is an info with the right checksum.
func anyInfo(key string, in *gossippb.Info) part {
	sum := crc32.ChecksumIEEE(append([]byte(key), in.GetValue().GetRawBytes()...))
	in.Value.Checksum = &sum
	m := gossippb.Request{Delta: map[string]*gossippb.Info{key: in}}
	return func(b []byte) []byte {
		encoded, err := m.MarshalVT()
		if err != nil {
			panic(err)
		}
		return append(b, encoded...) // a message behind a message is one with the fields of both
	}
}

func claim(o core.Origin, from, to uint64) part {
	return func(b []byte) []byte {
		return wire.AppendRange(b, wire.Range{NodeID: o.Node, Incarnation: o.Incarnation, From: from, To: to})
	}
}

func advert(o core.Origin, to uint64) part {
	return func(b []byte) []byte {
		return wire.AppendAdverts(b, wire.Advert{NodeID: o.Node, Incarnation: o.Incarnation, To: to})
	}
}

func graft(o core.Origin, from uint64) part {
	return func(b []byte) []byte {
		return wire.AppendGraft(b, wire.Graft{NodeID: o.Node, Incarnation: o.Incarnation, From: from, Mode: wire.Eager})
	}
}

func superseded(o core.Origin, seq uint64, key string) part {
	return func(b []byte) []byte {
		return wire.AppendStandin(b, wire.Standin{Key: key, NodeID: o.Node, Incarnation: o.Incarnation, Seq: seq})
	}
}

// prune asks for a mode of the link for what an origin writes.
func prune(o core.Origin, mode wire.Mode) part {
	return func(b []byte) []byte {
		return wire.AppendPrune(b, wire.Prune{NodeID: o.Node, Incarnation: o.Incarnation, Mode: mode})
	}
}

// answers is claim for a range that was grafted.
func answers(o core.Origin, from, to uint64) part {
	return func(b []byte) []byte {
		return wire.AppendRange(b, wire.Range{NodeID: o.Node, Incarnation: o.Incarnation, From: from, To: to, Repair: true})
	}
}

// mark says up to where the peer covers an origin.
func mark(o core.Origin, seq uint64) part {
	return func(b []byte) []byte {
		return wire.AppendMark(b, wire.Mark{NodeID: o.Node, Incarnation: o.Incarnation, Seq: seq})
	}
}

// declare names the sponsor of an origin.
func declare(o core.Origin, sponsor uint64) part {
	return func(b []byte) []byte {
		return wire.AppendOrigins(b, wire.Origin{NodeID: o.Node, Incarnation: o.Incarnation, Sponsor: sponsor})
	}
}

// advertOver is an advert of an update that has come over that many hops.
func advertOver(o core.Origin, to uint64, hops uint32) []byte {
	return wire.AppendAdverts(nil, wire.Advert{NodeID: o.Node, Incarnation: o.Incarnation, To: to, Hops: hops})
}

// update is an update of an origin, over that many hops, with its claim.
func update(o core.Origin, seq uint64, hops uint32) []byte {
	return frame(anyInfo("k", &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: hops,
		Value: &gossippb.Value{RawBytes: []byte{byte(seq)}, Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	}), claim(o, seq-1, seq))
}

// firstDescriptor is the first write of an origin, which makes its node a member.
func firstDescriptor(o core.Origin) []byte {
	return frame(info(o, 1, fmt.Sprint("node:", o.Node), descriptor(o.Node), 1, 0), claim(o, 0, 1))
}

// idle lets d pass, in which p sends only pings.
func (w *world) idle(p *peer, d int64) {
	for end := w.now + d; w.now < end; {
		w.run(min(second, end-w.now))
		p.ping()
	}
}

// stampedInfo is a live info with that stamp.
func stampedInfo(o core.Origin, seq uint64, key string, s wire.Stamp) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1,
		Value: &gossippb.Value{RawBytes: []byte("theirs"), Timestamp: &gossippb.Timestamp{WallTime: s.Wall, Logical: s.Logical}},
	})
}

// grown lets a node's network settle: a second member comes long after the first.
func grown(w *world, p *peer) {
	for i, o := range []core.Origin{{Node: 8, Incarnation: 1}, {Node: 9, Incarnation: 1}} {
		p.send(frame(info(o, 1, []string{"node:8", "node:9"}[i], descriptor(o.Node), 1, 0), claim(o, 0, 1)))
		w.run(second)
		p.ping()
	}
}

// received is what a peer got from the node, section by section.
type received struct {
	infos   []string
	ranges  []wire.Range
	adverts []wire.Advert
	prunes  []wire.Prune
	grafts  []wire.Graft
	marks   []wire.Mark
	pings   []wire.Ping
	frames  int
}

// String writes it as transcripts do.
func (s received) String() string {
	var all []string
	for _, in := range s.infos {
		all = append(all, "Info "+in)
	}
	for _, r := range s.ranges {
		all = append(all, fmt.Sprintf("Range %d (%d,%d]", r.NodeID, r.From, r.To))
	}
	for _, a := range s.adverts {
		all = append(all, fmt.Sprintf("Advert %d to=%d hops=%d", a.NodeID, a.To, a.Hops))
	}
	for _, p := range s.prunes {
		all = append(all, fmt.Sprintf("Prune %d %s", p.NodeID, modeNames[p.Mode]))
	}
	for _, g := range s.grafts {
		all = append(all, fmt.Sprintf("Graft %d from=%d", g.NodeID, g.From))
	}
	if n := len(s.marks); n > 0 {
		all = append(all, fmt.Sprintf("Marks of %d origins", n))
	}
	for _, p := range s.pings {
		all = append(all, "Ping"+ifTrue(p.Ask, " asks"))
	}
	return fmt.Sprintf("%d frames [%s]", s.frames, strings.Join(all, ", "))
}

// listen returns all frames that the node has sent.
func (p *peer) listen() received {
	p.t.Helper()
	var s received
	for f := p.recv(); f != nil; f = p.recv() {
		s.frames++
		for _, in := range f.Infos {
			s.infos = append(s.infos, in.Key()+"="+in.Value())
			if r, ok := in.Claim(); ok {
				s.ranges = append(s.ranges, r)
			}
		}
		s.ranges, s.adverts, s.prunes = append(s.ranges, f.Ranges...), append(s.adverts, f.Adverts...), append(s.prunes, f.Prunes...)
		s.grafts, s.marks = append(s.grafts, f.Grafts...), append(s.marks, f.Marks...)
		if f.Ping != nil {
			s.pings = append(s.pings, *f.Ping)
		}
	}
	return s
}
