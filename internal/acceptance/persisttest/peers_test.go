package persisttest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

const peersKey = "gossip.peers"

// TestRestartWithoutDiscovery restarts a node at a new address while its resolvers return nothing useful. It must
// rejoin through its persisted peer addresses.
func TestRestartWithoutDiscovery(t *testing.T) {
	silent := resolver.Func(func(ctx context.Context) ([]transport.Addr, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
	for _, tt := range []struct {
		name     string
		resolver func(own transport.Addr) []resolver.Resolver
		in       time.Duration
	}{
		{name: "fails", resolver: func(transport.Addr) []resolver.Resolver {
			return []resolver.Resolver{nodetest.FailingResolver}
		}, in: time.Second},
		{name: "does not answer", resolver: func(transport.Addr) []resolver.Resolver {
			return []resolver.Resolver{silent}
		}, in: 6 * time.Second},
		{name: "names no address", resolver: func(transport.Addr) []resolver.Resolver {
			return []resolver.Resolver{resolver.Static()}
		}, in: 2 * time.Second},
		{name: "names the node itself", resolver: func(own transport.Addr) []resolver.Resolver {
			return []resolver.Resolver{resolver.Static(own)}
		}, in: 2 * time.Second},
		{name: "no resolver", resolver: func(transport.Addr) []resolver.Resolver {
			return nil
		}, in: 2 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				a := start(t, config(net, 1))
				start(t, config(net, 2))
				store := new(storage.Memory)
				cfg := config(net, 3)
				cfg.Store = store
				_, stop := nodetest.Run(t, cfg)
				pass(10 * time.Second)
				stop()
				pass(time.Minute)

				cfg.Transport = net.Listen("elsewhere")
				cfg.Resolvers = tt.resolver(cfg.Transport.Addr())
				mustAdd(t, a, "k", "v")
				g := start(t, cfg)
				pass(tt.in)
				wantInfo(t, g, "k", "v")
				if s := g.Status(); !hook.Of(g).IsConnected() {
					t.Errorf("Status = %+v, want it ready", s)
				}
			})
		})
	}
}

// TestStoreWithoutPeers starts a node on a Store that has only an incarnation. The node must use it without
// a warning.
func TestStoreWithoutPeers(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		last := uint64(time.Now().Add(time.Hour).UnixNano())
		store := new(storage.Memory)
		if err := store.Put(t.Context(), "gossip.incarnation", fmt.Append(nil, last)); err != nil {
			t.Fatal(err)
		}
		cfg := config(net, 1)
		cfg.Store = store
		cfg.Resolvers = []resolver.Resolver{nodetest.FailingResolver}
		var log nodetest.Log
		cfg.Logger = log.Logger(slog.LevelDebug)
		g := start(t, cfg)
		start(t, config(net, 2))
		pass(10 * time.Second)
		s := g.Status()
		if !hook.Of(g).IsConnected() || s.Incarnation <= last || s.Incarnation > last+1<<20 {
			t.Errorf("Status = %+v, want it ready with an incarnation soon after %d", s, last)
		}
		if strings.Contains(log.String(), "peer addresses") {
			t.Errorf("the log has a warning:\n%s", &log)
		}
		if keys := storedValues(t, store, fmt.Sprint(selfPrefix, s.Incarnation, ".")); len(keys) != 1 {
			t.Errorf("the store has %d keys for incarnation %d, want 1", len(keys), s.Incarnation)
		}
	})
}

// dialCounter wraps the transport in cfg and returns a counter of its dials to the given address.
func dialCounter(cfg *gossip.Config, to string) *atomic.Int64 {
	dials := new(atomic.Int64)
	good := cfg.Transport
	cfg.Transport = &gossipfake.Transport{Base: good,
		DialFunc: func(ctx context.Context, addr transport.Addr) (transport.Link, error) {
			if addr.String() == to {
				dials.Add(1)
			}
			return good.Dial(ctx, addr)
		}}
	return dials
}

