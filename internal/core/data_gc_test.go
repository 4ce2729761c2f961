package core_test

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// chain returns n nodes linked in a line. Their other dials stay pending.
func chain(n int, set func(*core.Config)) *world {
	w := newWorld(n, set)
	w.manualDials = true
	for i := 1; i <= n; i++ {
		w.nodes[i].seeds = []wire.Addr{addrOf(uint64(i - 1))}
		w.start(i)
		if i > 1 {
			w.connect(i, w.nodes[i].dials[0])
			w.drain()
			w.settle()
		}
	}
	return w
}

// An entry must expire when its TTL has elapsed, including the age that it had on arrival.
func TestEntryExpiresAfterTTL(t *testing.T) {
	tests := []struct {
		name     string
		ttl, age int64
		want     int64 // remaining TTL on arrival, or -1 if the entry never expires
	}{
		{name: "new", ttl: 10 * second, want: 10 * second},
		{name: "has lived for a while", ttl: 10 * second, age: 4 * second, want: 6 * second},
		{name: "the entry has expired on the way", ttl: 10 * second, age: 10 * second, want: 0},
		{name: "forever", ttl: 0, age: 4 * second, want: -1},
		{name: "maximum TTL", ttl: math.MaxInt64, want: -1},
		{name: "maximum TTL, aged", ttl: math.MaxInt64, age: hour, want: -1},
		{name: "a hundred years, aged", ttl: 100 * 365 * 24 * hour, age: hour, want: 100*365*24*hour - hour},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			p.send(frame(agedInfo(core.Origin{Node: 20, Incarnation: 100}, 1, "k", tt.ttl, tt.age)))
			c := w.nodes[1].core
			want := int64(math.MaxInt64)
			if tt.want >= 0 && w.now < math.MaxInt64-tt.want {
				want = w.now + tt.want
			}
			if got := c.Record("k").Expires(); got != want {
				t.Errorf("expires at %d, want %d", got, want)
			}
			if tt.want < 0 || tt.want > hour {
				w.now += hour
				w.do(1, core.Input{Kind: core.InDeadline})
				if live(c.Record("k")) == nil {
					t.Error("the entry has expired within an hour")
				}
				return
			}
			if tt.want > 0 {
				w.now += tt.want - 1
				w.do(1, core.Input{Kind: core.InDeadline})
				if live(c.Record("k")) == nil {
					t.Error("the entry has expired a nanosecond too early")
				}
				w.now++
				w.do(1, core.Input{Kind: core.InDeadline})
			}
			if r := c.Record("k"); r == nil || r.State != wire.Expired || r.Value() != "" {
				t.Errorf("the node holds %s, want an expired record", show(r))
			}
		})
	}
}

func TestOwnWriteExpiresAfterTTL(t *testing.T) {
	for _, ttl := range []int64{0, 1, hour, math.MaxInt64 - second, math.MaxInt64} {
		w, _ := nodeWithPeer(t, nil)
		w.add(1, "k", "v", ttl)
		want := int64(math.MaxInt64)
		if ttl != 0 && ttl <= math.MaxInt64-w.now {
			want = w.now + ttl
		}
		if got := w.nodes[1].core.Record("k").Expires(); got != want {
			t.Errorf("a write with ttl %d expires at %d, want %d", ttl, got, want)
		}
	}
}

// An entry travels along four nodes, resting for a second at each. Its remaining TTL must never increase.
func TestTTLDoesNotGrowAlongHops(t *testing.T) {
	w := newWorld(4, nil)
	w.latency = 7 * ms
	const ttl = 10 * second
	left := int64(ttl)
	for i := 1; i <= 4; i++ {
		w.nodes[i].seeds = []wire.Addr{addrOf(uint64(i - 1))}
		w.start(i)
		if i == 1 {
			w.add(1, "k", "v", ttl)
		}
		w.run(second)
		r := w.nodes[i].core.Record("k")
		if live(r) == nil {
			t.Fatalf("node %d has %s", i, show(r))
		}
		if got := r.Expires() - r.Taken; got > left || got < left-200*ms {
			t.Errorf("at its arrival at node %d the entry has %d ms left, want about as much as at the node before, %d", i, got/ms, left/ms)
		}
		if r.TTL() != ttl || int(r.Hops) != i-1 {
			t.Errorf("at node %d the entry has ttl %d and %d hops, want %d and %d", i, r.TTL(), r.Hops, int64(ttl), i-1)
		}
		left = r.Expires() - w.now
	}
	w.run(7 * second)
	for i := 1; i <= 4; i++ {
		if r := w.nodes[i].core.Record("k"); live(r) != nil {
			t.Errorf("node %d still has %s", i, show(r))
		}
	}
}

