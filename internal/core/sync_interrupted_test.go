package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// backlogOrigin wrote the entries that the nodes of these tests are missing.
var backlogOrigin = core.Origin{Node: 20, Incarnation: 100}

// joinedNode returns a node that waits to catch up, and its contact, node 10, which is a member. The node's further dials
// stay pending until the test ends them.
func joinedNode(t *testing.T, hadStore bool) (*world, *peer) {
	t.Helper()
	w, p := joiningNode(t, 10, func(cfg *core.Config) { cfg.Resolvers, cfg.HadStore = 1, hadStore })
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	p.send(firstDescriptor(core.Origin{Node: p.id, Incarnation: p.inc}))
	w.command(1, core.Command{Op: core.OpCatchUp})
	return w, p
}

// keepUp advances time by d, while p repeats the given frame.
func keepUp(w *world, p *peer, d int64, frame func() []byte) {
	for end := w.now + d; w.now < end; w.run(500 * ms) {
		p.send(frame())
		p.drop()
	}
}

// agreement returns a function that builds a ping with the digest of node 1 and the given distances.
func agreement(w *world, behind, toReady uint64) func() []byte {
	return func() []byte {
		return wire.AppendPing(nil, wire.Ping{Digest: w.nodes[1].core.Digest(), HopsBehind: behind, HopsToReady: toReady})
	}
}

func wantReady(t *testing.T, w *world, when string, want bool) {
	t.Helper()
	if c := w.nodes[1].core; c.CaughtUp() != want || c.Ready() != want {
		t.Fatalf("%s: CaughtUp() = %t and Ready() = %t, want %t", when, c.CaughtUp(), c.Ready(), want)
	}
}

// A node has evidence that it lacks data, and then loses its link. Each way to conclude that there is no node to catch up
// from must wait for a minute, and must then still work.
func TestLostLinkIsNotCompletion(t *testing.T) {
	bootstrap := func(w *world) { w.command(1, core.Command{Op: core.OpBootstrap}) }
	listsOnlyItself := func(w *world) {
		w.nodes[1].seeds, w.nodes[1].others = nil, core.NoOthers
		w.do(1, core.Input{Kind: core.InResolved, Others: core.NoOthers})
	}
	for _, evidence := range []struct {
		name  string
		frame []byte
	}{
		{"a ready peer", wire.AppendPing(nil, wire.Ping{})},
		{"advertised writes", frame(advert(backlogOrigin, 1000), func(b []byte) []byte { return wire.AppendPing(b, wire.Ping{HopsBehind: 16}) })},
		{"marks", wire.AppendMarksEnd(wire.AppendPing(frame(mark(backlogOrigin, 1000)), wire.Ping{HopsBehind: 16}))},
		{"no ping yet", frame(info(backlogOrigin, 1, "k", "v", 1, 0))},
	} {
		for _, way := range []struct {
			name          string
			before, after func(*world)
			hasNewPeer    bool
		}{
			{name: "bootstrap", before: bootstrap},
			{name: "seeds list only the node", after: listsOnlyItself},
			{name: "new cluster", before: bootstrap, hasNewPeer: true},
		} {
			t.Run(evidence.name+"/"+way.name, func(t *testing.T) {
				w, p := joinedNode(t, true)
				if way.before != nil {
					way.before(w)
				}
				keepUp(w, p, 6*second, func() []byte { return evidence.frame })
				p.close()
				if way.after != nil {
					way.after(w)
				}
				pass := func(d int64) { failDials(w, d) }
				if way.hasNewPeer {
					q := w.admitted(t, 11, 1, wire.Join)
					pass = func(d int64) { keepUp(w, q, d, agreement(w, 16, 0)) }
				}
				w.describe(1)
				pass(55 * second)
				wantReady(t, w, "after 55 s", false)
				if w.nodes[1].core.Alone() {
					t.Error("after 55 s, the node has stopped expecting peers")
				}
				pass(15 * second)
				wantReady(t, w, "after 70 s", true)
			})
		}
	}
}

// failDials advances time by d, and fails the dials of node 1.
func failDials(w *world, d int64) {
	for end := w.now + d; w.now < end; w.run(100 * ms) {
		for _, dial := range w.takeDials(1) {
			w.do(1, core.Input{Kind: core.InDialFailed, Dial: dial.ID})
		}
	}
}

