package core_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestExchangeRefusalAppliesNothing(t *testing.T) {
	o := core.Origin{Node: 50, Incarnation: uint64(epoch) + 50}
	nameless := core.Origin{Node: 50}
	for _, tt := range []struct {
		name  string
		id    uint64
		x     wire.Exchange
		parts []part
		want  wire.Refusal
	}{
		{"other cluster", 50, wire.Exchange{MaxSeq: -1, ClusterID: "other"}, nil, wire.OtherCluster},
		{"the ID of the node", 1, wire.Exchange{MaxSeq: -1}, nil, wire.DuplicateNode},
		{"an earlier incarnation", 60, wire.Exchange{MaxSeq: -1, Incarnation: 5}, nil, wire.DuplicateNode},
		{"entry without incarnation", 50, wire.Exchange{MaxSeq: -1}, []part{info(nameless, 1, "l", "v", 1, 0)}, wire.Misbehaved},
		{"range without incarnation", 50, wire.Exchange{MaxSeq: -1}, []part{claim(nameless, 0, 1)}, wire.Misbehaved},
		{"stand-in without incarnation", 50, wire.Exchange{MaxSeq: -1}, []part{superseded(nameless, 1, "k")}, wire.Misbehaved},
		{"impossible incarnation", 50, wire.Exchange{MaxSeq: -1}, []part{claim(core.Origin{Node: 50, Incarnation: 1 << 62}, 0, 1)}, wire.Misbehaved},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, nil)
			w.start(1)
			w.client(t, 60).call(1, claim(core.Origin{Node: 60, Incarnation: 6}, 0, 1))
			c := w.client(t, tt.id)
			p := c.request(1, tt.x, append([]part{info(o, 1, "k", "v", second, 0), claim(o, 0, 1)}, tt.parts...)...)
			f := p.recv()
			if f == nil || f.Bye == nil || f.Bye.Reason != tt.want || f.NodeID != 1 || len(f.Infos) > 0 || f.Exchange.MaxSeq != 0 {
				t.Errorf("the response is %+v, want a Bye for %d", f, tt.want)
			}
			if r := w.nodes[1].core.Record("k"); (r != nil || w.nodes[1].core.Marks()[o] != 0) && tt.name != "impossible incarnation" {
				t.Errorf("the node holds %s from the refused request", show(r))
			}
			if e := w.nodes[1].events; len(e) == 0 || e[len(e)-1].Kind != core.PeerRefused || e[len(e)-1].Refusal != tt.want {
				t.Errorf("events are %+v, want PeerRefused last", e)
			}
			w.run(2 * second)
			if p.up() {
				t.Errorf("the link is still there")
			}
		})
	}
}

// A node with no free connection slot must redirect a caller, but still apply the entries in its request.
func TestExchangeFullNodeAppliesEntries(t *testing.T) {
	w := fullNode(t, 3)
	w.add(1, "a", "1", 0)
	c := w.client(t, 11) // peer 11 already has a slot through its link
	if f := c.call(1); keysOf(f) != "a" {
		t.Errorf("a neighbor gets %+v, want a", f)
	}
	c = w.client(t, 50)
	o := c.origin()
	for range 2 {
		p := c.ask(1, info(o, 1, "k", "v", second, 0), claim(o, 0, 1))
		var m gossippb.Response
		if err := m.UnmarshalVT(p.bytes()); err != nil {
			t.Fatal(err)
		}
		alternates := m.GetBye().GetAlternates()
		if len(m.Delta) > 0 || m.MaxSeq != 0 || m.Cursor != nil || m.GetBye().GetReason() != gossippb.Refusal_BUSY || len(alternates) != 3 ||
			m.GetAlternate().GetAddress() != alternates[0].GetAddr().GetAddress() {
			t.Fatalf("the response is %v, want three redirect targets and no delta", &m)
		}
	}
	if r := w.nodes[1].core.Record("k"); r == nil || r.Value() != "v" {
		t.Errorf("the node holds %s, want the entry of the request", show(r))
	}
	if n := len(w.nodes[1].core.Links()); n != 3+2 && n != 3 { // the redirected callers got no slot
		t.Errorf("%d links: %+v", n, w.nodes[1].core.Links())
	}
}

