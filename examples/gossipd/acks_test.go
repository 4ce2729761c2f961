package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/storage"
)

// TestReplicas kills a node as soon as it has confirmed that a peer holds its writes.
func TestReplicas(t *testing.T) {
	t.Parallel()
	port := freePort(t)
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":"+port,
		"--store="+t.TempDir(), "--keep=*")
	b := newProcess(t, "b", "--cluster=test", "--name=b", "--listen="+hosts[1]+":"+port, "--seeds="+hosts[0]+":"+port)
	a.start()
	b.start()
	a.follow("members", "--watch")("joined b")
	a.want("ready", "check", "--wait=30s")
	const jobs = deleteBatch + 10
	var lines strings.Builder
	for i := range jobs {
		fmt.Fprintf(&lines, `{"key":"job:%d","text":"x"}`+"\n"+`{"key":"task:%[1]d","text":"x"}`+"\n", i)
	}
	a.want("", "import", write(t, t.TempDir(), "backup", lines.String()))

	for _, args := range []string{
		"put unconfirmed x", "put --default unconfirmed y", "put old x", "delete old", "delete --prefix task:",
		"delete old", "delete --prefix task:", // a retry finds no key, and is not confirmed either
	} {
		out, code := a.ask(append(strings.Fields(args), "--replicas=2", "--timeout=1h")...)
		if code != 1 || !strings.Contains(out, "too few peers") {
			t.Errorf("gossipd %s --replicas=2: exit status %d, %q, want 1 and too few peers", args, code, out)
		}
	}
	for _, args := range []string{
		"put color red", "put --stored size 1", "delete --stored size", "put --default shape round",
		"put --default shape square", "put --default color blue", "put --default --stored unconfirmed y",
	} {
		a.want("", append(strings.Fields(args), "--replicas=1", "--timeout=1m")...)
	}
	a.want(fmt.Sprintln(jobs), "delete", "--prefix=job:", "--stored", "--replicas=1", "--timeout=1m")
	a.end(os.Kill)
	for key, value := range map[string]string{"color": "red", "shape": "round", "unconfirmed": "x"} {
		b.want(value, "get", key)
	}
	if out, _ := b.ask("list", "--keys-only"); out != "color\nshape\nunconfirmed\n" {
		t.Errorf("the peer has the keys %q, want color, shape and unconfirmed", out)
	}
}

func TestAckParameters(t *testing.T) {
	cfg := gossip.Config{Store: new(storage.Memory), KeepInfos: []string{"config:"}}
	g, view := newNode(t, cfg)
	defer g.Start(t.Context())()
	h := handler(g, view, nil, cfg, nil, nil)
	for i, c := range []struct {
		query   string
		status  int
		written bool
	}{
		{"replicas=0", http.StatusOK, true},
		{"stored=1m&timeout=1s", http.StatusOK, true},
		{"replicas=1", http.StatusServiceUnavailable, true},
		{"replicas=1&stored=1m", http.StatusServiceUnavailable, true},
		{"replicas=-1", http.StatusBadRequest, false},
		{"replicas=", http.StatusBadRequest, false},
		{"replicas=all", http.StatusBadRequest, false},
		{"replicas=1&timeout=soon", http.StatusBadRequest, false},
	} {
		key, w := fmt.Sprint("config:", i), httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("PUT", "http://localhost/v1/info?key="+key+"&"+c.query, nil))
		if _, err := g.GetInfo(key); w.Code != c.status || (err == nil) != c.written {
			t.Errorf("PUT with %s: status %d, written: %t, want %d, %t", c.query, w.Code, err == nil, c.status, c.written)
		}
	}
}

// TestRefusalsOfOtherClients has one client update a key of a full node while the new keys of another client
// are refused. Each client must get the result of its own writes.
func TestRefusalsOfOtherClients(t *testing.T) {
	api := startNode(t, gossip.Config{
		Store: new(storage.Memory), KeepInfos: []string{"config:"}, Limits: gossip.Limits{Infos: 10},
	})
	for i := range 10 {
		gossipd(t, api, "", "put", fmt.Sprint("config:", i), "x") // the last ones are refused
	}
	var wg sync.WaitGroup
	for key, accepted := range map[string]bool{"config:0": true, "config:new": false} {
		wg.Go(func() {
			for range 20 {
				_, err := gossipd(t, api, "", "put", "--stored=1m", key, "y")
				if accepted && err != nil || !accepted && !strings.Contains(errorText(err), "--max-keys") {
					t.Errorf("gossipd put --stored %s = %v, want accepted: %t", key, err, accepted)
				}
			}
		})
	}
	wg.Wait()
}

func TestTombstoneSettings(t *testing.T) {
	t.Parallel()
	file := write(t, t.TempDir(), "gossipd.yaml", "tombstone-ttl: 1h\nmax-tombstones: 2\n")
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen=127.0.0.1:0", "--config="+file)
	p.start()
	p.want("ready", "check", "--wait=30s")
	for _, key := range []string{"color", "job:1", "job:2", "job:3"} {
		p.want("", "put", key, "x")
	}
	p.want("3", "delete", "--prefix=job:")
	_, text := p.fetch("GET /metrics", "")
	for _, want := range []string{"\ngrapevine_tombstones_limit 2\n", "\ngrapevine_retention_exceeded_total 0\n"} {
		if !strings.Contains(text, want) {
			t.Errorf("the metrics lack %q", want)
		}
	}
	line := fmt.Sprintf(`{"key":"old","text":"x","written":%q}`, time.Now().Add(-2*time.Hour).Format(time.RFC3339))
	p.want("1 old keys were not here", "import", write(t, t.TempDir(), "backup", line))

	for _, name := range []string{"--tombstone-ttl=-1h", "--tombstone-ttl=soon", "--max-tombstones=-1"} {
		out, code := p.ask("run", "--check", "--cluster=test", name)
		if flag, _, _ := strings.Cut(name, "="); code != 78 || !strings.Contains(out, flag) {
			t.Errorf("gossipd run %s: exit status %d, %q, want 78 and the flag", name, code, out)
		}
	}
}
