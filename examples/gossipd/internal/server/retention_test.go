package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
)

// TestRetention checks that the status has the retention only if evictions limit it.
func TestRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) {
			s.Config.Limits.Tombstones, s.Config.Timers.TombstoneTTL = 12, time.Minute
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

// An import restores a key that was deleted more than --tombstone-ttl ago, although an ordinary versioned write does not. A member
// that has just become unreachable does not prevent that.
func TestImportRestoresOldDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		configure := func(s *Server) { s.Config.Timers.TombstoneTTL = time.Minute }
		d, peer := startDaemon(t, network, "a", configure), startDaemon(t, network, "b", configure)
		lost := startDaemon(t, network, "c", configure)
		const old = maxDeletedEntries + 10
		var backup strings.Builder
		written := time.Now().Truncate(time.Second)
		time.Sleep(10 * time.Second)
		for i := range old + 1 {
			if i == old {
				time.Sleep(2 * time.Minute)
			}
			key := fmt.Sprint("flag:", i)
			fmt.Fprintf(&backup, `{"key":%q,"text":"on","written":%q}`+"\n", key, written.Format(time.RFC3339))
			if err := d.Node.Delete(t.Context(), key, nil); err != nil {
				t.Fatal(err)
			}
		}
		settle()
		network.Partition([]transport.Addr{lost.Config.Transport.Addr()})
		fmt.Fprintf(&backup, `{"infos":%d}`, old+1)
		w := httptest.NewRecorder()
		d.handler().ServeHTTP(w, httptest.NewRequest(http.MethodPut, "http://localhost/v1/backup", strings.NewReader(backup.String())))
		var done api.Imported
		if err := json.Unmarshal(w.Body.Bytes(), &done); err != nil || done.Written != old || done.Deleted != 1 {
			t.Fatalf("the import returns %s, want %d keys written, and 1 that stays deleted", w.Body, old)
		}
		network.Heal()
		time.Sleep(time.Minute)
		for _, other := range []*daemon{peer, lost} {
			restored := 0
			for _, info := range other.Node.Infos("flag:") {
				if info.Stamp.Equal(written) {
					restored++
				}
			}
			if restored != old {
				t.Errorf("%s has %d keys with their original time, want %d", other.Config.Name, restored, old)
			}
		}
	})
}
