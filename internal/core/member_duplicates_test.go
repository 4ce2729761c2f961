package core_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// nodesWithOneID returns a world of n nodes in which nodes first through n all have the node ID first. The nodes
// before them are the seeds.
func nodesWithOneID(n, first int, seed uint64) *world {
	w := newWorld(n, func(c *core.Config) {
		c.Seed += seed
		if c.Node > uint64(first) {
			c.Node = uint64(first)
		}
		c.Instance = 1 + (c.Instance*0x9e3779b97f4a7c15+seed*0xbf58476d1ce4e5b9)>>8
	})
	for i := range w.nodes {
		for j := 1; j < first; j++ {
			w.nodes[i].seeds = append(w.nodes[i].seeds, addrOf(uint64(j)))
		}
	}
	return w
}

// launch starts process i, which publishes a descriptor with its configured ID and its own address.
func (w *world) launch(i int) {
	w.start(i)
	if w.nodes[i].up {
		value := strings.ReplaceAll(descriptor(w.nodes[i].cfg.Node), addrOf(w.nodes[i].cfg.Node).Address, addrOf(uint64(i)).Address)
		w.command(i, core.Command{Op: core.OpDescriptor, Node: w.nodes[i].cfg.Node, Key: fmt.Sprint("node:", w.nodes[i].cfg.Node), Value: value})
	}
}

// running returns the indexes of the running nodes, starting at first.
func (w *world) running(first int) (ids []int) {
	for i := first; i < len(w.nodes); i++ {
		if w.nodes[i].up {
			ids = append(ids, i)
		}
	}
	return ids
}

// suspend pauses node i's process. Its links stay open, but it neither sends nor receives.
func (w *world) suspend(i int) {
	w.nodes[i].up = false
	w.hold(i, true)
}

// wake resumes a suspended node. If deadline is true, the node handles its overdue deadline before the frames that
// arrived in the meantime.
func (w *world) wake(i int, deadline bool) {
	w.nodes[i].up = true
	if deadline {
		w.do(i, core.Input{Kind: core.InDeadline})
	}
	w.hold(i, false)
}

// hold pauses or resumes delivery on all of node i's links.
func (w *world) hold(i int, hold bool) {
	for k := range w.conns {
		if e := &w.conns[k].ends; e[0].node == i || e[1].node == i {
			e[0].hold, e[1].hold = hold, hold
		}
	}
}

// A process starts with an ID that is in use. It must stop within five seconds and report the address of the first
// process, which must keep its links and report the duplicate. This must hold even with a slow clock or a copied
// disk.
func TestLaterProcessWithSameIDStops(t *testing.T) {
	for _, tt := range []struct {
		name   string
		skew   int64
		stored bool // whether the later process has a copy of the first one's disk
		others int
	}{
		{"the clock is right", 0, false, 2},
		{"a copied disk", 0, true, 2},
		{"a copied disk and a clock at 1970", -epoch, true, 2},
		{"an empty disk and a clock at 1970", -epoch, false, 2},
		{"nobody else is there", 0, false, 0},
		{"nobody else is there, and a clock at 1970", -epoch, false, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for seed := range shortrun.Size[uint64](10, 2) {
				first := tt.others + 1
				w := nodesWithOneID(first+1, first, seed)
				w.nodes[first+1].seeds = append(w.nodes[first+1].seeds, addrOf(uint64(first)))
				for i := 1; i <= first; i++ {
					w.launch(i)
				}
				w.run(60 * second)
				old, later := &w.nodes[first], &w.nodes[first+1]
				old.events = nil
				later.skew = tt.skew
				if tt.stored {
					later.stored = old.stored
				}
				w.launch(first + 1)
				w.run(5 * second)
				if later.fatal != wire.DuplicateNode || later.rival != addrOf(uint64(first)) || !old.up {
					t.Fatalf("seed %d: the later process stops for reason %d and names %v, and the first runs: %t; want a duplicate that names the first, which runs", seed, later.fatal, later.rival, old.up)
				}
				if w.countEvents(first, core.LinkDown) > 0 {
					t.Errorf("seed %d: the first has lost a link: %+v", seed, old.events)
				}
				told := 0
				for _, e := range old.events {
					if e.Kind == core.DuplicateID && e.Addr == addrOf(uint64(first+1)) {
						told++
					}
				}
				if told != 1 {
					t.Errorf("seed %d: %d events name the address of the later process, want 1: %+v", seed, told, old.events)
				}
				w.run(5 * second)
				for i := 1; i <= first; i++ {
					r := w.nodes[i].core.Record(fmt.Sprint("node:", first))
					if live(r) == nil || !strings.Contains(r.Value(), addrOf(uint64(first)).Address) {
						t.Errorf("seed %d: node %d has %s, want the descriptor of the first", seed, i, show(r))
					}
				}
			}
		})
	}
}

