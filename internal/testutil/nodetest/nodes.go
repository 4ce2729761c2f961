package nodetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
)

// ConfigWithResolver is like [Config], but gives every node, including node 1, a resolver that returns the nodes on network.
func ConfigWithResolver(network *gossiptest.Network, id gossip.NodeID) gossip.Config {
	cfg := Config(network, id)
	cfg.Resolvers = []resolver.Resolver{network.Resolver()}
	return cfg
}

// WaitCaughtUp waits until g has caught up and returns how long that took. It fails the test after a minute.
func WaitCaughtUp(t *testing.T, g *gossip.Gossip) time.Duration {
	t.Helper()
	begin := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := hook.Of(g).WaitCaughtUp(ctx); err != nil {
		t.Fatal(err)
	}
	if !hook.Of(g).IsCaughtUp() {
		t.Errorf("node %d: IsCaughtUp = false after WaitCaughtUp", g.GetNodeID())
	}
	return time.Since(begin)
}

// Process is a running node that may stop on its own, for example because its ID is in use.
type Process struct {
	*gossip.Gossip
	Addr   string
	Log    *Log
	Ended  chan struct{} // closed once Run has returned
	Err    error         // result of Run
	Ran    time.Duration // how long Run took
	Up     bool          // false if the node stopped on its own
	Cancel func()        // stops the node and waits for Run to return
}

// Launch runs a node until the test ends or the node stops on its own.
func Launch(t *testing.T, cfg gossip.Config) *Process {
	t.Helper()
	p := &Process{Addr: cfg.Transport.Addr().String(), Log: RecordLog(&cfg), Ended: make(chan struct{}), Up: true}
	g, err := gossip.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	p.Gossip = g
	ctx, cancel := context.WithCancel(t.Context())
	began := time.Now()
	go func() {
		defer close(p.Ended)
		p.Err = g.Run(ctx)
		p.Ran, p.Up = time.Since(began), ctx.Err() != nil
	}()
	p.Cancel = func() { cancel(); <-p.Ended }
	t.Cleanup(p.Cancel)
	return p
}

// PersistentIDConfig returns the configuration of a node that persists its ID in store. Like a container, it may have a
// different name and address on each start.
func PersistentIDConfig(net *gossiptest.Network, name string, store storage.Store) gossip.Config {
	return gossip.Config{
		ClusterID: "test", Name: name, Transport: net.Listen(name), Resolvers: []resolver.Resolver{net.Resolver()},
		Store: store, KeepNodeID: true, KeepInfos: []string{"kept:"}, Seed: 1,
	}
}

// Descriptor returns the descriptor of a node that listens at address on an in-memory network.
func Descriptor(id gossip.NodeID, address string) *gossip.NodeDescriptor {
	return &gossip.NodeDescriptor{NodeId: uint64(id),
		Address: &gossippb.UnresolvedAddr{Network: "mem", Address: address}}
}

// StartPair starts nodes 1 and 2 with a link between them, and observes node 1. The returned function unharmed fails the
// test if that link has closed or no longer carries writes.
func StartPair(
	t *testing.T, net *gossiptest.Network, change func(*gossip.Config),
) (o *Observed, a *gossip.Gossip, unharmed func()) {
	t.Helper()
	o = new(Observed)
	cfg := Config(net, 1)
	cfg.Observer = o.Observer()
	if change != nil {
		change(&cfg)
	}
	a = Start(t, cfg)
	b := Start(t, Config(net, 2))
	Pass(time.Second)
	if len(o.Up) != 1 {
		t.Fatalf("node 1 has %d links, want 1", len(o.Up))
	}
	return o, a, func() {
		t.Helper()
		synctest.Wait()
		if len(o.Down) > 0 && slices.ContainsFunc(o.Down, func(p gossip.Peer) bool {
			return p.NodeID == 2
		}) {
			t.Error("the link between nodes 1 and 2 was closed")
		}
		MustAdd(t, a, "from 1", "v")
		MustAdd(t, b, "from 2", "v")
		Pass(100 * time.Millisecond)
		WantInfo(t, a, "from 2", "v")
		WantInfo(t, b, "from 1", "v")
	}
}

// PersistentConfig returns the configuration of a node that persists the entries with the prefix "kept:" in store.
func PersistentConfig(net *gossiptest.Network, id gossip.NodeID, store storage.Store) gossip.Config {
	cfg := ConfigWithResolver(net, id)
	cfg.Store, cfg.KeepInfos = store, []string{"kept:"}
	return cfg
}

// StartPersistent starts one persisting node per store and waits until all have caught up. It returns the nodes and a
// function that stops the node with index i.
func StartPersistent(t *testing.T, net *gossiptest.Network, stores []storage.Memory) ([]*gossip.Gossip, func(i int)) {
	t.Helper()
	nodes, stops := make([]*gossip.Gossip, len(stores)), make([]func() error, len(stores))
	for i := range stores {
		nodes[i], stops[i] = StartStop(t, PersistentConfig(net, gossip.NodeID(i+1), &stores[i]))
	}
	for _, g := range nodes {
		WaitCaughtUp(t, g)
	}
	return nodes, func(i int) {
		t.Helper()
		MustStop(t, stops[i])
	}
}

// Run is like [StartStop], but its stop function fails the test if Run returns an error.
func Run(t *testing.T, cfg gossip.Config) (g *gossip.Gossip, stop func()) {
	t.Helper()
	g, end := StartStop(t, cfg)
	return g, func() {
		t.Helper()
		MustStop(t, end)
	}
}

// WantDuplicate fails the test unless p stopped within five seconds with an ErrDuplicateNodeID that mentions addr.
func (p *Process) WantDuplicate(t *testing.T, addr string) {
	t.Helper()
	if p.Up || !errors.Is(p.Err, gossip.ErrDuplicateNodeID) ||
		!strings.Contains(fmt.Sprint(p.Err), addr) || p.Ran > 5*time.Second {
		t.Errorf("the node at %s stopped: %t, after %v, with %v; "+
			"want ErrDuplicateNodeID that names %s within 5s", p.Addr, !p.Up, p.Ran, p.Err, addr)
	}
}

// WithSlowTimers lengthens the ping and refresh intervals of cfg, so that simulating several days takes little CPU time.
func WithSlowTimers(cfg gossip.Config) gossip.Config {
	cfg.Timers.Ping, cfg.Timers.Sentinel, cfg.Timers.ClusterID = time.Minute, time.Hour, time.Hour
	return cfg
}
