package grapevine_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/resolver"
)

// TestReadyHandlerBootstrap checks which requests end the wait of a node whose seeds list no node.
func TestReadyHandlerBootstrap(t *testing.T) {
	for _, c := range []struct {
		method, query string
		want          int
	}{
		{"POST", "bootstrap", http.StatusAccepted},
		{"POST", "bootstrap=true", http.StatusAccepted},
		{"POST", "bootstrap=1", http.StatusAccepted},
		{"POST", "", http.StatusServiceUnavailable},
		{"POST", "bootstrap=false", http.StatusServiceUnavailable},
		{"POST", "bootstrap=0", http.StatusServiceUnavailable},
		{"POST", "bootstrap=no", http.StatusBadRequest},
		{"GET", "bootstrap", http.StatusMethodNotAllowed},
		{"GET", "bootstrap=false", http.StatusServiceUnavailable},
	} {
		t.Run(c.method+" "+c.query, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "demo", Logger: quiet,
					Transport: memnet.New(nil, nil).Listen("a"), Resolvers: []resolver.Resolver{resolver.Static()},
					Configure: func(cfg *gossip.Config) { cfg.Seed = 1 }})
				if err != nil {
					t.Fatal(err)
				}
				defer node.Close()
				w := httptest.NewRecorder()
				grapevine.ReadyHandler(node).ServeHTTP(w, httptest.NewRequest(c.method, "/ready?"+c.query, nil))
				if w.Code != c.want {
					t.Errorf("status = %d, want %d", w.Code, c.want)
				}
				time.Sleep(time.Minute)
				if err, want := node.CheckReady(), c.want == http.StatusAccepted; (err == nil) != want {
					t.Errorf("a minute later, CheckReady() = %v, want ready = %t", err, want)
				}
			})
		})
	}
}
