package gossiptest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// This file contains the rolling update shown in docs/simulator.md, and tests of what the page says about it.

// A Gateway shares a table of API keys with the other pods.
type Gateway struct{ *grapevine.Node }

func newGateway(h *gossiptest.Host) Gateway {
	node, err := grapevine.Start(h.Sim().Context(), grapevine.Config{
		Host: h, Cluster: "gateway", Name: "gateway-" + h.String(), Dir: "/data", WaitReady: true,
		Configure: func(c *gossip.Config) { c.Interval = 0 }, // as in production
	})
	if err != nil {
		h.Sim().Fatal(err)
	}
	return Gateway{node}
}

func (g Gateway) Run(ctx context.Context) error {
	<-ctx.Done() // SIGTERM
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
	defer cancel()
	return g.Shutdown(ctx)
}

func (g Gateway) Issue(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return g.Put(ctx, key, nil, &gossip.WriteOptions{Stored: true})
}

// rollOut replaces three pods one by one, and then scales down to one pod. It returns the confirmed keys that
// are missing on this pod, and the errors of remove.
func rollOut(s *gossiptest.Sim, c *gossiptest.Cluster[Gateway], remove func(pod int) error) (lost []string, unclean error) {
	var confirmed []string
	for pod := range 5 {
		s.RunFor(2 * time.Second)
		if pod < 3 {
			c.Add() // returns once the new pod is ready
		}
		for i := range 10 { // these writes are the ones at risk, because the pod stops right after them
			key := fmt.Sprintf("key:%d-%d", pod, i)
			if _, err := c.Ask(pod, func(g Gateway) (any, error) { return nil, g.Issue(s.Context(), key) }); err == nil {
				confirmed = append(confirmed, key)
			}
		}
		unclean = errors.Join(unclean, remove(pod))
	}
	s.Sometimes("all writes are confirmed", len(confirmed) == 50)
	s.Quiet()
	s.Eventually(5*time.Minute, "the last pod is ready", func() error { return c.App(5).CheckReady() })
	for _, key := range confirmed {
		if _, err := c.App(5).GetInfo(key); err != nil {
			lost = append(lost, key)
		}
	}
	return lost, unclean
}

func TestRollingUpdate(t *testing.T) {
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, newGateway)
		if lost, unclean := rollOut(s, c, c.Remove); len(lost) > 0 || unclean != nil {
			s.Errorf("lost %q; errors of the stops: %v", lost, unclean)
		}
	})
}

// TestRollingUpdateNoticesKills checks that the writes themselves give a kill away with every seed, without the error of Remove.
func TestRollingUpdateNoticesKills(t *testing.T) {
	gossiptest.RunSeeds(t, 3, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, newGateway)
		lost, unclean := rollOut(s, c, func(pod int) error {
			c.Crash(pod)
			return c.Remove(pod)
		})
		if len(lost) == 0 || unclean == nil {
			s.Errorf("lost %q, with the errors %v; want both", lost, unclean)
		}
	})
}

func TestRollingUpdateUnderChaos(t *testing.T) {
	if testing.Short() {
		t.Skip("runs ten rolling updates twice")
	}
	t.Setenv("GOSSIPTEST_CHECK", "all")
	gossiptest.Run(t, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, newGateway)
		s.Chaos(fault.Chaos{Profile: fault.Realistic})
		lost, unclean := rollOut(s, c, c.Remove)
		s.Sometimes("all pods stop cleanly", unclean == nil)
		if len(lost) > 0 && unclean == nil {
			s.Errorf("lost %q, although all pods have stopped cleanly", lost)
		}
	})
}

// TestRemoveReportsStoredWrites removes a pod that is cut off, and has persisted its writes.
func TestRemoveReportsStoredWrites(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, newGateway)
		s.RunFor(5 * time.Second)
		c.Partition(0)
		s.RunFor(time.Minute)
		if err := c.App(0).Issue(s.Context(), "key:1"); err != nil {
			s.Fatal(err)
		}
		if err := c.Remove(0); !errors.Is(err, gossip.ErrTooFewPeers) {
			s.Errorf("Remove(0) = %v, want ErrTooFewPeers", err)
		}
		c.Heal()
		if err := errors.Join(c.Remove(1), c.Remove(2)); err != nil {
			s.Errorf("removing the pods that have lost nothing: %v", err)
		}
	})
}

// A hastyGateway returns from Run as soon as its function stop does.
type hastyGateway struct {
	Gateway
	stop func(context.Context, Gateway)
}

func (g hastyGateway) Run(ctx context.Context) error {
	<-ctx.Done()
	g.stop(ctx, g.Gateway)
	return nil
}

func TestRemoveReportsNodeThatStillRuns(t *testing.T) {
	for name, stop := range map[string]func(context.Context, Gateway){
		"no Shutdown":      func(context.Context, Gateway) {},
		"no wait":          func(_ context.Context, g Gateway) { go g.Close() },
		"canceled context": func(ctx context.Context, g Gateway) { _ = g.Shutdown(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
				c := gossiptest.NewCluster(s, 2, func(h *gossiptest.Host) hastyGateway { return hastyGateway{newGateway(h), stop} })
				if err := c.App(0).Issue(s.Context(), "key:1"); err != nil {
					s.Fatal(err)
				}
				if err := c.Remove(0); !strings.Contains(fmt.Sprint(err), "Run returned before its node had stopped") {
					s.Errorf("Remove(0) = %v, want an error about the running node", err)
				}
			})
		})
	}
}

// TestRemoveReportsWritesOfLastNode removes the only pod that runs. Its shutdown succeeds, because it knows that no successor exists.
func TestRemoveReportsWritesOfLastNode(t *testing.T) {
	for pods := 1; pods <= 2; pods++ {
		gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
			c := gossiptest.NewCluster(s, pods, newGateway)
			for i := 1; i < pods; i++ {
				if err := c.Stop(i); err != nil {
					s.Fatal(err)
				}
			}
			s.RunFor(5 * time.Second)
			if err := c.App(0).Issue(s.Context(), "key:1"); err != nil {
				s.Fatal(err)
			}
			if err := c.Remove(0); !errors.Is(err, gossip.ErrTooFewPeers) {
				s.Errorf("with %d pods, Remove(0) = %v, want ErrTooFewPeers", pods, err)
			}
		})
	}
}
