package linktest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

const unreachableWarning = "other nodes cannot reach this node"

// A site describes the addresses and firewalls of a cluster. Node i listens at "ni", and has all of those addresses as seeds.
type site struct {
	nodes      int
	advertises map[int]string // by node; the default is the listening address
	dialOnly   []int          // the nodes that set DialOnly
	seedless   []int          // the nodes that have no seeds

	// route returns where a dial of a node leads: an address, "drop" or "reject". If it is nil, dials are not diverted.
	route func(from int, to string) string
}

// A siteNode is a node of a site, with its log and the address that it advertises.
type siteNode struct {
	*gossip.Gossip
	log  *nodetest.Log
	addr string
}

type siteNodes = *gossiptest.Cluster[siteNode]

// run starts the nodes of the site in a simulation, and calls f.
func (st site) run(t *testing.T, f func(s *gossiptest.Sim, c siteNodes)) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) { f(s, gossiptest.NewCluster(s, st.nodes, st.newNode)) })
}

func (st site) newNode(h *gossiptest.Host) siteNode {
	i, cfg := h.Index(), h.Config()
	cfg.Interval, cfg.DialOnly = 0, slices.Contains(st.dialOnly, i)
	if slices.Contains(st.seedless, i) {
		cfg.Resolvers = nil
	}
	direct, addr := cfg.Transport, cmp.Or(st.advertises[i], h.String())
	cfg.Transport = &gossipfake.Transport{
		Base:     direct,
		AddrFunc: func() transport.Addr { return transport.MakeAddr("sim", addr) },
		DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
			target := to.String()
			if st.route != nil {
				target = st.route(i, target)
			}
			switch target {
			case "drop":
				<-ctx.Done()
				return nil, ctx.Err()
			case "reject":
				return nil, errors.New("rejected\x1b[2J by a firewall")
			}
			return direct.Dial(ctx, transport.MakeAddr("sim", target))
		},
	}
	log := recordLog(&cfg)
	return siteNode{nodetest.New(h.Sim(), cfg), log, addr}
}

