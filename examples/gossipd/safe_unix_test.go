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
// they have caught up from each other, and are still empty. The function resume lets a continue.
func restartWithoutData(a, b, c *process) (resume func()) {
	a.cmd.Process.Signal(syscall.SIGSTOP)
	b.stop(os.Kill)
	c.stop(os.Kill)
	b.start()
	c.start()
	b.wantFailure("not the address of a member", "check")
	c.wantFailure("not the address of a member", "check")
	return func() {
		a.cmd.Process.Signal(syscall.SIGCONT)
		b.want("ready", "check", "--wait=1m")
		c.want("ready", "check", "--wait=1m")
	}
}

// TestCaughtUpWithoutData checks that no command takes a node that has caught up with an empty peer for one that has the data.
func TestCaughtUpWithoutData(t *testing.T) {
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
	for _, args := range []string{"export config:", "get config:db", "list config:", "check", "check --safe", "delete --prefix config:"} {
		c.fails(args, wayOut)
	}
	c.fails("import --undelete "+backup, "nothing was imported", wayOut)
	if resp, text := c.fetch("GET /v1/backup", ""); resp.StatusCode != http.StatusServiceUnavailable || !strings.Contains(text, wayOut) {
		t.Errorf("GET /v1/backup: status %d, %s, want 503 and %q", resp.StatusCode, text, wayOut)
	}
	c.fails("delete config:gone", "the deletion was accepted", wayOut)
	line("gossipd: the ")
	late := c.follow("watch", "config:db")
	late("gossipd: the watch is waiting")

	resume()
	late("added config:db = current")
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
