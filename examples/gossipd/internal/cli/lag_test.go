package cli

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestLag(t *testing.T) {
	const (
		stalled = `{"ready":true,"safe":true,"lag":{"seconds":70,"writes":12,"peer":"a","stalled":true}}`
		healthy = `{"ready":true,"safe":true,"lag":{}}`
	)
	for _, c := range []struct{ status, args, out, err string }{
		{stalled, "check", "ready", ""},
		{stalled, "check --max-lag 2m", "ready", ""},
		{stalled, "check --max-lag 1m", "", "behind by at least 12 writes for 1m10s (peer a), not advancing"},
		{stalled, "check --max-lag 0", "", "behind by"},
		{stalled, "status", "at least 12 writes for 1m10s", ""},
		{healthy, "check --max-lag 0", "ready", ""},
		{healthy, "check --max-lag -1s", "", "must not be negative"},
		{`{"lag":{"writes":300}}`, "status", "at least 300 writes, catching up", ""},
		{`{"lag":{"seconds":9}}`, "status", "an unknown number of writes for 9s", ""},
		{`{"ready":true,"safe":true,"lag":{},"withheld":2}`, "check", "ready", ""},
		{`{"ready":true,"safe":true,"lag":{},"withheld":2}`, "check --max-lag 1h", "", "missing 2 keys because of size limits"},
		{`{"ready":true,"safe":true,"lag":{},"usage":{"incomplete":true}}`, "check --max-lag 1h", "", "no room for some keys"},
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

func TestStatusOfDeletions(t *testing.T) {
	for status, want := range map[string]string{
		`{"busy_prefix":"job:","retention_seconds":2592000}`: "tombstones running out of room; those with the prefix job: are evicted first",
		`{"busy_prefix":"a\n","retention_seconds":60}`:       `the prefix "a\n" are`,
		`{"retention_seconds":5400}`:                         "retention 1h30m0s: a node or a disk that has been absent for longer",
		`{"retention_seconds":0}`:                            "retention 0s:",
		`{"versions_blocked":2}`:                             "blocked writes 2 lost to a timestamp in the future",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, status) }))
		out, err := gossipd(t, server.Listener.Addr().String(), "", "status")
		server.Close()
		if err != nil || !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("gossipd status with %s = %q, %v, want %q", status, out, err, want)
		}
	}
}

// TestStatusOfUnreachableNode checks that "gossipd status" shows why peers cannot dial the node.
func TestStatusOfUnreachableNode(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"ready":true,"address_error":"set --advertise"}`)
	}))
	defer server.Close()
	var stdout bytes.Buffer
	cmd := NewCommand("test")
	cmd.SetOut(&stdout)
	cmd.SetArgs([]string{"status", "--api", server.Listener.Addr().String()})
	err := cmd.ExecuteContext(t.Context())
	if want := "reachable no: set --advertise"; err != nil || !strings.Contains(strings.Join(strings.Fields(stdout.String()), " "), want) {
		t.Errorf("gossipd status = %q, %v, want a row %q", &stdout, err, want)
	}
}

// TestStatusShowsTheVerdict checks that "gossipd status" repeats the status page, and does not call a paused node partitioned.
func TestStatusShowsTheVerdict(t *testing.T) {
	const paused = `{"verdict":{"level":"error","text":"It was paused.","details":["It lost\u001b 9 s."]},"node":{"paused":true}}`
	for _, c := range []struct{ page, args, want, not string }{
		{paused, "status", "health error: It was paused. detail It lost\uFFFD 9 s.", "partitioned"},
		{paused, "status --json", `"verdict":{"level":"error","text":"It was paused."`, "health"},
		{`{"verdict":{"level":"ok","text":"Healthy.","details":["3 members."]}}`, "status", "health ok: Healthy.", "3 members"},
		{"not JSON", "status", "partitioned yes", "health"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, map[string]string{"/state.json": c.page, "/v1/status": `{"ready":true,"partitioned":true}`}[r.URL.Path])
		}))
		out, err := gossipd(t, server.Listener.Addr().String(), "", strings.Fields(c.args)...)
		server.Close()
		if got := strings.Join(strings.Fields(out), " "); err != nil || !strings.Contains(got, c.want) || strings.Contains(got, c.not) {
			t.Errorf("gossipd %s with the page %s = %q, %v, want %q and no %q", c.args, c.page, out, err, c.want, c.not)
		}
	}
}
