package core_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// storedInfo returns an info that was on disk, with its stamp in nanoseconds after the epoch.
func storedInfo(key, value string, stamp int64) *core.Record {
	return &core.Record{Body: wire.Body{Stamp: wire.Stamp{Wall: epoch + stamp}}.With(key, value), From: core.FromBase, Born: 1}
}

// TestStoredInfosAreToldOnceCaughtUp starts a node with stored infos, whose seed does not answer. It has them
// in its first step. A caller gets them once the node has found nobody, and from then on as those of the
// node.
func TestStoredInfosAreToldOnceCaughtUp(t *testing.T) {
	w := newWorld(1, func(cfg *core.Config) { cfg.Resolvers = 1 })
	w.nodes[1].seeds = []wire.Addr{addrOf(9)}
	w.nodes[1].cfg.Stored = []*core.Record{storedInfo("k", "v", 5)}
	w.start(1)
	if rec := w.nodes[1].view["k"]; rec == nil || rec.Value() != "v" {
		t.Fatalf("after the start, the node has %v under k, want v", rec)
	}
	c := w.client(t, 7)
	p := c.ask(1)
	w.run(second)
	c.take(p)
	if c.infos["k"] != nil {
		t.Error("a caller gets a stored info though the network may have a newer one")
	}
	w.run(10 * second)
	c.call(1)
	info := c.infos["k"]
	if info == nil || info.Value() != "v" || info.Node != 1 || info.Stamp.Wall != epoch+5 {
		t.Errorf("once the node is alone, a caller gets %+v, want v of node 1 with its old stamp", info)
	}
	w.wantValid(t)
}

// TestStoredInfoMeetsOlderOne has node 2 begin with a newer value than node 1 has, while node 3 can reach the
// network only through node 2. All get the newer one, before node 2 has caught up.
func TestStoredInfoMeetsOlderOne(t *testing.T) {
	w := newWorld(3, func(cfg *core.Config) {
		if cfg.Node != 1 {
			cfg.Resolvers = 1
		}
	})
	w.nodes[2].seeds, w.nodes[3].seeds = []wire.Addr{addrOf(1)}, []wire.Addr{addrOf(2)}
	w.start(1)
	w.add(1, "k", "old", 0)
	w.nodes[2].cfg.Stored = []*core.Record{storedInfo("k", "new", hour)}
	w.start(2, 3)
	w.run(100 * ms)
	for i := 1; i <= 3; i++ {
		if rec := w.nodes[i].view["k"]; rec == nil || rec.Value() != "new" {
			t.Errorf("node %d has %v under k, want new", i, rec)
		}
	}
	w.run(10 * second)
	w.wantValid(t)
}

// TestCaughtUpMeansWhatOthersStored starts all nodes of a network at once. Only node 3 has an info on disk.
// No node says that it has caught up before it has that info: whether an application waits and the
// resolvers say that they have named all, or neither.
func TestCaughtUpMeansWhatOthersStored(t *testing.T) {
	for _, waits := range []bool{false, true} {
		w := newWorld(5, func(cfg *core.Config) { cfg.Resolvers = 1 })
		for i := range w.nodes {
			w.nodes[i].seeds = []wire.Addr{addrOf(1), addrOf(2), addrOf(3)}
			if waits {
				w.nodes[i].others = core.AllOthers
			}
		}
		w.nodes[3].cfg.Stored = []*core.Record{storedInfo("k", "v", 5)}
		w.start(1, 2, 3, 4, 5)
		for i := 1; i <= 5; i++ {
			w.describe(i)
			if waits {
				w.command(i, core.Command{Op: core.OpCatchUp})
			}
		}
		began, done := w.now, 0
		for ; done < 5 && w.now < began+30*second; w.run(ms) {
			done = 0
			for i := 1; i <= 5; i++ {
				if !w.nodes[i].core.CaughtUp() {
					continue
				}
				done++
				if rec := w.nodes[i].view["k"]; rec == nil || rec.Value() != "v" {
					t.Fatalf("the application waits: %t; node %d has caught up after %d ms, and lacks what node 3 has stored",
						waits, i, (w.now-began)/ms)
				}
			}
		}
		most := 6 * second
		if waits {
			most = 1500 * ms
		}
		if took := w.now - began; took > int64(most) {
			t.Errorf("the application waits: %t; all have caught up after %d ms, want %d at most", waits, took/ms, most/ms)
		}
		w.wantValid(t)
	}
}

// TestLeaveWhileRestoring has a node leave that has many stored infos to write. It rests after that.
func TestLeaveWhileRestoring(t *testing.T) {
	w := newWorld(1, nil)
	for i := range 1000 {
		w.nodes[1].cfg.Stored = append(w.nodes[1].cfg.Stored, storedInfo(fmt.Sprint("k", i), "v", 5))
	}
	w.start(1)
	w.describe(1)
	w.command(1, core.Command{Op: core.OpLeave})
	w.now += 10 * ms
	w.do(1, core.Input{Kind: core.InDeadline})
	if next := w.nodes[1].next; next != 0 && next <= w.now+ms {
		t.Errorf("the node wants another step %d ns after the last one", next-w.now)
	}
}

