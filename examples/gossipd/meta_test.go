package main

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

func TestMetaCommand(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	dir := t.TempDir()
	const binary = "\xff\x00\n"
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0", "--keep-id",
		"--store="+filepath.Join(dir, "store"), "--meta-file="+write(t, dir, "meta", binary))
	a.start()
	a.want("ready", "check", "--wait=30s")
	wantMeta := func(want string, args ...string) {
		t.Helper()
		if got, code := a.run(append([]string{"meta"}, args...)...); got != want || code != 0 {
			t.Errorf("gossipd meta %s: exit status %d, %q, want 0 and %q", args, code, got, want)
		}
	}
	wantMeta(binary)
	a.want("(3 bytes)\n", "members")
	changes := a.follow("members", "--watch")
	changes("joined a")

	const escapes = "\x1b[2Jred\n"
	wantMeta("", "--set", escapes)
	if got, want := changes("updated a"), ` meta = "\x1b[2Jred\n"`; !strings.HasSuffix(got, want) {
		t.Errorf("members --watch prints %q, want %q at its end", got, want)
	}
	a.want(`"\x1b[2Jred\n"`+"\n", "members")
	for args, want := range map[string]string{
		"meta b": "no member", "meta a --set=x": "only its own", "meta --file=/none": "--file: open",
		"meta --set=" + strings.Repeat("x", 4097): "the limit is 4096",
	} {
		if out, code := a.run(strings.Fields(args)...); code != 1 || !strings.Contains(out, want) {
			t.Errorf("gossipd %.40s: exit status %d, %q, want 1 and %q", args, code, out, want)
		}
	}
	a.stop(syscall.SIGHUP)
	a.start()
	a.want("ready", "check", "--wait=30s")
	wantMeta(escapes, "a")
	wantMeta("", "--set=")
	if out, _ := a.run("members"); strings.Contains(out, "META") {
		t.Errorf("without metadata, gossipd members prints %q", out)
	}
}

func TestInvalidMetaSettings(t *testing.T) {
	dir := testenv.SocketDir(t)
	large := strings.Repeat("x", 4097)
	for args, want := range map[string]string{
		"--meta=" + large: "the limit is 4096",
		"--meta-file=" + write(t, dir, "large", large):               "the limit is 4096",
		"--max-value=1KiB --meta=" + large[:513]:                     "raise --max-value",
		"--meta=x --meta-file=x":                                     "remove one of them",
		"--meta-file=" + dir:                                         "check --meta-file",
		"--meta-file=" + filepath.Join(dir, "none"):                  "check --meta-file",
		"--strict --meta=${ROLE}":                                    "does not expand variables",
		"--config=" + write(t, dir, "yaml", `meta: {"role": "web"}`): "single quotes",
		"--max-holds=-1":                                             "--max-holds must not be negative",
	} {
		run := append([]string{"run", "--check", "--cluster=test", "--listen=" + hosts[0] + ":0"}, strings.Fields(args)...)
		if _, err := gossipd(t, "unix:"+filepath.Join(dir, "api"), "", run...); !strings.Contains(errorText(err), want) {
			t.Errorf("gossipd run %.60s: error %q, want %q in it", args, errorText(err), want)
		}
	}
}
