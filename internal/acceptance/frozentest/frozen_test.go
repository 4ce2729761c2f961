package frozentest

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	latestRelease  = 14
	lastWithChunks = 13 // the last release that wrote the first format

	// downtime is long enough for the shortest TTL to end, and short enough for the events to be retained.
	downtime = 5 * time.Minute
)

func TestFrozenStores(t *testing.T) {
	for release := 1; release <= latestRelease; release++ {
		name := fmt.Sprintf("release-%02d", release)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			isSample := release == latestRelease || release == lastWithChunks
			testRelease(t, filepath.Join("testdata", name), isSample || !testing.Short())
		})
	}
}

// isFull reports whether the tests visit every crash.
func isFull() bool { return os.Getenv("GRAPEVINE_FULL") == "1" }

// testRelease checks the frozen store in dir. Unless isThorough is set, it checks only that the store opens whole, before and after a write.
func testRelease(t *testing.T, dir string, isThorough bool) {
	var want state
	readJSON(t, os.DirFS(dir), "state.json", &want)
	killed := func(t *testing.T) *image { return &image{dir: copyStore(t, dir), want: want} }

	t.Run("killed", func(t *testing.T) { killed(t).run(t, want.Time.Add(downtime), (*image).restartTwice) })
	if !isThorough {
		return
	}
	t.Run("clock set back", func(t *testing.T) {
		// An incarnation normally follows the clock, which would hide the loss of the stored one.
		killed(t).run(t, want.Time.AddDate(-1, 0, 0), func(m *image) { m.with(gossip.Config{}, m.wantIdentity) })
	})
	if want.Entries == nil {
		return
	}
	t.Run("ten years later", func(t *testing.T) {
		killed(t).run(t, want.Time.AddDate(10, 0, 0), func(m *image) { m.with(gossip.Config{}, m.wantEntries) })
	})
	t.Run("members", func(t *testing.T) { killed(t).run(t, want.Time.Add(downtime), (*image).missMembers) })
	t.Run("peers", func(t *testing.T) { killed(t).run(t, want.Time.Add(downtime), func(m *image) { m.rejoin(nil) }) })
	if want.Seed != "" {
		seeds := []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", want.Seed))}
		t.Run("seed is down", func(t *testing.T) { killed(t).run(t, want.Time.Add(downtime), func(m *image) { m.rejoin(seeds) }) })
	}
	t.Run("killed again", func(t *testing.T) { testKilledAgain(t, killed(t)) })

	archive, err := zip.OpenReader(filepath.Join(dir, "later.zip"))
	check(t, err)
	defer archive.Close()
	var later history
	readJSON(t, archive, "history.json", &later)
	for i, c := range later.Crashes {
		if testing.Short() && i%4 != 0 {
			continue
		}
		t.Run(fmt.Sprintf("%s after %d calls", c.During, c.Calls), func(t *testing.T) {
			m := killed(t)
			m.replay(t, archive, later, c)
			m.run(t, c.Time.Add(downtime), (*image).restartTwice)
		})
	}
}

// testKilledAgain crashes the first run of the current code before each of its writes. That run lasts until the node has migrated the store,
// and deleted the last chunk of the first format. Without GRAPEVINE_FULL=1, it crashes before the first four writes, and every sixteenth.
func testKilledAgain(t *testing.T, m *image) {
	const hotKey = appPrefix + "hot"
	m.ignored = []string{hotKey}
	var copies []string
	parent, calls := t.TempDir(), 0
	m.beforeWrite = func() error {
		calls++
		if !isFull() && calls > 4 && calls%16 != 0 {
			return nil
		}
		copies = append(copies, filepath.Join(parent, strconv.Itoa(calls-1)))
		return copyOpenStore(copies[len(copies)-1], m.dir)
	}
	want := m.want
	var ended time.Time
	m.run(t, want.Time.Add(downtime), func(m *image) {
		m.with(gossip.Config{}, func(ctx context.Context, g *gossip.Gossip) {
			m.wantAll(ctx, g)
			for i := range 8 { // the garbage makes the node rewrite its store, but not in its first minute
				if i == 6 {
					time.Sleep(time.Minute)
				}
				check(m.t, g.Put(ctx, hotKey, make([]byte, 50_000), &gossip.WriteOptions{Stored: true}))
			}
			time.Sleep(3 * time.Minute)
		})
		ended = time.Now()
	})
	if chunks, err := filepath.Glob(filepath.Join(m.dir, "key-gossip.infos.[0-9]*")); err != nil || len(chunks) > 0 {
		t.Fatalf("the migration has left %d chunks (error: %v), want none", len(chunks), err)
	}
	for _, dir := range copies {
		t.Run(fmt.Sprintf("after %s calls", filepath.Base(dir)), func(t *testing.T) {
			crashed := &image{dir: dir, want: want, ignored: m.ignored}
			crashed.run(t, ended.Add(time.Minute), func(m *image) { m.with(gossip.Config{}, m.wantAll) })
		})
	}
}

