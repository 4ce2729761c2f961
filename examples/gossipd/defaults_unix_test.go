//go:build unix

package main

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// The tests in this file check that daemons with default settings neither lose nor expose data, and give no wrong answers.

// startSeeded starts two daemons, of which b has a as its seed and the given flags, and waits until they are ready.
func startSeeded(t *testing.T, flagsOfB ...string) (a, b *process) {
	addrs := freeAddrs(t)
	a = newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+addrs[0])
	b = newProcess(t, "b", append(flagsOfB, "--cluster=test", "--name=b", "--listen="+addrs[1], "--seeds="+addrs[0])...)
	for _, p := range []*process{a, b} {
		p.start()
		p.want("ready", "check", "--wait=1m")
	}
	return a, b
}

// suspend pauses the process, and returns once it has stopped running.
func (p *process) suspend() (resume func()) {
	p.cmd.Process.Signal(syscall.SIGSTOP)
	for {
		if _, err := syscall.Wait4(p.cmd.Process.Pid, nil, syscall.WUNTRACED, nil); err != syscall.EINTR {
			return func() { p.cmd.Process.Signal(syscall.SIGCONT) }
		}
	}
}

func TestDoesNotStartUnprotected(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]string{"--listen=:0": "--shared-keys shared.key", "--shared-keys=": "--shared-keys is empty"} {
		p := newProcess(t, "a")
		if out, code := p.run("run", "--cluster=test", "--listen=127.0.0.1:0", flag); code != 78 || !strings.Contains(out, want) {
			t.Errorf("gossipd run %s: exit status %d, %q, want 78 and %q", flag, code, out, want)
		}
	}
}

// TestWaitsForStoppedSeed restarts a daemon while the only one that has the latest write is stopped. Neither the refused
// connection nor the daemon's own store shows that it has the data.
func TestWaitsForStoppedSeed(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for name, flags := range map[string][]string{"without a store": nil, "with an outdated store": {"--store=" + t.TempDir()}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addrs := freeAddrs(t)
			a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+addrs[0], "--store="+t.TempDir())
			b := newProcess(t, "b", append(flags, "--cluster=test", "--name=b", "--listen="+addrs[1], "--seeds="+addrs[0])...)
			formCluster(t, []*process{a, b}, "gossipd", "check")
			b.stop(syscall.SIGTERM)
			a.want("", "put", "blocked:mallory", "yes", "--stored")
			a.stop(syscall.SIGTERM)

			b.start()
			b.fails("check --wait=10s", "not ready", addrs[0])
			b.fails("get blocked:mallory", "may be missing keys")
			a.start()
			b.want("ready", "check", "--wait=1m")
			b.want("yes", "get", "blocked:mallory")
		})
	}
}

// TestExitStatusReportsLostWrites stops a daemon whose peer hangs. It must fail unless another peer has confirmed the write.
func TestExitStatusReportsLostWrites(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	a, b, c := startCluster(t)
	defer a.suspend()()
	c.want("", "put", "order:6", "paid", "--replicas=1")
	if code := c.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("with one peer that runs, the exit status is %d, want 0", code)
	}
	b.want("", "put", "order:7", "paid")
	if code := b.stop(syscall.SIGTERM); code != 1 {
		t.Errorf("with no peer that runs, the exit status is %d, want 1", code)
	}
}

// TestAbandonedWriteIsDropped leaves a write in the socket of a paused daemon, and then writes a newer value through another.
func TestAbandonedWriteIsDropped(t *testing.T) {
	t.Parallel()
	a, b := startSeeded(t)
	resume := b.suspend()
	conn, err := net.Dial("unix", strings.TrimPrefix(b.api, "--api=unix:"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// The client closes only its sending direction, so that the response tells when the daemon has handled the request.
	_, err = fmt.Fprint(conn, "PUT /v1/info?key=color HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nold")
	if err := errors.Join(err, conn.(*net.UnixConn).CloseWrite(), conn.SetDeadline(time.Now().Add(time.Minute))); err != nil {
		t.Fatal(err)
	}
	a.want("", "put", "color", "new")
	resume()
	var response bytes.Buffer
	if _, err := response.ReadFrom(conn); err != nil || !strings.Contains(response.String(), "dropped") {
		t.Errorf("the response is %q, %v, want the write to be dropped", &response, err)
	}
	b.follow("watch", "color")("added color = new")
}

// TestBackupCommandKeepsTheGoodBackup runs the manual's command on a daemon that is missing a key.
func TestBackupCommandKeepsTheGoodBackup(t *testing.T) {
	skipIfShort(t)
	testenv.NeedShell(t)
	t.Parallel()
	const script = "gossipd export >backup.new && mv backup.new backup.jsonl"
	if page, err := os.ReadFile("docs/operations.md"); !strings.Contains(string(page), script) {
		t.Fatalf("the manual does not have %q: %v", script, err)
	}
	a, b := startSeeded(t, "--max-value=16KiB")
	a.want("", "put", "small", "1")
	a.want("", "put", "large", strings.Repeat("x", 20<<10))
	b.wantFailure("raise --max-value", "check", "--max-lag=1h")
	b.fails("get large", "raise --max-value")
	b.fails("explain large", "raise --max-value")

	dir := t.TempDir()
	for _, p := range []*process{a, b} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", `gossipd() { "$GOSSIPD_TEST_BINARY" "$@" `+p.api+`; }; `+script)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); (err == nil) != (p == a) {
			t.Errorf("on %s, the command returns %v: %s", p.name, err, out)
		}
	}
	a.want("written: 2", "import", filepath.Join(dir, "backup.jsonl"))
	a.fails("import "+filepath.Join(dir, "backup.new"), "truncated", "written: 1")
}

