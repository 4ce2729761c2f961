package server

import (
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func withoutSeeds(s *Server) { s.Config.Resolvers = nil }

// TestDeleteBeforeTheWriteArrives undoes a write through a daemon that has not received it yet.
func TestDeleteBeforeTheWriteArrives(t *testing.T) {
	for _, c := range []struct {
		name, write, undo string
		status            int
		key               string
	}{
		{name: "key", write: "PUT /v1/info?key=k", undo: "DELETE /v1/info?key=k", status: http.StatusNotFound, key: "k"},
		{name: "ban", write: "PUT /v1/bar?node=7", undo: "DELETE /v1/bar?node=7", status: http.StatusBadRequest, key: "barred:7"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := gossiptest.NewNetwork(nil, nil)
				a, b := startDaemon(t, network, "a", withoutSeeds), startDaemon(t, network, "b", withoutSeeds)
				a.want(c.write, "v", http.StatusOK, "")
				settle()
				b.want(c.undo, "", c.status, "")
				if _, err := b.Node.Join(t.Context(), a.Config.Transport.Addr()); err != nil {
					t.Fatal(err)
				}
				settle()
				a.want("GET /v1/info?key="+c.key, "", http.StatusNotFound, "")
				b.want("GET /v1/info?key="+c.key, "", http.StatusNotFound, "")
			})
		})
	}
}

// TestDeleteInvalidKey checks that a key that cannot have a tombstone is reported as missing.
func TestDeleteInvalidKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", withoutSeeds)
		for _, key := range []string{"", "%FF", strings.Repeat("k", 10_000)} {
			a.want("DELETE /v1/info?key="+key, "", http.StatusNotFound, "no such key")
		}
	})
}

// TestBackupWhileDraining checks that a node keeps its data when it stops passing the safe check.
func TestBackupWhileDraining(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a, b := startDaemon(t, network, "a", withoutSeeds), startDaemon(t, network, "b", nil)
		network.Silence(b.Config.Transport.Addr()) // so that the handover takes time
		a.want("PUT /v1/info?key=k", "v", http.StatusOK, "")
		var leaving sync.WaitGroup
		defer leaving.Wait()
		leaving.Go(func() { _ = a.shutDown() })
		settle()

		a.want("GET /v1/status", "", http.StatusOK, `"safe_reason":"`+api.ReasonLeaving+`"`)
		a.want("GET /v1/backup", "", http.StatusOK, `{"infos":1}`)
	})
}

// TestUndeleteBesideOversizedValue checks that a value that a node cannot hold is not mistaken for a deleted one.
func TestUndeleteBesideOversizedValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a := startDaemon(t, network, "a", withoutSeeds)
		b := startDaemon(t, network, "b", func(s *Server) { s.Config.Limits.Value = 1024 })
		current := strings.Repeat("x", 2048)
		a.want("PUT /v1/info?key=k", current, http.StatusOK, "")
		time.Sleep(10 * time.Second)

		b.want("PUT /v1/backup?undelete=true", backupOf("old", -time.Hour), http.StatusServiceUnavailable, "--max-value")
		c := startDaemon(t, network, "c", func(s *Server) { s.Config.Limits.Value = 1024 })
		time.Sleep(10 * time.Second)
		c.want("GET /v1/backup", "", http.StatusServiceUnavailable, "--max-value") // it is not safe, and has no key
		b.want("PUT /v1/backup", backupOf("old", -time.Hour), http.StatusOK, "")
		settle()
		a.want("GET /v1/info?key=k", "", http.StatusOK, current)

		resp, err := b.send(t.Context(), "GET /v1/backup", "")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if got := resp.Header.Get(api.HeaderWarning); resp.StatusCode != http.StatusOK || !strings.Contains(got, "--max-value") {
			t.Errorf("GET /v1/backup: status %d and the warning %q, want 200 and the limit", resp.StatusCode, got)
		}
	})
}

// TestBackupOfKeysWithReservedPrefix backs up keys that only a Go program can write.
func TestBackupOfKeysWithReservedPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", withoutSeeds)
		for _, key := range []string{"node:7:load", "suspect:ann", "sentinel:mode"} {
			if err := a.Node.Put(t.Context(), key, []byte("v"), nil); err != nil {
				t.Fatal(err)
			}
		}
		a.want("PUT /v1/bar?node=7", "stolen", http.StatusOK, "")
		a.want("GET /v1/backup", "", http.StatusOK, `{"infos":3}`)
		a.want("PUT /v1/backup", `{"key":"node:8:load","text":"v"}`, http.StatusOK, `"written":1`)
		a.want("PUT /v1/backup", `{"key":"node:8","text":"v"}`, http.StatusBadRequest, "reserved")
	})
}

// TestBanAtKeyLimit checks that a ban that the node refuses is not reported as a success.
func TestBanAtKeyLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startDaemon(t, gossiptest.NewNetwork(nil, nil), "a", func(s *Server) {
			withoutSeeds(s)
			s.Config.Limits.Infos = 2 // the descriptor and one ban
		})
		a.want("PUT /v1/bar?node=7", "stolen", http.StatusOK, "")
		a.want("PUT /v1/bar?node=8", "stolen", http.StatusServiceUnavailable, "--max-keys")
		a.want("PUT /v1/bar?node=0", "stolen", http.StatusBadRequest, "not a valid node ID")
	})
}
