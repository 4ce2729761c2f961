package lifecycletest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

func addrOf(id gossip.NodeID) transport.Addr { return transport.MakeAddr("mem", fmt.Sprint("n", id)) }

// island starts the nodes first to last as a cluster of their own, in which each has written the key "from:<id>".
// The function change, if not nil, is applied to each configuration.
func island(t *testing.T, net *gossiptest.Network, first, last gossip.NodeID, change func(*gossip.Config)) (all []*gossip.Gossip) {
	t.Helper()
	for id := first; id <= last; id++ {
		cfg := config(net, id)
		cfg.Name, cfg.Resolvers = fmt.Sprint("name", id), nil
		if id != first {
			cfg.Resolvers = []resolver.Resolver{resolver.Static(addrOf(first))}
		}
		if change != nil {
			change(&cfg)
		}
		g, stop := startStop(t, cfg)
		t.Cleanup(func() { _ = stop() }) // some tests stop a node with an error
		mustAdd(t, g, fmt.Sprint("from:", id), "v")
		all = append(all, g)
	}
	pass(10 * time.Second)
	return all
}

// joinNode makes g join the given node, and checks what Join promises.
func joinNode(t *testing.T, g *gossip.Gossip, id gossip.NodeID) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	peer, err := g.Join(ctx, addrOf(id))
	if err != nil || peer.NodeID != id || peer.Name != fmt.Sprint("name", id) || peer.Addr != addrOf(id) {
		t.Errorf("Join(%v) = %v, %v", addrOf(id), peer, err)
	}
	if _, err := g.GetNodeDescriptor(id); err != nil {
		t.Errorf("after Join(%v): %v", addrOf(id), err)
	}
}

// wantOneCluster checks that the nodes exchange their old entries, and new ones a minute later.
func wantOneCluster(t *testing.T, all ...*gossip.Gossip) {
	t.Helper()
	pass(time.Minute)
	for _, g := range all {
		mustAdd(t, g, fmt.Sprint("later:", g.GetNodeID()), time.Now().String())
	}
	now := time.Now().String()
	pass(5 * time.Second)
	for _, g := range all {
		for _, writer := range all {
			wantInfo(t, g, fmt.Sprint("from:", writer.GetNodeID()), "v")
			wantInfo(t, g, fmt.Sprint("later:", writer.GetNodeID()), now)
		}
	}
}

func dialOnly(c *gossip.Config) { c.DialOnly = true }

func TestJoinMergesClusters(t *testing.T) {
	for _, size := range []gossip.NodeID{1, 2, 8} {
		for _, maxPeers := range []int{0, 2} {
			t.Run(fmt.Sprintf("size=%d/MaxPeers=%d", size, maxPeers), func(t *testing.T) {
				shortrun.OnlyRows(t, "size=1/MaxPeers=0", "size=2/MaxPeers=2")
				bubble(t, func(t *testing.T, net *gossiptest.Network) {
					limit := func(c *gossip.Config) { c.MaxPeers = maxPeers }
					a, b := island(t, net, 1, size, limit), island(t, net, 21, 20+size, limit)
					joinNode(t, a[size-1], 21)
					wantOneCluster(t, append(a, b...)...)
				})
			})
		}
	}
}

// TestJoinOverSlowNetwork covers a dial that takes so long that the core would drop it if it went to a seed.
func TestJoinOverSlowNetwork(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := island(t, net, 1, 2, nil), island(t, net, 3, 3, nil)
		net.SetLatency(200 * time.Millisecond)
		if _, err := a[1].Join(t.Context(), addrOf(3)); err != nil {
			t.Fatal(err)
		}
		wantOneCluster(t, append(a, b...)...)
	})
}

func TestJoinOfMemberOnlyProbes(t *testing.T) {
	shortrun.Skip(t, "runs twelve nodes for a minute")
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		var mu sync.Mutex
		changes := 0
		count := func(gossip.Peer) { mu.Lock(); changes++; mu.Unlock() }
		all := island(t, net, 1, 12, func(c *gossip.Config) { c.Observer = &gossip.Observer{LinkUp: count, LinkDown: count} })
		pass(time.Minute)
		mu.Lock()
		changes = 0
		mu.Unlock()
		for id := gossip.NodeID(2); id <= 12; id++ {
			joinNode(t, all[0], id)
		}
		pass(time.Second)
		mu.Lock()
		defer mu.Unlock()
		if changes != 0 {
			t.Errorf("%d links went up or down, want 0", changes)
		}
	})
}