// TestDefaultSocketOfAnotherUser uses the shared temporary directory, as a client does under cron and sudo.
func TestDefaultSocketOfAnotherUser(t *testing.T) {
	t.Parallel()
	dir := testenv.SocketDir(t)
	socket := filepath.Join(dir, "gossipd.sock")
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0")
	p.api = "--api=unix:" + socket
	p.args[len(p.args)-1] = p.api
	p.start()
	p.want("ready", "check", "--wait=1m")
	put := func(value string) (string, error) {
		cmd := command(t, "put", "password", value)
		cmd.Env = []string{"TMPDIR=" + dir}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := put("mine"); err != nil {
		t.Fatalf("with the user's own socket, put returns %v: %s", err, out)
	}
	if os.Chown(socket, 65534, 65534) != nil {
		t.Skip("only root can give the socket to another user")
	}
	if out, err := put("secret"); err == nil || !strings.Contains(out, "belongs to another user") {
		t.Errorf("with another user's socket, put returns %v: %s", err, out)
	}
	p.want("mine", "get", "password") // --api chooses the socket, whoever owns it
}

// TestTextStaysText puts control characters and commands into every kind of text, and checks all output.
func TestTextStaysText(t *testing.T) {
	skipIfShort(t)
	testenv.NeedShell(t)
	t.Parallel()
	pwned := filepath.Join(t.TempDir(), "pwned")
	text := "<img src=x>\x1b[2J\x7f\u009b2J\nFORGED$(touch " + pwned + ")\\"
	a, b := startSeeded(t, "--meta="+text, "--log-format=json")
	b.want("", "put", "--replicas=1", text, text)
	b.want("", "put", "--replicas=1", "large", strings.Repeat(text, 1000))
	b.want("", "event", "--replicas=1", "topic", text)

	outputs := make(map[string]string)
	for _, args := range [][]string{{"list"}, {"list", "--keys-only"}, {"members"}, {"status"}, {"explain", text}, {"get", text + "?"}} {
		outputs[fmt.Sprintf("%q", args)], _ = a.run(args...)
		outputs[fmt.Sprintf("%q as JSON", args)], _ = a.run(append(args, "--json")...)
	}
	for _, args := range [][]string{{"get", text, "--json"}, {"meta", "b", "--json"}, {"export"}} {
		outputs[fmt.Sprintf("%q", args)], _ = a.run(args...)
	}
	for _, args := range [][]string{
		{"watch"}, {"watch", "--json"}, {"watch", "--json", "--exec=cat; echo"}, {"watch", `--exec=printf '%s\n' "$GOSSIPD_KEY_LINE"`},
		{"watch", "--json", "--topic=topic", "--replay"},
	} {
		outputs[fmt.Sprintf("%q", args)] = a.follow(args...)("")
	}
	for _, path := range []string{"/v1/infos", "/v1/keys", "/v1/members", "/v1/watch", "/state.json", "/infos.json", "/metrics"} {
		_, outputs[path] = a.fetch("GET "+path, "")
	}
	a.want("", "bar", "b", text)
	b.cmd.Wait()
	a.stop(syscall.SIGTERM)
	outputs["log of a"], outputs["log of b"] = a.logs.text.String(), b.logs.text.String()

	isControl := func(r rune) bool { return r != '\n' && unicode.IsControl(r) }
	for name, out := range outputs {
		if out == "" || strings.ContainsFunc(out, isControl) || strings.Contains(out, "\nFORGED") {
			t.Errorf("%s: %.1000q, want some output, and no control characters", name, out)
		}
	}
	if _, err := os.Stat(pwned); err == nil {
		t.Error("watch --exec has run the text of a key")
	}
}
