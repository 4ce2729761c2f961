//go:build unix

package main

import (
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// runProgram runs main in a process of its own.
func runProgram(t *testing.T, args ...string) (output string, status int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	cmd.Env = append(os.Environ(), "RUN_MAIN=1")
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

const agreement = `  node a has greeting:a="hello at TIME" greeting:b="hello at TIME" greeting:c="hello at TIME"
  node b has greeting:a="hello at TIME" greeting:b="hello at TIME" greeting:c="hello at TIME"
  node c has greeting:a="hello at TIME" greeting:b="hello at TIME" greeting:c="hello at TIME"
The nodes agree.
`

func TestProgram(t *testing.T) {
	t.Parallel()
	opening := map[kind]string{
		kindMQTT:     "Started three nodes with the MQTT broker at ADDR.\nEach node has written \"hello at TIME\".\n",
		kindRedis:    "Started three nodes with Redis at ADDR.\nEach node has written \"hello at TIME\".\n",
		kindPostgres: "Started three nodes with PostgreSQL at ADDR.\nEach node has written and stored \"hello at TIME\".\n",
	}
	eachKind(t, func(t *testing.T, k kind) {
		t.Parallel()
		s := startServer(t, k)
		for range 2 { // with PostgreSQL, the second run finds the stores of the first
			got, status := runProgram(t, s.url())
			got = strings.ReplaceAll(got, s.addr, "ADDR")
			if clock := regexp.MustCompile(`\d\d:\d\d:\d\d\.\d+`).FindString(got); clock != "" {
				got = strings.ReplaceAll(got, clock, "TIME") // only this run's time
			}
			if want := opening[k] + agreement; got != want || status != 0 {
				t.Errorf("the program exits with status %d, and prints:\n%s\nwant:\n%s", status, got, want)
			}
		}

		if k == kindPostgres {
			wantStores(t, s, "demo/a demo/b demo/c")
		}
	})
}

func wantStores(t *testing.T, s *server, want string) {
	t.Helper()
	var got string
	const query = "SELECT coalesce(string_agg(DISTINCT store, ' ' ORDER BY store), '') FROM grapevine_values"
	check(t, openPool(t, s.addr).QueryRow(patient(t), query).Scan(&got))
	if got != want {
		t.Errorf("the database has the stores %q, want %q", got, want)
	}
}

// A program is a process that runs main in the background.
type program struct {
	cmd    *exec.Cmd
	output io.Reader
}

func startProgram(t *testing.T, url string) program {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], url)
	cmd.Env = append(os.Environ(), "RUN_MAIN=1")
	output, err := cmd.StdoutPipe()
	check(t, err)
	cmd.Stderr = cmd.Stdout
	check(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	return program{cmd: cmd, output: output}
}

// finish waits for the program to succeed. It returns the names of its own nodes and of all members, if it has met others.
func (p program) finish(t *testing.T) (own, all []string) {
	t.Helper()
	output, err := io.ReadAll(p.output)
	check(t, err)
	if err := p.cmd.Wait(); err != nil || !strings.HasSuffix(string(output), "The nodes agree.\n") {
		t.Fatalf("the program ends with %v, and prints:\n%s", err, output)
	}
	match := regexp.MustCompile(`This process \((.*)\) has formed one cluster with others: (.*)\.`).FindStringSubmatch(string(output))
	if match == nil {
		return nil, nil
	}
	return strings.Split(match[1], ", "), strings.Split(match[2], ", ")
}

// TestTwoPrograms does not run beside other tests, because the copies meet only if the second starts before the first exits.
func TestTwoPrograms(t *testing.T) {
	const headStart = 2 * time.Second // lets the first copy become the one that answers newcomers
	eachKind(t, func(t *testing.T, k kind) {
		t.Parallel()
		s := startServer(t, k)
		for _, delay := range []time.Duration{0, headStart} {
			first := startProgram(t, s.url())
			time.Sleep(delay)
			second := startProgram(t, s.url())
			own1, all1 := first.finish(t)
			own2, all2 := second.finish(t)
			want := slices.Compact(slices.Sorted(slices.Values(slices.Concat(own1, own2))))
			if len(want) != 6 || !slices.Equal(all1, want) || !slices.Equal(all2, want) {
				t.Errorf("with a delay of %v, the copies see the members %q and %q, want the same six", delay, all1, all2)
			}
		}

		// The first copy crashes while the second is starting.
		first := startProgram(t, s.url())
		time.Sleep(headStart)
		second := startProgram(t, s.url())
		time.Sleep(time.Second)
		check(t, first.cmd.Process.Kill())
		second.finish(t)

		if k == kindPostgres {
			if _, all := startProgram(t, s.url()).finish(t); all != nil {
				t.Errorf("a copy that runs alone sees the members %q of earlier runs", all)
			}
			wantStores(t, s, "demo/2-a demo/2-b demo/2-c demo/a demo/b demo/c")
		}
	})
}

// wantFailure checks that the program fails with all of the given texts, and does not print the password.
func wantFailure(t *testing.T, url string, texts ...string) {
	t.Helper()
	got, status := runProgram(t, url)
	isRight := status == 1 && !strings.Contains(got, password)
	for _, text := range texts {
		isRight = isRight && strings.Contains(got, text)
	}
	if !isRight {
		t.Errorf("for %s, the program exits with status %d, and prints:\n%s\nwant status 1 and %q, without the password", url, status, got, texts)
	}
}

func TestUnreachableBroker(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, k kind) {
		addr := closedPort(t)
		wantFailure(t, k.url(addr), "start node a with ", " at "+addr+": ", "connection refused")
	})
}

