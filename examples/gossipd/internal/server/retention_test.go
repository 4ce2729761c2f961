package server

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestRetention checks that the status has the retention only if evictions limit it.
func TestRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) {
			s.Config.Limits.Tombstones, s.Config.Timers.TombstoneTTL = 12, time.Minute
		})
		check := func(prefix string, seconds float64) { // -1 seconds means that the field is absent
			t.Helper()
			synctest.Sleep(time.Minute)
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
				key, old := fmt.Sprint("job:", i), &gossip.WriteOptions{Version: time.Unix(1, 0)} // an absent node may hold the key
				if err := errors.Join(d.Node.Put(t.Context(), key, nil, old), d.Node.Delete(t.Context(), key, nil)); err != nil {
					t.Fatal(err)
				}
			}
		}
		check("", -1)
		deleteJobs(0, 90)
		check("job:", -1)
		deleteJobs(90, 110)
		check("job:", 120)
		for i := range 110 {
			if err := d.Node.AddInfo(fmt.Sprint("job:", i), nil, 0); err != nil {
				t.Fatal(err)
			}
		}
		check("", 180)
	})
}