// An image is a writable copy of a frozen store.
type image struct {
	dir         string
	want        state
	later       map[string][]byte // the entries that are newer than want
	pending     *write            // a write that the store may or may not have
	ignored     []string          // see state.Spoiled
	beforeWrite func() error      // if not nil, called before each Put and Delete

	t   *testing.T // of the bubble
	net *gossiptest.Network
}

// replay brings the image to the moment of the crash c.
func (m *image) replay(t *testing.T, archive fs.FS, h history, c crash) {
	lastCall := map[string]int{}
	for i, call := range h.Calls[:c.Calls] {
		lastCall[call.File] = i
	}
	for file, i := range lastCall {
		path := filepath.Join(m.dir, file)
		if h.Calls[i].IsDelete {
			check(t, os.RemoveAll(path))
			continue
		}
		data, err := fs.ReadFile(archive, strconv.Itoa(i))
		check(t, err)
		check(t, os.WriteFile(path, data, 0o666))
	}
	m.later = map[string][]byte{}
	for _, w := range h.Writes[:c.Stored] {
		m.apply(w)
	}
	if c.Stored < len(h.Writes) {
		m.pending = &h.Writes[c.Stored]
		m.ignored = m.want.Spoiled
		m.want.Collected = slices.DeleteFunc(slices.Clone(m.want.Collected), func(key string) bool { return slices.Contains(m.ignored, key) })
	}
}

func (m *image) apply(w write) {
	if w.Repeat == 0 {
		delete(m.later, w.Key)
	} else {
		m.later[w.Key] = w.value()
	}
}

// run calls f in virtual time, which begins at now.
func (m *image) run(t *testing.T, now time.Time, f func(*image)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		m.t, m.net = t, gossiptest.NewNetwork(clock.System(), nil)
		f(m)
	})
}

