package networktest

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// All servers die together. A dial-only node survives, and tells their successors about them. The successors have
// never had a link to the dead, and other processes respond at their addresses, so that no dial fails. The dead must
// be listed as failed all the same.
func TestDeadServersWhoseAddressesAreReused(t *testing.T) {
	const dead, witness = 6, 7
	for _, c := range []struct {
		name       string
		successors int                            // they take the first addresses, with new IDs
		zones      int                            // 0 means no labels
		stranger   func(at int, c *gossip.Config) // runs at each remaining address; nil means that nothing does
	}{
		{name: "successors at all addresses", successors: dead},
		{name: "successors in zones", successors: dead, zones: 2},
		{name: "a single successor", successors: 1},
		{name: "another cluster", successors: 2, stranger: func(_ int, c *gossip.Config) { c.ClusterID = "test" }},
		{name: "another cluster with the same IDs", successors: 2, stranger: func(at int, c *gossip.Config) {
			c.ClusterID, c.NodeID = "test", gossip.NodeID(at)
		}},
		{name: "nodes without IDs", successors: 2, stranger: func(_ int, c *gossip.Config) { c.NodeID = 0 }},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				s.configure = func(id int, cfg *gossip.Config) {
					cfg.DialOnly, cfg.Resolvers = id == witness, seeds(1)
					if c.zones > 0 {
						cfg.Zone = fmt.Sprint(id % c.zones)
					}
					if id > 200 {
						cfg.Resolvers = nil
						c.stranger(id-200, cfg)
					}
				}
				all := s.grow(1, witness)
				s.kill(all[:dead]...)
				alive := all[dead:]
				for at := 1; at <= dead; at++ {
					if at <= c.successors {
						alive = append(alive, s.startAt(100+at, at))
					} else if c.stranger != nil {
						s.startAt(200+at, at)
					}
				}
				within(t, 30*time.Second, "the dead are listed as failed", func() error { return living(alive...) })
				s.noAlarms()
			})
		})
	}
}

// balancerID is the machine of the load balancer.
const balancerID = 0

// A balancer forwards connections to its backends in turn.
type balancer struct {
	*site
	host     *gossiptest.Host
	listener net.Listener
	backends []int
}

func (b balancer) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	context.AfterFunc(ctx, func() { b.listener.Close() })
	forward := func(to, from net.Conn) {
		defer context.AfterFunc(ctx, func() { from.Close() })()
		_, _ = io.Copy(to, from)
		to.Close()
	}
	for i := 0; ; i++ {
		front, err := b.listener.Accept()
		if err != nil {
			return nil
		}
		wg.Go(func() {
			back, err := b.dial(ctx, b.host, address(b.backends[i%len(b.backends)]).String())
			if err != nil {
				front.Close()
				return
			}
			wg.Go(func() { forward(back, front) })
			forward(front, back)
		})
	}
}

// balance starts a load balancer for the given servers.
func (s *site) balance(backends ...int) *gossiptest.Process[balancer] {
	s.plug(balancerID)
	return s.Launch(address(balancerID).String(), func(_ context.Context, h *gossiptest.Host) (balancer, error) {
		return balancer{s, h, h.ListenPort(port), backends}, nil
	})
}

// behindBalancer makes the servers after the hubs dial-only, and lets them reach only the load balancer.
func (s *site) behindBalancer() {
	s.dropDials(func(from, to int) bool { return from > hubs && to != balancerID })
	s.configure = func(id int, cfg *gossip.Config) {
		if cfg.DialOnly = id > hubs; cfg.DialOnly {
			cfg.Resolvers = seeds(balancerID)
		}
	}
}

// Dial-only nodes cannot reach the addresses that their hubs advertise. When the load balancer reloads, they lose
// their links, and must not suspect the hubs.
func TestBalancerReloads(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.behindBalancer()
		lb := s.balance(1, 2, 3)
		all := s.grow(1, hubs+6)
		for _, down := range []time.Duration{0, 200 * time.Millisecond, 3 * time.Second} {
			must(t, lb.Stop())
			t.RunFor(down)
			lb = s.balance(1, 2, 3)
			t.RunFor(30 * time.Second)
			must(t, living(all...))
			for id := 1; id <= hubs; id++ {
				for key, info := range all[0].Infos(fmt.Sprintf("suspect:%d:", id)) {
					t.Fatalf("after the balancer was down for %v, server %d has written %s", down, info.NodeID, key)
				}
			}
		}
	})
}

// The only hub dies behind a load balancer, so only its dial-only peers can notice.
func TestOnlyHubDiesBehindBalancer(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.behindBalancer()
		s.balance(1)
		hub, leaf := s.start(1), s.grow(hubs+1, hubs+1)
		must(t, living(hub, leaf[0]))
		s.kill(hub)
		within(t, 25*time.Second, "the hub is listed as failed", func() error { return living(leaf...) })
	})
}
