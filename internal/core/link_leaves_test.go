package core_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Leaf nodes must never cause a link to be evicted. In a stable cluster they do not count toward the degree. During
// bootstrap they do, because they may soon get an ID.
//
// The node starts with four links (one ring link and three random links), and admits joins unconditionally up to a
// degree of seven. Twelve leaf nodes try to join, and then twelve nodes with IDs:
//   - During bootstrap with MaxPeers 40, 7-4 = 3 leaf nodes fit, and then nothing else.
//   - In a stable cluster with MaxPeers 40, everything is admitted. Three joins raise the degree to seven, the next
//     three each evict a random link, and the last six use free slots.
//   - With MaxPeers 6, only 6-4 = 2 slots are free, and leaf nodes take both. In a stable cluster, three joins then
//     each evict a random link.
func TestLeafNodesDoNotDisplaceMembers(t *testing.T) {
	for _, tt := range []struct {
		what          string
		maxPeers      int
		settled       bool
		leaves, joins int // expected number admitted, out of twelve each
		chords        int // expected number of random links that remain
	}{
		{what: "during bootstrap", maxPeers: 40, leaves: 3, chords: 3},
		{what: "once stable", maxPeers: 40, settled: true, leaves: 12, joins: 12, chords: 0},
		{what: "during bootstrap, with few slots", maxPeers: 6, leaves: 2, chords: 3},
		{what: "once stable, with few slots", maxPeers: 6, settled: true, leaves: 2, joins: 3, chords: 0},
	} {
		t.Run(tt.what, func(t *testing.T) {
			w := newWorld(1, func(c *core.Config) { c.MaxPeers = tt.maxPeers })
			w.manualDials = true
			w.start(1)
			w.describe(1)
			p := w.admitted(t, 10, 1, wire.Ring)
			var chords []*peer
			for id := range uint64(3) {
				chords = append(chords, w.admitted(t, 11+id, 1, wire.Chord))
			}
			o := core.Origin{Node: 20, Incarnation: 1}
			p.send(firstDescriptor(o))
			if tt.settled {
				w.run(second)
			}
			left := func() (n int) {
				for _, c := range chords {
					if c.admitted() {
						n++
					}
				}
				return n
			}
			leaves, joins := 0, 0
			for range 12 {
				if _, v := join(t, w, 0); v == wire.Admitted {
					leaves++
				} else if v != wire.Redirected {
					t.Errorf("a leaf is answered with verdict %v", v)
				}
			}
			if leaves != tt.leaves || left() != 3 {
				t.Errorf("%d of 12 leaves are admitted, want %d; %d of 3 random links are left", leaves, tt.leaves, left())
			}
			for id := range uint64(12) {
				if _, v := join(t, w, 50+id); v == wire.Admitted {
					joins++
				}
				if id == 0 && tt.settled && tt.maxPeers == 40 && left() != 3 {
					t.Errorf("the first join evicts a random link, as if leaves counted")
				}
			}
			if joins != tt.joins || left() != tt.chords {
				t.Errorf("12 join behind the leaves, and %d are admitted, want %d; %d random links are left, want %d", joins, tt.joins, left(), tt.chords)
			}
		})
	}
}