// An expired record is retained for TombstoneTTL, and a tombstone until it is evicted. A record that replaced a
// longer-lived entry is retained until that entry would have expired.
func TestTombstoneAndExpiredRecordRetention(t *testing.T) {
	const maxTTL = 24 * hour
	a, b := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	tests := []struct {
		name string
		play func(w *world, p *peer)
		kept int64 // expected retention, measured from the start of play
	}{
		{"an own write expires", func(w *world, p *peer) { w.add(1, "k", "v", second) }, second + maxTTL},
		{"another's write expires", func(w *world, p *peer) { p.send(frame(agedInfo(a, 1, "k", 2*second, second))) }, second + maxTTL},
		{"it had expired before it came", func(w *world, p *peer) { p.send(frame(agedInfo(a, 1, "k", 2*second, hour))) }, 2*second - hour + maxTTL},
		{"deleted", func(w *world, p *peer) { w.add(1, "k", "v", second); w.remove(1, "k") }, core.MaxAge},
		{"deleted, the write would have lived longer", func(w *world, p *peer) {
			w.add(1, "k", "v", 3*maxTTL)
			w.remove(1, "k")
		}, core.MaxAge},
		{"deleted, the write would have lived forever", func(w *world, p *peer) {
			w.add(1, "k", "v", 0)
			w.remove(1, "k")
		}, core.MaxAge},
		{"replaced by a shorter one", func(w *world, p *peer) {
			w.add(1, "k", "v", 3*maxTTL)
			w.add(1, "k", "w", second)
		}, 3 * maxTTL},
		{"replaced by a shorter one, twice", func(w *world, p *peer) {
			w.add(1, "k", "v", 3*maxTTL)
			w.add(1, "k", "w", 2*second)
			w.add(1, "k", "x", second)
		}, 3 * maxTTL},
		{"replaced by a shorter one, once forever", func(w *world, p *peer) {
			w.add(1, "k", "v", 0)
			w.add(1, "k", "w", second)
		}, second + core.MaxAge},
		{"another's is replaced by another's", func(w *world, p *peer) {
			p.send(frame(info(a, 1, "k", "v", 1, 3*maxTTL)))
			p.send(frame(info(b, 1, "k", "w", 2, second)))
		}, 3 * maxTTL},
		{"the older one comes later", func(w *world, p *peer) {
			p.send(frame(info(b, 1, "k", "w", 2, second)))
			p.send(frame(info(a, 1, "k", "v", 1, 3*maxTTL)))
		}, 3 * maxTTL},
		{"the older one comes when the newer is an expired record", func(w *world, p *peer) {
			p.send(frame(info(b, 1, "k", "w", 2, second)))
			w.now += second
			w.do(1, core.Input{Kind: core.InDeadline})
			p.send(frame(info(a, 1, "k", "v", 1, 3*maxTTL)))
		}, second + 3*maxTTL},
		{"the writer knows what it replaced", func(w *world, p *peer) {
			p.send(frame(anyInfo("k", &gossippb.Info{NodeId: 20, Incarnation: 100, Seq: 1, Ttl: second, Keep: 3 * maxTTL,
				Value: &gossippb.Value{Timestamp: &gossippb.Timestamp{WallTime: epoch}}})))
		}, 3 * maxTTL},
		{"a stand-in says so", func(w *world, p *peer) {
			p.send(frame(info(b, 1, "k", "w", 2, second)))
			p.send(wire.AppendStandin(nil, wire.Standin{Key: "k", NodeID: 20, Incarnation: 100, Seq: 1, Keep: 3 * maxTTL}))
		}, second + maxTTL},
		{"another's tombstone", func(w *world, p *peer) { p.send(frame(tombstone(a, 1, "k", 1, 2*maxTTL))) }, core.MaxAge},
	}
	play := func(t *testing.T, play func(*world, *peer), want int64) {
		w, p := nodeWithPeer(t, nil)
		begin := w.now
		play(w, p)
		p.close()
		c := w.nodes[1].core
		at := func(d int64) *core.Record {
			w.now = begin + d
			w.do(1, core.Input{Kind: core.InDeadline})
			return c.Record("k")
		}
		if r := at(want - 1); r == nil || r.State == wire.Live {
			t.Errorf("a nanosecond before the end of the retention period, the node holds %s, want an expired record or tombstone", show(r))
		}
		if r := at(want); r != nil {
			t.Errorf("at the end of the retention period, the node holds %s, want nothing", show(r))
		}
		w.wantValid(t)
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) { play(t, tt.play, tt.kept) })
	}
}

