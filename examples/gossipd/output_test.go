package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
)

// TestClosedPipe prints to a program that has ended, as head does. Commands end without a word, as others do.
func TestClosedPipe(t *testing.T) {
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	p.start()
	for _, args := range []string{"list", "export", "status --json"} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		r.Close()
		cmd := command(t, append(strings.Fields(args), p.api)...)
		var text bytes.Buffer
		cmd.Stdout, cmd.Stderr = w, &text
		cmd.Run()
		w.Close()
		if cmd.ProcessState.Success() || text.Len() > 0 {
			t.Errorf("gossipd %s to a closed pipe: %v, %q, want a failure without a word", args, cmd.ProcessState, &text)
		}
	}
}

// TestErrorsAreJSON sends requests as programs do, and as the client of commit 6246d848 does.
func TestErrorsAreJSON(t *testing.T) {
	g, view := newNode(t, gossip.Config{})
	defer g.Start(t.Context())()
	h := handler(g, view, nil, gossip.Config{}, nil, nil)
	for _, c := range []struct {
		request, host, agent string
		status               int
		json                 bool
	}{
		{"GET /v1/info?key=k", "localhost", "curl/8.0", http.StatusNotFound, true},
		{"PUT /v1/info?key=node:1", "127.0.0.1:8000", "Go-http-client/1.1", http.StatusBadRequest, true},
		{"PUT /v1/info?key=node:1", apiHost, "Go-http-client/1.1", http.StatusBadRequest, false},
		{"PUT /v1/info?key=node:1", apiHost, "gossipd", http.StatusBadRequest, true},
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
		var f failure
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

// TestBarReason bars a node as curl does, which calls its data a form.
func TestBarReason(t *testing.T) {
	g, view := newNode(t, gossip.Config{})
	defer g.Start(t.Context())()
	r := httptest.NewRequest(http.MethodPut, "/v1/bar?node=7", strings.NewReader("node=8 was stolen, too"))
	r.Host = "localhost"
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	handler(g, view, nil, gossip.Config{}, nil, nil).ServeHTTP(httptest.NewRecorder(), r)
	if i, err := g.GetInfo("barred:7"); string(i) != "node=8 was stolen, too" || err != nil {
		t.Errorf("node 7 is barred for %q, %v, want the whole body", i, err)
	}
}

// TestExactID reads the ID of a node as text, in all objects that have one.
func TestExactID(t *testing.T) {
	api := startNode(t, gossip.Config{NodeID: 1<<63 + 1})
	if _, err := gossipd(t, api, "", "put", "color", "red"); err != nil {
		t.Fatal(err)
	}
	for _, args := range []string{"get color", "list", "explain color", "status", "members"} {
		out, err := gossipd(t, api, "", append(strings.Fields(args), "--json")...)
		if want := `"node_id_str":"` + strconv.FormatUint(1<<63+1, 10) + `"`; err != nil || !strings.Contains(out, want) {
			t.Errorf("gossipd %s --json prints %q, %v, want %s", args, out, err, want)
		}
	}
}

// TestPrintKey prints keys that would take more than a line, or look like such a one.
func TestPrintKey(t *testing.T) {
	for key, want := range map[string]string{
		"größe 1":  "größe 1\n",
		"a\nb":     `"a\nb"` + "\n",
		"a\u0085b": `"a\u0085b"` + "\n",
		"a\u2028b": `"a\u2028b"` + "\n",
		`"a"`:      `"\"a\""` + "\n",
	} {
		var out strings.Builder
		if printKey(&out, key); out.String() != want {
			t.Errorf("printKey(%q) prints %q, want %q", key, &out, want)
		}
	}
}
