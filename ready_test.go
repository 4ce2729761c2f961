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
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// localRequest returns a request such as curl makes on the node's machine.
func localRequest(method, target string) *http.Request {
	r := httptest.NewRequest(method, "http://localhost"+target, nil)
	r.RemoteAddr = "127.0.0.1:5000"
	return r
}

// TestOperatorHandlerBootstrap checks which requests end the wait of a node whose seeds list no node.
func TestOperatorHandlerBootstrap(t *testing.T) {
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
			shortrun.OnlyRows(t, "POST bootstrap", "POST bootstrap=false", "POST bootstrap=no", "GET bootstrap")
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
				grapevine.OperatorHandler(node).ServeHTTP(w, localRequest(c.method, "/ready?"+c.query))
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

// TestOnlyOperatorsEndTheWait checks that no other request bootstraps a node or learns its seeds.
func TestOnlyOperatorsEndTheWait(t *testing.T) {
	for _, c := range []struct {
		name    string
		handler func(*grapevine.Node) http.Handler
		change  func(*http.Request)
		waiting int    // the status of a GET while the node is waiting
		ready   int    // the status of a GET afterward
		remedy  string // a part of each refusal
	}{
		{name: "probe from this machine or its proxy", handler: grapevine.ReadyHandler, change: func(*http.Request) {},
			waiting: http.StatusServiceUnavailable, ready: http.StatusOK, remedy: "grapevine.OperatorHandler(node)"},
		{name: "probe from a load balancer", handler: grapevine.ReadyHandler,
			change:  func(r *http.Request) { r.RemoteAddr, r.Host = "192.0.2.1:5000", "shop.example" },
			waiting: http.StatusServiceUnavailable, ready: http.StatusOK, remedy: "grapevine.OperatorHandler(node)"},
		{name: "DNS rebinding", handler: grapevine.OperatorHandler, change: func(r *http.Request) { r.Host = "other.example" },
			waiting: http.StatusForbidden, ready: http.StatusForbidden, remedy: "localhost"},
		{name: "another site", handler: grapevine.OperatorHandler,
			change:  func(r *http.Request) { r.Header.Set("Origin", "https://other.example") },
			waiting: http.StatusForbidden, ready: http.StatusForbidden, remedy: "localhost"},
	} {
		t.Run(c.name, func(t *testing.T) {
			shortrun.OnlyRows(t, "probe from a load balancer", "another site")
			synctest.Test(t, func(t *testing.T) {
				const seed = "secret-seed"
				operate := func(node *grapevine.Node) {
					expect := func(isOperator bool, method, target string, status int, text string) {
						h, r, w := grapevine.OperatorHandler(node), localRequest(method, target), httptest.NewRecorder()
						if !isOperator {
							h = c.handler(node)
							c.change(r)
						}
						h.ServeHTTP(w, r)
						if body := w.Body.String(); w.Code != status || !strings.Contains(body, text) || !isOperator && strings.Contains(body, seed) {
							t.Errorf("%s %s, operator %t: got %d %q, want %d with %q", method, target, isOperator, w.Code, body, status, text)
						}
						time.Sleep(time.Minute)
					}
					time.Sleep(time.Minute)
					expect(false, "POST", "/ready?bootstrap", http.StatusForbidden, c.remedy)
					expect(false, "GET", "/ready", c.waiting, c.remedy)
					expect(true, "GET", "/ready", http.StatusServiceUnavailable, seed)
					expect(true, "POST", "/ready?bootstrap", http.StatusAccepted, "")
					expect(false, "GET", "/ready", c.ready, "")
				}
				var operating sync.WaitGroup
				node, err := grapevine.Start(t.Context(), grapevine.Config{Cluster: "demo", Logger: quiet, WaitReady: true,
					Transport: memnet.New(nil, nil).Listen("a"), Resolvers: []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", seed))},
					Setup: func(node *grapevine.Node) error {
						operating.Go(func() { operate(node) })
						return nil
					}})
				if err != nil {
					t.Fatal(err)
				}
				defer node.Close()
				operating.Wait()
			})
		})
	}
}
