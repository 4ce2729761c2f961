package core_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// randomInfos returns n entries drawn from so few keys, origins and timestamps that many of them conflict.
func randomInfos(rng *rand.Rand, n int) []part {
	seqs := map[core.Origin]uint64{}
	var ps []part
	for range n {
		o := core.Origin{Node: 20 + rng.Uint64N(2), Incarnation: 100 + rng.Uint64N(2)}
		seqs[o]++
		key, seq := fmt.Sprint("k", rng.IntN(3)), seqs[o]
		ttl := []int64{0, hour, 3 * second, 1}[rng.IntN(4)]
		in := &gossippb.Info{
			NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Ttl: ttl, Hops: 1, Age: []int64{0, second}[rng.IntN(2)],
			Value: &gossippb.Value{Timestamp: &gossippb.Timestamp{WallTime: epoch + rng.Int64N(3), Logical: rng.Int32N(2)}},
		}
		switch rng.IntN(4) {
		case 0:
			in.State, in.Ttl = gossippb.State_TOMBSTONE, hour
		case 1:
			in.Keep = 2 * hour
			fallthrough
		default:
			in.Value.RawBytes = fmt.Append(nil, seq, " of ", o)
		}
		ps = append(ps, anyInfo(key, in))
	}
	return ps
}

// contents describes all of c's records. If withHold is true, it includes the time until which each key rejects
// older writes.
func contents(c *core.Core) []string {
	var all []string
	for _, k := range c.Keys() {
		r := c.Record(k)
		all = append(all, fmt.Sprint(show(r), " of life ", r.Incarnation, ", logical ", r.Stamp().Logical, ", until ", r.Expires()))
	}
	return all
}

// The same entries arrive in many different orders, some more than once. The final state must always be the same.
func TestMergeIgnoresOrder(t *testing.T) {
	for seed := range shortrun.Size[uint64](100, 10) {
		rng := rand.New(rand.NewPCG(seed, 1))
		infos := randomInfos(rng, 2+rng.IntN(12))
		var want []string
		for order := range 10 {
			w, p := nodeWithPeer(t, nil)
			for _, i := range rng.Perm(len(infos)) {
				p.send(frame(infos[i]))
				for rng.IntN(3) == 0 {
					p.send(frame(infos[rng.IntN(i+1)]))
				}
			}
			for _, in := range infos {
				p.send(frame(in))
			}
			got := contents(w.nodes[1].core)
			if order == 0 {
				want = got
			}
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d, order %d:\n%q, want\n%q", seed, order, got, want)
			}
			if errs := w.check(); len(errs) > 0 {
				t.Fatalf("seed %d, order %d: %v", seed, order, errs)
			}
		}
	}
}

// The store's order must match the definition on random pairs of records: by timestamp, node ID, incarnation and
// sequence number. Hop counts and TTLs have no effect.
func TestD01OrderIsTotal(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	some := func() *core.Record {
		return (&core.Record{Incarnation: rng.Uint64N(2), Hops: rng.Uint32N(3), Born: rng.Int64N(3)}).WithBody(wire.Body{
			Stamp: wire.Stamp{Wall: rng.Int64N(2), Logical: rng.Int32N(2)}, Node: rng.Uint64N(2), Seq: rng.Uint64N(2),
			TTL: rng.Int64N(3), State: wire.State(rng.IntN(3)),
		})
	}
	for range 10_000 {
		a, b := some(), some()
		if got, want := core.CompareOrder(a, b), compare(a, b); got != want {
			t.Fatalf("%s to %s = %d, want %d", show(a), show(b), got, want)
		}
	}
}

// A tombstone must hide older writes of its key but not newer ones, whichever arrives first.
func TestTombstoneHidesOnlyOlderWrites(t *testing.T) {
	a, b := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	tests := []struct {
		name  string
		first part
		then  part
		want  string
	}{
		{"after an older write", info(a, 1, "k", "v", 1, 0), tombstone(b, 1, "k", 2, hour), ""},
		{"before an older write", tombstone(b, 1, "k", 2, hour), info(a, 1, "k", "v", 1, 0), ""},
		{"after a newer write", info(a, 1, "k", "v", 3, 0), tombstone(b, 1, "k", 2, hour), "v"},
		{"before a newer write", tombstone(b, 1, "k", 2, hour), info(a, 1, "k", "v", 3, 0), "v"},
		{"of the same time by a larger ID", tombstone(b, 1, "k", 2, hour), info(a, 1, "k", "v", 2, 0), ""},
		{"of the same time by a smaller ID", tombstone(a, 1, "k", 2, hour), info(b, 1, "k", "v", 2, 0), "v"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			p.send(frame(tt.first))
			p.send(frame(tt.then))
			got := ""
			if r := live(w.nodes[1].core.Record("k")); r != nil {
				got = r.Value()
			}
			if got != tt.want {
				t.Errorf("the value is %q, want %q", got, tt.want)
			}
			w.wantValid(t)
		})
	}
}

