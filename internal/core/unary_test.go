package core_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A client is a scripted caller for unary exchanges. It sends each request on a new connection.
type client struct {
	t      testing.TB
	w      *world
	id     uint64
	inc    uint64
	cursor wire.Cursor
	seq    int64
	infos  map[string]*wire.Info // the latest entry received for each key
	others []wire.Standin
	ranges map[core.Origin]wire.Range
}

func (w *world) client(t testing.TB, id uint64) *client {
	return &client{
		t: t, w: w, id: id, inc: uint64(epoch) + id, seq: -1,
		infos: map[string]*wire.Info{}, ranges: map[core.Origin]wire.Range{},
	}
}

// origin returns the origin of the client's own writes.
func (c *client) origin() core.Origin { return core.Origin{Node: c.id, Incarnation: c.inc} }

// ask sends a request with the client's current cursor and the given parts. It returns the connection on which the
// response will arrive.
func (c *client) ask(to int, parts ...part) *peer {
	c.t.Helper()
	return c.request(to, wire.Exchange{MaxSeq: c.seq, ClusterID: "test", Incarnation: c.inc, Cursor: c.cursor}, parts...)
}

// request is like ask, but uses x as the request's header.
func (c *client) request(to int, x wire.Exchange, parts ...part) *peer {
	c.t.Helper()
	p := c.w.dialIn(c.t, c.id, to)
	p.send(wire.AppendExchange(frame(parts...), c.id, addrOf(c.id), &x))
	return p
}

// take returns the response on p and records its contents. It fails the test unless there is exactly one response.
func (c *client) take(p *peer) *wire.Frame {
	c.t.Helper()
	f := p.recv()
	if f == nil || f.Exchange == nil {
		c.t.Fatalf("the answer is %+v", f)
	}
	if again := p.recv(); again != nil {
		c.t.Errorf("there is a second answer: %+v", again)
	}
	p.close()
	c.note(f)
	return f
}

// note records a response's contents, and its cursor for the next request.
func (c *client) note(f *wire.Frame) {
	c.seq, c.cursor = f.Exchange.MaxSeq, f.Exchange.Cursor
	for i := range f.Infos {
		c.infos[f.Infos[i].Key()] = &f.Infos[i]
	}
	c.others = append(c.others, f.Standins...)
	for _, r := range f.Ranges {
		c.ranges[core.Origin{Node: r.NodeID, Incarnation: r.Incarnation}] = r
	}
}

// call sends a request and returns the response, which must be immediate.
func (c *client) call(to int, parts ...part) *wire.Frame {
	c.t.Helper()
	return c.take(c.ask(to, parts...))
}

func keysOf(f *wire.Frame) string {
	var keys []string
	for _, in := range f.Infos {
		keys = append(keys, in.Key())
	}
	return strings.Join(keys, " ")
}

// The first response must contain all entries, the metadata needed to forward them, and a cursor for the next
// request.
func TestExchangeFirstContactGetsAll(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.add(1, "a", "1", 0)
	w.add(1, "b", "2", 90*second)
	w.add(1, "c", "3", 0)
	w.remove(1, "c")
	w.run(30 * second)
	p := w.client(t, 50).ask(1)
	raw := p.bytes()
	var m gossippb.Response
	if err := m.UnmarshalVT(raw); err != nil {
		t.Fatal(err)
	}
	inc := w.nodes[1].core.Incarnation()
	if m.NodeId != 1 || m.Addr.GetAddress() != "n1" || m.ClusterId != "test" || m.Cursor.GetNodeId() != 1 || m.Cursor.GetIncarnation() != inc ||
		m.MaxSeq <= int64(inc) || m.Cursor.GetClaimed() != uint64(m.MaxSeq) || m.Bye != nil || m.Alternate != nil {
		t.Errorf("the answer is %v", &m)
	}
	if len(m.Delta) != 3 || string(m.Delta["a"].GetValue().GetRawBytes()) != "1" || m.Delta["c"].GetState() != gossippb.State_TOMBSTONE {
		t.Errorf("the delta is %v", m.Delta)
	}
	for key, in := range m.Delta {
		if in.NodeId != 1 || in.Incarnation != inc || in.Seq == 0 || in.Hops != 1 || in.Age != 30*second {
			t.Errorf("%s is %v", key, in)
		}
	}
	if got, want := m.Delta["b"].GetTtlStamp(), epoch+second+90*second; got != want {
		t.Errorf("b expires at %d, want %d", got, want)
	}
	if got := m.Delta["a"].GetTtlStamp(); got != 0 {
		t.Errorf("a expires at %d, want never", got)
	}
	if len(m.Ranges) != 1 || m.Ranges[0].NodeId != 1 || m.Ranges[0].Incarnation != inc || m.Ranges[0].From != 0 || m.Ranges[0].To != 4 {
		t.Errorf("the ranges are %v", m.Ranges)
	}
}

