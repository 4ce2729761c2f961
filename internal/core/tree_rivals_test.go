package core_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// sendReassembled delivers a frame to the node as if it had arrived in fragments.
func (p *peer) sendReassembled(b []byte) {
	p.t.Helper()
	f, err := decode(b)
	if err != nil {
		p.t.Fatal(err)
	}
	f.Reassembled = true
	p.w.do(p.to, core.Input{Kind: core.InFrame, Link: p.link(), Frame: f})
}

// A second peer sends the backlog that the parent is delivering (rule S6).
func TestSecondSenderOfBacklogIsPruned(t *testing.T) {
	beginFrame := func(p *peer) { p.send(wire.AppendFragment(nil, make([]byte, 50_000), 1, 0, 1024)) }
	stop := func(p *peer) { p.send(wire.AppendPing(nil, wire.Ping{Stopping: true})) }
	repeat := func(tr *tree) { tr.peer.sendReassembled(frame(graftResponse(tr.writer, tr.seq-2, tr.seq))) }
	for _, tt := range []struct {
		name      string
		steps     func(*tree)
		wantPrune bool
	}{
		{"a repair of known writes", func(tr *tree) {
			beginFrame(tr.parent)
			repeat(tr)
		}, true},
		{"a push with a known and a new write", func(tr *tree) {
			beginFrame(tr.parent)
			tr.peer.sendReassembled(frame(claim(tr.writer, tr.seq-1, tr.seq+1)))
		}, true},
		{"a repair with only new writes", func(tr *tree) {
			beginFrame(tr.parent)
			tr.peer.sendReassembled(frame(graftResponse(tr.writer, tr.seq, tr.seq+1)))
		}, false},
		{"a small repair", func(tr *tree) {
			beginFrame(tr.parent)
			tr.peer.send(frame(graftResponse(tr.writer, tr.seq-2, tr.seq)))
		}, false},
		{"the parent is idle", repeat, false},
		{"the parent is stopping", func(tr *tree) {
			stop(tr.parent)
			beginFrame(tr.parent)
			repeat(tr)
		}, false},
		{"the peer is stopping", func(tr *tree) {
			beginFrame(tr.parent)
			stop(tr.peer)
			repeat(tr)
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tr := newTree(t, nil)
			tt.steps(tr)
			tr.run(50 * ms)
			if got := tr.peer.recvAll(); len(got.prunes) > 0 != tt.wantPrune {
				t.Errorf("the peer receives %v; want a prune: %v", got, tt.wantPrune)
			}
			tr.wantParents(tr.parent, nil)
		})
	}
}