// A caller keeps its connection slot until it has been idle for ten intervals, or until a ring link needs the slot.
func TestExchangeSlotExpires(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.MaxPeers = 2 })
	w.manualDials = true
	w.start(1)
	w.admitted(t, 10, 1, wire.Join)
	w.client(t, 50).call(1)
	places := func() (ids []uint64) {
		for _, l := range w.nodes[1].core.Links() {
			if l.Caller && (!l.Admitted || l.Link != 0 || l.Dialed || l.Addr != addrOf(l.Node)) {
				t.Errorf("a caller is %+v", l)
			}
			if l.Caller {
				ids = append(ids, l.Node)
			}
		}
		return ids
	}
	late := w.client(t, 51)
	if f := late.take(late.ask(1)); f.Bye == nil || fmt.Sprint(places()) != "[50]" {
		t.Errorf("the answer is %+v, with slots held by %v; want a redirect, because both slots are taken", f, places())
	}
	p := w.dialIn(t, 12, 1)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
	if h := p.recv().Hello; h.Verdict != wire.Redirected {
		t.Errorf("a node that joins is answered %+v, want redirect targets", h)
	}
	w.run(1999 * ms)
	if got := fmt.Sprint(places()); got != "[50]" {
		t.Errorf("slots held by %v just before ten intervals", got)
	}
	w.run(ms)
	if got := fmt.Sprint(places()); got != "[]" {
		t.Errorf("slots held by %v after ten intervals", got)
	}
	late.seq = -1
	if f := late.call(1); f.Bye != nil || fmt.Sprint(places()) != "[51]" {
		t.Errorf("the response is %+v with slots held by %v", f, places())
	}
	w.run(1500 * ms)
	w.admitted(t, 10, 1, wire.Join) // reconnect peer 10, whose link has timed out
	late.seq = -1
	late.call(1)
	w.admitted(t, 13, 1, wire.Ring)
	if got := fmt.Sprint(places()); got != "[]" {
		t.Errorf("slots held by %v, want none: a node of the ring needs it", got)
	}
}

// A node that has left the cluster must redirect callers to its peers, and apply nothing.
func TestExchangeLeavingNodeRedirects(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.start(1)
	w.describe(1)
	w.admitted(t, 10, 1, wire.Join)
	w.admitted(t, 11, 1, wire.Join)
	w.command(1, core.Command{Op: core.OpLeave})
	if f := w.client(t, 11).call(1); len(f.Bye.Alternates) != 1 || f.Bye.Alternates[0].NodeID != 10 {
		t.Errorf("one neighbor gets %+v, want the other one named", f.Bye)
	}
	c := w.client(t, 50)
	f := c.call(1, info(c.origin(), 1, "k", "v", second, 0), claim(c.origin(), 0, 1))
	if f.Bye == nil || f.Bye.Reason != wire.Leaving || len(f.Bye.Alternates) != 2 {
		t.Errorf("the response is %+v, want a Bye that names nodes 10 and 11", f)
	}
	if r := w.nodes[1].core.Record("k"); r != nil {
		t.Errorf("the node has %s", show(r))
	}
}

func TestExchangeCallersDoNotBlockJoin(t *testing.T) {
	w := newWorld(2, func(c *core.Config) { c.MaxPeers = 3 })
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1)
	w.describe(1)
	var callers []*client
	for id := range uint64(3) {
		callers = append(callers, w.client(t, 50+id))
	}
	call := func() {
		for _, c := range callers {
			c.seq = -1
			c.call(1)
		}
	}
	call()
	w.start(2)
	w.describe(2)
	for range 20 {
		w.run(100 * ms)
		call()
	}
	if w.linkOf(1, 2) == 0 {
		t.Error("a node that joins finds no slot")
	}
}

