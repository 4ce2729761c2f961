package core_test

import (
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

var mixedSeeds = flag.Int("mixed-seeds", 0, "number of seeds for TestMixedLimitsOnSlowLinks, instead of the default")

// setSizes sets the size limits of a node, in bytes.
func setSizes(c *core.Config, key, value int) {
	c.Limits.Key, c.Limits.Value, c.Limits.Frame = key, value, key+value+core.FrameOverhead
}

// Several nodes write, overwrite and delete entries of all sizes over slow links that lose frames and break, while
// other nodes crash. The nodes have different size limits, which a restart may raise. In the end, each node must
// hold the last write of every key that its limits allow, and the cluster must be quiet. No node may ever be sent a
// frame that it would reject.
//
// The oracle is a map. Writes are made at distinct times and writers do not crash, so the last write must win.
func TestMixedLimitsOnSlowLinks(t *testing.T) {
	seeds := shortrun.Size(24, 3)
	if *mixedSeeds > 0 {
		seeds = *mixedSeeds
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			m := newMixedCluster(uint64(seed))
			for range 120 {
				m.act(t)
			}
			m.loss = 0
			m.run(2 * second) // lets the short TTLs elapse
			if !m.runUntil(300*second, func() bool { return m.mismatch() == "" }) {
				t.Error(m.mismatch())
			}
			for _, err := range m.violations[:min(3, len(m.violations))] {
				t.Errorf("%.300v", err)
			}
			if !t.Failed() {
				m.wantQuiet(t)
			}
		})
	}
}

// mixedCluster is the state of one run of TestMixedLimitsOnSlowLinks.
type mixedCluster struct {
	*lines
	last map[string]string // the last value written to each key, or "" if it was deleted or soon expires
}

const mixedNodes, mixedWriters = 6, 3

func newMixedCluster(seed uint64) *mixedCluster {
	rng := rand.New(rand.NewPCG(seed, 0))
	pick := func(of ...int) int { return of[rng.IntN(len(of))] }
	// With MaxPeers at 2, every node that holds an entry may be full of links that it cannot give up, so that a node
	// whose peers have only the marker cannot fetch the entry.
	peers := pick(3, 3, 10)
	w := newWorld(mixedNodes, func(c *core.Config) {
		c.Seed, c.MaxPeers = seed, peers
		setSizes(c, pick(40, 100, 1000, 1000), pick(500, 20_000, 200_000, 200_000))
		if c.Node == 1 || seed%4 == 0 { // a quarter of the runs have equal limits
			setSizes(c, 1000, 200_000)
		}
		c.Limits.Frame += pick(0, 1<<20)
	})
	w.assemble(mixedNodes, 0)
	m := &mixedCluster{lines: withLines(w, 0), last: map[string]string{}}
	var rates [mixedNodes + 1]int
	for i := range rates {
		rates[i] = pick(100_000, 300_000, 10_000_000)
	}
	m.rate = func(from, to int) int { return min(rates[from], rates[to]) }
	m.rng, m.loss = rng, float64(pick(0, 0, 1, 5))/100
	return m
}

// act injects a random fault or makes a random write, and then lets some time pass.
func (m *mixedCluster) act(t *testing.T) {
	rng := m.rng
	defer m.run(tick * int64(1+rng.IntN(2)*rng.IntN(10)))
	switch rng.IntN(40) {
	case 0:
		i := mixedWriters + 1 + rng.IntN(mixedNodes-mixedWriters)
		m.crash(i)
		if rng.IntN(2) == 0 {
			setSizes(&m.nodes[i].cfg, 1000, 200_000)
		}
		m.start(i)
		m.describe(i)
		return
	case 1:
		m.sever(1+rng.IntN(mixedNodes), 1+rng.IntN(mixedNodes))
		return
	}
	i := 1 + rng.IntN(mixedWriters)
	key := fmt.Sprint("k", rng.IntN(10), strings.Repeat("-", []int{0, 0, 60, 300}[rng.IntN(4)]))
	value := fmt.Sprint(m.now, strings.Repeat("v", []int{0, 0, 400, 5000, 15_000, 15_000, 70_000}[rng.IntN(7)]))
	cmd := core.Command{Op: core.OpAdd, Key: key, Value: value, TTL: []int64{0, 0, hour, hour, 2 * second}[rng.IntN(5)]}
	if rng.IntN(10) == 0 {
		cmd = core.Command{Op: core.OpDelete, Key: key, Unseen: true}
	}
	if !m.allows(i, key, cmd.Value) {
		return
	}
	if err := m.command(i, cmd); err != core.OK {
		t.Fatalf("node %d cannot write %.4s: %v", i, key, err)
	}
	m.last[key] = cmd.Value
	if cmd.TTL == 2*second {
		m.last[key] = ""
	}
}

