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

// joiningNode returns a node that has dialed its seed, and the scripted peer that plays the seed. The peer's next
// recv returns the node's Hello.
func joiningNode(t testing.TB, id uint64, set func(*core.Config)) (*world, *peer) {
	t.Helper()
	w := newWorld(1, set)
	w.manualDials = true
	w.nodes[1].seeds = []wire.Addr{addrOf(id)}
	w.start(1)
	if n := len(w.nodes[1].dials); n != 1 {
		t.Fatalf("%d dials, want 1", n)
	}
	return w, w.answer(t, 1, w.nodes[1].dials[0], id)
}

// join makes a scripted peer ask to join through node 1, and returns the peer and the node's verdict. If id is 0,
// the peer is a leaf node.
func join(t *testing.T, w *world, id uint64) (*peer, wire.Verdict) {
	t.Helper()
	p := w.dialIn(t, id, 1)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Leaf: id == 0, Instance: 5000 + uint64(len(w.conns))})
	return p, p.recv().Hello.Verdict
}

// agedInfo builds a live entry that was written age nanoseconds ago.
func agedInfo(o core.Origin, seq uint64, key string, ttl, age int64) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Ttl: ttl, Age: age,
		Value: &gossippb.Value{RawBytes: []byte("v"), Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	})
}

// nodeWithPeer returns a running node 1 and a scripted peer, node 10, that is linked to it.
func nodeWithPeer(t testing.TB, set func(*core.Config)) (*world, *peer) {
	t.Helper()
	w := newWorld(1, set)
	w.start(1)
	return w, w.admitted(t, 10, 1, wire.Chord)
}

// addMembers makes p send the descriptors of n new members. The node's dials to them stay pending.
func addMembers(w *world, p *peer, n uint64) {
	w.manualDials = true // the members do not really exist
	for id := 1000 + n; id > 1000; id-- {
		o := core.Origin{Node: id, Incarnation: 1}
		p.send(firstDescriptor(o))
	}
	w.run(100 * ms)
	p.drop()
}

// modes returns the mode of each received prune.
func (s received) modes() (modes []wire.Mode) {
	for _, p := range s.prunes {
		modes = append(modes, p.Mode)
	}
	return modes
}

// A peer is a scripted remote node. It has no core: the test builds the frames that it sends, and inspects the
// frames that it receives.
type peer struct {
	t    testing.TB
	w    *world
	k    int // index of the connection in w.conns
	side int
	to   int // index of the node under test
	id   uint64
	inc  uint64
}

// dialIn connects a scripted peer with the given ID to a node. The peer has not sent its Hello yet.
func (w *world) dialIn(t testing.TB, id uint64, to int) *peer {
	c := w.link(0, to)
	p := &peer{t: t, w: w, k: len(w.conns) - 1, to: to, id: id, inc: uint64(epoch) + id}
	w.do(to, core.Input{Kind: core.InAccepted, Link: c.ends[1].id})
	return p
}

// answer completes a node's dial d by connecting it to a scripted peer with the given ID. The peer's next recv
// returns the node's Hello.
func (w *world) answer(t testing.TB, from int, d core.Dial, id uint64) *peer {
	c := w.link(from, 0)
	p := &peer{t: t, w: w, k: len(w.conns) - 1, side: 1, to: from, id: id, inc: uint64(epoch) + id}
	w.do(from, core.Input{Kind: core.InDialed, Dial: d.ID, Link: c.ends[0].id})
	return p
}

// link returns the ID by which the node knows the link to p.
func (p *peer) link() core.LinkID { return p.w.conns[p.k].ends[1-p.side].id }

// up reports whether the node's end of the link is still open.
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

// hello sends h, after filling in defaults for a zero version, incarnation or instance.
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

// admitted connects a scripted peer to a node, completes the handshake, and discards the frames that the node has
// sent so far.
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

