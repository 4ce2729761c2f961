package core_test

import (
	"fmt"
	"testing"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// leavingNode returns a node that has just begun to leave, and its only peer. It knows the given number of other
// members, whose IDs start at 1001.
func leavingNode(t *testing.T, members uint64) (*world, *peer) {
	t.Helper()
	w, p := nodeWithManualDials(t)
	addMembers(w, p, members)
	w.takeDials(1)
	w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{Op: core.OpLeave}})
	return w, p
}

// In a cluster that stops, the departures of the other members arrive through peers that are stopping too.
func TestSearchWaitsForDepartures(t *testing.T) {
	const members = 20
	for stay := range uint64(2) {
		w, p := leavingNode(t, members)
		for id := 1001 + stay; id <= 1000+members; id++ {
			o := core.Origin{Node: id, Incarnation: 1}
			p.send(wire.AppendPing(nil, wire.Ping{Stopping: true}))
			w.run(100 * ms)
			p.send(frame(tombstone(o, 2, fmt.Sprint("node:", id), w.now, 3600*second), claim(o, 1, 2)))
		}
		w.run(second)
		if dials := w.takeDials(1); len(dials) != int(stay) || stay == 1 && dials[0].Addr != addrOf(1001) {
			t.Errorf("the node has made %d dials, want one to each of the %d members that stay", len(dials), stay)
		}
	}
}

// A node that is short of CPU time must not take the silence of its peers for their failure.
func TestLateNodeWaitsLongerBeforeItSearches(t *testing.T) {
	w, _ := leavingNode(t, 20)
	w.run(240 * ms)
	w.now += 60 * ms // the deadline of the search is met 50 ms late
	w.run(600 * ms)
	if len(w.takeDials(1)) > 0 {
		t.Error("the node has dialed other members although it is running late")
	}
	w.run(second)
	if len(w.takeDials(1)) == 0 {
		t.Error("the node has dialed no member although its peer remains silent")
	}
}

// In a scale-down, more nodes may need a member than it has links, or handshakes in progress.
func TestSearchKeepsDialingBusyMember(t *testing.T) {
	for name, turnAway := range map[string]func(*peer){
		"refusal": func(p *peer) {
			p.hello(wire.Hello{ClusterID: "test", Reason: wire.Heal, Verdict: wire.Refused, Refusal: wire.Busy})
		},
		"no response": (*peer).close,
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := leavingNode(t, 20)
			dials := 0
			for range 400 {
				w.run(5 * ms)
				for _, d := range w.takeDials(1) {
					if d.Addr == addrOf(1010) {
						dials++
						turnAway(w.answer(t, 1, d, 1010))
					}
				}
			}
			if dials < 12 || dials > 20 {
				t.Errorf("the node has dialed the member %d times, want about 16", dials)
			}
		})
	}
}

// A proxy in front of a dead process accepts a connection and closes it, as a busy member does. Redials of such members
// must not keep the search from reaching the others, one of which may be running.
func TestSearchDialsEveryMemberBeforeItRedials(t *testing.T) {
	for _, members := range []uint64{40, 100} {
		for _, delay := range []int64{2 * ms, 10 * ms} {
			w, p := nodeWithManualDials(t)
			addMembers(w, p, members)
			seeds := []wire.Addr{addrOf(2001), addrOf(2002), addrOf(2003), addrOf(2004), addrOf(2005), addrOf(1020)}
			w.nodes[1].seeds = seeds
			p.close()
			w.do(1, core.Input{Kind: core.InResolved, Addrs: seeds})
			untried := map[wire.Addr]bool{}
			for id := range members {
				untried[addrOf(1001+id)] = true
			}
			for _, addr := range seeds {
				untried[addr] = true
			}
			for _, d := range w.takeDials(1) {
				delete(untried, d.Addr) // the overlay's own dials stay pending
			}
			w.do(1, core.Input{Kind: core.InCommand, Command: &core.Command{Op: core.OpLeave}})

			tried, early := map[wire.Addr]bool{}, 0
			for end := w.now + second; w.now < end && len(untried) > 0; {
				var proxies []*peer
				for _, d := range w.takeDials(1) {
					if tried[d.Addr] && len(untried) > 0 {
						early++
					}
					tried[d.Addr] = true
					delete(untried, d.Addr)
					proxies = append(proxies, w.answer(t, 1, d, 0))
				}
				w.run(delay)
				for _, p := range proxies {
					p.close()
				}
			}
			if len(untried) > 0 || early > 0 {
				t.Errorf("%d members that close after %d ms: %d addresses were never dialed, and %d redials preceded a first dial; want 0 and 0",
					members, delay/ms, len(untried), early)
			}
		}
	}
}

// The search outlasts a ping interval if it takes that long to dial every member, and leaves time to dial a busy one again.
func TestSearchCoversALargeCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: takes many steps")
	}
	const members = 600
	w, p := nodeWithManualDials(t)
	addMembers(w, p, members)
	p.close()
	for _, d := range w.takeDials(1) {
		w.do(1, core.Input{Kind: core.InDialFailed, Dial: d.ID})
	}
	beginToLeave(t, w)
	var busy wire.Addr
	dials := map[wire.Addr]int{}
	for began := w.now; len(w.nodes[1].replies) == 0 && w.now < began+10*second; w.run(10 * ms) {
		for _, d := range w.takeDials(1) {
			dials[d.Addr]++
			if len(dials) == 1 || d.Addr == busy {
				busy = d.Addr
				w.answer(t, 1, d, 0).close()
			}
		}
	}
	if len(dials) < members || dials[busy] < 3 {
		t.Errorf("the node has dialed %d of %d members, and the busy one %d times; want all, and at least 3", len(dials), members, dials[busy])
	}
	wantHandover(t, w, true)
}