func (m *mixedCluster) allows(i int, key, value string) bool {
	return len(key) <= m.nodes[i].cfg.Limits.Key && len(value) <= m.nodes[i].cfg.Limits.Value
}

// mismatch describes the first difference between a node and the oracle, or returns "" if there is none.
func (m *mixedCluster) mismatch() string {
	keys := slices.Sorted(maps.Keys(m.last))
	for i := 1; i <= mixedNodes; i++ {
		least, most, lim := 0, 0, m.nodes[i].cfg.Limits // bounds on the number of markers
		for _, key := range keys {
			got, want := m.valueAt(i, key), m.last[key]
			if !m.allows(i, key, want) {
				most++
				if want != "" { // a node need not keep the marker of an entry that is gone
					least++
				}
			} else if got != want {
				return fmt.Sprintf("node %d (limits %d and %d) has %.14q (%d bytes) for %.4s (%d bytes), want %.14q (%d bytes)",
					i, lim.Key, lim.Value, got, len(got), key, len(key), want, len(want))
			}
		}
		if got := m.nodes[i].core.Withheld(); got < least || got > most {
			return fmt.Sprintf("node %d (limits %d and %d) counts %d withheld entries, want %d to %d",
				i, lim.Key, lim.Value, got, least, most)
		}
	}
	return ""
}

// wantQuiet fails the test unless the nodes soon stop sending entries and markers, and still match the oracle.
func (m *mixedCluster) wantQuiet(t *testing.T) {
	last := m.now
	m.tap = func(_, _ int, f *wire.Frame) {
		if f.Fragment != nil || len(f.Withheld) > 0 || slices.ContainsFunc(f.Infos, func(in wire.Info) bool { return in.Key()[0] == 'k' }) {
			last = m.now
		}
	}
	if !m.runUntil(300*second, func() bool { return m.now-last > 40*second }) {
		t.Error("the idle cluster keeps sending entries or markers")
	}
	if d := m.mismatch(); d != "" {
		t.Error("after converging, " + d)
	}
}

// A node that has only a marker for a write must not count as a replica of it.
func TestMarkerIsNoReplica(t *testing.T) {
	for size, want := range map[int]core.Problem{100: core.OK, 101: core.TooFewPeers} { // order: independent cases
		w := linkedPair(func(c *core.Config) { setSizes(c, 100, 100+1000*int(c.Node%2)) })
		w.add(1, "k", strings.Repeat("v", size), 0)
		w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{N: 1, Op: core.OpReplicate, Key: "k", Replicas: 1}})
		w.run(10 * second)
		w.command(1, core.Command{Op: core.OpCancel, Cancels: 1})
		replies := w.nodes[1].replies
		if i := slices.IndexFunc(replies, func(r core.Reply) bool { return r.N == 1 }); i < 0 || replies[i].Err != want {
			t.Errorf("replicating %d bytes to a node with a limit of 100: replies %+v, want error %d", size, replies, want)
		}
	}
}

