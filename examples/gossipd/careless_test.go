package main

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/cli"
	"github.com/grapevine-go/grapevine/gossip"
)

// TestPrefixMatchesNothing checks that a mistaken prefix is explained on standard error, and changes nothing else.
func TestPrefixMatchesNothing(t *testing.T) {
	api := startNode(t, gossip.Config{})
	for _, key := range []string{"user:ann", "star:*"} {
		if _, err := gossipd(t, api, "", "put", key, "v"); err != nil {
			t.Fatal(err)
		}
	}
	const literal = "is not a pattern"
	for _, c := range []struct {
		args, out string
		warning   string // expected in standard error; empty if that must be empty
	}{
		{args: "export user:", out: `{"key":"user:ann"`},
		{args: "list user:*", out: "KEY", warning: literal},
		{args: "list ^user: --json", out: "[]\n", warning: literal},
		{args: "list user:% --keys-only", warning: literal},
		{args: "list 'user:' --keys-only --json", out: "[]\n", warning: literal},
		{args: "list star:* --json", out: `[{"key":"star:*"`},
		{args: "list job: --keys-only"},
		{args: "delete --prefix user:*", out: "0\n", warning: literal},
		{args: "delete --prefix job:", out: "0\n"},
		{args: "import --prefix user:*", out: "written: 0", warning: literal},
		{args: "import --prefix usr:", out: "written: 0", warning: `no key in the backup starts with "usr:"`},
		{args: "import --prefix user:", out: "written: 1"},
	} {
		var out, warning strings.Builder
		root := cli.NewCommand("test")
		root.SetArgs(append(strings.Fields(c.args), "--api", api))
		root.SetIn(strings.NewReader(`{"key":"user:bo","text":"v"}` + "\n" + `{"infos":1}`))
		root.SetOut(&out)
		root.SetErr(&warning)
		if err := root.ExecuteContext(t.Context()); err != nil || !strings.HasPrefix(out.String(), c.out) {
			t.Errorf("gossipd %s prints %q, %v, want %q", c.args, &out, err, c.out)
		}
		if got := warning.String(); !strings.Contains(got, c.warning) || (got == "") != (c.warning == "") {
			t.Errorf("gossipd %s warns %q, want %q", c.args, got, c.warning)
		}
	}
}

// TestEmptyExportFails checks that the manual's command does not replace a backup with one that has no keys.
func TestEmptyExportFails(t *testing.T) {
	api := startNode(t, gossip.Config{})
	for args, want := range map[string]string{
		"export": "this node has no keys", "export backup.jsonl": `"gossipd export >FILE"`, "export user:*": "is not a pattern",
	} {
		if _, err := gossipd(t, api, "", strings.Fields(args)...); !strings.Contains(errorText(err), want) {
			t.Errorf("gossipd %s = %v, want an error with %q", args, err, want)
		}
	}
}

func TestWatchOfPattern(t *testing.T) {
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	p.start()
	p.follow("watch", "user:*")(`No key starts with "user:*"`)
}

func TestCompressedFiles(t *testing.T) {
	api := startNode(t, gossip.Config{})
	for format, head := range map[string]string{
		"gzip": "\x1f\x8b\x08\x00", "zstd": "\x28\xb5\x2f\xfd\x24", "xz": "\xfd7zXZ\x00\x00\x04",
		"bzip2": "BZh91AY&SY", "zip": "PK\x03\x04\x14\x00", "lz4": "\x04\x22\x4d\x18\x64",
	} {
		// An archive can hold lines of a backup verbatim, but those must not be imported.
		file := write(t, t.TempDir(), "file", head+"\xff\n"+`{"key":"k","text":"v"}`+"\n")
		for _, args := range [][]string{{"import", file}, {"run", "--check", "--config", file}} {
			if _, err := gossipd(t, api, "", args...); !strings.Contains(errorText(err), "compressed with "+format) {
				t.Errorf("gossipd %s of a file in the format %s = %v, want an error that names the format", args[0], format, err)
			}
		}
	}
	if out, err := gossipd(t, api, "", "get", "k"); err == nil {
		t.Errorf("after the imports, the key has the value %q", out)
	}
}