func TestOneOfManyProcessesWithSameIDSurvives(t *testing.T) {
	for _, tt := range []struct {
		name   string
		apart  int64
		skew   int64
		stored uint64
		others int
		copies int
		isFull bool // whether the other nodes are at their entry limit
	}{
		{"two at one instant", 0, 0, 0, 2, 2, false},
		{"five at one instant", 0, 0, 0, 3, 5, false},
		{"five of one disk with clocks at 1970", 0, -epoch, uint64(epoch), 3, 5, false},
		{"five of one disk with clocks at 1970, a second apart", second, -epoch, uint64(epoch), 3, 5, false},
		{"five within some latencies", 3 * ms, 0, 0, 3, 5, false},
		{"five in a full cluster", 3 * ms, 0, 0, 3, 5, true},
		{"two that know only each other", 0, 0, 0, 0, 2, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for seed := range shortrun.Size[uint64](20, 2) {
				first := tt.others + 1
				w := nodesWithOneID(tt.others+tt.copies, first, seed)
				if tt.isFull {
					for i := range w.nodes {
						w.nodes[i].cfg.Limits.Infos, w.nodes[i].cfg.Limits.Spare = 20, 5
					}
				}
				for i := 1; i < first; i++ {
					w.launch(i)
				}
				w.run(10 * second)
				for i := 0; tt.isFull && w.add(1, fmt.Sprint("k", i), "v", 0) != core.LimitReached; i++ {
				}
				for i := first; i < len(w.nodes); i++ {
					if tt.others == 0 {
						w.nodes[i].seeds = []wire.Addr{addrOf(1), addrOf(2)}
					}
					w.nodes[i].skew, w.nodes[i].stored = tt.skew, tt.stored
					w.launch(i)
					w.run(tt.apart)
				}
				w.run(5 * second)
				one := w.running(first)
				w.run(30 * second)
				if got := w.running(first); len(got) != 1 || len(one) != 1 {
					t.Fatalf("seed %d: processes %v run after 5 s and %v half a minute later, want one", seed, one, got)
				}
				for i := 1; i < first; i++ {
					if d := w.differ(i, one[0]); d != "" {
						t.Errorf("seed %d: %s", seed, d)
					}
				}
			}
		})
	}
}

// While a process is suspended for a minute, another one starts with its ID. The suspended process must stop when
// it resumes.
func TestSuspendedProcessLosesTakenID(t *testing.T) {
	for seed := range shortrun.Size[uint64](20, 2) {
		w := nodesWithOneID(4, 3, seed)
		for i := 1; i <= 3; i++ {
			w.launch(i)
		}
		w.run(60 * second)
		w.suspend(3)
		w.run(int64(seed%4) * second) // vary whether its links have timed out yet
		w.launch(4)
		w.run(60 * second)
		w.wake(3, seed%2 == 0)
		w.run(5 * second)
		if got := w.running(3); len(got) != 1 || got[0] != 4 {
			t.Errorf("seed %d: %v run, want 4", seed, got)
		}
		if got := w.nodes[3].rival; got != addrOf(4) {
			t.Errorf("seed %d: the suspended process stops because of %v, want node 4", seed, got)
		}
	}
}

