package calls_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/nodeview"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// restartedID is the ID of the last node of restartCluster.
const restartedID = 3

// restartCluster starts three nodes, and then crashes and restarts the last one. Its second run has the given configuration.
func restartCluster(s *gossiptest.Sim, before func(*gossiptest.Cluster[*node]), second func(*gossip.Config)) *gossiptest.Cluster[*node] {
	isRestarted := false
	c := newCluster(s, 3, func(_ int, cfg *gossip.Config) {
		cfg.Interval, cfg.Store = 0, nil
		if isRestarted {
			second(cfg)
		}
	})
	s.RunFor(5 * time.Second)
	before(c)

	isRestarted = true
	c.Crash(restartedID - 1)
	c.Start(restartedID - 1)
	return c
}

// withoutSeeds keeps a node from joining by itself, so that the others hold its old descriptor until they dial it.
func withoutSeeds(cfg *gossip.Config) {
	cfg.Resolvers = []resolver.Resolver{resolver.Func(func(context.Context) ([]transport.Addr, error) {
		return nil, errors.New("no answer")
	})}
}

// neverReady makes a node wait in vain for the value that fillLarge writes.
func neverReady(cfg *gossip.Config) {
	cfg.DrainUntilReady = true
	cfg.Limits.Value = 1 << 10
}

func fillLarge(s *gossiptest.Sim, c *gossiptest.Cluster[*node]) {
	must(s, c.App(0).Put(s.Context(), "large", make([]byte, 2<<10), nil))
	s.RunFor(time.Second)
}

func seesDraining(n *node, id gossip.NodeID) bool {
	desc, err := n.GetNodeDescriptor(id)
	return err == nil && desc.GetDraining()
}

// A caller that chooses by its list of members gives a restarted node no work before the node is ready.
func TestRestartedNodeGetsNoWorkBeforeItIsReady(t *testing.T) {
	for name, clockStep := range map[string]float64{"same clock": 0, "clock set back": -600} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *gossiptest.Sim) {
				c := restartCluster(s, func(c *gossiptest.Cluster[*node]) {
					s.Faults(fault.Fault{Kind: fault.Slow, At: s.Now(), For: time.Second, Nodes: []int{0}, Amount: 25})
					if clockStep != 0 {
						s.Faults(fault.Fault{Kind: fault.Clock, At: s.Now(), For: time.Hour, Nodes: []int{restartedID - 1}, Amount: clockStep})
					}
					s.RunFor(time.Millisecond)
				}, func(cfg *gossip.Config) { cfg.DrainUntilReady = true })
				caller, callee := c.App(1), c.App(restartedID-1)

				refused := 0
				s.Eventually(time.Minute, "a call succeeds", func() error {
					if seesDraining(caller, restartedID) {
						return errors.New("the member is draining")
					}
					_, err := echo.Call(s.Context(), caller, restartedID, "")
					if errors.Is(err, calls.ErrDraining) {
						wantError(s, err, calls.ErrUnreachable, false)
						refused++
					}
					return err
				})
				if err := callee.CheckReady(); err != nil || refused == 0 {
					s.Errorf("a call was handled after %d refusals, and CheckReady = %v, want some refusals and nil", refused, err)
				}
			})
		})
	}
}

func TestQuerySkipsRestartedNodeThatIsNotReady(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := restartCluster(s, func(*gossiptest.Cluster[*node]) {}, func(cfg *gossip.Config) {
			cfg.DrainUntilReady = true
			withoutSeeds(cfg)
		})
		s.RunFor(time.Millisecond)

		q := echo.Query(s.Context(), c.App(0), "", nil)
		var answered []gossip.NodeID
		for m := range q.Answers() {
			answered = append(answered, m.NodeID)
		}
		slices.Sort(answered)
		if err := q.Wait(); fmt.Sprint(answered) != "[1 2]" || err != nil {
			s.Errorf("members %v answer, and Wait = %v, want [1 2] and nil", answered, err)
		}
	})
}

// Only a node that says that it is warming up is refused. Others can be called before their new descriptor arrives.
func TestRestartedNodeIsCalledImmediately(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := restartCluster(s, func(*gossiptest.Cluster[*node]) {}, withoutSeeds)
		s.RunFor(time.Millisecond)
		if _, err := echo.Call(s.Context(), c.App(0), restartedID, ""); err != nil {
			s.Errorf("Call = %v, want nil", err)
		}
	})
}

func TestDeliberateCallToWarmingNode(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := restartCluster(s, func(c *gossiptest.Cluster[*node]) { fillLarge(s, c) }, neverReady)
		s.RunFor(5 * time.Second)

		for range 2 {
			if _, err := echo.Call(s.Context(), c.App(0), restartedID, ""); err != nil || !seesDraining(c.App(0), restartedID) {
				s.Errorf("Call = %v, want nil from a member that is draining", err)
			}
		}
		if got := c.App(0).Stats().Dials; got != 1 {
			s.Errorf("two calls took %d dials, want 1", got)
		}
	})
}

// outdatedList returns a cluster whose last node is warming up, and whose first has a list of members that does not show that.
func outdatedList(s *gossiptest.Sim) *gossiptest.Cluster[*node] {
	c := restartCluster(s, func(c *gossiptest.Cluster[*node]) {
		view, err := members.New(c.App(0).Gossip, nil)
		must(s, err)
		stop, err := view.Start(s.Context())
		must(s, err)
		fillLarge(s, c)
		stop() // the view keeps its last list
		nodeview.Set(c.App(0).Gossip, view)
	}, neverReady)
	s.RunFor(5 * time.Second)
	return c
}

// The list of a grapevine.Node can be behind the descriptors, and the application chooses by that list.
func TestCallerWithOutdatedList(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		_, err := echo.Call(s.Context(), outdatedList(s).App(0), restartedID, "")
		wantError(s, err, calls.ErrDraining, false)
	})
}

// A handler can call back a warming node that its own node takes for ready. That must not open the way for other calls.
func TestCallBackToWarmingNode(t *testing.T) {
	simulate(t, func(s *gossiptest.Sim) {
		c := outdatedList(s)
		register := calls.NewMethod("register", text, text, nil)
		must(s, register.Handle(c.App(0), func(ctx context.Context, from calls.Caller, _ string) (string, error) {
			return echo.Call(ctx, c.App(0), from.NodeID, "welcome")
		}))

		if got, err := register.Call(s.Context(), c.App(restartedID-1), 1, ""); got != "welcome" || err != nil {
			s.Errorf("Call = %q, %v, want the response of the call back", got, err)
		}
		_, err := echo.Call(s.Context(), c.App(0), restartedID, "")
		wantError(s, err, calls.ErrDraining, false)
	})
}