// storePeers returns a Store that holds the given peer addresses, as if from an earlier run.
func storePeers(t *testing.T, addrs ...string) *storage.Memory {
	t.Helper()
	store := new(storage.Memory)
	var peers []string
	for _, a := range addrs {
		peers = append(peers, fmt.Sprintf(`{"network":"mem","address":%q}`, a))
	}
	record := `{"version":1,"peers":[` + strings.Join(peers, ",") + `]}`
	if err := store.Put(t.Context(), peersKey, []byte(record)); err != nil {
		t.Fatal(err)
	}
	return store
}

// withoutSeeds returns a stored record of peers without the hashes of the seeds.
func withoutSeeds(value []byte) string {
	return regexp.MustCompile(`,"seeds":\{.*?\}`).ReplaceAllString(string(value), "")
}

// TestStoredPeersAreDialedOnlyWithoutSeeds checks that the peers in a record without hashes of the
// seeds are dialed only if the resolvers return no seed, and that a node never dials its own address.
func TestStoredPeersAreDialedOnlyWithoutSeeds(t *testing.T) {
	for _, tt := range []struct {
		name      string
		resolvers []resolver.Resolver
		first     bool // stored peers are dialed in the first minute
		later     bool // stored peers are dialed after that
	}{
		{name: "live seed", resolvers: []resolver.Resolver{resolver.Static(transport.MakeAddr("mem",
			"n1"))}},
		{name: "dead seed", resolvers: []resolver.Resolver{resolver.Static(transport.MakeAddr("mem",
			"n9"))}},
		{name: "failing resolver and dead seed",
			resolvers: []resolver.Resolver{nodetest.FailingResolver,
				resolver.Static(transport.MakeAddr("mem", "n9"))}},
		{name: "no seed", resolvers: []resolver.Resolver{resolver.Static()}, first: true},
		{name: "failing resolver", resolvers: []resolver.Resolver{nodetest.FailingResolver}, first: true,
			later: true},
	} {
		runRow(t, tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				start(t, config(net, 1))
				cfg := config(net, 2)
				cfg.Resolvers = tt.resolvers
				cfg.Store = storePeers(t, "gone", "n2")
				gone, itself := dialCounter(&cfg, "gone"), dialCounter(&cfg, "n2")
				start(t, cfg)
				pass(70 * time.Second)
				if got := gone.Swap(0) > 0; got != tt.first {
					t.Errorf("stored peers are dialed at first: %v, want %v", got, tt.first)
				}
				pass(10 * time.Minute)
				if got := gone.Load() > 0; got != tt.later {
					t.Errorf("stored peers are dialed later: %v, want %v", got, tt.later)
				}
				if itself.Load() > 0 {
					t.Error("the node dials itself")
				}
			})
		})
	}
}

// TestStoredPeersAreForgottenAfterFirstLink persists two peers, of which only one comes back, while the resolver
// always fails. The node must stop dialing the other a minute after its first link.
func TestStoredPeersAreForgottenAfterFirstLink(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		cfg := config(net, 2)
		cfg.Resolvers = []resolver.Resolver{nodetest.FailingResolver}
		cfg.Store = storePeers(t, "gone", "n1")
		gone := dialCounter(&cfg, "gone")
		g := start(t, cfg)
		pass(time.Minute)
		start(t, config(net, 1))
		pass(20 * time.Second)
		if got := g.Outgoing(); !slices.Equal(got, []gossip.NodeID{1}) {
			t.Fatalf("Outgoing = %v, want node 1", got)
		}
		pass(time.Minute)
		gone.Store(0)
		pass(10 * time.Minute)
		if got := gone.Load(); got != 0 {
			t.Errorf("a stored peer was dialed %d times after it should have been dropped, want 0", got)
		}
	})
}