// A leaf node counts toward the degree once it has an ID. If the degree is then too high, the node must evict a
// link other than the former leaf's. It must not evict during bootstrap, on account of other leaf nodes, or for a
// peer that already had an ID.
func TestLeafWithNewIDCounts(t *testing.T) {
	for _, tt := range []struct {
		what          string
		chords, rings int
		leaves        int  // number of additional leaf nodes
		moving        bool // whether members are still joining
		again         bool // whether the peer already had an ID
		twice         bool // whether a newer incarnation with the same ID is already linked
		ends          int
	}{
		{what: "many links", chords: 6, rings: 1, ends: 1},
		{what: "few links, and leaves", chords: 6, leaves: 4},
		{what: "during bootstrap", chords: 6, rings: 1, moving: true},
		{what: "the peer had an ID before", chords: 6, rings: 2, again: true},
		{what: "the node has a link in a newer incarnation", chords: 6, rings: 2, twice: true, ends: 1},
	} {
		t.Run(tt.what, func(t *testing.T) {
			w := newWorld(1, func(c *core.Config) { c.MaxPeers = 40 })
			w.manualDials = true
			w.start(1)
			w.describe(1)
			var peers []*peer
			for id := range uint64(tt.chords + tt.rings) {
				reason := wire.Chord
				if id >= uint64(tt.chords) {
					reason = wire.Ring
				}
				peers = append(peers, w.admitted(t, 10+id, 1, reason))
			}
			member := func(id uint64) {
				o := core.Origin{Node: id, Incarnation: 1}
				peers[0].send(firstDescriptor(o))
			}
			member(30)
			w.run(second)
			p := peers[1]
			if !tt.again {
				for range tt.leaves + 1 {
					var v wire.Verdict
					if p, v = join(t, w, 0); v != wire.Admitted {
						t.Fatalf("the leaf gets verdict %v, want it admitted", v)
					}
					peers = append(peers, p)
				}
				p.id = 60
			}
			for i := range 6 { // links younger than five seconds are never evicted
				w.run(second)
				if i == 3 {
					member(31) // a new member postpones the shedding of surplus links
				}
				for _, p := range peers {
					p.ping()
				}
			}
			if tt.moving {
				member(32)
			}
			up := func() (n int) {
				for _, l := range w.nodes[1].core.Links() {
					if l.Admitted {
						n++
					}
				}
				return n
			}
			before := up()
			p.inc++
			if tt.twice {
				p.id, p.inc = peers[0].id, peers[0].inc-1
			}
			p.hello(wire.Hello{ClusterID: "test"})
			if got := before - up(); got != tt.ends || p.admitted() == tt.twice {
				t.Errorf("%d of %d links close, want %d; its own is left: %v", got, before, tt.ends, p.admitted())
			}
			join(t, w, 70) // must evict an older link instead
			if p.admitted() == tt.twice {
				t.Errorf("after another join, the leaf's own link is up: %t", p.admitted())
			}
			for _, l := range peers[tt.chords+tt.rings:] {
				if !l.admitted() && l != p {
					t.Errorf("another join has closed the link of a leaf")
				}
			}
		})
	}
}

// Nodes join without an ID and acquire one once they are linked, either in a burst or one at a time. No node may
// end up with more links than usual.
func TestLateIDsLeaveNoExtraLinks(t *testing.T) {
	const n = 31
	for _, tt := range []struct {
		what  string
		pause int64 // time between starts
	}{
		{"many at a time", 20 * ms},
		{"one after the other, each once the others have settled", 2 * second},
	} {
		t.Run(tt.what, func(t *testing.T) {
			w := newWorld(n, func(c *core.Config) {
				c.MaxPeers = 40
				if c.Node > 1 {
					c.Node = 0
				}
			})
			links := func(i int) int { return len(w.nodes[i].core.Links()) }
			for i := 1; i <= n; i++ {
				if i > 1 {
					w.nodes[i].seeds = []wire.Addr{addrOf(1)}
				}
				w.start(i)
				w.run(30 * ms)
				if err := w.describe(i); err != 0 {
					t.Fatalf("node %d gets its ID: %v", i, err)
				}
				w.run(tt.pause)
				if d := links(1); d > 9 {
					t.Errorf("with %d nodes, the node that all join through has %d links, want 9 at most", i, d)
				}
			}
			w.run(30 * second)
			for i := 1; i <= n; i++ {
				if d := links(i); d > 8 {
					t.Errorf("node %d has %d links half a minute later, want 8 at most", i, d)
				}
			}
			for _, err := range w.check() {
				t.Errorf("%v", err)
			}
		})
	}
}

