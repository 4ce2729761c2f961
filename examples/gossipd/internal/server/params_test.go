package server

import (
	"bytes"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossip"
)

func TestIgnoredParameters(t *testing.T) {
	var logged bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged) // the default slog handler writes here
	g, view := newNode(t, gossip.Config{})
	defer g.Start(t.Context())()
	for _, strict := range []bool{true, false} {
		h := (&Server{Node: g, Members: view, Strict: strict}).handler()
		for _, c := range []struct{ request, problem string }{
			{"PUT /v1/info?key=typo&tll=10s", `unknown parameter "tll": this route accepts key, ttl,`},
			{"PUT /v1/info?key=typo&key=other", "repeated parameter key"},
			{"GET /v1/keys?key=k", `unknown parameter "key"`},
			{"GET /v1/members?%1b%0a%c3%a9", `unknown parameter "\x1b\n\u00e9": this route accepts none`},
			{"PUT /v1/backup?overwrite=1", `invalid overwrite "1"`},
			{"PUT /v1/backup?prefix=&overwrite=false&undelete=false", ""},
			{"PUT /v1/info?key=k&ttl=0s&stored=0s&replicas=0&timeout=1s", ""},
			{"PUT /v1/default?key=k&ttl=0s&stored=0s&replicas=0&timeout=1s", ""},
			{"GET /live?probe=1", ""},
		} {
			method, path, _ := strings.Cut(c.request, " ")
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(`{"key":"k","text":"v"}`)))
			status, got, want := http.StatusOK, w.Header().Get("Gossipd-Warning"), c.problem
			if strict && want != "" {
				status, got, want = http.StatusBadRequest, w.Body.String(), strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(want)
			}
			if w.Code != status || !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("%s with Strict=%t: status %d, %q, want %d, %q", c.request, strict, w.Code, got, status, want)
			}
		}
		if _, err := g.GetInfo("typo"); (err != nil) != strict {
			t.Errorf("with Strict=%t, GetInfo after a PUT with an unknown parameter returns %v", strict, err)
		}
	}
	if got := strings.Count(logged.String(), "ignored a parameter"); got != 4 {
		t.Errorf("logged %d warnings, want one for each of four routes:\n%s", got, &logged)
	}
}
