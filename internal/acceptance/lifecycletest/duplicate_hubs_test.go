package lifecycletest

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

const rivalText = "duplicate node ID: two other processes use it"

// A hubNode is a node whose loss of its ID does not fail the simulation.
type hubNode struct{ *gossip.Gossip }

func (n hubNode) Run(ctx context.Context) error {
	if err := n.Gossip.Run(ctx); !errors.Is(err, gossip.ErrDuplicateNodeID) {
		return err
	}
	<-ctx.Done()
	return nil
}

// startHubs starts two hubs without seeds, and two dial-only nodes that have both as seeds. All share the returned log.
// The second hub belongs to the cluster other, unless that is empty.
func startHubs(s *gossiptest.Sim, ids [2]gossip.NodeID, other string) (*gossiptest.Cluster[hubNode], *nodetest.Log) {
	s.SkipCheck()
	log := new(nodetest.Log)
	return gossiptest.NewCluster(s, 4, func(h *gossiptest.Host) hubNode {
		cfg := h.Config()
		cfg.Interval, cfg.Logger, cfg.DialOnly = 0, log.Logger(slog.LevelWarn), h.Index() >= len(ids)
		if !cfg.DialOnly {
			cfg.NodeID, cfg.Resolvers = ids[h.Index()], nil
		}
		if other != "" {
			cfg.ClusterID = "main"
			if h.Index() == 1 {
				cfg.ClusterID = other
			}
		}
		return hubNode{nodetest.New(s, cfg)}
	}), log
}

func TestTwinHubsDoNotSplitTheClusterSilently(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c, log := startHubs(s, [2]gossip.NodeID{1, 1}, "")
		c.Partition(0, 2) // so that the dial-only nodes choose different hubs
		s.RunFor(10 * time.Second)
		c.Heal()
		nodetest.Must(s, c.App(2).AddInfo("k", nil, 0))
		s.RunFor(2 * time.Minute)
		if _, err := c.App(3).GetInfo("k"); err == nil {
			return // the hubs have met after all
		}
		if len(log.Records(rivalText, slog.LevelWarn)) == 0 {
			s.Fatalf("the cluster is split, and the nodes have logged only:\n%v", log)
		}
		for hub := range 2 {
			if addr := c.Host(hub).Transport().Addr().String(); !strings.Contains(log.String(), addr) {
				s.Errorf("the log does not name the hub at %s:\n%v", addr, log)
			}
		}
	})
}

// A hub that loses power leaves its links open, so its next run responds while its previous one still seems to be a peer.
func TestRestartedHubIsNoTwin(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c, log := startHubs(s, [2]gossip.NodeID{1, 2}, "")
		for i := range 8 {
			s.RunFor(15 * time.Second)
			s.Faults(fault.Fault{Kind: fault.Silence, Nodes: []int{i % 2}, At: s.Now(), For: 10 * time.Millisecond})
		}
		s.RunFor(30 * time.Second)
		if !c.Up(0) || !c.Up(1) || log.Count(rivalText) > 0 {
			s.Errorf("the hubs run: %t, %t, and the nodes have logged:\n%v", c.Up(0), c.Up(1), log)
		}
	})
}

func TestHubOfOtherClusterIsNoTwin(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		_, log := startHubs(s, [2]gossip.NodeID{1, 1}, "other")
		s.RunFor(5 * time.Minute)
		if log.Count(rivalText) > 0 {
			s.Errorf("the nodes have logged:\n%v", log)
		}
	})
}
