package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// TestThreeNodeCluster runs three processes behind one DNS name, kills one, and restarts all.
func TestThreeNodeCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	port := sharedPort(t)
	names := dnsServer(t, map[string][]string{"gossip.test": hosts[:]})
	var nodes []*process
	for i, name := range []string{"a", "b", "c"} {
		nodes = append(nodes, newProcess(t, name, "--cluster=test", "--name="+name, "--listen="+hosts[i]+":"+port,
			"--seeds=gossip.test:"+port, "--dns-server="+names, "--store="+filepath.Join(t.TempDir(), "store"), "--keep=config:"))
	}
	a, b, c := nodes[0], nodes[1], nodes[2]

	a.start()
	if out, code := a.run("check", "--wait=300ms"); code != 1 || !strings.Contains(out, "not ready: ") {
		t.Errorf("check without the others: exit status %d, %q, want 1 and the reason", code, out)
	}
	b.start()
	c.start()
	changes := b.follow("watch", "config:")
	a.want("", "put", "config:color", "red")
	if got, want := changes("added"), "added config:color = red"; got != want {
		t.Errorf("watch prints %q, want %q", got, want)
	}

	events := a.follow("members", "--watch")
	events("joined c")
	c.stop(os.Kill)
	events("suspected c")
	if out, _ := a.run("members"); !strings.Contains(out, "suspect") && !strings.Contains(out, "failed") {
		t.Errorf("members prints %q after c was killed", out)
	}
	if out, code := c.run("check"); code != 1 {
		t.Errorf("check of a killed process: exit status %d, %q, want 1", code, out)
	}

	events("failed c") // until then, c may be running without the last node's writes
	for _, p := range []*process{a, b} {
		if code := p.stop(syscall.SIGTERM); code != 0 {
			t.Errorf("exit status of %s after SIGTERM is %d, want 0", p.name, code)
		}
		if !strings.Contains(p.logs.text.String(), `msg="node stopped"`) {
			t.Errorf("%s does not log that it was stopped", p.name)
		}
	}
	for _, p := range nodes {
		p.start()
	}
	for _, p := range nodes {
		p.want("ready", "check", "--wait=30s")
		p.want("red", "get", "config:color")
	}
}

// TestBar checks that a banned node stays out of the cluster, even after all nodes restart, until it is unbanned.
func TestBar(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	addrs := freeAddrs(t)
	var nodes []*process
	for i, name := range []string{"a", "b", "c"} {
		nodes = append(nodes, newProcess(t, name, "--cluster=test", "--name="+name, "--listen="+addrs[i],
			"--seeds="+addrs[0]+","+addrs[1], "--store="+filepath.Join(t.TempDir(), "store")))
	}
	a, b, c := nodes[0], nodes[1], nodes[2]
	for _, p := range nodes {
		p.start()
	}
	for _, p := range nodes {
		p.want("ready", "check", "--wait=30s")
	}
	ends := func() {
		t.Helper()
		c.cmd.Wait()
		if code := c.cmd.ProcessState.ExitCode(); code != 78 {
			t.Errorf("exit status of a barred node is %d, want 78, so that systemd does not restart it", code)
		}
		if log := c.logs.text.String(); !strings.Contains(log, "gossipd unbar c") {
			t.Errorf("a barred node logs %q, want the command that lifts the ban", log)
		}
		c.logs.text.Reset()
	}

	a.want("is not a current member", "bar", "d", "misspelled")
	for _, args := range [][]string{{"bar", "", "unset"}, {"unbar", ""}, {"forget", ""}} {
		if out, code := a.run(args...); code != 1 || !strings.Contains(out, "no node specified: provide its name or ID") {
			t.Errorf("gossipd %q: exit status %d, %q, want 1 and the reason", args, code, out)
		}
	}
	why := "stolen" + strings.Repeat(" from a rack", 200)
	a.want("", "bar", "c", why)
	ends()
	a.want(why, "list", "--json", "barred:")
	a.want("barred", "members")
	for _, p := range []*process{a, b} {
		p.stop(syscall.SIGTERM)
	}
	for _, p := range nodes {
		p.start()
	}
	ends()

	a.want("ready", "check", "--wait=30s")
	a.want("", "unbar", "c")
	if out, code := a.run("unbar", "c"); code != 1 || !strings.Contains(out, "not banned") {
		t.Errorf("unbar of a node that is not barred: exit status %d, %q, want 1 and the reason", code, out)
	}
	c.start()
	c.want("ready", "check", "--wait=30s")
	c.fails("bar c sold", "ban it on another node")
}

// TestMetricsPort checks that the --metrics address serves the metrics but not the control API or the status page.
func TestMetricsPort(t *testing.T) {
	t.Parallel()
	addrs := freeAddrs(t)
	dir := t.TempDir()
	certify(t, dir, "node.test")
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+addrs[0], "--metrics="+addrs[1],
		"--tls-ca="+dir+"/ca.pem", "--tls-cert="+dir+"/node.pem", "--tls-key="+dir+"/node.key")
	p.start()
	p.want("ready", "check", "--wait=1m")
	for path, want := range map[string]int{
		"/metrics": http.StatusOK, "/": http.StatusNotFound, "/v1/infos": http.StatusNotFound, "/v1/meta": http.StatusNotFound,
	} {
		resp, err := httpGet("http://" + addrs[1] + path)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != want || err != nil {
			t.Errorf("GET %s: status %d, %v, want %d", path, resp.StatusCode, err, want)
		}
		for _, metric := range []string{"gossipd_build_info{version=", "go_goroutines ", "process_start_time_seconds ",
			"grapevine_certificate_needs_care 0\n"} {
			if path == "/metrics" && runtime.GOOS == "linux" && !strings.Contains(string(text), "\n"+metric) {
				t.Errorf("GET %s has no %s", path, metric)
			}
		}
	}
	p.want("version   ", "status")
}