// A leaf node that dials for any reason other than joining must be refused, and must not cause an eviction.
func TestLeafMayOnlyJoin(t *testing.T) {
	for _, reason := range []wire.Reason{wire.Join, wire.Ring, wire.Chord, wire.Heal, wire.Near} {
		w := newWorld(1, func(c *core.Config) { c.MaxPeers = 6 })
		w.manualDials = true
		w.start(1)
		w.describe(1)
		peers := []*peer{w.admitted(t, 10, 1, wire.Ring)}
		for id := range uint64(3) {
			peers = append(peers, w.admitted(t, 11+id, 1, wire.Chord))
		}
		o := core.Origin{Node: 20, Incarnation: 1}
		peers[0].send(firstDescriptor(o))
		w.run(second)
		for i := range uint64(12) {
			p := w.dialIn(t, 0, 1)
			p.hello(wire.Hello{ClusterID: "test", Reason: reason, Leaf: true, Instance: 7000 + i})
			want := wire.Refused
			if reason == wire.Join {
				want = wire.Redirected
				if i < 2 { // two of the six slots are free
					want = wire.Admitted
				}
			}
			if v := p.recv().Hello.Verdict; v != want {
				t.Errorf("leaf %d dials for reason %d and gets verdict %v, want %v", i, reason, v, want)
			}
		}
		for _, again := range []wire.Reason{wire.Join, reason} { // redial as an already linked leaf node
			p := w.dialIn(t, 0, 1)
			p.hello(wire.Hello{ClusterID: "test", Reason: again, Leaf: true, Instance: 7000})
			if v := p.recv().Hello.Verdict; again != wire.Join && v != wire.Refused {
				t.Errorf("a joined leaf dials for reason %d and gets verdict %v, want a refusal", again, v)
			}
		}
		for _, p := range peers {
			if !p.admitted() {
				t.Errorf("after twelve leaf nodes dial with reason %d, the link to node %d is closed", reason, p.id)
			}
		}
	}
}

func TestNodeWithOnlyLeavesLooksForPeers(t *testing.T) {
	for _, id := range []uint64{0, 99} {
		w := newWorld(1, nil)
		w.start(1)
		w.describe(1)
		p, v := join(t, w, id)
		if v != wire.Admitted {
			t.Fatalf("the leaf gets verdict %v, want it admitted", v)
		}
		for range 60 {
			w.run(second)
			p.ping()
		}
		if asks := w.nodes[1].resolves; (asks > 20) != (id == 0) {
			t.Errorf("linked only to node %d, the node asks its resolvers %d times in a minute, want more than 20 for a leaf", id, asks)
		}
	}
}

func TestLeafDialsOnlyToJoin(t *testing.T) {
	const n = 12
	w := newWorld(n, func(c *core.Config) {
		if c.Node == n {
			c.Node = 0
		}
	})
	hellos := 0
	w.watch = func(i int, _ core.Input, out *core.Outputs) {
		for _, s := range out.Sends {
			if f, err := decode(s.Frame); err == nil && i == n && f.Hello != nil && f.Hello.Verdict == wire.Asked {
				hellos++
				if f.Hello.Reason != wire.Join {
					t.Errorf("a leaf dials for reason %d", f.Hello.Reason)
				}
			}
		}
	}
	for i := 1; i <= n; i++ {
		w.nodes[i].seeds = []wire.Addr{addrOf(1), addrOf(2)}
		w.start(i)
		if i < n {
			w.describe(i)
		}
		w.run(30 * ms)
	}
	w.run(30 * second)
	w.crash(1)
	w.run(60 * second)
	if hellos == 0 {
		t.Error("the leaf sends no Hello")
	}
}

// newWorldOfLeaves returns a world of n nodes, of which only the first withID have an ID. The resolvers return all
// n addresses, like a Kubernetes headless service.
func newWorldOfLeaves(n int, withID uint64) *world {
	w := newWorld(n, func(c *core.Config) {
		c.Resolvers = 1
		if c.Node > withID {
			c.Node = 0
		}
	})
	var all []wire.Addr
	for i := 1; i <= n; i++ {
		all = append(all, addrOf(uint64(i)))
	}
	for i := 1; i <= n; i++ {
		w.nodes[i].seeds = all
	}
	return w
}