// A peer sends a sequence of writes to one key. The node must report the right kind of change for each.
func TestReportedChangeKinds(t *testing.T) {
	a, b := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	const tick = 2 * second // time between steps
	type step struct {
		in   part
		want []core.ChangeKind
	}
	tests := []struct {
		name  string
		steps []step
	}{
		{"added, updated, refreshed, deleted, added", []step{
			{info(a, 1, "k", "v", 1, 0), []core.ChangeKind{core.Added}},
			{info(b, 1, "k", "w", 2, 0), []core.ChangeKind{core.Updated}},
			{info(a, 2, "k", "w", 3, 0), []core.ChangeKind{core.Refreshed}},
			{tombstone(a, 3, "k", 4, hour), []core.ChangeKind{core.Deleted}},
			{info(b, 2, "k", "w", 5, 0), []core.ChangeKind{core.Added}},
		}},
		{"older ones and the same again", []step{
			{info(a, 2, "k", "v", 3, 0), []core.ChangeKind{core.Added}},
			{info(a, 1, "k", "w", 1, 0), nil},
			{tombstone(b, 1, "k", 2, hour), nil},
			{info(a, 2, "k", "v", 3, 0), nil},
		}},
		{"expired", []step{
			{info(a, 1, "k", "v", 1, tick/2), []core.ChangeKind{core.Added, core.Expired}},
			{info(a, 2, "k", "v", 2, 0), []core.ChangeKind{core.Added}},
		}},
		{"a refresh outlives the first", []step{
			{info(a, 1, "k", "v", 1, 3*tick/2), []core.ChangeKind{core.Added}},
			{info(a, 2, "k", "v", 2, 0), []core.ChangeKind{core.Refreshed}},
			{info(b, 2, "k2", "v", 2, 0), []core.ChangeKind{core.Added}},
		}},
		{"deleted before it came", []step{
			{tombstone(a, 1, "k", 1, hour), nil},
			{tombstone(a, 2, "k", 2, hour), nil},
		}},
		{"expired before it came", []step{
			{agedInfo(a, 1, "k", second, second), nil},
		}},
		{"expired before it came, over a live one", []step{
			{info(a, 1, "k", "v", -1, 0), []core.ChangeKind{core.Added}},
			{agedInfo(a, 2, "k", second, second), []core.ChangeKind{core.Expired}},
		}},
		{"over fewer hops", []step{
			{infoOver(a, 1, 5), []core.ChangeKind{core.Added}},
			{infoOver(a, 1, 5), nil},
			{infoOver(a, 1, 3), []core.ChangeKind{core.Moved}},
			{infoOver(a, 1, 4), nil},
		}},
		{"a deletion over fewer hops", []step{
			{tombstoneOver(a, 1, "k", hour, 5), nil},
			{tombstoneOver(a, 1, "k", hour, 3), nil},
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			for i, s := range tt.steps {
				before := len(w.nodes[1].changes)
				p.send(frame(s.in))
				w.now += tick
				p.ping()
				var got []core.ChangeKind
				for _, c := range w.nodes[1].changes[before:] {
					got = append(got, c.Kind)
				}
				if !slices.Equal(got, s.want) {
					t.Errorf("step %d: changes %v, want %v", i, got, s.want)
				}
				if errs := w.check(); len(errs) > 0 {
					t.Errorf("step %d: %v", i, errs)
				}
			}
		})
	}
}

