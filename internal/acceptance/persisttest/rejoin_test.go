package persisttest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

const copyWarning = "although the seeds have changed"

// fixed returns a resolver for each of the given hosts, as for seeds that are written as addresses.
func fixed(hosts ...string) (all []resolver.Resolver) {
	for _, host := range hosts {
		all = append(all, resolver.Static(transport.MakeAddr("mem", host+":1")))
	}
	return all
}

// dns returns a resolver that acts like the seed name:1, and finds the given hosts. Without hosts, its lookup fails.
func dns(name string, hosts ...string) []resolver.Resolver {
	return []resolver.Resolver{resolver.Func(func(context.Context) (addrs []transport.Addr, err error) {
		for _, host := range hosts {
			addrs = append(addrs, transport.MakeAddr("mem", host+":1").WithServerName(name))
		}
		if len(hosts) == 0 {
			err = &resolver.LookupError{Addrs: []transport.Addr{transport.MakeAddr("tcp", name+":1")},
				Err: &net.DNSError{Name: name, Err: "server misbehaving"}}
		}
		return addrs, err
	})}
}

var failing = []resolver.Resolver{nodetest.FailingResolver}

// A restart is a cluster of a seed, a peer that has the entry "k", and a node with a store, which is the subject of a test.
// Each of them is at the host of that name.
type restart struct {
	t                        *testing.T
	net                      *gossiptest.Network
	store                    storage.Store
	node                     *gossip.Gossip
	log                      *nodetest.Log // the log of the node's latest run
	stop, stopSeed, stopPeer func()
}

// newRestart starts the cluster, with the given seeds for the node, and waits until the node has stored its peers.
func newRestart(t *testing.T, net *gossiptest.Network, seeds []resolver.Resolver) *restart {
	r := &restart{t: t, net: net, store: new(storage.Memory)}
	_, r.stopSeed = nodetest.Run(t, r.config(1, "seed", nil))
	r.startPeer()
	r.start(r.config(3, "node", seeds))
	pass(10 * time.Second)
	return r
}

func (r *restart) config(id gossip.NodeID, host string, seeds []resolver.Resolver) gossip.Config {
	listener := r.net.Listen(host + ":1")
	withoutNames := &gossipfake.Transport{Base: listener,
		DialFunc: func(ctx context.Context, addr transport.Addr) (transport.Link, error) {
			return listener.Dial(ctx, addr.WithServerName(""))
		}}
	return gossip.Config{ClusterID: "test", NodeID: id, Seed: uint64(id), Transport: withoutNames, Resolvers: seeds}
}

func (r *restart) startPeer() {
	var peer *gossip.Gossip
	peer, r.stopPeer = nodetest.Run(r.t, r.config(2, "peer", fixed("seed")))
	mustAdd(r.t, peer, "k", "v")
}

// start runs the node on its store.
func (r *restart) start(cfg gossip.Config) {
	cfg.Store = r.store
	if cfg.KeepInfos == nil {
		cfg.KeepInfos = []string{"-"} // the node has an entry only if it has joined
	}
	r.log = nodetest.RecordLog(&cfg)
	r.node, r.stop = nodetest.Run(r.t, cfg)
}

// stopWithSeed stops the node and then the seed, so that only the peer is left.
func (r *restart) stopWithSeed() {
	r.stop()
	r.stopSeed()
	pass(10 * time.Second)
}

// waitJoined returns the result of WaitJoined, and how long it took.
func (r *restart) waitJoined() (joined bool, took time.Duration) {
	r.t.Helper()
	began := time.Now()
	joined, err := hook.Of(r.node).WaitJoined(r.t.Context())
	if err != nil {
		r.t.Fatalf("WaitJoined: %v", err)
	}
	return joined, time.Since(began)
}

func (r *restart) hasEntry() bool {
	_, err := r.node.GetInfo("k")
	return err == nil
}