// If no process took its ID in the meantime, a suspended process must continue, and must keep the ID against a
// process that starts later.
func TestSuspendedProcessKeepsFreeID(t *testing.T) {
	for _, pause := range []int64{2500 * ms, 60 * second} {
		for seed := range shortrun.Size[uint64](10, 2) {
			w := nodesWithOneID(4, 3, seed)
			for i := 1; i <= 3; i++ {
				w.launch(i)
			}
			w.run(60 * second)
			w.suspend(3)
			w.run(pause)
			w.wake(3, seed%2 == 0)
			w.run(10 * second)
			w.launch(4)
			w.run(5 * second)
			if got := w.running(3); len(got) != 1 || got[0] != 3 {
				t.Errorf("seed %d, suspended for %d ms: %v run, want 3", seed, pause/ms, got)
			}
		}
	}
}

// Each side of a partition has a process with the same ID. After the partition heals, only the process that started
// first may survive.
func TestHealedPartitionKeepsOlderProcess(t *testing.T) {
	for seed := range shortrun.Size[uint64](10, 2) {
		w := nodesWithOneID(4, 3, seed)
		for i := 1; i <= 4; i++ {
			w.nodes[i].seeds = nil
		}
		w.nodes[3].seeds, w.nodes[4].seeds = []wire.Addr{addrOf(1)}, []wire.Addr{addrOf(2)}
		w.launch(1)
		w.launch(2)
		first, other := 3+int(seed%2), 4-int(seed%2)
		w.launch(first)
		w.run(20 * second)
		w.launch(other)
		w.run(60 * second)
		if got := w.running(3); len(got) != 2 {
			t.Fatalf("seed %d: %v run before the parts have met", seed, got)
		}
		w.nodes[1].seeds = []wire.Addr{addrOf(2)}
		w.command(1, core.Command{Op: core.OpResolvers, Resolvers: 1})
		w.run(10 * second)
		if got := w.running(3); len(got) != 1 || got[0] != first {
			t.Errorf("seed %d: %v run, want %d", seed, got, first)
		}
	}
}

// A node restarts, usually before its peers have noticed the crash. They must admit it promptly and not treat it as
// a duplicate, regardless of its disk, address and clock.
func TestRestartIsNotDuplicate(t *testing.T) {
	for _, tt := range []struct {
		name     string
		after    int64
		stored   bool
		skew     int64
		moved    bool
		admitted int64
	}{
		{"immediately", 0, true, 0, false, 10 * ms},
		{"soon, without its disk", 5 * ms, false, 0, false, 10 * ms},
		{"elsewhere, without its disk", 5 * ms, false, 0, true, 10 * ms},
		{"with a clock at 1970", 5 * ms, true, -epoch, true, 10 * ms},
		{"without its disk, with a clock at 1970", 5 * ms, false, -epoch, false, 50 * ms},
		{"when it is missed", 3500 * ms, false, 0, false, 10 * ms},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for seed := range shortrun.Size[uint64](10, 2) {
				w := nodesWithOneID(4, 3, seed)
				for i := 1; i <= 3; i++ {
					w.launch(i)
				}
				w.run(20 * second)
				w.suspend(3) // a crash that leaves the links open
				w.run(tt.after)
				again := &w.nodes[4]
				again.skew = tt.skew
				if tt.stored {
					again.stored = w.nodes[3].stored
				}
				if !tt.moved {
					again.cfg.Addr = addrOf(3)
				}
				w.add(1, "k", "v", 0)
				w.launch(4)
				w.run(tt.admitted)
				if live(again.core.Record("k")) == nil {
					t.Errorf("seed %d: %d ms after its restart the node is missing an entry of the others", seed, tt.admitted/ms)
				}
				w.add(4, "back", "again", 0)
				w.run(100 * ms)
				for i := 1; i <= 2; i++ {
					if live(w.nodes[i].core.Record("back")) == nil {
						t.Errorf("seed %d: node %d is missing the entry that the restarted node has written", seed, i)
					}
				}
				w.run(10 * second)
				if !again.up || w.countEvents(4, core.DuplicateID) > 0 {
					t.Errorf("seed %d: the restarted node runs: %t; events are %+v, want no DuplicateID", seed, again.up, again.events)
				}
			}
		})
	}
}