// Rewriting an expired key must be reported as Added, even if the value is the same and the node only notices the
// expiry in the step that handles the write.
func TestWriteAfterExpiryIsAdded(t *testing.T) {
	c := core.New(core.Config{
		Node: 1, Limits: core.Limits{Infos: 10, Origins: 10, Frame: 1 << 20},
		Timers: core.Timers{Ping: 1e9, Advert: 1, Graft: 1, Pace: 1, Resolve: 1e9, TombstoneTTL: 1e12, MaxSkew: 1},
	})
	c.Step(core.Now{Mono: 1, Wall: 1}, core.Input{Kind: core.InStart})
	write := func(mono int64) core.ChangeKind {
		cmd := &core.Command{Op: core.OpAdd, Key: "k", Value: "same", TTL: 100}
		out := c.Step(core.Now{Mono: mono, Wall: mono}, core.Input{Kind: core.InCommand, Command: cmd})
		if len(out.Changes) == 0 {
			t.Fatalf("a write at %d changed nothing", mono)
		}
		return out.Changes[len(out.Changes)-1].Kind
	}
	for _, test := range []struct {
		at   int64
		want core.ChangeKind
	}{
		{at: 10, want: core.Added},
		{at: 109, want: core.Refreshed},
		{at: 209, want: core.Added}, // the write at 109 expires at 209
	} {
		if got := write(test.at); got != test.want {
			t.Errorf("a write at %d is a change of kind %d, want %d", test.at, got, test.want)
		}
	}
}

// claimingInfo returns a frame with one entry, which also completes the range of the given number of writes that
// ends at seq.
func claimingInfo(o core.Origin, seq uint64, key string, claims uint64) []byte {
	return frame(anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Claims: 2 * claims,
		Value: &gossippb.Value{RawBytes: []byte("v"), Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(seq)}},
	}))
}

// Complete ranges arrive in random order. The high-water mark must always match a reference model that tracks each
// sequence number.
func TestHighWaterMarkStopsAtFirstGap(t *testing.T) {
	o := core.Origin{Node: 20, Incarnation: 100}
	const last = 200
	for seed := range shortrun.Size[uint64](50, 10) {
		rng := rand.New(rand.NewPCG(seed, 2))
		w, p := nodeWithPeer(t, nil)
		claimed := map[uint64]bool{}
		for range 300 {
			from := rng.Uint64N(last)
			to := from + 1 + rng.Uint64N(4)
			p.send(frame(claim(o, from, to)))
			for s := from + 1; s <= to; s++ {
				claimed[s] = true
			}
			want := uint64(0)
			for claimed[want+1] {
				want++
			}
			if _, gaps := w.nodes[1].core.IndexLen(o); gaps >= 32 {
				break // beyond 32 gaps, the node may discard ranges
			}
			if got := w.nodes[1].core.Marks()[o]; got != want {
				t.Fatalf("seed %d: high-water mark is %d, want %d, of %v", seed, got, want, slices.Sorted(maps.Keys(claimed)))
			}
		}
		if errs := w.check(); len(errs) > 0 {
			t.Fatalf("seed %d: %v", seed, errs)
		}
	}
}

// A node tracks at most 32 gaps per origin. It discards further ranges, and must not advance its high-water mark
// over them.
func TestGapsAreLimited(t *testing.T) {
	o := core.Origin{Node: 20, Incarnation: 100}
	w, p := nodeWithPeer(t, nil)
	for s := uint64(2); s <= 200; s += 2 {
		p.send(frame(claim(o, s, s+1)))
	}
	if _, got := w.nodes[1].core.IndexLen(o); got != 32 {
		t.Errorf("%d gaps after 100 ranges, want 32", got)
	}
	for s := uint64(1); s <= 200; s += 2 {
		p.send(frame(claim(o, s, s+1)))
	}
	p.send(frame(claim(o, 0, 1)))
	if got := w.nodes[1].core.Marks()[o]; got > 201 || got < 64 {
		t.Errorf("high-water mark is %d, want 64 to 201", got)
	}
}

// A range that is encoded in an entry must have the same effect as a separate range. A peer that completes a range
// of writes that the node itself never made must lose its link.
func TestEntryCompletesRange(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	o := core.Origin{Node: 20, Incarnation: 100}
	for _, tt := range []struct{ seq, claims, want uint64 }{{1, 1, 1}, {3, 1, 1}, {3, 2, 3}, {9, 9, 9}, {10, 0, 9}, {11, 2, 11}} {
		p.send(claimingInfo(o, tt.seq, "k", tt.claims))
		if got := w.nodes[1].core.Marks()[o]; got != tt.want {
			t.Errorf("after write %d, which completes a range of %d, high-water mark is %d, want %d", tt.seq, tt.claims, got, tt.want)
		}
	}
	self := core.Origin{Node: 1, Incarnation: w.nodes[1].core.Incarnation()}
	w.add(1, "mine", "v", 0)
	own := w.nodes[1].core.Marks()[self]
	p.send(claimingInfo(self, own, "mine", 1))
	if !p.up() {
		t.Error("a range of the node's own write has closed the link")
	}
	p.send(claimingInfo(self, own+1, "mine", 1))
	if p.up() {
		t.Error("the link is still up after a range with a write that the node never made")
	}
}

