package networktest

import (
	"cmp"
	"fmt"
	"maps"
	"testing"
	"time"
)

// The backfill overwrites rows that exist; or one importer writes all.
func TestVariantBackfill(t *testing.T) {
	for _, kind := range []string{"rewrite", "importer"} {
		t.Run(kind, func(t *testing.T) {
			play(t, func(t *testing.T, s *site) {
				s.rate = 20 * mbit
				all := s.grow(1, 8)
				writers, rows := all, 500
				if kind == "importer" {
					writers, rows = all[3:4], 4000
				} else {
					for _, p := range all {
						must(t, p.fill(fmt.Sprint("row:", p.id, ":"), 500, 10, 0))
					}
				}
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
				for _, p := range writers {
					must(t, p.fill(fmt.Sprint("row:", p.id, ":"), rows, 10_000, 0))
					p.put(t, fmt.Sprint("done:", p.id), "yes")
				}
				within(t, 5*time.Minute, "all rows are everywhere", func() (err error) {
					for _, p := range writers {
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
		})
	}
}

// Rows are overwritten over ten seconds, so that heartbeats lie between them.
func TestVariantPacedRewrite(t *testing.T) {
	play(t, func(t *testing.T, s *site) {
		s.rate = 20 * mbit
		all := s.grow(1, 8)
		for _, p := range all {
			for i := range 10 {
				must(t, p.fill(fmt.Sprint("row:", p.id, ":", i, ":"), 100, 10, 0))
			}
		}
		stop := s.heartbeats(10*time.Second, all...)
		for i := range 10 {
			for _, p := range all {
				must(t, p.fill(fmt.Sprint("row:", p.id, ":", i, ":"), 100, 10_000, 0))
			}
			time.Sleep(time.Second)
		}
		for _, p := range all {
			p.put(t, fmt.Sprint("done:", p.id), "yes")
		}
		within(t, 5*time.Minute, "all rows are everywhere", func() (err error) {
			for _, p := range all {
				err = cmp.Or(err, have(fmt.Sprint("done:", p.id), "yes", all...))
			}
			return err
		})
		if lapses := stop(); len(lapses) > 0 {
			t.Errorf("heartbeats expired: %v", lapses)
		}
	})
}
