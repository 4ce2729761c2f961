package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// These are the default TTLs of the sentinel and cluster ID entries.
const (
	sentinelTTL  = 10 * second
	clusterIDTTL = 120 * second
)

// withDefaultSentinel configures a node with ID 5 that maintains the default sentinel.
func withDefaultSentinel(c *core.Config) {
	c.Node, c.Sentinel, c.ClusterLife = 5, sentinelTTL, clusterIDTTL
}

// A node with resolvers must not write the sentinel while its only peers are leaf nodes. It must start once a peer
// has an ID.
func TestSentinelNeedsPeerWithID(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { withDefaultSentinel(c); c.Resolvers = 1 })
	w.start(1)
	w.run(3 * second)
	p := w.dialIn(t, 0, 1)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Leaf: true})
	p.drop()
	w.idle(p, 20*second)
	if r := live(w.nodes[1].core.Record("sentinel")); r != nil {
		t.Errorf("a node with only a leaf peer wrote %s, want no sentinel", show(r))
	}
	p.id = 10
	p.hello(wire.Hello{ClusterID: "test"})
	w.idle(p, 20*second)
	if r := live(w.nodes[1].core.Record("sentinel")); r == nil {
		t.Error("no node writes the sentinel once the leaf has an ID")
	}
}

// A node with no peers and no resolvers must write the sentinel and the cluster ID after one second, and refresh
// them at half their TTL.
func TestSoleNodeWritesSentinel(t *testing.T) {
	tests := []struct {
		name    string
		set     func(*core.Config)
		value   string // expected value of the sentinel
		cluster string
	}{
		{"alone", nil, core.DefaultSentinel, "test"},
		{"no cluster ID yet", func(c *core.Config) { c.ClusterID = "" }, core.DefaultSentinel, ""},
		{"with resolvers", func(c *core.Config) { c.Resolvers = 1 }, "", ""},
		{"no ID", func(c *core.Config) { c.Node = 0 }, "", ""},
		{"told not to", func(c *core.Config) { c.Sentinel = 0 }, "", ""},
		{"its own choice", func(c *core.Config) {
			c.OwnInfos = []core.OwnInfo{{Key: "sentinel", Value: "mine", TTL: sentinelTTL}}
		}, "mine", ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, func(c *core.Config) {
				withDefaultSentinel(c)
				if tt.set != nil {
					tt.set(c)
				}
			})
			w.start(1)
			value := func(key string) string {
				if r := live(w.nodes[1].core.Record(key)); r != nil {
					return r.Value()
				}
				return ""
			}
			w.run(second - 1)
			if got := value("sentinel"); got == core.DefaultSentinel {
				t.Errorf("the node writes the default sentinel before its initial delay has passed")
			}
			for i := range 50 {
				w.run(5 * second)
				if got := value("sentinel"); got != tt.value {
					t.Fatalf("after %d s the sentinel is %q, want %q", i*5, got, tt.value)
				}
				if got := value("cluster-id"); got != tt.cluster {
					t.Fatalf("after %d s the cluster ID is %q, want %q", i*5, got, tt.cluster)
				}
			}
			if got := w.nodes[1].core.Marks()[w.origin(1)]; tt.value == core.DefaultSentinel && got > 57 {
				t.Errorf("%d writes in 250 s, want one each 5 s and for the cluster ID one each 60 s", got)
			}
		})
	}
}

func TestSentinelWriterPublishesAdoptedClusterID(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { withDefaultSentinel(c); c.ClusterID, c.Resolvers = "", 1 })
	w.start(1)
	w.run(3 * second)
	w.idle(w.admitted(t, 10, 1, wire.Chord), 6*second)
	if r := live(w.nodes[1].core.Record("cluster-id")); r == nil || r.Value() != "test" || r.Node != 5 {
		t.Errorf("the cluster ID is %s, want \"test\", written by node 5", show(r))
	}
}

