package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// logOut deletes key on node i as the owner of an ephemeral entry does.
func (w *world) logOut(i int, key string) {
	w.command(i, core.Command{Op: core.OpDelete, Key: key, Unseen: true, Bounded: true})
}

// boundedTombstone builds the deletion of an ephemeral entry that would have expired after keep nanoseconds.
func boundedTombstone(o core.Origin, seq uint64, key string, stamp, keep, age int64) part {
	return anyInfo(key, &gossippb.Info{
		NodeId: o.Node, Incarnation: o.Incarnation, Seq: seq, Hops: 1, Ttl: keep, Keep: keep, Age: age,
		State: gossippb.State_TOMBSTONE, Value: &gossippb.Value{Timestamp: &gossippb.Timestamp{WallTime: epoch + stamp}},
	})
}

func TestRetentionOfBoundedTombstones(t *testing.T) {
	const ttl, grace, day, full = 30 * second, 10 * second, 24 * hour, core.MaxAge
	a, b := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	session := func(w *world, ttl int64) { w.add(1, "k", "v", ttl); w.logOut(1, "k") }
	removeUnseen := func(w *world) { w.command(1, core.Command{Op: core.OpDelete, Key: "k", Unseen: true}) }
	for _, tt := range []struct {
		name string
		play func(w *world, p *peer)
		want int64
	}{
		{"one session", func(w *world, _ *peer) { session(w, ttl) }, ttl + grace},
		{"a short TTL", func(w *world, _ *peer) { session(w, second) }, 2 * second},
		{"a TTL of three days", func(w *world, _ *peer) { session(w, 3*day) }, 3*day + grace},
		{"a TTL of a year", func(w *world, _ *peer) { session(w, 365*day) }, 365*day + grace},
		{"three sessions", func(w *world, _ *peer) { session(w, ttl); session(w, ttl); session(w, ttl) }, ttl + grace},
		{"after a longer session", func(w *world, _ *peer) { session(w, hour); session(w, ttl) }, hour + grace},
		{"deleted twice", func(w *world, _ *peer) { session(w, ttl); removeUnseen(w) }, full},
		{"deleted again by another node", func(w *world, p *peer) {
			p.send(frame(boundedTombstone(a, 1, "k", 1, ttl, 0)))
			removeUnseen(w)
		}, full},
		{"deleted with a version", func(w *world, _ *peer) {
			session(w, ttl)
			w.command(1, core.Command{Op: core.OpDelete, Key: "k", Stamp: wire.Stamp{Wall: epoch}})
		}, full},
		{"an entry with a TTL that is not ephemeral", func(w *world, _ *peer) { w.add(1, "k", "v", ttl); w.remove(1, "k") }, full},
		{"an unknown key", func(w *world, _ *peer) { w.logOut(1, "k") }, full},
		{"after a permanent value", func(w *world, _ *peer) { w.add(1, "k", "v", 0); session(w, ttl) }, full},
		{"after the deletion of an unknown key", func(w *world, _ *peer) { removeUnseen(w); session(w, ttl) }, full},
		{"an older permanent value arrives", func(w *world, p *peer) {
			session(w, ttl)
			p.send(frame(info(a, 1, "k", "v", 1, 0)))
		}, full},
		{"an older deletion arrives", func(w *world, p *peer) {
			session(w, ttl)
			p.send(frame(tombstone(a, 1, "k", 1, day)))
		}, full},
		{"another's replaces a value that its writer has not seen", func(w *world, p *peer) {
			p.send(frame(info(a, 1, "k", "v", 1, hour)))
			p.send(frame(boundedTombstone(b, 1, "k", 2, ttl, 0)))
		}, hour + grace},
		{"another's has aged on its way", func(w *world, p *peer) {
			p.send(frame(boundedTombstone(a, 1, "k", 1, ttl, 5*second)))
		}, ttl + grace - 5*second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := nodeWithPeer(t, nil)
			w.manualDials = true
			began := w.now
			tt.play(w, p)
			p.close()
			for _, after := range []int64{tt.want - 1, tt.want} {
				w.now = began + after
				w.do(1, core.Input{Kind: core.InDeadline})
				if r := w.nodes[1].core.Record("k"); live(r) != nil || (r != nil) != (after < tt.want) {
					t.Errorf("%d ns after the deletion, the node holds %s, want a tombstone for %d ns", after, show(r), tt.want)
				}
			}
		})
	}
}

// The age of a value does not include its time in transit, so a copy can be live after the original has expired.
func TestBoundedTombstoneOutlastsLateCopy(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	a, b := core.Origin{Node: 20, Incarnation: 100}, core.Origin{Node: 21, Incarnation: 100}
	p.send(frame(boundedTombstone(a, 1, "k", 2, 30*second, 0)))
	w.idle(p, 32*second)
	p.send(frame(agedInfo(b, 1, "k", 30*second, 29*second)))
	if r := w.nodes[1].core.Record("k"); live(r) != nil {
		t.Errorf("the node holds %s, which was deleted", show(r))
	}
}

// A peer retains a bounded tombstone beyond its deadline. The node must
// list the origin in its version vector, or the peer would send the tombstone after every exchange.
func TestOverdueBoundedTombstoneIsNotFetchedAgain(t *testing.T) {
	w := newWorld(1, nil)
	w.start(1)
	p, o := w.dialIn(t, 10, 1), core.Origin{Node: 20, Incarnation: 100}
	p.hello(wire.Hello{MinVersion: 1, MaxVersion: 2, ClusterID: "test", Reason: wire.Chord})
	p.send(frame(boundedTombstone(o, 1, "k", 1, 30*second, hour), claim(o, 0, 1)))
	w.idle(p, 300*second)
	if c := w.nodes[1].core; c.Record("k") != nil || c.Marks()[o] != 1 {
		t.Errorf("the node holds %s and the mark %d, want nothing and 1", show(c.Record("k")), c.Marks()[o])
	}
}

// Sessions use up neither the number of tombstones nor their bytes, whatever their prefix is.
func TestSessionsEvictNoLastingTombstone(t *testing.T) {
	for name, limit := range map[string]func(*core.Config){
		"count": func(c *core.Config) { c.Limits.Tombstones = 50 },
		"bytes": func(c *core.Config) { c.Limits.Bytes = 64 << 10 },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(1, limit)
			w.start(1)
			w.run(ms) // no member has gone missing since the keys were written
			for i := range 50 {
				w.add(1, fmt.Sprint("user:", i), "blocked", 0)
				w.remove(1, fmt.Sprint("user:", i))
			}
			for i := range 1000 {
				w.add(1, fmt.Sprint("user:", 100+i), "online", hour)
				w.logOut(1, fmt.Sprint("user:", 100+i))
			}
			c := w.nodes[1].core
			if n := c.Tombstones(); n > 500 {
				t.Errorf("the node has %d tombstones, want at most 500", n)
			}
			w.jump(2 * hour)
			if n, evictions := c.Tombstones(), w.countEvents(1, core.DeletionsEvicted); n != 50 || evictions > 0 {
				t.Errorf("after the sessions, the node has %d tombstones and reported %d evictions, want 50 and 0", n, evictions)
			}
		})
	}
}
