package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// TestExec runs "watch --exec" with a command that blocks until a file exists, so that changes queue up, and that
// fails for the first key. The commands must not overlap, and the watch must continue after the failure.
func TestExec(t *testing.T) {
	testenv.NeedShell(t)
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	p.start()
	p.want("", "put", "config:a", "1")
	dir := t.TempDir()
	lines := p.follow("watch", "config:", "--exec", `
		mkdir '`+dir+`/busy' || echo overlap
		echo "$GOSSIPD_EVENT $GOSSIPD_KEY = $(cat), in ${GOSSIPD_TIME%%-*}"
		until [ -e '`+dir+`/go' ]; do sleep 0.01; done
		rmdir '`+dir+`/busy'
		[ "$GOSSIPD_EVENT $GOSSIPD_KEY" != "added config:a" ]`)
	lines("added config:a = 1, in 2")
	for i := range 5 {
		p.want("", "put", "config:b", strconv.Itoa(i))
	}
	p.want("", "delete", "config:a")
	write(t, dir, "go", "")
	if got, want := lines(""), "gossipd: --exec for added config:a: exit status 1"; got != want {
		t.Errorf("after a command that fails, watch prints %q, want %q", got, want)
	}
	value, deleted := -1, false
	for value < 4 || !deleted {
		line := lines("")
		if strings.HasPrefix(line, "deleted config:a = , in 2") {
			deleted = true
			continue
		}
		var event string
		last := value
		if _, err := fmt.Sscanf(line, "%s config:b = %d, in 2", &event, &value); err != nil || value <= last {
			t.Fatalf("watch --exec prints %q after the value %d", line, last)
		}
	}
}

// TestExecJSON checks that with --json, the --exec command receives the event as a JSON object.
func TestExecJSON(t *testing.T) {
	testenv.NeedShell(t)
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	p.start()
	p.want("", "put", "color", "red")
	lines := p.follow("watch", "--json", "--exec", "cat; echo")
	if got, want := lines(""), `{"event":"added","time":"2`; !strings.HasPrefix(got, want) {
		t.Errorf("watch --json --exec gives %q, want %q", got, want)
	}
}

// TestExecResumesAfterRestart kills the watched daemon while another node changes keys. After the restart, the command must
// run once for each changed key and not for any other key.
func TestExecResumesAfterRestart(t *testing.T) {
	skipIfShort(t)
	testenv.NeedShell(t)
	t.Parallel()
	addrs := freeAddrs(t)
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+addrs[0])
	b := newProcess(t, "b", "--cluster=test", "--name=b", "--listen="+addrs[1], "--seeds="+addrs[0])
	a.start()
	b.start()
	a.want("ready", "check", "--wait=1m")
	for _, key := range []string{"k:deleted", "k:same", "k:updated", "k:written-again"} {
		a.want("", "put", key, "0")
	}
	line := a.follow("watch", "k:", "--exec", `echo "$GOSSIPD_EVENT $GOSSIPD_KEY $(cat)"`)
	want := func(lines ...string) {
		t.Helper()
		for _, want := range lines {
			if got := line(""); got != want {
				t.Fatalf("watch prints %q, want %q", got, want)
			}
		}
	}
	want("added k:deleted 0", "added k:same 0", "added k:updated 0", "added k:written-again 0")
	a.stop(os.Kill)
	want("gossipd: the daemon has stopped; the watch will resume when it is ready again")
	b.want("", "delete", "k:deleted")
	b.want("", "put", "k:updated", "1")
	b.want("", "put", "k:written-again", "0")
	b.want("", "put", "k:new", "0")
	a.start()
	got := []string{line(""), line(""), line("")}
	slices.Sort(got) // the order varies, because a has no seeds and receives the keys only after b reconnects
	if want := []string{"added k:new 0", "deleted k:deleted ", "updated k:updated 1"}; !slices.Equal(got, want) {
		t.Errorf("after a restart, watch prints %q, want %q", got, want)
	}
	b.want("", "put", "k:deleted", "0")
	want("added k:deleted 0")
}

