package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestLag(t *testing.T) {
	const (
		stalled = `{"ready":true,"lag":{"seconds":70,"writes":12,"peer":"a","stalled":true}}`
		healthy = `{"ready":true,"lag":{}}`
		old     = `{"ready":true}`
	)
	for _, c := range []struct{ status, args, out, err string }{
		{stalled, "check", "ready", ""},
		{stalled, "check --max-lag 2m", "ready", ""},
		{stalled, "check --max-lag 1m", "", "behind by at least 12 writes for 1m10s (peer a), not advancing"},
		{stalled, "check --max-lag 0", "", "behind by"},
		{stalled, "status", "at least 12 writes for 1m10s", ""},
		{healthy, "check --max-lag 0", "ready", ""},
		{healthy, "check --max-lag -1s", "", "must not be negative"},
		{old, "check", "ready", ""},
		{old, "check --max-lag 1m", "", "too old to report lag"},
		{`{"lag":{"writes":300}}`, "status", "at least 300 writes, catching up", ""},
		{`{"lag":{"seconds":9}}`, "status", "an unknown number of writes for 9s", ""},
		{`{"withheld":2}`, "status", "2 with too large a value", ""},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, c.status)
		}))
		out, err := gossipd(t, server.Listener.Addr().String(), "", strings.Fields(c.args)...)
		server.Close()
		if !strings.Contains(out, c.out) || (out == "") != (c.out == "") ||
			!strings.Contains(errorText(err), c.err) || (err == nil) != (c.err == "") {
			t.Errorf("gossipd %s with status %s = %q, %v, want %q, %q", c.args, c.status, out, err, c.out, c.err)
		}
	}
}
