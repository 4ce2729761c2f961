package main

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestMain turns the test binary into the program when TestReadme starts it.
func TestMain(m *testing.M) {
	if os.Getenv("HELLO_MAIN") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// hello runs the program on a free port until the test ends, and returns the first n lines that it prints.
func hello(t *testing.T, n int, seeds ...string) (lines []string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, os.Args[0], seeds...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "HELLO_MAIN=1", "LISTEN=127.0.0.1:0"), os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // The context kills the program, so Wait always fails.
	for s := bufio.NewScanner(out); len(lines) < n; lines = append(lines, s.Text()) {
		if !s.Scan() {
			t.Fatalf("the program printed %q, want %d lines", lines, n)
		}
	}
	return lines
}

// TestReadme runs two nodes, and checks that the README shows their output, apart from the ports.
func TestReadme(t *testing.T) {
	readme, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	address := func(line string) string { return strings.TrimPrefix(strings.Fields(line)[0], "greeting:") }
	first := hello(t, 1)
	second := hello(t, 2, address(first[0]))
	if second[1] == first[0] { // The lines are sorted by port, and the ports are random.
		slices.Reverse(second)
	}
	for _, lines := range [][]string{first, second} {
		got := strings.NewReplacer(address(first[0])+" ", "127.0.0.1:7946 ", address(second[1])+" ", "127.0.0.1:7947 ").
			Replace(strings.Join(lines, "\n"))
		if !strings.Contains(string(readme), " terminal\n"+got+"\n") {
			t.Errorf("README.md does not show this output:\n%s", got)
		}
	}
}
