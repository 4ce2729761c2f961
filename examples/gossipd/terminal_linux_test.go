package main

import (
	"bufio"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/cli"
	"github.com/grapevine-go/grapevine/gossip"
)

// TestTerminal checks that get prints exactly one trailing newline when its output is a terminal.
func TestTerminal(t *testing.T) {
	api := startNode(t, gossip.Config{})
	terminal, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	terminal.SetReadDeadline(time.Now().Add(time.Minute))
	echo := bufio.NewReader(terminal)
	for _, value := range []string{"blue\n", "red"} {
		if _, err := gossipd(t, api, value, "put", "color", "--file=-"); err != nil {
			t.Fatal(err)
		}
		root := cli.NewCommand("test")
		root.SetArgs([]string{"--api", api, "get", "color"})
		root.SetOut(terminal)
		if err := root.ExecuteContext(t.Context()); err != nil {
			t.Fatal(err)
		}
		line, err := echo.ReadString('\n')
		if got, want := strings.TrimSpace(line), strings.TrimSpace(value); got != want {
			t.Errorf("a terminal shows %q, %v, want %q", got, err, want)
		}
	}
}
