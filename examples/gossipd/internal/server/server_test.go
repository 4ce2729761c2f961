package server

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// newNode creates the node "web-1", with any further settings from cfg, and its member list.
func newNode(t *testing.T, cfg gossip.Config) (*gossip.Gossip, *members.View) {
	t.Helper()
	tr, err := streamtransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	cfg.ClusterID, cfg.Name, cfg.Transport, cfg.Seed = "demo", "web-1", tr, 1
	g, err := gossip.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	view, err := members.New(g, nil)
	if err != nil {
		t.Fatal(err)
	}
	return g, view
}

// TestFollowMembersStoppedNode checks that followMembers succeeds if the node has already stopped, as happens when
// the daemon gets a signal during startup.
func TestFollowMembersStoppedNode(t *testing.T) {
	g, view := newNode(t, gossip.Config{})
	if err := g.Start(t.Context())(); err != nil {
		t.Fatal(err)
	}
	if err := followMembers(t.Context(), view); err != nil {
		t.Errorf("followMembers = %v, want nil", err)
	}
}

// TestProxy simulates requests from browsers behind a reverse proxy. Only trusted hosts and origins may read or write.
func TestProxy(t *testing.T) {
	g, view := newNode(t, gossip.Config{})
	stop := g.Start(t.Context())
	defer stop()
	h := (&Server{Node: g, Members: view, Origins: []string{"http://ops.example", "http://node-1:8000"}}).handler()
	for _, c := range []struct {
		host, origin string
		want         int
		text         string
	}{
		{"ops.example", "http://ops.example", http.StatusSeeOther, ""},
		{"10.0.0.5:8000", "http://ops.example", http.StatusSeeOther, ""},
		{"node-1:8000", "http://ops.example", http.StatusSeeOther, ""},
		{"OPS.example", "http://ops.example", http.StatusSeeOther, ""},
		{"10.0.0.5:8000", "http://evil.example", http.StatusForbidden, "trusted origins"},
		{"evil.example", "http://evil.example", http.StatusForbidden, "--trusted-origins http://evil.example"},
		{"evil.example", "http://ops.example", http.StatusForbidden, "--trusted-origins http://evil.example"},
	} {
		for method, want := range map[string]int{http.MethodPost: c.want, http.MethodGet: http.StatusOK} {
			r := httptest.NewRequest(method, "/", strings.NewReader("key=color&value=red"))
			r.Host = c.host
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			r.Header.Set("Origin", c.origin)
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if c.want == http.StatusForbidden {
				want = http.StatusForbidden
			}
			if w.Code != want || method == http.MethodPost && !strings.Contains(w.Body.String(), c.text) {
				t.Errorf("%s for %s from %s: status %d, want %d and %q in %.300q", method, c.host, c.origin, w.Code, want, c.text, w.Body)
			}
			if want == http.StatusForbidden && strings.Contains(w.Body.String(), ">color<") { // the first case has written that key
				t.Errorf("%s for %s from %s: the refusal shows the entries", method, c.host, c.origin)
			}
		}
		for _, path := range []string{"/infos.json", "/v1/infos"} {
			r, w := httptest.NewRequest(http.MethodGet, path, nil), httptest.NewRecorder()
			r.Host = c.host
			r.Header.Set("Origin", c.origin)
			h.ServeHTTP(w, r)
			if (w.Code == http.StatusForbidden) != (c.want == http.StatusForbidden) {
				t.Errorf("GET %s for %s from %s: status %d, %s", path, c.host, c.origin, w.Code, w.Body)
			}
		}
		// Both requests are invalid, so status 400 shows that they have reached their handlers.
		for _, path := range []string{"/v1/hold?key=node:1", "/v1/meta?node=other"} {
			r, w := httptest.NewRequest(http.MethodPut, path, nil), httptest.NewRecorder()
			r.Host = c.host
			r.Header.Set("Origin", c.origin)
			h.ServeHTTP(w, r)
			if (w.Code == http.StatusBadRequest) != (c.want == http.StatusSeeOther) {
				t.Errorf("PUT %s for %s from %s: status %d, %s", path, c.host, c.origin, w.Code, w.Body)
			}
		}
		r := httptest.NewRequest(http.MethodPut, "/v1/info?key=evil", strings.NewReader("v"))
		r.Host = c.host
		r.Header.Set("Origin", c.origin)
		h.ServeHTTP(httptest.NewRecorder(), r)
		if _, err := g.GetInfo("evil"); (err == nil) != (c.want == http.StatusSeeOther) {
			t.Errorf("after a PUT for %s from %s, GetInfo returns %v", c.host, c.origin, err)
		}
		g.Delete(t.Context(), "evil", &gossip.WriteOptions{NoWait: true})
	}
}

