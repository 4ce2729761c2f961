package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// TestMemoryDetection checks which limit the daemon derives from each source, and that it tells the Go runtime.
func TestMemoryDetection(t *testing.T) {
	skipIfShort(t)
	for _, c := range []struct{ env, flag, status, runtime string }{
		{"GOMEMLIMIT=", "--memory=160MiB", " of 32MiB (", "1.34217728e+08"},
		{"GOMEMLIMIT=100MiB", "--memory=1GiB", " of 25MiB (", "1.048576e+08"},
		{"GOMEMLIMIT=1GiB", "--memory=160MiB", " of 32MiB (", "1.073741824e+09"},
		{"GOMEMLIMIT=100MiB", "--max-bytes=5GiB", " of 5GiB (", "1.048576e+08"},
	} {
		p := newProcess(t, "a", "--cluster=demo", "--listen=127.0.0.1:0", c.flag)
		p.env = []string{c.env}
		p.start()
		p.want("ready", "check", "--wait=1m")
		p.want(c.status, "status")
		if _, text := p.fetch("GET /metrics", ""); !strings.Contains(text, "\ngo_gc_gomemlimit_bytes "+c.runtime+"\n") {
			t.Errorf("with %s %s, the runtime's limit is not %s", c.env, c.flag, c.runtime)
		}
	}
	if isRace() { // the race detector maps more than any useful limit
		return
	}
	p := newProcess(t, "a", "--cluster=demo", "--listen=127.0.0.1:0")
	begun := make(chan struct{})
	p.logs.begun = begun
	p.cmd = exec.Command("sh", append([]string{"-c", `ulimit -d 700000 && exec "$0" "$@"`}, command(t, p.args...).Args...)...)
	p.cmd.Stderr = &p.logs
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	<-begun
	p.stop(syscall.SIGTERM)
	if !strings.Contains(p.logs.text.String(), "source=RLIMIT_DATA") {
		t.Error("the log does not name RLIMIT_DATA as the source of the limit")
	}
}

// TestRefusalNamesTheSourceOfTheLimit checks that the source is the daemon's own, although it passes the library a number.
func TestRefusalNamesTheSourceOfTheLimit(t *testing.T) {
	skipIfShort(t)
	for flag, want := range map[string]string{"--memory=64MiB": "derived from its --memory", "--max-bytes=1MiB": "set in its configuration"} {
		p := newProcess(t, "a", "--cluster=demo", "--name=a", "--listen=127.0.0.1:0", flag)
		p.env = []string{"GOMEMLIMIT=512"} // counts as none
		p.start()
		p.want("ready", "check", "--wait=1m")
		var body string
		for i := 0; i < 20 && !strings.Contains(body, "--max-bytes"); i++ {
			_, body = p.fetch(fmt.Sprint("PUT /v1/info?key=blob:", i), strings.Repeat("x", 1<<20))
		}
		if !strings.Contains(body, want) {
			t.Errorf("with %s, the last response is %q, want %q", flag, body, want)
		}
	}
}

// TestQuota checks that a refusal names its flag, and that the status shows who uses the space.
func TestQuota(t *testing.T) {
	skipIfShort(t)
	p := newProcess(t, "a", "--cluster=demo", "--name=a", "--listen=127.0.0.1:0", "--max-writer-bytes=100KiB")
	p.start()
	p.want("ready", "check", "--wait=1m")
	value := strings.Repeat("x", 60<<10)
	p.want("", "put", "blob:1", value)
	if out, code := p.run("put", "blob:2", value); code != 1 || !strings.Contains(out, "--max-writer-bytes") {
		t.Errorf("put beyond the quota: exit status %d, %q, want 1 and the flag", code, out)
	}
	for _, want := range []string{"% of --max-writer-bytes)", " a has 6", " blob: has 60.2KiB in 1 key\n"} {
		p.want(want, "status")
	}
}

