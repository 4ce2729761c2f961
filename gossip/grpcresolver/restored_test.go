package grpcresolver_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/grpcresolver"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// restartedClient returns a service of three hosts, all of which but the client have a backend. The client's node has been
// restarted in a partition that still lasts, and has restored and republished the entries of the backends.
func restartedClient(s *gossiptest.Sim, client int) service {
	key := gossip.NewKey("api", gossip.JSON[string](), nil)
	c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *gossip.Gossip {
		cfg := h.Config()
		cfg.Store, cfg.KeepInfos = h.Store(), []string{"api:"}
		cfg.Interval = 0 // the default makes the idle minutes cheaper
		g, err := gossip.New(cfg)
		if err == nil && h.Index() != client {
			addr := fmt.Sprintf("%d.%d", h.Index(), h.Run())
			err = key.For(fmt.Sprint(h.Index())).Put(s.Context(), g, addr, &gossip.WriteOptions{NoWait: true})
		}
		if err != nil {
			s.Fatal(err)
		}
		return g
	})
	s.RunFor(time.Minute)
	c.Partition(client)
	c.Crash(client)
	c.Start(client)
	s.RunFor(3 * time.Minute)
	return service{Cluster: c, s: s, key: key}
}

func TestRestoredBackendsWhileCutOff(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		v := restartedClient(s, 2)
		v = v.dial(grpcresolver.New(v.App(2), v.key, identity))
		v.call()
		v.expect(time.Minute, 0, 1)
	})
}

// TestRepublishedBackends checks that a backend depends on its own node, and not on the client's. The copies of the client
// win the tie against the originals if it has the highest ID, and lose it if it has the lowest.
func TestRepublishedBackends(t *testing.T) {
	for client, backends := range map[int][]int{0: {1, 2}, 2: {0, 1}} {
		t.Run(fmt.Sprint("client ", client), func(t *testing.T) {
			if testing.Short() && client == 0 {
				t.Skip("simulates minutes of cluster time")
			}
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				v := restartedClient(s, client)
				v.Heal()
				s.RunFor(3 * time.Minute)
				v = v.dial(grpcresolver.New(v.App(client), v.key, identity))
				v.call()
				v.expect(time.Second, backends...)

				v.Partition(client)
				v.expect(time.Minute, backends...)

				v.Heal()
				s.RunFor(time.Minute)
				v.Crash(backends[0])
				s.RunFor(time.Minute)
				v.expect(time.Second, backends[1])
			})
		})
	}
}