// After the first request, the node must hold each request until it has new data or about one interval has passed.
func TestExchangeWaitsForNewData(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.add(1, "a", "1", 0)
	c := w.client(t, 50)
	c.call(1)

	p := c.ask(1)
	w.run(100 * ms)
	if f := p.recv(); f != nil {
		t.Fatalf("the response is %+v without new data", f)
	}
	w.add(1, "b", "2", 0)
	if f := c.take(p); keysOf(f) != "b" || len(f.Ranges) != 1 || f.Ranges[0].To != 2 {
		t.Errorf("the answer is %+v, want b and the range up to it", f)
	}

	p = c.ask(1)
	w.run(149 * ms)
	if f := p.recv(); f != nil {
		t.Fatalf("the response is %+v after less than 3/4 of an interval", f)
	}
	seq := c.seq
	w.run(102 * ms)
	if f := c.take(p); len(f.Infos)+len(f.Ranges)+len(f.Standins) > 0 || f.Exchange.MaxSeq != seq {
		t.Errorf("the response is %+v, want nothing new", f)
	}
}

func TestExchangeUnknownCursorIsFirstContact(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.add(1, "a", "1", 0)
	for _, tt := range []struct {
		name   string
		change func(*wire.Exchange)
		first  bool
	}{
		{"mine", func(*wire.Exchange) {}, false},
		{"of another node", func(x *wire.Exchange) { x.Cursor.NodeID++ }, true},
		{"of an earlier incarnation", func(x *wire.Exchange) { x.Cursor.Incarnation-- }, true},
		{"none", func(x *wire.Exchange) { x.Cursor = wire.Cursor{} }, true},
		{"without a number", func(x *wire.Exchange) { x.MaxSeq = 0 }, true},
		{"negative", func(x *wire.Exchange) { x.MaxSeq = -1 }, true},
		{"from the future", func(x *wire.Exchange) { x.MaxSeq++ }, true},
		{"claimed in the future", func(x *wire.Exchange) { x.Cursor.Claimed = 1<<64 - 1 }, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := w.client(t, 50)
			c.call(1)
			x := wire.Exchange{MaxSeq: c.seq, ClusterID: "test", Incarnation: c.inc, Cursor: c.cursor}
			tt.change(&x)
			p := c.request(1, x)
			f := p.recv()
			if first := f != nil && keysOf(f) == "a" && len(f.Ranges) == 1; first != tt.first {
				t.Errorf("the response is %+v immediately, want all: %t", f, tt.first)
			}
			if !tt.first {
				w.add(1, "a", tt.name, 0)
				if f := p.recv(); f == nil || keysOf(f) != "a" || len(f.Ranges) != 1 {
					t.Errorf("the response is %+v, want what is new, and the range up to it", f)
				}
			}
		})
	}
}

func TestExchangeNumbersGrowAcrossRestarts(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.add(1, "a", "1", 0)
	c := w.client(t, 50)
	c.call(1)
	before := c.seq
	w.crash(1)
	w.run(second)
	w.start(1)
	w.add(1, "b", "2", 0)
	if f := c.call(1); keysOf(f) != "b" || f.Exchange.MaxSeq <= before {
		t.Errorf("the response is %s up to %d, want b and more than %d", keysOf(f), f.Exchange.MaxSeq, before)
	}
}

