package gossip

import (
	"testing"
	"time"
)

// TestHugeDelaysAreCapped records delays of decades, as a wrong clock on the writer produces. Each must be capped
// at longestDelay.
func TestHugeDelaysAreCapped(t *testing.T) {
	var c counters
	for range 10 {
		c.addDelay(int64(50 * 365 * 24 * time.Hour))
	}
	if sum := time.Duration(c.delaySum.Load()); sum != 10*longestDelay {
		t.Errorf("the sum of ten delays is %v, want %v", sum, 10*longestDelay)
	}
}