// A node publishes an ID claim and then crashes. That claim must not stop the node after it restarts.
func TestOwnIDClaimDoesNotStopRestartedNode(t *testing.T) {
	for seed := range shortrun.Size[uint64](10, 2) {
		w := nodesWithOneID(4, 3, seed)
		for i := 1; i <= 3; i++ {
			w.launch(i)
		}
		w.run(20 * second)
		w.launch(4)
		w.run(2 * second)
		if r := w.nodes[1].core.Record("duplicate:3"); live(r) == nil || w.nodes[4].up {
			t.Fatalf("seed %d: node 3 has not claimed its ID: %s", seed, show(r))
		}
		w.crash(3)
		w.run(second)
		w.launch(3)
		w.run(10 * second)
		if !w.nodes[3].up {
			t.Errorf("seed %d: the node that is back has stopped because of %v", seed, w.nodes[3].rival)
		}
	}
}

// A node receives another process's claim to its ID. If the node ranks first, it must publish its own claim.
// Otherwise it must stop, provided that the claim names one of its incarnations.
func TestIDClaimIsResolvedByRank(t *testing.T) {
	w, p := nodeWithPeer(t, nil)
	for range 10 { // a newly started process would rank last
		w.run(second)
		p.send(wire.AppendPing(nil, wire.Ping{Digest: 1}))
	}
	inc := w.nodes[1].core.Incarnation()
	rival := core.Origin{Node: 1, Incarnation: inc + 1<<30}
	p.send(frame(declare(rival, 0)))
	for i, tt := range []struct {
		name, value string
		answered    bool
	}{
		{"weaker", fmt.Sprintf("%d 5 %d test n9", inc+1, inc), true},
		{"no claim", fmt.Sprintf("1 5 x%d test n9", inc), false},
		{"no claim either", "1 5", false},
		{"of an earlier incarnation", fmt.Sprintf("1 5 %d test n9", inc-1), false},
	} {
		p.send(frame(info(rival, uint64(i+1), "duplicate:1", tt.value, hour+int64(i)*second, 0)))
		r := w.nodes[1].core.Record("duplicate:1")
		if answered := r.Value() != tt.value; answered != tt.answered || w.nodes[1].fatal != 0 {
			t.Errorf("%s: the claim is answered: %t; the node stops for reason %d, and holds %s", tt.name, answered, w.nodes[1].fatal, show(r))
		}
	}
	p.send(frame(info(rival, 9, "duplicate:1", fmt.Sprintf("1 5 7,%d test n9", inc), 2*hour, 0)))
	if n := w.nodes[1]; n.fatal != wire.DuplicateNode || n.rival.Address != "n9" {
		t.Errorf("after a claim of a lower rank, the node stops for reason %d and names %v, want a duplicate at n9", n.fatal, n.rival)
	}
}

// A supervisor starts a second process with a running node's ID, and then a third before the running node has
// raised its incarnation above the second's. The running node must keep its link.
func TestNodeKeepsLinkWhileOthersTryItsID(t *testing.T) {
	w, _ := nodeWithPeer(t, nil)
	running, third := w.dialIn(t, 7, 1), w.dialIn(t, 7, 1)
	hello := wire.Hello{ClusterID: "test", Reason: wire.Chord, Instance: 1, Rank: 1}
	running.hello(hello)
	third.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Instance: 3, Rank: 2, Incarnation: third.inc + 20})
	hello.Incarnation = running.inc + 11
	running.hello(hello)
	running.ping()
	third.close()
	w.run(1500 * ms)
	if !running.admitted() {
		t.Error("the link of the running process has stopped")
	}
}

// renaming returns the command that switches process i to its spare ID.
func (w *world) renaming(i int) *core.Command {
	id := w.nodes[i].spareID
	value := strings.ReplaceAll(descriptor(id), addrOf(id).Address, addrOf(uint64(i)).Address)
	return &core.Command{Op: core.OpRename, Node: id, Key: fmt.Sprint("node:", id), Value: value}
}

