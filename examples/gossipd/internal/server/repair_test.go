package server

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// backupOf returns a line of a backup for the key "k", written at the given offset from now.
func backupOf(value string, offset time.Duration) string {
	return fmt.Sprintf(`{"key":"k","text":%q,"written":%q}`+"\n"+`{"infos":1}`, value, time.Now().Add(offset).Format(time.RFC3339Nano))
}

// withFutureKey runs test on two daemons whose key "k" has a timestamp in the future.
func withFutureKey(t *testing.T, test func(t *testing.T, a, b *daemon)) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a, b := startDaemon(t, network, "a", nil), startDaemon(t, network, "b", nil)
		a.want("PUT /v1/backup", backupOf("wrong", time.Hour), http.StatusOK, `"future":1`)
		settle()
		test(t, a, b)
	})
}

// TestRepairTimeout checks that a short timeout for acknowledgments leaves enough time for the repair.
func TestRepairTimeout(t *testing.T) {
	withFutureKey(t, func(t *testing.T, a, b *daemon) {
		a.want("PUT /v1/repair?key=k&replicas=1&timeout=1s", "repaired", http.StatusOK, `"replicas":1`)
		b.want("GET /v1/info?key=k", "", http.StatusOK, `"text":"repaired"`)
		b.want("PUT /v1/backup", backupOf("correct", 0), http.StatusOK, `"written":1`)
	})
}

// TestRepairOutlivesClient checks that a client that disconnects does not end the repair.
func TestRepairOutlivesClient(t *testing.T) {
	withFutureKey(t, func(t *testing.T, a, b *daemon) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if resp, err := a.send(ctx, "PUT /v1/repair?key=k", "repaired"); err == nil {
			resp.Body.Close()
			t.Fatalf("the repair ended within a millisecond, with status %d", resp.StatusCode)
		}
		time.Sleep(10 * time.Second)
		b.want("GET /v1/info?key=k", "", http.StatusOK, `"text":"repaired"`)
	})
}

func TestFailedRepair(t *testing.T) {
	withFutureKey(t, func(t *testing.T, a, _ *daemon) {
		a.want("PUT /v1/repair?key=k&replicas=2", "v", http.StatusServiceUnavailable, "the key is unchanged: check")
		a.want("PUT /v1/repair?key=k&ttl=50ms", "v", http.StatusBadRequest, "would expire during the repair")
		a.want("GET /v1/info?key=k", "", http.StatusOK, `"text":"wrong"`)
	})
}

func TestImportBlocked(t *testing.T) {
	withFutureKey(t, func(t *testing.T, a, _ *daemon) {
		a.want("PUT /v1/backup", backupOf("v", 0), http.StatusOK, `"newer":1,"deleted":0,"expired":0,"blocked":1`)
		a.want("DELETE /v1/info?key=k", "", http.StatusOK, "")
		a.want("PUT /v1/backup", backupOf("v", 0), http.StatusOK, `"newer":0,"deleted":1,"expired":0,"blocked":1`)
		a.want("PUT /v1/repair?key=k", "repaired", http.StatusOK, "")
		a.want("PUT /v1/backup", backupOf("v", -time.Hour), http.StatusOK, `"newer":1,"deleted":0,"expired":0}`)
	})
}
