package members

import (
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
)

// TestMarkOnce: however often a member changes while a consumer is away, it waits in one place.
func TestMarkOnce(t *testing.T) {
	w := &watch{wake: make(chan struct{}, 1), queued: map[gossip.NodeID]bool{}}
	for i := range 10 {
		w.enqueue(3, i == 0)
		w.enqueue(4, false)
	}
	if len(w.queue) != 2 || !w.queued[3] || w.queued[4] {
		t.Errorf("%v wait, of the replay: %v, want 3 and 4, and 3 of the replay", w.queue, w.queued)
	}
}

// TestLeftTwice: a member that returned at another address and left again, while a consumer was away, has
// not changed for that consumer.
func TestLeftTwice(t *testing.T) {
	was := Member{NodeID: 3, State: StateLeft, Address: "a"}
	now := Member{NodeID: 3, State: StateLeft, Address: "b"}
	if events, base := diff(&was, &now); len(events) > 0 || base != &now {
		t.Errorf("events %v and %v as the next base, want none and the member as it is", events, base)
	}
}