// A node or leaf node joins a busy node in a stable cluster. Callers must keep their slots, unless no slot is free,
// in which case the longest-idle caller is evicted.
func TestExchangeCallersKeepSlotsWhenNodeJoins(t *testing.T) {
	for _, tt := range []struct {
		maxPeers int
		joins    uint64
		keep     []uint64
	}{{10, 60, []uint64{51, 50}}, {9, 60, []uint64{50}}, {10, 0, []uint64{51, 50}}, {9, 0, []uint64{50}}} {
		k := newCrowdedNode(t, tenIDs()[:7], 7, 1)
		k.w.nodes[1].core.SetMaxPeers(tt.maxPeers)
		k.w.client(t, 51).call(1)
		k.run(100 * ms)
		k.w.client(t, 50).call(1)
		k.run(second)
		if _, v := join(t, k.w, tt.joins); v != wire.Admitted {
			t.Fatalf("%d slots: a node that joins is answered with verdict %v", tt.maxPeers, v)
		}
		var got []uint64
		for _, l := range k.w.nodes[1].core.Links() {
			if l.Caller {
				got = append(got, l.Node)
			}
		}
		if !slices.Equal(got, tt.keep) {
			t.Errorf("%d slots, 7 links and two callers: %d keep theirs, want %d", tt.maxPeers, got, tt.keep)
		}
	}
}

// A caller that sends no incarnation may have restarted. It must receive even the entries that a caller with its ID
// wrote or relayed earlier.
func TestExchangeCallerWithoutIncarnation(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	c, other := w.client(t, 50), core.Origin{Node: 60, Incarnation: 1}
	c.call(1, info(c.origin(), 1, "own", "v", second, 0), claim(c.origin(), 0, 1))
	next := w.client(t, 50)
	next.inc = 0
	next.call(1, info(other, 1, "brought", "v", second, 0))
	next.seq = -1
	if f := next.call(1); keysOf(f) != "own brought" {
		t.Errorf("the caller gets %q, want all", keysOf(f))
	}
}

// If a request mentions a newer incarnation of the node, the node must switch to an even newer one.
func TestExchangeRaisesIncarnation(t *testing.T) {
	for name, say := range map[string]func(core.Origin) part{
		"range":      func(o core.Origin) part { return claim(o, 0, 1) },
		"superseded": func(o core.Origin) part { return superseded(o, 1, "k") },
		"info":       func(o core.Origin) part { return info(o, 1, "k", "v", second, 0) },
	} {
		w := newWorld(1, nil)
		w.start(1)
		newer := core.Origin{Node: 1, Incarnation: w.nodes[1].core.Incarnation() + 10}
		w.client(t, 50).call(1, say(newer))
		if got := w.nodes[1].core.Incarnation(); got <= newer.Incarnation {
			t.Errorf("%s: the incarnation is %d, want more than %d", name, got, newer.Incarnation)
		}
	}
}

// A caller rotates through several nodes, as it would behind a load balancer. Each node must resume where it left
// off with that caller.
func TestExchangeWithSeveralNodes(t *testing.T) {
	const nodes, infos = 3, 200
	w := newWorld(nodes, nil)
	for i := 1; i <= nodes; i++ {
		w.nodes[i].seeds = []wire.Addr{addrOf(1)}
		w.start(i)
	}
	value := strings.Repeat("v", 1000)
	for i := range infos {
		w.add(1+i%nodes, fmt.Sprint("k", i), value, 0)
	}
	w.run(2 * second)
	c := w.client(t, 50)
	known := 0
	for i := 0; len(c.infos) < infos; i++ {
		f := c.call(1 + i%nodes)
		if got := len(f.Exchange.Cursor.Elsewhere); got != min(i, nodes-1) {
			t.Fatalf("after %d calls, %d other cursors", i+1, got)
		}
		if i%nodes == 0 && i > 0 && len(c.infos) == known {
			t.Fatalf("after %d calls the caller knows %d entries, no more than a round before", i+1, known)
		}
		if i%nodes == 0 {
			known = len(c.infos)
		}
		if i > 30 {
			t.Fatal("the responses never end")
		}
	}
	for range 2 * nodes { // drain the remaining ranges, and the entries that only some nodes have sent
		for i := 1; i <= nodes; i++ {
			p := c.ask(i)
			w.run(300 * ms)
			c.take(p)
		}
	}
	w.add(2, "news", "1", 0)
	w.run(200 * ms)
	for i := 1; i <= nodes; i++ {
		if f := c.call(i); keysOf(f) != "news" {
			t.Errorf("node %d answers with %s, want only the writes since its last response", i, keysOf(f))
		}
	}
	// A restarted node sends everything again, but the cursors of the others remain valid.
	w.crash(3)
	w.run(second)
	w.start(3)
	w.run(second)
	if f := c.call(3); len(f.Infos) < 20 || len(f.Exchange.Cursor.Elsewhere) != nodes-1 {
		t.Errorf("a new incarnation of a node sends %d entries and %d other cursors", len(f.Infos), len(f.Exchange.Cursor.Elsewhere))
	}
	w.add(2, "news", "2", 0)
	w.run(200 * ms)
	if f := c.call(2); keysOf(f) != "news" {
		t.Errorf("node 2 tells %s, want the new entry", keysOf(f))
	}
}