// with runs a node on the image while it calls f. The node must report no problem with its store.
func (m *image) with(cfg gossip.Config, f func(context.Context, *gossip.Gossip)) {
	t := m.t
	files, err := filestore.Open(m.dir)
	check(t, err)
	defer files.Close()
	cfg.ClusterID, cfg.Name, cfg.Transport, cfg.KeepInfos = cluster, "frozen", m.net.Listen("frozen"), keptPrefixes
	cfg.Store = files
	if m.beforeWrite != nil {
		cfg.Store = watched(files, m.beforeWrite)
	}
	if cfg.KeepNodeID = m.want.NodeID != 0; !cfg.KeepNodeID {
		cfg.NodeID = 1
	}
	cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	g, err := gossip.New(cfg)
	check(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	stop := g.Start(t.Context())
	defer func() {
		if err := stop(); err != nil {
			t.Errorf("the node has stopped with %v", err)
		}
	}()
	check(t, g.WaitRestored(ctx))
	f(ctx, g)
	check(t, g.WaitStored(ctx))
	if n, err := g.Stats().StoreErrors, g.Status().StoreError; n != 0 || err != nil {
		t.Errorf("the node has had %d errors of its store, and now reports %v", n, err)
	}
	for key, want := range m.want.Values {
		if got, err := files.Get(ctx, key); err != nil || string(got) != want {
			t.Errorf("the application's value %q is %q, %v, want %q", key, got, err, want)
		}
	}
}

// restartTwice opens the image, writes to it, and opens it twice more.
func (m *image) restartTwice() {
	m.with(gossip.Config{}, func(ctx context.Context, g *gossip.Gossip) {
		m.wantAll(ctx, g)
		if m.later == nil {
			m.later = map[string][]byte{}
		}
		m.later["app:new"] = []byte("written after the upgrade")
		check(m.t, g.Put(ctx, "app:new", m.later["app:new"], &gossip.WriteOptions{Stored: true}))
		m.want.Counters = maps.Clone(m.want.Counters)
		for name := range m.want.Counters {
			c, err := counter.New(g, name)
			check(m.t, err)
			c.Add(1000)
			m.want.Counters[name] += 1000
		}
	})
	m.with(gossip.Config{}, m.wantAll)
	m.with(gossip.Config{}, func(ctx context.Context, g *gossip.Gossip) {
		m.wantAll(ctx, g)
		m.wantTombstoneAges(ctx, g)
	})
}

func (m *image) wantAll(ctx context.Context, g *gossip.Gossip) {
	m.wantEntries(ctx, g) // before the node has republished them
	m.wantIdentity(ctx, g)
	m.wantEntries(ctx, g)
	m.wantTombstones(ctx, g)
	m.wantMarks(g)
	for id, want := range m.want.Barred {
		if got, err := g.GetInfo(gossip.MakeKey(gossip.KeyBarredPrefix, fmt.Sprint(id))); err != nil || string(got) != want {
			m.t.Errorf("the ban of node %d is %q, %v, want %q", id, got, err, want)
		}
	}
	for key, revision := range m.want.Revisions {
		if err := g.WaitRevision(ctx, key, revision); err != nil {
			m.t.Errorf("the saved revision of %s: %v", key, err)
		}
	}
	for name, want := range m.want.Counters {
		c, err := counter.New(g, name)
		check(m.t, err)
		if got := c.Value(); got != want {
			m.t.Errorf("the counter %s is %d, want %d", name, got, want)
		}
	}
	for name, want := range m.want.Topics {
		var first events.Position
		check(m.t, first.UnmarshalText([]byte(want.Position)))
		m.wantEvents(ctx, g, name, &events.SubscribeOptions{Replay: true}, want.Events)
		m.wantEvents(ctx, g, name, &events.SubscribeOptions{From: first}, want.Events[1:])
	}
}

func (m *image) wantIdentity(ctx context.Context, g *gossip.Gossip) {
	check(m.t, hook.Of(g).WaitCaughtUp(ctx))
	if got := g.GetNodeID(); m.want.NodeID != 0 && got != m.want.NodeID {
		m.t.Errorf("the node's ID is %d, want %d", got, m.want.NodeID)
	}
	got := g.Status().Incarnation
	if got <= m.want.Incarnation {
		m.t.Errorf("the incarnation is %d, want more than %d", got, m.want.Incarnation)
	}
	m.want.Incarnation = got
}

// wantEntries compares all of the application's entries, so it also finds one that has returned.
func (m *image) wantEntries(_ context.Context, g *gossip.Gossip) {
	if w := m.pending; w != nil { // the first start decides, and later ones must agree
		if got, _ := g.GetInfo(w.Key); slices.Equal(got, w.value()) {
			m.apply(*w)
		}
		m.pending = nil
	}
	got := map[string]entry{}
	for key, info := range g.Infos(appPrefix) {
		if value, ok := m.later[key]; ok && slices.Equal(value, info.Value) {
			got[key] = entry{}
		} else {
			got[key] = entry{Value: info.Value[:min(len(info.Value), 100)], Stamp: info.Stamp, Expires: info.Expires}
		}
	}
	want := map[string]entry{}
	for key := range m.later {
		want[key] = entry{}
	}
	for key, e := range m.want.Entries {
		if e.Expires.IsZero() || e.Expires.After(time.Now()) {
			want[key] = e
		}
	}
	for _, key := range m.ignored {
		delete(got, key)
		delete(want, key)
	}
	// The age of an entry does not include the time that it has spent on the network.
	isExpiry := func(p cmp.Path) bool { return p.Last().String() == ".Expires" }
	if diff := cmp.Diff(want, got, cmpopts.EquateEmpty(), cmp.FilterPath(isExpiry, cmp.Comparer(isClose))); diff != "" {
		m.t.Errorf("the entries differ (-want +got):\n%s", diff)
	}
}

func isClose(a, b time.Time) bool { return a.Sub(b).Abs() < 100*time.Millisecond }

func (m *image) wantTombstones(ctx context.Context, g *gossip.Gossip) {
	for _, key := range slices.Concat(m.want.Deleted, m.want.Retained) {
		if _, err := g.Revision(ctx, key); err != nil {
			m.t.Errorf("the tombstone of %s is lost: %v", key, err)
		}
	}
	for _, key := range m.want.Collected {
		if _, err := g.Revision(ctx, key); !errors.Is(err, gossip.ErrNotFound) {
			m.t.Errorf("the garbage-collected tombstone of %s has returned (error: %v)", key, err)
		}
	}
}

// wantMarks checks the fields of the records that a node shows only to its peers and clients.
func (m *image) wantMarks(g *gossip.Gossip) {
	if m.want.Writers == nil {
		return
	}
	records := map[string]*gossippb.Info{}
	for client := nodetest.NewCaller(9, 1); ; {
		request := client.Request()
		request.ClusterId = cluster
		if client.Call(m.t, g, request) == 0 {
			break
		}
		maps.Copy(records, client.Last.GetDelta())
	}
	for _, key := range m.want.Exposed {
		if !records[key].GetExposed() {
			m.t.Errorf("the record of %s is %v, want an exposed tombstone", key, records[key])
		}
	}
	for key, want := range m.want.Writers {
		if _, err := g.GetInfo(key); err != nil { // wantEntries checks which entries have expired
			continue
		}
		got := run{NodeID: gossip.NodeID(records[key].GetAuthorId()), Incarnation: records[key].GetAuthorIncarnation()}
		if got != want {
			m.t.Errorf("the writer of %s is %+v, want %+v", key, got, want)
		}
	}
}

// wantTombstoneAges checks that only the recent deletions block a repair. It changes the entries.
func (m *image) wantTombstoneAges(ctx context.Context, g *gossip.Gossip) {
	for _, key := range slices.Concat(m.want.Deleted, m.want.Retained, m.want.Collected) {
		check(m.t, g.Put(ctx, key, []byte("from a backup"), &gossip.WriteOptions{Version: m.want.Time.AddDate(-1, 0, 0), Repair: true}))
		_, err := g.GetInfo(key)
		if got, want := err != nil, slices.Contains(m.want.Deleted, key); got != want {
			m.t.Errorf("the deletion of %s blocks an older version: %t, want %t", key, got, want)
		}
	}
}

// wantEvents checks what a subscription delivers. The only gap allowed is the one that says that a sender has crashed.
func (m *image) wantEvents(ctx context.Context, g *gossip.Gossip, name string, opts *events.SubscribeOptions, want []string) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	received, err := events.For(g).Subscribe(ctx, name, opts)
	check(m.t, err)
	var got []string
	for e := range received {
		payload, err := e.Value()
		if gap, ok := errors.AsType[*events.Gap](err); !ok {
			got = append(got, string(payload))
		} else if gap.Reason != events.SenderLost {
			got = append(got, gap.Error())
		}
	}
	if !slices.Equal(got, want) {
		m.t.Errorf("a subscription to %s (replay: %t) delivers %q, want %q", name, opts.Replay, got, want)
	}
}