// TestLeaveAndForget stops nodes with SIGTERM, "gossipd leave" and SIGKILL. A peer must list the node as left in
// the first two cases, and in the last as failed until "gossipd forget" is run.
func TestLeaveAndForget(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	addrs := freeAddrs(t)
	var nodes []*process
	for i, name := range []string{"a", "b", "c"} {
		p := newProcess(t, name, "--cluster=test", "--name="+name,
			"--listen="+addrs[i], "--seeds="+addrs[0])
		p.start()
		p.want("ready", "check", "--wait=1m")
		nodes = append(nodes, p)
	}
	a, b, c := nodes[0], nodes[1], nodes[2]
	watch := b.follow("members", "--watch")
	watch("joined c ")
	if code := c.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("exit status %d after SIGTERM, want 0", code)
	}
	watch("left c ")
	c.start()
	watch("joined c ")

	c.want("ready", "check", "--wait=1m")
	c.want("", "leave")
	if err := c.cmd.Wait(); err != nil {
		t.Errorf("after \"gossipd leave\", gossipd run ends with %v, want exit status 0", err)
	}
	if log := c.logs.text.String(); !strings.Contains(log, `why="gossipd leave"`) {
		t.Errorf("after \"gossipd leave\", the log is %q, want the reason", log)
	}
	watch("left c ")

	for node, want := range map[string]string{"a": "a is alive", "d": "no member has this name or ID"} {
		if out, code := b.run("forget", node); code != 1 || !strings.Contains(out, want) {
			t.Errorf("gossipd forget %s: exit status %d, %q, want 1 and %q", node, code, out, want)
		}
	}
	a.stop(os.Kill)
	watch("failed a ")
	b.want("", "forget", "a")
	watch("forgotten a ")
	b.want("c has left and will be removed from the member list within ", "forget", "c")
}

// TestFullClusterRestart stops all nodes concurrently and restarts two of them with a DNS server that no longer resolves
// their seeds. They must still find each other and, once an operator has given up on the third, serve all persisted keys.
func TestFullClusterRestart(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	port := sharedPort(t)
	names := dnsServer(t, map[string][]string{"gossip.example": hosts[:]})
	var nodes []*process
	for i, name := range []string{"a", "b", "c"} {
		p := newProcess(t, name, "--cluster=test", "--name="+name, "--listen="+hosts[i]+":"+port,
			"--seeds=gossip.example:"+port, "--dns-server="+names,
			"--store="+filepath.Join(t.TempDir(), "store"), "--keep=config:")
		p.start()
		nodes = append(nodes, p)
	}
	for _, p := range nodes {
		p.want("ready", "check", "--wait=1m")
		p.want("", "put", "config:"+p.name, "red")
	}
	var stopping sync.WaitGroup
	for _, p := range nodes {
		stopping.Go(func() { p.stop(syscall.SIGTERM) })
	}
	stopping.Wait()
	b, c := nodes[1], nodes[2]
	for _, p := range []*process{b, c} {
		p.args = append(p.args, "--dns-server="+dnsServer(t, nil))
		p.start()
	}
	b.follow("members", "--watch")("joined c ")
	c.follow("members", "--watch")("joined b ")
	b.want("", "bootstrap")
	for _, p := range []*process{b, c} {
		for _, name := range []string{"a", "b", "c"} {
			p.follow("watch", "config:")("added config:" + name + " = red")
		}
	}
}

// TestPageLinks checks that a node's status page links to the pages of other nodes, but only to those that a
// browser can reach.
func TestPageLinks(t *testing.T) {
	t.Parallel()
	seed, page := hosts[0]+":"+freePort(t), hosts[1]+":"+freePort(t)
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+seed)
	b := newProcess(t, "b", "--cluster=test", "--name=b", "--listen="+hosts[0]+":0", "--seeds="+seed)
	c := newProcess(t, "c", "--cluster=test", "--name=c", "--listen="+hosts[0]+":0", "--seeds="+seed)
	for p, api := range map[*process]string{a: page, b: hosts[2] + ":" + freePort(t)} {
		p.api = "--api=" + api
		p.args[len(p.args)-1] = p.api
	}
	for _, p := range []*process{a, b, c} {
		p.start()
		p.want("ready", "check", "--wait=1m")
	}
	const link = `" aria-label="Page of `
	want := `href="http://` + strings.TrimPrefix(b.api, "--api=") + "/" + link + "b"
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) { // poll until b's descriptor arrives
		text := get(t, "http://"+page+"/")
		if strings.Contains(text, want) && strings.Count(text, link) == 1 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("the page has %d links to others, want %s only: %s", strings.Count(text, link), want, text)
		}
	}
}
