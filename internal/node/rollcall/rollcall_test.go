package rollcall_test

import (
	"slices"
	"testing"

	"github.com/grapevine-go/grapevine/internal/node/rollcall"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Each obstacle alone must keep a roll call from ending, on the caller, on a node that forwards, and on the most distant one.
func TestRollCallWaitsForEveryMember(t *testing.T) {
	for name, obstruct := range map[string]func(h *host, on bool){
		"restoring":  func(h *host, on bool) { h.isRestoring = on },
		"stuck disk": func(h *host, on bool) { h.isDiskStuck = on },
		"paused":     func(h *host, on bool) { h.isDown = on },
		"congested":  func(h *host, on bool) { h.isCongested = on },
	} {
		t.Run(name, func(t *testing.T) {
			for id := uint64(1); id <= 3; id++ {
				w := newChain(t, 3)
				obstruct(w.hosts[id], true)
				c := w.call()
				c.wantPending()
				obstruct(w.hosts[id], false)
				c.wantConfirmed()
			}
		})
	}
}

func TestQueryWaitsForTheWrite(t *testing.T) {
	w := newChain(t, 3)
	w.hosts[2].marks[1] = 0
	c := w.call()
	c.wantPending()
	if n := w.hosts[3].received; n != 0 {
		t.Errorf("a node without the write has passed on %d queries, want 0", n)
	}
	w.hosts[2].marks[1] = 1
	c.wantConfirmed()
}

// A member's answer can overtake its writes, one of which may block the repair.
func TestCallerWaitsForTheWritesOfMembers(t *testing.T) {
	w := newChain(t, 3)
	w.hosts[3].marks[3] = 5
	w.hosts[1].marks[3] = 4
	c := w.call()
	c.wantPending()
	w.hosts[1].marks[3] = 5
	c.wantConfirmed()
}

// The frame that is being sent in fragments may hold the old record. Later frames must not delay the query, or a busy link
// would never carry it.
func TestQueryDoesNotOvertakeFragmentedFrame(t *testing.T) {
	for _, next := range []uint64{0, 8} {
		w := newChain(t, 3)
		link := &w.hosts[2].peers[1]
		link.Fragmenting = 7
		c := w.call()
		c.wantPending()
		if n := w.hosts[3].received; n != 0 {
			t.Errorf("%d queries have overtaken the frame, want 0", n)
		}
		link.Fragmenting = next
		c.wantConfirmed()
	}
}

// Both ends of the link have the query by another path, but the old record may still be on its way between them.
func TestRollCallWaitsForEveryLink(t *testing.T) {
	w := newChain(t, 3)
	w.link(1, 3)
	link := &w.hosts[2].peers[1]
	link.Fragmenting = 7
	c := w.call()
	c.wantPending()
	link.Fragmenting = 0
	c.wantConfirmed()
}

func TestCallerWaitsUntilItHasJoined(t *testing.T) {
	w := newChain(t, 1)
	w.hosts[1].isJoining = true
	c := w.call()
	c.wantPending()
	w.hosts[1].isJoining = false
	c.wantConfirmed()
}

func TestRollCallWaitsForPeerThatIsNoMemberYet(t *testing.T) {
	w := newChain(t, 3)
	delete(w.members, 3)
	w.hosts[3].marks[1] = 0
	c := w.call()
	c.wantPending()
	if got := c.Abandon(); !slices.Equal(got, []uint64{3}) {
		t.Errorf("Abandon() = %v, want [3]", got)
	}
	w.hosts[3].marks[1] = 1
	c.wantPending() // an abandoned request gets no result
}

func TestAnswerOfEarlierRunDoesNotCount(t *testing.T) {
	w := newChain(t, 2)
	w.members[2] = rollcall.Member{ID: 2, Incarnation: 2}
	w.call().wantPending()
}

func TestSuspectedMember(t *testing.T) {
	for name, tt := range map[string]struct {
		isRemoved, hasLeft bool
		wantFailed         int
	}{
		"fails":      {wantFailed: 1},
		"is removed": {isRemoved: true, wantFailed: 1},
		"leaves":     {isRemoved: true, hasLeft: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newChain(t, 3)
			w.crash(3)
			w.members[3] = rollcall.Member{ID: 3, Incarnation: 1, IsSuspected: true, FailsAt: w.now + 5*ping}
			c := w.call()
			c.wantPending()
			w.hosts[3].hasLeft = tt.hasLeft
			if tt.isRemoved {
				delete(w.members, 3)
			}
			if r := c.result(); r.TimedOut || len(r.Failed) != tt.wantFailed {
				t.Errorf("the result is %+v, want %d failed members", r, tt.wantFailed)
			}
		})
	}
}

// A peer that is not a member may not answer queries, but must still have the write.
func TestPeerThatIsNoMemberMustConfirm(t *testing.T) {
	w := newChain(t, 3)
	delete(w.members, 3)
	w.hosts[3].marks[1] = 0
	c := w.call()
	c.wantPending()
	w.hosts[3].marks[1] = 1
	c.wantConfirmed()
	if n := w.hosts[3].received; n != 0 {
		t.Errorf("the peer has received %d queries, want none", n)
	}
}

func TestOnlyRequestWithoutDeadlineTimesOut(t *testing.T) {
	w := newChain(t, 3)
	w.crash(3)
	impatient, patient := w.call(), w.call()
	patient.HasDeadline = true
	w.run((rollcall.PatiencePings - 4) * ping)
	impatient.wantPending()
	if r := impatient.result(); !r.TimedOut || !slices.Equal(r.Awaited, []uint64{3}) {
		t.Errorf("the result is %+v, want a timeout while waiting for node 3", r)
	}
	w.run(rollcall.PatiencePings * ping)
	patient.wantPending()
}

// A round that is in progress says nothing about a later write.
func TestLaterRequestsShareTheNextRound(t *testing.T) {
	w := newChain(t, 2)
	first := w.call()
	w.hosts[1].marks[1] = 2
	second, third := w.call(), w.call()
	first.wantConfirmed()
	second.wantPending()
	w.hosts[2].marks[1] = 2
	second.wantConfirmed()
	if len(third.results) != 1 || third.results[0].Took != second.results[0].Took {
		t.Errorf("the third request has the results %+v, want %+v", third.results, second.results)
	}
}

func TestIdleNodesHaveNoTimers(t *testing.T) {
	w := newChain(t, 4)
	w.link(1, 4)
	w.call().wantConfirmed()
	w.run(60 * ping)
	if len(w.timers) != 0 {
		t.Errorf("%d timers remain, want 0", len(w.timers))
	}
}

func TestNodeTakesPartInBoundedNumberOfRollCalls(t *testing.T) {
	w := newChain(t, 2)
	n := w.hosts[2].node
	n.Receive(1, &wire.RollCall{Attempt: 1})            // no caller
	n.Receive(9, &wire.RollCall{Caller: 9, Attempt: 1}) // no such link
	if len(w.timers) != 0 {
		t.Errorf("invalid queries have started %d rounds, want 0", len(w.timers))
	}
	for caller := range uint64(2000) {
		n.Receive(1, &wire.RollCall{Caller: 10 + caller, Attempt: 1})
	}
	if len(w.timers) != 1024 {
		t.Errorf("2000 callers have started %d rounds, want 1024", len(w.timers))
	}
}
