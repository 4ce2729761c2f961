package defaultstest

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A site is a deployment whose machines have names. A machine without a node refuses connections.
type site struct {
	*gossiptest.Sim
	*gossiptest.Deployment
	isLoopback bool // all nodes are on one machine
	names      []string
}

func newSite(s *gossiptest.Sim, latency time.Duration) *site {
	s.Network(gossiptest.NetworkModel{Latency: latency, DialTimeout: time.Minute}) // a node gives up a dial sooner
	return &site{Sim: s, Deployment: gossiptest.NewDeployment(s)}
}

// address returns the address of the named machine.
func (s *site) address(name string) string {
	isNew := !slices.Contains(s.names, name)
	if isNew {
		s.names = append(s.names, name)
	}
	network := "10.1.0"
	if s.isLoopback {
		network = "127.0.0"
	}
	address := fmt.Sprintf("%s.%d:%d", network, slices.Index(s.names, name)+1, grapevine.DefaultPort)
	if isNew {
		s.PowerOn(address)
	}
	return address
}

func (s *site) addresses(names ...string) (all []string) {
	for _, name := range names {
		all = append(all, s.address(name))
	}
	return all
}

// addrs is like addresses, for a resolver.
func (s *site) addrs(names ...string) (all []transport.Addr) {
	for _, address := range s.addresses(names...) {
		all = append(all, transport.MakeAddr("tcp", address))
	}
	return all
}

// sample returns all values, or the first n under -short.
func sample[T any](n int, values ...T) []T {
	if testing.Short() {
		return values[:n]
	}
	return values
}

// scenario runs body once, as a subtest.
func scenario(t *testing.T, name string, body func(s *gossiptest.Sim)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { gossiptest.RunSeeds(t, 1, body) })
}

// A newCluster counts the nodes of a site that become ready. Unless a test starts it, the seed "holder" has no node.
type newCluster struct {
	*site
	ready atomic.Int64     // the calls of Start that have succeeded
	bare  []*gossip.Gossip // the nodes from gossip.New that count
}

// wantReady runs script as a subtest, and requires that the given number of nodes is ready a minute later.
func wantReady(t *testing.T, name string, want int, script func(c *newCluster)) {
	t.Helper()
	scenario(t, name, func(s *gossiptest.Sim) {
		c := &newCluster{site: newSite(s, time.Millisecond)}
		script(c)
		c.wantReady(want)
	})
}

// wantReady lets a minute pass. A positive number stands for all nodes, so the wait then ends when they are ready.
func (c *newCluster) wantReady(want int) {
	c.Helper()
	for end := c.Now() + time.Minute; c.Now() < end && (want == 0 || c.countReady() < want); {
		c.RunFor(time.Second)
	}
	if got := c.countReady(); got != want {
		c.Errorf("%d nodes are ready, want %d", got, want)
	}
}

func (c *newCluster) countReady() int {
	n := int(c.ready.Load())
	for _, g := range c.bare {
		if g.CheckReady() == nil {
			n++
		}
	}
	return n
}

type nodeProcess = gossiptest.Process[*grapevine.Node]

// start starts a node on the machine cfg.Name, with the named machines as its seeds.
func (c *newCluster) start(cfg grapevine.Config, seeds ...string) *nodeProcess {
	return c.startWith(grapevine.Start, cfg, seeds...)
}

// A startFunc stands for grapevine.Start.
type startFunc func(context.Context, grapevine.Config) (*grapevine.Node, error)

func (c *newCluster) startWith(start startFunc, cfg grapevine.Config, seeds ...string) *nodeProcess {
	cfg.Cluster, cfg.Seeds = "demo", c.addresses(seeds...)
	return c.Launch(c.address(cfg.Name), func(ctx context.Context, h *gossiptest.Host) (*grapevine.Node, error) {
		cfg.Host = h
		n, err := start(ctx, cfg)
		if err == nil {
			c.ready.Add(1)
		}
		return n, err
	})
}

// await returns the node of a process that must become ready.
func (c *newCluster) await(p *nodeProcess) *grapevine.Node {
	c.Helper()
	n, err := p.Wait(time.Minute)
	nodetest.Must(c, err)
	return n
}

// startBare starts a node from gossip.New, which does not count. Without a name it is a leaf, on the machine "leaf".
func (c *newCluster) startBare(name string, isDialOnly bool, resolvers ...resolver.Resolver) *gossip.Gossip {
	c.Helper()
	machine := name
	if name == "" {
		machine = "leaf"
	}
	g, err := c.Launch(c.address(machine), func(_ context.Context, h *gossiptest.Host) (*gossip.Gossip, error) {
		cfg := h.Config()
		cfg.ClusterID, cfg.Name, cfg.DialOnly, cfg.Resolvers, cfg.Store, cfg.KeepInfos = "demo", name, isDialOnly, resolvers, nil, nil
		return gossip.New(cfg)
	}).Wait(0)
	nodetest.Must(c, err)
	return g
}

// countBare starts a node from gossip.New that counts.
func (c *newCluster) countBare(name string, isDialOnly bool, seeds ...string) {
	c.Helper()
	c.bare = append(c.bare, c.startBare(name, isDialOnly, c.static(seeds...)))
}

func (c *newCluster) static(names ...string) resolver.Resolver {
	return resolver.Static(c.addrs(names...)...)
}

// named returns the settings of a node that has only a name.
func named(name string) grapevine.Config { return grapevine.Config{Name: name} }

func withValueLimit(name string, limit int) grapevine.Config {
	return grapevine.Config{Name: name, Configure: func(c *gossip.Config) { c.Limits.Value = limit }}
}

// numbered returns the names n0, n1 and so on.
func numbered(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("n", i))
	}
	return names
}
