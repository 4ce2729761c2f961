package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/storage"
)

// TestStoredWritesSurviveCrash kills a node right after it has acknowledged a write as stored. Meanwhile, another node that
// has not received the write sets a default for the key. The stored write must win.
func TestStoredWritesSurviveCrash(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	addrs := freeAddrs(t)
	store := "--store=" + filepath.Join(t.TempDir(), "store")
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+addrs[0], store, "--keep=config:")
	b := newProcess(t, "b", "--cluster=test", "--name=b", "--listen="+addrs[1],
		"--seeds="+addrs[0])
	a.start()
	a.want("", "put", "--stored", "config:color", "red")
	a.want("", "put", "--stored", "config:size", "1")
	a.want("", "delete", "--stored", "config:size")
	a.stop(os.Kill)

	b.start()
	b.want("", "put", "--default", "config:color", "blue")
	b.want("", "bootstrap") // b answers no read while it waits for a
	b.want("ready", "check", "--wait=30s")
	b.want("blue", "get", "config:color")
	changes := b.follow("watch", "config:")
	changes("added config:color = blue")
	a.start()
	a.want("red", "get", "config:color")
	if out, code := a.run("get", "config:size"); code != 3 {
		t.Errorf("get of a deleted key after a restart: exit status %d, %q, want 3", code, out)
	}
	changes("updated config:color = red")
	a.want("ready", "check", "--wait=30s")
	a.want("red", "get", "config:color")

	a.stop(syscall.SIGTERM)
	for _, c := range []struct{ args, want string }{
		{"--cluster=other --name=a", "use --cluster test, or choose another --store. If the directory was created by mistake, delete it"},
		{"--cluster=test --name=c", "use --name a, or --keep-id "},
	} {
		args := append(strings.Fields(c.args), "--listen="+hosts[0]+":0", store, "--keep=config:")
		if out, code := a.run(append([]string{"run"}, args...)...); code != 78 || !strings.Contains(out, c.want) {
			t.Errorf("run %s with the store of another: exit status %d, %q, want 78 and %q", c.args, code, out, c.want)
		}
	}
}

// fullDisk is a Store that fails to write entries until hasRoom is set.
type fullDisk struct {
	storage.Store
	hasRoom atomic.Bool
}

func (d *fullDisk) Put(ctx context.Context, key string, value []byte) error {
	if strings.HasPrefix(key, "gossip.log.") && !d.hasRoom.Load() {
		return errors.New("no space left on device")
	}
	return d.Store.Put(ctx, key, value)
}

// TestStoreKeepsKeys restarts a node that has --store, with and without --keep.
func TestStoreKeepsKeys(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for keep, want := range map[string]int{"": 0, "--keep=flag:": 0, "--keep=config:": 3, "--keep=-": 3} {
		args := []string{"--cluster=test", "--name=a", "--listen=" + hosts[0] + ":0", "--store=" + filepath.Join(t.TempDir(), "store")}
		a := newProcess(t, "a", append(args, strings.Fields(keep)...)...)
		a.start()
		a.want("", "put", "flag:pay", "on")
		if out, code := a.run("put", "--stored", "flag:ship", "on"); (code == 0) != (want == 0) {
			t.Errorf("with %q, put --stored: exit status %d, %q", keep, code, out)
		}
		a.stop(syscall.SIGTERM)
		a.start()
		if out, code := a.run("get", "flag:pay"); code != want {
			t.Errorf("with %q, get after a restart: exit status %d, %q, want %d", keep, code, out, want)
		}
		a.stop(syscall.SIGTERM)
	}
}

// TestStoredWriteOnFullDisk runs "put --stored" against a full disk. The write must still take effect in memory, and the node
// must report why it was not stored.
func TestStoredWriteOnFullDisk(t *testing.T) {
	disk := &fullDisk{Store: new(storage.Memory)}
	api := startNode(t, gossip.Config{Store: disk, KeepInfos: []string{"config:"}})
	_, err := gossipd(t, api, "", "put", "config:color", "red", "--stored=1ms")
	if want := "the write was accepted but is not on disk yet"; !strings.Contains(errorText(err), want) {
		t.Errorf("gossipd put --stored = %v, want %q in it", err, want)
	}
	if out, err := gossipd(t, api, "", "get", "config:color"); out != "red" || err != nil {
		t.Errorf("gossipd get = %q, %v, want red", out, err)
	}
	const why = "no space left on device"
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		out, err := gossipd(t, api, "", "status")
		if strings.Contains(out, why) {
			break
		}
		if err != nil || time.Now().After(end) {
			t.Fatalf("gossipd status = %q, %v, want %q in it", out, err, why)
		}
	}
	_, err = gossipd(t, api, "", "put", "config:color", "red", "--stored=1ms")
	if text := errorText(err); !strings.Contains(text, why) || strings.Contains(text, "deadline") {
		t.Errorf("gossipd put --stored = %v, want only %q as the reason", err, why)
	}
	disk.hasRoom.Store(true) // let the node flush its entries and stop
}

