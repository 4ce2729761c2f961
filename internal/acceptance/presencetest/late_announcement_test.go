package presencetest

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// TestSuspendedPodDoesNotBringUsersBack suspends pod 1 until the withdrawals of 20 users have expired. An unrelated key with a TTL of
// more than a day expires on the other pods meanwhile, so pod 1 resends all writes of pod 0 that it holds (rule G8), including the
// entries of those users. The other pods saw the logouts, and must reject the entries (rule G12).
func TestSuspendedPodDoesNotBringUsersBack(t *testing.T) {
	shortrun.Skip(t, "simulates two hours")
	playWithLaptop(t, 4, nil, func(l laptop) {
		yesterday := time.Now().Add(-24 * time.Hour) // the TTL counts from the version
		opts := &gossip.WriteOptions{Version: yesterday, TTL: 24*time.Hour + 30*time.Minute}
		l.must(l.App(0).Put(l.s.Context(), "session", []byte("v"), opts))
		leave := l.connect(0, "online:", 20)
		l.s.RunFor(5 * time.Second)

		l.suspend(overAnHour, func() {
			l.s.RunFor(time.Minute)
			leave()
		})
		l.wantCount(5*time.Minute, "online:", 0, 0, 2, 3)
		l.wantWarned(false, true, false, false)

		// Pod 1 lists the users until its copies expire, an hour after they were written, not counting the suspension.
		l.wantCount(54*time.Minute, "online:", 20, 1)
		l.wantCount(time.Minute, "online:", 0)
	})
}