// A range that ends at an entry must be encoded in a three-byte field of that entry. Any other range needs its own
// section.
func TestRangeIsEncodedInItsLastEntry(t *testing.T) {
	tr := newTree(t, nil)
	tr.graft(tr.peer)
	tr.parent.send(frame(info(tr.writer, tr.seq+1, "k", "w", 100, 0), claim(tr.writer, tr.seq, tr.seq+1)))
	f := tr.peer.recv()
	if f == nil || len(f.Infos) != 1 || f.Infos[0].Claims != 1 || len(f.Ranges) != 0 {
		t.Fatalf("the peer gets %+v, want an entry that completes its own range", f)
	}
	tr.add(1, "a", "v", 0) // the last entry of the graft response completes the whole range
	tr.peer.drop()
	self := core.Origin{Node: 1, Incarnation: tr.nodes[1].core.Incarnation()}
	tr.peer.send(frame(graft(self, 0)))
	tr.run(100 * ms)
	for f = tr.peer.recv(); f != nil && len(f.Infos) == 0; f = tr.peer.recv() {
	}
	own := tr.nodes[1].core.Marks()[self]
	if n := len(f.Infos); len(f.Ranges) != 0 || f.Infos[n-1].Claims != own || !f.Infos[n-1].Repair {
		t.Errorf("the answer to a graft is %+v, want the last entry to complete the whole range, with Repair set", f)
	}
	next := func() *wire.Frame {
		tr.run(100 * ms)
		for f := tr.peer.recv(); f != nil; f = tr.peer.recv() {
			if len(f.Infos) > 0 {
				return f
			}
		}
		t.Fatal("the peer gets no entry")
		return nil
	}
	tr.parent.send(frame(info(tr.writer, tr.seq+2, "k", "x", 101, 0), info(tr.writer, tr.seq+3, "l", "x", 102, 0), claim(tr.writer, tr.seq+1, tr.seq+3)))
	if f := next(); len(f.Infos) != 2 || f.Infos[0].Claims != 0 || f.Infos[1].Claims != 2 || len(f.Ranges) != 0 {
		t.Errorf("two entries come as %+v, want the second to complete the range of both", f)
	}
	tr.parent.send(frame(info(tr.writer, tr.seq+4, "k", "y", 103, 0), info(tr.writer, tr.seq+6, "m", "y", 104, 0), claim(tr.writer, tr.seq+3, tr.seq+4)))
	if f := next(); len(f.Infos) != 2 || len(f.Ranges) != 1 || f.Ranges[0] != (wire.Range{NodeID: tr.writer.Node, From: tr.seq + 3, To: tr.seq + 4}) {
		t.Errorf("a range that ends before the last entry is sent as %+v, want a section of its own", f)
	}
	other := core.Origin{Node: 21, Incarnation: 100}
	tr.parent.send(frame(info(other, 5, "n", "newer", 300, 0)))
	tr.parent.send(frame(info(tr.writer, tr.seq+7, "n", "older", 200, 0), claim(tr.writer, tr.seq+4, tr.seq+7)))
	if f := next(); len(f.Standins) != 1 || len(f.Infos) == 0 || f.Infos[len(f.Infos)-1].Claims != 0 || len(f.Ranges) != 1 {
		t.Errorf("an entry of another origin is sent as %+v, want a range beside it", f)
	}
}

// When each origin has one entry, a joining node must receive only about 20 bytes of overhead per entry: 8 for the
// hop count and age, 3 for the range, and 9 to declare the origin.
func TestJoiningCostsFewBytes(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	const origins = 500
	stable := 0
	for i := range uint64(origins) {
		o := core.Origin{Node: 100 + i, Incarnation: uint64(epoch) + i*uint64(second)}
		in := &gossippb.Info{
			NodeId: o.Node, Incarnation: o.Incarnation, Seq: 1, Ttl: 24 * hour, Hops: 1,
			Value: &gossippb.Value{RawBytes: []byte("value"), Timestamp: &gossippb.Timestamp{WallTime: epoch + int64(i)}},
		}
		b := frame(anyInfo(fmt.Sprint("key:", 100+i), in))
		p.send(claim(o, 0, 1)(declare(o, 1)(b)))
		in.Incarnation, in.Hops = 0, 0
		stable += len(frame(anyInfo(fmt.Sprint("key:", 100+i), in)))
	}
	w.run(second)
	q := w.dialIn(t, 11, 1)
	q.hello(wire.Hello{ClusterID: "test", Reason: wire.Join})
	q.send(wire.AppendMarksEnd(nil))
	infos, ranges, bytes := 0, 0, 0
	for f := q.recv(); f != nil; f = q.recv() {
		if len(f.Infos) > 0 {
			infos, ranges, bytes = infos+len(f.Infos), ranges+len(f.Ranges), bytes+f.Size
		}
	}
	if got := float64(bytes-stable) / float64(infos); infos < origins || ranges != 0 || got > 20.5 {
		t.Errorf("%d entries cost %.1f bytes each besides what they are, and %d ranges, want at most 20.5, and no range", infos, got, ranges)
	}
}

