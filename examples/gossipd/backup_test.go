package main

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/cli"
	"github.com/grapevine-go/grapevine/gossip"
)

// TestBackup exports one cluster and imports the backup into another. It then imports the backup into the first
// cluster after its keys have changed.
func TestBackup(t *testing.T) {
	first, second := startNode(t, gossip.Config{}), startNode(t, gossip.Config{})
	run := func(api, in, want string, args ...string) string {
		t.Helper()
		out, err := gossipd(t, api, in, args...)
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("gossipd %q prints %q, %v, want %q", args, out, err, want)
		}
		return out
	}
	values := map[string]string{"color": "ro\u0302t\r\n\x00 \U0001f377", "empty": "", "raw": "\xff\x00", "line\nbreak": "x"}
	for key, value := range values {
		run(first, value, "", "put", key, "--file=-")
	}
	run(first, "", "", "put", "lease", "x", "--ttl=1h")
	run(first, "", "", "put", "--default", "size", "1")
	backup := run(first, "", `{"infos":6}`, "export")
	if strings.Contains(backup, "node:") || strings.ContainsFunc(backup, func(r rune) bool { return r >= 0x80 }) {
		t.Errorf("gossipd export prints %q, want ASCII without reserved keys", backup)
	}
	run(first, "", "{\"infos\":1}\n", "export", "col")

	run(second, backup, "written: 6, newer ones that stayed: 0, deleted since: 0, expired: 0\n", "import")
	for key, value := range values {
		if out := run(second, "", "", "get", key); out != value {
			t.Errorf("after an import, %q is %q, want %q", key, out, value)
		}
	}
	if again := run(second, "", "", "export"); again != backup {
		t.Errorf("after an import, the export is\n%s, want\n%s", again, backup)
	}

	run(first, "", "", "put", "color", "blue")
	run(first, "", "", "delete", "raw")
	run(first, backup, "written: 4, newer ones that stayed: 1, deleted since: 1, expired: 0\n", "import")
	run(first, "", "blue", "get", "color")
	run(first, backup, "written: 5, newer ones that stayed: 1, deleted since: 0, expired: 0\n", "import", "--undelete")
	run(first, "", "blue", "get", "color")
	run(first, "", values["raw"], "get", "raw")
	run(first, backup, "written: 6, newer ones that stayed: 0, deleted since: 0, expired: 0\n", "import", "--overwrite")
	run(first, "", values["color"], "get", "color")
	run(first, "", values["raw"], "get", "raw")
	run(first, "", " in 1h0m0s ", "list", "lease")

	const old = `{"key":"gone","text":"x","written":"2020-01-01T00:00:00Z","expires":"2020-01-02T00:00:00Z"}` + "\n{\"infos\":1}\n"
	run(first, "", "written: 0, newer ones that stayed: 0, deleted since: 0, expired: 1\n", "import", write(t, t.TempDir(), "old", old))
}