// A process starts with an ID that is in use, writes some entries, and switches to another ID when it detects the
// conflict. Both processes must end up as members, and the entries must be republished under the new ID with their
// original TTL.
func TestLaterProcessTakesAnotherID(t *testing.T) {
	for _, tt := range []struct {
		name   string
		skew   int64
		others int
	}{
		{"in a cluster", 0, 3},
		{"in a cluster, and a clock at 1970", -epoch, 3},
		{"nobody else is there", 0, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for seed := range shortrun.Size[uint64](20, 2) {
				first := tt.others + 1
				later := first + 1
				w := nodesWithOneID(later, first, seed)
				w.nodes[later].seeds = append(w.nodes[later].seeds, addrOf(uint64(first)))
				for i := 1; i <= first; i++ {
					w.launch(i)
				}
				w.add(first, "a", "of the first", 0)
				w.run(60 * second)
				n := &w.nodes[later]
				n.skew, n.stored, n.spareID = tt.skew, w.nodes[first].stored, 99
				w.launch(later)
				w.add(later, "b", "of the later one", hour)
				w.add(later, "c", "deleted", 0)
				w.remove(later, "c")
				w.run(10 * second)
				if !n.up || !w.nodes[first].up || n.spareID != 0 {
					t.Fatalf("seed %d: the first runs: %t, the later one: %t, with its old ID: %t; want both, with two IDs", seed, w.nodes[first].up, n.up, n.spareID != 0)
				}
				for i := 1; i <= later; i++ {
					for id, at := range map[int]int{first: first, 99: later} {
						if r := w.nodes[i].core.Record(fmt.Sprint("node:", id)); live(r) == nil || !strings.Contains(r.Value(), addrOf(uint64(at)).Address) {
							t.Errorf("seed %d: node %d has %s, want a descriptor with the address of process %d", seed, i, show(r), at)
						}
					}
					if r := w.nodes[i].core.Record("b"); live(r) == nil || r.Node != 99 || r.TTL() != hour || r.Born < w.now-11*second {
						t.Errorf("seed %d: node %d has %s, want an entry of node 99", seed, i, show(r))
					}
					if r := w.nodes[i].core.Record("c"); live(r) != nil {
						t.Errorf("seed %d: node %d has %s, which was deleted", seed, i, show(r))
					}
					if d := w.differ(1, i); d != "" {
						t.Errorf("seed %d: %s", seed, d)
					}
				}
				w.run(60 * second) // the conflict must cause no further activity
				for i := 1; i <= later; i++ {
					w.nodes[i].events = nil
					if !w.nodes[i].up {
						t.Errorf("seed %d: process %d has stopped", seed, i)
					}
				}
				w.run(60 * second)
				for i := 1; i <= later; i++ {
					if len(w.nodes[i].events) > 0 {
						t.Errorf("seed %d: process %d reports %+v after two minutes", seed, i, w.nodes[i].events)
					}
				}
				w.wantValid(t)
			}
		})
	}
}

// loneNode returns node 1 after it has been alone for long enough to be established. The test answers its dials.
func loneNode() *world {
	w := newWorld(1, nil)
	w.manualDials = true
	w.launch(1)
	w.run(20 * second)
	return w
}

// dialOut makes node 1 dial a scripted peer with the given ID. It returns the peer and the node's Hello.
func (w *world) dialOut(t *testing.T, id uint64) (*peer, *wire.Hello) {
	w.takeDials(1)
	w.do(1, core.Input{Kind: core.InJoin, Addrs: []wire.Addr{addrOf(50 + uint64(len(w.conns)))}})
	p := w.answer(t, 1, w.takeDials(1)[0], id)
	return p, p.recv().Hello
}

// demote makes the isolated node 1 give up its seniority: node 10 tells it of the incarnation inc of its ID.
func (w *world) demote(t *testing.T, inc uint64) {
	p, _ := w.dialOut(t, 10)
	p.hello(wire.Hello{ClusterID: "test", Verdict: wire.Refused, Refusal: wire.DuplicateNode, KnownIncarnation: inc})
}