// missMembers checks that the node remembers the members of its last run.
func (m *image) missMembers() {
	m.with(gossip.Config{}, func(ctx context.Context, g *gossip.Gossip) {
		missing, err := g.WaitMissing(ctx)
		check(m.t, err)
		var got []gossip.NodeID
		for _, desc := range missing {
			got = append(got, gossip.NodeID(desc.GetNodeId()))
		}
		slices.Sort(got)
		if !slices.Equal(got, m.want.Members) {
			m.t.Errorf("the missing members are %v, want %v", got, m.want.Members)
		}
	})
}

// rejoin checks that the node finds its former peer, whose address only the store has, and gives that peer its entries.
func (m *image) rejoin(seeds []resolver.Resolver) {
	peer, err := gossip.New(gossip.Config{ClusterID: cluster, NodeID: 3, Transport: m.net.Listen(m.want.Peer)})
	check(m.t, err)
	stop := peer.Start(m.t.Context())
	defer func() { check(m.t, stop()) }()
	m.with(gossip.Config{Resolvers: seeds}, func(ctx context.Context, g *gossip.Gossip) {
		select {
		case <-peer.Connected():
		case <-ctx.Done():
			m.t.Fatal("the node has not dialed its stored peer")
		}
		check(m.t, hook.Of(g).WaitCaughtUp(ctx))
		time.Sleep(10 * time.Second)
		m.wantAll(ctx, g)
		m.wantEntries(ctx, peer)
		m.wantTombstones(ctx, peer)
	})
}

func readJSON(t *testing.T, dir fs.FS, name string, v any) {
	t.Helper()
	f, err := dir.Open(name)
	check(t, err)
	defer f.Close()
	decoder := json.NewDecoder(f)
	decoder.DisallowUnknownFields() // a renamed field must not turn a check off
	check(t, decoder.Decode(v))
}

// copyStore returns a new directory with the store that is frozen in dir.
func copyStore(t *testing.T, dir string) string {
	t.Helper()
	copied := t.TempDir()
	values, err := os.ReadDir(filepath.Join(dir, "values"))
	if errors.Is(err, fs.ErrNotExist) {
		check(t, os.CopyFS(copied, os.DirFS(filepath.Join(dir, "store"))))
		return copied
	}
	check(t, err)
	files, err := filestore.Open(copied)
	check(t, err)
	defer files.Close()
	for _, file := range values {
		value, err := os.ReadFile(filepath.Join(dir, "values", file.Name()))
		check(t, err)
		check(t, files.Put(t.Context(), file.Name(), value))
	}
	return copied
}

// watched returns a view of files that calls before ahead of each write. The writes take turns, so that the directory does not change meanwhile.
func watched(files *filestore.Store, before func() error) *gossipfake.Store {
	var mu sync.Mutex
	return &gossipfake.Store{Base: files,
		PutFunc: func(ctx context.Context, key string, value []byte) error {
			mu.Lock()
			defer mu.Unlock()
			return errors.Join(before(), files.Put(ctx, key, value))
		},
		DeleteFunc: func(ctx context.Context, key string) error {
			mu.Lock()
			defer mu.Unlock()
			return errors.Join(before(), files.Delete(ctx, key))
		},
	}
}