func TestJoinConcurrently(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := island(t, net, 1, 3, nil), island(t, net, 4, 6, nil)
		var wg sync.WaitGroup
		for i := range gossip.NodeID(30) {
			wg.Go(func() { joinNode(t, a[0], 4+i%3) })
			wg.Go(func() { joinNode(t, b[0], 1+i%3) })
		}
		wg.Wait()
		wantOneCluster(t, append(a, b...)...)
	})
}

// TestJoinIgnoresBackoff also checks that the resolvers remain in effect.
func TestJoinIgnoresBackoff(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a := island(t, net, 1, 1, func(c *gossip.Config) {
			c.Resolvers = []resolver.Resolver{resolver.Static(addrOf(2), addrOf(3))}
		})
		pass(time.Minute)
		cfg := config(net, 2)
		cfg.Name, cfg.Resolvers = "name2", nil
		b := start(t, cfg)
		mustAdd(t, b, "from:2", "v")
		begin := time.Now()
		joinNode(t, a[0], 2)
		if took := time.Since(begin); took > 50*time.Millisecond {
			t.Errorf("Join took %v, want a few round trips of 2ms", took)
		}
		c := island(t, net, 3, 3, nil)
		pass(3 * time.Minute)
		wantOneCluster(t, a[0], b, c[0])
	})
}

// TestJoinAfterRestartWithoutSeeds joins a node whose earlier incarnation is still a member, with an open link.
func TestJoinAfterRestartWithoutSeeds(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a := island(t, net, 1, 3, nil)
		net.Silence(addrOf(3))
		cfg := config(net, 33)
		cfg.NodeID, cfg.Resolvers = 3, nil
		b := start(t, cfg)
		if _, err := a[0].Join(t.Context(), addrOf(33)); err != nil {
			t.Fatal(err)
		}
		if addr, err := a[0].GetNodeIDAddress(3); err != nil || addr.String() != "n33" {
			t.Errorf("node 3 is at %v (%v), want n33", addr, err)
		}
		pass(100 * time.Millisecond)
		wantInfo(t, b, "from:1", "v")
	})
}

func TestJoinWithDialOnlyNodes(t *testing.T) {
	t.Run("from one", func(t *testing.T) {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			a, b := island(t, net, 1, 3, nil), island(t, net, 4, 6, nil)
			edge := island(t, net, 9, 9, dialOnly)[0]
			joinNode(t, edge, 1)
			wantOneCluster(t, append(a, edge)...)
			joinNode(t, edge, 4)
			wantOneCluster(t, append(append(a, b...), edge)...)
		})
	})
	t.Run("redirected to its hub", func(t *testing.T) {
		bubble(t, func(t *testing.T, net *gossiptest.Network) {
			a, hub := island(t, net, 1, 1, nil)[0], island(t, net, 2, 2, nil)[0]
			edge := island(t, net, 9, 9, dialOnly)[0]
			joinNode(t, edge, 2)
			if peer, err := a.Join(t.Context(), addrOf(9)); err != nil || peer.NodeID != 9 || !peer.DialOnly {
				t.Errorf("Join = %+v, %v, want the dial-only node 9", peer, err)
			}
			if got := a.Stats().RedirectedUs; got != 1 {
				t.Errorf("RedirectedUs = %d, want 1", got)
			}
			wantOneCluster(t, a, hub, edge)
		})
	})
}

