package main

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

// runProgram runs main in a process of its own, and checks that it leaves no temporary files.
func runProgram(t *testing.T, args ...string) (output string, status int) {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	cmd.Env = append(os.Environ(), "RUN_MAIN=1", "TMPDIR="+dir)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("the program has left %v behind", left)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// wantOutput runs the program, and compares its output with want, in which ADDR, TIME and DURATION stand for what varies.
func wantOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	got, status := runProgram(t, args...)
	got = regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllString(got, "ADDR")
	got = regexp.MustCompile(`after [\d.ms]+s`).ReplaceAllString(got, "after DURATION")
	got = strings.ReplaceAll(got, regexp.MustCompile(`\d\d:\d\d:\d\d\.\d+`).FindString(got), "TIME") // only this run's time
	if got != want || status != 0 {
		t.Errorf("the program exits with status %d, and prints:\n%s\nwant:\n%s", status, got, want)
	}
}

const firstRound = `Each node has written and stored "hello at TIME".
  node a has greeting:a="hello at TIME" greeting:b="hello at TIME" greeting:c="hello at TIME"
  node b has greeting:a="hello at TIME" greeting:b="hello at TIME" greeting:c="hello at TIME"
  node c has greeting:a="hello at TIME" greeting:b="hello at TIME" greeting:c="hello at TIME"
The nodes agree after DURATION.
`

func TestProgram(t *testing.T) {
	t.Parallel()
	wantOutput(t, `Using an embedded NATS broker at ADDR.
Using temporary files as stores; -redis selects Redis.
`+firstRound+`Stopped the broker.
Each node has written and stored "hello again".
  node a has greeting:a="hello again" greeting:b="hello at TIME" greeting:c="hello at TIME"
  node b has greeting:a="hello at TIME" greeting:b="hello again" greeting:c="hello at TIME"
  node c has greeting:a="hello at TIME" greeting:b="hello at TIME" greeting:c="hello again"
Restarted the broker.
  node a has greeting:a="hello again" greeting:b="hello again" greeting:c="hello again"
  node b has greeting:a="hello again" greeting:b="hello again" greeting:c="hello again"
  node c has greeting:a="hello again" greeting:b="hello again" greeting:c="hello again"
The nodes agree after DURATION.
`)
}

func TestProgramWithOutsideServers(t *testing.T) {
	t.Parallel()
	r := startRedis(t, t.TempDir())
	check(t, r.connect(t).ConfigSet(patient(t), "requirepass", "secret").Err())
	redisAddr := startProxy(t, "unix", r.socket, func() tap { return func([]byte, bool) {} })
	b := startBrokerWith(t, &server.Options{JetStream: true, Username: "user", Password: "secret"})
	for range 3 {
		wantOutput(t, "Using the NATS broker at ADDR.\nUsing Redis at ADDR.\n"+firstRound+"The broker is not embedded, so it is not restarted.\n",
			"-nats", "nats://user:secret@"+b.server.Addr().String(), "-redis", "redis://:secret@"+redisAddr)
	}
}

func TestProgramErrors(t *testing.T) {
	t.Parallel()
	silent := listenSilently(t).Addr().String()
	hangsUp := startProxy(t, "unix", t.TempDir(), nil) // a closed port could be taken by another program
	plain := startBrokerWith(t, &server.Options{}).server.Addr().String()
	locked := startBrokerWith(t, &server.Options{Authorization: "token"}).server.Addr().String()
	for _, c := range []struct{ name, flag, url, want string }{
		{"broker hangs up", "-nats", "nats://user:secret@" + hangsUp, "broker at " + hangsUp + ": connect to NATS"},
		{"broker is silent", "-nats", "nats://user:secret@" + silent, "broker at " + silent + ": connect to NATS"},
		{"wrong token", "-nats", "nats://secret@" + locked, "Authorization Violation"},
		{"no JetStream", "-nats", "nats://" + plain, "start nats-server with -js"},
		{"bad port", "-nats", "nats://user:secret@127.0.0.1:port", "-nats: want one URL"},
		{"comma in password", "-nats", "nats://user:secret,@" + silent, "-nats: want one URL"},
		{"empty broker URL", "-nats", "", "-nats: the URL is empty"},
		{"empty Redis URL", "-redis", "", "-redis: the URL is empty"},
		{"colon for at sign", "-nats", "nats://user:secret:" + silent, "-nats: want one URL"},
		{"Redis hangs up", "-redis", "redis://:secret@" + hangsUp, "connect to Redis at " + hangsUp},
		{"Redis is silent", "-redis", "redis://:secret@" + silent, "connect to Redis at " + silent},
		{"no scheme", "-redis", "user:secret@" + silent, "-redis: want a URL"},
		{"wrong scheme", "-redis", "http://:secret@" + silent, "-redis: invalid URL: check its scheme"},
		{"slash in password", "-redis", "redis://:/secret@" + silent, "-redis: want a URL"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			got, status := runProgram(t, c.flag, c.url)
			if status != 1 || !strings.Contains(got, c.want) || strings.Contains(got, "secret") {
				t.Errorf("the program exits with status %d, and prints:\n%s\nwant status 1 and %q, without the password", status, got, c.want)
			}
		})
	}
}

func TestHostOfNeedsHost(t *testing.T) {
	for _, text := range []string{"", " ", "redis://", "redis://:6379", "redis://:secret@", "nats://user:secret@:4222"} {
		if host, ok := hostOf(text); ok {
			t.Errorf("hostOf(%q) = %q, want a refusal", text, host)
		}
	}
}

// TestFilesCompileAlone checks that a user can copy one plugin without the other files.
func TestFilesCompileAlone(t *testing.T) {
	if testing.Short() {
		t.Skip("the test runs the compiler")
	}
	t.Parallel()
	for _, file := range []string{"transport.go", "resolver.go", "store.go"} {
		// This compiles the file as a package, and does not link it.
		if out, err := exec.CommandContext(t.Context(), "go", "list", "-export", file).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", file, err, out)
		}
	}
}