// A write must set Keep only if older writes have to be rejected for longer than its own TTL.
func TestKeepFieldIsSetOnlyWhereNeeded(t *testing.T) {
	const maxTTL = 24 * hour
	for _, tt := range []struct{ before, ttl, want int64 }{
		{maxTTL, second, maxTTL}, {second, second, 0}, {2 * maxTTL, 3 * maxTTL, 0}, {2 * maxTTL, 0, 0}, {0, 0, 0},
		{2 * maxTTL, second, 2 * maxTTL}, {0, second, math.MaxInt64},
	} {
		w, _ := nodeWithPeer(t, nil)
		w.add(1, "k", "v", tt.before)
		w.add(1, "k", "w", tt.ttl)
		if got := w.nodes[1].core.Record("k").Keep(); got != tt.want {
			t.Errorf("a write with ttl %d over one with ttl %d has keep %d, want %d", tt.ttl, tt.before, got, tt.want)
		}
	}
}

// Expired records and tombstones must replicate with their retention times, so that other nodes reject older writes
// too.
func TestExpiredRecordReachesNewNodes(t *testing.T) {
	const maxTTL = 24 * hour
	w := chain(2, nil)
	w.add(1, "gone", "v", 3*maxTTL)
	w.add(1, "gone", "w", second)
	w.add(1, "deleted", "v", 3*maxTTL)
	w.remove(1, "deleted")
	w.run(5 * second)
	for _, k := range []string{"gone", "deleted"} {
		r := w.nodes[2].core.Record(k)
		if r == nil || r.State == wire.Live {
			t.Fatalf("node 2 holds %s, want an expired record or tombstone", show(r))
		}
		if got, want := w.nodes[2].core.RejectOlderUntil(k), w.nodes[1].core.RejectOlderUntil(k); got < want-second || got > want+second {
			t.Errorf("%s is held until %d, want about %d", k, got, want)
		}
	}
	w.sever(1, 2)
	w.now += maxTTL - hour
	w.do(2, core.Input{Kind: core.InDeadline})
	q := w.admitted(t, 11, 2, wire.Chord)
	old := core.Origin{Node: 30, Incarnation: 100}
	q.send(frame(info(old, 1, "gone", "old", 1-epoch, 0), info(old, 2, "deleted", "old", 1-epoch, 0), claim(old, 0, 2)))
	for _, k := range []string{"gone", "deleted"} {
		if r := w.nodes[2].core.Record(k); live(r) != nil {
			t.Errorf("node 2 has resurrected %s", show(r))
		}
	}
}

// Two nodes restart in turn, and each time receive an expired record from the other. The record must still be
// garbage-collected.
func TestExpiredRecordsAreCollectedDespiteRestarts(t *testing.T) {
	w := linkedPair(func(c *core.Config) { c.Timers.TombstoneTTL = 10 * second })
	w.add(1, "k", "v", second)
	for i := range 20 {
		w.run(6 * second)
		x := 1 + i%2
		w.sever(1, 2)
		w.crash(x)
		w.start(x)
		w.describe(x)
		w.run(2 * second)
	}
	if r := w.nodes[1].core.Record("k"); r != nil {
		t.Errorf("160 s after a write with a TTL of 1 s, with TombstoneTTL 10 s, a node has %s", show(r))
	}
}

