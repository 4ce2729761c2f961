package linktest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

const unreachableWarning = "other nodes cannot reach this node"

// A site describes the addresses and firewalls of a cluster. Node i listens at "ni", and has all of those addresses as seeds.
type site struct {
	nodes      int
	advertises map[int]string // by node; the default is the listening address
	dialOnly   int            // the node that sets DialOnly, or 0
	seedless   int            // the node that has no seeds, or 0

	// route returns where a dial of a node leads: an address, "drop" or "reject". If it is nil, dials are not diverted.
	route func(from int, to string) string
}

func (s site) launch(t *testing.T, network *gossiptest.Network, i int) *nodetest.Process {
	cfg := config(network, gossip.NodeID(i))
	cfg.DialOnly, cfg.Resolvers = i == s.dialOnly, []resolver.Resolver{network.Resolver()}
	if i == s.seedless {
		cfg.Resolvers = nil
	}
	direct := cfg.Transport
	if s.route != nil {
		cfg.Transport = &nodetest.BrokenTransport{Transport: direct, OnDial: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			switch target := s.route(i, to.String()); target {
			case "drop":
				<-ctx.Done()
				return nil, ctx.Err()
			case "reject":
				return nil, errors.New("rejected\x1b[2J by a firewall")
			default:
				return direct.Dial(ctx, transport.MakeAddr("mem", target))
			}
		}}
	}
	if addr := s.advertises[i]; addr != "" {
		cfg.Transport = nodetest.Advertising{Transport: cfg.Transport, As: transport.MakeAddr("mem", addr)}
	}
	return nodetest.Launch(t, cfg)
}

func (s site) launchAll(t *testing.T, network *gossiptest.Network) (all []*nodetest.Process) {
	for i := range s.nodes {
		all = append(all, s.launch(t, network, i+1))
	}
	return all
}

// divert returns a route that leads to target if the condition holds.
func divert(target string, when func(from int, to string) bool) func(int, string) string {
	return func(from int, to string) string {
		if when(from, to) {
			return target
		}
		return to
	}
}

// anchors is the route of machines on which "ai" leads to node i, but only from that node.
func anchors(from int, to string) string {
	switch {
	case to == fmt.Sprint("a", from):
		return fmt.Sprint("n", from)
	case to[0] == 'a':
		return "drop"
	}
	return to
}

// wantUnreachable checks that exactly the nodes with the given digits report a problem with their address, and have logged it once.
func wantUnreachable(t *testing.T, all []*nodetest.Process, digits string) {
	t.Helper()
	for i, p := range all {
		err, logged := p.Status().AddressError, len(p.Log.Records(unreachableWarning, slog.LevelWarn))
		if !strings.Contains(digits, fmt.Sprint(i+1)) {
			if err != nil || logged > 0 {
				t.Errorf("node %d: AddressError = %v, with %d warnings; want neither", i+1, err, logged)
			}
			continue
		}
		if err == nil || logged != 1 {
			t.Errorf("node %d: AddressError = %v, with %d warnings; want an error and one warning", i+1, err, logged)
			continue
		}
		for _, want := range []string{"address " + p.Addr, fmt.Sprint("see this node at n", i+1), "Config.Advertise", "--dial-only"} {
			if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\x1b") {
				t.Errorf("node %d: AddressError = %q, want printable text with %q", i+1, err, want)
			}
		}
	}
}

// TestAddressCheck checks which nodes find out within 45 seconds that they cannot be dialed, and that this does not change later.
func TestAddressCheck(t *testing.T) {
	dialsOf := func(node int) func(int, string) bool { return func(from int, _ string) bool { return from == node } }
	for _, tt := range []struct {
		name string
		site site
		want string
	}{
		{"healthy", site{nodes: 3}, ""},
		{"wrong address", site{nodes: 2, seedless: 1, advertises: map[int]string{2: "void"}}, "2"},
		{"wrong address of the only seed", site{nodes: 2, seedless: 1, advertises: map[int]string{1: "void"}}, "1"},
		{"two anchors", site{nodes: 2, advertises: map[int]string{1: "a1", 2: "a2"}, route: anchors}, "12"},
		{"three anchors", site{nodes: 3, advertises: map[int]string{1: "a1", 2: "a2", 3: "a3"}, route: anchors}, "123"},
		{"address of the peer", site{nodes: 2, advertises: map[int]string{2: "n1"}}, "2"},
		{"address of a third node", site{nodes: 3, advertises: map[int]string{3: "n2"}}, "3"},
		{"every node reaches itself", site{nodes: 3, advertises: map[int]string{1: "own", 2: "own", 3: "own"},
			route: func(from int, to string) string { return strings.Replace(to, "own", fmt.Sprint("n", from), 1) }}, "123"},
		{"inbound firewall", site{nodes: 3,
			route: divert("reject", func(from int, to string) bool { return from != 3 && to == "n3" })}, "3"},
		{"closed port", site{nodes: 2, route: divert("drop", func(_ int, to string) bool { return to == "n2" })}, "2"},
		{"dial-only", site{nodes: 3, dialOnly: 3, route: divert("drop", func(_ int, to string) bool { return to == "n3" })}, ""},
		{"hub behind a load balancer", site{nodes: 2, dialOnly: 2, advertises: map[int]string{1: "a1"}, route: anchors}, ""},
		{"NAT without hairpinning", site{nodes: 3, advertises: map[int]string{3: "nat"}, route: func(from int, to string) string {
			if to == "nat" && from == 3 {
				return "drop"
			}
			return strings.Replace(to, "nat", "n3", 1)
		}}, ""},
		{"outbound firewall of the only peer", site{nodes: 2, route: divert("reject", dialsOf(1))}, ""},
		{"outbound firewall of one peer", site{nodes: 3, route: divert("drop", dialsOf(2))}, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, network *gossiptest.Network) {
				all := tt.site.launchAll(t, network)
				pass(45 * time.Second)
				wantUnreachable(t, all, tt.want)
				if !testing.Short() {
					pass(time.Minute)
					wantUnreachable(t, all, tt.want)
				}
			})
		})
	}
}

