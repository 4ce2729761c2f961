package core_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// storedInfo returns an entry as if loaded from disk. Its timestamp is stamp nanoseconds after epoch.
func storedInfo(key, value string, stamp int64) *core.Record {
	return (&core.Record{From: core.FromBase, Born: 1}).WithBody(wire.Body{Stamp: wire.Stamp{Wall: epoch + stamp}}.With(key, value))
}

// A node starts with entries on disk and an unreachable seed. The entries must be readable locally after the first
// step. They must be published, as the node's own writes, only once it has given up looking for peers.
func TestStoredEntriesArePublishedOnceCaughtUp(t *testing.T) {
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
		t.Error("a caller gets a stored entry though the cluster may have a newer one")
	}
	w.run(10 * second)
	c.call(1)
	info := c.infos["k"]
	if info == nil || info.Value() != "v" || info.Node != 1 || info.Stamp.Wall != epoch+5 {
		t.Errorf("once the node is alone, a caller gets %+v, want v of node 1 with its old timestamp", info)
	}
	w.wantValid(t)
}

// Node 2 starts with a newer value on disk than node 1 has, and node 3 joins through node 2. All three must get the
// newer value promptly, without waiting for node 2 to catch up.
func TestStoredEntryReplacesOlderOne(t *testing.T) {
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

// All nodes start simultaneously, and only node 3 has an entry on disk. No node may report that it has caught up
// before it has that entry. Catching up is faster if the application is waiting for it and the resolvers return all
// nodes.
func TestCaughtUpIncludesOthersStoredEntries(t *testing.T) {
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
					t.Fatalf("the application waits: %t; node %d has caught up after %d ms, and is missing what node 3 has stored",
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

// A node leaves while it still has many stored entries to publish. It must not keep asking for immediate steps
// afterward.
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

// Every link of a node that had a store breaks right after the handshake. Because a peer does respond, the node
// must not conclude that it is the sole survivor and report that it has caught up.
func TestNodeWithFailingLinksIsNotSoleSurvivor(t *testing.T) {
	w := newWorld(2, func(cfg *core.Config) {
		if cfg.Node == 2 {
			cfg.Resolvers, cfg.HadStore = 1, true
		}
	})
	w.nodes[2].seeds = []wire.Addr{addrOf(1)}
	w.start(1)
	w.describe(1)
	const infos = 300 // more than fit in the first frame
	for i := range infos {
		w.add(1, fmt.Sprint("k", i), strings.Repeat("v", 100_000), 0)
	}
	w.start(2)
	w.describe(2)
	links := 0
	for began := w.now; w.now < began+shortrun.Size[int64](90, 10)*second; w.run(ms) {
		if len(w.conns) > links { // node 2 has dialed again
			links = len(w.conns)
			w.wire(1, 2).hold = true
			for len(w.wire(1, 2).out) == 0 {
				w.run(ms)
			}
			w.pass(1, 2)
			w.sever(1, 2)
		}
		if n := len(w.nodes[2].view); w.nodes[2].core.CaughtUp() && n < infos {
			t.Fatalf("after %d ms and %d links, the node reports that it has caught up, but has only %d keys", (w.now-began)/ms, links, n)
		}
	}
}

// A second node starts a little after the first, with entries on disk. The first node must have all of them by the
// time it reports that it has caught up.
func TestCaughtUpWaitsForRestoringPeer(t *testing.T) {
	for _, infos := range []int{1, shortrun.Size(20_000, 1000)} {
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
				t.Errorf("node 2 starts %d ms later with %d entries; node 1 has caught up after %d ms, with %d",
					later/ms, infos, took/ms, has)
			}
		}
	}
}

// A peer reports an impossibly large distance to the nearest caught-up node. The node must not overflow it and tell
// others that it has caught up itself.
func TestImpossibleHopsBehind(t *testing.T) {
	for _, behind := range []uint64{17, 20, 1 << 32, math.MaxUint64} {
		_, p := nodeWithPeer(t, func(c *core.Config) { c.Resolvers = 1 })
		p.send(wire.AppendPing(nil, wire.Ping{HopsBehind: behind}))
		p.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: 7, HopsBehind: behind}))
		answer := p.recv()
		for answer != nil && answer.Ping == nil {
			answer = p.recv()
		}
		if answer == nil || answer.Ping.HopsBehind < 8 {
			t.Errorf("a peer reports HopsBehind %d; the node responds with %+v, want HopsBehind of at least 8", behind, answer)
		}
	}
}

