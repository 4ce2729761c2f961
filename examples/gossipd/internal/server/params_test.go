package server

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

func TestParametersAreNeverIgnored(t *testing.T) {
	g, view := newNode(t, gossip.Config{})
	defer g.Start(t.Context())()
	h := (&Server{Node: g, Members: view}).handler()
	for _, c := range []struct{ request, problem string }{
		{"PUT /v1/info?key=typo&tll=10s", `unknown parameter "tll": this route accepts key, ttl,`},
		{"PUT /v1/info?key=typo&replica=2", `unknown parameter "replica"`},
		{"PUT /v1/info?key=typo&key=other", "repeated parameter key"},
		{"GET /v1/keys?prefx=tenant:ann:", `unknown parameter "prefx"`},
		{"GET /v1/members?%1b%0a%c3%a9", `unknown parameter "\x1b\n\u00e9": this route accepts none`},
		{"PUT /v1/backup?overwrite=1", `invalid overwrite "1"`},
		{"PUT /v1/meta?node=other", `unknown parameter "node"`},
		{"GET /ready?max-lag=1m", `unknown parameter "max-lag"`},
		{"GET /metrics?name=x", `unknown parameter "name"`},
		{"GET /infos.json?prefix=tenant:ann:", `unknown parameter "prefix"`},
		{"PUT /v1/backup?prefix=&overwrite=false&undelete=false", ""},
		{"PUT /v1/info?key=k&ttl=0s&stored=0s&replicas=0&timeout=1s", ""},
		{"PUT /v1/default?key=k&ttl=0s&stored=0s&replicas=0&timeout=1s", ""},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(backupOf("v", 0))))
		got := api.Failure{Error: w.Body.String()}
		_ = json.Unmarshal(w.Body.Bytes(), &got) // only the routes under /v1/ respond in JSON
		status := http.StatusOK
		if c.problem != "" {
			status = http.StatusBadRequest
		}
		if w.Code != status || !strings.Contains(got.Error, c.problem) {
			t.Errorf("%s: status %d, %q, want %d, %q", c.request, w.Code, got.Error, status, c.problem)
		}
	}
	if value, err := g.GetInfo("typo"); err == nil {
		t.Errorf("a PUT with an unknown parameter has written %q", value)
	}
}
