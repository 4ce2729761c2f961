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

// startHubs starts two hubs with one ID and no seeds, and two dial-only nodes that have both as seeds. All share the returned log.
func startHubs(s *gossiptest.Sim, configure func(host int, cfg *gossip.Config)) (*gossiptest.Cluster[hubNode], *nodetest.Log) {
	s.SkipCheck()
	log := new(nodetest.Log)
	return gossiptest.NewCluster(s, 4, func(h *gossiptest.Host) hubNode {
		cfg := nodetest.ConfigWithStore(h)
		cfg.Interval, cfg.Logger, cfg.DialOnly = 0, log.Logger(slog.LevelWarn), h.Index() >= 2
		if !cfg.DialOnly {
			cfg.NodeID, cfg.Resolvers = 1, nil
		}
		configure(h.Index(), &cfg)
		return hubNode{nodetest.New(s, cfg)}
	}), log
}

func TestTwinHubsDoNotSplitTheClusterSilently(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c, log := startHubs(s, func(int, *gossip.Config) {})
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

// A hub that loses power leaves its links open, so its replacement responds while it still seems to be a peer.
func TestReplacedHubIsNoTwin(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c, log := startHubs(s, func(_ int, cfg *gossip.Config) {
			cfg.Timers.Ping = 30 * time.Second // so that the open links outlast several probes
		})
		c.Crash(1)
		s.RunFor(10 * time.Second)
		s.Faults(fault.Fault{Kind: fault.Silence, Nodes: []int{0}, At: s.Now(), For: time.Hour})
		c.Start(1)
		s.RunFor(10 * time.Minute)
		if len(c.App(1).Incoming()) != 2 || log.Count(rivalText) > 0 {
			s.Errorf("the new hub has the peers %v, and the nodes have logged:\n%v", c.App(1).Incoming(), log)
		}
	})
}

func TestHubOfOtherClusterIsNoTwin(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		_, log := startHubs(s, func(host int, cfg *gossip.Config) {
			cfg.ClusterID = "main"
			if host == 1 {
				cfg.ClusterID = "other"
			}
		})
		s.RunFor(5 * time.Minute)
		if log.Count(rivalText) > 0 {
			s.Errorf("the nodes have logged:\n%v", log)
		}
	})
}
