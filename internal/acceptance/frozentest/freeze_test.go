package frozentest

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/grapevine-go/grapevine/transport"
)

var freezeDir = flag.String("freeze", "", "keep the store that TestFreeze writes in this new `directory`")

// TestFreeze writes a store with the current code, and checks it like the frozen ones.
func TestFreeze(t *testing.T) {
	dir := *freezeDir
	if dir == "" {
		shortrun.Skip(t, "simulates 30 hours")
		dir = filepath.Join(t.TempDir(), "current")
	}
	check(t, os.Mkdir(dir, 0o777))
	synctest.Test(t, func(t *testing.T) { freeze(t, dir) })
	testRelease(t, dir, true)
}

// A writer runs the program whose store is frozen. It takes the expected state from what that program does, and never from the store.
type writer struct {
	*testing.T
	net   *gossiptest.Network
	store *recorder
	state state
}

func freeze(t *testing.T, dir string) {
	time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
	live := t.TempDir()
	files, err := filestore.Open(live)
	check(t, err)
	defer files.Close()
	w := &writer{T: t, net: gossiptest.NewNetwork(clock.System(), nil), store: &recorder{Store: files, dir: live}}
	w.state.Entries = map[string]entry{}
	w.state.Writers = map[string]run{}
	w.state.Counters = map[string]uint64{}
	w.state.Topics = map[string]topic{}
	w.state.Values = map[string]string{"settings": "plain key", "Own/Key ü": "hashed key", "empty": ""}
	for key, value := range w.state.Values {
		check(t, files.Put(t.Context(), key, []byte(value)))
	}

	g, stop := w.start(gossip.Config{Name: "frozen", Store: w.store, KeepInfos: keptPrefixes, KeepNodeID: true})
	w.put(g, "app:first-run", "kept across a restart", nil)
	w.put(g, "app:replaced", "old", nil)
	w.count(g, "hits:all", 5)
	w.settle(g)
	check(t, stop())

	seeds := []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "seed"))}
	_, stopSeed := w.start(gossip.Config{Name: "seed", NodeID: 2})
	defer func() { check(t, stopSeed()) }()
	g, stop = w.start(gossip.Config{Name: "frozen", Store: w.store, KeepInfos: keptPrefixes, KeepNodeID: true, Resolvers: seeds})
	w.age(g)
	peer, stopPeer := w.start(gossip.Config{Name: "peer", NodeID: 3, Resolvers: seeds})
	defer func() { check(t, stopPeer()) }()
	time.Sleep(time.Minute) // lets the node link to the peer, and store its address
	w.loseMember(g, seeds)
	w.bar(g)
	w.writeEntries(g, peer)
	w.count(g, "hits:all", 20)
	w.count(peer, "hits:all", 300)
	w.countExpiring(g, "hits:today", 7)
	w.publish(g, "flush")
	w.publish(peer, "from-peer")
	w.publish(g, "room+with%20alias")
	w.settle(g)
	w.describe(g)

	killed := filepath.Join(dir, "store")
	check(t, copyOpenStore(killed, live))
	w.store.begin()
	later := w.compact(g)
	check(t, stop())
	later.Calls = w.store.calls
	later.Crashes = append(later.Crashes, crash{During: "stop", Time: time.Now().UTC(), Calls: len(later.Calls), Stored: len(later.Writes)})

	// A kill during the next Put would have left a part of its file under the temporary name.
	next := w.store.files[0]
	check(t, os.WriteFile(filepath.Join(killed, "new"), next[:len(next)/2], 0o666))
	w.save(dir, later)
}

// start runs a node whose address is its name, and waits until it has caught up.
func (w *writer) start(cfg gossip.Config) (g *gossip.Gossip, stop func() error) {
	cfg.ClusterID, cfg.Transport = cluster, w.net.Listen(cfg.Name)
	g, err := gossip.New(cfg)
	check(w.T, err)
	stop = g.Start(w.Context())
	check(w.T, hook.Of(g).WaitCaughtUp(w.Context()))
	return g, stop
}

