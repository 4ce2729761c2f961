package tally

import (
	"testing"
	"time"
)

// TestExample follows the steps of the example in the package comment.
func TestExample(t *testing.T) {
	withNode(t, func(t *testing.T, n *fakeNode) {
		const ms = time.Millisecond

		// 1. The first addition is written immediately.
		n.add("a", 5)
		n.drain()
		n.wantWritten("a@1=5")
		created := n.stamps["a@1"]

		// 2. The second waits until 250 ms.
		n.run(100 * ms)
		n.add("a", 3)
		n.wantCount("a@1", 8)
		n.run(140 * ms)
		n.wantWritten()
		n.run(10 * ms)
		n.wantWritten("a@1=8")

		// 3. Node 2 deletes the entry at 400 ms.
		n.run(150 * ms)
		deletion := n.tombstone("a@1")

		// 4. Node 1 adds to the deleted entry at 600 ms.
		n.run(200 * ms)
		n.add("a", 2)
		n.drain()
		n.wantWritten("a@1=10")
		if got := n.stamps["a@1"] - created; got != 2 {
			t.Errorf("two writes advance the timestamp by %d ns, want 2", got)
		}

		// 5. The tombstone arrives at 700 ms.
		n.run(100 * ms)
		n.store(deletion)
		n.wantCount("a@1", 2)
		n.run(140 * ms)
		n.wantWritten()
		n.run(10 * ms)
		n.wantWritten("a@1=2")
	})
}
