package cli

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

// TestExportChecksStatus checks that the status of the daemon decides whether a complete response counts as a success.
func TestExportChecksStatus(t *testing.T) {
	const backup = `{"key":"k","text":"v"}` + "\n" + `{"infos":1}` + "\n"
	for _, c := range []struct {
		name, status string
		err          string // expected in the error; empty if the export succeeds
		isSlow       bool
	}{
		{name: "safe", status: `{"ready":true,"safe":true}`},
		{name: "not ready", status: `{"ready":false,"reason":"alone","safe":false,"safe_reason":"alone"}`, err: "not safe: alone"},
		{name: "draining", status: `{"ready":true,"safe":false,"safe_reason":"it is draining"}`},
		{name: "leaving", status: `{"ready":true,"safe":false,"safe_reason":"the node is leaving"}`},
		{name: "oversized keys", status: `{"ready":true,"safe":false,"safe_reason":"too large","withheld":1}`},
		{name: "not safe", status: `{"ready":true,"safe":false,"safe_reason":"no seed"}`, err: "not safe: no seed", isSlow: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.isSlow && testing.Short() {
				t.Skip("skipping in short mode: waits for the daemon to become safe")
			}
			t.Parallel()
			address := serve(t, func(w http.ResponseWriter, r *http.Request) {
				io.WriteString(w, map[string]string{"/v1/status": c.status, "/v1/backup": backup}[r.URL.Path])
			})
			var out strings.Builder
			root := NewCommand("test")
			root.SetArgs([]string{"--api", address, "export"})
			root.SetOut(&out)
			root.SetErr(io.Discard)

			err := root.ExecuteContext(t.Context())
			if out.String() != backup || (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("export prints %q, %v, want the backup and the error %q", &out, err, c.err)
			}
		})
	}
}