// TestCutOffIsNotAlone starts a node that had a store, and breaks each link once its peer has admitted it.
// The node does not say that it is the last one: somebody answers.
func TestCutOffIsNotAlone(t *testing.T) {
	w := newWorld(2, func(cfg *core.Config) {
		if cfg.Node == 2 {
			cfg.Resolvers, cfg.HadStore = 1, true
		}
	})
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1)
	w.describe(1)
	const infos = 300 // more than the first frame has
	for i := range infos {
		w.add(1, fmt.Sprint("k", i), strings.Repeat("v", 100_000), 0)
	}
	w.start(2)
	w.describe(2)
	links := 0
	for began := w.now; w.now < began+workload[int64](90, 10)*second; w.run(ms) {
		if len(w.conns) > links { // node 1 is the one that was dialled
			links = len(w.conns)
			w.wire(1, 2).hold = true
			for len(w.wire(1, 2).out) == 0 {
				w.run(ms)
			}
			w.pass(1, 2)
			w.sever(1, 2)
		}
		if n := len(w.nodes[2].view); w.nodes[2].core.CaughtUp() && n < infos {
			t.Fatalf("after %d ms and %d links, the node says that it has all, and has %d keys", (w.now-began)/ms, links, n)
		}
	}
}

// TestCaughtUpWaitsForWhoRestores starts a second node some time after the first one, with infos on disk. The
// first one has all of them when it says that it has caught up, unless it did so before it heard of the
// second one.
func TestCaughtUpWaitsForWhoRestores(t *testing.T) {
	for _, infos := range []int{1, workload(20_000, 1000)} {
		for _, later := range []int64{0, 2500 * ms, 4500 * ms} {
			w := newWorld(2, func(cfg *core.Config) { cfg.Resolvers = 1 })
			for i := range w.nodes {
				w.nodes[i].seeds = []wire.Addr{addrOf(1), addrOf(2), addrOf(9)}
			}
			for i := range infos {
				w.nodes[2].cfg.Stored = append(w.nodes[2].cfg.Stored, storedInfo(fmt.Sprint("k", i), "v", 5))
			}
			w.start(1)
			w.describe(1)
			began := w.now
			w.run(later + 1)
			w.start(2)
			w.describe(2)
			for !w.nodes[1].core.CaughtUp() && w.now < began+60*second {
				w.run(10 * ms)
			}
			has := 0
			for _, rec := range w.nodes[1].view {
				if rec.Value() == "v" {
					has++
				}
			}
			if took := w.now - began; has != infos || took > 15*second {
				t.Errorf("node 2 starts %d ms later with %d infos; node 1 has caught up after %d ms, with %d",
					later/ms, infos, took/ms, has)
			}
		}
	}
}

// TestHostileTrail has a peer say an impossible distance to the next node that has caught up. The node does
// not tell others that it has caught up itself.
func TestHostileTrail(t *testing.T) {
	for _, behind := range []uint64{17, 20, 1 << 32, math.MaxUint64} {
		_, p := nodeWithPeer(t, func(c *core.Config) { c.Resolvers = 1 })
		p.send(wire.AppendPing(nil, wire.Ping{HopsBehind: behind}))
		p.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 7, HopsBehind: behind}))
		answer := p.recv()
		for answer != nil && answer.Ping == nil {
			answer = p.recv()
		}
		if answer == nil || answer.Ping.HopsBehind < 8 {
			t.Errorf("a peer says %d; the node answers %+v, want that nobody has caught up", behind, answer)
		}
	}
}

// TestDeletionsOnDiskNeedNoRoom has a node start with more infos on its disk than it takes. It still has the
// deletion behind them.
func TestDeletionsOnDiskNeedNoRoom(t *testing.T) {
	w := newWorld(1, func(cfg *core.Config) { cfg.Limits.Infos, cfg.Limits.Spare = 4, 0 })
	for i := range 9 {
		w.nodes[1].cfg.Stored = append(w.nodes[1].cfg.Stored, storedInfo(fmt.Sprint("k", i), "v", 5))
	}
	gone := &core.Record{Body: wire.Body{Stamp: wire.Stamp{Wall: epoch}, State: wire.Tombstone, TTL: 24 * hour}.With("gone", ""), From: core.FromBase, Born: 1}
	w.nodes[1].cfg.Stored = append(w.nodes[1].cfg.Stored, gone)
	w.start(1)
	if rec := w.nodes[1].core.Record("gone"); rec == nil || rec.State != wire.Tombstone {
		t.Errorf("the node holds %s, want the deletion", show(rec))
	}
	if got := w.countEvents(1, core.LimitHit); got != 1 {
		t.Errorf("%d events say that there is no room, want one", got)
	}
}
