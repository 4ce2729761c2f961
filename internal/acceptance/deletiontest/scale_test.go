package deletiontest

// The tests in this file use gossiptest.StartNode instead of a simulation. A simulation records every write for its failure report, which
// would take gigabytes here, and would count toward the heap of a node.

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/memnet"
	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
)

// A shop holds the settings that the nodes of a large test share.
type shop struct {
	*testing.T
	network    *memnet.Network
	log        nodetest.Log // the warnings and errors of all nodes
	tombstones int          // Limits.Tombstones of the nodes that start from now on
}

func inShop(t *testing.T, name string, body func(s *shop)) {
	t.Run(name, func(t *testing.T) {
		nodetest.Bubble(t, func(t *testing.T, network *memnet.Network) { body(&shop{T: t, network: network}) })
	})
}

// start starts a node with the default timers. If it has a disk, that is the disk of the last node with its name.
func (s *shop) start(name string, hasDisk bool) *grapevine.Node {
	cfg := grapevine.Config{
		Name: name, WaitReady: true, Logger: s.log.Logger(slog.LevelWarn),
		Configure: func(c *gossip.Config) { c.Interval, c.Limits.Tombstones = 0, s.tombstones },
	}
	if hasDisk {
		cfg.Dir = name
	}
	return gossiptest.StartNode(s, s.network, cfg)
}

func (s *shop) stop(n *grapevine.Node) {
	time.Sleep(3 * time.Second)
	nodetest.Must(s, n.Shutdown(s.Context()))
}

// wantSessions fails unless the nodes show the newest of the sessions that have begun, and no others.
func (s *shop) wantSessions(begun, live int, nodes ...*grapevine.Node) {
	s.Helper()
	for _, n := range nodes {
		for i := begun - live; i < begun; i++ {
			if _, err := n.GetInfo(session(i)); err != nil {
				s.Fatalf("%s: %v", n.NodeName(n.GetNodeID()), err)
			}
		}
		if got := nodetest.CountInfos(n.Gossip, "session:"); got != live {
			s.Fatalf("%s shows %d sessions, want %d", n.NodeName(n.GetNodeID()), got, live)
		}
	}
}

// TestYear deploys two nodes every day for a year, one after the other, while 10,000 sessions are live. If the nodes have disks, a third
// disk is absent for a month, during which all sessions that it holds are deleted. The quiet hours of each day are left out.
//
// A start takes time in proportion to the tombstones. For most of the year, a tenth of the sessions therefore ends each day, and the nodes
// have a small budget, with which they warn if the marks of sixteen days do not end. In the last days, all sessions end each day, and
// fill the default budget.
func TestYear(t *testing.T) {
	const maxHeap = 40e6
	days, month, sessions := 365, 30, 10_000
	lastDays, lastBudget, lastWait := 14, 0, day+time.Hour // the default budget applies to tombstones that are a day old
	if !isFull() {
		days, month, sessions, lastBudget, lastWait = 40, 10, 100, 1310, settling
		if testing.Short() {
			days, month, lastDays, lastBudget = 5, 3, 2, 131
		}
	}
	for name, hasDisks := range map[string]bool{"stable names with disks": true, "random names without disks": false} {
		inShop(t, name, func(s *shop) {
			shortrun.OnlyRows(s.T, "stable names with disks")
			s.tombstones = sessions / 4
			perDay, leavesAt := sessions/10, max(days-lastDays-2*month, 0)
			nodes := []*grapevine.Node{s.start("pod-0", hasDisks), s.start("pod-1", hasDisks)}
			time.Sleep(time.Minute)
			begun := turnOver(s, nodes[0], 0, sessions, sessions)
			for d := range days {
				if d == days-lastDays {
					s.tombstones, perDay = lastBudget, sessions
				}
				for i, old := range nodes {
					if hasDisks {
						s.stop(old)
						nodes[i] = s.start(fmt.Sprint("pod-", i), true)
					} else {
						nodes[i] = s.start(fmt.Sprint("pod-", d, "-", i), false)
						s.stop(old)
					}
				}
				begun = turnOver(s, nodes[0], begun, perDay, sessions)
				time.Sleep(2 * time.Minute)
				switch {
				case hasDisks && d == leavesAt:
					s.stop(s.start("pod-2", true))
				case hasDisks && d == leavesAt+month:
					nodes = append(nodes, s.start("pod-2", true))
					time.Sleep(settling)
					s.wantSessions(begun, sessions, nodes...)
				}
			}
			time.Sleep(lastWait)
			s.wantSessions(begun, sessions, nodes...)
			for _, n := range nodes {
				if err := checkTombstones(n, 0); err != nil {
					s.Error(err)
				}
			}
			if log := s.log.String(); log != "" {
				s.Errorf("the nodes have logged:\n%s", log)
			}

			tombstones := nodes[0].Status().Tombstones
			for _, n := range nodes[1:] {
				s.stop(n)
			}
			clear(nodes[1:])
			time.Sleep(time.Minute)
			used := heap.Live()
			s.stop(nodes[0])
			clear(nodes)
			time.Sleep(time.Minute)
			used -= heap.Live()
			s.Logf("after %d days, a node holds %d sessions and %d tombstones in %.1f MB", days, sessions, tombstones, float64(used)/1e6)
			if used > maxHeap || used < 100*sessions {
				s.Errorf("the node's heap is %d bytes, want at least its values and at most %.0f", used, maxHeap)
			}
		})
	}
}

