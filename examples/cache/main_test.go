package main

import (
	"bytes"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// TestHTTP uses the API of three real nodes on an in-memory network.
func TestHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		large := strings.Repeat("x", calls.MaxPayload+1)
		files := map[string][]byte{"dir/a": []byte("old"), "empty": {}, "large": []byte(large)}
		load := func(key string) ([]byte, error) {
			if key == "secret" {
				return nil, fs.ErrPermission
			}
			return files[key], nil
		}
		network := gossiptest.NewNetwork(nil, nil)
		var servers []http.Handler
		for range 3 {
			c := &cache{load: load}
			node := gossiptest.StartNode(t, network, grapevine.Config{Setup: func(n *grapevine.Node) error { return c.join(n) }})
			servers = append(servers, c.routes(node))
		}
		check := func(servers []http.Handler, method, path string, code int, body string) {
			t.Helper()
			for i, server := range servers {
				w := httptest.NewRecorder()
				server.ServeHTTP(w, httptest.NewRequest(method, path, nil))
				if w.Code != code || !strings.Contains(w.Body.String(), body) {
					t.Errorf("server %d: %s %s = %d %.80q, want %d with %.80q", i, method, path, w.Code, w.Body, code, body)
				}
			}
			time.Sleep(time.Second) // virtual time, in which an invalidation reaches all members
		}

		check(servers[:1], "GET", "/files/dir/a", http.StatusOK, "old")
		files["dir/a"] = []byte("new")
		check(servers, "GET", "/files/dir/a", http.StatusOK, "old")
		check(servers[2:], "DELETE", "/files/dir/a", http.StatusOK, "")
		check(servers, "GET", "/files/dir/a", http.StatusOK, "new")
		check(servers, "GET", "/metrics", http.StatusOK, `grapevine_method_calls_total{method="cache.read"`)

		check(servers, "GET", "/ready", http.StatusOK, "")
		check(servers, "POST", "/ready?bootstrap", http.StatusMethodNotAllowed, "")

		check(servers, "GET", "/files/large", http.StatusOK, large)
		check(servers, "GET", "/files/empty", http.StatusOK, "")
		check(servers, "GET", "/files/missing", http.StatusNotFound, "")
		check(servers, "GET", "/files/secret", http.StatusBadGateway, "permission denied")
	})
}

// TestNotReady checks that a node serves only its metrics until it is ready.
func TestNotReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cache{load: func(string) ([]byte, error) { return []byte("value"), nil }}
		gossiptest.StartNode(t, gossiptest.NewNetwork(nil, nil), grapevine.Config{Setup: func(n *grapevine.Node) error {
			err := c.join(n)
			for path, want := range map[string]int{"/files/a": 503, "/ready": 503, "/metrics": 200} {
				w := httptest.NewRecorder()
				c.routes(n).ServeHTTP(w, httptest.NewRequest("GET", path, nil))
				if w.Code != want {
					t.Errorf("GET %s = %d, want %d", path, w.Code, want)
				}
			}
			return err
		}})
	})
}

// TestLength keeps the promise of README.md.
func TestLength(t *testing.T) {
	names, err := fs.Glob(os.DirFS("."), "*.go")
	if err != nil {
		t.Fatal(err)
	}
	lines := 0
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(name, "_test.go") && name != "run.go" { // run.go is the recipe that every server has
			lines += bytes.Count(text, []byte("\n"))
		}
	}
	if lines == 0 || lines > 150 {
		t.Errorf("the example has %d lines, want 1 to 150", lines)
	}
}
