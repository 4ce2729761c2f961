package livestest

// This file starts and ends one process.

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A spec describes one process. The site sets the Cluster, Transport, Logger and Store of its Config.
type spec struct {
	grapevine.Config
	ip         string
	disk       storage.Store   // nil means none
	rate       int             // bytes per second that the process receives on each link; 0 means unlimited
	deadline   time.Duration   // of the context of Start; 0 means none
	ctx        context.Context // the parent of that context; nil means the background
	isCutOff   bool            // its dials, and those to it, time out
	isRejected bool            // a firewall or a sidecar refuses its dials, and those to it
	isOnBroker bool            // its links pass through a message broker
	isBare     bool            // it calls gossip.New instead of grapevine.Start
}

// A pod is one process with one node.
type pod struct {
	site     *site
	name, ip string
	rate     int
	log      nodetest.Log // warnings and errors
	began    time.Time
	cancel   context.CancelFunc             // cancels the context of the start
	early    atomic.Pointer[grapevine.Node] // the node, even before it is ready

	isCutOff, isRejected, isKilled, isGone atomic.Bool

	mu    sync.Mutex // guards links
	links []transport.Link

	returned        chan struct{} // closed when the start has ended, and the remaining fields are set
	*grapevine.Node               // of a bare node, only the methods of Gossip work
	stopRun         func() error  // the result of Gossip.Start for a bare node, and otherwise nil
	err             error
	took            time.Duration
}

// launch starts a process in the background. It first kills any earlier process at the same address.
func (s *site) launch(sp spec) *pod {
	s.t.Helper()
	if old := s.machines[sp.ip]; old != nil {
		old.kill()
	}
	p := &pod{site: s, name: sp.Name, ip: sp.ip, rate: sp.rate, began: time.Now(), returned: make(chan struct{})}
	p.isCutOff.Store(sp.isCutOff)
	p.isRejected.Store(sp.isRejected)
	ctx := cmp.Or(sp.ctx, context.Background())
	if sp.deadline > 0 {
		ctx, p.cancel = context.WithTimeout(ctx, sp.deadline)
	} else {
		ctx, p.cancel = context.WithCancel(ctx)
	}

	cfg := sp.Config
	cfg.Cluster, cfg.Logger, cfg.Configure = "shop", p.log.Logger(slog.LevelWarn), nodetest.Seeder(s.t, sp.Configure)
	if sp.isOnBroker {
		t, err := msgtransport.Listen(ctx, transport.MakeAddr("broker", sp.Name), msgtransport.Broker{Connect: p.connect},
			&streamtransport.Options{AllowPlaintext: true})
		s.must(err)
		cfg.Transport = t
	} else {
		cfg.Transport = p.listen()
	}
	if sp.disk != nil {
		cfg.Store = p.mount(sp.disk)
	}
	cfg.Setup = func(n *grapevine.Node) error {
		p.early.Store(n)
		if sp.Setup == nil {
			return nil
		}
		return sp.Setup(n)
	}

	s.mu.Lock()
	s.machines[sp.ip], s.pods = p, append(s.pods, p)
	s.mu.Unlock()
	s.updateServices()
	go func() {
		if sp.isBare {
			p.Node, p.err = p.assemble(ctx, cfg)
		} else {
			p.Node, p.err = grapevine.Start(ctx, cfg)
		}
		p.took = time.Since(p.began)
		close(p.returned)
		s.updateServices()
	}()
	return p
}

// mount returns a store that writes to disk until the process is killed.
func (p *pod) mount(disk storage.Store) storage.Store {
	errKilled := errors.New("the process has been killed")
	return &gossipfake.Store{
		Base: disk,
		PutFunc: func(ctx context.Context, key string, value []byte) error {
			if p.isKilled.Load() {
				return errKilled
			}
			return disk.Put(ctx, key, value)
		},
		DeleteFunc: func(ctx context.Context, key string) error {
			if p.isKilled.Load() {
				return errKilled
			}
			return disk.Delete(ctx, key)
		},
	}
}

// assemble starts a node with gossip.New, and waits until it is ready.
func (p *pod) assemble(ctx context.Context, cfg grapevine.Config) (*grapevine.Node, error) {
	c := gossip.Config{
		ClusterID: cfg.Cluster, Name: cfg.Name, DialOnly: cfg.DialOnly,
		Transport: cfg.Transport, Store: cfg.Store, Clock: cfg.Clock, Logger: cfg.Logger,
	}
	for _, seed := range cfg.Seeds {
		r, err := resolver.Parse(seed + ":7946")
		if err != nil {
			return nil, err
		}
		c.Resolvers = append(c.Resolvers, r)
	}
	if c.Store != nil {
		c.KeepInfos = []string{""}
	}
	cfg.Configure(&c)
	g, err := gossip.New(c)
	if err != nil {
		return nil, err
	}
	n := &grapevine.Node{Gossip: g}
	if err := cfg.Setup(n); err != nil {
		return nil, err
	}
	p.stopRun = g.Start(context.Background())
	if err = g.WaitReady(ctx); err != nil {
		p.stopRun()
	}
	return n, err
}

// start launches a process, and fails the test unless its node is ready within two minutes.
func (s *site) start(sp spec) *pod {
	s.t.Helper()
	p := s.launch(sp)
	p.mustBeReady(2 * time.Minute)
	return p
}

func (p *pod) mustBeReady(within time.Duration) {
	p.site.t.Helper()
	if !p.wait(within) || p.err != nil {
		p.site.t.Fatalf("%s at %s is not ready after %v, want it ready: %v", p.name, p.ip, time.Since(p.began), p.whyNotReady())
	}
}

// wait reports whether the start ends within d.
func (p *pod) wait(d time.Duration) bool {
	select {
	case <-p.returned:
	case <-time.After(d):
	}
	return p.hasReturned()
}

func (p *pod) hasReturned() bool { return nodetest.IsClosed(p.returned) }

func (p *pod) isReady() bool { return p.hasReturned() && p.whyNotReady() == nil }

// whyNotReady returns the error of the start, or else that of CheckReady.
func (p *pod) whyNotReady() error {
	if p.hasReturned() && p.err != nil {
		return p.err
	}
	return p.early.Load().CheckReady()
}

// kill ends the process without a word to its peers. Its machine then refuses connections.
func (p *pod) kill() {
	if p.isKilled.Swap(true) {
		return
	}
	p.site.network.Crash(transport.MakeAddr("mem", p.ip))
	p.interrupt()
}

// interrupt ends the process in good order, whether or not its start has ended.
func (p *pod) interrupt() {
	defer p.noteGone()
	p.cancel()
	<-p.returned
	switch {
	case p.stopRun != nil:
		p.stopRun()
	case p.err == nil:
		p.Close()
	}
}

// shutdown ends a ready process as the manual recommends.
func (p *pod) shutdown() error {
	defer p.noteGone()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if p.stopRun != nil {
		return errors.Join(p.Gossip.Shutdown(ctx), p.stopRun())
	}
	return p.Shutdown(ctx)
}

// noteGone removes the pod from the services in DNS.
func (p *pod) noteGone() {
	p.isGone.Store(true)
	p.site.updateServices()
}

// stored makes a write wait for the node's disk.
var stored = &gossip.WriteOptions{Stored: true}

func (p *pod) put(key, value string, opts *gossip.WriteOptions) {
	p.site.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	p.site.must(p.Put(ctx, key, []byte(value), opts))
}

// get returns the value of key, or "" if it has none.
func (p *pod) get(key string) string {
	value, _ := p.GetInfo(key)
	return string(value)
}
