package main

import (
	"fmt"
	"io"
	"net/http"

	"strings"
	"testing"
	"time"
)

// startCluster starts three daemons that list each other as seeds, and waits until they are ready.
func startCluster(t *testing.T) (a, b, c *process) {
	addrs := freeAddrs(t)
	var nodes []*process
	for i, name := range []string{"a", "b", "c"} {
		p := newProcess(t, name, "--cluster=test", "--name="+name, "--listen="+addrs[i], "--seeds="+strings.Join(addrs, ","))
		p.start()
		nodes = append(nodes, p)
	}
	for _, p := range nodes {
		p.want("ready", "check", "--wait=1m")
	}
	return nodes[0], nodes[1], nodes[2]
}

// fails runs a client command and fails the test unless the command exits with status 1 and its output contains all
// of texts.
func (p *process) fails(args string, texts ...string) {
	p.t.Helper()
	out, code := p.run(strings.Fields(args)...)
	for _, text := range texts {
		if code != 1 || !strings.Contains(out, text) {
			p.t.Errorf("on %s, gossipd %s: exit status %d, %q, want 1 and %q", p.name, args, code, out, text)
		}
	}
}

// wantFailure runs a client command until it exits with status 1 and its output contains want. A node may give other
// reasons first. The test fails if the command ever succeeds.
func (p *process) wantFailure(want string, args ...string) {
	p.t.Helper()
	for end := time.Now().Add(time.Minute); ; {
		out, code := p.run(append(args, "--wait=200ms")...)
		if code == 1 && strings.Contains(out, want) {
			return
		}
		if code != 1 || time.Now().After(end) {
			p.t.Fatalf("on %s, gossipd %q: exit status %d, %q, want 1 and %q", p.name, args, code, out, want)
		}
	}
}

// TestDeleteAfterWriteElsewhere deletes each key through one daemon immediately after it was written through another,
// as behind a load balancer.
func TestDeleteAfterWriteElsewhere(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	a, b, c := startCluster(t)
	for i := range 1000 {
		path := fmt.Sprint("/v1/info?key=session:", i)
		if resp, text := a.fetch("PUT "+path, "x"); resp.StatusCode != http.StatusOK {
			t.Fatalf("PUT %s: %s", path, text)
		}
		if resp, text := b.fetch("DELETE "+path, ""); resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusNotFound {
			t.Fatalf("DELETE %s: %s", path, text)
		}
	}

	// Peers acknowledge a node's writes in order, so every node then has all writes and deletions.
	a.want("", "put", "end:a", "", "--replicas=2", "--timeout=1m")
	b.want("", "put", "end:b", "", "--replicas=2", "--timeout=1m")
	for _, p := range []*process{a, b, c} {
		if out, code := p.run("list", "--keys-only", "session:"); out != "" || code != 0 {
			t.Errorf("%s has %d of the 1000 deleted keys (exit status %d)", p.name, strings.Count(out, "\n"), code)
		}
	}
}

// TestClusterThatIsNeverReady follows the advice in the errors of a cluster that has a seed that does not exist.
func TestClusterThatIsNeverReady(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	addrs := freeAddrs(t)
	var nodes []*process
	for i, name := range []string{"a", "b"} {
		p := newProcess(t, name, "--cluster=test", "--name="+name, "--listen="+addrs[i], "--seeds="+strings.Join(addrs, ","))
		p.start()
		nodes = append(nodes, p)
	}
	a := nodes[0]
	a.wantFailure("not the address of a member", "check")
	a.want("", "put", "color", "red")
	a.fails("export", `{"key":"color","text":"red"`, addrs[2], `run "gossipd bootstrap"`)

	a.want("", "bootstrap")
	a.want("ready", "check", "--wait=1m")
	a.want(`{"infos":1}`, "export")
	backup := write(t, t.TempDir(), "backup", `{"key":"size","text":"1"}`+"\n"+`{"infos":1}`)
	a.want("written: 1", "import", "--undelete", backup)
	a.want("2\n", "delete", "--all")
}

// TestExportResponseIsCutOff checks that the command receives the keys of a node without the data, and then an error.
func TestExportResponseIsCutOff(t *testing.T) {
	t.Parallel()
	addrs := freeAddrs(t)
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+addrs[0], "--seeds="+addrs[1])
	address := hosts[2] + ":" + freePort(t)
	p.api = "--api=" + address
	p.args[len(p.args)-1] = p.api
	p.start()
	p.want("", "put", "color", "red")
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/v1/backup", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = "gossipd"
	r.Header.Set("User-Agent", "gossipd")
	resp, err := (&http.Client{Timeout: time.Minute}).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, err := io.ReadAll(resp.Body); err == nil || !strings.Contains(string(text), `"red"`) || strings.Contains(string(text), "infos") {
		t.Errorf("the command receives %q, %v, want the key, no trailer, and an error", text, err)
	}
}
