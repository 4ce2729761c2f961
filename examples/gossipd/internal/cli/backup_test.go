package cli

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// TestExportChecksResponse checks that export prints whatever the daemon has sent, and succeeds only if that is a whole backup.
func TestExportChecksResponse(t *testing.T) {
	const entry, trailer = `{"key":"k","text":"v"}` + "\n", `{"infos":1}` + "\n"
	for _, c := range []struct {
		name, body, warning string
		isCutOff            bool
		err                 string // expected in the error; empty if the export succeeds
	}{
		{name: "whole", body: entry + trailer},
		{name: "keys are missing", body: entry, warning: "no seed", isCutOff: true, err: "incomplete: no seed"},
		{name: "warning beside a trailer", body: entry + trailer, warning: "too large", err: "incomplete: too large"},
		{name: "daemon has crashed", body: entry, isCutOff: true, err: "unexpected EOF"},
		{name: "empty", body: `{"infos":0}` + "\n", err: "the backup is empty"},
	} {
		t.Run(c.name, func(t *testing.T) {
			address := serve(t, func(w http.ResponseWriter, _ *http.Request) {
				if c.warning != "" {
					w.Header().Set(api.HeaderWarning, c.warning)
				}
				io.WriteString(w, c.body)
				if c.isCutOff {
					w.(http.Flusher).Flush()
					panic(http.ErrAbortHandler)
				}
			})
			var out strings.Builder
			root := NewCommand("test")
			root.SetArgs([]string{"--api", address, "export"})
			root.SetOut(&out)
			root.SetErr(io.Discard)
			err := root.ExecuteContext(t.Context())
			if out.String() != c.body || (err == nil) != (c.err == "") || !strings.Contains(errorText(err), c.err) {
				t.Errorf("export prints %q, %v, want %q and the error %q", &out, err, c.body, c.err)
			}
		})
	}
}