// A node's disk has more entries than its limit allows, followed by a tombstone. The tombstone must still be
// loaded.
func TestStoredTombstonesIgnoreEntryLimit(t *testing.T) {
	w := newWorld(1, func(cfg *core.Config) { cfg.Limits.Infos, cfg.Limits.Spare = 4, 0 })
	for i := range 9 {
		w.nodes[1].cfg.Stored = append(w.nodes[1].cfg.Stored, storedInfo(fmt.Sprint("k", i), "v", 5))
	}
	gone := (&core.Record{From: core.FromBase, Born: 1}).WithBody(wire.Body{Stamp: wire.Stamp{Wall: epoch}, State: wire.Tombstone, TTL: 24 * hour}.With("gone", ""))
	w.nodes[1].cfg.Stored = append(w.nodes[1].cfg.Stored, gone)
	w.start(1)
	if rec := w.nodes[1].core.Record("gone"); rec == nil || rec.State != wire.Tombstone {
		t.Errorf("the node holds %s, want the deletion", show(rec))
	}
	if got := w.countEvents(1, core.LimitHit); got != 1 {
		t.Errorf("%d LimitHit events, want 1", got)
	}
}

// The budget for deletions grows at a start only if those on disk exceed it. A node that is busy stops with a budget that is
// exactly full, and must not hold twice as many deletions after each restart.
func TestOnlyExcessOfStoredDeletionsExtendsBudget(t *testing.T) {
	const budget = 4
	for _, tt := range []struct {
		stored, want int
		isExposed    bool
	}{
		{stored: budget, want: budget},
		{stored: budget + 1, want: budget + 2},
		{stored: 8 * budget, want: 8 * budget, isExposed: true},
		{stored: 8*budget + 1, want: 8*budget + 2, isExposed: true},
	} {
		w := newWorld(1, func(cfg *core.Config) { cfg.Limits.Tombstones = budget })
		for i := range tt.stored {
			body := wire.Body{Stamp: wire.Stamp{Wall: epoch}, State: wire.Tombstone, TTL: 24 * hour, Exposed: tt.isExposed}.With(fmt.Sprint("gone", i), "")
			w.nodes[1].cfg.Stored = append(w.nodes[1].cfg.Stored, (&core.Record{From: core.FromBase, Born: -hour}).WithBody(body))
		}
		w.start(1)
		w.run(ms)
		w.add(1, "new", "v", 0)
		if tt.isExposed {
			depart(w, 7)
		}
		w.remove(1, "new")
		w.run(60 * second)
		c, got := w.nodes[1].core, 0
		for _, key := range c.Keys() {
			if c.Record(key).State == wire.Tombstone {
				got++
			}
		}
		if got != tt.want {
			t.Errorf("after %d stored deletions and a new one, the node holds %d, want %d", tt.stored, got, tt.want)
		}
	}
}

// Under the default limits, a node evicts tombstones as they age. It must have evicted them again by the end of its first step,
// however many they are, because a peer may send a versioned write of the key in the next one.
func TestForgottenTombstonesAreGoneAfterTheStart(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: fills the default budget for tombstones")
	}
	w := newWorld(1, func(cfg *core.Config) { cfg.Limits.Infos, cfg.Limits.Spare = 1<<20, 0 })
	cfg := &w.nodes[1].cfg
	retained := cfg.Limits.Retained()
	for i := range int64(retained) + 1 {
		body := wire.Body{Stamp: wire.Stamp{Wall: epoch - 48*hour + i}, State: wire.Tombstone}.With(fmt.Sprint("gone:", i), "")
		cfg.Stored = append(cfg.Stored, (&core.Record{From: core.FromBase, Born: i - 48*hour}).WithBody(body))
	}

	c := core.New(*cfg)
	c.Step(core.Now{Mono: 1, Wall: epoch}, core.Input{Kind: core.InStart})
	if got := len(slices.Collect(c.DeadRecords())); got != retained {
		t.Errorf("after its first step, the node holds %d tombstones, want %d", got, retained)
	}
}

