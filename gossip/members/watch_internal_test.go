package members

import (
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
)

// TestMemberIsQueuedOnce checks that a member appears in the queue only once, however often it changes.
func TestMemberIsQueuedOnce(t *testing.T) {
	w := &watch{wake: make(chan struct{}, 1), queued: map[gossip.NodeID]bool{}}
	for i := range 10 {
		w.enqueue(3, i == 0)
		w.enqueue(4, false)
	}
	if len(w.queue) != 2 || !w.queued[3] || w.queued[4] {
		t.Errorf("queue = %v with replay flags %v, want members 3 and 4, with only 3 replayed", w.queue, w.queued)
	}
}

// TestLeftTwice checks that no event is reported for a member that rejoined at a new address and left again before
// the consumer noticed.
func TestLeftTwice(t *testing.T) {
	was := Member{NodeID: 3, State: StateLeft, Address: "a"}
	now := Member{NodeID: 3, State: StateLeft, Address: "b"}
	if events, base := diff(&was, &now); len(events) > 0 || base != &now {
		t.Errorf("diff returned events %v and base %v, want no events and the current member", events, base)
	}
}
