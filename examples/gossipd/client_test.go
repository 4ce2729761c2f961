package main

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// newNode returns the node "web-1" with its members. cfg has what else is special about it.
func newNode(t *testing.T, cfg gossip.Config) (*gossip.Gossip, *members.View) {
	t.Helper()
	tr, err := streamtransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	cfg.ClusterID, cfg.Name, cfg.Transport = "demo", "web-1", tr
	g, err := gossip.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	view, err := members.New(g, nil)
	if err != nil {
		t.Fatal(err)
	}
	return g, view
}

// startNode runs the node "web-1" and returns the address of its control API.
func startNode(t *testing.T, cfg gossip.Config) string {
	t.Helper()
	api := "unix:" + filepath.Join(t.TempDir(), "api")
	control, err := listenAPI(api, transport.Listen)
	if err != nil {
		t.Fatal(err)
	}
	g, view := newNode(t, cfg)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- serve(ctx, g, view, control, handler(g, view, nil, cfg, nil, nil)) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("serve = %v, want nil", err)
		}
	})
	if len(cfg.Resolvers) == 0 { // else the test decides when there are others
		if err := g.WaitCaughtUp(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return api
}

// gossipd runs a gossipd command in this process and returns its standard output.
func gossipd(t *testing.T, api, in string, args ...string) (string, error) {
	t.Helper()
	var out strings.Builder
	root := rootCommand()
	root.SetArgs(append([]string{"--api", api}, args...))
	root.SetIn(strings.NewReader(in))
	root.SetOut(&out)
	root.SetErr(io.Discard)
	err := root.ExecuteContext(t.Context())
	return out.String(), err
}

func TestCommands(t *testing.T) {
	api := startNode(t, gossip.Config{})
	for _, c := range []struct {
		args string
		in   string
		want string // in the output
		err  string // in the error
	}{
		{args: "check --wait 10s", want: "ready\n"},
		{args: "check --json", want: `"ready":true`},
		{args: "put color red"},
		{args: "get color", want: "red"},
		{args: "put color -", in: "two\nlines"},
		{args: "get color", want: "two\nlines"},
		{args: "get color --json", want: `{"key":"color","text":"two\nlines","raw_bytes":"dHdvCmxpbmVz",`},
		{args: "put raw - --ttl 1h", in: "\xff\x00"},
		{args: "list", want: "KEY     VALUE          EXPIRES     WRITTEN BY\ncolor   \"two\\nlines\"   never       web-1\nraw     (2 bytes)      in 1h0m0s   web-1\n"},
		{args: "list c --json", want: `[{"key":"color",`},
		{args: "list nothing --json", want: "[]\n"},
		{args: "list node:", want: "node:"},
		{args: "explain color", want: "written by web-1, "},
		{args: "status", want: "cluster   demo\n"},
		{args: "__complete get c", want: "color\n:4\n"},
		{args: "delete color"},
		{args: "get color", err: "no such key: color"},
		{args: "delete color", err: "no such key: color"},
		{args: "put job:1 x"},
		{args: "put job:2 x"},
		{args: "list --keys-only", want: "job:1\njob:2\nraw\n"},
		{args: "list --keys-only job: --json", want: `["job:1","job:2"]`},
		{args: "delete --prefix job:", want: "2\n"},
		{args: "delete --prefix job:", want: "0\n"},
		{args: "delete --prefix=", err: "gossipd delete --all"},
		{args: "delete --prefix node:", err: "the network itself uses this key"},
		{args: "delete --prefix job: raw", err: "write only one of them"},
		{args: "delete --prefix job: --stored", err: "nothing was written"},
		{args: "list", want: "\nraw "},
		{args: "delete --all", want: "1\n"},
		{args: "list node:", want: "node:"},
		{args: "put color blue --default", err: "write it without --default"},
		{args: "get color", err: "no such key: color"},
		{args: "put --default size 1"},
		{args: "put --default size 2"},
		{args: "get size", want: "1"},
		{args: "explain size", want: "written by web-1, as a default\n"},
		{args: "put size 3"},
		{args: "put --default size 1"},
		{args: "get size", want: "3"},
		{args: "put --default width 1 --ttl 1h", err: "leave out its ttl"},
		{args: "put --stored width 1", err: "does not keep the key on disk: nothing was written"},
		{args: "get width", err: "no such key: width"},
		{args: "put --stored 5s width 1", err: "and a limit as in --stored=1m"},
		{args: "bar web-9 sold"},
		{args: "list barred:", want: "   sold   "},
		{args: "unbar web-9"},
		{args: "list barred: --json", want: "[]\n"},
		{args: "put offset -5", err: "write -- before a value that begins with a dash, or see"},
		{args: "put offset -- -5"},
		{args: "get offset", want: "-5"},
		{args: "check --wait -1s", want: "ready\n"},
		{args: "put node:1 x", err: "the network itself uses this key"},
		{args: "delete sentinel", err: "the network itself uses this key"},
		{args: "put big -", in: strings.Repeat("x", 1<<20+1), err: "over 1048576: write less, or start all nodes with a larger --max-value"},
		{args: "get big", err: "no such key"},
		{args: "put home @home"}, // there is no such file
		{args: "get home", want: "@home"},
		{args: "put home @.", err: "read .: is a directory"},
		{args: "import .", err: "read .: is a directory"},
		{args: "put home -", in: "@away"},
		{args: "get home", want: "@away"},
		{args: "put color", err: "write gossipd put KEY VALUE"},
		{args: "putt color red", err: `no command is called "putt"`},
		{args: "rm color", err: `no command is called "rm": write delete`},
		{args: "list --jsno", err: `see "gossipd list --help"`},
	} {
		out, err := gossipd(t, api, c.in, strings.Fields(c.args)...)
		if !strings.Contains(out, c.want) || c.want == "" && out != "" {
			t.Errorf("gossipd %s prints %q, want %q in it", c.args, out, c.want)
		}
		if text := errorText(err); !strings.Contains(text, c.err) || c.err == "" && text != "" {
			t.Errorf("gossipd %s: error %q, want %q in it", c.args, text, c.err)
		}
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestNoAnswer(t *testing.T) {
	for _, args := range []string{"get color", "put color red", "check", "watch"} {
		_, err := gossipd(t, "unix:"+filepath.Join(t.TempDir(), "api"), "", strings.Fields(args)...)
		if !errors.Is(err, errNoAnswer) {
			t.Errorf("gossipd %s = %v, want errNoAnswer", args, err)
		}
	}
}

// TestSilence calls a gossipd that takes connections and does not answer, like one that was stopped by
// SIGSTOP.
func TestSilence(t *testing.T) {
	api := "unix:" + filepath.Join(t.TempDir(), "api")
	l, err := listenAPI(api, transport.Listen)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c := &client{api: &api, patience: time.Millisecond}
	for method, path := range map[string]string{http.MethodGet: "/v1/infos", http.MethodPut: "/v1/info"} {
		_, err := c.call(t.Context(), method, path, nil, nil)
		if !errors.Is(err, errNoAnswer) || !strings.Contains(err.Error(), "it hangs: see its log") {
			t.Errorf("%s %s = %v, want errNoAnswer, and that gossipd hangs", method, path, err)
		}
	}
}

// TestOutputError prints to a file that takes nothing, like one on a full disk.
func TestOutputError(t *testing.T) {
	out, err := os.Open(write(t, t.TempDir(), "out", "")) // for reading only
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	root := rootCommand()
	root.SetArgs([]string{"--api", startNode(t, gossip.Config{}), "list"})
	root.SetOut(out)
	if err := root.ExecuteContext(t.Context()); err == nil {
		t.Error("gossipd list = nil, want the error of its output")
	}
}

// TestFollowMembersEndedNode stops a node before its members are followed, as a daemon does that gets a
// signal at once. That is no error.
func TestFollowMembersEndedNode(t *testing.T) {
	g, view := newNode(t, gossip.Config{})
	if err := g.Start(t.Context())(); err != nil {
		t.Fatal(err)
	}
	if err := followMembers(t.Context(), view); err != nil {
		t.Errorf("followMembers = %v, want nil", err)
	}
}

// TestListenAPI listens on a socket file that a crashed process has left. On a socket in use,
// listenAPI fails.
func TestListenAPI(t *testing.T) {
	path := filepath.Join(t.TempDir(), "api")
	abandon(t, path)
	l, err := listenAPI("unix:"+path, transport.Listen)
	if err != nil {
		t.Fatalf("listenAPI of an abandoned socket = %v, want nil", err)
	}
	defer l.Close()
	if second, err := listenAPI("unix:"+path, transport.Listen); err == nil {
		second.Close()
		t.Error("listenAPI of a socket in use = nil, want an error")
	}
	if _, err := listenAPI("unix:"+filepath.Dir(path), tryListen); !strings.Contains(errorText(err), "is no socket: correct --api") {
		t.Errorf("listenAPI of a folder = %v, want an error that says so", err)
	}
}

// abandon leaves the file of a socket, as a crash does.
func abandon(t *testing.T, path string) {
	t.Helper()
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	l.Close()
}

// TestFindAPI looks for the socket of a session from cron and sudo, which remove XDG_RUNTIME_DIR.
func TestFindAPI(t *testing.T) {
	folders, me := t.TempDir(), strconv.Itoa(os.Getuid())
	const other = "12345"
	for _, user := range []string{me, other} {
		if err := os.Mkdir(filepath.Join(folders, user), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	mine, theirs := filepath.Join(folders, me, "gossipd.sock"), filepath.Join(folders, other, "gossipd.sock")
	t.Setenv("GOSSIPD_API", "")
	for _, c := range []struct{ name, socket, runtime, sudo, api, want string }{
		{name: "login", socket: mine, runtime: "/r", want: "unix:/r/gossipd.sock"},
		{name: "cron", socket: mine, want: "unix:" + mine},
		{name: "sudo", socket: theirs, sudo: other, want: "unix:" + theirs},
		{name: "no session", want: "unix:" + filepath.Join(os.TempDir(), "gossipd.sock")},
		{name: "--api", socket: mine, api: "unix:a", want: "unix:a"},
	} {
		t.Setenv("XDG_RUNTIME_DIR", c.runtime)
		t.Setenv("SUDO_UID", c.sudo)
		if c.socket != "" {
			write(t, filepath.Dir(c.socket), filepath.Base(c.socket), "")
		}
		if c.api == "" {
			c.api = defaultAPI()
		}
		if got := findAPI(c.api, folders); got != c.want {
			t.Errorf("%s: clients look at %s, want %s", c.name, got, c.want)
		}
		os.Remove(c.socket)
	}
}

// TestProxy sends what arrives from browsers behind a proxy. Only trusted addresses can read and write.
func TestProxy(t *testing.T) {
	g, view := newNode(t, gossip.Config{})
	stop := g.Start(t.Context())
	defer stop()
	h := handler(g, view, nil, gossip.Config{}, []string{"http://ops.example", "http://node-1:8000"}, nil)
	for _, c := range []struct {
		host, origin string
		want         int
		text         string
	}{
		{"ops.example", "http://ops.example", http.StatusSeeOther, ""},
		{"10.0.0.5:8000", "http://ops.example", http.StatusSeeOther, ""},
		{"node-1:8000", "http://ops.example", http.StatusSeeOther, ""},
		{"OPS.example", "http://ops.example", http.StatusSeeOther, ""},
		{"10.0.0.5:8000", "http://evil.example", http.StatusForbidden, "trusted origins"},
		{"evil.example", "http://evil.example", http.StatusForbidden, "--trusted-origins http://evil.example"},
		{"evil.example", "http://ops.example", http.StatusForbidden, "--trusted-origins http://evil.example"},
	} {
		for method, want := range map[string]int{http.MethodPost: c.want, http.MethodGet: http.StatusOK} {
			r := httptest.NewRequest(method, "/", strings.NewReader("key=color&value=red"))
			r.Host = c.host
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			r.Header.Set("Origin", c.origin)
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if c.host == "evil.example" {
				want = http.StatusForbidden
			}
			if w.Code != want || method == http.MethodPost && !strings.Contains(w.Body.String(), c.text) {
				t.Errorf("%s for %s from %s: status %d, want %d and %q in %.300q", method, c.host, c.origin, w.Code, want, c.text, w.Body)
			}
		}
		r := httptest.NewRequest(http.MethodPut, "/v1/info?key=evil", strings.NewReader("v"))
		r.Host = c.host
		r.Header.Set("Origin", c.origin)
		h.ServeHTTP(httptest.NewRecorder(), r)
		if _, err := g.GetInfo("evil"); (err == nil) != (c.want == http.StatusSeeOther) {
			t.Errorf("after a PUT for %s from %s, GetInfo returns %v", c.host, c.origin, err)
		}
		g.DeleteInfo("evil")
	}
}

func TestSplitAPI(t *testing.T) {
	for _, c := range []struct{ api, network, address string }{
		{"unix:/run/api", "unix", "/run/api"},
		{":8000", "tcp", "127.0.0.1:8000"}, // never all interfaces unless told
		{"0.0.0.0:8000", "tcp", "0.0.0.0:8000"},
		{"8000", "", ""},
		{"unix:", "", ""},
		{"unix:@gossipd", "", ""}, // everybody could connect
	} {
		network, address, err := splitAPI(c.api)
		if network != c.network || address != c.address || (err != nil) != (c.network == "") {
			t.Errorf("splitAPI(%q) = %q, %q, %v, want %q, %q", c.api, network, address, err, c.network, c.address)
		}
	}
}

// TestPages reads what people and Prometheus look at.
func TestPages(t *testing.T) {
	api := startNode(t, gossip.Config{})
	if _, err := gossipd(t, api, "", "check", "--wait", "10s"); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"/":           "This node is well, and alone.",
		"/state.json": `"ok"`,
		"/metrics":    "grapevine_caught_up 1\n",
	} {
		resp, err := (&client{api: &api}).call(t.Context(), http.MethodGet, path, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if err != nil || !strings.Contains(string(body), want) {
			t.Errorf("GET %s = %.200q, %v, want %q in it", path, body, err, want)
		}
		resp.Body.Close()
	}
}
