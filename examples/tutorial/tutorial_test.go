//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// The tests in this file check docs/tutorial.md. The files main.go and main_test.go are the tutorial's result.

const tutorial = "../../docs/tutorial.md"

// TestMain turns the test binary into the greeter when TestSession starts it.
func TestMain(m *testing.M) {
	if os.Getenv("GREETER_MAIN") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// block returns the first code block of a Markdown file that contains the given text.
func block(t *testing.T, file, text string) string {
	t.Helper()
	for _, m := range regexp.MustCompile("(?ms)^```[a-z]*\n(.*?)^```$").FindAllStringSubmatch(read(t, file), -1) {
		if strings.Contains(m[1], text) {
			return m[1]
		}
	}
	t.Fatalf("%s has no code block with %q", file, text)
	return ""
}

// TestListings checks that the tutorial's first draft, with its fix applied, is the code in this directory.
func TestListings(t *testing.T) {
	program := block(t, tutorial, "func main()")
	for hunk := range strings.SplitSeq(block(t, tutorial, "@@\n"), "@@\n") {
		var before, after string
		for line := range strings.Lines(hunk) {
			if line[0] != '+' {
				before += line[1:]
			}
			if line[0] != '-' {
				after += line[1:]
			}
		}
		program = strings.Replace(program, before, after, 1)
	}
	if program != read(t, "main.go") {
		t.Errorf("main.go differs from the tutorial's fixed program:\n%s", program)
	}
	if n := strings.Count(program, "\n"); n >= 100 {
		t.Errorf("the program has %d lines, but the tutorial promises fewer than 100", n)
	}
	if block(t, tutorial, "func TestChaos") != read(t, "main_test.go") {
		t.Error("main_test.go differs from the tutorial's test")
	}
}

// TestDraft compiles the tutorial's first draft in place of main.go. The draft must pass TestSession, and fail
// TestChaos with the report that the tutorial and the README show.
func TestDraft(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles a program")
	}
	dir := t.TempDir()
	draft, overlay := filepath.Join(dir, "main.go"), filepath.Join(dir, "overlay.json")
	replace, err := json.Marshal(map[string]any{"Replace": map[string]string{"main.go": draft}})
	if err != nil {
		t.Fatal(err)
	}
	for file, text := range map[string]string{draft: block(t, tutorial, "func main()"), overlay: string(replace)} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "go", "test", "-overlay", overlay, "-vet=off", "-v", "-run", "^Test(Chaos|Session)$")
	cmd.Env = append(os.Environ(), "GOSSIPTEST_SAVE=0")
	out, _ := cmd.CombinedOutput() // The command is meant to fail.
	if !strings.Contains(string(out), "--- PASS: TestSession") {
		t.Fatalf("the draft does not pass TestSession:\n%s", out)
	}
	// The reader's program is the root package of its module, which the replay command calls ".".
	report := strings.ReplaceAll(string(out), "$' github.com/grapevine-go/grapevine/examples/tutorial\n", "$' .\n")
	// Seeds, times and hosts change with the protocol, so compare the lines without their numbers.
	numbers := regexp.MustCompile(`\b[0-9a-f]{16}\b|[0-9][0-9.,]*([mµ]?s\b)?`)
	shape := func(text string) string { return numbers.ReplaceAllString(strings.TrimSpace(text), "#") }
	for _, file := range []string{tutorial, "../../README.md"} {
		for line := range strings.Lines(block(t, file, "--- FAIL")) {
			if line = shape(line); line != "..." && !strings.HasPrefix(line, "$") && !strings.Contains(shape(report), line) {
				t.Errorf("%s shows %q, which is not in the output:\n%s", file, line, out)
			}
		}
	}
}

// TestSession replays the tutorial's terminal session against real processes, on free ports.
func TestSession(t *testing.T) {
	session := block(t, tutorial, "$ NAME=a") + block(t, tutorial, "$ NAME=b") + block(t, tutorial, "$ curl")
	session = onFreePorts(t, session)
	var last *exec.Cmd
	for _, step := range strings.Split("\n"+session, "\n$ ")[1:] {
		command, want, _ := strings.Cut(step, "\n")
		want = strings.TrimSpace(want)
		switch words := strings.Fields(command); {
		case strings.HasPrefix(command, "NAME="): // NAME=… HTTP=… LISTEN=… go run . seeds
			last = launch(t, words[:3], words[6:])
		case strings.HasPrefix(command, "# Press Ctrl-C"):
			if err := last.Process.Signal(os.Interrupt); err != nil {
				t.Fatal(err)
			}
			if err := last.Wait(); err != nil {
				t.Fatalf("after Ctrl-C: %v", err)
			}
		case strings.HasSuffix(command, "/status"):
			await(t, words[1], func(got string) bool { return got == want })
		default: // curl [-X method] address
			method := http.MethodGet
			if words[1] == "-X" {
				method = words[2]
			}
			if got, err := curl(method, words[len(words)-1]); err != nil || got != want {
				t.Fatalf("%s = %q, %v, want %q", command, got, err, want)
			}
		}
	}
}

// onFreePorts replaces each loopback address in text with one that is not in use.
func onFreePorts(t *testing.T, text string) string {
	var pairs []string // A Replacer uses the first pair for an address that occurs several times.
	for _, address := range regexp.MustCompile(`127\.0\.0\.1:\d+`).FindAllString(text, -1) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		pairs = append(pairs, address, l.Addr().String())
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// launch runs the greeter until the test ends, and waits until it serves HTTP.
func launch(t *testing.T, env, seeds []string) *exec.Cmd {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self, seeds...)
	cmd.Dir, cmd.Stderr = t.TempDir(), t.Output()
	cmd.Env = append(append(os.Environ(), "GREETER_MAIN=1"), env...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // The context kills the process, so Wait always fails.
	await(t, strings.TrimPrefix(env[1], "HTTP=")+"/status", func(string) bool { return true })
	return cmd
}

// await polls an address until ok accepts the response. Other processes cannot run in virtual time.
func await(t *testing.T, address string, ok func(string) bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		got, err := curl(http.MethodGet, address)
		if err == nil && ok(got) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("GET %s = %q, %v, which is not what the tutorial shows", address, got, err)
		}
	}
}

func curl(method, address string) (string, error) {
	req, err := http.NewRequest(method, "http://"+address, nil)
	if err != nil {
		return "", err
	}
	resp, err := (&http.Client{Timeout: time.Minute}).Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("status %s", resp.Status)
	}
	body, err := io.ReadAll(resp.Body)
	return strings.TrimSpace(string(body)), err
}
