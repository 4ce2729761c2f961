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
			play(t, func(t *testing.T, s *site) {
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

// balancerID is the server whose address the load balancer uses.
const balancerID = 200

// balance starts a load balancer that forwards connections to the given servers in turn. The returned function
// stops it and closes its connections.
func (s *site) balance(backends ...int) (stop func()) {
	m := s.plug(balancerID, address(balancerID).String(), 0)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	forward := func(to, from net.Conn) {
		defer context.AfterFunc(ctx, func() { from.Close() })()
		_, _ = io.Copy(to, from)
		to.Close()
	}
	wg.Go(func() {
		for i := 0; ; i++ {
			front, err := m.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				back, err := s.dial(ctx, m, address(backends[i%len(backends)]).String())
				if err != nil {
					front.Close()
					return
				}
				wg.Go(func() { forward(back, front) })
				forward(front, back)
			})
		}
	})
	return func() { m.Close(); cancel(); wg.Wait() }
}

// behindBalancer makes the servers after the hubs dial-only, and lets them reach only the load balancer.
func (s *site) behindBalancer() {
	s.noDials = func(from, to *machine) bool { return from.id > hubs && from.id != balancerID && to.id != balancerID }
	s.configure = func(id int, cfg *gossip.Config) {
		if cfg.DialOnly = id > hubs; cfg.DialOnly {
			cfg.Resolvers = seeds(balancerID)
		}
	}
}

// Dial-only nodes cannot reach the addresses that their hubs advertise. When the load balancer reloads, they lose
// their links, and must not suspect the hubs.
func TestBalancerReloads(t *testing.T) {
	play(t, func(t *testing.T, s *site) {
		s.behindBalancer()
		stop := s.balance(1, 2, 3)
		defer func() { stop() }()
		all := s.grow(1, hubs+6)
		for _, down := range []time.Duration{0, 200 * time.Millisecond, 3 * time.Second} {
			stop()
			time.Sleep(down)
			stop = s.balance(1, 2, 3)
			time.Sleep(30 * time.Second)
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
	play(t, func(t *testing.T, s *site) {
		s.behindBalancer()
		defer s.balance(1)()
		hub, leaf := s.start(1), s.grow(hubs+1, hubs+1)
		must(t, living(hub, leaf[0]))
		s.kill(hub)
		within(t, 25*time.Second, "the hub is listed as failed", func() error { return living(leaf...) })
	})
}
