package main

import (
	"bytes"
	"cmp"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/cli"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
	"github.com/grapevine-go/grapevine/gossip"
)

func TestCommands(t *testing.T) {
	api := startNode(t, gossip.Config{})
	_, isDirectory := os.ReadFile(".") // the text depends on the operating system
	for _, c := range []struct {
		args string
		in   string
		want string // expected substring of the output
		err  string // expected substring of the error
	}{
		{args: "check --wait 10s", want: "ready\n"},
		{args: "check --json", want: `"ready":true`},
		{args: "put color red"},
		{args: "get color", want: "red"},
		{args: "put color --file -", in: "two\nlines"},
		{args: "get color", want: "two\nlines"},
		{args: "get color --json", want: `{"key":"color","text":"two\nlines","raw_bytes":"dHdvCmxpbmVz",`},
		{args: "put raw --file - --ttl 1h", in: "\xff\x00"},
		{args: "list", want: "KEY     VALUE          EXPIRES     WRITTEN BY\ncolor   \"two\\nlines\"   never       web-1\nraw     (2 bytes)      in 1h0m0s   web-1\n"},
		{args: "list c --json", want: `[{"key":"color",`},
		{args: "list nothing --json", want: "[]\n"},
		{args: "list node:", want: "node:"},
		{args: "explain color", want: "written by web-1, "},
		{args: "status", want: "cluster      demo\n"},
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
		{args: "delete --prefix node:", err: "the key is reserved for internal use"},
		{args: "delete --prefix job: raw", err: "either a key or a prefix, not both"},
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
		{args: "put --default width 1 --ttl 1h", err: "omit the TTL"},
		{args: "put --stored width 1", err: "does not persist the key: nothing was written"},
		{args: "get width", err: "no such key: width"},
		{args: "put --stored 5s width 1", err: "to give --stored a timeout, use --stored=1m"},
		{args: "bar web-9 sold"},
		{args: "list barred:", want: "   sold   "},
		{args: "unbar web-9"},
		{args: "list barred: --json", want: "[]\n"},
		{args: "put offset -5", err: "put -- before a value that starts with a dash, or see"},
		{args: "put offset -- -5"},
		{args: "get offset", want: "-5"},
		{args: "check --wait -1s", want: "ready\n"},
		{args: "put node:1 x", err: "the key is reserved for internal use"},
		{args: "delete sentinel", err: "the key is reserved for internal use"},
		{args: "put big --file -", in: strings.Repeat("x", 1<<20+1), err: "exceed the limit of 1048576: use a smaller value, or start all nodes with a larger --max-value"},
		{args: "get big", err: "no such key"},
		{args: "put home @home"},
		{args: "get home", want: "@home"},
		{args: "put home --file .", err: isDirectory.Error()},
		{args: "import .", err: isDirectory.Error()},
		{args: "put home --file -", in: "@away"},
		{args: "get home", want: "@away"},
		{args: "put color", err: "usage: gossipd put KEY {VALUE | --file FILE}"},
		{args: "putt color red", err: `unknown command "putt"`},
		{args: "rm color", err: `unknown command "rm": did you mean delete?`},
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

// TestOutputError checks that a command fails if it cannot write its output, as on a full disk.
func TestOutputError(t *testing.T) {
	out, err := os.Open(write(t, t.TempDir(), "out", "")) // read-only, so that writes fail
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	root := cli.NewCommand("test")
	root.SetArgs([]string{"--api", startNode(t, gossip.Config{}), "list"})
	root.SetOut(out)
	if err := root.ExecuteContext(t.Context()); err == nil {
		t.Error("gossipd list = nil, want the error of its output")
	}
}

// TestPages fetches the status page, its JSON form and the metrics.
func TestPages(t *testing.T) {
	api := startNode(t, gossip.Config{})
	if _, err := gossipd(t, api, "", "check", "--wait", "10s"); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"/":           "This node is healthy and has no peers.",
		"/state.json": `"ok"`,
		"/metrics":    "grapevine_caught_up 1\n",
	} {
		p := &process{t: t, api: "--api=" + api}
		if resp, body := p.fetch("GET "+path, ""); resp.StatusCode != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("GET %s: status %d, %.200q, want 200 and %q in it", path, resp.StatusCode, body, want)
		}
	}
}

// TestPutStoresWhatWasMeant checks that neither the files in the working directory nor standard input affect a literal value, and
// that a command which fails leaves the key unchanged.
func TestPutStoresWhatWasMeant(t *testing.T) {
	api, dir := startNode(t, gossip.Config{}), t.TempDir()
	write(t, dir, "ops", "from the file")
	t.Chdir(dir)
	_, missing := os.Open("motd")
	for _, c := range []struct{ args, want, err string }{
		{args: "put k @ops", want: "@ops"},
		{args: "put -- k @motd", want: "@motd"},
		{args: "put k @./cert.pem", want: "@./cert.pem"},
		{args: "put k -- -", want: "-"},
		{args: "put k --file -", want: "from the pipe"},
		{args: "put -- k -", want: "-"},
		{args: "put k --file ops", want: "from the file"},
		{args: "put k --file motd", err: missing.Error()},
		{args: "put k --file=", err: "--file: open"},
		{args: "put k v --file ops", err: "not both"},
		{args: "put k -", err: "use --file -"},
		{args: "put k - --", err: "use --file -"},
		{args: "hold k -", err: "use --file -"},
		{args: "event k -", err: "use --file -"},
		{args: "meta --set -", err: "use --file -"},
	} {
		_, err := gossipd(t, api, "from the pipe", strings.Fields(c.args)...)
		if (err == nil) != (c.err == "") || !strings.Contains(errorText(err), c.err) {
			t.Errorf("gossipd %s = %v, want the error %q", c.args, err, c.err)
		}
		want := cmp.Or(c.want, "from the file")
		if got, err := gossipd(t, api, "", "get", "k"); got != want || err != nil {
			t.Errorf("after gossipd %s, the value is %q, %v, want %q", c.args, got, err, want)
		}
	}
}

// TestClosedPipe checks that commands exit silently when their output pipe is closed, as in "gossipd list | head".
func TestClosedPipe(t *testing.T) {
	testenv.NeedUnix(t, "SIGPIPE")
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
			t.Errorf("gossipd %s to a closed pipe: %v, %q, want a silent failure", args, cmd.ProcessState, &text)
		}
	}
}

// TestNodeIDAsString checks that every JSON object with a node ID also has the exact ID as a string.
func TestNodeIDAsString(t *testing.T) {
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