// A link that ends without evidence of missing data must not delay the node.
func TestLostLinkToNewNodeDelaysNothing(t *testing.T) {
	w, p := joinedNode(t, false)
	w.command(1, core.Command{Op: core.OpBootstrap})
	p.send(wire.AppendPing(nil, wire.Ping{HopsBehind: 8}))
	p.close()
	failDials(w, 7*second)
	wantReady(t, w, "after 7 s", true)
}

// An operator who knows that the other nodes are gone does not have to wait.
func TestBootstrapAfterLostLink(t *testing.T) {
	w, p := joinedNode(t, false)
	p.send(frame(advert(backlogOrigin, 1000)))
	p.close()
	failDials(w, 10*second)
	w.command(1, core.Command{Op: core.OpBootstrap})
	failDials(w, 2*second)
	wantReady(t, w, "after Bootstrap", true)
}

// A node that was suspended has not tried to reach the peer in that time.
func TestSuspensionDoesNotEndWaitForLostPeer(t *testing.T) {
	w, p := joinedNode(t, true)
	w.command(1, core.Command{Op: core.OpBootstrap})
	p.send(frame(advert(backlogOrigin, 1000)))
	p.close()
	w.now += 120 * second
	w.do(1, core.Input{Kind: core.InResolved, Addrs: w.nodes[1].seeds})
	failDials(w, 55*second)
	wantReady(t, w, "55 s after the suspension", false)
	failDials(w, 15*second)
	wantReady(t, w, "70 s after the suspension", true)
}

// The marks of a lost peer still count when the node agrees with another peer, which may be behind too.
func TestMarksOutliveTheirLink(t *testing.T) {
	for _, tt := range []struct {
		name string
		end  func(w *world, q *peer)
	}{
		{"the writes arrive", func(_ *world, q *peer) { q.send(frame(claim(backlogOrigin, 0, 1000))) }},
		{"the lost peer fails", func(w *world, q *peer) { keepUp(w, q, 15*second, agreement(w, 0, 0)) }},
		{"the lost peer restarts", func(_ *world, q *peer) {
			q.send(frame(declare(core.Origin{Node: 10, Incarnation: uint64(epoch) + 1000}, 0)))
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := joinedNode(t, false)
			p.send(wire.AppendMarksEnd(frame(mark(backlogOrigin, 1000))))
			q := w.admitted(t, 11, 1, wire.Chord)
			p.close()
			keepUp(w, q, second, agreement(w, 0, 0))
			wantReady(t, w, "without the writes", false)
			tt.end(w, q)
			q.send(agreement(w, 0, 0)())
			wantReady(t, w, "in the end", true)
		})
	}
}

// A node without peers has compared its entries with nobody, so the fact that its seeds are live members proves nothing.
func TestSoleSurvivorIsNotReadyBesideLiveMembers(t *testing.T) {
	w, p := joinedNode(t, true)
	p.send(firstDescriptor(core.Origin{Node: 12, Incarnation: 1}))
	w.nodes[1].seeds = []wire.Addr{addrOf(12)}
	w.do(1, core.Input{Kind: core.InResolved, Addrs: w.nodes[1].seeds})
	p.send(frame(advert(backlogOrigin, 1000)))
	p.close()
	for range 1200 {
		for _, dial := range w.takeDials(1) { // the node lacks the resources to dial, so it suspects no member
			w.do(1, core.Input{Kind: core.InDialFailed, Dial: dial.ID, Reason: wire.Busy})
		}
		w.run(100 * ms)
	}
	if c := w.nodes[1].core; !c.CaughtUp() || c.Ready() {
		t.Errorf("CaughtUp() = %t and Ready() = %t, want true and false", c.CaughtUp(), c.Ready())
	}
}

// The wait after word of a ready node must also apply once the node has no peer.
func TestWordOfReadyNodeOutlivesItsLink(t *testing.T) {
	w, p := joinedNode(t, false)
	w.command(1, core.Command{Op: core.OpBootstrap})
	p.send(wire.AppendPing(nil, wire.Ping{HopsBehind: 1, HopsToReady: 1}))
	p.close()
	for _, want := range []bool{false, true} {
		failDials(w, 10*second)
		if w.nodes[1].core.Ready() != want {
			t.Fatalf("after %d s, Ready() = %t, want %t", w.now/second-1, !want, want)
		}
	}
}

