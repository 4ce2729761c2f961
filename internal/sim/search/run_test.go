package search_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/sim"
	"github.com/grapevine-go/grapevine/internal/sim/search"
)

// run parses and runs a schedule. It calls probe with the Swarm before the start.
func run(t *testing.T, text string, probe func(*sim.Swarm)) error {
	t.Helper()
	s, err := search.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	network := sim.New(s.Options())
	probe(network)
	_, err = search.RunOn(network, s)
	return err
}

// TestOverlappingFaultsCombine checks that overlapping faults of a kind are all active while they
// last, and none after its end.
func TestOverlappingFaultsCombine(t *testing.T) {
	const text = `
seed 1
nodes 6
for 20s
partition at 2s for 4s nodes 0,1
partition at 4s for 4s nodes 1,2
oneway at 5s for 2s nodes 3 to 4
crash at 2s for 4s nodes 5
silence at 4s for 4s nodes 5
clock at 2s for 4s nodes 0 amount 2
clock at 4s for 4s nodes 0 amount -0.5
crash at 18s for 1h0m0s nodes 5
partition at 18s for 1h0m0s nodes 0
write at 5s node 5 key down ttl 0s
write at 17s node 5 key up ttl 0s
`
	parts := func(s *sim.Swarm) string {
		text := ""
		for i := range 5 {
			for j := range 5 {
				if s.Reaches(i, j) {
					text += fmt.Sprint(j)
				}
			}
			text += " "
		}
		return fmt.Sprintf("%sup %v clock %v", text, s.Running(5), s.Clock(0))
	}
	want := map[time.Duration]string{
		1 * time.Second:         "01234 01234 01234 01234 01234 up true clock 0s",
		3 * time.Second:         "01 01 234 234 234 up false clock 2s",
		5500 * time.Millisecond: "0 1 2 3 34 up false clock 1.5s",
		6500 * time.Millisecond: "034 12 12 03 034 up false clock -500ms",
		7500 * time.Millisecond: "034 12 12 034 034 up false clock -500ms",
		9 * time.Second:         "01234 01234 01234 01234 01234 up true clock 0s",
		19 * time.Second:        "0 1234 1234 1234 1234 up false clock 0s",
		21 * time.Second:        "01234 01234 01234 01234 01234 up true clock 0s",
	}
	var network *sim.Swarm
	err := run(t, text, func(s *sim.Swarm) {
		network = s
		for at, w := range want {
			s.After(at, func() {
				if got := parts(s); got != w {
					t.Errorf("at %v: %s, want %s", at, got, w)
				}
			})
		}
	})
	if err != nil {
		t.Error(err)
	}
	if _, ok := network.Get(0, "down"); ok {
		t.Error("a node wrote while it was down")
	}
	if _, ok := network.Get(0, "up"); !ok {
		t.Error("what a node wrote before it crashed is lost")
	}
}

// TestOnlyWipeForgetsIncarnation checks that a node remembers its incarnation after a crash, but
// not after a wipe.
func TestOnlyWipeForgetsIncarnation(t *testing.T) {
	for _, kind := range []string{"wipe", "crash"} {
		var before, after uint64
		text := "seed 1\nnodes 1\nfor 5s\nclock at 500ms for 10s nodes 0 amount -10\n" + kind + " at 1s for 200ms nodes 0"
		err := run(t, text, func(s *sim.Swarm) {
			s.After(900*time.Millisecond, func() { before = s.Incarnation(0) })
			s.After(2*time.Second, func() { after = s.Incarnation(0) })
		})
		if err != nil || before == 0 || after == 0 || (kind == "wipe") != (after < before) {
			t.Errorf("%s: incarnations %d and then %d, %v", kind, before, after, err)
		}
	}
}

// TestLinkFaultsBeginAndEnd checks the effect of each kind of link fault.
func TestLinkFaultsBeginAndEnd(t *testing.T) {
	tests := []struct {
		fault string
		bad   func(during, after sim.Stats, slowest time.Duration) bool // checks that the fault has an effect, which ends with it
	}{
		{"loss at 5s for 4s amount 0.2", func(during, after sim.Stats, _ time.Duration) bool {
			return during.Resent >= 20 && after.Resent == during.Resent
		}},
		{"datagrams at 5s for 4s amount 0.2", func(during, after sim.Stats, _ time.Duration) bool {
			return during.Lost >= 20 && after.Lost == during.Lost
		}},
		{"slow at 5s for 4s nodes 0,1,2 amount 20", func(_, _ sim.Stats, slowest time.Duration) bool { return slowest >= 190*time.Millisecond }},
	}
	for _, tt := range tests {
		for _, fault := range []string{tt.fault, ""} {
			var during, after sim.Stats
			var slow sim.Update
			err := run(t, "seed 3\nnodes 10\nfor 20s\nwrite at 6s node 1 key k ttl 0s\n"+fault, func(s *sim.Swarm) {
				s.After(9500*time.Millisecond, func() {
					during = s.Stats()
					slow, _ = s.Update("k")
				})
				s.After(19*time.Second, func() { after = s.Stats() })
			})
			if err != nil {
				t.Errorf("%s: %v", fault, err)
			}
			if got, want := tt.bad(during, after, slow.Last-slow.At), fault != ""; got != want {
				t.Errorf("%q: %v: %+v, then %+v; the slowest took %v", fault, got, during, after, slow.Last-slow.At)
			}
		}
	}
}

