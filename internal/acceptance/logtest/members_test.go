package logtest

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// A loggedCluster is a simulated cluster that records the log of each host's latest run.
type loggedCluster struct {
	*gossiptest.Cluster[lingering]
	s    *gossiptest.Sim
	logs []*nodetest.Log
}

// lingering is a node whose host keeps running after Shutdown. The simulator fails a test in which Run returns early.
type lingering struct{ *gossip.Gossip }

func (g lingering) Run(ctx context.Context) error {
	defer func() { <-ctx.Done() }()
	return g.Gossip.Run(ctx)
}

func newLoggedCluster(s *gossiptest.Sim, n int) *loggedCluster {
	c := &loggedCluster{s: s, logs: make([]*nodetest.Log, n)}
	c.Cluster = gossiptest.NewCluster(s, n, func(h *gossiptest.Host) lingering {
		cfg := nodetest.ConfigWithStore(h)
		cfg.Name = fmt.Sprint("pod-", h.Index())
		c.logs[h.Index()] = recordLog(&cfg)
		g := nodetest.New(s, cfg)
		return lingering{g}
	})
	s.RunFor(10 * time.Second)
	for _, log := range c.logs {
		log.Reset()
	}
	return c
}

// leave makes the hosts leave and stop concurrently.
func (c *loggedCluster) leave(hosts ...int) {
	left := make(chan int, len(hosts))
	for _, i := range hosts {
		g := c.App(i)
		go func() {
			if _, err := g.Leave(c.s.Context()); err != nil {
				c.s.Errorf("Leave() on host %d: %v", i, err)
			}
			left <- i
		}()
	}
	for range hosts {
		c.Crash(<-left) // a process may exit as soon as Leave returns
	}
}

// shutDown shuts the hosts down concurrently.
func (c *loggedCluster) shutDown(hosts ...int) {
	for _, i := range hosts {
		g := c.App(i)
		go func() {
			if err := g.Shutdown(c.s.Context()); err != nil {
				c.s.Errorf("Shutdown() on host %d: %v", i, err)
			}
		}()
	}
}

// want checks the lines about the membership of host "about" in the logs of the given hosts. It ignores suspicions,
// which only some nodes log.
func (c *loggedCluster) want(hosts []int, about int, want ...string) {
	c.s.Helper()
	for _, i := range hosts {
		var got []string
		for _, e := range c.logs[i].Records("", slog.LevelInfo) {
			text, ok := strings.CutPrefix(e.Message, "member ")
			if ok && e.Attrs["name"].String() == fmt.Sprint("pod-", about) && !strings.HasPrefix(text, "suspected") {
				got = append(got, text)
			}
		}
		if !slices.Equal(got, want) {
			c.s.Errorf("host %d has logged %q about host %d, want %q", i, got, about, want)
		}
	}
}

func TestEveryNodeLogsMembership(t *testing.T) {
	gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
		c, survivors := newLoggedCluster(s, 6), []int{0, 1, 2}
		c.leave(3, 5)
		c.Crash(4)
		s.RunFor(20 * time.Second)
		c.want(survivors, 3, "left")
		c.want(survivors, 4, "failed")
		for _, i := range survivors {
			for _, e := range c.logs[i].Records("link down", slog.LevelInfo) {
				name, why := e.Attrs["name"].String(), e.Attrs["err"].String()
				if _, isExplained := e.Attrs["why"]; isExplained != strings.Contains(why, "transport: closed") {
					s.Errorf("host %d has logged the lost link %v, want an explanation exactly if the transport gave none", i, e.Attrs)
				}
				if (why == "leaving") != (name == "pod-3" || name == "pod-5") && !strings.Contains(why, "link to the same") {
					s.Errorf("host %d has logged that its link to %s is down because of %q", i, name, why)
				}
			}
		}

		c.Start(5)
		s.RunFor(10 * time.Second)
		c.want(survivors, 5, "left", "joined")
		for about := range 6 {
			c.want([]int{5}, about) // everything happened before host 5 started
		}

		c.Start(4)
		s.RunFor(5 * time.Second)
		c.want(survivors, 4, "failed", "restarted", "recovered")
		c.want([]int{5}, 4, "restarted", "recovered")
		c.want(survivors, 0)
	})
}

// TestQuickRestartIsLogged restarts a member before it counts as failed. A member that returns from a pause, or that
// changes its descriptor, has not restarted.
func TestQuickRestartIsLogged(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newLoggedCluster(s, 4)
		c.Crash(3)
		c.Start(3)
		if err := c.App(2).SetDraining(true); err != nil {
			s.Fatal(err)
		}
		s.RunFor(5 * time.Second)
		s.Faults(fault.Fault{Kind: fault.Pause, Nodes: []int{2}, At: s.Now(), For: 20 * time.Second})
		s.RunFor(30 * time.Second)
		for i, want := range []int{1, 1, 1, 0} {
			got := c.logs[i].Records("member restarted", slog.LevelInfo)
			if len(got) != want || want > 0 && got[0].Attrs["name"].String() != "pod-3" {
				s.Errorf("host %d has logged the restarts %v, want %d of pod-3", i, got, want)
			}
		}
	})
}

// TestFailureWhileJoiningIsLogged starts a node after a member has been suspected, but before it counts as failed.
func TestFailureWhileJoiningIsLogged(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newLoggedCluster(s, 4)
		c.leave(2)
		c.Crash(3)
		s.RunFor(4 * time.Second)
		c.Start(2)
		s.RunFor(20 * time.Second)
		c.want([]int{0, 1, 2}, 3, "failed")
	})
}

// TestExpiryOfMemberIsLogged checks that a failure is logged once, although its suspicion and descriptor both expire.
func TestExpiryOfMemberIsLogged(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newLoggedCluster(s, 2)
		c.Crash(1)
		s.RunFor(20 * time.Second)
		// The pause spares the simulation hours of dials.
		s.Faults(fault.Fault{Kind: fault.Pause, Nodes: []int{0}, At: s.Now(), For: 4 * time.Hour})
		s.RunFor(4*time.Hour + time.Second)
		c.want([]int{0}, 1, "failed", "removed: its descriptor expired")
	})
}

// TestScaleDownIsLoggedAsDepartures stops all nodes but three. The survivors must log every departure, and nothing
// that suggests a crash.
func TestScaleDownIsLoggedAsDepartures(t *testing.T) {
	size := 40
	if testing.Short() {
		size = 10
	}
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c, survivors := newLoggedCluster(s, size), []int{0, 1, 2}
		var others []int
		for i := 3; i < size; i++ {
			others = append(others, i)
		}
		c.shutDown(others...)
		s.RunFor(30 * time.Second)
		for _, about := range others {
			c.want(survivors, about, "left")
		}
		for _, i := range survivors {
			// A node that exits while it is opening a link may do so before the news of its departure has arrived.
			isNew := make(map[string]bool)
			for _, e := range c.logs[i].Records("", slog.LevelInfo) {
				name, why := e.Attrs["name"].String(), e.Attrs["err"].String()
				isNew[name] = isNew[name] || e.Message == "link up"
				if e.Level > slog.LevelInfo || e.Message == "link down" && strings.Contains(why, "closed") && !isNew[name] {
					s.Errorf("host %d has logged %q %v", i, e.Message, e.Attrs)
				}
			}
		}
	})
}