// TestErrorsAreJSON checks that API errors are JSON, whoever the client is.
func TestErrorsAreJSON(t *testing.T) {
	g, view := newNode(t, gossip.Config{})
	defer g.Start(t.Context())()
	if err := g.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	h := (&Server{Node: g, Members: view}).handler()
	for _, c := range []struct {
		request, host, agent string
		status               int
		json                 bool
	}{
		{"GET /v1/info?key=k", "localhost", "curl/8.0", http.StatusNotFound, true},
		{"PUT /v1/info?key=node:1", "127.0.0.1:8000", "Go-http-client/1.1", http.StatusBadRequest, true},
		{"PUT /v1/info?key=node:1", api.Host, "Go-http-client/1.1", http.StatusBadRequest, true},
		{"PUT /v1/info?key=node:1", api.Host, "gossipd", http.StatusBadRequest, true},
		{"GET /v1/info?key=k", "evil.example", "", http.StatusForbidden, true},
		{"GET /v1/nothing", "localhost", "", http.StatusNotFound, true},
		{"GET /v1/infos?prefix=100%", "localhost", "", http.StatusBadRequest, true},
		{"GET /v1/keys?prefix=a;b", "localhost", "", http.StatusBadRequest, true},
		{"POST /v1/info", "localhost", "", http.StatusMethodNotAllowed, true},
		{"GET /nothing", "localhost", "", http.StatusNotFound, false},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		r := httptest.NewRequest(method, path, nil)
		r.Host = c.host
		r.Header.Set("User-Agent", c.agent)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		var f api.Failure
		err := json.Unmarshal(w.Body.Bytes(), &f)
		if c.request == "GET /v1/info?key=k" && c.status == http.StatusNotFound && f.Error != "no such key: k" {
			t.Errorf("%s: error %q, want the key", c.request, f.Error)
		}
		if w.Code != c.status || (err == nil && f.Error != "") != c.json {
			t.Errorf("%s for %s from %s: status %d, %q, want %d, and JSON: %t",
				c.request, c.host, c.agent, w.Code, w.Body, c.status, c.json)
		}
	}
}

// TestBarReason checks that the whole request body becomes the reason for a ban, even if curl labels it as a form.
func TestBarReason(t *testing.T) {
	g, view := newNode(t, gossip.Config{})
	defer g.Start(t.Context())()
	r := httptest.NewRequest(http.MethodPut, "/v1/bar?node=7", strings.NewReader("node=8 was stolen, too"))
	r.Host = "localhost"
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	(&Server{Node: g, Members: view}).handler().ServeHTTP(httptest.NewRecorder(), r)
	if i, err := g.GetInfo("barred:7"); string(i) != "node=8 was stolen, too" || err != nil {
		t.Errorf("node 7 is barred for %q, %v, want the whole body", i, err)
	}
}

