package members_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/testutil/race"
)

const ping = time.Second // the ping interval in a simulation

// views tracks the member list of every node in a simulation, using one Reducer per node.
type views struct {
	*sim.Swarm
	t  *testing.T
	of []*members.Reducer

	// failed holds, for each node, the running nodes that it wrongly reports as failed, and since when.
	failed []map[gossip.NodeID]time.Duration

	events       map[members.EventKind]int
	falseFailure time.Duration // the longest time that a running node was reported as failed
}

// kinds maps the changes of a Sim to those of a View.
var kinds = map[sim.ChangeKind]gossip.EventKind{
	sim.Added: gossip.Added, sim.Updated: gossip.Updated, sim.Refreshed: gossip.Refreshed,
	sim.Deleted: gossip.Deleted, sim.Expired: gossip.Expired,
}

// simulate starts a simulated cluster and runs it until it is stable.
func simulate(t *testing.T, opts sim.Options) *views {
	v := &views{t: t, of: make([]*members.Reducer, opts.Nodes), events: map[members.EventKind]int{}}
	v.failed = make([]map[gossip.NodeID]time.Duration, opts.Nodes)
	opts.OnChange = v.changed
	v.Swarm = sim.New(opts)
	for i := range opts.Nodes {
		v.clear(i)
	}
	v.StartAll(10 * time.Millisecond)
	v.pass(5 * time.Second)
	v.agree(time.Second)
	v.events = map[members.EventKind]int{}
	return v
}

// clear resets a node's member list.
func (v *views) clear(node int) {
	v.of[node] = members.NewReducer(time.Hour)
	v.failed[node] = map[gossip.NodeID]time.Duration{}
}

// at converts a simulation time to a time.Time.
func at(d time.Duration) time.Time { return time.Unix(0, 0).Add(d) }

func (v *views) changed(c sim.Change) {
	events := v.of[c.Node].Take(at(c.At), members.Change{
		Kind: kinds[c.Kind], Key: c.Key, Value: c.Value, Origin: gossip.NodeID(c.From),
		Stamp: c.Stamp,
	})
	v.happened(c.Node, events)
}

func (v *views) happened(node int, events []members.Event) {
	for _, e := range events {
		v.events[e.Kind]++
		id := e.Member.NodeID
		since, was := v.failed[node][id]
		switch {
		case e.Kind == members.Failed && v.Running(int(id)-1):
			v.failed[node][id] = v.Now()
		case was && e.Kind != members.Failed:
			v.falseFailure = max(v.falseFailure, v.Now()-since)
			delete(v.failed[node], id)
		}
	}
}

// pass advances the simulation and all Reducers by d.
func (v *views) pass(d time.Duration) {
	for end := v.Now() + d; v.Now() < end; {
		v.RunFor(10 * time.Millisecond)
		for i, r := range v.of {
			if v.Running(i) {
				v.happened(i, r.Advance(at(v.Now())))
			}
		}
	}
	if v.Err() != nil {
		v.t.Fatal(v.Err())
	}
}

// restart restarts a node. From now on, any report that it has failed counts as a false failure.
func (v *views) restart(node int) {
	v.clear(node)
	v.Restart(node)
	for i, r := range v.of {
		for _, m := range r.Members() {
			if m.NodeID == gossip.NodeID(node+1) && m.State == members.StateFailed && i != node {
				v.failed[i][m.NodeID] = v.Now()
			}
		}
	}
}

// wrong describes an error in some running node's member list, or returns "" if all lists are correct.
// Running nodes must be listed as alive, and stopped nodes as failed or not at all.
func (v *views) wrong() string {
	for i, r := range v.of {
		if !v.Running(i) {
			continue
		}
		alive := 0
		for _, m := range r.Members() {
			running := v.Running(int(m.NodeID) - 1)
			if running && m.State == members.StateAlive {
				alive++
			} else if running || m.State != members.StateFailed {
				return fmt.Sprintf("seed %d, at %v: n%d sees %v, which runs: %t", v.Seed(), v.Now(),
					i, m, running)
			}
		}
		running := 0
		for j := range v.Len() {
			if v.Running(j) {
				running++
			}
		}
		if alive != running {
			return fmt.Sprintf("seed %d, at %v: n%d sees %d alive, want %d", v.Seed(), v.Now(), i,
				alive, running)
		}
	}
	return ""
}

// agree runs the simulation until every running node's member list is correct, and returns how long
// that took. It fails the test if that takes longer than limit.
func (v *views) agree(limit time.Duration) time.Duration {
	v.t.Helper()
	start := v.Now()
	for v.wrong() != "" {
		if v.Now()-start >= limit {
			v.t.Fatal(v.wrong())
		}
		v.pass(100 * time.Millisecond)
	}
	return v.Now() - start
}

