package announce

import (
	"slices"
	"testing"
)

// TestExample follows the steps of the example in the package comment.
func TestExample(t *testing.T) {
	c, n1, n2, n3 := newCluster(t)

	// 1. The user connects to node 1.
	first := n1.announce("user", "at 1")
	c.advance(settleTime)
	wantValue(t, "user", "at 1", n1, n2, n3)

	// 2. She connects to node 2.
	second := n2.announce("user", "at 2")
	c.advance(detectionTime)
	wantValue(t, "user", "at 2", n1, n2, n3)
	n1.wantWrites(0)

	// 3. Node 2 is cut off.
	n2.cutOff()
	c.advance(detectionTime)
	wantValue(t, "user", "at 1", n1, n3)
	wantValue(t, "user", "at 2", n2)
	if got := n1.wall("user") - n2.wall("user"); got != 1 {
		t.Errorf("the restoration advances the timestamp by %d ns, want 1", got)
	}

	// 4. The partition heals.
	n2.isCutOff = false
	c.advance(detectionTime)
	wantValue(t, "user", "at 2", n1, n2, n3)

	// 5. She disconnects from node 2.
	clear(n3.seen)
	n2.publisher.Withdraw(second)
	c.advance(detectionTime)
	wantValue(t, "user", "at 1", n1, n2, n3)
	if got, want := n3.seen["user"], []string{"at 1"}; !slices.Equal(got, want) {
		t.Errorf("node 3 sees %q during the handover, want %q", got, want)
	}

	// 6. She disconnects from node 1.
	n1.publisher.Withdraw(first)
	c.advance(handoverTime - 1)
	wantValue(t, "user", "at 1", n1, n2, n3)
	c.advance(settleTime)
	wantValue(t, "user", absent, n1, n2, n3)
}
