// Package recoverytest checks that a simulated cluster returns to normal once the faults of a search have ended.
//
// Equal replicas do not show that: nodes can agree while they keep dialing each other, report an error that is over, or no
// longer persist anything. The checks use only the public API and documented figures, and share no rule with the nodes.
package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// These times are in ping intervals, which are seconds by default.
const (
	// healPings is the time within which an idle period must begin. The slowest part of a status is AddressError, which is
	// documented to take 40 s after the links have changed. The links get another 20 s for a dial timeout and a backoff.
	healPings = 60

	// idlePings is the length of that period. It exceeds the longest backoff of a dial, 8 s, so a loop of dials cannot hide in it.
	idlePings = 10

	// writePings is the time within which a write must be on all nodes and in their stores. Persisting is documented to take 2 s.
	writePings = 5
)

// An idle link carries at most one heartbeat per ping interval in each direction (rule L9 in docs/internals/protocol.md).
const (
	heartbeatBytes = 20 // size of a heartbeat with a digest
	idleFactor     = 2  // leaves room for the refreshes of the sentinel, and for probes of the seeds
)

// A Cluster is the running nodes of a simulation, all of which can reach each other.
type Cluster struct {
	Sim   *gossiptest.Sim
	Nodes []*gossip.Gossip
	Ping  time.Duration // the nodes' Timers.Ping; zero means the default

	listers []members.Lister // the applications, if they have member lists
}

// Of returns the Cluster of all hosts of c, which must be up. node returns the node of an application.
func Of[A gossiptest.App](s *gossiptest.Sim, c *gossiptest.Cluster[A], node func(A) *gossip.Gossip) Cluster {
	all := Cluster{Sim: s}
	for i := range c.Len() {
		all.Nodes = append(all.Nodes, node(c.App(i)))
		if l, ok := any(c.App(i)).(members.Lister); ok {
			all.listers = append(all.listers, l)
		}
	}
	return all
}

func (c Cluster) pings(n int) time.Duration {
	if c.Ping == 0 {
		return time.Duration(n) * time.Second
	}
	return time.Duration(n) * c.Ping
}

// AwaitIdle waits for a period in which the traffic is near the idle rate, and after which every node lists exactly the running
// nodes as alive and has a healthy status. Call it when the faults and the workload have ended. It writes nothing, so it cannot
// prompt a repair that the nodes would not make on their own.
func (c Cluster) AwaitIdle() error {
	for deadline := c.Sim.Now() + c.pings(healPings); ; {
		began, before := c.Sim.Now(), c.Sim.Usage(-1)
		c.Sim.RunFor(c.pings(idlePings))
		err := errors.Join(c.checkTraffic(before), c.checkNodes())
		if err == nil {
			return nil
		}
		if began >= deadline {
			return fmt.Errorf("recovery: after %v: %w", c.pings(healPings+idlePings), err)
		}
	}
}

// checkTraffic checks what the hosts have sent in the idle period, which began with the usage before.
func (c Cluster) checkTraffic(before gossiptest.Usage) error {
	n, now := len(c.Nodes), c.Sim.Usage(-1)
	heartbeats := uint64(n * (n - 1) * idlePings)
	frames, bytes := now.Frames-before.Frames, now.Bytes-before.Bytes
	if most := idleFactor * heartbeats; frames > most || bytes > most*heartbeatBytes {
		return fmt.Errorf("%d idle nodes sent %d frames and %d bytes in %v, want at most %d and %d",
			n, frames, bytes, c.pings(idlePings), most, most*heartbeatBytes)
	}
	return nil
}

func (c Cluster) checkNodes() error {
	var running []gossip.NodeID
	for _, g := range c.Nodes {
		running = append(running, g.GetNodeID())
	}
	slices.Sort(running)
	for _, g := range c.Nodes {
		if err := CheckStatus(g, g.Status()); err != nil {
			return fmt.Errorf("node %d: %w", g.GetNodeID(), err)
		}
		if got := alive(g); !slices.Equal(got, running) {
			return fmt.Errorf("node %d takes %v to be alive, want %v", g.GetNodeID(), got, running)
		}
	}
	for i, l := range c.listers {
		if got := l.Members(); len(got) != len(running) {
			return fmt.Errorf("host %d has the members %v, want %v", i, got, running)
		}
	}
	return nil
}

