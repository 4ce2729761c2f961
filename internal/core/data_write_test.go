package core_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// The hybrid logical clock must advance past received timestamps that are at most MaxSkew ahead. A timestamp
// further ahead must only affect writes to the same key.
func TestClockFollowsTimestampsWithinMaxSkew(t *testing.T) {
	a := core.Origin{Node: 20, Incarnation: 100}
	const skew = 500 * ms // the configured MaxSkew
	tests := []struct {
		name    string
		ahead   int64 // offset of the received timestamp from the wall clock
		logical int32
		want    wire.Stamp // expected timestamp of a write to the same key, relative to the wall clock
		other   wire.Stamp // expected timestamp of a subsequent write to another key
		event   bool
	}{
		{name: "behind", ahead: -second, want: wire.Stamp{Wall: 0}, other: wire.Stamp{Wall: 1}},
		{name: "now", ahead: 0, want: wire.Stamp{Wall: 1}, other: wire.Stamp{Wall: 2}},
		{name: "now, after others", ahead: 0, logical: 7, want: wire.Stamp{Wall: 1}, other: wire.Stamp{Wall: 2}},
		{name: "as far ahead as MaxSkew", ahead: skew, want: wire.Stamp{Wall: skew + 1}, other: wire.Stamp{Wall: skew + 2}},
		{name: "further ahead", ahead: skew + 1, want: wire.Stamp{Wall: skew + 2}, other: wire.Stamp{Wall: 1}, event: true},
		{name: "further ahead, after others", ahead: hour, logical: 7, want: wire.Stamp{Wall: hour + 1}, other: wire.Stamp{Wall: 1}, event: true},
		{name: "further ahead, after all others", ahead: hour, logical: math.MaxInt32, want: wire.Stamp{Wall: hour + 1}, other: wire.Stamp{Wall: 1}, event: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			wall := epoch + w.now
			p.send(frame(stampedInfo(a, 1, "k", wire.Stamp{Wall: wall + tt.ahead, Logical: tt.logical})))
			w.add(1, "k", "mine", 0)
			w.add(1, "other", "mine", 0)
			c := w.nodes[1].core
			for key, want := range map[string]wire.Stamp{"k": tt.want, "other": tt.other} {
				got := c.Record(key).Stamp()
				got.Wall -= wall
				if got != want {
					t.Errorf("%s is timestamped %+v ahead of now, want %+v", key, got, want)
				}
			}
			if got := w.countEvents(1, core.ClockAhead); (got > 0) != tt.event {
				t.Errorf("%d events of a clock ahead, want some: %t", got, tt.event)
			}
			if r := c.Record("k"); r.Value() != "mine" {
				t.Errorf("after a write k is %s", show(r))
			}
		})
	}
}

func TestTimestampsIncreaseWhenClockIsSetBack(t *testing.T) {
	w, _ := nodeWithPeer(t, nil)
	var last wire.Stamp
	for i := range 10 {
		if i == 5 {
			w.nodes[1].skew = -hour
		}
		w.add(1, "k", "v", 0)
		s := w.nodes[1].core.Record("k").Stamp()
		if s.Wall < last.Wall || s.Wall == last.Wall && s.Logical <= last.Logical {
			t.Errorf("write %d is timestamped %+v, after %+v", i, s, last)
		}
		last = s
	}
}

// A write over an entry with the maximum timestamp must either take effect or return an error.
func TestWriteOverMaxTimestamp(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	p := w.admitted(t, 10, 1, wire.Chord)
	a := core.Origin{Node: 20, Incarnation: 100}
	for i, logical := range []int32{0, math.MaxInt32 - 1, math.MaxInt32} {
		key, seq := fmt.Sprint("k", i), uint64(i)+1
		p.send(frame(anyInfo(key, &gossippb.Info{
			NodeId: a.Node, Incarnation: a.Incarnation, Seq: seq, Hops: 1,
			Value: &gossippb.Value{RawBytes: []byte("theirs"), Timestamp: &gossippb.Timestamp{WallTime: math.MaxInt64, Logical: logical}},
		}), claim(a, seq-1, seq)))
		if r := w.nodes[1].core.Record(key); r == nil || r.Value() != "theirs" {
			t.Fatalf("logical %d: the node holds %s, want the peer's entry", logical, show(r))
		}
		if err := w.add(1, key, "mine", 0); (err == core.OK) != (w.nodes[1].core.Record(key).Value() == "mine") {
			t.Errorf("logical %d: a write returns %v, and the node holds %s", logical, err, show(w.nodes[1].core.Record(key)))
		}
		if err := w.remove(1, key); (err == core.OK) != (live(w.nodes[1].core.Record(key)) == nil) {
			t.Errorf("logical %d: a deletion returns %v, and the node holds %s", logical, err, show(w.nodes[1].core.Record(key)))
		}
	}
}