// A caller's writes must reach all nodes, and must not be echoed to the same incarnation of the caller.
func TestExchangePublishesCallersEntries(t *testing.T) {
	w := newWorld(2, nil)
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1, 2)
	w.add(1, "a", "1", 0)
	w.run(second)
	c := w.client(t, 50)
	o := c.origin()
	if f := c.call(1, info(o, 1, "k", "v", second, 0), claim(o, 0, 1)); keysOf(f) != "a" || c.ranges[o].To != 1 {
		t.Errorf("the caller gets %s and ranges %v, want a, and a range of its own write", keysOf(f), f.Ranges)
	}
	w.run(100 * ms)
	for i := 1; i <= 2; i++ {
		if r := w.nodes[i].core.Record("k"); r == nil || r.Value() != "v" || r.Hops != uint32(i) {
			t.Errorf("node %d has %s over %+v", i, show(r), r)
		}
		if got := w.nodes[i].core.Marks()[o]; got != 1 {
			t.Errorf("node %d has high-water mark %d for the caller, want 1", i, got)
		}
	}
	// The caller sends its second write through the other node.
	c.call(2, info(o, 2, "k", "w", 2*second, 0), claim(o, 1, 2))
	w.run(200 * ms)
	for i := 1; i <= 2; i++ {
		if r := w.nodes[i].core.Record("k"); r == nil || r.Value() != "w" || w.nodes[i].core.Marks()[o] != 2 {
			t.Errorf("node %d has %s", i, show(r))
		}
	}
	// Entries that the caller has forwarded are not echoed either, as long as the node remembers the caller.
	other := core.Origin{Node: 60, Incarnation: 1}
	c.seq = -1
	if f := c.call(1, info(other, 1, "other", "v", second, 0)); keysOf(f) != "a" {
		t.Errorf("the caller gets %s, want a", keysOf(f))
	}
	c.inc++
	c.seq = -1
	if f := c.call(1); keysOf(f) != "a k other" && keysOf(f) != "a other k" && keysOf(f) != "k a other" {
		t.Errorf("in its next incarnation the caller gets %s, want all", keysOf(f))
	}
	w.wantValid(t)
}

// A caller's writes must follow the node's broadcast tree, as if the caller had joined through the node.
func TestExchangeNodeIsContactNodeOfCaller(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	p := w.admitted(t, 10, 1, wire.Join)
	p.drop()
	c := w.client(t, 50)
	c.call(1, info(c.origin(), 1, "k", "v", second, 0), claim(c.origin(), 0, 1))
	w.run(100 * ms)
	var declared []wire.Origin
	for f := p.recv(); f != nil; f = p.recv() {
		declared = append(declared, f.Origins...)
	}
	if want := (wire.Origin{NodeID: 50, Incarnation: c.inc, Sponsor: 1}); len(declared) != 1 || declared[0] != want {
		t.Errorf("a neighbor gets declarations %+v, want %+v", declared, want)
	}
}

// A caller must receive stand-ins for other origins' writes to a key, even if its own write is the newest.
func TestExchangeSendsStandInsForOtherWriters(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	a, b := core.Origin{Node: 10, Incarnation: 5}, core.Origin{Node: 11, Incarnation: 5}
	p := w.admitted(t, 10, 1, wire.Join)
	p.send(frame(info(a, 1, "k", "old", 1, 0), claim(a, 0, 1), info(b, 7, "l", "other", 1, 0)))
	c := w.client(t, 50)
	f := c.call(1, info(c.origin(), 1, "k", "new", second, 0), claim(c.origin(), 0, 1))
	if len(f.Standins) != 1 || f.Standins[0] != (wire.Standin{Key: "k", NodeID: 10, Incarnation: 5, Seq: 1}) && f.Standins[0].Keep == 0 {
		t.Errorf("the caller gets stand-ins %+v, want one for node 10's write of k", f.Standins)
	}
	q := c.ask(1)
	p.send(frame(info(b, 8, "k", "older", 0, 0)))
	w.run(50 * ms)
	if f := q.recv(); f != nil {
		t.Fatalf("the response is %+v, although there is no new data", f)
	}
	w.run(300 * ms)
	found := false
	for _, s := range c.take(q).Standins {
		found = found || s.Key == "k" && s.NodeID == 11 && s.Incarnation == 5 && s.Seq == 8
	}
	if !found {
		t.Error("the caller gets no stand-in for node 11's write of k")
	}
}

func TestExchangeAnonymousCallersShareSlot(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	a, b := w.client(t, 0), w.client(t, 0)
	a.inc, b.inc = 0, 0
	a.call(1, info(core.Origin{Node: 60, Incarnation: 1}, 1, "k", "v", second, 0))
	if f := b.call(1); keysOf(f) != "k" {
		t.Errorf("the second caller gets %q, want the entry of the first", keysOf(f))
	}
	if n := len(w.nodes[1].core.Links()); n != 1 {
		t.Errorf("%d slots, want 1", n)
	}
}

