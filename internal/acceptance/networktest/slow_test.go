package networktest

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"
)

// nats-server#7615: a site on a mobile line is dropped as stale under load, again and again.
// Expected: a value of a permitted size crosses a line of 2 Mbit/s (it takes 4 s), and so do later writes.
func TestLargeValueOverAThinLine(t *testing.T) {
	for _, size := range []int{100_000, 400_000, 1_000_000} {
		for _, writer := range []int{1, 5} {
			t.Run(fmt.Sprintf("%d bytes by server %d", size, writer), func(t *testing.T) {
				play(t, func(t *testing.T, s *site) {
					s.grow(1, 4)
					s.rate = 2 * mbit
					thin := s.grow(5, 5)[0]
					all := s.running()
					s.countAlarms(nil)
					large := strings.Repeat("x", size)
					s.all[writer].put(t, "routes", large)
					time.Sleep(time.Second)
					s.all[writer].put(t, "flag", "on")
					within(t, 2*time.Minute, "the large value is everywhere", func() error { return have("routes", large, all...) })
					within(t, 10*time.Second, "the next write is everywhere", func() error { return have("flag", "on", all...) })
					st := thin.Status()
					t.Logf("server 5: %d dials, ready %v, caught up %v; the lists: %v", thin.Stats().Dials, st.Ready, st.CaughtUp, living(all...))
					s.noAlarms()
					thin.show(t)
				})
			})
		}
	}
}

// elasticsearch#19646, valkey#546: a burst of data fills the network cards, pings wait, and members are dropped.
// Expected: 60 MB on lines of 100 Mbit/s take some seconds, and nobody fails.
func TestBurstFillsTheLines(t *testing.T) {
	play(t, func(t *testing.T, s *site) {
		s.rate = 100 * mbit
		all := s.grow(1, 8)
		s.countAlarms(nil)
		before := s.bytes()
		must(t, all[3].fill("blob:", 6000, 10_000, 0))
		all[3].put(t, "done", "yes")
		within(t, 2*time.Minute, "all have all", func() error { return have("done", "yes", all...) })
		time.Sleep(30 * time.Second)
		t.Logf("%.1f copies for each server", float64(s.bytes()-before)/60e6/7)
		s.noAlarms()
	})
}

// Fly.io, "Corrosion" (2025-10-22): a change of the schema had the whole fleet rewrite its rows, and routing updates
// waited behind that. Expected: while each of 8 servers writes 5 MB on lines of 20 Mbit/s, heartbeats of 10 s go on.
func TestBackfillAndHeartbeats(t *testing.T) {
	play(t, func(t *testing.T, s *site) {
		s.rate = 20 * mbit
		all := s.grow(1, 8)
		stop := s.heartbeats(10*time.Second, all...)
		s.countAlarms(nil)
		lacking := map[int]int{}
		stopLooking := every(time.Second, func() {
			for _, p := range all {
				if len(maps.Collect(p.Infos("beat:"))) < len(all) {
					lacking[p.id]++
				}
			}
		})
		before := s.bytes()
		for _, p := range all {
			must(t, p.fill(fmt.Sprint("row:", p.id, ":"), 500, 10_000, 0))
			p.put(t, fmt.Sprint("done:", p.id), "yes")
		}
		within(t, 10*time.Minute, "all rows are everywhere", func() (err error) {
			for _, p := range all {
				err = cmp.Or(err, have(fmt.Sprint("done:", p.id), "yes", all...))
			}
			return err
		})
		stopLooking()
		t.Logf("%.1f copies for each server", float64(s.bytes()-before)/40e6/7)
		if lapses := stop(); len(lapses) > 0 {
			t.Errorf("heartbeats of %d servers that run expired; seconds by reader: %v", len(lapses), lacking)
		}
		s.noAlarms()
	})
}
