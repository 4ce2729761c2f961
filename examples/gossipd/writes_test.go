package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// TestWritesSurvive kills a node right after it has said that a write is stored. Meanwhile, another node that
// has not heard of the write sets a default, which loses.
func TestWritesSurvive(t *testing.T) {
	t.Parallel()
	port := freePort(t)
	store := "--store=" + filepath.Join(t.TempDir(), "store")
	a := newProcess(t, "a", "--cluster=test", "--name=a", "--listen="+hosts[0]+":"+port, store, "--keep=config:")
	b := newProcess(t, "b", "--cluster=test", "--name=b", "--listen="+hosts[1]+":"+port,
		"--seeds="+hosts[0]+":"+port)
	a.start()
	a.want("", "put", "--stored", "config:color", "red")
	a.want("", "put", "--stored", "config:size", "1")
	a.want("", "delete", "--stored", "config:size")
	a.end(os.Kill)

	b.start()
	b.want("", "put", "--default", "config:color", "blue")
	b.want("blue", "get", "config:color")
	changes := b.follow("watch", "config:")
	changes("added config:color = blue")
	a.start()
	a.want("red", "get", "config:color")
	if out, code := a.ask("get", "config:size"); code != 3 {
		t.Errorf("get of a deleted key after a restart: exit status %d, %q, want 3", code, out)
	}
	changes("updated config:color = red")
	a.want("ready", "check", "--wait=30s")
	a.want("red", "get", "config:color")

	a.end(syscall.SIGTERM)
	for _, c := range []struct{ args, want string }{
		{"--cluster=other --name=a", "write --cluster test, or give this node another --store. If the folder is new, you may delete it"},
		{"--cluster=test --name=c", "write --name a, or --keep-id "},
	} {
		args := append(strings.Fields(c.args), "--listen="+hosts[0]+":0", store, "--keep=config:")
		if out, code := a.ask(append([]string{"run"}, args...)...); code != 78 || !strings.Contains(out, c.want) {
			t.Errorf("run %s with the store of another: exit status %d, %q, want 78 and %q", c.args, code, out, c.want)
		}
	}
}

// fullDisk is a Store that has no room for infos until there is some.
type fullDisk struct {
	storage.Store
	hasRoom atomic.Bool
}

func (d *fullDisk) Put(ctx context.Context, key string, value []byte) error {
	if strings.HasPrefix(key, "gossip.infos") && !d.hasRoom.Load() {
		return errors.New("no space left on device")
	}
	return d.Store.Put(ctx, key, value)
}

// TestNotStored waits for a disk that takes nothing. The write counts all the same, and the node says why.
func TestNotStored(t *testing.T) {
	disk := &fullDisk{Store: new(storage.Memory)}
	api := startNode(t, gossip.Config{Store: disk, KeepInfos: []string{"config:"}})
	_, err := gossipd(t, api, "", "put", "config:color", "red", "--stored=1ms")
	if want := errNotStored.Error(); !strings.Contains(errorText(err), want) {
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
	disk.hasRoom.Store(true) // the node can stop
}

// TestNodeIsFull writes to a node that holds as many keys as it may.
func TestNodeIsFull(t *testing.T) {
	api := startNode(t, gossip.Config{Limits: gossip.Limits{Infos: 1}})
	// The first key takes the only place, unless the descriptor of the node has it.
	_, _ = gossipd(t, api, "", "put", "first", "v")
	for _, args := range []string{"put color red", "put --default color red"} {
		_, err := gossipd(t, api, "", strings.Fields(args)...)
		if !strings.Contains(errorText(err), "limit reached: delete keys, or start all nodes with a larger --max-keys") {
			t.Errorf("gossipd %s = %v, want the limit", args, err)
		}
	}
}

// TestOlderGossipd writes through a running gossipd of before --stored, --default and --replicas, as after an upgrade.
func TestOlderGossipd(t *testing.T) {
	api := "unix:" + filepath.Join(t.TempDir(), "api")
	l, err := listenAPI(api, transport.Listen)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /v1/info", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}\n") })
	mux.HandleFunc("GET /", http.NotFound) // any other method: 405, as from the live page
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: mux}}
	server.Start()
	defer server.Close()
	if _, err := gossipd(t, api, "", "put", "color", "red"); err != nil {
		t.Errorf("gossipd put = %v, want nil", err)
	}
	for _, option := range []string{"--stored", "--default", "--replicas=1"} {
		if _, err := gossipd(t, api, "", "put", option, "color", "red"); !errors.Is(err, errOlder) {
			t.Errorf("gossipd put %s = %v, want errOlder", option, err)
		}
	}
}
