package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestOwnEntryIsRefreshedAtHalfTTL(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { c.OwnInfos = []core.OwnInfo{{Key: "sentinel", Value: "s", TTL: 10 * second}} })
	w.start(1)
	seq := func() uint64 { return w.nodes[1].core.Record("sentinel").Seq }
	if got := seq(); got != 1 {
		t.Fatalf("the first write has seq %d, want 1", got)
	}
	for i := range uint64(3) {
		w.run(5*second - 1)
		if got := seq(); got != i+1 {
			t.Errorf("write %d comes too early", got)
		}
		w.run(1)
		if got := seq(); got != i+2 {
			t.Errorf("after half a TTL the current write is %d, want %d", got, i+2)
		}
	}
}

// A node must skip refreshing one of its OwnInfos if a node with a lower ID has written the same value and more
// than half of its TTL remains.
func TestOwnEntryDefersToLowerID(t *testing.T) {
	low, high := core.Origin{Node: 3, Incarnation: 100}, core.Origin{Node: 20, Incarnation: 100}
	const ttl = 10 * second
	tests := []struct {
		name  string
		o     core.Origin
		value string
		age   int64
		want  int64 // when the node next writes, measured from its start
	}{
		{"lower", low, "s", 0, 9 * second}, // the peer's write arrives at 4 s, and half of its TTL is 5 s
		{"lower, old", low, "s", 4 * second, 5 * second},
		{"higher", high, "s", 0, 5 * second},
		{"lower, other bytes", low, "t", 0, 5 * second},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, func(c *core.Config) {
				c.Node, c.OwnInfos = 5, []core.OwnInfo{{Key: "sentinel", Value: "s", TTL: ttl}}
			})
			w.start(1)
			begin := w.now
			p := w.admitted(t, 10, 1, wire.Chord)
			idle := func(until int64) {
				for w.now < until {
					w.run(min(second, until-w.now))
					p.ping()
				}
			}
			idle(begin + 4*second)
			p.send(frame(anyInfo("sentinel", infoForKey(tt.o, 1, tt.value, 4*second+100*ms, ttl, tt.age)), claim(tt.o, 0, 1)))
			own := w.nodes[1].core.Marks()[w.origin(1)]
			idle(begin + tt.want - 1)
			if got := w.nodes[1].core.Marks()[w.origin(1)]; got != own {
				t.Errorf("writes again before %d ms", tt.want/ms)
			}
			idle(begin + tt.want)
			if got := w.nodes[1].core.Marks()[w.origin(1)]; got != own+1 {
				t.Errorf("does not write again at %d ms", tt.want/ms)
			}
			if r := w.nodes[1].core.Record("sentinel"); r.Node != 5 {
				t.Errorf("the node holds %s, want its own", show(r))
			}
		})
	}
}

// A node with a lower ID writes one of this node's OwnInfos without a TTL, and later deletes it. This node must
// write it again within half a TTL.
func TestOwnEntryIsRewrittenAfterDeletion(t *testing.T) {
	w := newWorld(1, func(c *core.Config) {
		c.Node, c.OwnInfos = 5, []core.OwnInfo{{Key: "sentinel", Value: "s", TTL: 10 * second}}
	})
	w.start(1)
	p, low := w.admitted(t, 10, 1, wire.Chord), core.Origin{Node: 3, Incarnation: 100}
	p.send(frame(info(low, 1, "sentinel", "s", 2*second, 0), claim(low, 0, 1)))
	w.idle(p, 60*second)
	if r := w.nodes[1].core.Record("sentinel"); r.Node != 3 {
		t.Fatalf("the node holds %s, want node 3's", show(r))
	}
	p.send(frame(tombstone(low, 2, "sentinel", 70*second, hour), claim(low, 1, 2)))
	w.idle(p, 5*second)
	if r := live(w.nodes[1].core.Record("sentinel")); r == nil || r.Node != 5 {
		t.Errorf("the node holds %s, want its own", show(r))
	}
}