// nodeWithManualDials returns a node whose dials the test must answer, and a scripted peer, node 10, that has
// joined through it.
func nodeWithManualDials(t testing.TB) (*world, *peer) {
	t.Helper()
	w := newWorld(1, nil)
	w.manualDials = true
	w.start(1)
	w.describe(1)
	return w, w.admitted(t, 10, 1, wire.Join)
}

// recv returns the next frame that the node has sent to p, or nil if there is none.
func (p *peer) recv() *wire.Frame {
	b := p.bytes()
	if b == nil {
		return nil
	}
	f, err := p.w.conns[p.k].ends[1-p.side].assemble(b)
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
	b := append([]byte{}, e.out[0]...) // non-nil even for an empty frame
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

// drop discards all frames that the node has sent to p.
func (p *peer) drop() {
	for p.bytes() != nil {
	}
}

// close closes the link from the peer's side.
func (p *peer) close() { p.w.cut(p.k, p.side) }

// A part appends one section to an encoded frame. Pass parts to frame to build a frame.
type part func([]byte) []byte

func frame(parts ...part) []byte {
	var b []byte
	for _, add := range parts {
		b = add(b)
	}
	return b
}

// info builds a live entry. Its timestamp is stamp nanoseconds after epoch.
func info(o core.Origin, seq uint64, key, value string, stamp, ttl int64) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Ttl: ttl,
		Value: &gossippb.Value{RawBytes: []byte(value), Timestamp: &gossippb.Timestamp{WallTime: epoch + stamp}},
	})
}

// infoForKey returns the message for a live entry, which the caller can modify and pass to anyInfo along with a
// key.
func infoForKey(o core.Origin, seq uint64, value string, stamp, ttl, age int64) *gossippb.Info {
	return &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Ttl: ttl, Age: age,
		Value: &gossippb.Value{RawBytes: []byte(value), Timestamp: &gossippb.Timestamp{WallTime: epoch + stamp}},
	}
}

// infoOver builds a live entry for key "k" with the given hop count.
func infoOver(o core.Origin, seq uint64, hops uint32) part {
	return anyInfo("k", &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: hops,
		Value: &gossippb.Value{RawBytes: []byte("v"), Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	})
}

// overwrite builds a live entry for a key that origin o has written before.
func overwrite(o core.Origin, seq uint64, key string) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Again: true,
		Value: &gossippb.Value{RawBytes: []byte("again"), Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	})
}

// tombstone builds a deletion of key by origin o.
func tombstone(o core.Origin, seq uint64, key string, stamp, ttl int64) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Ttl: ttl, State: gossippb.State_TOMBSTONE,
		Value: &gossippb.Value{Timestamp: &gossippb.Timestamp{WallTime: epoch + stamp}},
	})
}

// tombstoneOver builds a tombstone with the given hop count.
func tombstoneOver(o core.Origin, seq uint64, key string, ttl int64, hops uint32) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: hops, Ttl: ttl, State: gossippb.State_TOMBSTONE,
		Value: &gossippb.Value{Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	})
}

// anyInfo builds an entry from in, and sets its checksum.
func anyInfo(key string, in *gossippb.Info) part {
	sum := crc32.ChecksumIEEE(append([]byte(key), in.GetValue().GetRawBytes()...))
	in.Value.Checksum = &sum
	m := gossippb.Request{Delta: map[string]*gossippb.Info{key: in}}
	return func(b []byte) []byte {
		encoded, err := m.MarshalVT()
		if err != nil {
			panic(err)
		}
		return append(b, encoded...) // concatenated protobuf messages are merged
	}
}

// claim builds a complete range, which tells the receiver that it has been sent every write of o in (from, to].
func claim(o core.Origin, from, to uint64) part {
	return func(b []byte) []byte {
		return wire.AppendRange(b, wire.Range{NodeID: o.Node, Incarnation: o.Incarnation, From: from, To: to})
	}
}

// advert builds an advert, which says that the sender has o's writes up to sequence number to.
func advert(o core.Origin, to uint64) part {
	return func(b []byte) []byte {
		return wire.AppendAdverts(b, wire.Advert{NodeID: o.Node, Incarnation: o.Incarnation, To: to})
	}
}

