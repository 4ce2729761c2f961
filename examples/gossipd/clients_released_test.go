//go:build clients && unix

package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var releasedClients = flag.String("released-clients", "", "`directory` with the sample clients of -released")

// TestMixedClients runs the command and the clients of -released against the current daemon, and the current
// ones against the released daemon. "make servers ONLY=gossipd_clients" runs it.
func TestMixedClients(t *testing.T) {
	if *releasedBinary == "" || *releasedClients == "" {
		t.Skip("requires -released and -released-clients")
	}
	t.Parallel()
	current := os.Getenv("GOSSIPD_TEST_BINARY")
	t.Run("released clients", func(t *testing.T) { useClients(t, current, *releasedBinary, *releasedClients) })
	t.Run("released daemon", func(t *testing.T) { useClients(t, *releasedBinary, current, "clients") })
}

// useClients starts the executable daemon, and uses it through the executable cli and the clients in dir.
func useClients(t *testing.T, daemon, cli, dir string) {
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0", "--rate-limits=api=2/10h",
		"--restart-delay=3s")
	a.binary = daemon
	a.start()
	py, _ := startPython(t, a)
	py(fmt.Sprintf(`sys.path[0] = %q; del sys.modules["gossipd"]; import gossipd; a = gossipd.Client(a.api, 60)`, dir), "None")
	py(`s = a.session(); s.enter("lobby", "ann", "away"); feed = a.follow()`, "None")
	py(`tuple(next(feed)), a.room("lobby"), a.rooms()`, "(('joined', 'lobby', 'ann', 'away'), {'ann': 'away'}, {'lobby': 1})")
	a.stop(os.Kill)
	a.start()
	py(`s.update("lobby", "ann", "back") or until(lambda: next(feed).value == "back")`, "True")
	py(`a.get("k", revision=a.put("k", "v", ttl=3600)), a.get("k", revision=a.delete("k"))`, "('v', None)")
	py(`[bool(a.allow("api", "ann")) for _ in range(3)]`, "[True, True, False]")

	shell := filepath.Join(dir, "client.sh")
	for _, c := range []struct {
		program, args, want string
		code                int
	}{
		{cli, "put k red", "", 0}, {shell, "get k", "red", 0}, {shell, "put config:k blue", "", 0}, {cli, "get config:k", "blue", 0},
		{cli, "delete k", "", 0}, {cli, "delete k", "", 3}, {cli, "put --default d v", "", 0}, {cli, "delete --prefix d", "1", 0},
		{cli, "put limit:api:bob 1/1h", "", 0}, {cli, "allow api cy", "", 0}, {cli, "allow api ann", "", 4},
		{cli, "room lobby", "back", 0}, {cli, "event t v", "", 0}, {cli, "meta --set v", "", 0}, {cli, "export", "blue", 0},
		{cli, "members", "alive", 0}, {cli, "status --json", `"sessions":1`, 0}, {cli, "check --safe --wait=1m", "ready", 0},
	} {
		cmd := clientOf(t, a, c.program, strings.Fields(c.args)...)
		if out, err := cmd.Output(); cmd.ProcessState.ExitCode() != c.code || !strings.Contains(string(out), c.want) {
			t.Errorf("%s prints %q, %v, want %q and exit status %d", cmd, out, err, c.want, c.code)
		}
	}

	changes, _ := readLines(t, clientOf(t, a, shell, "watch", "service:"))
	lines, _ := readLines(t, clientOf(t, a, "python3", filepath.Join(dir, "service.py"), "shop", "a:1"))
	readLines(t, clientOf(t, a, cli, "hold", "config:held", "v"))
	lines(`config: {"config:held": "v", "config:k": "blue"}`)
	changes("added service:shop:a:1")
	py(`s.close() or next(feed).event`, "'left'")

	py(`feed = a.follow(idle=0.05)`, "None")
	py(`any(feed.settled for _ in feed), a.list_rooms().settled, feed.close() or list(feed)`, "(True, True, [])")
}