func TestJoinErrors(t *testing.T) {
	type network = *gossiptest.Network
	other := func(change func(*gossip.Config)) func(*testing.T, network, *gossip.Gossip) {
		return func(t *testing.T, net network, _ *gossip.Gossip) { island(t, net, 2, 2, change) }
	}
	strict := func(c *gossip.Config) { c.Admission.Names = []string{"friend"} }
	for _, tt := range []struct {
		name    string
		own     func(*gossip.Config)
		prepare func(*testing.T, network, *gossip.Gossip) // sets up the address of node 2
		to      gossip.NodeID
		want    error
		refuser string // "peer", "self", or "" if the error is no RefusedError
	}{
		{name: "nothing listens", want: gossip.ErrUnreachable},
		{name: "black hole", want: gossip.ErrUnreachable, prepare: func(t *testing.T, net network, _ *gossip.Gossip) {
			island(t, net, 2, 2, nil)
			net.Partition([]transport.Addr{addrOf(2)})
		}},
		{name: "no handshake", want: gossip.ErrUnreachable, prepare: func(t *testing.T, net network, _ *gossip.Gossip) {
			mute := net.Listen("n2")
			t.Cleanup(func() { mute.Close() })
		}},
		{name: "self", to: 1, want: gossip.ErrSelf, refuser: "peer"},
		{name: "other cluster", want: gossip.ErrOtherCluster, refuser: "peer",
			prepare: other(func(c *gossip.Config) { c.ClusterID = "other" })},
		{name: "not admitted", want: gossip.ErrNotMember, refuser: "peer", prepare: other(strict)},
		{name: "not admitting", want: gossip.ErrNotMember, refuser: "self", own: strict, prepare: other(nil)},
		{name: "duplicate ID", want: gossip.ErrDuplicateNodeID, refuser: "self", prepare: func(t *testing.T, net network, _ *gossip.Gossip) {
			cfg := config(net, 2)
			cfg.NodeID, cfg.Resolvers = 1, nil
			start(t, cfg) // fails the test if the node stops with an error
		}},
		{name: "dial-only", want: gossip.ErrDialOnly, refuser: "peer", prepare: other(dialOnly)},
		{name: "banned there", want: gossip.ErrBarred, refuser: "peer", prepare: func(t *testing.T, net network, _ *gossip.Gossip) {
			if err := island(t, net, 2, 2, nil)[0].Bar(1, "test"); err != nil {
				t.Fatal(err)
			}
		}},
		{name: "banned here", want: gossip.ErrBarred, refuser: "self", prepare: func(t *testing.T, net network, g *gossip.Gossip) {
			island(t, net, 2, 2, nil)
			if err := g.Bar(2, "test"); err != nil {
				t.Fatal(err)
			}
		}},
		{name: "full hub", want: gossip.ErrLimit, refuser: "peer", own: dialOnly, prepare: func(t *testing.T, net network, _ *gossip.Gossip) {
			island(t, net, 2, 2, func(c *gossip.Config) { c.MaxDialOnlyPeers = 1 })
			joinNode(t, island(t, net, 3, 3, dialOnly)[0], 2)
		}},
		{name: "peer has left", want: gossip.ErrUnreachable, refuser: "peer", prepare: func(t *testing.T, net network, _ *gossip.Gossip) {
			if _, err := island(t, net, 2, 2, nil)[0].Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
		}},
		{name: "node has left", want: gossip.ErrStopped, prepare: func(t *testing.T, net network, g *gossip.Gossip) {
			island(t, net, 2, 2, nil)
			if _, err := g.Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net network) {
				g := island(t, net, 1, 1, tt.own)[0]
				if tt.prepare != nil {
					tt.prepare(t, net, g)
				}
				pass(time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				to := tt.to
				if to == 0 {
					to = 2
				}
				_, err := g.Join(ctx, addrOf(to))
				refuser := ""
				if refused, ok := errors.AsType[*gossip.RefusedError](err); ok {
					refuser = map[bool]string{true: "peer", false: "self"}[refused.ByPeer]
				}
				if !errors.Is(err, tt.want) || refuser != tt.refuser {
					t.Errorf("Join = %v (refused by %q), want %v (refused by %q)", err, refuser, tt.want, tt.refuser)
				}
			})
		})
	}
}