// graft builds a request to push all of o's writes after sequence number from.
func graft(o core.Origin, from uint64) part {
	return func(b []byte) []byte {
		return wire.AppendGraft(b, wire.Graft{NodeID: o.Node, Incarnation: o.Incarnation, From: from, Mode: wire.Eager})
	}
}

// superseded builds a stand-in, which says that write seq of o was to key and has been overwritten.
func superseded(o core.Origin, seq uint64, key string) part {
	return func(b []byte) []byte {
		return wire.AppendStandin(b, wire.Standin{Key: key, NodeID: o.Node, Incarnation: o.Incarnation, Seq: seq})
	}
}

// prune builds a request to switch the link to the given mode for o's writes.
func prune(o core.Origin, mode wire.Mode) part {
	return func(b []byte) []byte {
		return wire.AppendPrune(b, wire.Prune{NodeID: o.Node, Incarnation: o.Incarnation, Mode: mode})
	}
}

// graftResponse is like claim, but marks the range as the response to a graft.
func graftResponse(o core.Origin, from, to uint64) part {
	return func(b []byte) []byte {
		return wire.AppendRange(b, wire.Range{NodeID: o.Node, Incarnation: o.Incarnation, From: from, To: to, Repair: true})
	}
}

// mark builds the peer's high-water mark for o.
func mark(o core.Origin, seq uint64) part {
	return func(b []byte) []byte {
		return wire.AppendMark(b, wire.Mark{NodeID: o.Node, Incarnation: o.Incarnation, Seq: seq})
	}
}

// declare builds a declaration of origin o, whose contact node is sponsor.
func declare(o core.Origin, sponsor uint64) part {
	return func(b []byte) []byte {
		return wire.AppendOrigins(b, wire.Origin{NodeID: o.Node, Incarnation: o.Incarnation, Sponsor: sponsor})
	}
}

// advertOver returns a frame that advertises o's writes up to sequence number to, with the given hop count.
func advertOver(o core.Origin, to uint64, hops uint32) []byte {
	return wire.AppendAdverts(nil, wire.Advert{NodeID: o.Node, Incarnation: o.Incarnation, To: to, Hops: hops})
}

// update returns a frame that pushes write seq of o with the given hop count, and completes its range.
func update(o core.Origin, seq uint64, hops uint32) []byte {
	return frame(anyInfo("k", &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: hops,
		Value: &gossippb.Value{RawBytes: []byte{byte(seq)}, Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	}), claim(o, seq-1, seq))
}

// firstDescriptor returns a frame with o's descriptor as its first write, which makes o's node a member.
func firstDescriptor(o core.Origin) []byte {
	return frame(info(o, 1, fmt.Sprint("node:", o.Node), descriptor(o.Node), 1, 0), claim(o, 0, 1))
}

// idle advances time by d, while p sends only the pings that keep its link open.
func (w *world) idle(p *peer, d int64) {
	for end := w.now + d; w.now < end; {
		w.run(min(second, end-w.now))
		p.ping()
	}
}

// stampedInfo builds a live entry with timestamp s.
func stampedInfo(o core.Origin, seq uint64, key string, s wire.Stamp) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1,
		Value: &gossippb.Value{RawBytes: []byte("theirs"), Timestamp: &gossippb.Timestamp{WallTime: s.Wall, Logical: s.Logical}},
	})
}

// stabilize makes the node consider the cluster stable. It adds two members, and waits for a second after each.
func stabilize(w *world, p *peer) {
	for i, o := range []core.Origin{{Node: 8, Incarnation: 1}, {Node: 9, Incarnation: 1}} {
		p.send(frame(info(o, 1, []string{"node:8", "node:9"}[i], descriptor(o.Node), 1, 0), claim(o, 0, 1)))
		w.run(second)
		p.ping()
	}
}

// received summarizes the frames that a peer has received, grouped by section.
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

// String formats s in a notation similar to that of the transcripts.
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

// recvAll consumes and summarizes all frames that the node has sent to p.
func (p *peer) recvAll() received {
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
