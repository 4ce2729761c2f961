package raft_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// attempts is the number of seeds on which a schedule may show its bug. Without the runtime overlay, no seed determines
// raft's election timeouts, so a single run occasionally misses the bug.
const attempts = 10

// TestLeaderDemotesItself shows that a leader shuts down when it demotes itself, although DemoteVoter promises that
// "the server will continue to receive log entries".
func TestLeaderDemotesItself(t *testing.T) {
	fails(t, attempts, "is a member, but has shut down", func(s *gossiptest.Sim) {
		c := newCluster(s, 3)
		s.RunFor(20 * time.Second) // Let the servers elect a leader.
		a := leader(c)
		if err := c.App(a).DemoteVoter(id(a), 0, 0).Error(); err != nil {
			s.Fatal(err)
		}
		works(s, c)
	})
}

// TestLeaderRemovesItself shows a two-server cluster that stays leaderless. The leader removes itself while it is
// partitioned. After the partition heals, the other server cannot win an election because its log is older, and the
// old leader does not start one.
func TestLeaderRemovesItself(t *testing.T) {
	fails(t, attempts, "there is no leader", func(s *gossiptest.Sim) {
		c := newCluster(s, 2)
		s.RunFor(20 * time.Second)
		a := leader(c)
		cut(s, a, time.Second)
		c.App(a).RemoveServer(id(a), 0, 0)
		s.RunFor(time.Second)
		works(s, c)
	})
}

// TestLeaderDemotesAnother shows a three-server cluster that stays leaderless. The leader, a, demotes b while a is
// partitioned. Servers b and d elect a new leader, and then d crashes. After the partition heals, two of three
// voters are up and b has the newest log. But a does not vote for b, because b is demoted in a configuration that
// only a has.
func TestLeaderDemotesAnother(t *testing.T) {
	fails(t, attempts, "there is no leader", func(s *gossiptest.Sim) {
		c := newCluster(s, 3)
		s.RunFor(20 * time.Second)
		a := leader(c)
		b, d := (a+1)%3, (a+2)%3
		cut(s, a, 20*time.Second)
		c.App(a).DemoteVoter(id(b), 0, 0)
		s.RunFor(19 * time.Second)
		c.Crash(d)
		s.RunFor(time.Second)
		works(s, c)
	})
}

// fails checks that test fails, with a report that contains why, as it does with hashicorp/raft v1.8.0. Once raft
// is fixed, replace the call with gossiptest.RunSeeds, which takes the same arguments except why.
func fails(t *testing.T, seeds int, why string, test func(s *gossiptest.Sim)) {
	t.Helper()
	if !testing.Verbose() {
		t.Setenv("GOSSIPTEST_SHRINK", "0") // Skip shrinking, because the report is printed only with -v.
	}
	report := gossiptest.Failure(t, seeds, test)
	if !strings.Contains(report, why) {
		t.Errorf("no failure with %q: if raft has been fixed, call gossiptest.RunSeeds\n%s", why, report)
	}
	t.Log(report)
}

// cut partitions server i from the others for the duration d.
func cut(s *gossiptest.Sim, i int, d time.Duration) {
	s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: d, Nodes: []int{i}})
}

// works checks the liveness that raft promises once all running servers can reach each other. No member may have
// shut itself down, and there must be a leader if a majority of the voters is up. The voters are taken from the
// configuration of the server with the newest log.
func works(s *gossiptest.Sim, c cluster) {
	s.Eventually(20*time.Second, "raft works", func() error {
		var newest []int // The term and index of the last entry in the newest log.
		var members []raft.Server
		for i := range c.Len() {
			if r := c.App(i); c.Up(i) && r.State() != raft.Shutdown {
				stats, last := r.Stats(), make([]int, 2)
				fmt.Sscan(stats["last_log_term"]+" "+stats["last_log_index"], &last[0], &last[1])
				if slices.Compare(last, newest) > 0 {
					newest, members = last, r.GetConfiguration().Configuration().Servers
				}
			}
		}
		voters, up := 0, 0
		for _, m := range members {
			i := int(m.ID[1] - '0')
			if c.Up(i) && c.App(i).State() == raft.Shutdown {
				return fmt.Errorf("%s is a member, but has shut down", m.ID)
			}
			if m.Suffrage == raft.Voter {
				voters++
				if c.Up(i) {
					up++
				}
			}
		}
		if up > voters/2 && c.App(leader(c)).State() != raft.Leader {
			return errors.New("there is no leader")
		}
		return nil
	})
}