// delayDials makes the dials to the given hosts take the time d.
func delayDials(cfg *gossip.Config, d time.Duration, hosts ...string) {
	good := cfg.Transport
	cfg.Transport = &gossipfake.Transport{Base: good,
		DialFunc: func(ctx context.Context, addr transport.Addr) (transport.Link, error) {
			if slices.Contains(hosts, strings.TrimSuffix(addr.String(), ":1")) {
				select {
				case <-time.After(d):
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}
			return good.Dial(ctx, addr)
		}}
}

// TestRestartWhileSeedIsDown restarts a node at another address, where its former peer cannot find it.
func TestRestartWhileSeedIsDown(t *testing.T) {
	for _, tt := range []struct {
		name          string
		before, after []resolver.Resolver // the default is the seed's address
		change        func(*gossip.Config)
		joins, warns  bool
	}{
		{name: "same seed", joins: true},
		{name: "silent seed", change: func(c *gossip.Config) { delayDials(c, time.Hour, "seed") }, joins: true},
		{name: "distant peer", change: func(c *gossip.Config) { delayDials(c, 600*time.Millisecond, "peer") }, joins: true},
		{name: "dial-only", change: func(c *gossip.Config) { c.DialOnly = true }, joins: true},
		{name: "seeds in another order", before: fixed("seed", "gone"), after: fixed("gone", "seed", "gone"), joins: true},
		{name: "name has more addresses", before: dns("db", "seed"), after: dns("db", "gone", "seed"), joins: true},
		{name: "name has fewer addresses", before: dns("db", "seed", "gone"), after: dns("db", "gone"), joins: true},
		{name: "second resolver fails", before: fixed("seed", "gone"),
			after: slices.Concat(fixed("seed"), failing), joins: true},
		{name: "second resolver has recovered", before: slices.Concat(fixed("seed"), failing), after: fixed("seed", "gone"), joins: true},

		{name: "other seed", after: fixed("gone")},
		{name: "additional seed", after: fixed("seed", "gone")},
		{name: "same name in another deployment", before: dns("db", "seed"), after: dns("db", "gone")},
		{name: "other cluster ID", change: func(c *gossip.Config) { c.ClusterID = "other" }},
		{name: "no cluster ID", change: func(c *gossip.Config) { c.ClusterID = "" }},

		{name: "DNS is down", before: dns("db.", "seed"), after: dns("DB"), joins: true},
		{name: "DNS lags", before: dns("db", "seed"), after: dns("db", "moved"), joins: true},
		{name: "resolver fails without names", after: failing, joins: true},

		{name: "copy with a name that is not found", before: dns("db", "seed"), after: dns("staging"), joins: true, warns: true},
		{name: "copy with a name for itself", before: dns("db", "seed"), after: dns("staging", "moved"), joins: true, warns: true},
		{name: "copy with its own address", after: fixed("moved"), joins: true, warns: true},
	} {
		runRow(t, tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				orSeed := func(seeds []resolver.Resolver) []resolver.Resolver {
					if seeds == nil {
						return fixed("seed")
					}
					return seeds
				}
				r := newRestart(t, net, orSeed(tt.before))
				r.stopWithSeed()
				cfg := r.config(3, "moved", orSeed(tt.after))
				if tt.change != nil {
					tt.change(&cfg)
				}
				dials := dialCounter(&cfg, "peer:1")
				r.start(cfg)

				// Whether the node finds that it is alone before a distant peer has answered depends on the jitter of its dials.
				pass(3 * time.Second)
				if r.hasEntry() != tt.joins {
					t.Fatalf("after 3s, has the entry = %v, want %v", r.hasEntry(), tt.joins)
				}
				pass(2 * time.Second)
				if err := r.node.CheckReady(); (err == nil) != tt.joins {
					t.Errorf("after 5s, CheckReady = %v, want the node to be ready only if it has joined", err)
				}
				if got := r.log.Count(copyWarning) > 0; got != tt.warns {
					t.Errorf("warned = %v, want %v", got, tt.warns)
				}
				pass(70 * time.Second)
				if n := dials.Load(); !tt.joins && n > 0 {
					t.Errorf("the former peer was dialed %d times, want 0", n)
				}
				if n := r.log.Count(copyWarning); n > 1 || n == 1 && !tt.warns {
					t.Errorf("%d warnings about a copy:\n%s", n, r.log)
				}
			})
		})
	}
}

// TestSilentPeersDoNotDelayStart checks that a node whose seed is down does not wait for former peers that drop packets.
// It still joins once they answer.
func TestSilentPeersDoNotDelayStart(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		r := newRestart(t, net, fixed("seed"))
		r.stopWithSeed()
		r.stopPeer()
		cfg := r.config(3, "moved", fixed("seed"))
		delayDials(&cfg, 2500*time.Millisecond, "peer")
		r.start(cfg)
		if joined, took := r.waitJoined(); joined || took > 2500*time.Millisecond {
			t.Errorf("WaitJoined = %v after %v, want false within 2.5s", joined, took)
		}
		pass(5 * time.Minute)
		r.startPeer()
		pass(15 * time.Second)
		wantInfo(t, r.node, "k", "v")
	})
}