func TestExchangeWaitsForDurableIncarnation(t *testing.T) {
	w := newWorld(1, nil)
	w.manualPersist = true
	w.start(1)
	c := w.client(t, 50)
	p := c.ask(1)
	w.run(500 * ms)
	if f := p.recv(); f != nil {
		t.Fatalf("the node answers %+v before its incarnation is durable", f)
	}
	w.finishPersist(1)
	w.drain()
	c.take(p)
}

func TestExchangeLinkCarriesOneRequest(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	c := w.client(t, 50)
	c.call(1)
	p := c.ask(1)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
	w.run(ms)
	if p.up() || p.recv() != nil {
		t.Error("a Hello behind a request is answered")
	}
	w.manualDials = true
	w2, d := joiningNode(t, 7, nil)
	d.recv()
	d.send(wire.AppendExchange(nil, 7, addrOf(7), &wire.Exchange{MaxSeq: -1}))
	w2.run(ms)
	if d.up() {
		t.Error("a request on a dialed link does not close the link")
	}
}

// A response that does not fit in one frame must be split into pages, and only the last page may complete the
// range.
func TestExchangePaginatesLongResponses(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	value := strings.Repeat("v", 1000)
	for i := range 300 {
		w.add(1, fmt.Sprint("k", i), value, 0)
	}
	w.add(1, "large", strings.Repeat("v", 300<<10), 0)
	c := w.client(t, 50)
	pages := 0
	for ; len(c.ranges) == 0; pages++ {
		p := c.ask(1)
		w.run(300 * ms) // only the last page may be delayed
		f := c.take(p)
		if f.Size > 64<<10 && len(f.Infos) > 1 {
			t.Errorf("%d entries in a frame of %d bytes", len(f.Infos), f.Size)
		}
		if len(f.Ranges) > 0 && len(c.infos) < 301 {
			t.Errorf("page %d completes ranges %v with %d entries known", pages, f.Ranges, len(c.infos))
		}
		if pages == 2 {
			w.add(1, "k0", "rewritten meanwhile", 0) // k0 was already sent, so it must be sent again
		}
		if pages > 20 {
			t.Fatal("the responses never end")
		}
	}
	if pages < 5 || c.infos["k0"].Value() != "rewritten meanwhile" || c.ranges[core.Origin{Node: 1, Incarnation: w.nodes[1].core.Incarnation()}].To != 302 {
		t.Errorf("%d pages, k0 is %.20q, %v", pages, c.infos["k0"].Value(), c.ranges)
	}
}

func TestExchangeChangelogStaysShort(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	w.add(1, "k", "v", 0)
	if w.nodes[1].core.ChangelogLen() != 0 {
		t.Error("the changelog begins before the first request")
	}
	c := w.client(t, 50)
	c.call(1)
	for i := range 1000 {
		w.add(1, fmt.Sprint("k", i%10), fmt.Sprint(i), second)
		w.run(20 * ms)
	}
	if n := w.nodes[1].core.ChangelogLen(); n > 60 {
		t.Errorf("%d entries for 11 keys and an origin", n)
	}
	if f := c.call(1); len(f.Infos) != 10 || len(f.Ranges) != 1 {
		t.Errorf("the caller gets %s and %v, want the ten new entries", keysOf(f), f.Ranges)
	}
}

// tell returns everything that the client has received, as the parts of a request.
func (c *client) tell() []part {
	return []part{func(b []byte) []byte {
		for _, in := range c.infos {
			b = wire.AppendInfo(b, &in.Body, in.Incarnation, in.Hops, in.Age)
		}
		for _, s := range c.others {
			b = wire.AppendStandin(b, s)
		}
		for _, r := range c.ranges {
			b = wire.AppendRange(b, r)
		}
		return b
	}}
}