// The response must echo the caller's cursors for other nodes, except for obsolete or empty ones.
func TestExchangeReturnsCursorsOfOtherNodes(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	inc := w.nodes[1].core.Incarnation()
	place := func(node uint64, inc uint64, seq int64) wire.Place {
		return wire.Place{NodeID: node, Incarnation: inc, MaxSeq: seq, Claimed: 7}
	}
	cursor := wire.Cursor{NodeID: 2, Incarnation: 20, Claimed: 7, Elsewhere: []wire.Place{
		place(3, 30, 31), place(1, inc-1, 5), place(2, 19, 5), place(0, 40, 41), place(0, 50, 51), place(4, 60, 0), place(5, 70, 71), place(6, 80, 81),
	}}
	f := w.client(t, 50).request(1, wire.Exchange{MaxSeq: 21, ClusterID: "test", Cursor: cursor}).recv()
	want := []wire.Place{place(2, 20, 21), place(3, 30, 31), place(0, 40, 41), place(0, 50, 51), place(5, 70, 71), place(6, 80, 81)}
	if got := f.Exchange.Cursor.Elsewhere; !slices.Equal(got, want) {
		t.Errorf("cursors are %+v, want %+v", got, want)
	}
	cursor.Elsewhere = nil
	for id := range uint64(wire.MaxPlaces) {
		cursor.Elsewhere = append(cursor.Elsewhere, place(10+id, 1, 1))
	}
	f = w.client(t, 50).request(1, wire.Exchange{MaxSeq: 21, ClusterID: "test", Cursor: cursor}).recv()
	if got := f.Exchange.Cursor.Elsewhere; len(got) != wire.MaxPlaces || got[0].NodeID != 2 {
		t.Errorf("cursors are %+v, want the latest %d", got, wire.MaxPlaces)
	}
}

// At most MaxPeers callers may wait for new data. When another arrives, the oldest must get an empty response.
func TestExchangeWaitingCallersAreLimited(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.MaxPeers = 3 })
	w.start(1)
	w.add(1, "a", "1", 0)
	c := w.client(t, 0)
	c.inc = 0
	c.call(1)
	seq := c.seq
	var waiting []*peer
	for i := range 10 {
		waiting = append(waiting, c.ask(1))
		w.run(ms)
		for k, p := range waiting {
			f := p.recv()
			if answered := f != nil; answered != (k == i-3) {
				t.Fatalf("after %d requests, number %d is answered: %t", i+1, k+1, answered)
			}
			if f != nil && (len(f.Infos) > 0 || f.Exchange.MaxSeq != seq) {
				t.Errorf("the caller gets %+v, want nothing new", f)
			}
		}
	}
	w.add(1, "b", "1", 0)
	for k, p := range waiting[7:] {
		if f := p.recv(); f == nil || keysOf(f) != "b" {
			t.Errorf("caller %d gets %+v, want the new entry", k+8, f)
		}
	}
}
