package core_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestLagFromAdverts checks that lag lasts only while a peer keeps advertising the missing writes, even if their
// origin keeps advancing.
func TestLagFromAdverts(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	c, o, seq := w.nodes[1].core, core.Origin{Node: 20, Incarnation: 1}, uint64(0)
	write := func() {
		seq++
		p.send(update(o, seq, 1))
		w.idle(p, second)
	}
	p.send(frame(advert(o, wire.MaxSeq)))
	for range 10 {
		write()
		if c.Lag() != (core.Lag{}) {
			t.Fatalf("after one false advert, Lag = %+v, want none", c.Lag())
		}
	}
	began := w.now
	for range 7 {
		p.send(frame(advert(o, seq+30)))
		w.idle(p, second)
	}
	if got, want := c.Lag(), (core.Lag{Writes: 30, Since: began, Peer: p.id, Stalled: true, Expected: true}); got != want {
		t.Errorf("after repeated adverts, Lag = %+v, want %+v", got, want)
	}
	write()
	if got := c.Lag(); got.Writes != 29 || got.Since != began || got.Stalled {
		t.Errorf("after a write arrived, Lag = %+v, want 29 writes since %d, and advancing", got, began)
	}
	for range 6 {
		write()
	}
	if got := c.Lag(); got != (core.Lag{}) {
		t.Errorf("after the adverts ended, Lag = %+v, want none", got)
	}
}

// TestLagOutlastsOnePeer checks that the node keeps counting the writes that a peer has advertised when another peer,
// which has advertised them too, restarts or is suspected.
func TestLagOutlastsOnePeer(t *testing.T) {
	o := core.Origin{Node: 20, Incarnation: 1}
	for name, lose := range map[string]func(w *world, p, witness *peer){
		"restart": func(w *world, p, _ *peer) {
			again := w.dialIn(t, p.id, 1)
			again.hello(wire.Hello{ClusterID: "test", Reason: wire.Chord, Incarnation: p.inc + 1})
		},
		"suspicion": func(_ *world, p, witness *peer) {
			by, key := core.Origin{Node: witness.id, Incarnation: witness.inc}, fmt.Sprint("suspect:", p.id, ":", epoch+1)
			witness.send(frame(info(by, 1, key, fmt.Sprint(5*second), 1, hour), claim(by, 0, 1)))
		},
	} {
		for _, to := range []uint64{30, 40} {
			w, stays := nodeWithManualDials(t)
			c, goes := w.nodes[1].core, w.admitted(t, 11, 1, wire.Chord)
			goes.send(firstDescriptor(core.Origin{Node: goes.id, Incarnation: goes.inc}))
			began := w.now
			for range 8 {
				stays.send(frame(advert(o, 30)))
				goes.send(frame(advert(o, to)))
				w.idle(stays, second)
			}
			before := c.Lag()
			if before.Writes != to || before.Peer != goes.id || before.Since < began {
				t.Fatalf("before the %s, Lag = %+v, want %d writes of peer %d", name, before, to, goes.id)
			}
			goes.close()
			lose(w, goes, stays)
			w.idle(stays, second)
			if got, want := c.Lag(), (core.Lag{Writes: 30, Since: before.Since, Peer: stays.id, Stalled: true, Expected: true}); got != want {
				t.Errorf("after the %s of a peer with %d writes, Lag = %+v, want %+v", name, to, got, want)
			}
		}
	}
}

// TestLagIgnoresPeerThatNeverJoined checks that a peer which has crashed before it sent its descriptor causes no lag. No
// node will ever suspect it, and its writes are not queued behind the bulk data of other peers.
func TestLagIgnoresPeerThatNeverJoined(t *testing.T) {
	w, stays := nodeWithManualDials(t)
	w.idle(stays, 30*second) // the link proves that it works
	c, goes := w.nodes[1].core, w.admitted(t, 11, 1, wire.Chord)
	goes.send(frame(advert(core.Origin{Node: goes.id, Incarnation: goes.inc}, 1)))
	goes.close()
	o, large := core.Origin{Node: 20, Incarnation: 1}, strings.Repeat("x", 32<<10)
	for seq := range uint64(20) {
		stays.send(frame(info(o, seq+1, "large", large, 1, hour), claim(o, seq, seq+1)))
		w.idle(stays, second)
		if c.Lag() != (core.Lag{}) {
			t.Fatalf("after %d s, Lag = %+v, want none", seq+1, c.Lag())
		}
	}
}