// A cluster of one node with an ID and several leaf nodes starts out partitioned. It must converge once all nodes
// can reach each other.
func TestPartitionsOfLeafNodesMerge(t *testing.T) {
	for _, tt := range []struct {
		reach [][]int // reach[i] lists the nodes that node i+1 can dial during the first minute
		seeds int     // number of seeds that node 1 has
	}{
		{reach: [][]int{{2}, {1}, {4}, {3}}},
		{reach: [][]int{{2}, {1}, {4}, {5}, {3}}}, // every leaf node finds another to join
		{reach: [][]int{{2}, {1}, {4}, {5}, {3}}, seeds: 5},
	} {
		reach := tt.reach
		w := newWorldOfLeaves(len(reach), 1)
		w.nodes[1].seeds = w.nodes[1].seeds[:tt.seeds]
		w.manualDials = true
		for i := range reach {
			w.start(i + 1)
		}
		w.describe(1)
		for range 600 {
			w.run(100 * ms)
			for i, to := range reach {
				for _, d := range w.takeDials(i + 1) {
					if slices.ContainsFunc(to, func(j int) bool { return d.Addr == addrOf(uint64(j)) }) {
						w.connect(i+1, d)
						continue
					}
					w.do(i+1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
				}
			}
		}
		w.manualDials = false
		w.run(120 * second)
		w.add(1, "key", "value", 0)
		w.run(second)
		for i := 2; i <= len(reach); i++ {
			if d := w.differ(1, i); d != "" {
				t.Errorf("%+v: two minutes after all nodes reach each other, %s", tt, d)
			}
		}
		w.wantValid(t)
	}
}

// Some seed addresses belong to leaf nodes that are already in the cluster. Members must probe them, but not
// mistake them for another partition and link to them.
func TestLeafSeedsAreOnlyProbed(t *testing.T) {
	const n = 14
	w := newWorldOfLeaves(n, 2)
	for i := 1; i <= n; i++ {
		w.start(i)
	}
	w.describe(1)
	w.describe(2)
	w.run(60 * second)
	links, dials := w.countEvents(1, core.LinkUp), len(w.nodes[1].dials)
	w.run(300 * second)
	links, dials = w.countEvents(1, core.LinkUp)-links, len(w.nodes[1].dials)-dials
	if links > 0 || dials == 0 {
		t.Errorf("in five minutes, node 1 gets %d links by %d dials, want no link, and some probes", links, dials)
	}
}

// A node that had a store cannot join, because every peer redirects it. It must not conclude that it is the sole
// survivor and report that it has caught up.
func TestRedirectedNodeIsNotSoleSurvivor(t *testing.T) {
	w := newWorldOfLeaves(8, 2)
	for i := range w.nodes {
		w.nodes[i].cfg.MaxPeers, w.nodes[i].seeds = 3, []wire.Addr{addrOf(1), addrOf(2)}
	}
	w.nodes[8].cfg.HadStore = true
	w.start(1)
	w.describe(1)
	w.start(2)
	w.describe(2)
	w.run(10 * second)
	w.start(3, 4, 5, 6, 7)
	w.run(10 * second)
	w.start(8)
	w.run(90 * second)
	redirects, links := w.countEvents(8, core.RedirectedUs), w.countEvents(8, core.LinkUp)
	if redirects == 0 || links > 0 {
		t.Fatalf("the node gets %d redirects and %d links, want redirects only", redirects, links)
	}
	if w.nodes[8].core.CaughtUp() {
		t.Error("the node says that it has caught up, although peers answer it")
	}
}

// A leaf node dials further members for the entries that its only peer cannot supply. It must dial them to join, because
// a member takes any other reason from a leaf node for misbehavior.
func TestLeafFetchesFromAnotherMember(t *testing.T) {
	for _, tt := range []struct {
		what  string
		limit func(*core.Config) // lowers a limit of the leaf node's peer
	}{
		{"the peer is full", func(c *core.Config) { c.Limits.Infos = 10 }},
		{"the peer has markers", func(c *core.Config) { setSizes(c, 100, 500) }},
	} {
		t.Run(tt.what, func(t *testing.T) {
			const entries, leaf = 20, 3
			w := newWorld(leaf, func(c *core.Config) { setSizes(c, 100, 2000) })
			tt.limit(&w.nodes[2].cfg)
			linkInARow(w, 2)
			for i := range entries {
				w.add(1, fmt.Sprint("k", i), strings.Repeat("v", 1000), 3600*second)
				w.run(10 * ms)
			}
			w.run(5 * second)

			n := &w.nodes[leaf]
			n.cfg.Node, n.cfg.Resolvers, n.seeds = 0, 1, []wire.Addr{addrOf(2)}
			w.manualDials = false
			w.start(leaf)
			w.run(30 * second)
			if got := w.countEvents(leaf, core.PeerRefusedUs); got != 0 {
				t.Errorf("the leaf node was refused %d times, want 0", got)
			}
			if last := fmt.Sprint("k", entries-1); live(n.core.Record(last)) == nil {
				t.Errorf("the leaf node has %s under %s, want the entry", show(n.core.Record(last)), last)
			}
		})
	}
}
