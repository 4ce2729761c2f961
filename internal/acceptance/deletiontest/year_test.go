package deletiontest

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
)

// TestYear deploys two nodes every day for a year, one after the other, while 10,000 sessions are live. In the last case, a third
// disk is absent for a month, during which all sessions that it holds are deleted. The quiet hours of each day are left out.
//
// A start takes time in proportion to the tombstones. For most of the year, a tenth of the sessions therefore ends each day, and the nodes
// have a small budget, with which they warn if the marks of sixteen days do not end. In the last days, all sessions end each day, and
// fill the default budget.
func TestYear(t *testing.T) {
	const maxHeap = 40e6
	days, month, sessions := 365, 30, 10_000
	lastDays, lastBudget, lastWait := 14, 0, day+time.Hour // the default budget applies to tombstones that are a day old
	if os.Getenv("GRAPEVINE_FULL") == "" {
		days, month, sessions, lastBudget, lastWait = 60, 30, 100, 1310, settling
		if testing.Short() {
			days, month, lastDays, lastBudget = 5, 3, 2, 131
		}
	}
	for _, tc := range []struct {
		name                string
		hasDisks, isOneAway bool
	}{{"stable names with disks", true, false}, {"random names without disks", false, false}, {"one disk is absent", true, true}} {
		t.Run(tc.name, func(t *testing.T) {
			limit, perDay := sessions/4, sessions/10
			inWorld(t, func(c *gossip.Config) { c.Limits.Tombstones = limit }, func(w *world) {
				w.waitReady = true
				add := w.diskless
				if tc.hasDisks {
					add = w.pod
				}
				pods, away, leavesAt := []*pod{add("a"), add("b")}, w.pod("away"), days/10
				all := append(slices.Clone(pods), away)
				w.start(pods...)
				time.Sleep(time.Minute)
				pods[0].turnOver(sessions, sessions)
				for d := range days {
					if d == days-lastDays {
						limit, perDay = lastBudget, sessions
					}
					if tc.hasDisks {
						w.restart(pods...)
					} else {
						pods = w.replace(pods...)
						all = append(all, pods...)
					}
					pods[0].turnOver(perDay, sessions)
					time.Sleep(2 * time.Minute)
					switch {
					case tc.isOneAway && d == leavesAt:
						w.start(away)
						w.stop(away)
					case tc.isOneAway && d == leavesAt+month:
						w.start(away)
						pods = append(pods, away)
						time.Sleep(settling)
						w.wantSessions(sessions, pods...)
					}
				}
				time.Sleep(lastWait)
				w.wantSessions(sessions, pods...)
				w.wantTombstones(0, pods...)
				for _, p := range all {
					if line := p.log.find("level="); line != "" {
						w.Errorf("%s has logged: %s", p.name, line)
					}
				}

				tombstones := pods[0].Status().Tombstones
				w.stop(pods[1:]...)
				time.Sleep(time.Minute)
				used := heap.Live()
				w.stop(pods[0])
				time.Sleep(time.Minute)
				used -= heap.Live()
				w.Logf("after %d days, a node holds %d sessions and %d tombstones in %.1f MB", days, sessions, tombstones, float64(used)/1e6)
				if used > maxHeap || used < 100*sessions {
					w.Errorf("the node's heap is %d bytes, want at least its values and at most %.0f", used, maxHeap)
				}
			})
		})
	}
}

// wantSessions fails unless the pods show the given number of the newest sessions, and no others.
func (w *world) wantSessions(live int, pods ...*pod) {
	w.Helper()
	for _, p := range pods {
		for i := range w.sessions {
			if want := i >= w.sessions-live; p.has(session(i)) != want {
				w.Fatalf("%s shows %s: %t, want %t", p.name, session(i), !want, want)
			}
		}
	}
}
