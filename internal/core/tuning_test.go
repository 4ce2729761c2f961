package core_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Each test in this file shows the benefit of a value in tuning.go that no other test measures.

func TestFewNeighborsSuspectCrashedNode(t *testing.T) {
	const nodes = 8
	w := newWorld(nodes, nil)
	w.latency = ms
	w.assemble(nodes, 0)
	neighbors := len(w.nodes[1].core.Links())
	w.crash(1)
	w.run(2 * second)
	suspicions := 0
	for i := 2; i <= nodes; i++ {
		suspicions += countEventsOf(w, i, core.Suspecting, 1)
	}
	if neighbors < 4 || suspicions < 1 || suspicions > 2 {
		t.Errorf("%d neighbors write %d suspicions, want at least 4 neighbors and 1 or 2 suspicions", neighbors, suspicions)
	}
}

func TestFastLinkSendsFramesWhole(t *testing.T) {
	w := linkedPair(nil)
	n, fragments := withLines(w, 100<<20), 0
	n.tap = func(_, _ int, f *wire.Frame) {
		if f.Fragment != nil {
			fragments++
		}
	}
	for i := range 200 {
		w.add(1, fmt.Sprint(i), strings.Repeat("x", 10<<10), 0)
	}
	n.run(second)
	agree(t, w, 1, 2)
	if fragments > 50 {
		t.Errorf("a burst of 2 MB takes %d fragments, want at most 50", fragments)
	}
}

func TestNodesWithEqualDisksShareRepublishing(t *testing.T) {
	const nodes, keys = 3, 1500
	w := newWorld(nodes, func(c *core.Config) { c.Resolvers = 1 })
	w.latency = ms
	for i := 1; i <= nodes; i++ {
		for k := range keys { // each node starts at a different key
			w.nodes[i].cfg.Stored = append(w.nodes[i].cfg.Stored, storedInfo(fmt.Sprint((k+i*keys/nodes)%keys), "v", 5))
		}
	}
	w.assemble(nodes, 0)
	w.run(5 * second)
	writes := uint64(0)
	for _, seq := range w.nodes[1].core.Marks() {
		writes += seq
	}
	if writes < keys || writes > 2*keys {
		t.Errorf("%d nodes republish %d keys in %d writes, want %d to %d", nodes, keys, writes, keys, 2*keys)
	}
}

func TestSuccessorIsSoughtAmongManyStoppedMembers(t *testing.T) {
	const members = 200
	w, p := nodeWithManualDials(t)
	addMembers(w, p, members)
	p.close()
	w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{Op: core.OpLeave}})
	w.run(2 * second)
	dialed := map[wire.Addr]bool{}
	for _, d := range w.takeDials(1) {
		dialed[d.Addr] = true
	}
	if len(dialed) < members {
		t.Errorf("the node gives up after dialing %d of %d members that do not respond", len(dialed), members)
	}
}

func TestMarksOfManyOriginsCostLittle(t *testing.T) {
	const origins, seconds = 1000, 300
	w, p := nodeWithPeer(t, nil)
	for id := range uint64(origins) {
		o := core.Origin{Node: 100 + id, Incarnation: uint64(epoch)}
		p.send(frame(info(o, 1, fmt.Sprint(id), "v", 1, 0), claim(o, 0, 1)))
	}
	bytes := 0
	for range seconds { // the digests never match, as on a busy link
		w.run(second)
		p.ping()
		for f := p.recv(); f != nil; f = p.recv() {
			if len(f.Marks) > 0 {
				bytes += f.Size
			}
			if f.Ping != nil && f.Ping.Ask {
				p.send(wire.AppendPing(nil, wire.Ping{ID: f.Ping.ID, Digest: 1}))
			}
		}
	}
	if bytes == 0 || bytes > 250*seconds {
		t.Errorf("version vectors cost %d B/s, want 1 to 250", bytes/seconds)
	}
}

func TestEntryOfDepartedWriterIsAwaited(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	o := core.Origin{Node: 20, Incarnation: 100}
	marker := wire.Withheld{Key: "k", NodeID: o.Node, Incarnation: o.Incarnation, Seq: 1, KeySize: 1, ValueSize: 100, Stamp: wire.Stamp{Wall: epoch}}
	p.send(claim(o, 0, 1)(wire.AppendWithheld(nil, marker)))
	w.idle(p, 5*second)
	if !w.nodes[1].core.AwaitsWithheld() {
		t.Error("the node gives up the entry before it has had time to dial other members")
	}
	w.idle(p, 60*second)
	if !w.nodes[1].core.AwaitsWithheld() {
		t.Error("the node gives up the entry without a bootstrap")
	}
	w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{Op: core.OpBootstrap}})
	if w.nodes[1].core.AwaitsWithheld() {
		t.Error("the node still waits for an entry that no member has")
	}
}