// maxPerStep is an upper bound on the entries that one step expires or garbage-collects. These tests use more
// entries than that.
const maxPerStep = 5000

// sendMany makes p send n entries that expire at the same instant. It sends the keys in descending order. The
// highest keys are the last that the node expires.
func sendMany(p *peer, n int, ttl int64) {
	o := core.Origin{Node: 20, Incarnation: 100}
	for at := 0; at < n; {
		b, from := []byte(nil), at
		for ; at < min(n, from+1000); at++ {
			b = info(o, uint64(at)+1, manyKey(n-at), "v", int64(at), ttl)(b)
		}
		p.send(claim(o, uint64(from), uint64(at))(b))
	}
}

func manyKey(i int) string { return fmt.Sprintf("many:%06d", i) }

// Many entries expire at the same instant on two linked nodes, and are later garbage-collected at the same instant.
// Each step must handle only some of them, the steps must follow each other without delay, and the nodes must
// agree.
func TestManyEntriesExpireInSteps(t *testing.T) {
	const ttl = 3 * second
	infos := shortrun.Size(100_000, 10_000)
	w := linkedPair(func(cfg *core.Config) { cfg.Timers.TombstoneTTL = 5 * second })
	p := w.admitted(t, 10, 1, wire.Chord)
	sendMany(p, infos, ttl)
	p.close()
	w.run(ttl - 1)
	var expired, keys [3]int
	for i := 1; i <= 2; i++ {
		_, keys[i] = w.nodes[i].core.OwnState()
	}
	var endedAt [3]int64
	w.watch = func(i int, in core.Input, out *core.Outputs) {
		n := 0
		for _, c := range out.Changes {
			if c.Kind == core.Expired {
				n++
			}
		}
		if n > 0 {
			endedAt[i] = w.now
		}
		expired[i] += n
		_, left := w.nodes[i].core.OwnState()
		if forgotten := keys[i] - left; max(n, forgotten) > maxPerStep {
			t.Errorf("a step of node %d expires %d entries and garbage-collects %d keys, want at most %d",
				i, n, forgotten, maxPerStep)
		}
		keys[i] = left
	}
	ends := w.now + 1
	w.run(second)
	for i := 1; i <= 2; i++ {
		if expired[i] != infos || endedAt[i] > ends+w.latency {
			t.Errorf("node %d has expired %d entries, the last one %d ms late, want %d immediately",
				i, expired[i], (endedAt[i]-ends)/ms, infos)
		}
	}
	agree(t, w, 1, 2)
	w.run(5 * second)
	for i := 1; i <= 2; i++ {
		if keys[i] > 10 {
			t.Errorf("node %d has not garbage-collected %d keys", i, keys[i])
		}
	}
	agree(t, w, 1, 2)
}

