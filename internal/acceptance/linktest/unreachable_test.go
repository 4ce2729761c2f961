package linktest

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// TestMemberWithWrongAddressIsReported runs nodes that can dial out but advertise an unreachable address. A node
// that dials one must report it in Status and the log. There are four of them, because a given node might never be
// dialed.
func TestMemberWithWrongAddressIsReported(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		lost := map[gossip.NodeID]string{3: "nowhere", 6: "void", 9: "limbo", 12: "nirvana"}
		var log nodetest.Log
		var nodes []*gossip.Gossip
		for id := range gossip.NodeID(12) {
			cfg := config(network, id+1)
			cfg.Logger = log.Logger(slog.LevelDebug)
			if where := lost[cfg.NodeID]; where != "" {
				cfg.Transport = nodetest.Advertising{Transport: cfg.Transport, As: transport.MakeAddr("mem", where)}
			}
			nodes = append(nodes, start(t, cfg))
		}
		pass(5 * time.Minute)
		named := 0
		for _, g := range nodes {
			for _, a := range g.Status().Unreachable {
				named++
				if a.Addr.String() != lost[a.Node] {
					t.Errorf("node %d says that node %d does not answer: %v", g.GetNodeID(), a.Node, a)
				}
			}
		}
		const text = "live member does not respond at its advertised address"
		if n := strings.Count(log.String(), text); n == 0 || n != named {
			t.Errorf("%d nodes say that a member does not answer, and the log %d times; want the same, and some", named, n)
		}
	})
}

// certChecker is a transport that rejects one peer's certificate until it is marked valid.
type certChecker struct {
	transport.Transport
	wrong *certificate
}

type certificate struct {
	addr  transport.Addr // address of the peer that presents the certificate
	valid atomic.Bool
}

func (c certChecker) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	if to == c.wrong.addr && !c.wrong.valid.Load() {
		return nil, &tls.CertificateVerificationError{Err: errors.New("valid for localhost")}
	}
	return c.Transport.Dial(ctx, to)
}

// TestMemberWithWrongCertificateIsReported starts four nodes, three of which reject the certificate of the fourth.
// They must list it in Status.Unreachable until the certificate is valid.
func TestMemberWithWrongCertificateIsReported(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		var log nodetest.Log
		configs := make([]gossip.Config, 4)
		for i := range configs {
			configs[i] = config(network, gossip.NodeID(i+1))
			configs[i].Logger = log.Logger(slog.LevelDebug)
		}
		wrong := &certificate{addr: configs[3].Transport.Addr()}
		var nodes []*gossip.Gossip
		for _, cfg := range configs {
			cfg.Transport = certChecker{cfg.Transport, wrong}
			nodes = append(nodes, start(t, cfg))
		}
		pass(5 * time.Minute)
		named := 0
		for _, g := range nodes {
			for _, a := range g.Status().Unreachable {
				named++
				if a.Addr != wrong.addr || a.Node != 4 || !strings.Contains(a.Why, "valid for localhost") {
					t.Errorf("node %d says that node %d cannot be dialed: %v", g.GetNodeID(), a.Node, a)
				}
			}
		}
		const text = "live member advertises an address that cannot be dialed"
		if n := strings.Count(log.String(), text); n == 0 || n != named {
			t.Errorf("%d nodes say that a member cannot be dialed, and the log %d times; want the same, and some", named, n)
		}
		wrong.valid.Store(true)
		pass(2 * time.Minute)
		for _, g := range nodes {
			if all := g.Status().Unreachable; len(all) > 0 {
				t.Errorf("node %d still says, once the certificate is valid: %v", g.GetNodeID(), all)
			}
		}
	})
}

// TestMemberAtNewAddressIsReachable makes a member vanish and return at a new address while others still dial the
// old one. No node may report it as unreachable.
func TestMemberAtNewAddressIsReachable(t *testing.T) {
	shortrun.Skip(t, "simulates a long period")
	for after := range 12 {
		bubble(t, func(t *testing.T, network *gossiptest.Network) {
			var all []*nodetest.Process
			for id := range gossip.NodeID(5) {
				all = append(all, nodetest.Launch(t, config(network, id+1)))
			}
			pass(time.Minute)
			network.Silence(transport.MakeAddr("mem", "n3"))
			pass(time.Duration(after) * time.Second)
			cfg := config(network, 8)
			cfg.NodeID = 3
			all[2] = nodetest.Launch(t, cfg)
			for range 12 {
				pass(10 * time.Second)
				for _, p := range all {
					if got := p.Status().Unreachable; len(got) > 0 {
						t.Fatalf("back after %d s: the node at %s says %v", after, p.Addr, got)
					}
				}
			}
		})
	}
}

// TestAddressOfRetiredSeedIsReused removes a seed's name from DNS and starts another node at its address, with a
// certificate for a different name. The peer must stop expecting the old name and connect.
func TestAddressOfRetiredSeedIsReused(t *testing.T) {
	bubble(t, func(t *testing.T, network *gossiptest.Network) {
		seed, retired := transport.MakeAddr("mem", "n2"), new(atomic.Bool)
		cfg := config(network, 1)
		cfg.Resolvers = []resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
			if retired.Load() {
				return nil, &net.DNSError{Err: "no such host", Name: "old.example", IsNotFound: true}
			}
			return []transport.Addr{seed.WithServerName("old.example")}, nil
		})}
		good := cfg.Transport
		cfg.Transport = &gossipfake.Transport{Base: good,
			DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
				if retired.Load() && to.ServerName() == "old.example" {
					return nil, &tls.CertificateVerificationError{Err: errors.New("valid for new.example")}
				}
				return good.Dial(ctx, to.WithServerName(""))
			}}
		g := start(t, cfg)
		other := config(network, 2)
		other.Resolvers = nil
		_, stop := nodetest.Run(t, other)
		pass(10 * time.Second)
		nodetest.WantOutgoing(t, g, 2)
		stop()
		retired.Store(true)
		pass(5 * time.Minute)
		other.Transport, other.NodeID = network.Listen("n2"), 4
		start(t, other)
		pass(5 * time.Minute)
		nodetest.WantOutgoing(t, g, 4)
	})
}