// settle waits until g has received and stored all writes.
func (w *writer) settle(g *gossip.Gossip) {
	time.Sleep(5 * time.Second)
	check(w.T, g.WaitStored(w.Context()))
}

func (w *writer) put(g *gossip.Gossip, key, value string, opts *gossip.WriteOptions) {
	check(w.T, g.Put(w.Context(), key, []byte(value), opts))
	check(w.T, g.Sync(w.Context()))
	written, err := g.Explain(key)
	check(w.T, err)
	e := entry{Value: []byte(value), Stamp: written.Info.Stamp.UTC()}
	if opts != nil && opts.TTL != 0 {
		e.Expires = time.Now().Add(opts.TTL).UTC()
	}
	w.state.Entries[key] = e
	w.state.Writers[key] = run{NodeID: g.GetNodeID(), Incarnation: g.Status().Incarnation}
}

// putAndDelete deletes a key after g has stored a value for it.
func (w *writer) putAndDelete(g, deleter *gossip.Gossip, key string) {
	check(w.T, g.Put(w.Context(), key, []byte("deleted"), nil))
	w.settle(g)
	check(w.T, deleter.Delete(w.Context(), key, nil))
	w.settle(g)
}

// age leaves records that are older than Timers.TombstoneTTL.
func (w *writer) age(g *gossip.Gossip) {
	w.putAndDelete(g, g, "app:deleted-long-ago")
	w.state.Retained = []string{"app:deleted-long-ago"}
	w.putAndDelete(g, g, "app:restored")
	time.Sleep(30 * time.Hour)
	// This value replaces a tombstone that has a later timestamp, and that is still in the store.
	w.put(g, "app:restored", "from a backup", &gossip.WriteOptions{Version: time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC), Repair: true})
}

// loseMember lets a member join with an entry that it has restored from its store, so that the entry has another writer than origin. The
// member then crashes for good, which exposes the tombstone of a key that it holds.
func (w *writer) loseMember(g *gossip.Gossip, seeds []resolver.Resolver) {
	cfg := gossip.Config{Name: "absent", NodeID: 4, Store: new(storage.Memory), KeepInfos: keptPrefixes}
	member, stop := w.start(cfg)
	w.put(member, "app:restored-by-peer", "written in an earlier run", &gossip.WriteOptions{Stored: true})
	check(w.T, stop())

	cfg.Resolvers = seeds
	member, stop = w.start(cfg)
	const key = "app:deleted-in-absence"
	check(w.T, g.Put(w.Context(), key, []byte("deleted"), nil))
	w.settle(member)
	w.net.Crash(transport.MakeAddr("mem", cfg.Name))
	_ = stop() // reports the crash
	time.Sleep(time.Minute)
	check(w.T, g.Delete(w.Context(), key, nil))
	w.state.Deleted = append(w.state.Deleted, key)
	w.state.Exposed = []string{key}
}

func (w *writer) bar(g *gossip.Gossip) {
	w.state.Barred = map[gossip.NodeID]string{66: "stolen"}
	for id, why := range w.state.Barred {
		check(w.T, g.Bar(id, why))
	}
}

func (w *writer) writeEntries(g, peer *gossip.Gossip) {
	w.put(g, "app:replaced", "new", nil)
	w.put(g, "app:empty", "", nil)
	w.put(g, "app:bytes/ü", "\x00\xff\r\n\n\x1a", nil)
	w.put(g, "app:versioned", "imported", &gossip.WriteOptions{Version: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)})
	w.put(g, "app:ttl-day", "outlasts the downtime", &gossip.WriteOptions{TTL: 24 * time.Hour})
	w.put(g, "app:ttl-minutes", "expires during the downtime", &gossip.WriteOptions{TTL: 3 * time.Minute})
	w.put(peer, "app:from-peer", "written elsewhere", nil)
	w.put(g, "app:expired", "must not return", nil)
	w.settle(g)
	w.put(g, "app:expired", "has expired", &gossip.WriteOptions{TTL: 10 * time.Second})
	delete(w.state.Entries, "app:expired")
	delete(w.state.Writers, "app:expired")
	w.putAndDelete(g, g, "app:deleted")
	w.putAndDelete(g, peer, "app:deleted-by-peer")
	w.state.Deleted = append(w.state.Deleted, "app:deleted", "app:deleted-by-peer")
	w.putAndDelete(g, g, "app:written-again")
	w.put(g, "app:written-again", "after its deletion", nil)
}

