package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// A parent sends the first fragment of a frame and then falls silent, while a peer advertises a missing write. That is
// normal on a slow link. But a parent that is stopping may have exited, and lost its network before the node saw the link
// close. Waiting for the link to time out would let a sender of events overwrite those that the node is missing.
func TestGraftDoesNotWaitForStoppingParent(t *testing.T) {
	stop := func(p *peer) { p.send(wire.AppendPing(nil, wire.Ping{Stopping: true})) }
	beginFrame := func(p *peer) { p.send(wire.AppendFragment(nil, make([]byte, 50_000), 1, 0, 1024)) }
	advertiseNext := func(tr *tree, p *peer) { tr.advertise(p, tr.seq+1, 3) }
	for _, tt := range []struct {
		name      string
		steps     func(*tree)
		wantGraft bool
	}{
		{"the parent stays", func(tr *tree) {
			beginFrame(tr.parent)
			advertiseNext(tr, tr.peer)
		}, false},
		{"the parent is stopping", func(tr *tree) {
			stop(tr.parent)
			beginFrame(tr.parent)
			advertiseNext(tr, tr.peer)
		}, true},
		{"the parent begins to stop while the node waits", func(tr *tree) {
			beginFrame(tr.parent)
			advertiseNext(tr, tr.peer)
			tr.run(100 * ms)
			stop(tr.parent)
		}, true},
		{"the stopping parent has advertised the write too", func(tr *tree) {
			stop(tr.parent)
			beginFrame(tr.parent)
			advertiseNext(tr, tr.parent)
			advertiseNext(tr, tr.peer)
		}, true},
		{"only the stopping parent has the write", func(tr *tree) {
			stop(tr.parent)
			beginFrame(tr.parent)
			advertiseNext(tr, tr.parent)
		}, false},
		{"the stopping parent has more writes than the peer", func(tr *tree) {
			stop(tr.parent)
			beginFrame(tr.parent)
			tr.advertise(tr.parent, tr.seq+2, 1)
			advertiseNext(tr, tr.peer)
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tr := newTree(t, nil)
			tt.steps(tr)
			tr.run(500 * ms)
			toPeer, toParent := tr.peer.recvAll().grafts, tr.parent.recvAll().grafts
			if got := len(toPeer) > 0; got != tt.wantGraft {
				t.Errorf("the peer is grafted within 500 ms: %v, want %v", got, tt.wantGraft)
			}
			if !tt.wantGraft && len(toParent) > 0 {
				t.Errorf("the parent gets the grafts %+v, want none", toParent)
			}
		})
	}
}
