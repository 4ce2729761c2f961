package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// TestRollingEncryption takes five processes from plaintext to a shared key and back, one restart at a time, while a
// client writes through the others. The nodes have no store, so a node that was cut off would lose the writes.
//
// With -released, the nodes without a key run that binary.
func TestRollingEncryption(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	keys := "--shared-keys=" + write(t, t.TempDir(), "shared.key", testKey)
	var addrs []string
	for range 5 {
		addrs = append(addrs, hosts[0]+":"+freePort(t))
	}
	var nodes []*process
	for i, addr := range addrs {
		name := fmt.Sprint("n", i)
		p := newProcess(t, name, "--cluster=test", "--name="+name, "--listen="+addr, "--seeds="+strings.Join(addrs, ","))
		p.binary = *releasedBinary
		p.start()
		nodes = append(nodes, p)
	}
	status := func(p *process) (s api.Status) {
		t.Helper()
		if _, text := p.fetch("GET /v1/status?wait=1m", ""); json.Unmarshal([]byte(text), &s) != nil || !s.Ready {
			t.Fatalf("the status of %s is %s, want ready", p.name, text)
		}
		return s
	}
	for _, p := range nodes {
		status(p)
	}

	var mu sync.Mutex // guards down and written, and is held during a write
	var down *process
	var written []string
	done := make(chan struct{})
	var writer sync.WaitGroup
	stopWriter := sync.OnceFunc(func() {
		close(done)
		writer.Wait()
	})
	defer stopWriter()
	put := func(p *process) {
		mu.Lock()
		defer mu.Unlock()
		if p == down {
			return
		}
		key := fmt.Sprint("w:", len(written))
		if resp, text := p.fetch("PUT /v1/info?key="+key, "v"); resp.StatusCode/100 != 2 {
			t.Errorf("write through %s: %s: %s", p.name, resp.Status, text)
		}
		written = append(written, key)
	}
	writer.Go(func() {
		for i, tick := 0, time.Tick(20*time.Millisecond); ; i++ {
			select {
			case <-tick:
				put(nodes[i%len(nodes)])
			case <-done:
				return
			}
		}
	})
	setDown := func(p *process) {
		mu.Lock()
		defer mu.Unlock()
		down = p
	}

	common := len(nodes[0].args)
	for step, flags := range [][]string{{keys, "--allow-plaintext"}, {keys}, {keys, "--allow-plaintext"}, nil} {
		for i, p := range nodes {
			put(p) // a write that the node must hand over as it stops
			setDown(p)
			if code := p.stop(syscall.SIGTERM); code != 0 {
				t.Fatalf("%s exits with status %d, want 0", p.name, code)
			}
			p.args, p.binary = append(p.args[:common], flags...), ""
			if flags == nil {
				p.binary = *releasedBinary
			}
			p.start()
			s := status(p)
			setDown(nil)
			if s.AllowPlaintext != (len(flags) == 2) {
				t.Errorf("with %q, allow_plaintext is %t", flags, s.AllowPlaintext)
			}
			if step == 0 && i == 0 { // all of its peers are still in plaintext
				p.want("plaintext link ", "status")
				if _, text := p.fetch("GET /metrics", ""); !strings.Contains(text, "\ngrapevine_plaintext_allowed 1\n") ||
					!strings.Contains(text, "\ngrapevine_plaintext_links ") || strings.Contains(text, "\ngrapevine_plaintext_links 0\n") {
					t.Errorf("the metrics do not show the plaintext links:\n%s", text)
				}
			}
		}
		for _, p := range nodes {
			if links := status(p).PlaintextLinks; len(links) > 0 {
				t.Errorf("after all nodes have %q, %s has the plaintext links %q", flags, p.name, links)
			}
		}
	}
	stopWriter()

	for _, p := range nodes { // a lost write makes the watch time out, which fails the test
		missing := slices.Clone(written)
		for next := p.follow("watch", "w:"); len(missing) > 0; {
			key := strings.Fields(next("added"))[1]
			missing = slices.DeleteFunc(missing, func(k string) bool { return k == key })
		}
	}
	for _, p := range nodes {
		p.stop(syscall.SIGTERM)
		log := p.logs.text.String()
		if strings.Contains(log, "member failed") || strings.Count(log, "--allow-plaintext is set") != 2 {
			t.Errorf("%s logs a failed member, or does not warn once for each start with --allow-plaintext", p.name)
		}
		t.Logf("%s logged %d refused links during %d writes", p.name, strings.Count(log, "link refused"), len(written))
	}
}

// TestAllowPlaintextIsChecked checks what --check and --strict make of --allow-plaintext.
func TestAllowPlaintextIsChecked(t *testing.T) {
	dir := testenv.SocketDir(t)
	args := []string{"run", "--check", "--strict", "--cluster=demo", "--name=a", "--allow-plaintext"}
	if _, err := gossipd(t, "unix:"+dir+"/api", "", args...); err != nil {
		t.Errorf("without credentials: %v", err)
	}
	certify(t, dir, "a")
	out, err := gossipd(t, "unix:"+dir+"/api", "", append(args, "--tls-ca="+dir+"/ca.pem", "--tls-cert="+dir+"/node.pem",
		"--tls-key="+dir+"/node.key", "--tls-server-name=a", "--tls-names=test")...)
	if !strings.Contains(errorText(err), "other nodes would reject") {
		t.Errorf("with a name that is not admitted: output %q, error %v, want the certificate to be checked", out, err)
	}
	out, err = gossipd(t, "unix:"+dir+"/api", "", append(args, "--shared-keys="+write(t, dir, "shared.key", testKey))...)
	if err != nil || !strings.HasPrefix(out, "Configuration has warnings") || !strings.Contains(out, "Links may be in plaintext") {
		t.Errorf("with a shared key: output %q, error %v, want a warning that links may be in plaintext", out, err)
	}
}

// TestListeningNeedsCredentials checks that both "run" and "run --check" refuse to expose a node without credentials.
func TestListeningNeedsCredentials(t *testing.T) {
	dir := testenv.SocketDir(t)
	for _, command := range []string{"run --listen=:0", "run --listen=0.0.0.0:0", "run --check --listen=:7946", "run --check --listen=web.test:7946"} {
		_, err := gossipd(t, "unix:"+dir+"/api", "", strings.Fields(command+" --cluster=demo --name=a")...)
		if text := errorText(err); !strings.Contains(text, "openssl rand") || !strings.Contains(text, "--shared-keys") {
			t.Errorf("gossipd %s: %v, want an error that shows how to make and pass a key", command, err)
		}
	}
}