// A node must take over the default sentinel promptly from a higher ID, and shortly before it expires from a lower
// ID. It must never take over a sentinel that an application configured.
func TestSentinelIsTakenOver(t *testing.T) {
	low, high := core.Origin{Node: 3, Incarnation: 100}, core.Origin{Node: 20, Incarnation: 100}
	tests := []struct {
		name  string
		from  core.Origin
		value string
		bones bool  // whether the sentinel arrives as an expired record
		after int64 // how long the node has been linked when the sentinel arrives
		gone  bool  // whether the sentinel is deleted two seconds later
		want  int64 // expected delay until the node writes, or 0 for never
	}{
		{name: "higher", from: high, value: core.DefaultSentinel, want: second},
		{name: "higher, later", from: high, value: core.DefaultSentinel, after: 3 * second, want: second},
		{name: "lower, deleted", from: low, value: core.DefaultSentinel, gone: true, want: second},
		{name: "lower", from: low, value: core.DefaultSentinel, want: 7*second + 500*ms},
		{name: "higher, chosen", from: high, value: "test"},
		{name: "lower, chosen", from: low, value: "test"},
		{name: "expired long ago", from: low, bones: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(1, func(c *core.Config) { withDefaultSentinel(c); c.Resolvers = 1 })
			w.start(1)
			w.run(second)
			p := w.admitted(t, 10, 1, wire.Chord)
			w.idle(p, tt.after)
			in := infoForKey(tt.from, 1, tt.value, w.now+second, sentinelTTL, 0)
			if tt.bones {
				in.State = gossippb.State_SKELETON
				in.Age = sentinelTTL + second
			}
			p.send(frame(anyInfo("sentinel", in), claim(tt.from, 0, 1)))
			if tt.gone {
				w.idle(p, 2*second)
				p.send(frame(tombstone(tt.from, 2, "sentinel", w.now+second, hour), claim(tt.from, 1, 2)))
			}
			own := w.nodes[1].core.Marks()[w.origin(1)]
			wrote := func() bool { return w.nodes[1].core.Marks()[w.origin(1)] > own }
			if tt.want == 0 {
				w.idle(p, 60*second)
				if wrote() {
					t.Errorf("the node took over the sentinel: %s", show(w.nodes[1].core.Record("sentinel")))
				}
				return
			}
			w.idle(p, tt.want-1)
			if wrote() {
				t.Error("the node writes the sentinel too early")
			}
			w.idle(p, 1)
			if r := live(w.nodes[1].core.Record("sentinel")); !wrote() || r == nil || r.Node != 5 || r.Value() != core.DefaultSentinel {
				t.Errorf("the node holds %s, want a sentinel of its own", show(r))
			}
		})
	}
}

// The delay before taking over the sentinel grows logarithmically: one step for the second node, two for the fourth
// and three for the eighth, interpolated linearly in between.
func TestSentinelStagger(t *testing.T) {
	for before, want := range []int64{0, 100, 150, 200, 225, 250, 275, 300} {
		if got := core.Stagger(before, 100); got != want {
			t.Errorf("behind %d others a node waits for %d hundredths of a step, want %d", before, got, want)
		}
	}
}

// A node that is configured with its own sentinel must immediately overwrite a default one, and the node that wrote
// the default must stop.
func TestConfiguredSentinelWinsOverDefault(t *testing.T) {
	w := newWorld(1, func(c *core.Config) {
		withDefaultSentinel(c)
		c.OwnInfos = []core.OwnInfo{{Key: "sentinel", Value: "mine", TTL: sentinelTTL}}
	})
	w.start(1)
	p := w.admitted(t, 10, 1, wire.Chord)
	other := core.Origin{Node: 3, Incarnation: 100}
	p.send(frame(anyInfo("sentinel", infoForKey(other, 1, core.DefaultSentinel, 2*second, sentinelTTL, 0)), claim(other, 0, 1)))
	if r := live(w.nodes[1].core.Record("sentinel")); r == nil || r.Value() != "mine" {
		t.Errorf("the node holds %s, want its own", show(r))
	}

	w = linkedPair(func(c *core.Config) {
		c.Sentinel, c.ClusterLife = sentinelTTL, clusterIDTTL
		if c.Node == 2 {
			c.OwnInfos = []core.OwnInfo{{Key: "sentinel", Value: "mine", TTL: sentinelTTL}}
		}
	})
	for range 30 {
		w.run(second)
		for i := 1; i <= 2; i++ {
			if r := live(w.nodes[i].core.Record("sentinel")); r == nil || r.Value() != "mine" {
				t.Fatalf("node %d holds %s, want that of node 2", i, show(r))
			}
		}
	}
}

