package core_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A slow peer asks for two long origins, each of which ends with a heartbeat entry, and one of which has an entry
// over the peer's limit. The node must use exactly the features that the peer's Hello lists.
func TestFeaturesFollowCapabilities(t *testing.T) {
	for _, caps := range []wire.Caps{0, wire.CapFragments, wire.CapInterleave, wire.CapWithheld, wire.AllCaps, 1 << 40} {
		t.Run(fmt.Sprint("capabilities ", caps), func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			origins := []core.Origin{{Node: 20, Incarnation: 100}, {Node: 30, Incarnation: 100}}
			for _, o := range origins {
				for seq := uint64(1); seq <= 100; seq++ {
					size := 2000
					if o.Node == 20 && seq == 50 {
						size = 3000
					}
					p.send(frame(info(o, seq, fmt.Sprint(o.Node, "k", seq), strings.Repeat("v", size), int64(seq), 0), claim(o, seq-1, seq)))
				}
				beat := infoForKey(o, 101, "alive", 101, hour, 0)
				beat.Again = true
				p.send(frame(anyInfo(fmt.Sprint(o.Node, "beat"), beat), claim(o, 100, 101)))
			}
			q := w.dialIn(t, 11, 1)
			q.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord, Caps: caps, Limits: wire.Limits{Frame: 1 << 20, Key: 100, Value: 2500}})
			q.drop()
			w.slowSends = true
			q.send(frame(graft(origins[0], 0), graft(origins[1], 0)))

			var used wire.Caps
			var turns []uint64 // the origin of each run of bulk entries
			var isOvertaken bool
			covered := map[uint64]uint64{}
			for range 100 {
				w.run(200 * ms)
				q.ping()
				f := q.recv()
				if f == nil {
					continue
				}
				if f.Fragment != nil {
					used |= wire.CapFragments
				}
				if len(f.Withheld) > 0 {
					used |= wire.CapWithheld
				}
				for _, in := range f.Infos {
					if !in.Again {
						turns = slices.Compact(append(turns, in.Node))
					} else if len(claimsOf(f)) == 0 {
						isOvertaken = true
					}
				}
				for _, r := range claimsOf(f) {
					if r.From == covered[r.NodeID] {
						covered[r.NodeID] = r.To
					}
				}
			}
			if len(turns) > 2 {
				used |= wire.CapInterleave
			}
			if used != caps&(wire.CapFragments|wire.CapInterleave|wire.CapWithheld) || isOvertaken != caps.Has(wire.CapInterleave) {
				t.Errorf("the node uses capabilities %d; origins are sent in order %v; express frames: %v", used, turns, isOvertaken)
			}
			if covered[20] != 101 || covered[30] != 101 {
				t.Errorf("the ranges are complete up to %v, want 101 for both origins", covered)
			}
			w.wantValid(t)
		})
	}
}

// Each node times a link out by its own ping interval, so the node with the longer interval must send more often.
func TestDifferentPingIntervalsKeepLink(t *testing.T) {
	for _, pings := range [][2]int64{{100 * ms, 10 * second}, {10 * second, 100 * ms}} {
		w := linkedPair(func(c *core.Config) { c.Timers.Ping, c.Timers.Pace = pings[c.Node%2], second })
		link := w.linkOf(1, 2)
		for i := range 20 {
			w.add(1+i%2, "k", fmt.Sprint(i), 0) // the rate limit must not delay a heartbeat either
			w.run(100 * ms)
		}
		w.run(40 * second)
		if link == 0 || w.linkOf(1, 2) != link {
			t.Errorf("with ping intervals of %d ns, link %d is replaced by link %d", pings, link, w.linkOf(1, 2))
		}
		agree(t, w, 1, 2)
	}
}

// At 10% loss, a frame in dozens of fragments would hardly ever arrive. The receiver must ask for whole frames.
func TestLossyTransportFallsBackToWholeFrames(t *testing.T) {
	n := withLines(linkedPair(nil), 10_000_000)
	n.loss = 0.1
	fragments := 0
	n.tap = func(_, _ int, f *wire.Frame) {
		if f.Fragment != nil {
			fragments++
		}
	}
	for i, key := range []string{"a", "b"} {
		fragments = 0
		n.add(1, key, strings.Repeat(key, 1<<20), 0)
		if !n.runUntil(30*second, func() bool { return n.valueAt(2, key) != "" }) {
			t.Fatalf("value %d does not arrive", i)
		}
		if isFirst := i == 0; fragments > 0 != isFirst {
			t.Errorf("value %d takes %d fragments, want fragments only for the first value", i, fragments)
		}
	}
	n.wantValid(t)
}

