package lifecycletest_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A site is a deployment on loopback, in which each node's name stands for its address.
type site struct {
	*gossiptest.Sim
	*gossiptest.Deployment
	names []string
	heal  func() // ends the latest call of isolate
}

func onSite(t *testing.T, body func(s *site)) {
	t.Helper()
	gossiptest.RunSeeds(t, 1, func(sim *gossiptest.Sim) { body(newSite(sim)) })
}

func newSite(sim *gossiptest.Sim) *site {
	s := &site{Sim: sim, Deployment: gossiptest.NewDeployment(sim), heal: func() {}}
	s.setLatency(time.Millisecond)
	return s
}

// setLatency makes a dial take a round trip. A node gives up an unanswered one before the network does.
func (s *site) setLatency(d time.Duration) {
	s.Network(gossiptest.NetworkModel{Latency: d, Jitter: -1, DialLatency: 2 * d, DialTimeout: time.Minute})
}

func (s *site) address(name string) string {
	if !slices.Contains(s.names, name) {
		s.names = append(s.names, name)
	}
	return fmt.Sprintf("127.0.0.%d:%d", slices.Index(s.names, name)+1, grapevine.DefaultPort)
}

func (s *site) addresses(names ...string) (all []string) {
	for _, name := range names {
		all = append(all, s.address(name))
	}
	return all
}

// patience is the time after which a call of Start gives up.
const patience = 3 * time.Minute

// begin starts a node with the named seeds in the background.
func (s *site) begin(name string, cfg grapevine.Config, seeds ...string) *gossiptest.Process[*grapevine.Node] {
	cfg.Cluster, cfg.Name, cfg.Seeds = "shop", name, s.addresses(seeds...)
	return s.Launch(s.address(name), func(ctx context.Context, h *gossiptest.Host) (*grapevine.Node, error) {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		cfg.Host = h
		return grapevine.Start(ctx, cfg)
	})
}

// try is like begin, but returns the results of Start.
func (s *site) try(name string, cfg grapevine.Config, seeds ...string) (*grapevine.Node, error) {
	return s.begin(name, cfg, seeds...).Wait(2 * patience)
}

// start starts a node that must become ready.
func (s *site) start(name string, cfg grapevine.Config, seeds ...string) *grapevine.Node {
	s.Helper()
	n, err := s.try(name, cfg, seeds...)
	s.must(err)
	s.must(n.CheckReady())
	return n
}

// plain starts a node that has nothing but seeds.
func (s *site) plain(name string, seeds ...string) *grapevine.Node {
	s.Helper()
	return s.start(name, grapevine.Config{}, seeds...)
}

// bare calls gossip.New and Gossip.Start for a node with one seed, and does not wait until it is ready. The settings other than
// Store, KeepInfos and Resolvers are those of the machine. If cfg has Resolvers, they replace the seed.
func (s *site) bare(name string, cfg gossip.Config, seed string) nodetest.Started {
	s.Helper()
	if cfg.Resolvers == nil {
		cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("tcp", s.address(seed)))}
	}
	n, err := s.Launch(s.address(name), func(_ context.Context, h *gossiptest.Host) (nodetest.Started, error) {
		own := h.Config()
		own.ClusterID, own.Name, own.Store, own.KeepInfos, own.Resolvers = "shop", name, cfg.Store, cfg.KeepInfos, cfg.Resolvers
		g := nodetest.New(s, own)
		return nodetest.Started{Gossip: g, StopRun: g.Start(context.Background())}, nil
	}).Wait(patience)
	s.must(err)
	return n
}

// isolate cuts the named addresses off from all others, in place of any earlier ones.
func (s *site) isolate(names ...string) {
	s.heal()
	s.heal = s.Partition(s.addresses(names...)...)
}

// healAfter ends the latest call of isolate after d.
func (s *site) healAfter(d time.Duration) { s.At(s.Now()+d, s.heal) }

func (s *site) must(err error) {
	s.Helper()
	nodetest.Must(s, err)
}

func (s *site) put(n *grapevine.Node, key string) {
	s.Helper()
	s.must(n.Put(s.Context(), key, []byte("on"), nil))
}

func (s *site) wantKey(n *grapevine.Node, key string) {
	s.Helper()
	if _, err := n.GetInfo(key); err != nil {
		s.Errorf("node %s: %v", n.Addr(), err)
	}
}

// wantText fails the test unless the text of got has all the given parts.
func (s *site) wantText(got any, parts ...string) {
	s.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			s.Errorf("got %q, want a text with %q", got, part)
		}
	}
}

func withByteLimit(bytes int64) grapevine.Config {
	return grapevine.Config{Configure: func(c *gossip.Config) { c.Limits.Bytes = bytes }}
}

// linesWith returns the lines of the log that contain part.
func linesWith(log *nodetest.Log, part string) []string {
	return slices.DeleteFunc(strings.Split(log.String(), "\n"), func(line string) bool { return !strings.Contains(line, part) })
}

// onNetwork returns the settings of a node whose name is also its address. It serves the tests that a simulation cannot run, because
// they have a manual clock or count allocations.
func onNetwork(network *gossiptest.Network, name string, seeds ...string) grapevine.Config {
	cfg := grapevine.Config{Cluster: "shop", Name: name, Transport: network.Listen(name), Logger: slog.New(slog.DiscardHandler)}
	for _, seed := range seeds {
		cfg.Seeds = append(cfg.Seeds, "mem:"+seed)
	}
	return cfg
}

// mustStart starts a node for the rest of the test.
func mustStart(t *testing.T, cfg grapevine.Config) *grapevine.Node {
	t.Helper()
	n, err := grapevine.Start(t.Context(), cfg)
	nodetest.Must(t, err)
	t.Cleanup(func() { n.Close() })
	return n
}