// The node is partway through expiring many entries. The entries that it has not processed yet must already count
// as expired for new peers, callers and writes.
func TestExpiredEntryIsHiddenBeforeItIsProcessed(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: takes many steps")
	}
	const ttl = 2 * second
	infos := shortrun.Size(100_000, 30_000)
	w := newWorld(2, nil)
	w.start(1)
	p, caller := w.admitted(t, 10, 1, wire.Chord), w.client(t, 7)
	caller.call(1)
	sendMany(p, infos, ttl)
	w.now += ttl
	p.drop()
	p.send(wire.AppendPing(nil, wire.Ping{ID: 7}))
	if f := p.recv(); f == nil || f.Ping == nil {
		t.Errorf("a ping that arrives as %d entries expire gets the response %+v, want a ping", infos, f)
	}
	c := w.nodes[1].core
	if next := c.Next(); next == 0 || next > w.now {
		t.Errorf("with entries left to expire, the next step is at %d, want it immediately, at %d", next, w.now)
	}

	for i, tt := range []struct {
		name  string
		write func(key string)
		want  []core.ChangeKind
	}{
		{"a write", func(key string) { w.add(1, key, "v", 0) }, []core.ChangeKind{core.Expired, core.Added}},
		{"a deletion", func(key string) { w.remove(1, key) }, []core.ChangeKind{core.Expired}},
		{"a peer's write", func(key string) {
			p.send(frame(info(core.Origin{Node: 21, Incarnation: 100}, 1, key, "v", hour, 0)))
		}, []core.ChangeKind{core.Expired, core.Added}},
	} {
		key, before := manyKey(infos-i), len(w.nodes[1].changes)
		if live(c.Record(key)) == nil {
			t.Fatalf("%s has expired already, so there is nothing to test", key)
		}
		tt.write(key)
		var got []core.ChangeKind
		for _, change := range w.nodes[1].changes[before:] {
			if change.Record.Key() == key {
				got = append(got, change.Kind)
			}
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s over an expired entry makes changes %v, want %v", tt.name, got, tt.want)
		}
	}

	pending := 0 // entries that were received before the node processed their expiry
	check := func(who string, in *wire.Info) {
		if in.TTL != ttl {
			return
		}
		if live(c.Record(in.Key())) != nil {
			pending++
		}
		if in.State != wire.Expired {
			t.Fatalf("%s receives %s with state %d, want an expired record", who, in.Key(), in.State)
		}
	}
	caller.call(1)
	for _, in := range caller.infos {
		check("a caller", in)
	}
	if pending == 0 {
		t.Error("the caller has received nothing that has yet to expire, so there is nothing to test")
	}
	pending = 0
	w.watch = func(i int, in core.Input, _ *core.Outputs) {
		if i == 2 && in.Kind == core.InFrame {
			for k := range in.Frame.Infos {
				check("a new node", &in.Frame.Infos[k])
			}
		}
	}
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.hiddenCaps = wire.CapFragments // each fragment takes a step, in which the node would process more expiries
	w.start(2)
	w.settle()
	if pending == 0 {
		t.Error("the new node has received nothing that has yet to expire, so there is nothing to test")
	}
	w.watch = nil
	w.run(second)
	agree(t, w, 1, 2)
}

// A leaf node is partitioned for two days, during which an entry is deleted. The entry must not come back when the
// leaf node reconnects.
func TestLeafNodeReturnsAfterLongPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates three nodes for 52 hours")
	}
	w := newWorld(3, func(c *core.Config) {
		c.Timers.Ping = 60 * second
		if c.Node == 3 {
			c.Node = 0
		}
	})
	w.nodes[2].seeds, w.nodes[3].seeds = []wire.Addr{addrOf(1)}, []wire.Addr{addrOf(1)}
	for i := 1; i <= 3; i++ {
		w.start(i)
		if i < 3 {
			w.describe(i)
		}
	}
	w.run(60 * second)
	w.add(1, "deleted", "v", 0)
	w.run(60 * second)
	if live(w.nodes[3].core.Record("deleted")) == nil || w.linkOf(3, 1) == 0 {
		t.Fatal("the leaf has no link, or not the entry")
	}
	at := [3]wire.Addr{1: w.nodes[1].cfg.Addr, 2: w.nodes[2].cfg.Addr}
	w.nodes[1].cfg.Addr, w.nodes[2].cfg.Addr = wire.Addr{}, wire.Addr{} // makes dials fail
	w.sever(1, 3)
	w.sever(2, 3)
	w.run(hour)
	w.remove(2, "deleted")
	w.run(50 * hour)
	w.nodes[1].cfg.Addr, w.nodes[2].cfg.Addr = at[1], at[2]
	w.run(hour)
	if w.linkOf(3, 1) == 0 && w.linkOf(3, 2) == 0 {
		t.Fatal("the leaf has no link")
	}
	for i := 1; i <= 3; i++ {
		if rec := w.nodes[i].core.Record("deleted"); live(rec) != nil {
			t.Errorf("node %d holds %s, which was deleted", i, show(rec))
		}
	}
}