// TestLossOutlastsFaults checks that a network loses frames as before once a link fault has ended.
func TestLossOutlastsFaults(t *testing.T) {
	for _, fault := range []string{
		"slow at 1s for 100ms nodes 0 amount 2", "loss at 1s for 100ms amount 0.1", "partition at 1s for 100ms nodes 0",
	} {
		var network *sim.Swarm
		var before, after sim.Stats
		// Ignore errors from the run, because continued loss delays updates and causes duplicate deliveries.
		_ = run(t, "seed 3\nnodes 10\nfor 20s\n"+fault, func(s *sim.Swarm) {
			network = s
			s.SetLoss(0.2, 0)
			s.After(2*time.Second, func() { before = s.Stats() })
			s.After(19*time.Second, func() { after = s.Stats() })
		})
		if stream, _ := network.Loss(); stream != 0.2 || after.Resent == before.Resent {
			t.Errorf("%s: loss %v, want 0.2; %d frames were sent again after the fault, want some",
				fault, stream, after.Resent-before.Resent)
		}
	}
}

// TestRunIsDeterministic checks that a schedule gives the same run each time. Without one of its
// faults, the run is the same until the fault would have begun.
func TestRunIsDeterministic(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates whole fault schedules")
	}
	events := func(s search.Schedule) (log []sim.Event, trace uint64) {
		opts := s.Options()
		opts.OnEvent = func(e sim.Event) {
			e.Writes = nil
			log = append(log, e)
		}
		res, err := search.RunOn(sim.New(opts), s)
		if err != nil {
			t.Error(err)
		}
		return log, res.Trace
	}
	s := search.Generate(5)
	all, trace := events(s)
	if _, again := events(s); trace != again || trace == 0 {
		t.Errorf("the traces are %x and %x, want the same", trace, again)
	}
	last := s.Faults[len(s.Faults)-1]
	less := s
	less.Faults = slices.Clone(s.Faults[:len(s.Faults)-1])
	fewer, other := events(less)
	if other == trace {
		t.Error("removing a fault makes no difference")
	}
	for i := range all {
		switch {
		case all[i].At >= last.At:
			return
		case i == len(fewer) || !reflect.DeepEqual(all[i], fewer[i]):
			t.Fatalf("without the fault at %v, event %d differs: %+v", last.At, i, all[i])
		}
	}
}

// TestUnreachableWritesAreExcused checks that a write that no other node could have received is not
// reported as lost.
func TestUnreachableWritesAreExcused(t *testing.T) {
	tests := []struct{ name, text string }{
		{"nobody can reach the writer", "partition at 5s for 10s nodes 0\nwrite at 6s node 0 key k ttl 0s\nwipe at 14s for 1s nodes 0"},
		{"the writer can reach nobody", "oneway at 5s for 30s nodes 0 to 1,2,3,4\nwrite at 6s node 0 key k ttl 0s\nwipe at 34s for 1s nodes 0"},
		{"there was no time", "slow at 5s for 2s nodes 0 amount 1000\nwrite at 6s node 0 key k ttl 0s\nsilence at 6.5s for 1s nodes 0"},
	}
	for _, tt := range tests {
		var network *sim.Swarm
		err := run(t, "nodes 5\nfor 40s\n"+tt.text, func(s *sim.Swarm) { network = s })
		if err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
		if _, ok := network.Get(1, "k"); ok {
			t.Errorf("%s: the write was not lost", tt.name)
		}
	}
}

// TestUpdateDuringTreeChangeIsNotCounted runs a schedule in which two adverts cross in flight for eight
// updates. On the ninth, a node learns that it is adjacent to the writer. The tenth update reaches a node twice
// because the tree is changing, so its copies must not be checked.
func TestUpdateDuringTreeChangeIsNotCounted(t *testing.T) {
	if res, err := search.Run(search.Generate(130000003299)); err != nil || res.Restless != 0 {
		t.Errorf("%d nodes were disturbed, error %v; want none", res.Restless, err)
	}
}