func TestSilentBroker(t *testing.T) {
	if testing.Short() {
		t.Skip("the test waits for timeouts")
	}
	t.Parallel()
	eachKind(t, func(t *testing.T, k kind) {
		t.Parallel()
		addr := listenSilently(t).Addr().String()
		wantFailure(t, k.url(addr), "start node a with ", " at "+addr+": ")
	})
}

func TestWrongPassword(t *testing.T) {
	t.Parallel()
	want := map[kind]string{kindMQTT: "not Authorized", kindRedis: "WRONGPASS", kindPostgres: "password authentication failed"}
	eachKind(t, func(t *testing.T, k kind) {
		s := startServer(t, k)
		wantFailure(t, strings.Replace(s.url(), password, "wrong-"+password, 1), " at "+s.addr+": ", want[k])
	})
}

func TestBadURLs(t *testing.T) {
	t.Parallel()
	addr := closedPort(t)
	for _, c := range []struct{ url, want string }{
		{url: "", want: "invalid URL"},
		{url: "user:secret@" + addr, want: "invalid URL"},
		{url: "user:secret://x@" + addr, want: "unknown scheme"},
		{url: "postgres://user:top@secret@" + addr + "/postgres", want: "invalid URL"},
		{url: "postgres://" + addr + "?password=top@secret", want: "invalid URL"},
		{url: "redis://:secret@" + addr + ",", want: "invalid URL"},
		{url: "http://user:secret@" + addr, want: "unknown scheme"},
		{url: "mqtt://user:secret@127.0.0.1:port", want: "invalid URL"},
		{url: "mqtt://user:secret%@" + addr, want: "invalid URL"},
		{url: "redis://" + addr + "/secret@" + addr, want: "invalid URL"}, // the user is 127.0.0.1, and the password has a slash
		{url: "postgres://" + addr + "/secret@" + addr, want: "invalid URL"},
		{url: "mqtt://" + addr + "?secret@" + addr, want: "invalid URL"},
		{url: "mqtt://" + addr + "#secret@" + addr, want: "invalid URL"},
		{url: "redis://:secret@" + addr + "/first", want: "invalid Redis URL"},
		{url: "postgres://user:secret@" + addr + "?sslmode=maybe", want: "invalid PostgreSQL URL"},
	} {
		wantFailure(t, c.url, c.want)
	}
}

// TestNoDefaultHost calls only the parser, because the clients would connect to the local machine.
func TestNoDefaultHost(t *testing.T) {
	for _, url := range []string{"", "mqtt://", "redis://", "postgres://", "postgres:///database", "postgres:///database?host=",
		"postgres://:5432/database", "postgres://,/database"} {
		if b, err := parseBackend(url, cluster); err == nil {
			t.Errorf("parseBackend(%q) = %s, want an error", url, b.description)
		}
	}
}

func TestURLs(t *testing.T) {
	for _, c := range []struct{ url, want string }{
		{url: "mqtts://user:secret@one", want: "the MQTT broker at one:8883"},
		{url: "mqtt://one,two:1884,[::1]", want: "the MQTT broker at one:1883,two:1884,[::1]:1883"},
		{url: "rediss://:sec,ret@one:1,two/3", want: "Redis at one:1,two:6379"},
		{url: "postgres://user:secret@one:1,two:2/database", want: "PostgreSQL at one:1,two:2"},
		{url: "postgres:///database?host=/run/postgresql&port=1", want: "PostgreSQL at /run/postgresql/.s.PGSQL.1"},
		{url: "postgres://user@%2Frun%2Fpostgresql:1/database", want: "PostgreSQL at /run/postgresql/.s.PGSQL.1"},
	} {
		if b, err := parseBackend(c.url, cluster); err != nil || b.description != c.want {
			t.Errorf("parseBackend(%q) = %q, %v, want %q", c.url, b.description, err, c.want)
		}
	}
}

func TestPostgresSocket(t *testing.T) {
	t.Parallel()
	s := startServer(t, kindPostgres)
	_, port, _ := strings.Cut(s.addr, ":")
	if got, status := runProgram(t, kindPostgres.url("")+"&host="+s.dir+"&port="+port); status != 0 {
		t.Errorf("the program exits with status %d, and prints:\n%s", status, got)
	}
}

func TestUsage(t *testing.T) {
	t.Parallel()
	if got, status := runProgram(t); status != 2 || !strings.HasPrefix(got, "usage: plugins [-v] URL") {
		t.Errorf("without a URL, the program exits with status %d, and prints:\n%s\nwant status 2 and the usage", status, got)
	}
}
