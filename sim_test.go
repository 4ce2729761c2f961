package grapevine_test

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
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// roster formats the names and metadata of the node's members, indexed by name.
func roster(n *grapevine.Node) map[string]string {
	all := map[string]string{}
	for _, m := range n.Members() {
		all[m.Name] = string(m.Meta())
	}
	return all
}

// simulated returns a function that starts a node with cfg on a host. The node's metadata is the host's name.
func simulated(cfg grapevine.Config) func(*gossiptest.Host) *grapevine.Node {
	return func(h *gossiptest.Host) *grapevine.Node {
		cfg := cfg
		cfg.Cluster, cfg.Host, cfg.Meta = "test", h, []byte(h.String())
		n, err := grapevine.Start(context.Background(), cfg)
		if err != nil {
			h.Sim().Fatal(err)
		}
		return n
	}
}

func TestMembersAreCompleteWhenStartReturns(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		start := simulated(grapevine.Config{})
		gossiptest.NewCluster(s, 5, func(h *gossiptest.Host) *grapevine.Node {
			n := start(h)
			want := map[string]string{}
			for i := range h.Index() + 1 {
				want[fmt.Sprint("n", i)] = fmt.Sprint("n", i)
			}
			if got := roster(n); fmt.Sprint(got) != fmt.Sprint(want) {
				s.Errorf("%v: members = %v, want %v", h, got, want)
			}
			return n
		})
	})
}

func TestChaos(t *testing.T) {
	for name, cfg := range map[string]grapevine.Config{
		"memory": {},
		"disk":   {Listen: ":7946", Seeds: []string{"seed.invalid"}, Dir: "unused", Persist: []string{"flag:"}},
	} {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRows(t, "disk")
			gossiptest.RunSeeds(t, shortrun.Size(1, 2), func(s *gossiptest.Sim) {
				c := gossiptest.NewCluster(s, 4, simulated(cfg))
				s.Chaos(fault.Chaos{Count: 12})
				s.RunFor(40 * time.Second)
				c.Converged(30*time.Second, func(n *grapevine.Node) any { return roster(n) })
				if got := roster(c.App(0)); len(got) != 4 {
					s.Errorf("members = %v, want 4", got)
				}
			})
		})
	}
}

// A crash makes Start fail in a process that no longer exists. The call of Fatal that follows must not fail the test.
func TestCrashDuringStart(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, simulated(grapevine.Config{}))
		s.Faults(
			fault.Fault{Kind: fault.OneWay, At: s.Now(), For: 3 * time.Second, Nodes: []int{2}, To: []int{0, 1}},
			fault.Fault{Kind: fault.Restart, At: s.Now() + time.Second, Nodes: []int{2}},
			fault.Fault{Kind: fault.Restart, At: s.Now() + 2*time.Second, Nodes: []int{2}},
		)
		s.RunFor(30 * time.Second)
		if run, got := c.Host(2).Run(), roster(c.App(2)); run != 3 || len(got) != 3 {
			s.Errorf("run %d has the members %v, want run 3 with 3 members", run, got)
		}
	})
}

func TestMetaAndLeaving(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 3, simulated(grapevine.Config{}))
		s.RunFor(time.Second)
		observer := c.App(0)
		version := observer.MembersVersion()
		if err := c.App(1).SetMeta([]byte("n1")); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Second)
		if got := observer.MembersVersion(); got != version {
			s.Errorf("MembersVersion changed from %d to %d, but the members did not", version, got)
		}

		if err := c.App(1).SetMeta(make([]byte, gossip.MaxMeta+1)); !errors.Is(err, gossip.ErrTooLarge) {
			s.Errorf("SetMeta(too long) = %v, want ErrTooLarge", err)
		}
		meta := strings.Repeat("\xff\x00", gossip.MaxMeta/2)
		if err := c.App(1).SetMeta([]byte(meta)); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Second)
		if got := roster(observer)["n1"]; got != meta || observer.MembersVersion() == version {
			s.Errorf("after SetMeta: %d bytes at version %d, was version %d", len(got), observer.MembersVersion(), version)
		}

		version = observer.MembersVersion()
		if err := c.Stop(2); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Second) // too short to detect a failure
		if got := observer.Members(); len(got) != 2 || observer.MembersVersion() == version {
			s.Errorf("after Close: %v at version %d, was version %d", got, observer.MembersVersion(), version)
		}
	})
}

func TestCloseWhileCutOff(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c := gossiptest.NewCluster(s, 2, simulated(grapevine.Config{}))
		s.Faults(fault.Fault{Kind: fault.OneWay, At: s.Now(), For: time.Minute, Nodes: []int{1}, To: []int{0}})
		s.RunFor(time.Millisecond)
		began := s.Now()
		if err := c.Stop(1); err != nil || s.Now()-began > 3*time.Second {
			s.Errorf("Close = %v after %v, want nil within 3s", err, s.Now()-began)
		}
	})
}
