package core_test

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestMovedMemberIsDialedAtNewAddress(t *testing.T) {
	moved := wire.Addr{Network: "test", Address: "elsewhere"}
	value, err := (&gossippb.NodeDescriptor{
		NodeId: 2, Address: &gossippb.UnresolvedAddr{Network: moved.Network, Address: moved.Address},
	}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	w := linkedPair(nil)
	w.run(5 * second)
	w.manualDials = true
	w.nodes[1].seeds = nil
	w.command(1, core.Command{Op: core.OpResolvers})
	w.command(2, core.Command{Op: core.OpDescriptor, Node: 2, Key: "node:2", Value: string(value)})
	w.run(second)
	before := len(w.nodes[1].dials)
	w.sever(1, 2)
	w.run(5 * second)
	dialed := w.nodes[1].dials[before:]
	if len(dialed) == 0 || slices.ContainsFunc(dialed, func(d core.Dial) bool { return d.Addr != moved }) {
		t.Errorf("node 1 dials %+v, want only the new address of node 2", dialed)
	}
}

// A new node starts at the address of another member. The other nodes must not keep reconnecting to that address in
// search of the old member.
func TestReusedAddressDoesNotChurnLinks(t *testing.T) {
	for _, tt := range []struct {
		name  string
		nodes int
		lost  bool // whether the old member has crashed before the new node starts
	}{{"of 2, under a new ID", 2, true}, {"of 6, under a new ID", 6, true}, {"both alive", 11, false}} {
		t.Run(tt.name, func(t *testing.T) {
			last := tt.nodes + 1
			w := newWorld(last, func(c *core.Config) {
				if c.Node == uint64(last) {
					c.Addr = addrOf(2)
				}
			})
			start := func(i int) {
				w.nodes[i].seeds = []wire.Addr{addrOf(1)}
				w.start(i)
				value := descriptorAt(t, uint64(i), w.nodes[i].cfg.Addr)
				w.command(i, core.Command{Op: core.OpDescriptor, Node: uint64(i), Key: "node:" + strconv.Itoa(i), Value: value})
			}
			for i := 1; i <= tt.nodes; i++ {
				start(i)
			}
			w.run(5 * second)
			if tt.lost {
				w.crash(2)
				w.run(5 * second)
			}
			start(last)
			w.run(10 * second)
			links := func() (n int) {
				for i := 1; i <= last; i++ {
					n += w.countEvents(i, core.LinkUp)
				}
				return n
			}
			before := links()
			if w.run(3 * second); links() > before+4 { // allow for two new random links, counted at both ends
				t.Errorf("%d links come up within three seconds, as counted at both ends, want 4 at most", links()-before)
			}
			if len(w.nodes[last].core.Links()) == 0 {
				t.Error("the new node has no link")
			}
		})
	}
}

// Two members that are adjacent on the ring are lost, and the first one's address now belongs to another node. The
// second must still be redialed at the usual rate.
func TestLostMemberAfterReplacedMemberIsRedialed(t *testing.T) {
	w, p := nodeWithManualDials(t)
	var ids []uint64 // sorted by ring position
	for id := uint64(20); id < 80; id++ {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, func(a, b uint64) int { return cmp.Compare(core.RingPos(a), core.RingPos(b)) })
	replaced, lost := ids[30], ids[31]
	seq := uint64(0)
	say := func(key, value string) {
		o := core.Origin{Node: p.id, Incarnation: p.inc}
		seq++
		p.send(frame(info(o, seq, key, value, 1, 0), claim(o, seq-1, seq)))
	}
	say("node:10", descriptorAt(t, p.id, addrOf(replaced)))
	for _, id := range ids {
		o := core.Origin{Node: id, Incarnation: 100}
		p.send(firstDescriptor(o))
	}
	say(fmt.Sprintf("suspect:%d:%d", replaced, epoch+1), "1")
	say(fmt.Sprintf("suspect:%d:%d", lost, epoch+1), "1")
	greeted := 0
	for end := w.now + 100*second; w.now < end; w.idle(p, 100*ms) {
		dials := w.nodes[1].dials
		w.nodes[1].dials = nil
		for _, d := range dials {
			if d.Addr == addrOf(lost) {
				greeted++
				w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
			} else { // every other member is at capacity
				w.answer(t, 1, d, 0).hello(wire.Hello{ClusterID: "test", Verdict: wire.Refused, Refusal: wire.Busy})
			}
		}
	}
	if greeted < 15 { // about one dial every five seconds
		t.Errorf("the lost member is dialed %d times within 100 s, want 15 at least", greeted)
	}
}

// Thousands of nodes have restarted under new IDs at their old addresses. Choosing a lost member to redial must not
// take much longer than if the addresses had changed too.
func TestManyReplacedMembersCostLittle(t *testing.T) {
	nodes := workload[uint64](2000, 500)
	cost := func(moved uint64) time.Duration {
		w, p := nodeWithManualDials(t)
		var parts []part
		add := func(node uint64, key, value string) {
			o := core.Origin{Node: node, Incarnation: 100}
			parts = append(parts, info(o, 1, key, value, 1, 0), claim(o, 0, 1))
		}
		for id := uint64(1e4); id < 1e4+nodes; id++ {
			add(id, fmt.Sprint("node:", id), descriptor(id))
			add(id+1e4, fmt.Sprint("node:", id+1e4), descriptorAt(t, id+1e4, addrOf(id+moved)))
			add(id+2e4, fmt.Sprintf("suspect:%d:%d", id, epoch+1), "1")
		}
		p.send(frame(parts...))
		start := time.Now()
		w.idle(p, 50*second)
		return time.Since(start)
	}
	atMostTenfold(t, "50 s with reused addresses", func() time.Duration { return cost(0) },
		"with new ones", func() time.Duration { return cost(1e4) })
}
