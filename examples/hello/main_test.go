package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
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

// hello runs the program until the test ends, and returns the first n lines that it prints.
func hello(t *testing.T, n int, listen string, seeds []string) (lines []string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, os.Args[0], seeds...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "HELLO_MAIN=1", "LISTEN="+listen), os.Stderr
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

// freeAddrs returns two loopback addresses that are not in use, in the order in which the program prints them.
func freeAddrs(t *testing.T) (addrs []string) {
	for range 2 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		addrs = append(addrs, l.Addr().String())
	}
	slices.Sort(addrs)
	return addrs
}

// TestReadme runs two nodes with the same seeds, and checks that the README shows their commands and output, apart from the ports.
func TestReadme(t *testing.T) {
	readme, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	seeds := freeAddrs(t)
	ports := strings.NewReplacer(seeds[0], "127.0.0.1:7946", seeds[1], "127.0.0.1:7947")
	for i, terminal := range []string{"one", "another"} {
		lines := hello(t, i+1, seeds[i], seeds)
		session := fmt.Sprintf("$ LISTEN=%s go run ./examples/hello %s  # in %s terminal\n%s\n",
			seeds[i], strings.Join(seeds, " "), terminal, strings.Join(lines, "\n"))
		if got := ports.Replace(session); !strings.Contains(string(readme), got) {
			t.Errorf("README.md does not show this session:\n%s", got)
		}
	}
}
