package persisttest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// startPod starts a node that has a directory, and otherwise the settings of production.
func startPod(h *gossiptest.Host) *grapevine.Node {
	node, err := grapevine.Start(h.Sim().Context(), grapevine.Config{
		Host: h, Cluster: "pods", Name: h.String(), Dir: "/data",
		Configure: func(c *gossip.Config) { c.Interval = 0 },
	})
	if err != nil {
		h.Sim().Fatal(err)
	}
	return node
}

// onPod calls f on the i'th host, and ends the run if f fails.
func onPod(s *gossiptest.Sim, c *gossiptest.Cluster[*grapevine.Node], i int, f func(context.Context, *grapevine.Node) error) {
	if _, err := c.Ask(i, func(n *grapevine.Node) (any, error) { return nil, f(s.Context(), n) }); err != nil {
		s.Fatal(err)
	}
}

// TestScaleDownThenPowerLoss removes all pods but one, each right after it has stored a write and a deletion. The last pod
// loses power as soon as its store can have finished, which for a fast store is the moment at which the last removal succeeds.
func TestScaleDownThenPowerLoss(t *testing.T) {
	for _, pods := range []int{2, 4} {
		for _, storeDelay := range []time.Duration{0, 50 * time.Millisecond} {
			runRow(t, fmt.Sprintf("%d pods, %v per call", pods, storeDelay), func(t *testing.T) {
				gossiptest.RunSeeds(t, sized(1, 1, 3), func(s *gossiptest.Sim) { scaleDownThenPowerLoss(s, pods, storeDelay) })
			})
		}
	}
}

func scaleDownThenPowerLoss(s *gossiptest.Sim, pods int, storeDelay time.Duration) {
	stored := &gossip.WriteOptions{Stored: true}
	c := gossiptest.NewCluster(s, pods, startPod)
	for i := 1; i < pods; i++ {
		onPod(s, c, 0, func(ctx context.Context, n *grapevine.Node) error {
			return n.Put(ctx, fmt.Sprint("revoked:", i), nil, stored)
		})
	}
	s.RunFor(time.Minute)

	if storeDelay > 0 {
		s.Faults(fault.Fault{Kind: fault.StoreSlow, At: s.Now(), For: time.Minute, Nodes: []int{0}, Amount: storeDelay.Seconds()})
	}
	for i := 1; i < pods; i++ {
		onPod(s, c, i, func(ctx context.Context, n *grapevine.Node) error {
			if err := n.Delete(ctx, fmt.Sprint("revoked:", i), stored); err != nil {
				return err
			}
			return n.Put(ctx, fmt.Sprint("issued:", i), nil, stored)
		})
		if err := c.Remove(i); err != nil {
			s.Fatal(err)
		}
	}
	s.RunFor(4 * storeDelay) // the write in flight and the next one take two calls each
	c.PowerOff(0)
	c.Start(0)

	s.Eventually(5*time.Minute, "the last pod is ready", func() error { return c.App(0).CheckReady() })
	for i := 1; i < pods; i++ {
		if _, err := c.App(0).GetInfo(fmt.Sprint("issued:", i)); err != nil {
			s.Errorf("the write of pod %d is lost: %v", i, err)
		}
		if _, err := c.App(0).GetInfo(fmt.Sprint("revoked:", i)); err == nil {
			s.Errorf("the deletion of pod %d is lost", i)
		}
	}
}

// TestSuccessorWithBadStore checks that a peer whose store hangs or fails does not delay a stopping node, and stores
// its writes once the store has recovered. In a large scale-down, a delay would keep other nodes from finding a successor.
func TestSuccessorWithBadStore(t *testing.T) {
	for _, bad := range []fault.Fault{{Kind: fault.StoreSlow, Amount: 20}, {Kind: fault.StoreError}} {
		runRow(t, bad.Kind.String(), func(t *testing.T) {
			gossiptest.RunSeeds(t, sized(1, 1, 3), func(s *gossiptest.Sim) {
				c := gossiptest.NewCluster(s, 2, startPod)
				s.RunFor(time.Minute)
				bad.At, bad.For, bad.Nodes = s.Now(), 10*time.Second, []int{0}
				s.Faults(bad)
				onPod(s, c, 1, func(ctx context.Context, n *grapevine.Node) error { return n.Put(ctx, "issued", nil, nil) })

				began := s.Now()
				var want error
				if bad.Kind == fault.StoreError {
					want = gossip.ErrTooFewPeers // a peer whose store fails is no successor
				}
				if err := c.Remove(1); !errors.Is(err, want) {
					s.Fatalf("Remove = %v, want %v", err, want)
				}
				if took := s.Now() - began; took > 100*time.Millisecond {
					s.Errorf("the stop took %v, want at most 100ms", took)
				}

				s.RunFor(2 * time.Minute)
				c.PowerOff(0)
				c.Start(0)
				s.Eventually(5*time.Minute, "the write is restored", func() error {
					_, err := c.App(0).GetInfo("issued")
					return err
				})
			})
		})
	}
}
