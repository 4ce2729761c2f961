package deletiontest

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
)

// TestYear deploys two nodes every day for a year, one after the other. 10,000 sessions are live, and each is deleted a day after
// it began. In the last case, a third disk is absent for a month.
//
// A start takes time in proportion to the tombstones, so the nodes have a small budget for most of the year. They would warn if the
// marks of four days did not end. At the end, they get the default budget for as many days as it takes to fill it.
func TestYear(t *testing.T) {
	const (
		yearDay = 4 * time.Minute // stands for a day
		maxHeap = 40e6
	)
	days, month, sessions := 365, 30, 10_000
	lastDays, lastBudget := 15, 0
	if os.Getenv("GRAPEVINE_FULL") == "" {
		days, month, sessions, lastBudget = 40, 20, 100, 1310
		if testing.Short() {
			days, month, lastDays = 5, 3, 1
		}
	}
	for _, tc := range []struct {
		name                string
		hasDisks, isOneAway bool
	}{{"stable names with disks", true, false}, {"random names without disks", false, false}, {"one disk is absent", true, true}} {
		t.Run(tc.name, func(t *testing.T) {
			limit := sessions / 2
			inWorld(t, func(c *gossip.Config) { c.Limits.Tombstones, c.Timers.TombstoneTTL = limit, yearDay }, func(w *world) {
				w.waitReady = true
				add := w.diskless
				if tc.hasDisks {
					add = w.pod
				}
				pods := []*pod{add("a"), add("b")}
				all := slices.Clone(pods)
				w.start(pods...)
				time.Sleep(time.Minute)
				away, leavesAt := w.pod("away"), days/10
				for day := range days {
					if day == days-lastDays {
						limit = lastBudget
					}
					if tc.hasDisks {
						w.restart(pods...)
					} else {
						pods = w.replace(pods...)
						all = append(all, pods...)
					}
					time.Sleep(yearDay / 2)
					pods[0].turnOver(day, sessions)
					switch {
					case !tc.isOneAway:
					case day == leavesAt:
						w.start(away)
						w.stop(away)
					case day == leavesAt+month:
						w.start(away)
						pods, all = append(pods, away), append(all, away)
					}
					time.Sleep(yearDay / 2)
					if day == leavesAt+month || day == days-1 {
						w.wantSessions(day, sessions, pods...)
					}
				}
				time.Sleep(yearDay)

				for _, p := range all {
					if line := p.log.find("level="); line != "" {
						w.Errorf("%s has logged: %s", p.name, line)
					}
				}
				tombstones := pods[0].Status().Tombstones
				if want := pods[0].Status().TombstonesLimit + sessions/10; tombstones > want {
					w.Errorf("a node holds %d tombstones, want at most %d", tombstones, want)
				}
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

// wantSessions fails unless the pods show the n sessions of the given day, and no others.
func (w *world) wantSessions(day, n int, pods ...*pod) {
	w.Helper()
	for _, p := range pods {
		for i := range (day + 1) * n {
			if want := i >= day*n; p.has(session(i)) != want {
				w.Fatalf("on day %d, %s shows %s: %t, want %t", day, p.name, session(i), !want, want)
			}
		}
	}
}