// TestImportDamaged imports backups that have been truncated, or mangled by editors and spreadsheets.
func TestImportDamaged(t *testing.T) {
	api := startNode(t, gossip.Config{})
	const a, b, end = `{"key":"a","text":"\u00fc","written":"2026-01-01T00:00:00Z"}` + "\n", `{"key":"b","text":"2"}` + "\n", `{"infos":2}` + "\n"
	wide := []byte("\xff\xfe")
	for _, unit := range utf16.Encode([]rune(a + b + end)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	for _, c := range []struct {
		name, text string
		err        string // expected in the error; empty if the import succeeds
	}{
		{name: "Windows", text: "\ufeff" + strings.ReplaceAll(a+b+end, "\n", "\r\n")},
		{name: "UTF-16", text: string(wide)},
		{name: "empty lines", text: "\n" + a + "\n" + b + end + "\n"},
		{name: "no last line break", text: strings.TrimSpace(a + b + end)},
		{name: "two backups", text: a + b + end + a + b + end},
		{name: "Latin-1", text: a + "{\"key\":\"b\",\"text\":\"\xfc\"}\n" + end, err: "line 2: invalid UTF-8"},
		{name: "no trailer", text: a + b, err: `the backup is truncated`},
		{name: "a second backup without a trailer", text: a + b + end + a, err: `add the line {"infos":1}`},
		{name: "truncated line", text: a + b[:10], err: "line 2: incomplete line"},
		{name: "a line is missing", text: a + end, err: "line 2: the trailer lists 2 entries, but found 1"},
		{name: "a comment", text: a + "# a note\n" + b + end, err: "line 2: invalid character '#'"},
		{name: "an array", text: "[" + a + "," + b + "]", err: "line 1: "},
		{name: "two in a line", text: strings.TrimSpace(a) + b + end, err: "line 1: unexpected data after the JSON object"},
		{name: "a spreadsheet", text: `"{""key"":""a"",""text"":""1""}"` + "\n" + b + end, err: "line 1: "},
		{name: "a misspelled field", text: a + `{"key":"b","text":"2","expire":"2026-01-01T00:00:00Z"}` + "\n" + end,
			err: `line 2: json: unknown field "expire": the fields are "key", "text", "raw_bytes", "written" and "expires"`},
		{name: "invalid time", text: a + `{"key":"b","text":"2","written":"1/2/2026"}` + "\n" + end, err: "use a time such as 2026-"},
		{name: "invalid trailer", text: a + b + `{"infos":"2"}`, err: "line 3: infos must not be a JSON string"},
		{name: "invalid base64", text: a + `{"key":"b","raw_bytes":"!"}` + "\n" + end, err: "line 2: raw_bytes is not valid base64"},
		{name: "no value", text: a + `{"key":"b"}` + "\n" + end, err: `line 2: exactly one of "text" and "raw_bytes"`},
		{name: "a reserved key", text: a + `{"key":"node:1","text":"x"}` + "\n" + end, err: "line 2: the key is reserved for internal use"},
		{name: "a large value", text: a + `{"key":"b","text":"` + strings.Repeat("x", 1<<20+1) + "\"}\n" + end, err: "line 2: "},
		{name: "no backup", text: strings.Repeat("x\n", 1000), err: "line 10: "},
		{name: "nothing", err: "nothing to import"},
	} {
		if _, err := gossipd(t, api, "", "delete", "--all"); err != nil {
			t.Fatal(err)
		}
		_, err := gossipd(t, api, c.text, "import", "--overwrite")
		if text := errorText(err); !strings.Contains(text, c.err) || c.err == "" && text != "" {
			t.Errorf("%s: error %q, want %q in it", c.name, text, c.err)
		}
		if text := errorText(err); strings.Contains(text, "the trailer lists") && !strings.Contains(c.err, "the trailer lists") {
			t.Errorf("%s: error %q blames the trailer, although no entry is missing", c.name, text)
		}
		if c.err != "" && !strings.HasPrefix(c.text, a) {
			continue
		}
		if out, err := gossipd(t, api, "", "get", "a"); out != "ü" || err != nil {
			t.Errorf("%s: a is %q, %v, want ü", c.name, out, err)
		}
	}
}

// TestImportTruncated cuts a backup off at every byte.
func TestImportTruncated(t *testing.T) {
	api := startNode(t, gossip.Config{})
	for _, key := range []string{"a", "b"} {
		if _, err := gossipd(t, api, "", "put", key, "1"); err != nil {
			t.Fatal(err)
		}
	}
	backup, err := gossipd(t, api, "", "export")
	if err != nil {
		t.Fatal(err)
	}
	for size := range len(backup) + 1 {
		isWhole := size >= len(strings.TrimSpace(backup))
		if _, err := gossipd(t, api, backup[:size], "import"); (err == nil) != isWhole {
			t.Errorf("the import of %q returns %v, want success: %t", backup[:size], err, isWhole)
		}
	}
}

// TestImportAfterDelete restores part of a backup after an accidental deletion. It checks that import suggests
// --undelete.
func TestImportAfterDelete(t *testing.T) {
	api := startNode(t, gossip.Config{})
	run := func(in string, args ...string) (out, notes string) {
		t.Helper()
		var stdout, stderr strings.Builder
		root := cli.NewCommand("test")
		root.SetArgs(append([]string{"--api", api}, args...))
		root.SetIn(strings.NewReader(in))
		root.SetOut(&stdout)
		root.SetErr(&stderr)
		if err := root.ExecuteContext(t.Context()); err != nil {
			t.Fatalf("gossipd %q = %v, want nil", args, err)
		}
		return stdout.String(), stderr.String()
	}
	run("", "put", "config:mode", "dark")
	run("", "put", "other", "old")
	backup, _ := run("", "export")
	run("", "delete", "config:mode")
	run("", "put", "other", "new")
	const deleted = "add --undelete"
	if _, notes := run(backup, "import"); !strings.Contains(notes, deleted) {
		t.Errorf("after a delete, import notes %q, want only %q", notes, deleted)
	}
	if _, notes := run(backup, "import", "--overwrite", "--prefix=config:"); notes != "" {
		t.Errorf("import --overwrite notes %q, want nothing", notes)
	}
	for key, want := range map[string]string{"config:mode": "dark", "other": "new"} {
		if got, _ := run("", "get", key); got != want {
			t.Errorf("after import --prefix=config:, %s is %q, want %q", key, got, want)
		}
	}
}

// TestImportOldBackup imports keys that are older than --tombstone-ttl. Import must warn that they may have been
// deleted on purpose, unless the cluster is empty.
func TestImportOldBackup(t *testing.T) {
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0")
	p.start()
	for key, want := range []bool{false, true} {
		lines := fmt.Sprintf(`{"key":"old-%d","text":"x","written":"2026-01-05T00:00:00Z"}
{"key":"young-%[1]d","text":"x","written":%q}
{"infos":2}`, key, time.Now().Add(-time.Hour).Format(time.RFC3339))
		const forgotten = "Restored 1 old keys"
		out, code := p.run("import", write(t, t.TempDir(), "backup", lines))
		if code != 0 || strings.Contains(out, forgotten) != want {
			t.Errorf("import %d prints %q, exit status %d; want %q in it: %t", key, out, code, forgotten, want)
		}
	}
}

// TestImportTwoBackupsAfterDelete restores a deleted key from two concatenated backups. The newer value must win in
// either order.
func TestImportTwoBackupsAfterDelete(t *testing.T) {
	api := startNode(t, gossip.Config{})
	const monday, tuesday = `{"key":"k","text":"mon","written":"2026-01-05T00:00:00Z"}`, `{"key":"k","text":"tue","written":"2026-01-06T00:00:00Z"}`
	for _, lines := range []string{monday + "\n" + tuesday, tuesday + "\n" + monday} {
		for _, c := range []struct{ in, args string }{{"", "put k now"}, {"", "delete k"}, {lines + "\n" + `{"infos":2}`, "import --undelete"}} {
			if _, err := gossipd(t, api, c.in, strings.Fields(c.args)...); err != nil {
				t.Fatalf("gossipd %s = %v, want nil", c.args, err)
			}
		}
		if got, err := gossipd(t, api, "", "get", "k"); got != "tue" || err != nil {
			t.Errorf("after an import of %s, k is %q, %v, want tue", lines, got, err)
		}
	}
}

// TestCommandsBeforeCatchUp checks that commands which need the complete set of keys fail on a node that has not
// caught up with the cluster.
func TestCommandsBeforeCatchUp(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", hosts[1]+":0") // a seed that never responds
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0", "--seeds="+silent.Addr().String())
	p.start()
	p.want("", "put", "job:1", "x")
	backup := write(t, t.TempDir(), "backup", `{"key":"color","text":"red"}`+"\n"+`{"infos":1}`)
	for _, c := range []struct{ args, want string }{
		{"get color", "may be missing keys"},
		{"list", "may be missing keys"},
		{"export", "may be missing keys"},
		{"import --undelete " + backup, "may be missing keys"},
		{"delete color", "may be missing keys"},
		{"delete --prefix job:", "more keys may remain (deleted so far: 1): "},
		{"unbar b", "may be missing keys"},
	} {
		if out, code := p.run(strings.Fields(c.args)...); code != 1 || !strings.Contains(out, c.want) {
			t.Errorf("gossipd %s: exit status %d, %q, want 1 and %q", c.args, code, out, c.want)
		}
	}
	p.want("written: 1", "import", backup)
}

// TestImportFuture checks that a timestamp in the future is kept and reported, and that importing it again does not undo a
// later write.
func TestImportFuture(t *testing.T) {
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	p.start()
	hours := func(n time.Duration) string { return time.Now().Add(n * time.Hour).Format(time.RFC3339) }
	written, expires := hours(9), hours(18)
	backup := write(t, t.TempDir(), "backup", `{"key":"k","text":"1","written":"`+written+`","expires":"`+expires+`"}
{"key":"old","text":"1","written":"2020-01-01T00:00:00Z"}
{"infos":2}`)
	p.want(`1 key with a "written" time in the future`, "import", backup)
	p.want(`"expires":"`+expires+`"`, "export", "k")
	p.want(`"written":"`+time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC).Local().Format(time.RFC3339)+`"`, "export", "old")
	p.want("", "put", "k", "2")
	p.want(`time in the future`, "import", backup)
	p.want(`"text":"2"`, "export", "k")
}