// When the sentinel expires, the node must query its resolvers within a second, and then back off. It must never
// have more than MaxPeers dials pending.
func TestSentinelExpiryQueriesResolvers(t *testing.T) {
	w := newWorld(1, func(c *core.Config) { withDefaultSentinel(c); c.Resolvers, c.MaxPeers = 1, 4 })
	w.manualDials = true
	w.start(1)
	asks := func() int { return w.nodes[1].resolves }
	p := w.admitted(t, 10, 1, wire.Chord)
	self := core.Origin{Node: p.id, Incarnation: p.inc}
	p.send(frame(info(self, 1, "node:10", descriptor(10), 2*second, hour), claim(self, 0, 1)))
	w.idle(p, 3*second) // the node already made two fruitless queries before it had a link
	before := asks()
	w.idle(p, 300*second)
	if got := asks() - before; got > 10 {
		t.Fatalf("the resolvers are queried %d times in five minutes before there was a sentinel, want 10 at most", got)
	}
	for id := range uint64(30) {
		w.nodes[1].seeds = append(w.nodes[1].seeds, addrOf(100+id))
	}
	keeper := core.Origin{Node: 3, Incarnation: 100}
	p.send(frame(anyInfo("sentinel", infoForKey(keeper, 1, "test", 304*second, sentinelTTL, 0)), claim(keeper, 0, 1)))
	w.idle(p, sentinelTTL)
	before = asks()
	w.idle(p, second)
	if got := asks() - before; got != 1 {
		t.Errorf("the resolvers are queried %d times within a second of the expiry, want once", got)
	}
	w.idle(p, 2*second)
	if got := len(w.nodes[1].dials); got != 4 {
		t.Errorf("%d dials are under way, want MaxPeers, 4", got)
	}
	w.idle(p, 300*second)
	if got := asks() - before; got < 8 || got > 13 {
		t.Errorf("the resolvers are queried %d times within five minutes of the expiry, want 8 to 13", got)
	}
	p.send(frame(anyInfo("sentinel", infoForKey(keeper, 2, "test", 700*second, hour, 0)), claim(keeper, 1, 2)))
	before = asks()
	w.idle(p, 300*second)
	if got := asks() - before; got > 6 {
		t.Errorf("the resolvers are queried %d times in five minutes with the sentinel back, want 6 at most", got)
	}
}

// A node must wait for live members with lower IDs to write the sentinel, but not for lost ones.
func TestSentinelIgnoresLostLowerIDs(t *testing.T) {
	for _, lost := range []bool{false, true} {
		w := newWorld(1, func(c *core.Config) { withDefaultSentinel(c); c.Node, c.Resolvers = 100, 1 })
		w.manualDials = true
		w.start(1)
		w.run(second)
		p := w.admitted(t, 200, 1, wire.Chord)
		for id := uint64(1); id < 64; id++ {
			x := core.Origin{Node: id, Incarnation: 100}
			p.send(frame(info(x, 1, fmt.Sprint("node:", id), descriptor(id), 2, hour), claim(x, 0, 1)))
			if lost {
				p.send(frame(info(x, 2, fmt.Sprint("suspect:", id, ":", epoch+2), fmt.Sprint(5*second), 3, hour), claim(x, 1, 2)))
			}
		}
		w.idle(p, 1500*ms)
		if r := live(w.nodes[1].core.Record("sentinel")); (r != nil) != lost {
			t.Errorf("lost %t: after a second and a half the sentinel is %s", lost, show(r))
		}
	}
}