// TestStoredPeersAfterLongOutage restarts two nodes without resolvers during a two-minute partition, and fails
// their first read of the persisted peers. They must connect once the partition heals.
func TestStoredPeersAfterLongOutage(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(2) {
			cfg := config(net, id+1)
			peers, failed := storePeers(t, fmt.Sprint("n", 2-id)), false
			cfg.Resolvers, cfg.Store = nil, &gossipfake.Store{Base: peers,
				GetFunc: func(ctx context.Context, key string) ([]byte, error) {
					if key == peersKey && !failed {
						failed = true
						return nil, errors.New("disk busy")
					}
					return peers.Get(ctx, key)
				}}
			nodes = append(nodes, start(t, cfg))
		}
		one, two := []transport.Addr{transport.MakeAddr("mem", "n1")}, []transport.Addr{transport.MakeAddr("mem", "n2")}
		net.Partition(one, two)
		pass(2 * time.Minute)
		net.Heal()
		pass(2 * time.Minute)
		nodetest.WantMembers(t, nodes...)
	})
}

// TestStoredPeersMergeClusters starts a node that is immediately dialed by another. It must still dial its
// persisted peers, which are the only way to the rest of the cluster.
func TestStoredPeersMergeClusters(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := start(t, config(net, 1))
		cfg := config(net, 2)
		cfg.Resolvers, cfg.Store = nil, storePeers(t, "n1")
		start(t, cfg)
		cfg = config(net, 3)
		cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "n2"))}
		mustAdd(t, start(t, cfg), "k", "v")
		pass(3 * time.Second)
		wantInfo(t, g, "k", "v")
	})
}

// TestUnreadableStoredPeersAreIgnored checks that a node with an invalid record of peer addresses starts anyway and
// logs the problem once.
func TestUnreadableStoredPeersAreIgnored(t *testing.T) {
	many := `{"version":1,"peers":[` + strings.Repeat(`{"network":"mem","address":"x"},`,
		16) + `{"network":"mem","address":"x"}]}`
	for _, tt := range []struct{ name, value, want string }{
		{name: "empty", value: "", want: "unexpected end"},
		{name: "no JSON", value: "\x00\xff", want: "invalid character"},
		{name: "of a later format", value: `{"version":2,"peers":{}}`, want: "peers"},
		{name: "of a later format, alike", value: `{"version":2}`, want: "version 2"},
		{name: "too many", value: many, want: "17 peers"},
		{name: "too long", value: strings.Repeat(" ", 1<<15) + "{}", want: "bytes exceed the limit"},
		{name: "no address", value: `{"version":1,"peers":[{"network":"mem"}]}`,
			want: "bad address"},
		{name: "long address", value: `{"version":1,"peers":[{"address":"` + strings.Repeat("x",
			300) + `"}]}`, want: "bad address"},
	} {
		runRow(t, tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				store := new(storage.Memory)
				if err := store.Put(t.Context(), peersKey, []byte(tt.value)); err != nil {
					t.Fatal(err)
				}
				cfg := config(net, 1)
				cfg.Store = store
				cfg.Resolvers = []resolver.Resolver{resolver.Static()}
				var log nodetest.Log
				cfg.Logger = log.Logger(slog.LevelDebug)
				g := start(t, cfg)
				pass(10 * time.Minute)
				if s := g.Status(); !hook.Of(g).IsConnected() {
					t.Errorf("Status = %+v, want it ready", s)
				}
				if got := strings.Count(log.String(),
					"failed to load persisted peer addresses"); got != 1 ||
					!strings.Contains(log.String(), tt.want) {
					t.Errorf("%d log lines, want 1 with %q:\n%s", got, tt.want, &log)
				}
			})
		})
	}
}

// peersStore is a Store that counts reads and writes of the peer addresses.
type peersStore struct {
	storage.Memory
	gets, puts atomic.Int64
	put        func(ctx context.Context) error // if not nil, replaces writes of the peer addresses
}

func (s *peersStore) Get(ctx context.Context, key string) ([]byte, error) {
	if key == peersKey {
		s.gets.Add(1)
	}
	return s.Memory.Get(ctx, key)
}

func (s *peersStore) Put(ctx context.Context, key string, value []byte) error {
	if key != peersKey {
		return s.Memory.Put(ctx, key, value)
	}
	s.puts.Add(1)
	if s.put != nil {
		return s.put(ctx)
	}
	return s.Memory.Put(ctx, key, value)
}