// TestRepair imports a backup with a timestamp in the future, repairs the key, and then imports a correct backup.
func TestRepair(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	p.start()
	backup := func(value string, written time.Time) string {
		line := fmt.Sprintf(`{"key":"k","text":%q,"written":%q}`, value, written.Format(time.RFC3339Nano))
		return write(t, t.TempDir(), "backup", line+"\n"+`{"infos":1}`)
	}
	p.want("written: 1", "import", backup("wrong", time.Now().Add(9*time.Hour)))
	p.want("", "put", "k", "plain") // inherits the timestamp
	p.want(`Skipped 1 key whose timestamp in the cluster is in the future`, "import", backup("correct", time.Now()))
	p.want("plain", "get", "k")
	p.want(`"versions_blocked":1`, "status", "--json")
	p.want("gossipd put --repair", "status")

	if out, code := p.run("put", "--repair", "--default", "k", "v"); code == 0 || !strings.Contains(out, "not both") {
		t.Errorf("gossipd put --repair --default: exit status %d, %q, want a refusal", code, out)
	}
	p.want("", "put", "--repair", "k", "repaired")
	p.want("repaired", "get", "k")
	p.want("written: 1", "import", backup("correct", time.Now()))
	p.want("correct", "get", "k")
}

// A store keeps the bans even if the node has lost all of its keys.
func TestExportOfOnlyBansFails(t *testing.T) {
	api := startNode(t, gossip.Config{})
	if _, err := gossipd(t, api, "", "bar", "stolen", "it was stolen"); err != nil {
		t.Fatal(err)
	}
	if out, err := gossipd(t, api, "", "export"); !strings.Contains(errorText(err), "only bans") || !strings.Contains(out, "it was stolen") {
		t.Errorf("gossipd export prints %q, %v, want the ban and an error", out, err)
	}
	if _, err := gossipd(t, api, "", "put", "color", "red"); err != nil {
		t.Fatal(err)
	}
	if out, err := gossipd(t, api, "", "export", "--allow-partitioned"); err != nil || !strings.HasSuffix(out, `{"infos":2}`+"\n") {
		t.Errorf("gossipd export prints %q, %v, want two entries", out, err)
	}
}
