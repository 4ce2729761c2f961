//go:build clients && unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestClientsAbandonedWrite gives up on writes to a paused daemon, and then changes the keys through another daemon.
func TestClientsAbandonedWrite(t *testing.T) {
	t.Parallel()
	for network, roles := range map[string]string{"unix": "paused, other = a, b", "tcp": "paused, other = b, a"} {
		t.Run(network, func(t *testing.T) {
			t.Parallel()
			a, b := startPair(t)
			py, _ := startPython(t, a, b)
			py(roles+`; import os, subprocess; os.environ["GOSSIPD_API"] = paused.api`, "None")
			// A child keeps a copy of the connection that the first write will use, until this process ends.
			py(`r, w = os.pipe(); os.fork() or os.close(w) or os.read(r, 1) or os._exit(0)`, "None")

			resume := map[string]*process{"unix": a, "tcp": b}[network].suspend()
			py(`paused.timeout = 0.1`, "None")
			for _, call := range []string{`put("k0", "abandoned")`, `put("k1", "abandoned")`, `delete("k2")`, `put("gone", "abandoned")`} {
				py("paused."+call, "Unavailable")
			}
			for _, args := range []string{"put k3 abandoned", "delete k4"} {
				py(fmt.Sprintf(`subprocess.run([os.environ["GOSSIPD_TEST_BINARY"], *%q.split()], timeout=2)`, args), "TimeoutExpired")
			}
			py(`revisions = {f"k{i}": other.put(f"k{i}", "new") for i in range(5)}; revisions["gone"] = other.delete("gone")`, "None")

			resume()
			py(`paused.timeout = 60; paused.put("last", "v"); until(lambda: other.get("last"))`, "None")
			for _, client := range []string{"paused", "other"} {
				py(`[`+client+`.get(k, revision=r) for k, r in revisions.items()]`, "['new', 'new', 'new', 'new', 'new', None]")
			}
		})
	}
}

func TestClientsWarnings(t *testing.T) {
	t.Parallel()
	a, _ := startPair(t, "--rate-limits=api=10/10h")
	py, _ := startPython(t, a)
	py(`import io, logging; log = io.StringIO(); logging.basicConfig(stream=log)`, "None")
	py(`bool(a.put("limit:api:ann", "5/1h")), log.getvalue()`, "(True, '')")
	py(`a.put("limit:api:ann", "0/1h")`, "Error")
	py(`bool(a.put("limit:api:*", "5/1h")), log.getvalue()`, "(True, ")
	py(`log.getvalue().count("WARNING:gossipd:gossipd warns about 'limit:api:*'")`, "1")
	a.want("gossipd: warning: ", "put", "limit:api:*", "5/1h")
}

// TestClientsPollWithDelete runs the line from the README while a write is on its way from a node that joins later.
func TestClientsPollWithDelete(t *testing.T) {
	t.Parallel()
	const safeForm = "gossipd get reload >/dev/null 2>&1 && gossipd delete reload && ./reload"
	if page, err := os.ReadFile("README.md"); !strings.Contains(string(page), safeForm) {
		t.Fatalf("the README lacks %q: %v", safeForm, err)
	}
	addrs, dir := freeAddrs(t), t.TempDir()
	poller := newProcess(t, "poller", "--cluster=poll", "--name=poller", "--listen="+addrs[0])
	writer := newProcess(t, "writer", "--cluster=poll", "--name=writer", "--listen="+addrs[1])
	poller.start()
	writer.start()
	if err := os.WriteFile(filepath.Join(dir, "reload"), []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	poll := func(when string, want bool) {
		t.Helper()
		cmd := clientOf(t, poller, "sh", "-c", `gossipd() { "$GOSSIPD_TEST_BINARY" "$@"; }; `+safeForm)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); (err == nil) != want {
			t.Errorf("%s, the poll gives %q, %v, want a reload: %t", when, out, err, want)
		}
	}

	revision, _ := writer.run("put", "reload", "now", "--print-revision")
	poll("before the write has arrived", false)
	writer.want("", "join", addrs[0])
	poller.want("now", "get", "reload", "--timeout=1m", "--revision="+strings.TrimSpace(revision))
	poll("after the write has arrived", true)
	poll("after the key was consumed", false)
}