// TestNodeIsFull writes to a node that has reached its key limit.
func TestNodeIsFull(t *testing.T) {
	api := startNode(t, gossip.Config{Limits: gossip.Limits{Infos: 1}})
	// The first key takes the only slot, unless the node's descriptor already has it.
	_, _ = gossipd(t, api, "", "put", "first", "v")
	for _, args := range []string{"put color red", "put --default color red"} {
		_, err := gossipd(t, api, "", strings.Fields(args)...)
		if !strings.Contains(errorText(err), "limit reached: delete keys, or start all nodes with a larger --max-keys") {
			t.Errorf("gossipd %s = %v, want the limit", args, err)
		}
	}
}

// TestReplicas kills a node as soon as it has confirmed that a peer holds its writes.
func TestReplicas(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	addrs := freeAddrs(t)
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+addrs[0],
		"--store="+t.TempDir(), "--keep=*")
	b := newProcess(t, "b", "--cluster=test", "--name=b", "--listen="+addrs[1], "--seeds="+addrs[0])
	a.start()
	b.start()
	a.follow("members", "--watch")("joined b")
	a.want("ready", "check", "--wait=30s")
	b.want("ready", "check", "--wait=30s") // otherwise it refuses reads after a has died
	const jobs = 1024 + 10                 // more than the server deletes in one batch
	var lines strings.Builder
	for i := range jobs {
		fmt.Fprintf(&lines, `{"key":"job:%d","text":"x"}`+"\n"+`{"key":"task:%[1]d","text":"x"}`+"\n", i)
	}
	fmt.Fprintf(&lines, `{"infos":%d}`, 2*jobs)
	a.want("", "import", write(t, t.TempDir(), "backup", lines.String()))

	for _, args := range []string{
		"put unconfirmed x", "put --default unconfirmed y", "put old x", "delete old", "delete --prefix task:",
		"delete old", "delete --prefix task:", // a retry finds no key, and is not confirmed either
	} {
		out, code := a.run(append(strings.Fields(args), "--replicas=2", "--timeout=1h")...)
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
	a.stop(os.Kill)
	for key, value := range map[string]string{"color": "red", "shape": "round", "unconfirmed": "x"} {
		b.want(value, "get", key)
	}
	if out, _ := b.run("list", "--keys-only"); out != "color\nshape\nunconfirmed\n" {
		t.Errorf("the peer has the keys %q, want color, shape and unconfirmed", out)
	}
}

// TestConcurrentClientsGetOwnResults updates a key on a full node while another client's new keys are being rejected. Each
// client must get the result of its own writes.
func TestConcurrentClientsGetOwnResults(t *testing.T) {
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
			t.Errorf("the metrics do not include %q", want)
		}
	}
	line := fmt.Sprintf(`{"key":"old","text":"x","written":%q}`, time.Now().Add(-2*time.Hour).Format(time.RFC3339))
	p.want("Restored 1 old keys", "import", write(t, t.TempDir(), "backup", line+"\n"+`{"infos":1}`))

	for _, name := range []string{"--tombstone-ttl=-1h", "--tombstone-ttl=soon", "--max-tombstones=-1", "--max-silence=-1s"} {
		out, code := p.run("run", "--check", "--cluster=test", name)
		if flag, _, _ := strings.Cut(name, "="); code != 78 || !strings.Contains(out, flag) {
			t.Errorf("gossipd run %s: exit status %d, %q, want 78 and the flag", name, code, out)
		}
	}
}

// TestLimits checks that --max-value and --max-keys are enforced, and that a value of the maximum size replicates.
func TestLimits(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	addrs := freeAddrs(t)
	start := func(addr, name string) *process {
		p := newProcess(t, name, "--cluster=test", "--name="+name, "--listen="+addr, "--seeds="+addrs[0],
			"--max-value=5MiB", "--max-keys=20")
		p.start()
		return p
	}
	a, b := start(addrs[0], "a"), start(addrs[1], "b")
	b.want("ready", "check", "--wait=30s")
	changes := b.follow("watch", "config:")
	for _, c := range []struct {
		bytes int
		want  string
	}{{5 << 20, ""}, {5<<20 + 1, "too large"}} {
		put := command(t, "put", "config:big", "--file=-", a.api)
		put.Stdin = strings.NewReader(strings.Repeat("x", c.bytes))
		if out, err := put.CombinedOutput(); !strings.Contains(string(out), c.want) || (err == nil) != (c.want == "") {
			t.Errorf("put of %d bytes: %v, %q, want %q", c.bytes, err, out, c.want)
		}
	}
	changes("added config:big = xxx")
	for i := range 21 {
		if out, code := a.run("put", fmt.Sprint("config:", i), "x"); code != 0 {
			if !strings.Contains(out, "limit") {
				t.Errorf("put of too many keys: %q, want the limit", out)
			}
			return
		}
	}
	t.Error("a node with --max-keys=20 takes more than 20 keys")
}

func TestUnknownParameter(t *testing.T) {
	t.Parallel()
	p := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":0")
	p.start()
	if resp, text := p.fetch("PUT /v1/info?key=k&tll=10s", "v"); resp.StatusCode != http.StatusBadRequest {
		t.Errorf("PUT with a misspelled ttl: status %d, %q, want 400", resp.StatusCode, text)
	}
	// The commands must send only parameters that the daemon knows.
	for _, args := range []string{"put k v --ttl=1h", "put --default d v", "check", "list", "export", "delete k", "delete --all"} {
		p.want("", strings.Fields(args)...)
	}
}