// Three nodes write the same few keys. A caller polls one of them and forwards everything it received to an isolated
// fourth node. That node must have every write up to its high-water marks, or a newer write of the key.
func TestExchangeCallerForwardsEntries(t *testing.T) {
	for seed := range shortrun.Size[uint64](60, 10) {
		rng := rand.New(rand.NewPCG(seed, 1))
		w := newWorld(4, func(c *core.Config) {
			if seed%2 == 1 {
				c.Limits.Frame = 600 // one or two entries per response
			}
		})
		w.nodes[2].seeds, w.nodes[3].seeds = []wire.Addr{addrOf(1)}, []wire.Addr{addrOf(1)}
		w.start(1, 2, 3)
		w.run(second)
		c := w.client(t, 50)
		c.call(1 + rng.IntN(3)) // the first request starts the changelog, so it may predate the writes
		for range 30 {
			key, node := fmt.Sprint("k", rng.IntN(6)), 1+rng.IntN(3)
			if rng.IntN(5) == 0 {
				w.remove(node, key)
			} else {
				w.add(node, key, fmt.Sprint(w.now, " of ", node), 0)
			}
			w.run(rng.Int64N(8 * ms))
			if rng.IntN(3) == 0 {
				p := c.ask(1)
				w.run(300 * ms * rng.Int64N(2))
				if f := p.recv(); f != nil {
					c.note(f)
				}
				p.close()
			}
		}
		w.start(4)
		w.client(t, 60).ask(4, c.tell()...)
		if errs := w.check(); len(errs) > 0 {
			t.Fatalf("seed %d: %v", seed, errs[0])
		}
		w.run(second)
		for range 40 {
			p := c.ask(1)
			w.run(300 * ms)
			c.note(p.recv())
			p.close()
		}
		w.client(t, 61).ask(4, c.tell()...)
		if errs := w.check(); len(errs) > 0 {
			t.Fatalf("seed %d: %v", seed, errs[0])
		}
		if d := w.differ(1, 4); d != "" {
			t.Fatalf("seed %d: %s", seed, d)
		}
		for o, seq := range w.nodes[1].core.Marks() {
			if got := w.nodes[4].core.Marks()[o]; got != seq {
				t.Errorf("seed %d: high-water mark is %d for node %d, want %d", seed, got, o.Node, seq)
			}
		}
	}
}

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

// Every origin that a request names counts toward Limits.Origins, whichever part of the request names it. The spare origins
// are only for linked peers.
func TestExchangeRespectsLimitOnOrigins(t *testing.T) {
	for name, naming := range map[string]func(o core.Origin, key string) part{
		"entries":   func(o core.Origin, key string) part { return info(o, 1, key, "v", 1, 0) },
		"ranges":    func(o core.Origin, _ string) part { return claim(o, 0, 1) },
		"stand-ins": func(o core.Origin, key string) part { return superseded(o, 1, key) },
		"markers": func(o core.Origin, key string) part {
			marker := wire.Withheld{
				Key: key, NodeID: o.Node, Incarnation: o.Incarnation, Seq: 1,
				KeySize: len(key), ValueSize: 1 << 24, Stamp: wire.Stamp{Wall: epoch},
			}
			return func(b []byte) []byte { return wire.AppendWithheld(b, marker) }
		},
	} {
		const limit = 3 // the node's own origin, and two more
		for _, origins := range []uint64{limit - 1, limit} {
			w := newWorld(1, func(c *core.Config) { c.Limits.Origins, c.Limits.SpareOrigins = limit, 10 })
			w.start(1)
			w.add(1, "own", "v", 0)
			var parts []part
			for i := range origins {
				parts = append(parts, naming(core.Origin{Node: 60 + i, Incarnation: 1}, fmt.Sprint("k", i)))
			}
			var got, want wire.Refusal
			if bye := w.client(t, 50).call(1, parts...).Bye; bye != nil {
				got = bye.Reason
			}
			if origins == limit {
				want = wire.Busy
			}
			if known := w.nodes[1].core.KnownOrigins(); got != want || known > limit {
				t.Errorf("%s of %d origins: the refusal is %v, and the node knows %d origins; want %v and at most %d",
					name, origins, got, known, want, limit)
			}
		}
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
			t.Errorf("%d slots, 7 links and two callers: callers %d keep their slots, want %d", tt.maxPeers, got, tt.keep)
		}
	}
}

// A caller that sends no incarnation may have restarted. It must receive even the entries that a caller with its ID
// wrote or forwarded earlier.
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
		t.Errorf("node 2 sends %s, want the new entry", keysOf(f))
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
