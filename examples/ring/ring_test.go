package ring_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/examples/ring"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// server is a gossip node with one ring instance.
type server struct {
	node *grapevine.Node
	ring *ring.Ring
	name string
	zone string
}

func newServer(h *gossiptest.Host) *server {
	node, err := grapevine.Start(context.Background(), grapevine.Config{Cluster: "ring", Host: h})
	if err != nil {
		h.Sim().Fatal(err)
	}
	r, err := ring.New(node.Gossip)
	if err != nil {
		h.Sim().Fatal(err)
	}
	return &server{node, r, h.String(), fmt.Sprint("zone-", h.Index()%3)}
}

// Run runs the server's view of the ring and its instance, as a program's main function would.
func (s *server) Run(ctx context.Context) error {
	follows := make(chan error, 1)
	go func() { follows <- s.ring.Run(ctx) }()
	err := s.ring.Serve(ctx, s.name, ring.Instance{Addr: s.name + ":80", Zone: s.zone}, nil, nil)
	return errors.Join(err, <-follows, s.node.Close()) // The node stops last, so that Serve can delete its entries.
}

// shares lists the replicas of forty sample keys, one key per line.
func (s *server) shares() string {
	var all strings.Builder
	for key := range 40 {
		for _, i := range s.ring.Replicas(fmt.Sprint("user-", key), 3) {
			all.WriteString(i.Addr + " ")
		}
		all.WriteString("\n")
	}
	return all.String()
}

// seeds returns the number of random runs for each simulated test.
func seeds() int {
	if testing.Short() {
		return 1
	}
	return 10
}

// TestRingConverges subjects six servers to random faults. Afterward, all servers must map each key to the same
// three replicas, in three different zones.
func TestRingConverges(t *testing.T) {
	gossiptest.RunSeeds(t, seeds(), func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 6, newServer)
		s.Chaos(fault.Chaos{})
		s.RunFor(30 * time.Second)
		c.Converged(time.Minute, (*server).shares)
		all := strings.Split(strings.TrimSpace(c.App(0).shares()), "\n")
		if n := len(slices.Compact(slices.Sorted(slices.Values(all)))); n < 10 {
			s.Errorf("forty keys have only %d sets of replicas", n)
		}
		for _, line := range all {
			zones := map[byte]bool{}
			for addr := range strings.FieldsSeq(line) {
				zones[addr[1]%3] = true // Hosts are named n0 to n5, and the digit modulo 3 gives the zone.
			}
			if len(zones) != 3 {
				s.Fatalf("a key has the replicas %s, want three in three zones", line)
			}
		}
	})
}

// TestOnlyKeysOfStoppedServerMove checks that stopping a server moves its keys to other servers, and moves no other
// keys.
func TestOnlyKeysOfStoppedServerMove(t *testing.T) {
	gossiptest.RunSeeds(t, seeds(), func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 6, newServer)
		s.RunFor(15 * time.Second)
		before := strings.Split(c.App(0).shares(), "\n")
		if err := c.Stop(4); err != nil {
			s.Fatal(err)
		}
		s.RunFor(15 * time.Second)
		for i, after := range strings.Split(c.App(0).shares(), "\n") {
			if strings.Contains(after, "n4") || after != before[i] && !strings.Contains(before[i], "n4") {
				s.Errorf("the replicas of key %d changed from %s to %s", i, before[i], after)
			}
		}
	})
}

// TestServeEndsWithItsNode checks that Serve returns ErrStopped if the node stops while the instance is running.
func TestServeEndsWithItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := gossiptest.NewNode(t, nil)
		r, err := ring.New(n.Gossip)
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan error)
		go func() { served <- r.Serve(t.Context(), "a", ring.Instance{}, nil, nil) }()
		synctest.Wait()
		if err := n.Stop(); err != nil {
			t.Fatal(err)
		}
		if err := <-served; !errors.Is(err, gossip.ErrStopped) {
			t.Errorf("Serve = %v, want ErrStopped", err)
		}
	})
}