func TestAckParameters(t *testing.T) {
	cfg := gossip.Config{Store: new(storage.Memory), KeepInfos: []string{"config:"}}
	g, view := newNode(t, cfg)
	defer g.Start(t.Context())()
	h := (&Server{Node: g, Config: cfg, Members: view}).handler()
	for i, c := range []struct {
		query   string
		status  int
		written bool
	}{
		{"replicas=0", http.StatusOK, true},
		{"stored=1m&timeout=1s", http.StatusOK, true},
		{"replicas=1", http.StatusServiceUnavailable, true},
		{"replicas=1&stored=1m", http.StatusServiceUnavailable, true},
		{"replicas=-1", http.StatusBadRequest, false},
		{"replicas=", http.StatusBadRequest, false},
		{"replicas=all", http.StatusBadRequest, false},
		{"replicas=1&timeout=soon", http.StatusBadRequest, false},
	} {
		key, w := fmt.Sprint("config:", i), httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("PUT", "http://localhost/v1/info?key="+key+"&"+c.query, nil))
		if _, err := g.GetInfo(key); w.Code != c.status || (err == nil) != c.written {
			t.Errorf("PUT with %s: status %d, written: %t, want %d, %t", c.query, w.Code, err == nil, c.status, c.written)
		}
	}
}

func TestStoredWriteUnderPrefixWithAsterisk(t *testing.T) {
	cfg := gossip.Config{Store: new(storage.Memory), KeepInfos: []string{"tenant:*:config:"}}
	g, view := newNode(t, cfg)
	defer g.Start(t.Context())()
	if err := g.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	h := (&Server{Node: g, Config: cfg, Members: view}).handler()
	for _, c := range []struct {
		method, target string
		isPersisted    bool
	}{
		{"PUT", "info?key=tenant:a:config:x", true},
		{"PUT", "info?key=tenant:a:cache:x", false},
		{"PUT", "info?key=old:tenant:a:config:x", false},
		{"DELETE", "infos?prefix=tenant:a:config:", true},
		{"DELETE", "infos?prefix=tenant:a:", false},
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(c.method, "http://localhost/v1/"+c.target+"&stored=1m", nil))
		if isRefused := strings.Contains(w.Body.String(), "does not persist"); isRefused == c.isPersisted || !isRefused && w.Code != http.StatusOK {
			t.Errorf("%s %s: status %d, %s, want persisted: %t", c.method, c.target, w.Code, w.Body, c.isPersisted)
		}
	}
}

// TestHealth checks the probes before the node starts, while it runs, after it has left, and after it has stopped.
func TestHealth(t *testing.T) {
	g, view := newNode(t, gossip.Config{})
	mux := http.NewServeMux()
	addHealth(mux, g)
	server := httptest.NewTestServer(t, mux)
	want := func(path string, code int, text string) {
		t.Helper()
		resp, err := server.Client().Get("http://localhost" + path)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		isLine := strings.HasPrefix(string(body), text) && strings.Count(string(body), "\n") == 1
		if resp.StatusCode != code || err != nil || !isLine {
			t.Errorf("GET %s: status %d, %q, %v, want %d and the line %q", path, resp.StatusCode, body, err, code, text)
		}
	}
	want("/live", http.StatusOK, "ok")
	want("/ready", http.StatusServiceUnavailable, "the node is starting")
	want("/safe", http.StatusServiceUnavailable, "the node is starting")
	stop := g.Start(t.Context())
	if err := g.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	want("/live", http.StatusOK, "ok")
	want("/ready", http.StatusOK, "ok")
	want("/safe", http.StatusOK, "ok")
	if err := g.SetDraining(true); err != nil {
		t.Fatal(err)
	}
	want("/ready", http.StatusServiceUnavailable, reasonWaiting)
	want("/safe", http.StatusServiceUnavailable, reasonWaiting)
	if _, err := g.Leave(t.Context()); err != nil {
		t.Fatal(err)
	}
	want("/live", http.StatusOK, "ok")
	want("/ready", http.StatusServiceUnavailable, "the node is leaving")
	want("/safe", http.StatusServiceUnavailable, "the node is leaving")
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	want("/live", http.StatusServiceUnavailable, "the node has stopped")
	want("/ready", http.StatusServiceUnavailable, "the node has stopped")
	want("/safe", http.StatusServiceUnavailable, "the node has stopped")

	l := httptest.NewUnstartedServer(nil).Listener
	defer (&Server{Node: g, Members: view}).ServeMetrics(l)()
	server.URL = "http://" + l.Addr().String()
	want("/live", http.StatusServiceUnavailable, "the node has stopped")
}
