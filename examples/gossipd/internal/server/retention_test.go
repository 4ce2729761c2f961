package server

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestRetention checks that the status has the retention only while a prefix is busy or the retention is shortened.
func TestRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) {
			s.Config.Limits.Tombstones, s.Config.Timers.TombstoneTTL = 100, time.Minute
		})
		check := func(prefix string, seconds float64) { // -1 seconds means that the field is absent
			t.Helper()
			time.Sleep(time.Minute)
			synctest.Wait()
			shown, err := d.status(httptest.NewRequest(http.MethodGet, "/v1/status", nil))
			if err != nil {
				t.Fatal(err)
			}
			s, got := shown.(api.Status), -1.0
			if s.RetentionSeconds != nil {
				got = *s.RetentionSeconds
			}
			if s.BusyPrefix != prefix || got != seconds {
				t.Errorf("BusyPrefix, RetentionSeconds = %q, %v, want %q, %v", s.BusyPrefix, got, prefix, seconds)
			}
		}
		deleteJobs := func(from, to int) {
			for i := from; i < to; i++ {
				if err := d.Node.Delete(t.Context(), fmt.Sprint("job:", i), nil); err != nil {
					t.Fatal(err)
				}
			}
		}
		check("", -1)
		deleteJobs(0, 90)
		check("job:", 1800)
		deleteJobs(90, 110)
		check("job:", 120)
		for i := range 110 {
			if err := d.Node.AddInfo(fmt.Sprint("job:", i), nil, 0); err != nil {
				t.Fatal(err)
			}
		}
		check("", 180)
		time.Sleep(30 * time.Minute)
		check("", -1)
	})
}