// The only node with an ID starts from disk and runs for two days with one leaf node. After their link breaks, the
// leaf node must rejoin and have the data.
func TestLeafNodeRejoinsSoleServer(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates two nodes for 49 hours")
	}
	w := newWorld(2, func(c *core.Config) {
		c.Timers.Ping = 60 * second
		if c.Node == 2 {
			c.Node = 0
		}
	})
	w.nodes[1].cfg.Stored = []*core.Record{storedInfo("k", "v", 5)}
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1)
	w.describe(1)
	w.start(2)
	w.run(48 * hour)
	w.sever(1, 2)
	w.run(hour)
	if w.linkOf(1, 2) == 0 || live(w.nodes[2].core.Record("k")) == nil {
		t.Error("the leaf has no link, or not the entry")
	}
}

// A node at its entry limit garbage-collects an origin while forwarding one of the origin's entries. When it later
// stores the entry, its digest must be correct.
func TestOriginIsCollectedWhileItsEntryIsForwarded(t *testing.T) {
	const limit = 5
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Limits.Infos = limit })
	for i := range limit {
		w.add(1, fmt.Sprint("own", i), "v", 0)
	}
	o := core.Origin{Node: 30, Incarnation: 100}
	p.send(frame(info(o, 1, "k", "v", 1, 0), claim(o, 0, 1)))
	w.nodes[1].core.ForceGC()
	w.do(1, core.Input{Kind: core.InDeadline})
	for range 5 {
		w.run(second)
		p.ping()
	}
	w.remove(1, "own0")
	p.send(frame(info(o, 1, "k", "v", 1, 0), claim(o, 0, 1))) // as if in response to the node's graft
	w.run(second)
	w.wantValid(t)
}

// A node restarts with a tombstone that has one hour of retention left. It must garbage-collect the tombstone after
// that hour, and not before.
func TestRestoredTombstoneKeepsItsAge(t *testing.T) {
	w := newWorld(1, nil)
	body := wire.Body{Stamp: wire.Stamp{Wall: epoch - 23*hour}, TTL: 24 * hour, State: wire.Tombstone}.With("k", "")
	w.nodes[1].cfg.Stored = []*core.Record{(&core.Record{Born: w.now - core.MaxAge + hour, From: core.FromBase}).WithBody(body)}
	w.start(1)
	w.run(hour / 2)
	if w.nodes[1].core.Record("k") == nil {
		t.Error("the node has collected the deletion early")
	}
	w.run(hour)
	if rec := w.nodes[1].core.Record("k"); rec != nil {
		t.Errorf("after the retention period, the node still remembers it: %s", show(rec))
	}
}

// A node without a descriptor writes again after the other nodes have garbage-collected its origin. The write must
// reach them all.
func TestCollectedOriginWritesAgain(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates five nodes for 26 hours")
	}
	w := chain(5, nil)
	w.add(1, "a", "v", second)
	w.run(5 * second)
	for range 26 {
		w.run(hour)
	}
	w.add(1, "b", "v", 0)
	w.run(5 * second)
	for i := 2; i <= 5; i++ {
		if live(w.nodes[i].core.Record("b")) == nil {
			t.Errorf("node %d is missing the entry after five seconds", i)
		}
	}
	w.wantValid(t)
}

// The seed of a two-node cluster fails, and is replaced a day later by a node with no disk and no seeds, which
// therefore considers itself caught up. The survivor keeps dialing the seed's address, so the two reconnect within
// seconds. No entry may be lost.
func TestSurvivorKeepsDataWhenSeedIsReplaced(t *testing.T) {
	for k := range shortrun.Size[int64](12, 1) {
		w := newWorld(2, func(c *core.Config) {
			if c.Node == 2 {
				c.Resolvers = 1
			}
		})
		w.nodes[2].seeds = []wire.Addr{addrOf(1)}
		w.start(1, 2)
		w.describe(1)
		w.describe(2)
		w.run(3 * second)
		w.add(1, "of 1", "v", 0)
		w.add(2, "of 2", "v", 0)
		w.run(10 * second)
		w.crash(1)
		w.run(25*hour + k*second)
		began := w.now
		w.start(1)
		w.describe(1)
		for w.linkOf(1, 2) == 0 {
			w.run(100 * ms)
		}
		met := w.now - began
		w.run(60 * second)
		for i := 1; i <= 2; i++ {
			for _, key := range []string{"of 1", "of 2"} {
				if live(w.nodes[i].core.Record(key)) == nil {
					t.Errorf("they meet after %d ms: node %d has lost the entry %s", met/ms, i, key)
				}
			}
		}
	}
}

