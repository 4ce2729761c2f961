//go:build unix

package main

import (
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
)

// restartWithoutData restarts b and c while a, which is then the only node with the data, is suspended. It returns when
// they have caught up from each other, and so are ready and empty. The function resume lets a continue.
func restartWithoutData(a, b, c *process) (resume func()) {
	a.cmd.Process.Signal(syscall.SIGSTOP)
	b.stop(os.Kill)
	c.stop(os.Kill)
	b.start()
	c.start()
	b.want("ready", "check", "--wait=1m")
	c.want("ready", "check", "--wait=1m")
	c.fails("check --safe", "not safe")
	return func() {
		a.cmd.Process.Signal(syscall.SIGCONT)
		b.want("ready", "check", "--safe", "--wait=1m")
		c.want("ready", "check", "--safe", "--wait=1m")
	}
}

// TestReadyWithoutData checks that no command takes a node that is ready for one that has the data.
func TestReadyWithoutData(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	a, b, c := startCluster(t)
	a.want("", "put", "config:db", "old", "--replicas=2")
	yesterday, _ := a.run("export")
	backup := write(t, t.TempDir(), "backup", yesterday)
	a.want("", "put", "config:db", "current", "--replicas=2")
	a.want("", "put", "config:gone", "x", "--replicas=2")
	line := c.follow("watch", "--reconnect", "config:")
	line("added config:gone")

	resume := restartWithoutData(a, b, c)
	const wayOut = "gossipd bootstrap"
	c.fails("export config:", "keys may be missing", wayOut)
	c.fails("import --undelete "+backup, "nothing was imported", wayOut)
	if out, code := c.run("delete", "--prefix", "config:"); code != 0 || !strings.Contains(out, wayOut) {
		t.Errorf("gossipd delete --prefix: exit status %d, %q, want 0 and a warning", code, out)
	}
	if resp, text := c.fetch("GET /v1/backup", ""); resp.StatusCode != http.StatusServiceUnavailable || !strings.Contains(text, wayOut) {
		t.Errorf("GET /v1/backup: status %d, %s, want 503 and %q", resp.StatusCode, text, wayOut)
	}
	if out, code := c.run("delete", "config:gone"); code != 3 {
		t.Errorf("gossipd delete: exit status %d, %q, want 3", code, out)
	}
	line("gossipd: the ")
	if got := line(""); !strings.Contains(got, "not reported as deleted") || !strings.Contains(got, wayOut) {
		t.Errorf("while the node has no data, watch prints %q, want only the reason", got)
	}

	resume()
	for _, p := range []*process{a, b, c} {
		p.want("current", "get", "config:db")
	}
	if got, want := line(""), "deleted config:gone"; got != want {
		t.Errorf("once the node has the data, watch prints %q, want %q", got, want)
	}
	a.want("", "put", "config:end", "x")
	if got, want := line(""), "added config:end = x"; got != want {
		t.Errorf("after the real deletion, watch prints %q, want %q", got, want)
	}
}