// A node that has caught up alone meets the cluster later, and loses the link before it has the data.
func TestLostLinkAfterCatchingUpAlone(t *testing.T) {
	w, p := joinedNode(t, true)
	p.send(agreement(w, 8, 0)())
	p.close()
	failDials(w, 70*second)
	w.command(1, core.Command{Op: core.OpBootstrap})
	q := w.admitted(t, 11, 1, wire.Join)
	q.send(frame(advert(backlogOrigin, 1000)))
	q.close()
	failDials(w, 55*second)
	if c := w.nodes[1].core; !c.CaughtUp() || c.Ready() {
		t.Fatalf("after 55 s, CaughtUp() = %t and Ready() = %t, want true and false", c.CaughtUp(), c.Ready())
	}
	failDials(w, 15*second)
	wantReady(t, w, "after 70 s", true)
}

// The lost peer may have deleted a persisted entry, so republishing it must wait too.
func TestLostLinkDelaysRepublishing(t *testing.T) {
	for name, hasNewPeer := range map[string]bool{"alone": false, "beside a new node": true} {
		t.Run(name, func(t *testing.T) {
			w, p := joiningNode(t, 10, func(cfg *core.Config) {
				cfg.Resolvers, cfg.HadStore, cfg.Stored = 1, true, []*core.Record{storedInfo("k", "v", 5)}
			})
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
			p.send(frame(advert(backlogOrigin, 1000)))
			p.close()
			pass := func(d int64) { failDials(w, d) }
			if hasNewPeer {
				q := w.admitted(t, 11, 1, wire.Join)
				pass = func(d int64) { keepUp(w, q, d, agreement(w, 16, 0)) }
			}
			pass(55 * second)
			if w.nodes[1].core.Restored() {
				t.Error("the entry is republished within 55 s")
			}
			pass(15 * second)
			if !w.nodes[1].core.Restored() {
				t.Error("the entry is not republished after 70 s")
			}
		})
	}
}

// A peer that returns without the writes that it had advertised has lost them, so the wait ends.
func TestLostPeerReturns(t *testing.T) {
	w, p := joinedNode(t, false)
	p.send(frame(advert(backlogOrigin, 1000)))
	p.close()
	keepUp(w, w.admitted(t, 10, 1, wire.Chord), 10*second, agreement(w, 16, 0))
	wantReady(t, w, "after 10 s", true)
}

// A node may wait for so long that it has garbage-collected an origin by the time that it loses a link.
func TestLostLinkAfterOriginWasCollected(t *testing.T) {
	w, p := nodeWithPeer(t, func(c *core.Config) { c.Resolvers = 1 })
	past, current := core.Origin{Node: 20, Incarnation: 1}, core.Origin{Node: 21, Incarnation: 1}
	p.send(frame(claim(past, 0, 1)))
	p.send(frame(info(current, 1, "k", "v", 1, 0), claim(current, 0, 1), mark(current, 5)))
	c := w.nodes[1].core
	c.ForceGC()
	w.do(1, core.Input{Kind: core.InDeadline})
	if _, has := c.Marks()[past]; has || c.Ready() {
		t.Fatal("the node is ready or has kept the origin, so there is nothing to test")
	}
	p.close()
	if !c.IsInterrupted() {
		t.Error("the node does not wait for the writes that the peer had")
	}
}

// A seed completes each handshake, and then closes the link or stays silent. The node must not wait for it forever.
func TestEmptyLinksDoNotProlongTheWait(t *testing.T) {
	for _, tt := range []struct{ open, want int64 }{{10 * ms, 7 * second}, {4 * second, 70 * second}} {
		w, p := joiningNode(t, 10, func(cfg *core.Config) { cfg.Resolvers = 1 })
		began := w.now
		for !w.nodes[1].core.Alone() && w.now < began+tt.want {
			if p != nil {
				p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
				w.run(tt.open)
				p.close()
				p = nil
			}
			w.run(100 * ms)
			if dials := w.takeDials(1); len(dials) > 0 && !w.nodes[1].core.Alone() {
				p = w.answer(t, 1, dials[0], 10)
			}
		}
		if !w.nodes[1].core.Alone() {
			t.Errorf("with links that stay open for %d ms, the node still expects peers after %d s", tt.open/ms, tt.want/second)
		}
	}
}