// challenge sends node 1 the request of another process with its ID, and returns the rank in the response.
func (w *world) challenge(t *testing.T, rank, inc uint64) uint64 {
	p := w.dialIn(t, 1, 1)
	p.hello(wire.Hello{ClusterID: "test", Reason: wire.Join, Rank: rank, Incarnation: inc})
	return p.recv().Hello.Rank
}

// The winner of a handshake may give up its seniority afterward. The response of the loser must not
// then stop it in a second handshake, even if it counts as new.
func TestLoserRanksLast(t *testing.T) {
	w := loneNode()
	inc := w.nodes[1].core.Incarnation()
	got := w.challenge(t, inc-1, inc-1)
	if demoted := (inc + 1<<20) | 1<<62; w.nodes[1].up || got <= demoted {
		t.Errorf("the node runs: %t, and responds with the rank %d; want it to stop, with a rank behind %d", w.nodes[1].up, got, demoted)
	}
}

// A node sends its rank in a Hello, and then gives up its seniority. It must not stop while the Hello may stop the other
// process, and must stop if that process is still running afterward.
func TestStatedRankBindsProcess(t *testing.T) {
	for _, tt := range []struct {
		name     string
		after    func(*world, *peer)
		wantStop bool
	}{
		{"no response", func(*world, *peer) {}, false},
		{"the link closes", func(_ *world, p *peer) { p.close() }, false},
		{"the node is paused", func(w *world, _ *peer) { w.now += 60 * second }, false},
		{"the statement expires", func(w *world, _ *peer) { w.run(7 * second) }, true},
		{"another node responds", func(_ *world, p *peer) {
			p.hello(wire.Hello{ClusterID: "test", Verdict: wire.Refused, Refusal: wire.Busy})
		}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := loneNode()
			p, h := w.dialOut(t, 11)
			rival := h.Rank + 1<<30
			w.demote(t, rival)
			tt.after(w, p)
			w.challenge(t, rival, rival)
			if stopped := !w.nodes[1].up; stopped != tt.wantStop {
				t.Errorf("the node has stopped: %t, want %t", stopped, tt.wantStop)
			}
		})
	}
}

// A node is new when it dials an established process, and established with the better rank when the response arrives. The
// other process has kept the ID, and need not dial, so the node must stop.
func TestDialerIsJudgedByRankThatItSent(t *testing.T) {
	w := newWorld(1, nil)
	w.manualDials = true
	w.launch(1)
	w.run(4900 * ms)
	p, h := w.dialOut(t, 1)
	w.run(200 * ms)
	rival := h.Incarnation + 1<<30
	p.hello(wire.Hello{ClusterID: "test", Verdict: wire.Refused, Refusal: wire.DuplicateNode, Rank: rival, Incarnation: rival})
	if w.nodes[1].up {
		t.Error("the node is running, want it to stop")
	}
}

// A node wins a handshake, and later gives up its seniority. A claim that the loser has left behind must not stop it.
func TestClaimOfBeatenProcessIsIgnored(t *testing.T) {
	w := loneNode()
	inc := w.nodes[1].core.Incarnation()
	loser, third := core.Origin{Node: 1, Incarnation: inc + 1<<30}, core.Origin{Node: 1, Incarnation: inc + 1<<31}
	w.challenge(t, loser.Incarnation, loser.Incarnation)
	w.run(20 * second)
	w.demote(t, third.Incarnation)
	p := w.admitted(t, 10, 1, wire.Chord)
	for i, o := range []core.Origin{loser, third} {
		p.send(frame(declare(o, 0)))
		p.send(frame(info(o, 1, "duplicate:1", fmt.Sprintf("%d 5 %d test n9", o.Incarnation, inc), hour+int64(i)*second, 0)))
		if got, want := w.nodes[1].up, o == loser; got != want {
			t.Fatalf("after claim %d, the node runs: %t, want %t", i, got, want)
		}
	}
}
