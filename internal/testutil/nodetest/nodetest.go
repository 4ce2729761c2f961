// Package nodetest holds the helpers that the tests of several packages share: nodes and clusters, recorders of logs
// and observer calls, broken plugins and hand-written peers.
//
// Unlike [gossiptest.NewNode], the functions here neither add defaults to a configuration nor wait for a node to
// join, so tests can examine both. The package must not import gRPC, because a user's "go mod tidy" loads the tests
// of every package that the user imports.
package nodetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/resolver"
)

// T is the part of [testing.TB] that [gossiptest.Sim] also implements.
type T interface {
	Helper()
	Fatal(...any)
}

// Must ends the test if err is not nil.
func Must(t T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Bubble runs f in a testing/synctest bubble, with a network that has one millisecond of latency. Because nodes
// always have timers running, a stuck test would advance fake time forever instead of deadlocking, so Bubble panics
// after a simulated month.
func Bubble(t *testing.T, f func(t *testing.T, net *gossiptest.Network)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		limit := time.AfterFunc(31*24*time.Hour, func() { panic(t.Name() + " is stuck: a simulated month has passed") })
		defer limit.Stop()
		f(t, gossiptest.NewNetwork(nil, &gossiptest.NetworkOptions{Latency: time.Millisecond}))
	})
}

// Pass advances the bubble's fake time by d and waits until all goroutines are blocked.
func Pass(d time.Duration) {
	synctest.Sleep(d)
}

// Config returns the configuration of a node of the cluster "test" that listens on net, at "n1" if id is 1. Node 1
// has no resolver.
func Config(net *gossiptest.Network, id gossip.NodeID) gossip.Config {
	cfg := gossip.Config{ClusterID: "test", Transport: net.Listen(fmt.Sprint("n", id)), NodeID: id, Seed: uint64(id)}
	if id != 1 {
		cfg.Resolvers = []resolver.Resolver{net.Resolver()}
	}
	return cfg
}

// Seeded returns cfg with a random Seed unless it has one, and prints the seed if the test fails. The node would draw
// a seed too, but only its own log would show it.
func Seeded(t testing.TB, cfg gossip.Config) gossip.Config {
	if cfg.Seed != 0 {
		return cfg
	}
	cfg.Seed = rand.Uint64() | 1
	text := fmt.Sprintf("the node with NodeID %d and Name %q had Seed %d", cfg.NodeID, cfg.Name, cfg.Seed)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(text)
		}
	})
	return cfg
}

// Seeder returns a value for grapevine.Config.Configure that calls configure, unless it is nil, and then [Seeded].
func Seeder(t testing.TB, configure func(*gossip.Config)) func(*gossip.Config) {
	return func(cfg *gossip.Config) {
		if configure != nil {
			configure(cfg)
		}
		*cfg = Seeded(t, *cfg)
	}
}

// New returns a node that has not been started. It calls [Seeded], except in a simulation, whose hosts supply seeds.
func New(t T, cfg gossip.Config) *gossip.Gossip {
	t.Helper()
	if t, ok := t.(testing.TB); ok {
		cfg = Seeded(t, cfg)
	}
	g, err := gossip.New(cfg)
	Must(t, err)
	return g
}

// Start runs a node until the test ends, and fails the test if Run returns an error. As in gossiptest, the writes that are
// lost when the test ends do not matter.
func Start(t testing.TB, cfg gossip.Config) *gossip.Gossip {
	t.Helper()
	g, stop := StartStop(t, cfg)
	t.Cleanup(func() {
		if err := stop(); err != nil && !errors.Is(err, hook.ErrLoss) {
			t.Errorf("Run of node %d: %v", cfg.NodeID, err)
		}
	})
	return g
}

// StartStop starts a node and returns it with its stop function, for tests that stop the node themselves.
func StartStop(t testing.TB, cfg gossip.Config) (g *gossip.Gossip, stop func() error) {
	t.Helper()
	g = New(t, cfg)
	stop = g.Start(t.Context())
	t.Cleanup(func() { _ = stop() }) // if the test fails before it stops the node
	return g, stop
}

// MustStop calls stop, fails the test if it returns an error, and returns how long it took.
func MustStop(t testing.TB, stop func() error) time.Duration {
	t.Helper()
	begin := time.Now()
	if err := stop(); err != nil {
		t.Errorf("stop = %v, want nil", err)
	}
	return time.Since(begin)
}

// StopUnconfirmed calls stop, and fails the test unless it reports writes that no member has confirmed.
func StopUnconfirmed(t testing.TB, stop func() error) {
	t.Helper()
	if err := stop(); !errors.Is(err, gossip.ErrTooFewPeers) {
		t.Errorf("stop = %v, want ErrTooFewPeers", err)
	}
}

// ConfigWithStore returns the configuration of a node that has the store of h. The node persists its incarnation, its peers and
// the bans, but no entries unless the caller changes KeepInfos.
func ConfigWithStore(h *gossiptest.Host) gossip.Config {
	cfg := h.Config()
	cfg.Store, cfg.KeepInfos = h.Store(), []string{"-"}
	return cfg
}

// NewCluster starts n simulated nodes from [ConfigWithStore]. If configure is not nil, it edits the configuration of each node at
// each start.
func NewCluster(s *gossiptest.Sim, n int, configure func(*gossip.Config)) *gossiptest.Cluster[*gossip.Gossip] {
	return gossiptest.NewCluster(s, n, func(h *gossiptest.Host) *gossip.Gossip {
		cfg := ConfigWithStore(h)
		if configure != nil {
			configure(&cfg)
		}
		return New(s, cfg)
	})
}

// MustAdd writes an entry that does not expire.
func MustAdd(t testing.TB, g *gossip.Gossip, key, val string) {
	t.Helper()
	Must(t, g.AddInfo(key, []byte(val), 0))
}

// WantInfo fails the test unless g has val under key. An empty val means that the key must be absent.
func WantInfo(t testing.TB, g *gossip.Gossip, key, val string) {
	t.Helper()
	got, err := g.GetInfo(key)
	if string(got) != val || (err == nil) != (val != "") {
		t.Errorf("node %d: GetInfo(%q) = %q, %v, want %q", g.GetNodeID(), key, got, err, val)
	}
}

// MustParse returns the resolver that spec describes.
func MustParse(t testing.TB, spec string) resolver.Resolver {
	t.Helper()
	r, err := resolver.Parse(spec)
	Must(t, err)
	return r
}

// Forge writes an entry under one of the node's own keys, as a faulty peer or one of an earlier release can. The node must be
// running.
func Forge(t T, g *gossip.Gossip, key, val string, ttl time.Duration) {
	t.Helper()
	_, err := hook.Of(g).Entries.Put(context.Background(), hook.Entry{Key: key, Value: []byte(val), TTL: ttl})
	Must(t, err)
}
