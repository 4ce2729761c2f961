package memorytest

import (
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// TestRewriteAfterRestartKeepsNoMemory checks that a key does not remember a writer whose origin has been dropped.
func TestRewriteAfterRestartKeepsNoMemory(t *testing.T) {
	shortrun.Skip(t, "fills a large heap twice")
	synctest.Test(t, func(t *testing.T) {
		r := newReplica(t, 10_000)
		before := r.fill(0)
		after := r.fill(0)
		t.Logf("%.1f bytes per entry before the restart, and %.1f after it", before, after)
		if after > before+8 { // the margin is for the buffers of the node, and is less than any allocation per key
			t.Errorf("an entry takes %.0f bytes after the restart, want the %.0f from before it", after, before)
		}
	})
}