// TestMemoryCap floods three nodes concurrently with ten times their memory limit, first in large values and then in
// tiny ones, and checks that the peak resident memory of each stays below the limit.
func TestMemoryCap(t *testing.T) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("takes minutes: run make processes ONLY=memory_cap")
	}
	const limit = 256 << 20
	port := sharedPort(t)
	var nodes []*process
	for i, host := range hosts {
		name := fmt.Sprint("n", i)
		nodes = append(nodes, newProcess(t, name, "--cluster=demo", "--name="+name, "--listen="+host+":"+port,
			"--seeds="+strings.Join(hosts[:], ":"+port+",")+":"+port,
			"--store="+t.TempDir(), "--keep=k:", "--memory="+strconv.Itoa(limit)))
	}
	start := func() {
		for _, p := range nodes {
			p.start()
		}
		for _, p := range nodes {
			p.want("ready", "check", "--wait=1m")
		}
	}
	checkPeaks := func(after string) {
		t.Helper()
		var peaks []int
		for _, p := range nodes {
			peak := p.peakMemory()
			peaks = append(peaks, peak>>20)
			if peak >= limit && !isRace() {
				t.Errorf("%s used %d MiB, want less than %d", p.name, peak>>20, limit>>20)
			}
		}
		t.Logf("peak MiB after %s: %v", after, peaks)
	}
	start()
	for round, size := range []int{1 << 20, 8} {
		prefix := fmt.Sprintf("k:%d:", round)
		acked := floodNodes(t, nodes, prefix, size, 10*limit)
		if len(acked)*(size+300) < limit/10 {
			t.Fatalf("only %d values of %d bytes were accepted", len(acked), size)
		}
		for _, p := range nodes {
			p.awaitValues(prefix, acked, size)
		}
		checkPeaks(fmt.Sprintf("accepting %d values of %d bytes", len(acked), size))

		for _, p := range nodes {
			p.crowd(prefix)
		}
		checkPeaks("concurrent listings and stalled watches")

		for _, p := range nodes {
			p.stop(syscall.SIGTERM)
		}
		start()
		for _, p := range nodes {
			p.awaitValues(prefix, acked, size)
		}
		checkPeaks("a restart")

		nodes[2].stop(os.Kill)
		nodes[2].args = append(nodes[2].args, "--store="+t.TempDir())
		nodes[2].start()
		nodes[2].want("ready", "check", "--wait=5m")
		nodes[2].awaitValues(prefix, acked, size)
		nodes[2].want("", "delete", "--prefix="+prefix, "--replicas=1", "--timeout=1m")
		if resp, text := nodes[2].fetch("PUT /v1/info?stored=1m&key=k:room", string(valueOf("", 1<<20))); resp.StatusCode != http.StatusOK {
			t.Errorf("put after deleting: %s", text)
		}
		for _, p := range nodes {
			p.awaitValues("k:room", map[string]bool{"k:room": true}, 0) // the deletions precede this write
		}
		checkPeaks("a join and deleting")
	}
}

// valueOf returns the value of the given size that the floods write to key.
func valueOf(key string, size int) []byte {
	key = key[max(0, len(key)-8):] + "."
	return bytes.Repeat([]byte(key), size/len(key)+1)[:size]
}

