package memorytest

import (
	"testing"
	"testing/synctest"
)

// TestBytesPerViewKey measures what a View adds to each entry. The bound holds for a table that has just grown.
func TestBytesPerViewKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplica(t, 10_000)
		r.fill(0)
		got := r.readView()
		t.Logf("%.1f bytes per key", got)
		if got > 75 {
			t.Errorf("a View takes %.0f bytes per key, want at most 75", got)
		}
	})
}
