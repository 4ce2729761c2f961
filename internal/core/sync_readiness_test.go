package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestBootstrapEndsTheWaitForAPeersDisk(t *testing.T) {
	w, p := joinedNode(t, false)
	p.send(agreement(w, 0, 8)())
	isRestoring := agreement(w, 0, 17)
	keepUp(w, p, 5*second, isRestoring)
	if w.nodes[1].core.Ready() {
		t.Fatal("the node is ready, want it to wait for the entries of its peer")
	}
	w.command(1, core.Command{Op: core.OpBootstrap})
	keepUp(w, p, 2*second, isRestoring)
	wantReady(t, w, "after the bootstrap", true)
}

// The timers are so short that the node checks its readiness several times while it republishes.
func TestBootstrapDoesNotEndTheWaitForItsOwnDisk(t *testing.T) {
	w, p := joiningNode(t, 10, func(cfg *core.Config) {
		cfg.Resolvers, cfg.Timers.Ping, cfg.Timers.Graft = 1, 4*ms, ms
		for i := range 4000 {
			cfg.Stored = append(cfg.Stored, storedInfo(fmt.Sprint("k", i), "v", 5))
		}
	})
	c := w.nodes[1].core
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
	w.command(1, core.Command{Op: core.OpBootstrap})
	for end := w.now + second; w.now < end && !c.Ready(); w.run(ms) {
		p.send(agreement(w, 0, 8)())
		p.drop()
	}
	if !c.Ready() || !c.Restored() {
		t.Errorf("Ready() = %t with %d entries left to republish, want true and none", c.Ready(), c.Republishing())
	}
}

// A node does not wait again for seeds that it had found before its resolvers were replaced. That must not shorten its wait for a
// ready node of which it hears during the lookup.
func TestWordOfAReadyNodeOutlastsALookup(t *testing.T) {
	w, p := joinedNode(t, false)
	n, noneReady := &w.nodes[1], agreement(w, 0, 8)
	keepUp(w, p, 3*second/2, noneReady)

	resolves := n.resolves
	w.step(1, core.Input{Kind: core.InCommand, Command: &core.Command{Op: core.OpResolvers, Resolvers: 1}})
	if n.resolves == resolves {
		t.Fatal("the node has not begun a lookup")
	}
	w.todo = nil // withholds the result
	p.send(agreement(w, 0, 2)())
	keepUp(w, p, 2*second, noneReady)
	w.do(1, core.Input{Kind: core.InResolved, Addrs: n.seeds, Others: n.others})

	keepUp(w, p, 10*second, noneReady)
	if n.core.Ready() {
		t.Fatal("the node is ready 12 s after word of a ready node, want it to wait for 15 s")
	}
	keepUp(w, p, 8*second, noneReady)
	wantReady(t, w, "after the wait", true)
}