// TestFormerPeersAreProbedOnlyAsNeeded counts the dials to a former peer that is gone.
func TestFormerPeersAreProbedOnlyAsNeeded(t *testing.T) {
	for _, isSeedDown := range []bool{false, true} {
		t.Run(fmt.Sprint("isSeedDown=", isSeedDown), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				r := newRestart(t, net, fixed("seed"))
				gone, stopGone := nodetest.Run(t, r.config(4, "gone", fixed("node")))
				pass(time.Second)
				r.stop()
				_, err := gone.Leave(t.Context())
				nodetest.Must(t, err)
				stopGone()
				if isSeedDown {
					r.stopSeed()
				}
				pass(10 * time.Second)

				cfg := r.config(3, "moved", fixed("seed"))
				dials := dialCounter(&cfg, "gone:1")
				r.start(cfg)
				pass(65 * time.Second)
				if n := dials.Swap(0); (n > 0) != isSeedDown || n > 12 {
					t.Errorf("%d dials in the first minute", n)
				}
				pass(2 * time.Minute)
				if n := dials.Load(); n > 0 {
					t.Errorf("%d dials after the first minute, want 0", n)
				}
			})
		})
	}
}

// TestStrangersAtFormerAddresses restarts a node after another cluster has taken over the address of its peer.
func TestStrangersAtFormerAddresses(t *testing.T) {
	for name, seeds := range map[string][]resolver.Resolver{"dead seed": fixed("seed"), "failing resolver": failing, "DNS is down": dns("db")} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				r := newRestart(t, net, fixed("seed"))
				r.stopWithSeed()
				r.stopPeer()
				stranger := r.config(9, "peer", nil)
				stranger.ClusterID = "other"
				start(t, stranger)
				r.start(r.config(3, "moved", seeds))
				if joined, _ := r.waitJoined(); joined {
					t.Error("the node has joined")
				}
				if r.log.Count("refuses this node") == 0 {
					t.Errorf("the refusal is not logged:\n%s", r.log)
				}
			})
		})
	}
}

// TestFormerPeerWithoutClusterID restarts two nodes whose seeds list only each other. Their former peer has no cluster ID, as while
// IDs are being rolled out, and they must still not form a cluster of their own.
func TestFormerPeerWithoutClusterID(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		r := newRestart(t, net, fixed("seed"))
		r.stopWithSeed()
		r.stopPeer()
		peer := r.config(2, "peer", nil)
		peer.ClusterID = ""
		mustAdd(t, start(t, peer), "k", "v")
		start(t, r.config(4, "other", fixed("moved", "other")))
		r.start(r.config(3, "moved", fixed("moved", "other")))
		pass(10 * time.Second)
		if !r.hasEntry() {
			t.Error("the node has not found its former peer")
		}
	})
}

// TestRefusalsBesideFormerPeers checks that two kinds of refusal still fail the start of a node that has stored peers.
func TestRefusalsBesideFormerPeers(t *testing.T) {
	for _, tt := range []struct {
		name   string
		seeds  []resolver.Resolver
		change func(peer *gossip.Config)
		want   error
	}{
		{"seed in another cluster", fixed("peer"), func(c *gossip.Config) { c.ClusterID = "other" }, gossip.ErrOtherCluster},
		{"too many origins", failing, func(c *gossip.Config) { c.Limits.Origins = 1 }, gossip.ErrLimit},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				r := newRestart(t, net, fixed("seed"))
				r.stopWithSeed()
				r.stopPeer()
				peer := r.config(2, "peer", nil)
				tt.change(&peer)
				start(t, peer)
				r.start(r.config(3, "moved", tt.seeds))
				if _, err := hook.Of(r.node).WaitJoined(t.Context()); !errors.Is(err, tt.want) {
					t.Errorf("WaitJoined = %v, want %v", err, tt.want)
				}
			})
		})
	}
}

// TestLastNodeCatchesUpBesideStranger checks that the answers from a former peer's address do not keep the only node that is left
// from using its persisted entries.
func TestLastNodeCatchesUpBesideStranger(t *testing.T) {
	for _, isItself := range []bool{false, true} {
		t.Run(fmt.Sprint("isItself=", isItself), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				r := newRestart(t, net, fixed("seed"))
				r.stop()
				cfg := r.config(3, "node", fixed("seed"))
				cfg.KeepInfos = []string{"k"}
				r.start(cfg)
				pass(10 * time.Second)
				r.stopWithSeed()
				r.stopPeer()

				stranger := r.config(9, "peer", nil)
				if isItself {
					cfg.Transport = nodetest.Advertising{Transport: stranger.Transport, As: transport.MakeAddr("mem", "moved:1")}
				} else {
					stranger.ClusterID = "other"
					start(t, stranger)
					cfg.Transport = net.Listen("moved:1")
				}
				r.start(cfg)
				pass(65 * time.Second)
				if !hook.Of(r.node).IsCaughtUp() {
					t.Error("the node has not caught up after a minute")
				}
			})
		})
	}
}