// An origin's write index must list its latest write to each key, in whatever order the writes arrive.
func TestIndexListsLastWrites(t *testing.T) {
	for seed := range shortrun.Size[uint64](50, 10) {
		rng := rand.New(rand.NewPCG(seed, 3))
		w, p := nodeWithPeer(t, nil)
		type write struct {
			o   core.Origin
			seq uint64
			key string
		}
		var all []write
		for o := range uint64(2) {
			for seq := range uint64(60) {
				all = append(all, write{core.Origin{Node: 20 + o, Incarnation: 100}, seq + 1, fmt.Sprint("k", rng.IntN(8))})
			}
		}
		rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		last := map[core.Origin]map[string]uint64{{Node: 20, Incarnation: 100}: {}, {Node: 21, Incarnation: 100}: {}}
		for _, x := range all {
			if rng.IntN(4) == 0 && w.nodes[1].core.Record(x.key) != nil {
				p.send(frame(superseded(x.o, x.seq, x.key)))
			} else {
				p.send(frame(info(x.o, x.seq, x.key, "v", rng.Int64N(5), 0)))
			}
			last[x.o][x.key] = max(last[x.o][x.key], x.seq)
		}
		for o, keys := range last {
			order := slices.SortedFunc(maps.Keys(keys), func(a, b string) int { return cmp.Compare(keys[a], keys[b]) })
			var want []string
			for _, k := range order {
				want = append(want, fmt.Sprint(keys[k], " ", k))
			}
			if got := w.nodes[1].core.LiveIndex(o); !slices.Equal(got, want) {
				t.Fatalf("seed %d: index of %v is %q, want %q", seed, o, got, want)
			}
		}
	}
}

// The write index must stay short when an origin keeps overwriting the same eight keys.
func TestIndexStaysShort(t *testing.T) {
	o := core.Origin{Node: 20, Incarnation: 100}
	w, p := nodeWithPeer(t, nil)
	for seq := uint64(1); seq <= 1000; seq++ {
		p.send(frame(info(o, seq, fmt.Sprint("k", seq%8), "v", int64(seq), 0), claim(o, seq-1, seq)))
		if n, _ := w.nodes[1].core.IndexLen(o); n > 50 {
			t.Fatalf("after %d writes, the index of 8 keys has %d entries", seq, n)
		}
	}
}

// A node must remember the latest write by each of 40 writers of one key, and so must a node that starts from its
// base.
func TestWritersOfOneKeyAreRemembered(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	const origins = 40
	o := func(i int) core.Origin { return core.Origin{Node: 100 + uint64(i), Incarnation: 100} }
	p.send(frame(info(o(0), 1, "k", "v", 1, 0)))
	for i := range origins {
		p.send(frame(superseded(o(i), 2, "k")))
	}
	var more []part
	for i := range origins {
		if i%2 == 0 {
			more = append(more, superseded(o(i), 5, "k"))
		}
		more = append(more, superseded(o(i), 1, "k"))
	}
	p.send(frame(more...))
	next := core.New(core.Config{Base: w.nodes[1].core.Base(), Limits: config(2).Limits, Timers: config(2).Timers})
	next.Step(core.Now{Mono: w.now, Wall: epoch + w.now}, core.Input{Kind: core.InStart})
	next.CopyBase()
	for i := range origins {
		want := []string{"2 k"}
		if i%2 == 0 {
			want = []string{"5 k"}
		}
		for _, c := range []*core.Core{w.nodes[1].core, next} {
			if got := c.LiveIndex(o(i)); !slices.Equal(got, want) {
				t.Errorf("of writer %d, %q counts, want %q", i, got, want)
			}
		}
	}
}
