package grapevine_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// localRequest returns a request such as curl makes on the node's machine.
func localRequest(method, target string) *http.Request {
	r := httptest.NewRequest(method, "http://localhost"+target, nil)
	r.RemoteAddr = "127.0.0.1:5000"
	return r
}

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
				ctx, cancel := context.WithCancel(t.Context())
				created := make(chan *grapevine.Node)
				var starting sync.WaitGroup
				defer starting.Wait()
				defer cancel()
				starting.Go(func() {
					node, err := grapevine.Start(ctx, grapevine.Config{Cluster: "demo", Logger: quiet,
						Transport: memnet.New(nil, nil).Listen("a"), Resolvers: []resolver.Resolver{resolver.Static()},
						Configure: func(cfg *gossip.Config) { cfg.Seed = 1 },
						Setup:     func(n *grapevine.Node) error { created <- n; return nil }})
					if err == nil {
						<-ctx.Done()
						node.Close()
					}
				})
				node := <-created
				time.Sleep(time.Minute)
				w := httptest.NewRecorder()
				grapevine.ReadyHandler(node).ServeHTTP(w, localRequest(c.method, "/ready?"+c.query))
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

// TestReadyHandlerOnPublicPort checks that a request that is not local neither bootstraps a node nor learns its seeds.
func TestReadyHandlerOnPublicPort(t *testing.T) {
	for name, change := range map[string]func(*http.Request){
		"another machine": func(r *http.Request) { r.RemoteAddr = "192.0.2.1:5000" },
		"reverse proxy":   func(r *http.Request) { r.Header.Set("X-Forwarded-For", "192.0.2.1") },
		"DNS rebinding":   func(r *http.Request) { r.Host = "other.example" },
		"another site":    func(r *http.Request) { r.Header.Set("Origin", "https://other.example") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const seed = "secret-seed"
				operate := func(probe http.Handler) {
					expect := func(isLocal bool, method, target string, status int, text string) {
						r, w := localRequest(method, target), httptest.NewRecorder()
						if !isLocal {
							change(r)
						}
						probe.ServeHTTP(w, r)
						if body := w.Body.String(); w.Code != status || !strings.Contains(body, text) || !isLocal && strings.Contains(body, seed) {
							t.Errorf("%s %s, local %t: got %d %q, want %d with %q", method, target, isLocal, w.Code, body, status, text)
						}
						time.Sleep(time.Minute)
					}
					time.Sleep(time.Minute)
					expect(false, "POST", "/ready?bootstrap", http.StatusForbidden, "kubectl port-forward")
					expect(false, "GET", "/ready", http.StatusServiceUnavailable, "send the request to localhost")
					expect(true, "GET", "/ready", http.StatusServiceUnavailable, seed)
					expect(true, "POST", "/ready?bootstrap", http.StatusAccepted, "")
					expect(false, "GET", "/ready", http.StatusOK, "")
				}
				done := make(chan struct{})
				node, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "demo", Logger: quiet, WaitReady: true,
					Transport: memnet.New(nil, nil).Listen("a"), Resolvers: []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", seed))},
					Setup: func(node *grapevine.Node) error {
						go func() {
							defer close(done)
							operate(grapevine.ReadyHandler(node))
						}()
						return nil
					}})
				if err != nil {
					t.Fatal(err)
				}
				defer node.Close()
				<-done
			})
		})
	}
}