func restart(c siteNodes, i int) {
	_ = c.Stop(i) // the node may be cut off
	c.Start(i)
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
func wantUnreachable(s *gossiptest.Sim, c siteNodes, digits string) {
	s.Helper()
	for i := range c.Len() {
		p := c.App(i)
		err, logged := p.Status().AddressError, len(p.log.Records(unreachableWarning, slog.LevelWarn))
		if !strings.Contains(digits, fmt.Sprint(i)) {
			if err != nil || logged > 0 {
				s.Errorf("node %d: AddressError = %v, with %d warnings; want neither", i, err, logged)
			}
			continue
		}
		if err == nil || logged != 1 {
			s.Errorf("node %d: AddressError = %v, with %d warnings; want an error and one warning", i, err, logged)
			continue
		}
		for _, want := range []string{"address " + p.addr, fmt.Sprint("see this node at n", i), "Config.Advertise", "--dial-only"} {
			if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\x1b") {
				s.Errorf("node %d: AddressError = %q, want printable text with %q", i, err, want)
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
		{"wrong address", site{nodes: 2, seedless: []int{0}, advertises: map[int]string{1: "void"}}, "1"},
		{"wrong address of the only seed", site{nodes: 2, seedless: []int{0}, advertises: map[int]string{0: "void"}}, "0"},
		{"two anchors", site{nodes: 2, advertises: map[int]string{0: "a0", 1: "a1"}, route: anchors}, "01"},
		{"three anchors", site{nodes: 3, advertises: map[int]string{0: "a0", 1: "a1", 2: "a2"}, route: anchors}, "012"},
		{"address of the peer", site{nodes: 2, advertises: map[int]string{1: "n0"}}, "1"},
		{"address of a third node", site{nodes: 3, advertises: map[int]string{2: "n1"}}, "2"},
		{"every node reaches itself", site{nodes: 3, advertises: map[int]string{0: "own", 1: "own", 2: "own"},
			route: func(from int, to string) string { return strings.Replace(to, "own", fmt.Sprint("n", from), 1) }}, "012"},
		{"inbound firewall", site{nodes: 3,
			route: divert("reject", func(from int, to string) bool { return from != 2 && to == "n2" })}, "2"},
		{"closed port", site{nodes: 2, route: divert("drop", func(_ int, to string) bool { return to == "n1" })}, "1"},
		{"dial-only", site{nodes: 3, dialOnly: []int{2}, route: divert("drop", func(_ int, to string) bool { return to == "n2" })}, ""},
		{"hub behind a load balancer", site{nodes: 2, dialOnly: []int{1}, advertises: map[int]string{0: "a0"}, route: anchors}, ""},
		{"NAT without hairpinning", site{nodes: 3, advertises: map[int]string{2: "nat"}, route: func(from int, to string) string {
			if to == "nat" && from == 2 {
				return "drop"
			}
			return strings.Replace(to, "nat", "n2", 1)
		}}, ""},
		{"outbound firewall of the only peer", site{nodes: 2, route: divert("reject", dialsOf(0))}, ""},
		{"outbound firewall of one peer", site{nodes: 3, route: divert("drop", dialsOf(1))}, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			shortrun.OnlyRows(t, "wrong address", "address of a third node", "inbound firewall", "outbound firewall of the only peer")
			tt.site.run(t, func(s *gossiptest.Sim, c siteNodes) {
				s.RunFor(45 * time.Second)
				wantUnreachable(s, c, tt.want)
				s.RunFor(shortrun.Size(time.Minute, 0))
				wantUnreachable(s, c, tt.want)
			})
		})
	}
}

// TestAddressCheckFollowsFirewall blocks the port of a running node, which must notice when a peer restarts, and opens it
// again. The cluster must then stop dialing.
func TestAddressCheckFollowsFirewall(t *testing.T) {
	var dials atomic.Int64
	st := site{nodes: 3, route: func(_ int, to string) string {
		dials.Add(1)
		return to
	}}
	st.run(t, func(s *gossiptest.Sim, c siteNodes) {
		s.RunFor(30 * time.Second)
		open := s.Impose(fault.Fault{Kind: fault.Firewall, Nodes: []int{2}})
		restart(c, 0)
		s.RunFor(time.Minute)
		wantUnreachable(s, c, "2")
		open()
		s.RunFor(30 * time.Second)
		if err, logged := c.App(2).Status().AddressError, c.App(2).log.Count("peers can dial this node again"); err != nil || logged != 1 {
			s.Errorf("with the port open, AddressError = %v, and the recovery is logged %d times; want nil, and once", err, logged)
		}
		s.RunFor(time.Minute)
		dials.Store(0)
		s.RunFor(time.Minute)
		if n := dials.Load(); n != 0 {
			s.Errorf("the idle cluster dialed %d times in a minute, want 0", n)
		}
	})
}

// TestAddressCheckIgnoresOutages lets a partition, a short outage of all dials, and restarts overlap each phase of a check.
func TestAddressCheckIgnoresOutages(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	for _, after := range []time.Duration{2, 11, 12, 18, 30} {
		var isDown atomic.Bool
		st := site{nodes: 3, route: divert("reject", func(int, string) bool { return isDown.Load() })}
		st.run(t, func(s *gossiptest.Sim, c siteNodes) {
			s.RunFor(after*time.Second - time.Millisecond)
			isDown.Store(true)
			s.RunFor(12 * time.Second)
			isDown.Store(false)
			c.Partition(2)
			s.RunFor(40 * time.Second)
			c.Heal()
			for i := range c.Len() {
				s.RunFor(after * time.Second)
				wantUnreachable(s, c, "")
				restart(c, i)
			}
			s.RunFor(40 * time.Second)
			wantUnreachable(s, c, "")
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