func (w *writer) count(g *gossip.Gossip, name string, n uint64) {
	c, err := counter.New(g, name)
	check(w.T, err)
	c.Add(n)
	w.state.Counters[name] += n
}

func (w *writer) countExpiring(g *gossip.Gossip, name string, n uint64) {
	c, err := counter.NewExpiring(g, name, 24*time.Hour)
	check(w.T, err)
	c.Add(n)
	w.state.Counters[name] += n
}

func (w *writer) publish(g *gossip.Gossip, name string) {
	ctx, cancel := context.WithCancel(w.Context())
	defer cancel()
	received, err := events.For(g).Subscribe(ctx, name, nil)
	check(w.T, err)
	published := topic{Events: []string{name + " 1", name + " 2", name + " 3"}}
	for _, payload := range published.Events {
		check(w.T, events.For(g).Publish(ctx, name, []byte(payload), &events.Options{Retention: events.MaxRetention}))
	}
	for e := range received {
		published.Position = e.Position.String()
		break
	}
	w.state.Topics[name] = published
}

// describe completes the state, and checks that the running node has the entries that the program has written.
func (w *writer) describe(g *gossip.Gossip) {
	w.state.Time, w.state.Incarnation = time.Now().UTC(), g.Status().Incarnation
	w.state.NodeID, w.state.Members = g.GetNodeID(), []gossip.NodeID{2, 3, 4}
	w.state.Peer = "peer"
	w.state.Seed = "seed"
	w.noteRevisions(g)
	isSame := func(info gossip.Info, e entry) bool { return bytes.Equal(info.Value, e.Value) }
	if got := maps.Collect(g.Infos(appPrefix)); !maps.EqualFunc(got, w.state.Entries, isSame) {
		w.Fatalf("the node has the entries %v, want %v", got, w.state.Entries)
	}
}

func (w *writer) noteRevisions(g *gossip.Gossip) {
	w.state.Revisions = map[string]string{}
	for _, key := range []string{"app:replaced", "app:from-peer", "app:deleted"} {
		revision, err := g.Revision(w.Context(), key)
		check(w.T, err)
		w.state.Revisions[key] = revision
	}
}

// compact writes until the node has compacted its store twice: once with small values, and once with more than 1 MiB of them.
func (w *writer) compact(g *gossip.Gossip) history {
	var h history
	for _, phase := range []struct {
		name         string
		keys, repeat int
		minBytes     int // how much the compaction must write
	}{
		{name: "merge", keys: 5, repeat: 1},
		{name: "rewrite", keys: 24, repeat: 10_000, minBytes: 1 << 20},
	} {
		for i := 0; ; i++ {
			if i == 1000 {
				w.Fatalf("no %s after %d writes", phase.name, i)
			}
			next := write{Key: fmt.Sprint("app:later:", i%phase.keys), Text: fmt.Sprintf("%06d", len(h.Writes)), Repeat: phase.repeat}
			first := w.store.count()
			if i%11 == 10 {
				next.Repeat = 0
				check(w.T, g.Delete(w.Context(), next.Key, nil))
			} else {
				check(w.T, g.Put(w.Context(), next.Key, next.value(), nil))
			}
			check(w.T, g.WaitStored(w.Context()))
			synctest.Wait()
			h.Writes = append(h.Writes, next)
			puts := w.store.compaction(first, phase.minBytes)
			if puts == nil {
				continue
			}
			for _, calls := range puts {
				h.Crashes = append(h.Crashes, crash{During: phase.name, Time: time.Now().UTC(), Calls: calls, Stored: len(h.Writes) - 1})
			}
			time.Sleep(90 * time.Second) // the node deletes what it has replaced
			deletes := w.store.deletions(first)
			if len(deletes) == 0 {
				w.Fatalf("no deletion after the %s", phase.name)
			}
			for _, calls := range []int{deletes[0] + 1, deletes[len(deletes)-1]} {
				h.Crashes = append(h.Crashes, crash{During: phase.name, Time: time.Now().UTC(), Calls: calls, Stored: len(h.Writes)})
			}
			break
		}
	}
	return h
}