// A repeated Hello can withdraw CapFragments. It must not change the capabilities in any other way, because frames
// that are in flight rely on those of the handshake.
func TestRepeatedHelloWithdrawsOnlyFragments(t *testing.T) {
	const others = wire.AllCaps &^ wire.CapFragments
	for _, tt := range []struct {
		name          string
		first, second wire.Caps
		wantFragments bool
	}{
		{name: "unchanged", first: wire.AllCaps, second: wire.AllCaps, wantFragments: true},
		{name: "fragments withdrawn", first: wire.AllCaps, second: others},
		{name: "all withdrawn", first: wire.AllCaps, second: 0},
		{name: "fragments added", first: others, second: wire.AllCaps},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			o := core.Origin{Node: 20, Incarnation: 100}
			p.send(frame(info(o, 1, "fits", strings.Repeat("v", 20_000), 1, 0), claim(o, 0, 1)))
			p.send(frame(info(o, 2, "too large", strings.Repeat("v", 40_000), 2, 0), claim(o, 1, 2)))
			q := w.dialIn(t, 11, 1)
			for _, caps := range []wire.Caps{tt.first, tt.second} {
				q.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord, Caps: caps, Limits: wire.Limits{Frame: 1 << 20, Key: 100, Value: 30_000}})
			}
			q.send(frame(graft(o, 0)))
			w.run(500 * ms)

			fragments, entries, markers := 0, 0, 0
			for f := q.recv(); f != nil; f = q.recv() {
				if f.Fragment != nil {
					fragments++
				}
				entries, markers = entries+len(f.Infos), markers+len(f.Withheld)
			}
			if fragments > 0 != tt.wantFragments {
				t.Errorf("the peer receives %d fragments, want fragments: %v", fragments, tt.wantFragments)
			}
			if entries != 1 || markers != 1 {
				t.Errorf("the peer receives %d entries and %d markers, want one of each", entries, markers)
			}
			w.wantValid(t)
		})
	}
}

// A leaving node has a large entry to forward when the peer's confirmation allows it to say Bye. The link closes one
// ping interval after the Bye, so the Bye must follow the entry's fragments, which take longer than that.
func TestByeFollowsFragmentedFrame(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	w.describe(1)
	o := core.Origin{Node: 20, Incarnation: 100}
	p.send(update(o, 1, 1))
	q := w.dialIn(t, 11, 1)
	q.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord, Caps: wire.AllCaps})
	q.send(frame(graft(o, 0)))
	w.run(500 * ms)
	q.drop()

	w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{N: 1, Op: core.OpLeave}})
	for range 2 { // q becomes the successor, because p does not respond
		w.run(300 * ms)
		confirmAgain(t, q)
	}
	w.run(50 * ms)
	pings := q.recvAll().pings
	ask := slices.IndexFunc(pings, func(p wire.Ping) bool { return p.Ask })
	if ask < 0 {
		t.Fatal("the leaving node does not ask for confirmation")
	}
	w.slowSends = true
	p.send(update(o, 2, 1)) // occupies the link, so that the large entry and the Bye are queued together
	w.run(100 * ms)
	p.send(frame(info(o, 3, "large", strings.Repeat("v", 40_000), 3, 0), claim(o, 2, 3)))
	q.send(wire.AppendPing(nil, wire.Ping{ID: pings[ask].ID}))

	var got []string
	for range 20 {
		w.run(300 * ms)
		if q.up() {
			q.ping()
		}
		switch f := q.recv(); {
		case f == nil:
		case f.Reassembled:
			got = append(got, "large entry")
		case f.Bye != nil:
			got = append(got, "Bye")
		}
	}
	if want := []string{"large entry", "Bye"}; !slices.Equal(got, want) {
		t.Errorf("the peer receives %q, want %q", got, want)
	}
	w.wantValid(t)
}