// A node and its leaf node are partitioned for two days. After the partition heals, an entry deleted in the
// meantime must stay deleted, and an entry that the isolated node wrote must reach all nodes.
func TestNodeWithLeafReturnsAfterLongPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates four nodes for 54 hours, twice")
	}
	for _, dials := range []bool{false, true} {
		w := newWorld(4, func(c *core.Config) {
			c.Timers.Ping = 60 * second
			if c.Node == 4 {
				c.Node = 0
			}
		})
		for i, seed := range map[int]uint64{2: 1, 3: 1, 4: 3} {
			w.nodes[i].seeds = []wire.Addr{addrOf(seed)}
		}
		for i := 1; i <= 4; i++ {
			w.start(i)
			if i < 4 {
				w.describe(i)
			}
			w.run(second)
		}
		w.run(60 * second)
		w.add(1, "deleted", "v", 0)
		w.run(60 * second)
		if w.linkOf(4, 3) == 0 || live(w.nodes[4].core.Record("deleted")) == nil {
			t.Fatal("the leaf has no link")
		}
		at := [4]wire.Addr{1: w.nodes[1].cfg.Addr, 2: w.nodes[2].cfg.Addr, 3: w.nodes[3].cfg.Addr}
		for i := 1; i <= 3; i++ {
			w.nodes[i].cfg.Addr = wire.Addr{} // makes dials fail
		}
		w.sever(1, 3)
		w.sever(2, 3)
		w.run(hour)
		w.remove(2, "deleted")
		w.add(3, "alone", "v", 0)
		w.run(50 * hour)
		if dials {
			w.nodes[1].cfg.Addr, w.nodes[2].cfg.Addr = at[1], at[2]
		} else {
			w.nodes[3].cfg.Addr = at[3]
		}
		w.run(hour)
		w.nodes[1].cfg.Addr, w.nodes[2].cfg.Addr, w.nodes[3].cfg.Addr = at[1], at[2], at[3]
		w.run(2 * hour)
		for i := 1; i <= 4; i++ {
			if rec := w.nodes[i].core.Record("deleted"); live(rec) != nil {
				t.Errorf("the node dials %t: node %d holds %s, which was deleted", dials, i, show(rec))
			}
			if rec := w.nodes[i].core.Record("alone"); live(rec) == nil {
				t.Errorf("the node dials %t: node %d is missing what was written alone", dials, i)
			}
		}
	}
}

// A peer sends a value that is older than a two-day-old tombstone, which must reject it. A client of protocol version 1 is not
// told of such a tombstone, so the node must publish it again.
func TestOldValueAgainstAgedTombstone(t *testing.T) {
	for version, wantRepublished := range map[uint32]bool{1: true, 2: false} {
		w := newWorld(1, nil)
		w.start(1)
		w.add(1, "k", "v", 0)
		w.jump(hour)
		w.remove(1, "k")
		w.jump(48 * hour)
		seq := w.nodes[1].core.Record("k").Seq
		p := w.dialIn(t, 10, 1)
		p.hello(wire.Hello{MinVersion: 1, MaxVersion: version, ClusterID: "test", Reason: wire.Chord})
		o := core.Origin{Node: 30, Incarnation: 100}
		p.send(frame(info(o, 1, "k", "backup", second, 0), claim(o, 0, 1)))
		if rec := w.nodes[1].core.Record("k"); live(rec) != nil || (rec.Seq != seq) != wantRepublished {
			t.Errorf("after the value of a peer of version %d, the node holds %s; want a tombstone that is new: %t", version, show(rec), wantRepublished)
		}
	}
}
