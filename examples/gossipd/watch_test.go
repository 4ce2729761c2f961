package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestExec runs "watch --exec" with a command that blocks until a file exists, so that changes queue up, and that
// fails for the first key. The commands must not overlap, and the watch must continue after the failure.
func TestExec(t *testing.T) {
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	p.start()
	p.want("", "put", "config:a", "1")
	dir := t.TempDir()
	lines := p.follow("watch", "config:", "--exec", `
		mkdir '`+dir+`/busy' || echo overlap
		echo "$GOSSIPD_EVENT $GOSSIPD_KEY = $(cat), in ${GOSSIPD_TIME%%-*}"
		until [ -e '`+dir+`/go' ]; do sleep 0.01; done
		rmdir '`+dir+`/busy'
		[ "$GOSSIPD_EVENT $GOSSIPD_KEY" != "added config:a" ]`)
	lines("added config:a = 1, in 2")
	for i := range 5 {
		p.want("", "put", "config:b", strconv.Itoa(i))
	}
	p.want("", "delete", "config:a")
	write(t, dir, "go", "")
	if got, want := lines(""), "gossipd: --exec for added config:a: exit status 1"; got != want {
		t.Errorf("after a command that fails, watch prints %q, want %q", got, want)
	}
	value, deleted := -1, false
	for value < 4 || !deleted {
		line := lines("")
		if strings.HasPrefix(line, "deleted config:a = , in 2") {
			deleted = true
			continue
		}
		var event string
		last := value
		if _, err := fmt.Sscanf(line, "%s config:b = %d, in 2", &event, &value); err != nil || value <= last {
			t.Fatalf("watch --exec prints %q after the value %d", line, last)
		}
	}
}

// TestExecJSON checks that with --json, the --exec command receives the event as a JSON object.
func TestExecJSON(t *testing.T) {
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	p.start()
	p.want("", "put", "color", "red")
	lines := p.follow("watch", "--json", "--exec", "cat; echo")
	if got, want := lines(""), `{"event":"added","time":"2`; !strings.HasPrefix(got, want) {
		t.Errorf("watch --json --exec gives %q, want %q", got, want)
	}
}

// TestExecResumesAfterRestart kills the watched daemon while another node changes keys. After the restart, the command must
// run once for each changed key and not for any other key.
func TestExecResumesAfterRestart(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	port := freePort(t)
	var nodes []*process
	for i, name := range []string{"a", "b"} {
		p := newProcess(t, name, "--cluster=test", "--name="+name, "--listen="+hosts[i]+":"+port,
			strings.TrimSuffix("--seeds="+hosts[0]+":"+port, hosts[i]+":"+port))
		nodes = append(nodes, p)
		p.start()
	}
	a, b := nodes[0], nodes[1]
	a.want("ready", "check", "--wait=1m")
	for _, key := range []string{"k:deleted", "k:same", "k:updated", "k:written-again"} {
		a.want("", "put", key, "0")
	}
	line := a.follow("watch", "k:", "--exec", `echo "$GOSSIPD_EVENT $GOSSIPD_KEY $(cat)"`)
	want := func(lines ...string) {
		t.Helper()
		for _, want := range lines {
			if got := line(""); got != want {
				t.Fatalf("watch prints %q, want %q", got, want)
			}
		}
	}
	want("added k:deleted 0", "added k:same 0", "added k:updated 0", "added k:written-again 0")
	a.stop(os.Kill)
	want("gossipd: the daemon has stopped; the watch will resume when it is ready again")
	b.want("", "delete", "k:deleted")
	b.want("", "put", "k:updated", "1")
	b.want("", "put", "k:written-again", "0")
	b.want("", "put", "k:new", "0")
	a.start()
	got := []string{line(""), line(""), line("")}
	slices.Sort(got) // the order varies, because a has no seeds and receives the keys only after b reconnects
	if want := []string{"added k:new 0", "deleted k:deleted ", "updated k:updated 1"}; !slices.Equal(got, want) {
		t.Errorf("after a restart, watch prints %q, want %q", got, want)
	}
	b.want("", "put", "k:deleted", "0")
	want("added k:deleted 0")
}