// alive returns the sorted IDs of the members of which g has a descriptor, and no suspicion of it; see "Failure detection" in
// package members.
func alive(g *gossip.Gossip) (ids []gossip.NodeID) {
	for key, descriptor := range g.Infos("node:") {
		id, _ := strconv.ParseUint(strings.TrimPrefix(key, "node:"), 10, 64) // a malformed key shows as member 0
		if _, err := g.GetInfo(fmt.Sprintf("suspect:%d:%d", id, descriptor.Stamp.UnixNano())); err != nil {
			ids = append(ids, gossip.NodeID(id))
		}
	}
	slices.Sort(ids)
	return ids
}

// CheckStatus returns an error that names each problem of g, whose status is s. A node that has restarted without a member that is
// gone for good reports a partition for hours, as it should. Package livestest checks when that state begins and ends.
func CheckStatus(g *gossip.Gossip, s gossip.Status) error {
	isConnected := hook.Of(g).IsConnected() || g.Status().Partitioned // s decides whether a partition is a problem
	isCaughtUp := hook.Of(g).IsCaughtUp()
	var problems []string
	for _, field := range []struct {
		name  string
		value any
		isBad bool
	}{
		{"IsConnected", isConnected, !isConnected},
		{"IsCaughtUp", isCaughtUp, !isCaughtUp},
		{"Partitioned", s.Partitioned, s.Partitioned && !hook.Of(g).HasGivenUp()},
		{"Lag", s.Lag, s.Lag != gossip.Lag{}},
		{"Withheld", s.Withheld, s.Withheld > 0},
		{"Incomplete", s.Incomplete, s.Incomplete},
		{"StoreError", s.StoreError, s.StoreError != nil},
		{"Attempts", s.Attempts, len(s.Attempts) > 0},
		{"Unreachable", s.Unreachable, len(s.Unreachable) > 0},
		{"AddressError", s.AddressError, s.AddressError != nil},
	} {
		if field.isBad {
			problems = append(problems, fmt.Sprintf("%s %+v", field.name, field.value))
		}
	}
	if len(problems) > 0 {
		return fmt.Errorf("the status has %q", problems)
	}
	return nil
}

// CheckWrites lets every node write a new key with the given prefix. It checks that all nodes receive all of those writes, that the
// nodes with Config.KeepInfos confirm that they have persisted them, and that no status reports a problem afterward.
func (c Cluster) CheckWrites(prefix string) error {
	ctx, cancel := context.WithTimeout(c.Sim.Context(), c.pings(writePings))
	defer cancel()
	var keys []string
	for _, g := range c.Nodes {
		key := fmt.Sprint(prefix, g.GetNodeID())
		if err := g.Put(ctx, key, []byte("recovered"), nil); err != nil {
			return fmt.Errorf("recovery: node %d: %w", g.GetNodeID(), err)
		}
		keys = append(keys, key)
	}
	for _, g := range c.Nodes {
		for _, key := range keys {
			if _, err := g.WaitFor(ctx, key, func(gossip.Info) bool { return true }); err != nil {
				return fmt.Errorf("recovery: node %d has not received %s within %v: %w", g.GetNodeID(), key, c.pings(writePings), err)
			}
		}
		if err := g.WaitStored(ctx); err != nil && !errors.Is(err, gossip.ErrConfig) { // ErrConfig means that KeepInfos is empty
			return fmt.Errorf("recovery: node %d has not persisted the new writes within %v: %w", g.GetNodeID(), c.pings(writePings), err)
		}
		if err := CheckStatus(g, g.Status()); err != nil {
			return fmt.Errorf("recovery: node %d, after new writes: %w", g.GetNodeID(), err)
		}
	}
	return nil
}
