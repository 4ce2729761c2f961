package core_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// loads returns streams of writes for a cluster of three nodes.
func loads() []load {
	all := []load{
		{name: "permanent", writers: []int{1}, rate: 50},
		{name: "short-lived", writers: []int{1}, rate: 20, ttl: 60 * second},
		{name: "slow", writers: []int{1}, rate: 3},
		{name: "others", writers: []int{2, 3}, rate: 50},
		{name: "shared", writers: []int{1, 2, 3}, rate: 20, isShared: true},
		{name: "faster than frames", writers: []int{1, 2, 3}, rate: 1000},
	}
	return shortrun.Size(all, all[:2])
}

// Node 3 has missed the deletion of a value that node 1 wrote, and the other nodes have evicted the tombstone. Only the dialer
// of a link sends its marks, so the direction of the links decides whether the marks follow the writes or cross them.
func TestRepairBesideWrites(t *testing.T) {
	const key = "k:deleted"
	for _, isDialer := range []bool{true, false} {
		for _, delay := range shortrun.Size([]int64{0, 40, 150}, []int64{40}) {
			for _, l := range loads() {
				t.Run(fmt.Sprintf("dials=%t/%dms/%s", isDialer, delay, l.name), func(t *testing.T) {
					w := newBusyWorld(3, func(c *core.Config) { c.Limits.Tombstones = 10 })
					w.add(1, key, "v", 0)
					w.run(second)
					w.setApart(1, 3, true)
					w.setApart(2, 3, true)
					w.remove(1, key)
					w.run(20 * second)
					for k := range 100 { // more than fit in the room for exposed tombstones
						w.add(1, fmt.Sprint("k:", k), "v", 0)
					}
					depart(w.world, 9)
					for k := range 100 {
						w.remove(1, fmt.Sprint("k:", k))
					}
					w.run(70 * second)
					w.run(20 * second)

					w.load, w.delay = l, delay*ms
					for i := 1; i <= 2; i++ {
						w.apart[3][i], w.apart[i][3] = !isDialer, isDialer
					}
					// If all nodes write the same keys, two sets of marks show the same difference only by chance. With the longest
					// delay, that takes two minutes on average.
					for left := 1200; left > 0 && w.holders(key) == "--v"; left-- {
						w.work(second)
					}
					w.work(second)
					if got := w.holders(key); got != "vvv" {
						t.Errorf("the nodes hold %s, want vvv", got)
					}
				})
			}
		}
	}
}

// No record is lost, so writes in flight cause every difference of the hashes.
func TestWritesInFlightCauseNoFullExchange(t *testing.T) {
	for _, l := range loads() {
		t.Run(l.name, func(t *testing.T) {
			w := newBusyWorld(3, nil)
			for k := range 70 {
				w.add(k%3+1, fmt.Sprint("k:", k), "v", 0)
			}
			w.run(second)
			w.load, w.delay = l, 40*ms
			for k := range 70 {
				w.remove(k%2+1, fmt.Sprint("k:", k))
				w.work(second)
			}
			if w.exchanges != 0 {
				t.Errorf("the nodes start %d full exchanges, want none", w.exchanges)
			}
		})
	}
}

// The origin has always just written when the peer's marks arrive.
func TestWhenHashesStartFullExchange(t *testing.T) {
	o, other := core.Origin{Node: 30, Incarnation: 100}, core.Origin{Node: 31, Incarnation: 100}
	for _, tt := range []struct {
		name      string
		ahead     uint64 // by how much the peer's mark exceeds the node's
		drift     uint64 // by how much the peer's hash changes from set to set
		lags      bool   // the peer never reaches the node's mark for another origin
		wantAtSet uint64 // or 0 for never
	}{
		{name: "the difference stays", wantAtSet: 2},
		{name: "the difference changes", drift: 1},
		{name: "the origin's writes may explain it", ahead: 5},
		{name: "another origin's writes may explain it", lags: true, wantAtSet: 8},
	} {
		w, p := nodeWithPeer(t, nil)
		p.send(frame(agedInfo(o, 1, "k", 0, 0), claim(o, 0, 1)))
		p.send(frame(agedInfo(other, 1, "a", hour, 0), agedInfo(other, 2, "b", hour, 0), claim(other, 0, 2)))
		otherMark := wire.Mark{NodeID: other.Node, Incarnation: other.Incarnation, Seq: 2}
		if tt.lags {
			otherMark.Seq = 1
		}

		got := uint64(0)
		for set := uint64(1); set <= 10 && got == 0; set++ {
			w.idle(p, 2*second)
			p.drop()
			p.send(frame(agedInfo(o, set+1, "load", hour, 0), claim(o, set, set+1)))
			mark := wire.Mark{NodeID: o.Node, Incarnation: o.Incarnation, Seq: set + 1 + tt.ahead, Lasting: 7 + set*tt.drift}
			p.send(wire.AppendMarksEnd(wire.AppendMark(wire.AppendMark(nil, mark), otherMark)))
			w.run(100 * ms)
			if slices.Contains(p.recvAll().infos, "k=v") {
				got = set
			}
		}
		if got != tt.wantAtSet {
			t.Errorf("%s: the exchange starts at set %d, want %d", tt.name, got, tt.wantAtSet)
		}
	}
}

// A prune cancels a full exchange. The pushes that follow are ordinary ones, which do not repeat a winner that the peer has.
func TestCanceledFullExchangeIsForgotten(t *testing.T) {
	loser, winner := core.Origin{Node: 30, Incarnation: 100}, core.Origin{Node: 31, Incarnation: 100}
	w, p := nodeWithPeer(t, nil)
	p.send(frame(agedInfo(winner, 1, "k", hour, 0), claim(winner, 0, 1)))
	p.send(frame(agedInfo(loser, 1, "k", 0, 0), claim(loser, 0, 1)))
	p.send(frame(graft(loser, 1)))
	w.idle(p, 2*second)
	p.drop()

	w.slowSends = true
	p.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 1})) // the response keeps the link busy
	p.send(wire.AppendGraft(nil, wire.Graft{NodeID: loser.Node, Incarnation: loser.Incarnation, Mode: wire.Lazy}))
	p.send(wire.AppendPrune(nil, wire.Prune{NodeID: loser.Node, Incarnation: loser.Incarnation, Mode: wire.Lazy}))
	p.drop()
	w.slowSends = false

	p.send(frame(graft(loser, 0)))
	w.run(100 * ms)
	if got := p.recvAll().infos; len(got) != 0 {
		t.Errorf("the peer gets %q, want only a stand-in", got)
	}
}
