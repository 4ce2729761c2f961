package core_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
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

// The first response must contain all entries, the metadata needed to relay them, and a cursor for the next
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
	// Entries that the caller has relayed are not echoed either, as long as the node remembers the caller.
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
	if w.run(ms); p.up() || p.recv() != nil {
		t.Error("a Hello behind a request is answered")
	}
	w.manualDials = true
	w2, d := joiningNode(t, 7, nil)
	d.recv()
	d.send(wire.AppendExchange(nil, 7, addrOf(7), &wire.Exchange{MaxSeq: -1}))
	if w2.run(ms); d.up() {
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
			t.Errorf("page %d claims %v with %d entries known", pages, f.Ranges, len(c.infos))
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
	if w.add(1, "k", "v", 0); w.nodes[1].core.ChangelogLen() != 0 {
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
