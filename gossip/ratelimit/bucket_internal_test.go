package ratelimit

import (
	"testing"
	"time"
)

// A wrong snapshot must not lock a tenant out for longer than a burst on a large cluster can, because every deploy would pass its debt on.
func TestCopiedDebtIsBounded(t *testing.T) {
	r := rules{nodes: 2, interval: minInterval, allowance: defaultAllowance}
	b := &bucket{quota: newQuota(100, 100*time.Second), tokens: 100}
	b.inherit(r, -1e15)
	if b.tokens > -2500 || b.tokens < -3000 {
		t.Errorf("the bucket has %v tokens, want about a quarter of the limit less for each of 100 nodes", b.tokens)
	}
}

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