// Two processes of a node share their store for a while. The records of the other process follow the same rule as those
// that a node starts with.
func TestOverdueRecordOfAnotherProcess(t *testing.T) {
	const version = epoch - 2*hour
	for _, tt := range []struct {
		name      string
		deletedAt int64
		want      string
	}{
		{name: "overdue", deletedAt: epoch - hour, want: "file"},
		{name: "still needed", deletedAt: epoch - second},
	} {
		for _, isWrittenFirst := range []bool{true, false} {
			w := newWorld(1, func(*core.Config) {})
			w.start(1)
			w.run(second)
			load := core.Command{Op: core.OpAdd, Key: "k", Value: "file", Stamp: wire.Stamp{Wall: version}}
			if isWrittenFirst {
				w.command(1, load)
			}

			body := wire.Body{Stamp: wire.Stamp{Wall: tt.deletedAt}, State: wire.Tombstone, TTL: 30 * second, Keep: 30 * second}
			bounded := (&core.Record{From: core.FromBase, Born: w.now}).WithBody(body.With("k", ""))
			w.do(1, core.Input{Kind: core.InStored, Stored: []*core.Record{bounded}})
			if !isWrittenFirst {
				w.command(1, load)
			}
			if got := valueOf(w.nodes[1].core.Record("k")); got != tt.want {
				t.Errorf("%s, written first: %v: the node has %q, want %q", tt.name, isWrittenFirst, got, tt.want)
			}
		}
	}
}

// The node has caught up, and has the same digest as its only seed. But digests omit the entries that have yet to be republished.
func TestNodeIsNotReadyWhileAPeerRestores(t *testing.T) {
	for _, tt := range []struct {
		name            string
		behind, toReady uint64
	}{
		{"the peer knows of no node that has caught up", 17, 0},
		{"the peer is catching up", 1, 17},
		{"the peer has caught up", 0, 17},
		{"a peer of the peer restores", 0, 18},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := joinedNode(t, false)
			c := w.nodes[1].core
			p.send(agreement(w, 0, 8)())
			keepUp(w, p, 10*second, agreement(w, tt.behind, tt.toReady))
			if !c.CaughtUp() || c.Ready() {
				t.Fatalf("CaughtUp() = %t and Ready() = %t, want true and false", c.CaughtUp(), c.Ready())
			}
			// The entries have been republished, and are on their way. The distance is an echo.
			keepUp(w, p, 2*second, func() []byte { return wire.AppendPing(nil, wire.Ping{Digest: c.Digest() + 1, HopsToReady: 19}) })
			if c.Ready() {
				t.Fatal("the node is ready, want it to compare its entries again")
			}
			keepUp(w, p, 2*second, agreement(w, 0, 8))
			wantReady(t, w, "with the republished entries", true)
		})
	}
}

// Until a node has republished its disk, no ping of its own may let a peer become ready.
func TestRestoringNodeSaysSo(t *testing.T) {
	type status struct{ behind, toReady uint64 }
	for _, tt := range []struct {
		name          string
		peer          status
		isInSync      bool
		during, after status
	}{
		{name: "it is catching up", peer: status{0, 8}, during: status{1, 17}, after: status{1, 17}},
		{name: "it has caught up", peer: status{0, 8}, isInSync: true, during: status{0, 17}, after: status{0, 8}},
		{name: "it is ready", peer: status{0, 0}, isInSync: true, during: status{0, 1}, after: status{0, 0}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w, p := joiningNode(t, 10, func(cfg *core.Config) {
				cfg.Resolvers = 1
				for i := range 600 { // three batches
					cfg.Stored = append(cfg.Stored, storedInfo(fmt.Sprint("k", i), "v", 5))
				}
			})
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Verdict: wire.Admitted})
			for i, want := range []status{tt.during, tt.after} {
				p.drop()
				id := uint64(100 + i)
				p.send(wire.AppendPing(nil, wire.Ping{Ask: true, ID: id, Same: tt.isInSync, HopsBehind: tt.peer.behind, HopsToReady: tt.peer.toReady}))
				pings := p.recvAll().pings
				at := slices.IndexFunc(pings, func(q wire.Ping) bool { return q.ID == id })
				if at < 0 {
					t.Fatalf("the node sends %+v, want a response to ping %d", pings, id)
				}
				if got := (status{pings[at].HopsBehind, pings[at].HopsToReady}); got != want {
					t.Errorf("response %d has %+v, want %+v", i, got, want)
				}
				w.run(100 * ms)
			}
		})
	}
}