// Two writes of a key have the same timestamp, so the higher node ID wins. Whichever of the loser and the winner's
// marker arrives first, the node must keep the marker.
func TestMarkerWinsTieWithStoredEntry(t *testing.T) {
	loser, winner := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 30, Incarnation: 100}
	entry := frame(info(loser, 1, "k", "v", 1, 0), claim(loser, 0, 1))
	marker := frame(withheld(winner, 1, "k", 5000, 1), claim(winner, 0, 1))
	for i, frames := range [][][]byte{{entry, marker}, {marker, entry}} {
		w, p := nodeWithPeer(t, nil)
		p.send(frames[0])
		p.send(frames[1])
		if got := w.nodes[1].core.Withheld(); got != 1 {
			t.Errorf("order %d: %d withheld entries, want 1", i, got)
		}
	}
}

// A client without wire.CapWithheld cannot be sent a marker, so its range cannot be completed. It keeps asking, and must
// not be sent the other writes again each time.
func TestPeerWithoutMarkersIsNotSentRangeTwice(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { setSizes(c, 100, 100) })
	o := core.Origin{Node: 20, Incarnation: 100}
	p.send(frame(withheld(o, 1, "big", 5000, 1), info(o, 2, "small", "v", 2, 0), claim(o, 0, 2)))
	q := w.admitted(t, 11, 1, wire.Chord)
	for range 5 {
		q.send(frame(graft(o, 0)))
		w.run(300 * ms)
	}
	if got := q.recvAll(); !slices.Equal(got.infos, []string{"small=v"}) || len(got.ranges) > 0 {
		t.Errorf("the peer receives %v, want the small entry once, and no complete range", got)
	}
}

// An alias is longer than the lowest key limits. A peer with such a limit must be sent a name of up to wire.MaxAlias
// bytes unchanged. The name may be an alias already, and no node could match the alias of an alias to its key.
func TestAliasIsNotAliasedAgain(t *testing.T) {
	for _, name := range []string{"fourteen bytes", "#0123456789abcdef"} {
		w, p := nodeWithPeer(t, func(c *core.Config) { setSizes(c, 100, 100) })
		o := core.Origin{Node: 20, Incarnation: 100}
		p.send(frame(withheld(o, 1, name, 5000, 1), claim(o, 0, 1)))
		q := w.dialIn(t, 11, 1)
		q.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord, Caps: wire.AllCaps, Limits: wire.Limits{Frame: 1 << 20, Key: 12, Value: 100}})
		q.send(frame(graft(o, 0)))
		w.run(500 * ms)
		var got []string
		for f := q.recv(); f != nil; f = q.recv() {
			for _, x := range f.Withheld {
				got = append(got, x.Key)
			}
		}
		if !slices.Equal(got, []string{name}) {
			t.Errorf("the marker for %q is forwarded as %q", name, got)
		}
	}
}

// withheld builds a marker for a value of the given size. Its timestamp is stamp nanoseconds after epoch.
func withheld(o core.Origin, seq uint64, key string, size int, stamp int64) part {
	return func(b []byte) []byte {
		return wire.AppendWithheld(b, wire.Withheld{
			Key: key, NodeID: o.Node, Incarnation: o.Incarnation, Seq: seq, KeySize: len(key), ValueSize: size, Stamp: wire.Stamp{Wall: epoch + stamp},
		})
	}
}

// largePeer returns a scripted peer of node 1 that accepts markers, and values of up to the given size.
func largePeer(t *testing.T, w *world, id uint64, value int) *peer {
	p := w.dialIn(t, id, 1)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord, Caps: wire.CapWithheld, Limits: wire.Limits{Frame: 1 << 20, Key: 100, Value: value}})
	return p
}

// receivedBy returns the keys of the entries and markers that p has been sent, and the number of grafts.
func receivedBy(p *peer) (infos, markers []string, grafts int) {
	for f := p.recv(); f != nil; f = p.recv() {
		for i := range f.Infos {
			infos = append(infos, f.Infos[i].Key())
		}
		for _, x := range f.Withheld {
			markers = append(markers, x.Key)
		}
		grafts += len(f.Grafts)
	}
	return infos, markers, grafts
}