// TestIncarnationsWithEqualTimestamps runs a schedule in which a node's clock is set back, so that two of its
// incarnations use the same sequence number and timestamp for writes to different keys. The Swarm must not confuse
// the two writes.
func TestIncarnationsWithEqualTimestamps(t *testing.T) {
	err := run(t, `
seed 1602
nodes 7
for 1m0s
keepinfos true
restart at 42.448113s for 0s nodes 0,1,2,3,4,5,6
clock at 42.623112s for 2.64s nodes 3 amount -1574
silence at 44.890009s for 10ms nodes 0,2,3,6
write at 42.637s node 3 key k26 ttl 2.085s
`, func(*sim.Swarm) {})
	if err != nil {
		t.Error(err)
	}
}

// TestLossAfterFaultsIsFound checks that data loss after all faults have ended is detected, even in a schedule that
// dropped frames earlier. The cases lose half of the cluster, or one node while another stops and restarts.
func TestLossAfterFaultsIsFound(t *testing.T) {
	for _, tt := range []struct {
		seed  uint64
		away  []int
		again bool
	}{
		{seed: 1, away: []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}},
		{seed: 2, away: []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}},
		{seed: 1, away: []int{1}, again: true},
		{seed: 2, away: []int{1}, again: true},
	} {
		if testing.Short() && (tt.seed != 1 || tt.again) {
			continue
		}
		s := search.Generate(tt.seed)
		network := sim.New(s.Options())
		at := s.For + 10*time.Second
		network.After(at, func() { network.Partition(tt.away) })
		var again func()
		again = func() {
			network.Crash(19)
			network.Start(19)
			network.After(200*time.Millisecond, again)
		}
		if tt.again {
			network.After(at, again)
		}
		if _, err := search.RunOn(network, s); err == nil {
			t.Errorf("seed %d, %v cut off from %v on, n19 restarting repeatedly: %v; no error", tt.seed, tt.away, at, tt.again)
		} else {
			t.Log(err)
		}
	}
}

// TestOverload checks the protocol's guarantees when every node is overloaded for a while, in addition to the usual
// faults.
func TestOverload(t *testing.T) {
	sum := search.SeedsOf(overloaded, 1, unlessShort(16, 1))
	for _, f := range sum.Failures {
		t.Errorf("seed %d: %v", f.Schedule.Seed, f.Err)
	}
}

// overloaded returns a generated schedule in which all nodes are also overloaded for 30 seconds.
func overloaded(seed uint64) search.Schedule {
	var nodes []int
	for i := range 20 {
		nodes = append(nodes, i)
	}
	s := search.Generate(seed)
	s.Faults = append(s.Faults, fault.Fault{
		Kind: fault.Overload, At: 10 * time.Second, For: 30 * time.Second, Nodes: nodes, Amount: 0.005,
	})
	return s
}

// TestCongestionRegressions runs schedules from [search.Congestion] that once failed.
func TestCongestionRegressions(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates whole fault schedules")
	}
	for seed, what := range map[uint64]string{
		910230:  "a peer measures the latency more often than a congested link can respond",
		5001252: "the last copy of a write is on a node that its writer reaches in one direction only",
		5000741: "a heartbeat overtakes a backlog, and expires after its writer has stopped",
	} {
		if _, err := search.Run(search.Congestion(seed)); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestDialOnlyRegressions runs schedules with dial-only nodes that once failed.
func TestDialOnlyRegressions(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates whole fault schedules")
	}
	handover, zoned, early := search.Handover(1411), search.Congestion(1504), search.Generate(3044)
	handover.DialOnly, zoned.DialOnly, zoned.Zones, early.DialOnly = 2, 1, 2, 9
	for what, s := range map[string]search.Schedule{
		"out-of-order entries are held back for a range that the crashed writer never completes": handover,
		"the hub in another zone is faster than the hub in the node's own zone":                  zoned,
		"an advert from a dial-only node shares a frame, and overtakes the push to its hub":      early,
	} {
		if _, err := search.Run(s); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestShortTTLOvertakesBacklog checks that nodes agree about a key whose TTL was shortened by a write that overtook
// a backlog. The writer stops before the backlog arrives, and the write expires on the only node that received it.
// The other nodes still have the value with the long TTL.
func TestShortTTLOvertakesBacklog(t *testing.T) {
	var network *sim.Swarm
	err := run(t, `
nodes 4
for 40s
write at 3s node 0 key k ttl 1h0m0s
partition at 5s for 20s nodes 0,1
link-rate at 5s for 20s nodes 0 amount 20000
write at 6s node 0 key large ttl 0s size 262144
write at 7s node 0 key k ttl 5s
wipe at 9s for 1s nodes 0
`, func(s *sim.Swarm) { network = s })
	if err != nil {
		t.Error(err)
	}
	for n := range 4 {
		if v, ok := network.Get(n, "k"); ok {
			t.Errorf("n%d still has the value %q", n, v)
		}
	}
}
