package networktest

import (
	"context"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// withHangingDial returns a transport that never completes a dial of the address "hang".
func withHangingDial(base transport.Transport) transport.Transport {
	return &gossipfake.Transport{Base: base, DialFunc: func(ctx context.Context, to transport.Addr) (transport.Link, error) {
		if to.String() == "hang" {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return base.Dial(ctx, to)
	}}
}

// One seed of node 2 hangs, and the only hub, node 0, cannot be reached. The other seed is the dial-only node 1, which
// answers every join but cannot admit it.
func TestJoinsBackOffWhileSeedHangs(t *testing.T) {
	for name, cutOffHub := range map[string]func(s *gossiptest.Sim, c *gossiptest.Cluster[*gossip.Gossip]){
		// Node 1 redirects each join to the hub.
		"redirected": func(s *gossiptest.Sim, _ *gossiptest.Cluster[*gossip.Gossip]) {
			s.Faults(fault.Fault{Kind: fault.Firewall, At: s.Now(), For: time.Minute, Nodes: []int{0, 2}})
		},
		// Node 1 makes node 2 its new hub, and then refuses each join as a second link.
		"already linked": func(_ *gossiptest.Sim, c *gossiptest.Cluster[*gossip.Gossip]) { c.Crash(0) },
	} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
				s.SkipCheck()
				s.Network(gossiptest.NetworkModel{DialTimeout: 100 * time.Millisecond})
				c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *gossip.Gossip {
					cfg := h.Config()
					at := func(address string) transport.Addr {
						return transport.MakeAddr(cfg.Transport.Addr().Network(), address)
					}
					seeds := []transport.Addr{at("n0")}
					if h.Index() == 2 {
						seeds = []transport.Addr{at("hang"), at("n1")}
					}
					cfg.DialOnly = h.Index() == 1
					cfg.Transport, cfg.Resolvers = withHangingDial(cfg.Transport), []resolver.Resolver{resolver.Static(seeds...)}
					return nodetest.New(s, cfg)
				})
				s.RunFor(2 * time.Second)
				c.Crash(2)
				cutOffHub(s, c)
				s.RunFor(time.Second)
				c.Start(2)
				s.RunFor(10 * time.Second)
				if n := c.App(2).Stats().Dials; n < 4 || n > 60 {
					s.Errorf("the node dials %d times in 10 s, want 4 to 60", n)
				}
			})
		})
	}
}
