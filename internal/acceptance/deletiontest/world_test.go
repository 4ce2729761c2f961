package deletiontest

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	day = 24 * time.Hour

	revoked = "token:revoked" // the key that the tests delete
	valid   = "token:valid"   // a key of the same age that they never delete

	budget = 50 // Limits.Tombstones in smallBudget
)

func smallBudget(c *gossip.Config) { c.Limits.Tombstones = budget }

// shortTTL makes seven minutes stand for six weeks.
func shortTTL(c *gossip.Config) { c.Timers.TombstoneTTL = 10 * time.Second }

// A world is the vocabulary of the scenarios: pods on the hosts of a simulation, and the settings that all of them share.
type world struct {
	*gossiptest.Sim
	hosts   *gossiptest.Cluster[*process]
	hostOf  map[string]int // by the name of a pod
	tenants []*pod         // by host, the pod that has started there last, or nil

	configure func(*gossip.Config)
	seeds     []string // fixed seeds; by default, the resolver lists the running nodes, as the DNS name of a headless service does
	waitReady bool
	jobs      int // the number of keys that the queue has used
	names     int // the number of pod names that replace has used
}

// inWorld runs a scenario with one seed.
func inWorld(t *testing.T, configure func(*gossip.Config), body func(w *world)) {
	t.Helper()
	sample.Admit(t)
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) { body(newWorld(s, configure)) })
}

func newWorld(s *gossiptest.Sim, configure func(*gossip.Config)) *world {
	w := &world{Sim: s, configure: configure, hostOf: map[string]int{}}
	w.hosts = gossiptest.NewCluster(s, 0, w.newProcess)
	return w
}

// A pod is a name and a disk, and the node that runs there, if any. Pods with the same name share a host.
type pod struct {
	*grapevine.Node
	w         *world
	name      string
	host      int
	disk      *storage.Memory // nil for a pod that persists nothing, or that has a dir
	dir       string          // Config.Dir
	persist   []string
	configure func(*gossip.Config)
	setup     func(*grapevine.Node) error
	log       nodetest.Log // the warnings and errors of all runs
	isListed  bool         // the resolver lists the pod, because it is starting or running
	endSkew   func()
}

func (w *world) pod(name string) *pod {
	p := w.diskless(name)
	p.disk = new(storage.Memory)
	return p
}

func (w *world) diskless(name string) *pod {
	if _, ok := w.hostOf[name]; !ok {
		w.tenants = append(w.tenants, nil)
		w.hostOf[name] = w.hosts.Add()
		w.check(w.hosts.Stop(w.hostOf[name]))
	}
	return &pod{w: w, name: name, host: w.hostOf[name], endSkew: func() {}}
}

// A process is the application of a host. Its node is nil if the host has no pod yet, or if the start has failed.
type process struct {
	node *grapevine.Node
	err  error // the result of grapevine.Start
}

func (p *process) Run(ctx context.Context) error {
	<-ctx.Done()
	if p.node != nil {
		_ = p.node.Close() // fails if the node is cut off
	}
	return nil
}

// newProcess starts the node of the pod on h, and gives up after two minutes. It does not set Config.Host, which would shorten the
// timers and bootstrap the first node.
func (w *world) newProcess(h *gossiptest.Host) *process {
	p := w.tenants[h.Index()]
	if p == nil {
		return new(process)
	}
	cfg := grapevine.Config{
		Cluster: "shop", Name: p.name, Transport: h.Transport(), Clock: h.Clock(), Logger: p.log.Logger(slog.LevelWarn),
		WaitReady: w.waitReady, Setup: p.setup, Dir: p.dir, Persist: p.persist,
		Configure: func(c *gossip.Config) {
			c.Seed = h.Config().Seed
			for _, f := range []func(*gossip.Config){w.configure, p.configure} {
				if f != nil {
					f(c)
				}
			}
		},
	}
	var seeds []transport.Addr
	for _, name := range w.seeds {
		seeds = append(seeds, w.addrOf(w.hostOf[name]))
	}
	cfg.Resolvers = []resolver.Resolver{resolver.Static(seeds...)}
	if w.seeds == nil {
		cfg.Resolvers = []resolver.Resolver{resolver.Func(w.listed)}
	}
	if p.disk != nil {
		cfg.Store = p.disk
	}
	ctx, cancel := context.WithTimeout(w.Context(), 2*time.Minute)
	defer cancel()
	node, err := grapevine.Start(ctx, cfg)
	return &process{node, err}
}

func (w *world) addrOf(host int) transport.Addr {
	return transport.MakeAddr("sim", fmt.Sprint("n", host))
}