// TestSeedsChangeWhileNodeRuns gives a running node new seeds, and restarts it with them while they are down. They count as
// unchanged only if they have led to the node's cluster.
func TestSeedsChangeWhileNodeRuns(t *testing.T) {
	for _, tt := range []struct {
		name                  string
		before, during, after []resolver.Resolver
		joins                 bool
	}{
		{"seeds of another cluster", fixed("seed"), fixed("gone"), fixed("gone"), false},
		{"seeds with a member", fixed("peer"), fixed("seed"), fixed("seed"), true},
		{"new address of a name", dns("db", "seed"), dns("db", "gone"), dns("db", "gone"), true},
		{"resolver fails", fixed("seed"), failing, fixed("seed"), true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				r := newRestart(t, net, tt.before)
				r.node.SetResolvers(tt.during)
				pass(70 * time.Second)
				crashed := copyOf(t, r.store)
				r.stopWithSeed()
				r.store = crashed
				r.start(r.config(3, "moved", tt.after))
				if joined, _ := r.waitJoined(); joined != tt.joins {
					t.Errorf("joined = %v, want %v", joined, tt.joins)
				}
			})
		})
	}
}

// copyOf returns what a crash would leave of store.
func copyOf(t *testing.T, store storage.Store) storage.Store {
	t.Helper()
	return storeWith(storedValues(t, store, ""))
}

// TestRunBetweenTwoRestarts checks that a run in which the seeds are of no use changes nothing for the run after it.
func TestRunBetweenTwoRestarts(t *testing.T) {
	for _, tt := range []struct {
		name          string
		between, last []resolver.Resolver
		joins         bool
	}{
		{"DNS is down", dns("db"), dns("db", "seed"), true},
		{"resolver fails", failing, dns("db", "seed"), true},
		{"seed is down", dns("db", "seed"), dns("db", "seed"), true},
		{"copy has run alone", dns("staging", "gone"), dns("staging", "gone"), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				r := newRestart(t, net, dns("db", "seed"))
				r.stopWithSeed()
				r.start(r.config(3, "moved", tt.between))
				nodetest.Must(t, r.node.Bootstrap())
				pass(20 * time.Second)
				r.stop()
				r.start(r.config(3, "moved again", tt.last))
				if joined, _ := r.waitJoined(); joined != tt.joins {
					t.Errorf("joined = %v, want %v", joined, tt.joins)
				}
			})
		})
	}
}

// TestWarningAboutCopy starts a node with changed seeds beside its running cluster.
func TestWarningAboutCopy(t *testing.T) {
	for _, tt := range []struct {
		name          string
		before, after []resolver.Resolver
		hasNewNode    bool
		warnings      int
	}{
		{name: "no seeds", before: fixed("seed"), warnings: 1},
		{name: "new node as the seed", before: fixed("seed"), after: fixed("new"), hasNewNode: true, warnings: 1},
		{name: "list that lags", before: fixed("seed", "new"), after: fixed("new"), hasNewNode: true},
		{name: "other member as the seed", before: fixed("seed"), after: fixed("peer")},
	} {
		runRow(t, tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				r := newRestart(t, net, tt.before)
				r.stop()
				pass(10 * time.Second)
				cfg := r.config(3, "moved", tt.after)
				if tt.hasNewNode {
					start(t, r.config(4, "new", fixed("moved")))
				}
				r.start(cfg)
				pass(70 * time.Second)
				wantInfo(t, r.node, "k", "v")
				if got := r.log.Count(copyWarning); got != tt.warnings {
					t.Errorf("%d warnings, want %d:\n%s", got, tt.warnings, r.log)
				}
			})
		})
	}
}

// TestFormatOfSeedHashes checks the stored form of the seeds, which the next release must compute in the same way.
func TestFormatOfSeedHashes(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		r := newRestart(t, net, dns("db", "seed"))
		value, err := r.store.Get(t.Context(), peersKey)
		want := `{"version":1,"peers":[{"network":"mem","address":"peer:1"},{"network":"mem","address":"seed:1"}],` +
			`"seeds":{"cluster":"f5cb73c99d8b5540","names":"d11ab1bea9f79e60","addrs":["a0a7e89014215dd1"]}}`
		if err != nil || string(value) != want {
			t.Errorf("the store has %s, %v, want %s", value, err, want)
		}
	})
}