func TestJoinTriesAddressesInOrder(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := island(t, net, 1, 1, nil)[0]
		island(t, net, 2, 2, nil)
		unused := island(t, net, 3, 3, nil)[0]
		if _, err := g.Join(t.Context(), addrOf(1), addrOf(9)); !errors.Is(err, gossip.ErrSelf) || !errors.Is(err, gossip.ErrUnreachable) {
			t.Errorf("Join = %v, want the errors of both addresses", err)
		}
		if peer, err := g.Join(t.Context(), addrOf(9), addrOf(2), addrOf(3)); err != nil || peer.NodeID != 2 {
			t.Errorf("Join = %v, %v, want node 2", peer, err)
		}
		if got := unused.Stats().Accepts; got != 0 {
			t.Errorf("node 3 was dialed %d times, want 0", got)
		}
		for _, addrs := range [][]transport.Addr{nil, {addrOf(2), {}}} {
			if _, err := g.Join(t.Context(), addrs...); !errors.Is(err, gossip.ErrConfig) {
				t.Errorf("Join(%v) = %v, want ErrConfig", addrs, err)
			}
		}
	})
}

// TestJoinAbandoned checks that calls whose callers have given up make no dials later, and that a stop ends a call.
func TestJoinAbandoned(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g, stop := startStop(t, config(net, 1))
		island(t, net, 2, 2, nil)
		net.Partition([]transport.Addr{addrOf(2)})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				if _, err := g.Join(ctx, addrOf(2)); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Join = %v, want DeadlineExceeded", err)
				}
			})
		}
		wg.Wait()
		pass(time.Minute)
		if got := g.Stats().Dials; got != 4 {
			t.Errorf("Dials = %d, want 4", got)
		}
		time.AfterFunc(time.Second, func() { _ = stop() })
		if _, err := g.Join(t.Context(), addrOf(2)); !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("Join = %v, want ErrStopped", err)
		}
	})
}

// TestJoinPassesServerName checks that both dials give the transport the name that TLS must verify.
func TestJoinPassesServerName(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		island(t, net, 2, 2, nil)
		names := make(chan string, 2)
		g := island(t, net, 1, 1, func(c *gossip.Config) {
			base := c.Transport
			c.Transport = &gossipfake.Transport{Base: base, DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
				names <- to.ServerName()
				return base.Dial(ctx, addrOf(2))
			}}
		})[0]
		if _, err := g.Join(t.Context(), addrOf(2).WithServerName("db.example")); err != nil {
			t.Fatal(err)
		}
		if probe, link := <-names, <-names; probe != "db.example" || link != "db.example" {
			t.Errorf("dialed with the server names %q and %q, want db.example", probe, link)
		}
	})
}

// TestJoinWithoutNodeID joins from and to a leaf node, which has no descriptor to wait for.
func TestJoinWithoutNodeID(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		g := island(t, net, 1, 1, nil)[0]
		leaf := func(id gossip.NodeID) *gossip.Gossip {
			cfg := config(net, id)
			cfg.NodeID, cfg.Resolvers = 0, nil
			return start(t, cfg)
		}
		from, to := leaf(2), leaf(3)
		joinNode(t, from, 1)
		for range 2 {
			if peer, err := g.Join(t.Context(), addrOf(3)); err != nil || peer.NodeID != 0 || peer.Addr != addrOf(3) {
				t.Errorf("Join = %v, %v, want the leaf at n3", peer, err)
			}
		}
		pass(5 * time.Second)
		wantInfo(t, from, "from:1", "v")
		wantInfo(t, to, "from:1", "v")
	})
}

// TestJoinAcrossZones joins through a node that redirects the caller to the caller's own zone.
func TestJoinAcrossZones(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		zones := func(c *gossip.Config) { c.Zone = fmt.Sprint("zone", c.NodeID%2) }
		a, b := island(t, net, 1, 8, zones), island(t, net, 10, 10, zones)
		joinNode(t, b[0], 1)
		if got := b[0].Stats().RedirectedUs; got != 1 {
			t.Errorf("RedirectedUs = %d, want 1", got)
		}
		wantOneCluster(t, append(a, b...)...)
	})
}

// TestJoinWithoutFreeSlot joins from a node whose only outgoing link is too important to be evicted otherwise.
func TestJoinWithoutFreeSlot(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a := island(t, net, 1, 2, func(c *gossip.Config) { c.MaxPeers = map[gossip.NodeID]int{2: 1}[c.NodeID] })
		b := island(t, net, 3, 3, nil)
		joinNode(t, a[1], 3)
		wantOneCluster(t, append(a, b...)...)
	})
}
