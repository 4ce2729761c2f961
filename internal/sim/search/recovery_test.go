package search_test

import (
	"cmp"
	"fmt"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/sim/search"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

const (
	// healLimit is the time within which an idle period must begin, once the nodes have converged. Nodes close surplus links
	// for half a minute (see check.Checker.Links), and a new link may then exchange version vectors.
	healLimit = time.Minute

	// idleTime is the length of that period. It exceeds the longest backoff of a dial, 8 s, so a loop of dials cannot hide in it.
	idleTime = 10 * time.Second

	// writeLimit is the time within which a write must reach all nodes of an idle cluster. It is the time of about 100 hops.
	writeLimit = time.Second
)

// An idle link carries at most one heartbeat per second in each direction (rule L9 in docs/internals/protocol.md).
const (
	heartbeatBytes = 20 // size of a heartbeat with a digest
	idleFactor     = 2  // leaves room for the refreshes of the sentinel, and for probes of the seeds
)

// These are limits on the mean number of dials of a node in the idle period.
const (
	idleDials    = 1 // an idle node probes a seed about once a minute
	meetingDials = 5 // a node of search.Meet may also retry each of three dead seeds every 8 s
)

// runAndRecover is search.Run, followed by checkRecovery. That check is not part of Run, because it would lengthen every recorded trace.
func runAndRecover(s search.Schedule) (search.Result, error) {
	network := sim.New(s.Options())
	result, err := search.RunOn(network, s)
	if err == nil {
		err = checkRecovery(network, idleDials)
	}
	return result, err
}

// checkRecovery checks that a cluster that has converged also becomes idle and healthy, and that a write then reaches all running
// nodes. Equal replicas do not show that, because nodes can agree while they keep dialing or suspecting each other.
func checkRecovery(s *sim.Swarm, dialsPerNode int) error {
	var running []int
	for i := range s.Len() {
		if s.Running(i) {
			running = append(running, i)
		}
	}
	for deadline := s.Now() + healLimit; ; {
		began, before := s.Now(), s.Stats()
		s.RunFor(idleTime)
		err := cmp.Or(checkTraffic(s, running, before, dialsPerNode), checkNodes(s, running))
		if err == nil {
			break
		}
		if began >= deadline {
			return fmt.Errorf("seed %d: no recovery %v after the nodes converged: %w", s.Seed(), healLimit+idleTime, err)
		}
	}
	if err := s.Add(running[len(running)-1], "recovered", nil, 0); err != nil {
		return err
	}
	s.RunFor(writeLimit)
	for _, i := range running {
		if _, ok := s.Get(i, "recovered"); !ok {
			return fmt.Errorf("seed %d: a write of the idle cluster has not reached node %d within %v", s.Seed(), i, writeLimit)
		}
	}
	return s.Err()
}

// checkTraffic checks the frames and dials of the idle period, which began with the totals before.
func checkTraffic(s *sim.Swarm, running []int, before sim.Stats, dialsPerNode int) error {
	heartbeats := 0
	for _, i := range running {
		heartbeats += len(s.Links(i)) * int(idleTime/time.Second)
	}
	now := s.Stats()
	frames, bytes, dials := now.Frames-before.Frames, now.Bytes-before.Bytes, now.Dials-before.Dials
	most, mostDials := idleFactor*heartbeats, dialsPerNode*len(running)
	if frames > most || bytes > most*heartbeatBytes || dials > mostDials {
		return fmt.Errorf("%d idle nodes sent %d frames and %d bytes, and made %d dials in %v, want at most %d, %d and %d",
			len(running), frames, bytes, dials, idleTime, most, most*heartbeatBytes, mostDials)
	}
	return nil
}

// checkNodes checks that every running node has a link and all entries, and takes all the others to be alive.
func checkNodes(s *sim.Swarm, running []int) error {
	for _, i := range running {
		if s.Incomplete(i) || len(running) > 1 && len(s.Links(i)) == 0 {
			return fmt.Errorf("node %d has the links %v, and Incomplete is %v", i, s.Links(i), s.Incomplete(i))
		}
		for _, member := range running {
			id := uint64(member + 1)
			descriptor, _ := s.Entry(i, fmt.Sprint("node:", id))
			if !descriptor.Live {
				return fmt.Errorf("node %d has no descriptor of node %d", i, member)
			}
			if _, isSuspected := s.Get(i, syskeys.Suspicion(id, descriptor.Version.Wall)); isSuspected {
				return fmt.Errorf("node %d suspects node %d", i, member)
			}
		}
	}
	return nil
}