// TestAddressCheckFollowsFirewall blocks the port of a running node, which must notice when a peer restarts, and opens it
// again. The cluster must then stop dialing.
func TestAddressCheckFollowsFirewall(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		var isBlocked atomic.Bool
		s := site{nodes: 3, route: divert("drop", func(from int, to string) bool { return isBlocked.Load() && from != 3 && to == "n3" })}
		all := s.launchAll(t, network)
		pass(30 * time.Second)
		isBlocked.Store(true)
		all[0].Cancel()
		all[0] = s.launch(t, network, 1)
		pass(time.Minute)
		wantUnreachable(t, all, "3")
		isBlocked.Store(false)
		pass(30 * time.Second)
		if err, logged := all[2].Status().AddressError, all[2].Log.Count("peers can dial this node again"); err != nil || logged != 1 {
			t.Errorf("with the port open, AddressError = %v, and the recovery is logged %d times; want nil, and once", err, logged)
		}
		pass(time.Minute)
		before := network.Stats().Dials
		pass(time.Minute)
		if n := network.Stats().Dials - before; n != 0 {
			t.Errorf("the idle cluster dialed %d times in a minute, want 0", n)
		}
	})
}

// TestAddressCheckIgnoresOutages lets a partition, a short outage of all dials, and restarts overlap each phase of a check.
func TestAddressCheckIgnoresOutages(t *testing.T) {
	skipIfShort(t, "simulates a long period")
	for _, after := range []time.Duration{2, 11, 12, 18, 30} {
		bubble(t, func(t *testing.T, network *gossiptest.Network) {
			var isDown atomic.Bool
			s := site{nodes: 3, route: divert("reject", func(int, string) bool { return isDown.Load() })}
			all := s.launchAll(t, network)
			pass(after*time.Second - time.Millisecond)
			isDown.Store(true)
			pass(12 * time.Second)
			isDown.Store(false)
			network.Partition([]transport.Addr{transport.MakeAddr("mem", "n3")})
			pass(40 * time.Second)
			network.Heal()
			for i := range all {
				pass(after * time.Second)
				wantUnreachable(t, all, "")
				all[i].Cancel()
				all[i] = s.launch(t, network, i+1)
			}
			pass(40 * time.Second)
			wantUnreachable(t, all, "")
		})
	}
}

// TestAddressCheckSparesEarlierReleases checks that only a peer whose handshake lists the capability is asked.
func TestAddressCheckSparesEarlierReleases(t *testing.T) {
	for _, caps := range []wire.Caps{wire.AllCaps &^ wire.CapRoutes, wire.AllCaps} {
		bubble(t, func(t *testing.T, network *gossiptest.Network) {
			cfg := config(network, 1)
			start(t, cfg)
			link := nodetest.NewPeer(t, network).Connect(cfg.Transport.Addr())
			var isAsked atomic.Bool
			go func() {
				for frame, err := link.Recv(); err == nil; frame, err = link.Recv() {
					isAsked.CompareAndSwap(false, wire.IsRoute(frame))
				}
			}()
			hello := nodetest.Hello(func(r *gossippb.Request) { r.Hello.Capabilities = uint64(caps) })
			for range 15 {
				nodetest.Must(t, link.Send(hello))
				pass(time.Second)
			}
			if got, want := isAsked.Load(), caps.Has(wire.CapRoutes); got != want {
				t.Errorf("a peer with the capabilities %b is asked: %t, want %t", caps, got, want)
			}
		})
	}
}