// TestOversizedFiles passes a large file wherever gossipd reads one.
func TestOversizedFiles(t *testing.T) {
	api, store := startNode(t, gossip.Config{}), t.TempDir()
	large, chunk := write(t, t.TempDir(), "large", ""), write(t, store, "key-gossip.infos.1", "")
	for path, size := range map[string]int64{large: 20 << 20, chunk: 129 << 20} {
		if err := os.Truncate(path, size); err != nil {
			t.Fatal(err)
		}
	}
	const run = "run --check --cluster=test --listen=127.0.0.1:0 "
	for _, c := range []struct{ args, err string }{
		{run + "--config=FILE", "the limit is 1MiB): check --config"},
		{run + "--shared-keys=FILE", "the limit is 1MiB): check --shared-keys"},
		{run + "--meta-file=FILE", "the limit is 4096"},
		{run + "--seeds=file=FILE", "more than 1048576 bytes"},
		{run + "--tls-ca=FILE --tls-cert=FILE --tls-key=FILE", "exceeds the limit of 1048576 bytes"},
		{run + "--max-bytes=1MiB --store=STORE", filepath.Base(chunk) + ": the file is too large (the limit is 128MiB)"},
		{"watch --topic=t --position-file=FILE", "the limit is 1MiB): check --position-file"},
		{"put k --file=FILE", "--max-value"},
		{"hold k --file=FILE", "the limit for a held key"},
		{"event t --file=FILE", "the limit is 65536"},
		{"meta --file=FILE", "the limit is 4096"},
		{"import FILE", "the line is longer than"},
	} {
		args := strings.Fields(c.args)
		for i := range args {
			args[i] = strings.NewReplacer("FILE", large, "STORE", store).Replace(args[i])
		}
		if _, err := gossipd(t, api, "", args...); !strings.Contains(errorText(err), c.err) {
			t.Errorf("gossipd %s = %v, want %q", c.args, err, c.err)
		}
	}
}

// goName matches the names of the Go API in the messages that TestNoAdviceAboutGo provokes.
var goName = regexp.MustCompile(`Limits\.|Config\.|Options\.|url\.|Announce|MaxTopicName|ClusterID|time\.Second|"Infos"`)

// TestNoAdviceAboutGo follows the library's messages through errors, the status, the status page and the log.
func TestNoAdviceAboutGo(t *testing.T) {
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test,", "--name=a", "--listen="+hosts[0]+":0", "--max-writer-bytes=4KiB", "--log-format=json")
	p.start()
	check := func(where, text, want string) {
		t.Helper()
		if name := goName.FindString(text); name != "" || !strings.Contains(text, want) {
			t.Errorf("%s has %q, want %q and no name of the Go API:\n%s", where, name, want, text)
		}
	}

	for _, c := range []struct{ request, body, want string }{
		{"POST /v1/event?topic=cache:users", "", "cache%253Ausers"},
		{"POST /v1/event?topic=", "", "the limit"},
		{"PUT /v1/info?key=" + strings.Repeat("k", 5000), "", "the key limit"},
		{"PUT /v1/info?key=k", strings.Repeat("x", 5000), "--max-writer-bytes of"},
		{"PUT /v1/info?key=k&ttl=1ns", "", "revision"},
		{"GET /v1/infos?prefix=k*", "", "[]"},
	} {
		_, text := p.fetch(c.request, c.body)
		check(c.request[:min(40, len(c.request))], text, c.want)
	}
	out, _ := p.run("status")
	check("the status", out, "--max-writer-bytes")
	_, page := p.fetch("GET /", "")
	check("the status page", page, "--max-writer-bytes")

	// The user's own data stays as it is.
	const data = "raise Limits.Bytes"
	p.want("", "put", "Limits.Bytes:x", data)
	resp, page := p.fetch("GET /", "")
	if resp.StatusCode != http.StatusOK || !strings.Contains(page, ">"+data+"<") || strings.Contains(page, "--max-bytes:") {
		t.Errorf("the status page has status %d and changes the entry:\n%s", resp.StatusCode, page)
	}
	if out, _ := p.run("get", "Limits.Bytes"); !strings.Contains(out, "no such key: Limits.Bytes") {
		t.Errorf("gossipd get prints %q, want the key", out)
	}

	p.stop(os.Interrupt)
	check("the log", p.logs.text.String(), "check its unit")
}