// floodNodes offers total bytes of entries, as Limits.Bytes counts them, through all nodes concurrently. It returns the
// keys that were acknowledged. Values have the given size. Tiny ones are imported in batches, because one request for
// each would take hours.
func floodNodes(t *testing.T, nodes []*process, prefix string, size int, total int64) map[string]bool {
	const writers = 12
	var mu sync.Mutex
	acked, refused, slowest := map[string]bool{}, 0, time.Duration(0)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			client := nodes[w%len(nodes)].httpClient()
			defer client.CloseIdleConnections()
			put := func(path string, body io.Reader) (ok bool) {
				req, _ := http.NewRequest(http.MethodPut, "http://localhost"+path, body)
				begin := time.Now()
				resp, err := client.Do(req)
				if err != nil {
					t.Errorf("PUT %s: %v", path, err)
					return false
				}
				defer resp.Body.Close()
				text, _ := io.ReadAll(resp.Body)
				if resp.StatusCode == http.StatusOK {
					return true
				}
				if resp.StatusCode != http.StatusServiceUnavailable || !bytes.Contains(text, []byte("--max-bytes")) {
					t.Errorf("PUT %s: %s, %s, want status 503 and the flag", path, resp.Status, text)
				}
				mu.Lock()
				defer mu.Unlock()
				refused++
				if !bytes.Contains(text, []byte("(written: ")) || bytes.Contains(text, []byte("(written: 0,")) {
					slowest = max(slowest, time.Since(begin)) // an import that partly succeeded does not count
				}
				return false
			}
			for left, i := total/writers, 0; left > 0 && !t.Failed(); {
				var keys []string
				for len(keys) == 0 || size < 100 && len(keys) < 2000 {
					key := prefix + strconv.Itoa(i*writers+w)
					keys, i, left = append(keys, key), i+1, left-int64(len(key)+size+gossip.EntryOverhead)
				}
				path, body := "/v1/info?key="+keys[0], valueOf(keys[0], size)
				if len(keys) > 1 {
					path, body = "/v1/backup", nil
					for _, key := range keys {
						body = fmt.Appendf(body, `{"key":"%s","text":"%s"}`+"\n", key, valueOf(key, size))
					}
					body = fmt.Appendf(body, `{"infos":%d}`, len(keys))
				}
				if put(path, bytes.NewReader(body)) {
					mu.Lock()
					for _, key := range keys {
						acked[key] = true
					}
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	if t.Failed() || refused == 0 {
		t.Fatalf("%d writes were accepted and %d refused", len(acked), refused)
	}
	t.Logf("%d requests were refused, the slowest after %v", refused, slowest)
	return acked
}

func (p *process) httpClient() *http.Client {
	return &http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", strings.TrimPrefix(p.api, "--api=unix:"))
		},
	}}
}

// awaitValues watches the node until it has reported all keys in want. If size is positive, it checks their values.
func (p *process) awaitValues(prefix string, want map[string]bool, size int) {
	p.t.Helper()
	resp, err := p.httpClient().Get("http://localhost/v1/watch?prefix=" + prefix)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	for events, seen := json.NewDecoder(resp.Body), map[string]bool{}; len(seen) < len(want); {
		var e struct{ Key, Text string }
		if err := events.Decode(&e); err != nil {
			p.t.Fatalf("%s has %d of %d acknowledged keys: %v", p.name, len(seen), len(want), err)
		}
		if size > 0 && e.Text != string(valueOf(e.Key, size)) {
			p.t.Fatalf("on %s, %s has the value %.40q", p.name, e.Key, e.Text)
		}
		if want[e.Key] {
			seen[e.Key] = true
		}
	}
}

// crowd runs listings and exports concurrently with watches that never read.
func (p *process) crowd(prefix string) {
	for range 100 { // an export fails until the node has noticed that it is no longer behind
		if _, code := p.run("check", "--max-lag=0s"); code == 0 {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	ctx, cancel := context.WithCancel(p.t.Context())
	var watches, listings sync.WaitGroup
	get := func(path string) (*http.Response, error) {
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path+"?prefix="+prefix, nil)
		return p.httpClient().Do(req)
	}
	for i := range 6 {
		listings.Go(func() {
			resp, err := get([]string{"/v1/backup", "/v1/infos", "/v1/keys"}[i%3])
			if err == nil {
				defer resp.Body.Close()
				_, err = io.Copy(io.Discard, resp.Body)
			}
			if err != nil || resp.StatusCode != http.StatusOK {
				p.t.Errorf("listing on %s failed: %v", p.name, err)
			}
		})
	}
	for range 4 { // each delays the listings behind it until it has been closed
		watches.Go(func() {
			if resp, err := get("/v1/watch"); err == nil {
				<-ctx.Done()
				resp.Body.Close()
			}
		})
	}
	listings.Wait()
	cancel()
	watches.Wait()
}

// peakMemory returns the highest resident memory of the running process so far, in bytes.
func (p *process) peakMemory() int {
	p.t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	match := regexp.MustCompile(`VmHWM:\s*(\d+) kB`).FindSubmatch(status)
	if match == nil {
		p.t.Fatalf("%s has died: %v", p.name, err)
	}
	kib, _ := strconv.Atoi(string(match[1]))
	return kib << 10
}
