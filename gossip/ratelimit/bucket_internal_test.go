package ratelimit

import (
	"testing"
	"time"
)

// A node whose reports do not arrive has only its share of the limit. Every such node would borrow the same refill.
func TestUnheardNodeDoesNotLend(t *testing.T) {
	for _, unheard := range []bool{false, true} {
		r := &rules{nodes: 3, interval: minInterval, allowance: defaultAllowance, unheard: unheard}
		b := &bucket{quota: newQuota(1, time.Second), hasPeerUse: true}
		b.advance(r, 700*time.Millisecond)
		if got := b.take(r, 1); got == unheard {
			t.Errorf("with unheard = %t, an early request is admitted: %t, want %t", unheard, got, !unheard)
		}
	}
}
