package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

const (
	healTime  = time.Minute      // covers Status.AddressError, which takes 40 s after the links have changed
	idleTime  = 10 * time.Second // exceeds the longest backoff of a dial, so a loop of dials cannot hide in it
	writeTime = 5 * time.Second  // for a write to reach all nodes, with a wide margin
)

// awaitIdle checks that the nodes return to normal after the faults: all of them list each other, report no problem, and
// send little more than heartbeats.
func awaitIdle(s *gossiptest.Sim, nodes []*grapevine.Node) {
	s.Helper()
	deadline := s.Now() + healTime
	s.Eventually(healTime, "all nodes are healthy", func() error {
		for _, n := range nodes {
			if got := n.Members(); len(got) != len(nodes) {
				return fmt.Errorf("node %d has the members %v, want %d", n.GetNodeID(), got, len(nodes))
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