func (w *world) listed(context.Context) (addrs []transport.Addr, _ error) {
	for _, p := range w.tenants {
		if p != nil && p.isListed {
			addrs = append(addrs, w.addrOf(p.host))
		}
	}
	return addrs, nil
}

// try starts the pod, and returns the error of grapevine.Start.
func (p *pod) try() error {
	w := p.w
	w.tenants[p.host], p.isListed = p, true
	w.hosts.Start(p.host)
	started := w.hosts.App(p.host)
	p.Node = started.node
	if started.err != nil {
		p.close()
	}
	return started.err
}

// start starts the pods one after another, and gives them time to settle.
func (w *world) start(pods ...*pod) {
	w.Helper()
	for _, p := range pods {
		w.check(p.try())
	}
	w.RunFor(10 * time.Second)
}

// concurrently calls f for each pod, with the given pause between the calls, and waits until all have returned.
func (w *world) concurrently(pause time.Duration, pods []*pod, f func(*pod)) {
	var wg sync.WaitGroup
	for _, p := range pods {
		wg.Add(1)
		w.At(w.Now(), func() {
			defer wg.Done()
			f(p)
		})
		w.RunFor(pause)
	}
	wg.Wait()
	w.RunFor(0)
}

// startTogether starts the pods concurrently, with the given pause between them.
func (w *world) startTogether(pause time.Duration, pods ...*pod) {
	w.concurrently(pause, pods, func(p *pod) {
		if err := p.try(); err != nil {
			w.Fatalf("start of %s: %v", p.name, err)
		}
	})
}

// stop shuts the pods down one after another.
func (w *world) stop(pods ...*pod) {
	for _, p := range pods {
		w.RunFor(3 * time.Second)
		_ = p.Shutdown(w.Context()) // fails if the node is cut off
		p.close()
	}
}

// crash ends the pods together, without a message to their peers and without a last write.
func (w *world) crash(pods ...*pod) {
	for _, p := range pods {
		w.hosts.Crash(p.host)
		p.Node, p.isListed = nil, false
	}
}

func (p *pod) close() {
	p.w.check(p.w.hosts.Stop(p.host))
	p.Node, p.isListed = nil, false
}

// isolate cuts the pods off from all others, in place of any earlier partition.
func (w *world) isolate(pods ...*pod) {
	var side []int
	for _, p := range pods {
		side = append(side, p.host)
	}
	w.hosts.Heal()
	w.hosts.Partition(side...)
}

// setSkew sets the wall clock of the pod's host ahead by d.
func (p *pod) setSkew(d time.Duration) {
	p.endSkew()
	p.endSkew = p.w.Impose(fault.Fault{Kind: fault.Clock, Nodes: []int{p.host}, Amount: d.Seconds()})
}

// breakDisk makes every call of the pod's store fail until the result is called.
func (p *pod) breakDisk() (repair func()) {
	return p.w.Impose(fault.Fault{Kind: fault.StoreError, Nodes: []int{p.host}})
}

func (w *world) check(err error) {
	if err != nil {
		w.Helper()
		w.Fatal(err)
	}
}

func (p *pod) put(keys ...string) {
	for _, key := range keys {
		p.w.check(p.Put(context.Background(), key, []byte("v"), nil))
	}
}

func (p *pod) delete(key string) {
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
		p.w.RunFor(20 * time.Millisecond)
	}
	p.w.RunFor(30 * time.Second) // a node spares the tombstones that a peer may still need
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
		w.RunFor(time.Second)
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

// logged returns the first line of the pod's log that contains part, or "".
func (p *pod) logged(part string) string {
	for line := range strings.Lines(p.log.String()) {
		if strings.Contains(line, part) {
			return line
		}
	}
	return ""
}

// backup returns a copy of the pod's disk. The node may be running, because it stands still while the test does.
func (p *pod) backup() *storage.Memory {
	p.w.RunFor(0)
	backup := new(storage.Memory)
	for key, value := range valuesOf(p.w, p.disk) {
		p.w.check(backup.Put(p.w.Context(), key, value))
	}
	return backup
}

// hasOnDisk reports whether a value on the pod's disk contains part.
func (p *pod) hasOnDisk(part string) bool {
	p.w.RunFor(0)
	for _, value := range valuesOf(p.w, p.disk) {
		if strings.Contains(string(value), part) {
			return true
		}
	}
	return false
}

// valuesOf returns the contents of a disk that no node is writing to.
func valuesOf(t nodetest.T, disk storage.Store) map[string][]byte {
	keys, err := disk.List(context.Background(), "")
	nodetest.Must(t, err)
	values := map[string][]byte{}
	for _, key := range keys {
		values[key], err = disk.Get(context.Background(), key)
		nodetest.Must(t, err)
	}
	return values
}
