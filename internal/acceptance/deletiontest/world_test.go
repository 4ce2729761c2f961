package deletiontest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

func TestMain(m *testing.M) {
	shortrun.CollectLessOften()
	m.Run()
}

const (
	day = 24 * time.Hour

	revoked = "token:revoked" // the key that the tests delete
	valid   = "token:valid"   // a key of the same age that they never delete

	budget = 50 // Limits.Tombstones in smallBudget
)

func smallBudget(c *gossip.Config) { c.Limits.Tombstones = budget }

// shortTTL makes seven minutes stand for six weeks.
func shortTTL(c *gossip.Config) { c.Timers.TombstoneTTL = 10 * time.Second }

// A world is an in-memory network, and the settings that all of its nodes share.
type world struct {
	*testing.T
	net       *memnet.Network
	configure func(*gossip.Config)
	seeds     []string // fixed seeds; by default, the resolver lists the running nodes, as the DNS name of a headless service does
	waitReady bool
	jobs      int // the number of keys that the queue has used
	names     int // the number of pod names that replace has used
	sessions  int // the number of sessions that turnOver has begun
}

func inWorld(t *testing.T, configure func(*gossip.Config), body func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		body(&world{T: t, configure: configure, net: memnet.New(nil, &memnet.Options{Latency: time.Millisecond})})
	})
}

// A pod is a name and a disk, and the node that runs there, if any.
type pod struct {
	*grapevine.Node
	w         *world
	name      string
	disk      *disk  // nil for a pod that persists nothing, or that has a dir
	dir       string // Config.Dir
	persist   []string
	skew      time.Duration
	configure func(*gossip.Config)
	setup     func(*grapevine.Node) error
	log       logBuffer // the warnings and errors of all runs
}

func (w *world) pod(name string) *pod {
	p := w.diskless(name)
	p.disk = &disk{values: map[string][]byte{}}
	return p
}

func (w *world) diskless(name string) *pod {
	p := &pod{w: w, name: name}
	w.Cleanup(p.close)
	return p
}

