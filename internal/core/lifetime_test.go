package core_test

import (
	"math"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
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
		if r.TTL != ttl || int(r.Hops) != i-1 {
			t.Errorf("at node %d the entry has ttl %d and %d hops, want %d and %d", i, r.TTL, r.Hops, int64(ttl), i-1)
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

// An expired record is retained for TombstoneTTL, and a tombstone for 30 times as long. A record that replaced a
// longer-lived entry is retained until that entry would have expired, up to the same limit. While any member runs
// an earlier release, a record is retained for as long as an older write of its key may be live anywhere.
func TestTombstoneAndExpiredRecordRetention(t *testing.T) {
	const maxTTL = 24 * hour
	a, b := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	tests := []struct {
		name string
		play func(w *world, p *peer)
		kept int64 // expected retention, measured from the start of play
		want int64 // expected retention if a member runs an earlier release, or -1 for forever
	}{
		{"an own write expires", func(w *world, p *peer) { w.add(1, "k", "v", second) }, second + maxTTL, second + maxTTL},
		{"another's write expires", func(w *world, p *peer) { p.send(frame(agedInfo(a, 1, "k", 2*second, second))) }, second + maxTTL, second + maxTTL},
		{"it had expired before it came", func(w *world, p *peer) { p.send(frame(agedInfo(a, 1, "k", 2*second, hour))) }, 2*second - hour + maxTTL, 2*second - hour + maxTTL},
		{"deleted", func(w *world, p *peer) { w.add(1, "k", "v", second); w.remove(1, "k") }, 30 * maxTTL, maxTTL},
		{"deleted, the write would have lived longer", func(w *world, p *peer) {
			w.add(1, "k", "v", 3*maxTTL)
			w.remove(1, "k")
		}, 30 * maxTTL, 3 * maxTTL},
		{"deleted, the write would have lived forever", func(w *world, p *peer) {
			w.add(1, "k", "v", 0)
			w.remove(1, "k")
		}, 30 * maxTTL, -1},
		{"replaced by a shorter one", func(w *world, p *peer) {
			w.add(1, "k", "v", 3*maxTTL)
			w.add(1, "k", "w", second)
		}, 3 * maxTTL, 3 * maxTTL},
		{"replaced by a shorter one, twice", func(w *world, p *peer) {
			w.add(1, "k", "v", 3*maxTTL)
			w.add(1, "k", "w", 2*second)
			w.add(1, "k", "x", second)
		}, 3 * maxTTL, 3 * maxTTL},
		{"replaced by a shorter one, once forever", func(w *world, p *peer) {
			w.add(1, "k", "v", 0)
			w.add(1, "k", "w", second)
		}, second + 30*maxTTL, -1},
		{"another's is replaced by another's", func(w *world, p *peer) {
			p.send(frame(info(a, 1, "k", "v", 1, 3*maxTTL)))
			p.send(frame(info(b, 1, "k", "w", 2, second)))
		}, 3 * maxTTL, 3 * maxTTL},
		{"the older one comes later", func(w *world, p *peer) {
			p.send(frame(info(b, 1, "k", "w", 2, second)))
			p.send(frame(info(a, 1, "k", "v", 1, 3*maxTTL)))
		}, 3 * maxTTL, 3 * maxTTL},
		{"the older one comes when the newer is an expired record", func(w *world, p *peer) {
			p.send(frame(info(b, 1, "k", "w", 2, second)))
			w.now += second
			w.do(1, core.Input{Kind: core.InDeadline})
			p.send(frame(info(a, 1, "k", "v", 1, 3*maxTTL)))
		}, second + 3*maxTTL, second + 3*maxTTL},
		{"the writer knows what it replaced", func(w *world, p *peer) {
			p.send(frame(anyInfo("k", &gossippb.Info{NodeId: 20, Incarnation: 100, Seq: 1, Ttl: second, Keep: 3 * maxTTL,
				Value: &gossippb.Value{Timestamp: &gossippb.Timestamp{WallTime: epoch}}})))
		}, 3 * maxTTL, 3 * maxTTL},
		{"a stand-in says so", func(w *world, p *peer) {
			p.send(frame(info(b, 1, "k", "w", 2, second)))
			p.send(wire.AppendStandin(nil, wire.Standin{Key: "k", NodeID: 20, Incarnation: 100, Seq: 1, Keep: 3 * maxTTL}))
		}, second + maxTTL, 3 * maxTTL},
		{"another's tombstone", func(w *world, p *peer) { p.send(frame(tombstone(a, 1, "k", 1, 2*maxTTL))) }, 30 * maxTTL, 2 * maxTTL},
	}
	play := func(t *testing.T, play func(*world, *peer), isMixed bool, want int64) {
		w, p := nodeWithPeer(t, nil)
		if isMixed {
			p.send(frame(info(core.Origin{Node: 30, Incarnation: 100}, 1, "node:30", legacyDescriptor(30), 1, 0)))
		}
		begin := w.now
		play(w, p)
		p.close()
		c := w.nodes[1].core
		at := func(d int64) *core.Record {
			w.now = begin + d
			w.do(1, core.Input{Kind: core.InDeadline})
			return c.Record("k")
		}
		if want < 0 {
			if r := at(1000 * maxTTL); r == nil || r.State == wire.Live {
				t.Errorf("1000 days later the node holds %s, want an expired record or tombstone", show(r))
			}
			return
		}
		if r := at(want - 1); r == nil || r.State == wire.Live {
			t.Errorf("a nanosecond before its time the node holds %s, want an expired record or tombstone", show(r))
		}
		if r := at(want); r != nil {
			t.Errorf("when its time has come the node holds %s, want nothing", show(r))
		}
		w.wantValid(t)
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) { play(t, tt.play, false, tt.kept) })
		t.Run(tt.name+", with a member on an earlier release", func(t *testing.T) { play(t, tt.play, true, tt.want) })
	}
}

// A write must set Keep only if older writes have to be rejected for longer than both its own TTL and the default
// retention of expired records.
func TestKeepIsSentOnlyWhereNeeded(t *testing.T) {
	const maxTTL = 24 * hour
	for _, tt := range []struct{ before, ttl, want int64 }{
		{maxTTL, second, 0}, {2 * maxTTL, 3 * maxTTL, 0}, {2 * maxTTL, 0, 0}, {0, 0, 0},
		{2 * maxTTL, second, 2 * maxTTL}, {0, second, math.MaxInt64},
	} {
		w, _ := nodeWithPeer(t, nil)
		w.add(1, "k", "v", tt.before)
		w.add(1, "k", "w", tt.ttl)
		if got := w.nodes[1].core.Record("k").Keep; got != tt.want {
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
			t.Errorf("node 2 shows %s again", show(r))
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
		t.Errorf("160 s after a write that lived 1 s, with TombstoneTTL 10 s, a node has %s", show(r))
	}
}