// TestPeersAreStoredRarely checks that peer addresses are persisted about once a minute under churn, and not at all
// while nothing changes.
func TestPeersAreStoredRarely(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := new(peersStore)
		cfg := config(net, 1)
		cfg.Store = store
		cfg.Resolvers = []resolver.Resolver{net.Resolver()}
		start(t, cfg)
		start(t, config(net, 2))
		for i := range 60 {
			_, stop := nodetest.Run(t, config(net, gossip.NodeID(3+i)))
			pass(10 * time.Second)
			stop()
		}
		if got := store.puts.Load(); got < 5 || got > 11 {
			t.Errorf("%d writes in 10 minutes of changes, want about 10", got)
		}
		pass(2 * time.Minute)
		store.puts.Store(0)
		pass(time.Hour)
		if got := store.puts.Load(); got != 0 {
			t.Errorf("%d writes without a change, want 0", got)
		}
		value, err := store.Memory.Get(t.Context(), peersKey)
		if want := `{"version":1,"peers":[{"network":"mem","address":"n2"}]}`; err != nil ||
			withoutSeeds(value) != want {
			t.Errorf("the store has %s, %v, want %s", value, err, want)
		}
		if got := store.gets.Load(); got > 1 {
			t.Errorf("the stored peers were read %d times, want once at most", got)
		}
	})
}

// TestOwnAddressIsNotStored checks that a node does not persist its own address when a peer advertises it.
func TestOwnAddressIsNotStored(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := new(peersStore)
		cfg := config(net, 1)
		cfg.Store = store
		cfg.Resolvers = []resolver.Resolver{resolver.Static(transport.MakeAddr("mem", "n2"))}
		other := config(net, 2)
		other.Transport = nodetest.Advertising{Transport: other.Transport, As: cfg.Transport.Addr()}
		other.Resolvers = nil
		start(t, other)
		g := start(t, cfg)
		third := config(net, 3)
		third.Resolvers = cfg.Resolvers
		start(t, third)
		pass(10 * time.Minute)
		if got := len(g.Status().Links); got != 2 {
			t.Fatalf("the node has %d links, want 2", got)
		}
		value, err := store.Memory.Get(t.Context(), peersKey)
		if want := `{"version":1,"peers":[{"network":"mem","address":"n3"}]}`; err != nil ||
			withoutSeeds(value) != want {
			t.Errorf("the store has %s, %v, want %s", value, err, want)
		}
	})
}

// TestStoredPeersSurviveLossOfAllLinks stops a node's only peer. The node must keep the persisted address, which it
// needs after a restart.
func TestStoredPeersSurviveLossOfAllLinks(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		store := new(peersStore)
		cfg := config(net, 1)
		cfg.Store = store
		start(t, cfg)
		_, stop := nodetest.Run(t, config(net, 2))
		pass(time.Minute)
		stop()
		pass(10 * time.Minute)
		if value, err := store.Memory.Get(t.Context(), peersKey); err != nil ||
			!strings.Contains(string(value), `"n2"`) {
			t.Errorf("the store has %s, %v, want node 2", value, err)
		}
	})
}

// TestStoreErrorsForPeersAreHarmless makes writes of peer addresses fail, block or panic. The node must keep
// replicating.
func TestStoreErrorsForPeersAreHarmless(t *testing.T) {
	for _, tt := range []struct {
		name   string
		put    func(ctx context.Context) error
		errors uint64
	}{
		{name: "fails", put: func(context.Context) error {
			return errors.New("disk full")
		}, errors: 10},
		{name: "hangs", put: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }, errors: 6},
		{name: "panics", put: func(context.Context) error { panic("no disk") }, errors: 10},
	} {
		runRow(t, tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *gossiptest.Network) {
				a := start(t, config(net, 1))
				cfg := config(net, 2)
				cfg.Store = &peersStore{put: tt.put}
				g := start(t, cfg)
				pass(10 * time.Minute)
				if got := g.Stats().StoreErrors; got != tt.errors {
					t.Errorf("%d errors in 10 minutes, want %d", got, tt.errors)
				}
				mustAdd(t, a, "k", "v")
				pass(time.Second)
				wantInfo(t, g, "k", "v")
			})
		})
	}
}