// TestLagOutlastsLinkOfDialOnlyMember checks that a live member's adverts count while its link is down, even if it is dial-only.
func TestLagOutlastsLinkOfDialOnlyMember(t *testing.T) {
	w, stays := nodeWithPeer(t, func(c *core.Config) { c.MaxDialOnlyPeers = 1 })
	w.describe(1)
	w.idle(stays, 30*second) // the link proves that it works
	c, member, o := w.nodes[1].core, w.dialIn(t, 20, 1), core.Origin{Node: 20, Incarnation: 1}
	member.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, DialOnly: true, Incarnation: 1})
	value, err := (&gossippb.NodeDescriptor{NodeId: 20, DialOnly: true, Hubs: []*gossippb.Hub{{NodeId: stays.id, Incarnation: stays.inc}}}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	stays.send(firstDescriptor(core.Origin{Node: stays.id, Incarnation: stays.inc}))
	member.send(frame(info(o, 1, "node:20", string(value), 1, 0), claim(o, 0, 1)))
	for range 8 {
		member.send(frame(advert(o, 2)))
		w.idle(stays, second)
	}
	want := c.Lag()
	if want.Writes != 1 || want.Peer != member.id {
		t.Fatalf("with the link, Lag = %+v, want one write of peer %d", want, member.id)
	}
	member.close()
	w.idle(stays, 2*second)
	if c.Lag() != want {
		t.Errorf("without the link, Lag = %+v, want %+v", c.Lag(), want)
	}
}

// TestLagFromDigestsAlone lets links time out right after a handshake with differing digests.
func TestLagFromDigestsAlone(t *testing.T) {
	for _, c := range []struct {
		name           string
		links, working int
		want           bool
	}{
		{"one outage", 1, 0, false},
		{"every link fails", 3, 0, true},
		{"most links fail", 3, 1, true},
		{"half of the links fail", 2, 2, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(1, nil)
			w.start(1)
			var working []*peer
			for i := range c.working {
				working = append(working, w.admitted(t, uint64(30+i), 1, wire.Chord))
			}
			pass := func(seconds int) {
				for range seconds {
					w.run(second)
					for _, p := range working {
						p.ping()
						p.drop()
					}
				}
			}
			pass(15)
			began := w.now
			for i := range c.links {
				p := w.admitted(t, uint64(10+i), 1, wire.Chord)
				pass(2)
				w.run(second / 2)
				p.close()
				pass(2)
			}
			pass(3)
			want := core.Lag{}
			if c.want {
				want = core.Lag{Since: began, Stalled: true, Expected: true}
			}
			if got := w.nodes[1].core.Lag(); got != want {
				t.Errorf("Lag = %+v, want %+v", got, want)
			}
			pass(61)
			if got := w.nodes[1].core.Lag(); got != (core.Lag{}) {
				t.Errorf("a minute after the last failure, Lag = %+v, want none", got)
			}
		})
	}
}

// TestLagOutlastsLinkOfUnknownPeer checks that a node without a working link keeps counting the writes of a peer whose
// descriptor it lacks. That descriptor may be among the missing writes, so its absence does not show that the peer is gone.
func TestLagOutlastsLinkOfUnknownPeer(t *testing.T) {
	w, p := nodeWithManualDials(t)
	c, o := w.nodes[1].core, core.Origin{Node: 20, Incarnation: 1}
	for range 8 {
		p.send(frame(advert(o, 30)))
		w.idle(p, second)
	}
	want := c.Lag()
	if want.Writes != 30 || want.Peer != p.id {
		t.Fatalf("with the link, Lag = %+v, want 30 writes of peer %d", want, p.id)
	}
	p.close()
	w.run(5 * second)
	if got := c.Lag(); got != want {
		t.Errorf("without any link, Lag = %+v, want %+v", got, want)
	}

	other := w.admitted(t, 11, 1, wire.Chord)
	w.idle(other, 2*second)
	if got := c.Lag(); got != want {
		t.Errorf("with a new link to another peer, Lag = %+v, want %+v", got, want)
	}
	w.idle(other, 15*second) // the link proves that it works
	if got := c.Lag(); got != (core.Lag{}) {
		t.Errorf("with a working link to another peer, Lag = %+v, want none", got)
	}
}
