package streamtransport

import (
	"testing"
	"time"
)

// TestUnread: with a limit for short round trips, distant links would be slow. The part "wide" of .ci/full
// has some.
func TestUnread(t *testing.T) {
	for _, tt := range []struct {
		roundTrip time.Duration
		want      int
	}{
		{0, 768 << 10}, // not known
		{40 * time.Millisecond, 768 << 10},
		{150 * time.Millisecond, 3 * 768 << 10},
		{time.Hour, 4 << 20},
	} {
		if got := unreadLimit(tt.roundTrip); got != tt.want {
			t.Errorf("unread(%v) = %d, want %d", tt.roundTrip, got, tt.want)
		}
	}
}