// TestFullSize is like the lives of life.away, but changes no limit and no timer. The smaller number exceeds the budget once the
// tombstones are a day old.
func TestFullSize(t *testing.T) {
	if !isFull() {
		t.Skip("deletes millions of keys; set GRAPEVINE_FULL=1")
	}
	for _, how := range []string{"down", "split"} {
		inShop(t, how+" for two days, 140,000 jobs", func(s *shop) { s.away(how, 140_000, 47*time.Hour) })
		inShop(t, how+" for an hour, two million jobs", func(s *shop) { s.away(how, 2_000_000, 0) })
	}
}

// away keeps a node down or cut off while the other finishes the given number of jobs in an hour, and then idles.
func (s *shop) away(how string, jobs int, idle time.Duration) {
	const pending, batches = 5, 2000
	a, c := s.start("a", true), s.start("c", true)
	live := []string{flagOn, "probe:a", "probe:c"}
	put := func(n *grapevine.Node, key string) {
		nodetest.Must(s, n.Put(s.Context(), key, nil, &gossip.WriteOptions{Stored: true}))
	}
	put(a, flagOn)
	put(a, flagOff)
	begun := turnOver(s, a, 0, 2*pending, pending)
	time.Sleep(30 * time.Second)
	if how == "down" {
		s.stop(c)
	} else {
		s.network.Partition([]transport.Addr{transport.MakeAddr("mem", c.Addr())})
		put(c, "note:offline")
		live = append(live, "note:offline")
	}

	nodetest.Must(s, a.Delete(s.Context(), flagOff, nil))
	for range batches {
		begun = turnOver(s, a, begun, jobs/batches, pending)
		time.Sleep(time.Hour / batches)
	}
	time.Sleep(30*time.Second + idle)
	if got := a.Status().Tombstones; got >= jobs {
		s.Errorf("the node holds %d tombstones of %d jobs, so it has evicted none", got, jobs)
	}

	if how == "down" {
		c = s.start("c", true)
	} else {
		s.network.Heal()
	}
	time.Sleep(10 * time.Minute)
	put(a, "probe:a")
	put(c, "probe:c")
	time.Sleep(10 * time.Second)
	s.wantSessions(begun, pending, a, c)
	for _, n := range []*grapevine.Node{a, c} {
		nodetest.Must(s, n.CheckReady())
		nodetest.WantInfo(s, n.Gossip, flagOff, "")
		for _, key := range live {
			if _, err := n.GetInfo(key); err != nil {
				s.Errorf("%s: %v", n.NodeName(n.GetNodeID()), err)
			}
		}
	}
	if s.log.Count("may reappear") > 0 {
		s.Errorf("a node has warned without cause:\n%s", &s.log)
	}
}