// A full node sends entries without a range, and then crashes. No high-water mark will ever cover them, so they spread
// as out-of-order records. A peer for which one is too large must get its marker, also from a node that has only that.
func TestOutOfOrderEntryIsWithheld(t *testing.T) {
	o := core.Origin{Node: 20, Incarnation: 100}
	for i, entry := range []part{info(o, 2, "big", strings.Repeat("v", 500), 1, 0), withheld(o, 2, "big", 5000, 1)} {
		w, p := nodeWithPeer(t, func(c *core.Config) { setSizes(c, 100, 1000) })
		p.send(frame(entry))
		q := largePeer(t, w, 11, 100)
		w.run(600 * ms)
		q.send(wire.AppendMarksEnd(nil))
		w.run(100 * ms)
		if _, markers, _ := receivedBy(q); !slices.Equal(markers, []string{"big"}) {
			t.Errorf("case %d: the peer gets the markers %q, want big", i, markers)
		}
	}
}

// A node with a marker catches up by high-water marks, because its digest differs from its peer's. The peer lists an
// origin and then forgets it, as a full node does when it gives up on the writes that it dropped.
func TestCatchUpOutlivesForgottenOrigin(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { setSizes(c, 100, 100); c.Resolvers = 1 })
	o, forgotten := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 30, Incarnation: 100}
	p.send(frame(withheld(o, 1, "big", 5000, 1), claim(o, 0, 1)))
	marks := frame(mark(o, 1), mark(forgotten, 7))
	for end := w.now + 60*second; w.now < end && !w.nodes[1].core.CaughtUp(); w.run(500 * ms) {
		p.send(wire.AppendPing(nil, wire.Ping{Digest: 1}))
		for f := p.recv(); f != nil; f = p.recv() {
			if slices.ContainsFunc(f.Grafts, func(g wire.Graft) bool { return g.NodeID == math.MaxUint64 }) {
				p.send(wire.AppendMarksEnd(marks))
				marks = frame(mark(o, 1))
			}
		}
	}
	if !w.nodes[1].core.CaughtUp() {
		t.Error("the node has not caught up after a minute")
	}
}

// A peer that has answered with a marker is not asked again. In return, a node that has sent a marker passes the entry
// on when it gets it.
func TestEntryFollowsItsMarker(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { setSizes(c, 100, 1000) })
	o := core.Origin{Node: 20, Incarnation: 100}
	q := largePeer(t, w, 11, 1000)
	marker := frame(withheld(o, 1, "big", 500, 1), claim(o, 0, 1))
	p.send(marker)
	q.send(frame(graft(o, 0)))
	w.run(500 * ms)
	q.send(marker)
	w.run(500 * ms)
	receivedBy(q)
	for range 40 {
		p.ping()
		q.ping()
		w.run(second)
	}
	if _, _, grafts := receivedBy(q); grafts > 0 {
		t.Errorf("a peer that has only the marker gets %d requests", grafts)
	}
	p.send(frame(info(o, 1, "big", strings.Repeat("v", 500), 1, 0)))
	w.run(1500 * ms)
	if infos, _, _ := receivedBy(q); !slices.Contains(infos, "big") {
		t.Errorf("the peer that got the marker then gets %q, want big", infos)
	}
}

// A client without wire.CapWithheld would close the link if it were sent an entry from disk that exceeds the limits. It must
// still get complete ranges of the node's other writes.
func TestOversizedStoredEntryIsNotSentToPeerWithoutMarkers(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) {
		setSizes(c, 100, 100)
		c.Stored = []*core.Record{storedInfo("big", strings.Repeat("v", 500), 5), storedInfo("small", "v", 5)}
	})
	p.send(frame(graft(w.origin(1), 0)))
	w.run(500 * ms)
	isBig := func(s string) bool { return strings.HasPrefix(s, "big") }
	if got := p.recvAll(); slices.ContainsFunc(got.infos, isBig) || !slices.Contains(got.infos, "small=v") || len(got.ranges) == 0 {
		t.Errorf("the peer receives %.200v, want only the small entry, and a complete range", got)
	}
}
