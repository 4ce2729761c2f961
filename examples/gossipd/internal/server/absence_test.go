package server

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/transport"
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
		a.isCutOff = true
		a.want("PUT /v1/info?key=k", "v", http.StatusOK, "")
		var leaving sync.WaitGroup
		defer leaving.Wait()
		leaving.Go(func() { _ = a.shutDown() })
		settle()

		a.want("GET /v1/status", "", http.StatusOK, `"safe_reason":"`+reasonLeaving+`"`)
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
		c.want("GET /v1/backup", "", http.StatusServiceUnavailable, "--max-value") // it is not ready
		b.want("PUT /v1/backup", backupOf("old", -time.Hour), http.StatusOK, "")
		settle()
		a.want("GET /v1/info?key=k", "", http.StatusOK, current)
	})
}

// reads lists the requests whose response depends on the cluster's data.
var reads = []string{
	"GET /v1/info?key=k", "GET /v1/explain?key=k", "GET /v1/infos", "GET /v1/keys", "GET /v1/backup", "GET /v1/rooms",
	"GET /v1/room?room=r", "DELETE /v1/info?key=other", "DELETE /v1/infos?prefix=other",
	"GET /infos.json", "GET /info.json?key=k", "GET /gossip/infos.json", "GET /gossip/info.json?key=k",
}

// TestNoAnswerWithoutTheData starts two daemons that catch up from each other, while the one with the data is unreachable.
func TestNoAnswerWithoutTheData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		holder := startDaemon(t, network, "holder", withoutSeeds)
		holder.want("PUT /v1/info?key=k", "blocked", http.StatusOK, "")
		network.Partition([]transport.Addr{holder.Config.Transport.Addr()})
		launchDaemon(t, network, "b", nil)
		c := startDaemon(t, network, "c", nil)

		c.want("PUT /v1/info?key=own", "v", http.StatusOK, "")
		for _, request := range append([]string{
			"GET /v1/info?key=own", "GET /v1/watch?mark=true", "POST /v1/forget?node=holder", "GET /v1/meta?node=holder",
			"POST /v1/allow?limiter=api&tenant=ann", "DELETE /v1/bar?node=7", "PUT /v1/backup?undelete=true",
		}, reads...) {
			c.want(request, "", http.StatusServiceUnavailable, "gossipd bootstrap")
		}
		c.want("GET /ready", "", http.StatusServiceUnavailable, "")
		c.want("GET /v1/status", "", http.StatusOK, `"ready":false`)
		c.want("GET /?key=k", "", http.StatusOK, "may be missing entries")

		network.Heal()
		c.want("GET /v1/status?wait=1m", "", http.StatusOK, `"ready":true`)
		c.want("GET /v1/info?key=k", "", http.StatusOK, "blocked")
	})
}

// TestNoAnswerAboutKeysBeyondALimit writes a value that is too large for a daemon that is already ready.
func TestNoAnswerAboutKeysBeyondALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a := startDaemon(t, network, "a", withoutSeeds)
		b := startDaemon(t, network, "b", func(s *Server) { s.Config.Limits.Value = 1024 })
		a.want("PUT /v1/info?key=small", "v", http.StatusOK, "")
		a.want("PUT /v1/info?key=k", strings.Repeat("x", 2048), http.StatusOK, "")
		time.Sleep(10 * time.Second)
		for _, request := range reads {
			b.want(request, "", http.StatusServiceUnavailable, "--max-value")
		}
		b.want("GET /ready", "", http.StatusOK, "")
		b.want("GET /v1/info?key=small", "", http.StatusOK, "")
		b.want("GET /info.json?key=small", "", http.StatusOK, "")
		b.want("GET /gossip/state.json?wait=1s", "", http.StatusBadRequest, "wait")

		a.want("DELETE /v1/info?key=k", "", http.StatusOK, "")
		time.Sleep(10 * time.Second)
		b.want("GET /v1/info?key=k", "", http.StatusNotFound, "")
		b.want("GET /v1/backup", "", http.StatusOK, `{"infos":1}`)
	})
}

// TestNoMarkWithoutAllKeys checks that a watch does not claim to have sent all keys while a limit keeps one from the daemon.
func TestNoMarkWithoutAllKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		a := startDaemon(t, network, "a", withoutSeeds)
		b := startDaemon(t, network, "b", func(s *Server) { s.Config.Limits.Value = 1024 })
		a.want("PUT /v1/info?key=small", "v", http.StatusOK, "")
		a.want("PUT /v1/info?key=k", strings.Repeat("x", 2048), http.StatusOK, "")
		time.Sleep(10 * time.Second)

		// watch returns the events of the next minute, and reports whether the daemon has ended the watch.
		watch := func(meanwhile func()) (events string, isEnded bool) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			resp, err := b.send(ctx, "GET /v1/watch?mark=true", "")
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			var reading sync.WaitGroup
			reading.Go(func() {
				var i api.Info
				for lines := json.NewDecoder(resp.Body); lines.Decode(&i) == nil; {
					events += i.Event + " " + i.Key + ";"
				}
			})
			meanwhile()
			reading.Wait()
			return events, ctx.Err() == nil
		}
		events, isEnded := watch(func() {
			time.Sleep(10 * time.Second)
			a.want("DELETE /v1/info?key=small", "", http.StatusOK, "")
			time.Sleep(10 * time.Second)
			a.want("PUT /v1/info?key=k", "fits", http.StatusOK, "")
		})
		if !strings.HasPrefix(events, "added small;deleted small;") || strings.Contains(events, "replayed") || !isEnded {
			t.Errorf("the first watch sends %q and ends: %t, want the changes without a mark, and an end", events, isEnded)
		}
		if events, isEnded := watch(func() {}); events != "added k;replayed ;" || isEnded {
			t.Errorf("the second watch sends %q and ends: %t, want the key and the mark, and no end", events, isEnded)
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
		a.want("GET /v1/backup", "", http.StatusOK, `{"infos":4}`)
		a.want("PUT /v1/backup", `{"key":"node:8:load","text":"v"}`+"\n"+`{"infos":1}`, http.StatusOK, `"written":1`)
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