// try starts the node, and gives up after two minutes.
func (p *pod) try() error {
	w := p.w
	cfg := grapevine.Config{
		Cluster: "shop", Name: p.name, Transport: w.net.Listen(p.name), WaitReady: w.waitReady, Setup: p.setup, Dir: p.dir,
		Logger: slog.New(slog.NewTextHandler(&p.log, &slog.HandlerOptions{Level: slog.LevelWarn})),
		Configure: func(c *gossip.Config) {
			c.Seed = uint64(gossip.MakeNodeID(p.name))
			for _, f := range []func(*gossip.Config){w.configure, p.configure} {
				if f != nil {
					f(c)
				}
			}
		},
	}
	for _, name := range w.seeds {
		cfg.Seeds = append(cfg.Seeds, "mem:"+name)
	}
	if w.seeds == nil {
		cfg.Resolvers = []resolver.Resolver{w.net.Resolver()}
	}
	cfg.Persist = p.persist
	if p.disk != nil {
		cfg.Store = p.disk
	}
	if skew := p.skew; skew != 0 {
		cfg.Clock = clock.From(func() time.Time { return time.Now().Add(skew) }, time.AfterFunc)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	var err error
	p.Node, err = grapevine.Start(ctx, cfg)
	return err
}

// start starts the pods one after another, and gives them time to settle.
func (w *world) start(pods ...*pod) {
	w.Helper()
	for _, p := range pods {
		w.check(p.try())
	}
	time.Sleep(10 * time.Second)
}

// startTogether starts the pods concurrently, with the given pause between them.
func (w *world) startTogether(pause time.Duration, pods ...*pod) {
	var wg sync.WaitGroup
	for _, p := range pods {
		wg.Go(func() {
			if err := p.try(); err != nil {
				w.Errorf("start of %s: %v", p.name, err)
			}
		})
		time.Sleep(pause)
	}
	wg.Wait()
	if w.Failed() {
		w.FailNow()
	}
}

// stop shuts the pods down one after another.
func (w *world) stop(pods ...*pod) {
	for _, p := range pods {
		time.Sleep(3 * time.Second)
		_ = p.Shutdown(context.Background()) // fails if the node is cut off
		p.close()
	}
}

// crash ends the pods together, without a message to their peers and without a last write.
func (w *world) crash(pods ...*pod) {
	for _, p := range pods {
		w.net.Crash(addr(p.name))
		if p.disk != nil {
			p.disk = p.disk.clone()
		}
	}
	for _, p := range pods {
		p.close()
	}
}

func (p *pod) close() {
	if p.Node != nil {
		p.Close()
		p.Node = nil
	}
}

// isolate cuts the pods off from all others.
func (w *world) isolate(pods ...*pod) {
	var side []transport.Addr
	for _, p := range pods {
		side = append(side, addr(p.name))
	}
	w.net.Partition(side)
}

func addr(name string) transport.Addr { return transport.MakeAddr("mem", name) }

func (w *world) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (p *pod) put(keys ...string) {
	p.w.Helper()
	for _, key := range keys {
		p.w.check(p.Put(context.Background(), key, []byte("v"), nil))
	}
}

func (p *pod) delete(key string) {
	p.w.Helper()
	p.w.check(p.Delete(context.Background(), key, nil))
}

// overflow writes and deletes three times as many keys as smallBudget holds.
func (p *pod) overflow() {
	p.w.Helper()
	for range 3 * budget {
		p.w.jobs++
		key := fmt.Sprint("token:", p.w.jobs)
		p.put(key)
		p.delete(key)
		time.Sleep(20 * time.Millisecond)
	}
	time.Sleep(30 * time.Second) // a node spares the tombstones that a peer may still need
}

func (p *pod) isRunning() bool { return p.Node != nil }

func (p *pod) has(key string) bool {
	if !p.isRunning() {
		return false
	}
	_, err := p.GetInfo(key)
	return err == nil
}

// wantDeleted watches the pods for three minutes, and fails if one of them shows the revoked key.
func (w *world) wantDeleted(pods ...*pod) {
	w.Helper()
	for range 3 * 60 {
		for _, p := range pods {
			if p.has(revoked) {
				w.Errorf("%s shows the deleted key", p.name)
				return
			}
		}
		time.Sleep(time.Second)
	}
}

// wantServing fails unless p is ready and shows the keys.
func (p *pod) wantServing(keys ...string) {
	p.w.Helper()
	if err := p.CheckReady(); err != nil {
		p.w.Errorf("%s: %v", p.name, err)
	}
	for _, key := range keys {
		if !p.has(key) {
			p.w.Errorf("%s has lost %s", p.name, key)
		}
	}
}

// A logBuffer collects log records. It is safe for concurrent use.
type logBuffer struct {
	mu    sync.Mutex
	lines []string
}

func (b *logBuffer) Write(record []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lines = append(b.lines, string(record))
	return len(record), nil
}

// find returns the first record that contains part, or "".
func (b *logBuffer) find(part string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.IndexFunc(b.lines, func(line string) bool { return strings.Contains(line, part) }); i >= 0 {
		return b.lines[i]
	}
	return ""
}

// A disk is like storage.Memory, but can be copied in one step while its node runs.
type disk struct {
	isReadOnly atomic.Bool // every Put fails; a copy does not inherit that

	mu     sync.Mutex
	values map[string][]byte
}

func (d *disk) Get(_ context.Context, key string) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	value, ok := d.values[key]
	if !ok {
		return nil, storage.ErrNotFound
	}
	return slices.Clone(value), nil
}

func (d *disk) Put(_ context.Context, key string, value []byte) error {
	if d.isReadOnly.Load() {
		return errors.New("read-only file system")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.values[key] = slices.Clone(value)
	return nil
}

func (d *disk) Delete(_ context.Context, key string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.values, key)
	return nil
}

func (d *disk) List(_ context.Context, prefix string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.values)), func(key string) bool { return !strings.HasPrefix(key, prefix) }), nil
}

func (d *disk) clone() *disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &disk{values: maps.Clone(d.values)}
}

// contents returns all values, one after another.
func (d *disk) contents() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Concat(slices.Collect(maps.Values(d.values))...)
}
