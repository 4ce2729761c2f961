package silences_test

import (
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

const (
	healTime  = time.Minute      // covers Status.AddressError, which takes 40 s after the links have changed
	idleTime  = 10 * time.Second // exceeds the longest backoff of a dial, so a loop of dials cannot hide in it
	writeTime = 5 * time.Second  // for a write to reach all nodes, with a wide margin
)

// checkRecovery checks that the servers return to normal after the faults. Each can save a new silence, which reaches all others.
// Their nodes know each other, report no problem, and send little more than heartbeats.
func checkRecovery(s *gossiptest.Sim, c *gossiptest.Cluster[*server]) {
	s.Helper()
	var nodes []*gossip.Gossip
	for i := range c.Len() {
		nodes = append(nodes, c.App(i).node)
		if err := c.App(i).Set(s.Context(), fmt.Sprint("new", i), fmt.Sprint("alert", i), time.Now().Add(time.Hour)); err != nil {
			s.Error(err)
		}
	}
	s.Eventually(writeTime, "all servers have the new silences", func() error {
		for i := range c.Len() {
			for writer := range c.Len() {
				if !c.App(i).Muted(fmt.Sprint("alert", writer)) {
					return fmt.Errorf("server %d lacks the silence of server %d", i, writer)
				}
			}
		}
		return nil
	})
	deadline := s.Now() + healTime
	s.Eventually(healTime, "all nodes are healthy", func() error {
		for _, n := range nodes {
			for _, member := range nodes {
				if _, err := n.GetNodeDescriptor(member.GetNodeID()); err != nil {
					return fmt.Errorf("node %d: %w", n.GetNodeID(), err)
				}
			}
			if err := errors.Join(n.CheckReady(), problem(n.Status())); err != nil {
				return err
			}
		}
		return nil
	})

	// An idle link carries at most one heartbeat of about 20 bytes per second in each direction. Allow twice that.
	frames := 2 * uint64(len(nodes)*(len(nodes)-1)) * uint64(idleTime/time.Second)
	for {
		before := s.Usage(-1)
		s.RunFor(idleTime)
		after := s.Usage(-1)
		sent := gossiptest.Usage{Frames: after.Frames - before.Frames, Bytes: after.Bytes - before.Bytes}
		if sent.Frames <= frames && sent.Bytes <= 20*frames {
			return
		}
		if s.Now() > deadline {
			s.Fatalf("the idle nodes still send %+v in %v, want at most %d frames and %d bytes", sent, idleTime, frames, 20*frames)
		}
	}
}

// problem returns an error if a status reports any problem.
func problem(st gossip.Status) error {
	lacksEntries := st.Incomplete || st.Withheld > 0 || st.Lag != gossip.Lag{}
	lacksLinks := st.Partitioned || len(st.Attempts) > 0 || len(st.Unreachable) > 0
	if lacksEntries || lacksLinks || st.StoreError != nil || st.AddressError != nil {
		return fmt.Errorf("node %d has the status %+v", st.NodeID, st)
	}
	return nil
}
