package core_test

import (
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// fullPing returns the ping of a ready peer that has dropped entries, and knows of no complete node. If id is not 0, the ping
// is a response.
func fullPing(id uint64) wire.Ping { return wire.Ping{ID: id, HopsBehind: 8, Full: true} }

// shed closes the link as a peer does that has enough others.
func (p *peer) shed() { p.send(wire.AppendBye(nil, wire.Bye{})) }

// awaitGraft advances time until p gets a graft of backlogOrigin. It returns the ID of the ping that accompanies the
// graft, or 0.
func awaitGraft(t *testing.T, w *world, p *peer) (ping uint64) {
	t.Helper()
	for range 1000 {
		for f := p.recv(); f != nil; f = p.recv() {
			if !slices.ContainsFunc(f.Grafts, func(g wire.Graft) bool { return g.NodeID == backlogOrigin.Node }) {
				continue
			}
			if f.Ping == nil {
				return 0
			}
			return f.Ping.ID
		}
		w.run(ms)
	}
	t.Fatalf("peer %d gets no graft", p.id)
	return 0
}

// A full peer has a mark that the node cannot reach, and closes the link. The node then agrees with a complete peer. It must
// wait for the full peer if, and only if, that peer may still have entries to send.
func TestMarksOfLostFullPeer(t *testing.T) {
	respond := func(p *peer, id uint64) { p.send(wire.AppendPing(nil, fullPing(id))) }
	for _, tt := range []struct {
		name      string
		grafted   func(t *testing.T, w *world, p, q *peer, ping uint64)
		wantReady bool
	}{
		{name: "it has sent everything", wantReady: true, grafted: func(_ *testing.T, _ *world, p, _ *peer, ping uint64) {
			respond(p, ping)
		}},
		{name: "the graft has not arrived", grafted: func(_ *testing.T, _ *world, p, _ *peer, ping uint64) {
			respond(p, 0)
			respond(p, max(ping, 1)-1)
		}},
		{name: "it is sending entries", grafted: func(_ *testing.T, _ *world, p, _ *peer, ping uint64) {
			p.send(wire.AppendPing(frame(info(backlogOrigin, 2, "k", "v", 1, 0)), fullPing(ping)))
		}},
		{name: "its response overtakes bulk data", grafted: func(_ *testing.T, _ *world, p, _ *peer, ping uint64) {
			p.send(frame(info(backlogOrigin, 2, "k", string(make([]byte, 50_000)), 1, 0)))
			respond(p, ping)
		}},
		{name: "a prune may have canceled the push", grafted: func(t *testing.T, w *world, p, q *peer, ping uint64) {
			q.send(frame(advert(backlogOrigin, 1000)))
			for range 1000 {
				if len(p.recvAll().prunes) > 0 {
					respond(p, ping+1) // the response to a later ping
					return
				}
				w.run(ms)
			}
			t.Fatal("the peer gets no prune")
		}},
		{name: "it has later writes", grafted: func(_ *testing.T, _ *world, p, _ *peer, ping uint64) {
			respond(p, ping)
			p.send(frame(advert(backlogOrigin, 1001)))
		}},
		{name: "it is no longer full", grafted: func(_ *testing.T, _ *world, p, _ *peer, ping uint64) {
			respond(p, ping)
			p.ping()
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := joinedNode(t, false)
			q := w.admitted(t, 11, 1, wire.Chord)
			respond(p, 0)
			p.send(wire.AppendMarksEnd(frame(mark(backlogOrigin, 1000))))
			tt.grafted(t, w, p, q, awaitGraft(t, w, p))
			p.shed()
			keepUp(w, q, second, agreement(w, 0, 0))
			wantReady(t, w, "in sync with a complete peer", tt.wantReady)
			if got := w.nodes[1].core.IsInterrupted(); got == tt.wantReady {
				t.Errorf("IsInterrupted() = %t, want %t", got, !got)
			}
		})
	}
}

// The remaining peer is full, and does not know of the writes that a healthy peer had when it closed its link.
func TestFullPeerDoesNotReplaceLostPeer(t *testing.T) {
	w, p := joinedNode(t, false)
	q := w.admitted(t, 11, 1, wire.Chord)
	inSync := func() []byte {
		ping := fullPing(0)
		ping.Digest = w.nodes[1].core.Digest()
		return wire.AppendPing(nil, ping)
	}
	p.send(wire.AppendMarksEnd(frame(mark(backlogOrigin, 1000))))
	p.shed()
	keepUp(w, q, 2*second, inSync)
	wantReady(t, w, "without the writes", false)
	if w.nodes[1].core.IsInterrupted() {
		t.Error("IsInterrupted() = true, although the node dials other members and will not wait a minute")
	}
	q.send(frame(claim(backlogOrigin, 0, 1000)))
	keepUp(w, q, second, inSync)
	wantReady(t, w, "with the writes", true)
}

// A node whose peers are full looks for the missing writes at their writer, and dials nobody if none are missing. Its second
// peer has sent no marks yet, so it is not ready in any case.
func TestNodeBehindFullPeerDialsWriter(t *testing.T) {
	for _, tt := range []struct {
		name      string
		mark      uint64 // the first peer's mark for the writer, or 0 if it sends no marks
		wantDials int
	}{
		{name: "writes are missing", mark: 5, wantDials: 1},
		{name: "no writes are missing", mark: 1},
		{name: "no marks have arrived", wantDials: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := joinedNode(t, false)
			q := w.admitted(t, 11, 1, wire.Chord)
			addMembers(w, p, 20)
			writer := core.Origin{Node: 1010, Incarnation: 1}
			for dialsTo(w, 1, int(writer.Node)) > 0 { // the overlay has dialed some members already
				writer.Node++
			}
			w.takeDials(1)
			keepUp(w, p, 3*second, func() []byte {
				b := wire.AppendPing(nil, fullPing(0))
				q.send(b)
				if tt.mark == 0 || w.now < 2500*ms { // the node asks for the marks after a ping interval
					return b
				}
				return wire.AppendMarksEnd(mark(writer, tt.mark)(b))
			})
			dials := w.takeDials(1)
			if len(dials) != tt.wantDials {
				t.Fatalf("the node dials %+v, want %d dials", dials, tt.wantDials)
			}
			if tt.mark > 1 && dials[0].Addr != addrOf(writer.Node) {
				t.Errorf("the node dials %v, want the writer at %v", dials[0].Addr, addrOf(writer.Node))
			}
		})
	}
}
