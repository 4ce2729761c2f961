package cli

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
)

// TestRevisionsWithEarlierDaemon checks that no command takes the response of a daemon without revisions for a success.
func TestRevisionsWithEarlierDaemon(t *testing.T) {
	address := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("key") == "missing" {
			w.WriteHeader(http.StatusNotFound)
			io.WriteString(w, `{"error":"no such key"}`)
			return
		}
		io.WriteString(w, `{"raw_bytes":"c3RhbGU="}`)
	})
	for _, args := range []string{
		"get k --revision=r", "get k --revision=", "get k --revision=r --json", "get missing --revision=r",
		"put k v --print-revision", "delete k --print-revision", "delete missing --print-revision",
	} {
		var out strings.Builder
		root := NewCommand("test")
		root.SetArgs(append(strings.Fields(args), "--api", address))
		root.SetOut(&out)
		root.SetErr(io.Discard)
		if err := root.ExecuteContext(t.Context()); !errors.Is(err, errOldDaemon) || out.Len() > 0 {
			t.Errorf("gossipd %s prints %q, %v, want only an error about the old daemon", args, &out, err)
		}
	}
}