// oddTexts are used as keys and as values. They are sorted, and line is how each appears in line-based output.
var oddTexts = []struct{ text, line string }{
	{`"quoted"`, `"\"quoted\""`},
	{`C:\new\cut`, `C:\new\cut`},
	{"a\x00b", `"a\u0000b"`},
	{"a\ndeleted b\r\n", `"a\ndeleted b\r\n"`},
	{"a\x1b[2J", `"a\u001b[2J"`},
	{"a\u009b2J\u2028", `"a\u009b2J\u2028"`},
	{"bücher%s$(false)", "bücher%s$(false)"},
}

// startWithOddTexts starts a node that has each of oddTexts as a key, with the given prefix, and as its value.
func startWithOddTexts(t *testing.T, prefix string) *process {
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	p.start()
	for _, odd := range oddTexts {
		if resp, text := p.fetch("PUT /v1/info?key="+url.QueryEscape(prefix+odd.text), odd.text); resp.StatusCode != http.StatusOK {
			t.Fatalf("PUT of %q: %s", odd.text, text)
		}
	}
	return p
}

// TestExecOddTexts runs the logging example from the help of watch, and a command that saves what it receives.
func TestExecOddTexts(t *testing.T) {
	testenv.NeedShell(t)
	t.Parallel()
	p := startWithOddTexts(t, "")
	help, _ := p.run("watch", "--help")
	example := regexp.MustCompile(`--exec '(.*) >>changes.log'`).FindStringSubmatch(help)
	if example == nil {
		t.Fatalf("the help has no example that writes changes.log:\n%s", help)
	}
	p.want("", "put", "end", "")
	saved := filepath.Join(t.TempDir(), "saved")
	lines := p.follow("watch", "--exec", `{ printf '%s=' "$GOSSIPD_KEY"; cat; } >>'`+saved+`'; `+example[1])
	want := ""
	for _, odd := range oddTexts {
		if _, got, _ := strings.Cut(lines(""), " "); got != "added "+odd.line {
			t.Fatalf("the example logs %q, want %q", got, "added "+odd.line)
		}
		if strings.Contains(odd.text, "\x00") {
			want += odd.line + "=" + odd.text
		} else {
			want += odd.text + "=" + odd.text
		}
	}
	lines("")
	if got, err := os.ReadFile(saved); string(got) != want+"end=" {
		t.Errorf("the command receives %q, %v, want %q", got, err, want+"end=")
	}
}

// flakyAPI returns a mock daemon behind a proxy. Its first watch has the keys "gone" and "kept", and is then cut off.
// The proxy rejects the second watch. Later watches have only "kept" and "new". All events follow a heartbeat.
func flakyAPI(t *testing.T) *process {
	var watches atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/status" {
			fmt.Fprintln(w, `{"ready": true, "safe": true}`)
			return
		}
		n, keys := watches.Add(1), []string{"kept", "new"}
		switch n {
		case 1:
			keys = []string{"gone", "kept"}
		case 2:
			http.Error(w, "<html>Bad Gateway</html>", http.StatusBadGateway)
			return
		}
		for _, key := range keys {
			fmt.Fprintf(w, ` {"event": "added", "key": %q, "text": "v", "raw_bytes": "dg=="}`+"\n", key)
		}
		if r.FormValue("mark") == "true" {
			fmt.Fprintln(w, ` {"event": "replayed", "key": ""}`)
		}
		fmt.Fprint(w, " ")
		if n > 1 {
			http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	}))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return &process{t: t, api: "--api=" + server.Listener.Addr().String()}
}

func TestReconnectReportsDeletions(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	lines := flakyAPI(t).follow("watch", "--reconnect")
	lines("added kept = v")
	if got, want := lines("added"), "added new = v"; got != want {
		t.Errorf("after reconnecting, watch prints %q, want %q", got, want)
	}
	if got, want := lines(""), "deleted gone"; got != want {
		t.Errorf("after reconnecting, watch prints %q, want %q", got, want)
	}
}