func TestNodeRunsUnderAnyClock(t *testing.T) {
	for _, wall := range []int64{math.MinInt64, -1, 0, 1 << 62, math.MaxInt64} {
		w := newWorld(1, nil)
		w.nodes[1].skew = wall - epoch - w.now
		w.start(1)
		if p := w.add(1, "k", "v", 0); p != core.OK || live(w.nodes[1].core.Record("k")) == nil {
			t.Errorf("at %d ns since 1970, a write: problem %d, holds %s", wall, p, show(w.nodes[1].core.Record("k")))
		}
		first := w.nodes[1].stored
		w.crash(1)
		w.nodes[1].stored = first
		w.start(1)
		if w.nodes[1].core.Incarnation() <= first {
			t.Errorf("at %d ns, incarnation %d follows %d", wall, w.nodes[1].core.Incarnation(), first)
		}
	}
}

// The application writes or deletes a key with an explicit timestamp, over a write by node 20. A write that loses,
// or that repeats the current record, must not be published.
func TestExplicitTimestampReplacesOnlyOlder(t *testing.T) {
	const at = epoch + second
	version := core.Command{Op: core.OpAdd, Key: "k", Value: "mine", Stamp: wire.Stamp{Wall: at}}
	deletion := core.Command{Op: core.OpDelete, Key: "k", Stamp: wire.Stamp{Wall: at}}
	for _, tt := range []struct {
		name   string
		stands int64 // timestamp of the existing entry, or 0 if there is none
		write  core.Command
		wins   bool
	}{
		{name: "nothing there", write: version, wins: true},
		{name: "an older one", stands: at - 1, write: version, wins: true},
		{name: "a newer one", stands: at + 1, write: version},
		{name: "another one of that time, of a higher ID", stands: at, write: version},
		{name: "deletion of nothing", write: deletion, wins: true},
		{name: "deletion of an older one", stands: at - 1, write: deletion, wins: true},
		{name: "deletion of a newer one", stands: at + 1, write: deletion},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			if tt.stands != 0 {
				p.send(frame(stampedInfo(core.Origin{Node: 20, Incarnation: 100}, 1, "k", wire.Stamp{Wall: tt.stands})))
			}
			c := w.nodes[1].core
			before := c.Marks()[w.origin(1)]
			if err := w.command(1, tt.write); err != core.OK {
				t.Fatalf("the write is refused: %d", err)
			}
			if wrote := c.Marks()[w.origin(1)] > before; wrote != tt.wins {
				t.Errorf("written: %t, want %t", wrote, tt.wins)
			}
			if r := c.Record("k"); (r.Stamp() == tt.write.Stamp && r.Node == 1) != tt.wins {
				t.Errorf("the node holds %s; want the write to win: %t", show(r), tt.wins)
			}
			again := c.Marks()[w.origin(1)]
			w.command(1, tt.write)
			if c.Marks()[w.origin(1)] != again {
				t.Error("the same write is written twice")
			}
		})
	}
}

// The application writes entries with a timestamp 30 seconds in the past. The TTL must count from that timestamp,
// unless the command gives an explicit age.
func TestTTLStartsAtExplicitTimestamp(t *testing.T) {
	w, _ := nodeWithPeer(t, nil)
	now := epoch + w.now
	made := wire.Stamp{Wall: now - 30*second}
	w.command(1, core.Command{Op: core.OpAdd, Key: "stamped", Value: "v", TTL: 60 * second, Stamp: made})
	w.command(1, core.Command{Op: core.OpAdd, Key: "aged", Value: "v", TTL: 60 * second, Stamp: made, Age: 50 * second})
	w.command(1, core.Command{Op: core.OpAdd, Key: "over", Value: "v", TTL: 20 * second, Stamp: made})
	c := w.nodes[1].core
	for key, want := range map[string]int64{"stamped": 30 * second, "aged": 10 * second} {
		if r := c.Record(key); r.Expires()-w.now != want {
			t.Errorf("%s expires in %d s, want %d", key, (r.Expires()-w.now)/second, want/second)
		}
	}
	if r := c.Record("over"); r.State != wire.Expired {
		t.Errorf("an entry whose TTL has elapsed is %s", show(r))
	}
}