func (w *writer) save(dir string, later history) {
	text, err := json.MarshalIndent(w.state, "", "\t")
	check(w.T, err)
	check(w.T, os.WriteFile(filepath.Join(dir, "state.json"), append(text, '\n'), 0o666))

	var buf bytes.Buffer
	archive := zip.NewWriter(&buf)
	add := func(name string, data []byte) {
		f, err := archive.Create(name)
		check(w.T, err)
		_, err = f.Write(data)
		check(w.T, err)
	}
	text, err = json.Marshal(later)
	check(w.T, err)
	add("history.json", text)
	for i, c := range later.Calls {
		if !c.IsDelete {
			add(strconv.Itoa(i), w.store.files[i])
		}
	}
	check(w.T, archive.Close())
	check(w.T, os.WriteFile(filepath.Join(dir, "later.zip"), buf.Bytes(), 0o666))
}

// A recorder is a filestore that notes the files that it writes and deletes after the call of begin.
type recorder struct {
	*filestore.Store
	dir string

	mu          sync.Mutex // guards the fields below, and orders the writes
	isRecording bool
	calls       []call
	files       [][]byte // what each call has written
}

func (r *recorder) begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isRecording = true
}

func (r *recorder) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.calls)
}

func (r *recorder) Put(ctx context.Context, key string, value []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.Store.Put(ctx, key, value); err != nil || !r.isRecording {
		return err
	}
	file, err := os.ReadFile(filepath.Join(r.dir, "key-"+key))
	r.calls, r.files = append(r.calls, call{File: "key-" + key}), append(r.files, file)
	return err
}

func (r *recorder) Delete(ctx context.Context, key string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, missing := os.Stat(filepath.Join(r.dir, "key-"+key))
	if err := r.Store.Delete(ctx, key); err != nil || !r.isRecording || missing != nil {
		return err
	}
	r.calls, r.files = append(r.calls, call{File: "key-" + key, IsDelete: true}), append(r.files, nil)
	return nil
}

// compaction returns nil unless the calls from the index first on have written at least minBytes in files that have several entries. It
// then returns the number of calls after each of those files.
func (r *recorder) compaction(first, minBytes int) (moments []int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	size := 0
	for i := first; i < len(r.calls); i++ {
		if bytes.Count(r.files[i], []byte(appPrefix)) > 1 {
			size += len(r.files[i])
			moments = append(moments, i+1)
		}
	}
	if size < minBytes {
		return nil
	}
	return moments
}

// deletions returns the indexes of the calls from first on that have deleted a file.
func (r *recorder) deletions(first int) (indexes []int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := first; i < len(r.calls); i++ {
		if r.calls[i].IsDelete {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// copyOpenStore copies the directory of a filestore without its lock file, which Windows does not let others read.
func copyOpenStore(to, from string) error {
	files, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	if err := os.Mkdir(to, 0o777); err != nil {
		return err
	}
	for _, file := range files {
		if file.Name() == "lock" {
			continue
		}
		data, err := os.ReadFile(filepath.Join(from, file.Name()))
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(to, file.Name()), data, 0o666); err != nil {
			return err
		}
	}
	return nil
}
