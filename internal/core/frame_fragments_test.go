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
			if used != caps&wire.AllCaps || isOvertaken != caps.Has(wire.CapInterleave) {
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
