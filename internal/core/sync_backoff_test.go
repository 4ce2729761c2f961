package core_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// withLargeImport returns two nodes that no exchange can reconcile, because node 2 rejects an import of node 1 as too large.
func withLargeImport() *busyWorld {
	w := newBusyWorld(2, func(c *core.Config) {
		c.Timers.TombstoneTTL = 200 * second
		c.Limits.Key, c.Limits.Value = defaultLimits.Key, defaultLimits.Value
		if c.Node == 2 {
			c.Limits.Value = smallValue
		}
	})
	w.nodes[1].seeds = []wire.Addr{addrOf(2)}
	w.command(2, core.Command{Op: core.OpDelete, Key: theKey, Unseen: true})
	w.run(250 * second)
	large := strings.Repeat("x", 2*smallValue)
	w.command(1, core.Command{Op: core.OpAdd, Key: theKey, Value: large, Stamp: wire.Stamp{Wall: backupVersion}, Undeletes: true})
	return w
}

func (w *busyWorld) numBackoffs() (n int) {
	for _, i := range w.upNodes() {
		n += w.nodes[i].core.NumExchangeBackoffs()
	}
	return n
}

func TestFruitlessExchangesBackOff(t *testing.T) {
	for name, disturb := range map[string]func(w *busyWorld){
		"idle":        func(*busyWorld) {},
		"writes":      func(w *busyWorld) { w.add(1, "other", "v", 0) },
		"peer writes": func(w *busyWorld) { w.add(2, "other", "v", 0) },
		"new links":   func(w *busyWorld) { w.sever(1, 2) },
	} {
		t.Run(name, func(t *testing.T) {
			w := withLargeImport()
			for range 120 {
				disturb(w)
				w.run(30 * second)
			}
			if got := w.holders(theKey); got != "v-" {
				t.Fatalf("the nodes hold %s, want v-", got)
			}
			// Each end counts the exchanges that it starts, and a new link may have the other direction.
			if w.exchanges < 10 || w.exchanges > 26 {
				t.Errorf("the nodes start %d exchanges in an hour, want 10 to 26", w.exchanges)
			}
			if len(w.warnings) == 0 {
				t.Fatal("no node warns")
			}
			if e := w.warnings[0]; e.Writer != 1 || e.Node == 0 || e.Count != 5 {
				t.Errorf("the first warning is %+v, want one about a peer and writer 1, after 5 exchanges", e)
			}
		})
	}
}

func TestExchangeBackoffIsFreed(t *testing.T) {
	for name, end := range map[string]func(w *busyWorld){
		"the nodes agree": func(w *busyWorld) {
			w.add(1, theKey, "small", 0)
			w.run(5 * second)
		},
		"the nodes agree and stay busy": func(w *busyWorld) {
			w.add(1, theKey, "small", 0)
			w.load, w.delay = load{writers: []int{1, 2}, rate: 50}, 40*ms
			w.work(130 * second)
		},
		"the peer is gone": func(w *busyWorld) {
			w.setApart(1, 2, true)
			w.run(1300 * second)
		},
	} {
		w := withLargeImport()
		w.run(100 * second)
		before := w.numBackoffs()
		end(w)
		if after := w.numBackoffs(); before == 0 || after != 0 {
			t.Errorf("%s: the nodes have %d backoffs before and %d after, want some and none", name, before, after)
		}
	}
}

// The peer rejects the node's only record of an origin. It either omits the origin, or lists it with another hash.
func TestWhatEndsExchangeBackoff(t *testing.T) {
	o := core.Origin{Node: 30, Incarnation: 100}
	for _, hash := range []uint64{0, 7} {
		w, p := nodeWithPeer(t, nil)
		record := frame(agedInfo(o, 1, "k", 0, 0), claim(o, 0, 1))
		p.send(record)
		exchanges := func(sets int) (n int) {
			for range sets {
				w.idle(p, 2*second)
				p.drop()
				var marks []byte
				if hash != 0 {
					marks = wire.AppendMark(nil, wire.Mark{NodeID: o.Node, Incarnation: o.Incarnation, Seq: 1, Lasting: hash})
				}
				p.send(wire.AppendMarksEnd(marks))
				w.run(100 * ms)
				if slices.ContainsFunc(p.recvAll().grafts, func(g wire.Graft) bool { return g.NodeID == o.Node && g.Mode == wire.Lazy }) {
					n++
					p.send(frame(claim(o, 0, 1)))
				}
			}
			return n
		}
		reconnect := func() {
			p.close()
			inc := p.inc
			p = w.dialIn(t, p.id, 1)
			p.inc = inc
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord})
			p.send(record)
		}
		want := func(after string, sets, n int) {
			t.Helper()
			if got := exchanges(sets); got != n {
				t.Errorf("hash %d, %s: %d sets of marks start %d exchanges, want %d", hash, after, sets, got, n)
			}
		}

		want("at first", 150, 9)
		reconnect()
		want("after a new link", 20, 0)
		p.inc++
		reconnect()
		want("after a restart of the peer", 20, 1)
		hash += 2
		want("after a new difference", 20, 1)
	}
}

// withOneOrigin returns a node that holds one record, its peer, and a set of marks with a wrong hash for that record's origin.
func withOneOrigin(t *testing.T) (w *world, p *peer, wrongMarks []byte) {
	o := core.Origin{Node: 30, Incarnation: 100}
	w, p = nodeWithPeer(t, nil)
	p.send(frame(agedInfo(o, 1, "k", 0, 0), claim(o, 0, 1)))
	w.idle(p, 2*second)
	return w, p, wire.AppendMarksEnd(wire.AppendMark(nil, wire.Mark{NodeID: o.Node, Incarnation: o.Incarnation, Seq: 1, Lasting: 7}))
}

func TestBackoffsOfPassingPeersAreBounded(t *testing.T) {
	w, _, wrongMarks := withOneOrigin(t)
	for i := range uint64(50) {
		p := w.admitted(t, 50000+i, 1, wire.Chord)
		p.send(wrongMarks)
		p.close()
		w.run(100 * ms)
	}
	if n := w.nodes[1].core.NumExchangeBackoffs(); n == 0 || n > 20 {
		t.Errorf("after 50 peers, the node has %d backoffs, want 1 to 20", n)
	}
}

// Sampling takes time for each origin that differs, so a peer must not cause it with every ping.
func TestRepeatedRequestsCauseOneSample(t *testing.T) {
	w, p, wrongMarks := withOneOrigin(t)
	p.send(wrongMarks)
	w.run(100 * ms)
	samples := 0
	for i := range uint64(10) {
		p.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: i + 1, Digest: 5}))
		samples += w.nodes[1].core.TakeSamples(p.link())
	}
	if samples != 1 {
		t.Errorf("ten requests cause %d samples, want 1", samples)
	}
}