// TestCrashedAndRestartedMembersAreSeen crashes a fifth of the nodes and restarts half of those. All
// member lists must converge, and no live node may be reported as failed for longer than a refutation
// takes.
func TestCrashedAndRestartedMembersAreSeen(t *testing.T) {
	tests := []struct {
		name    string
		kill    func(*sim.Swarm, int)
		restart time.Duration // time from crash to restart; zero means immediately
		limit   time.Duration // time allowed for all nodes to agree
	}{
		{name: "crash, restart immediately", kill: (*sim.Swarm).Crash, limit: 8 * ping},
		{name: "crash, restart before they have failed", kill: (*sim.Swarm).Crash, restart: 2 * ping,
			limit: 8 * ping},
		{name: "crash, restart after they have failed", kill: (*sim.Swarm).Crash, restart: 10 * ping,
			limit: 8 * ping},
		{name: "silence, restart unnoticed", kill: (*sim.Swarm).Silence, restart: ping,
			limit: 12 * ping},
		{name: "silence, restart after they have failed", kill: (*sim.Swarm).Silence,
			restart: 15 * ping, limit: 12 * ping},
	}
	for i, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			nodes := 200
			if testing.Short() {
				nodes = 30
			} else if race.Enabled { // 200 nodes take half a minute under the race detector
				nodes = 50
			}
			v := simulate(t, sim.Options{Nodes: nodes, Seed: uint64(i) + 1})
			victims := rand.New(rand.NewPCG(uint64(i), 0)).Perm(nodes)[:nodes/5]
			for _, n := range victims {
				tt.kill(v.Swarm, n)
			}
			if tt.restart > 0 {
				v.pass(tt.restart)
			}
			for _, n := range victims[:nodes/10] {
				v.restart(n)
			}
			took := v.agree(tt.limit)
			v.pass(10 * ping)
			if text := v.wrong(); text != "" {
				t.Error(text)
			}
			if limit := 3 * ping; v.falseFailure > limit {
				t.Errorf("a live node was reported as failed for %v, want at most %v", v.falseFailure,
					limit)
			}
			suspicions := v.suspicions()
			if limit := 3 * len(victims); suspicions > limit {
				t.Errorf("%d suspicions of %d nodes were published, want at most %d", suspicions,
					len(victims), limit)
			}
			t.Logf("all agree after %v; a live node reported failed for %v; %d suspicions; %v",
				took, v.falseFailure, suspicions, v.events)
		})
	}
}

// TestAllFailuresAreFoundWhenMostCrash crashes 28 of 40 nodes simultaneously. Even a node whose peers
// all crashed with it must be detected as failed.
func TestAllFailuresAreFoundWhenMostCrash(t *testing.T) {
	seeds := uint64(10)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		v := simulate(t, sim.Options{Nodes: 40, Seed: seed + 1})
		for _, n := range rand.New(rand.NewPCG(seed, 0)).Perm(40)[:28] {
			v.Crash(n)
		}
		v.agree(20 * ping)
		if v.falseFailure != 0 {
			t.Errorf("seed %d: a live node was reported failed for %v", seed, v.falseFailure)
		}
	}
}

// suspicions returns how many suspicions were ever written.
func (v *views) suspicions() (n int) {
	for _, u := range v.Updates() {
		if strings.HasPrefix(u.Key, "suspect:") {
			n++
		}
	}
	return n
}

// TestMembersRecoverAfterPartition checks that the two sides of a partition report each other as failed,
// and that all members recover when it heals, even if one side was a single node.
func TestMembersRecoverAfterPartition(t *testing.T) {
	tests := []struct {
		name string
		left int
	}{
		{name: "one node alone", left: 1},
		{name: "halves", left: 15},
	}
	for i, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			v := simulate(t, sim.Options{Nodes: 30, Seed: uint64(i) + 1})
			var left []int
			for n := range tt.left {
				left = append(left, n)
			}
			v.Partition(left)
			v.pass(20 * ping)
			failed, want := v.events[members.Failed], 2*tt.left*(30-tt.left)
			if tt.left > 1 && failed != want {
				t.Errorf("%d failures, want %d: one by each node for each across the partition",
					failed, want)
			} else if failed == 0 {
				t.Error("no failure was reported, want those across the partition")
			}
			v.Heal()
			took := v.agree(12 * ping)
			t.Logf("all agree %v after the healing; %d suspicions; %v", took, v.suspicions(),
				v.events)
		})
	}
}

// TestMembersCostNothingWithoutFailures checks that a healthy cluster has no suspicions and no
// membership traffic.
func TestMembersCostNothingWithoutFailures(t *testing.T) {
	v := simulate(t, sim.Options{Nodes: 50, Seed: 1})
	v.pass(2 * time.Minute) // let the nodes finish rebalancing their links
	before, written := v.Stats(), len(v.Updates())
	v.pass(time.Minute)
	if n := v.suspicions(); n != 0 || len(v.events) != 0 {
		t.Errorf("%d suspicions, events %v, want none", n, v.events)
	}
	if now := v.Stats(); now.Dials != before.Dials || now.Infos != before.Infos ||
		len(v.Updates()) != written {
		t.Errorf("%d dials, %d infos written and %d copies of infos, want none",
			now.Dials-before.Dials, len(v.Updates())-written, now.Infos-before.Infos)
	}
	for i, r := range v.of {
		if next := r.Next(); !next.IsZero() {
			t.Errorf("n%d has a deadline at %v, want none", i, next)
		}
	}
}
