package durabilitytest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// The tests in this file check what the result of a repair promises. They use the default timers.

const spoiled = "config:0000"

func runRepair(t *testing.T, n int, scenario func(c *cluster), options ...option) {
	t.Helper()
	runFor(t, 15*time.Second, n, func(c *cluster) {
		c.MaxSteps(20_000_000)
		scenario(c)
	}, append([]option{func(i int, cfg *gossip.Config) {
		cfg.Timers, cfg.Name = gossip.Timers{}, fmt.Sprint("pod-", i)
	}}, options...)...)
}

// only applies o to the given nodes.
func only(o option, nodes ...int) option {
	return func(i int, cfg *gossip.Config) {
		if slices.Contains(nodes, i) {
			o(i, cfg)
		}
	}
}

func dialingOnly(_ int, cfg *gossip.Config) { cfg.DialOnly = true }

// spoil gives n keys, of which the first is spoiled, a version in the future, and waits until all nodes have persisted them.
func (c *cluster) spoil(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("config:%04d", i))
		c.must(c.App(0).Put(c.Context(), keys[i], []byte("wrong"), &gossip.WriteOptions{Version: time.Now().Add(mistakenLead)}))
	}
	c.RunFor(3 * time.Second)
	return keys
}

// inject starts f now.
func (c *cluster) inject(f fault.Fault) {
	f.At = c.Now()
	c.Faults(f)
	c.RunFor(0)
}

// repair repairs key on node i. A timeout of zero means no deadline.
func (c *cluster) repair(i int, key, value string, timeout time.Duration) error {
	ctx := c.Context()
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	return c.App(i).Put(ctx, key, []byte(value), &gossip.WriteOptions{Version: time.Now(), Repair: true})
}

// repairAll repairs the keys concurrently on node i.
func (c *cluster) repairAll(i int, keys []string, timeout time.Duration) []error {
	errs := make([]error, len(keys))
	var wg sync.WaitGroup
	for k, key := range keys {
		wg.Go(func() { errs[k] = c.repair(i, key, "right", timeout) })
	}
	wg.Wait()
	return errs
}

// wantLasting checks the value of the keys on all nodes, once the faults have ended and a wrong value has had time to return.
func (c *cluster) wantLasting(want string, keys ...string) {
	c.Quiet()
	c.RunFor(40 * time.Second)
	for _, key := range keys {
		c.want(key, want)
		if c.Failed() {
			return
		}
	}
}

func (c *cluster) wantFailure(err, target error, texts ...string) {
	c.Helper()
	if !errors.Is(err, target) || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(err.Error(), text) }) {
		c.Errorf("repair = %v, want %v with %q", err, target, texts)
	}
}

// distantFrom returns a node other than 0 that has no link to node i.
func (c *cluster) distantFrom(i int) int {
	peers := slices.Concat(c.App(i).Incoming(), c.App(i).Outgoing())
	for j := c.Len() - 1; j > 0; j-- {
		if j != i && !slices.Contains(peers, c.App(j).GetNodeID()) {
			return j
		}
	}
	c.Fatalf("n%d has links to all nodes", i)
	return 0
}

// whenAbsent calls f as soon as node i finds key absent.
func (c *cluster) whenAbsent(i int, key string, f func()) {
	var check func()
	check = func() {
		if c.get(i, key) == absent {
			f()
		} else {
			c.At(c.Now()+time.Millisecond, check)
		}
	}
	c.At(c.Now(), check)
}

// A member is behind by more than any fixed pause would allow for.
func TestRepairWaitsForSlowMember(t *testing.T) {
	for _, tt := range []struct {
		name           string
		nodes, keys    int
		isDistant      bool
		options        []option
		bytesPerSecond float64
	}{
		{name: "peer", nodes: 3, keys: 300, bytesPerSecond: 1500},
		{name: "not a peer", nodes: 12, keys: 200, isDistant: true, bytesPerSecond: 1500},
		{name: "both dial-only", nodes: 5, keys: 200, options: []option{only(dialingOnly, 3, 4)}, bytesPerSecond: 1000},
		{name: "whole import", nodes: 3, keys: sized(500, 500, 2000), bytesPerSecond: sized(3125.0, 3125, 12500)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.name != "both dial-only" {
				shortrun.Skip(t, "simulates many nodes or keys")
			}
			runRepair(t, tt.nodes, func(c *cluster) {
				keys, by, slow := c.spoil(tt.keys), tt.nodes-2, tt.nodes-1
				if tt.isDistant {
					slow = c.distantFrom(by)
				}
				c.inject(fault.Fault{Kind: fault.HostRate, Nodes: []int{slow}, Amount: tt.bytesPerSecond, For: 45 * time.Second})
				c.must(errors.Join(c.repairAll(by, keys, 0)...))
				c.wantLasting("right", keys...)
			}, tt.options...)
		})
	}
}

func TestRepairWaitsForPausedMember(t *testing.T) {
	for _, pause := range []time.Duration{6 * time.Second, 25 * time.Second} { // the longer pause makes the member fail
		runRepair(t, 4, func(c *cluster) {
			c.spoil(1)
			c.whenAbsent(0, spoiled, func() { c.Faults(fault.Fault{Kind: fault.Pause, Nodes: []int{3}, At: c.Now(), For: pause}) })
			c.inject(fault.Fault{Kind: fault.Slow, Nodes: []int{3}, Amount: 20, For: time.Second})
			c.must(c.repair(0, spoiled, "right", 0))
			c.wantLasting("right", spoiled)
		})
	}
}

// A member is cut off, and another node removes it as soon as it has failed. It has not left, and returns with the wrong value.
func TestRepairWaitsForRemovedMember(t *testing.T) {
	runRepair(t, 3, func(c *cluster) {
		c.spoil(1)
		c.inject(fault.Fault{Kind: fault.Partition, Nodes: []int{2}, For: 14 * time.Second})
		descriptor := gossip.MakeNodeIDKey(c.App(2).GetNodeID())
		c.At(c.Now()+11*time.Second, func() { c.must(c.App(1).Delete(c.Context(), descriptor, &gossip.WriteOptions{NoWait: true})) })
		wasRemoved := false
		c.At(c.Now()+13*time.Second, func() { wasRemoved = c.get(0, descriptor) == absent })
		c.must(c.repair(0, spoiled, "right", 0))
		c.wantLasting("right", spoiled)
		if !wasRemoved {
			c.Error("n2 was not removed")
		}
	})
}

// All nodes crash as soon as the repair has returned. A single disk with the wrong value would bring that value back.
func TestRepairSurvivesCrash(t *testing.T) {
	runRepair(t, 3, func(c *cluster) {
		c.spoil(1)
		c.inject(fault.Fault{Kind: fault.StoreSlow, Nodes: []int{2}, Amount: 4, For: 30 * time.Second})
		c.must(c.repair(0, spoiled, "right", 0))
		for i := range c.Len() {
			c.Crash(i)
		}
		c.Quiet()
		c.start(0, 1, 2)
		c.wantLasting("right", spoiled)
	})
}

// Until a restarted member has caught up, it keeps a second copy of the wrong value, from its disk.
func TestRepairBesideRestartedMember(t *testing.T) {
	runRepair(t, 3, func(c *cluster) {
		c.spoil(1)
		c.Crash(2)
		c.start(2)
		c.must(c.repair(0, spoiled, "right", 0))
		c.wantLasting("right", spoiled)
	})
}

func TestRepairBesideFullMember(t *testing.T) {
	runRepair(t, 3, func(c *cluster) {
		c.spoil(1)
		for i := range 60 {
			c.must(c.App(0).AddInfo(fmt.Sprint("filler:", i), nil, 0))
		}
		c.RunFor(3 * time.Second)
		if n := nodetest.CountInfos(c.App(2), "filler:"); n == 60 {
			c.Fatal("n2 is not full")
		}
		c.must(c.repair(0, spoiled, "right", 5*time.Second))
		c.wantLasting("right", spoiled)
	}, only(withLimits(gossip.Limits{Infos: 20}), 2))
}

func TestRepairOnOneNode(t *testing.T) {
	runRepair(t, 1, func(c *cluster) {
		c.spoil(1)
		c.must(c.repair(0, spoiled, "right", time.Second))
		c.want(spoiled, "right")
	})
}

// The repairing node does not have the wrong value yet, so its first write appears to succeed.
func TestRepairBeforeTheWrongValueArrives(t *testing.T) {
	runRepair(t, 3, func(c *cluster) {
		c.inject(fault.Fault{Kind: fault.Slow, Nodes: []int{2}, Amount: 100, For: 5 * time.Second})
		c.must(c.App(0).Put(c.Context(), spoiled, []byte("wrong"), &gossip.WriteOptions{Version: time.Now().Add(mistakenLead)}))
		c.must(c.repair(2, spoiled, "right", 0))
		c.wantLasting("right", spoiled)
	})
}

func TestRepairBeforeJoining(t *testing.T) {
	runRepair(t, 3, func(c *cluster) {
		c.stop(2)
		c.spoil(1)
		c.inject(fault.Fault{Kind: fault.Partition, Nodes: []int{2}, For: 6 * time.Second})
		c.start(2)
		c.wantFailure(c.repair(2, spoiled, "early", 3*time.Second), context.DeadlineExceeded, "not caught up", "is unchanged")
		if got := c.get(2, spoiled); got != absent {
			c.Errorf("n2 reads %q, want nothing", got)
		}
		c.must(c.repair(2, spoiled, "right", 0))
		c.wantLasting("right", spoiled)
	})
}

// The mistaken timestamp ceases to be in the future while the key is deleted. The tombstone must still be overridden.
func TestRepairOutlastsTheTimestamp(t *testing.T) {
	runRepair(t, 2, func(c *cluster) {
		c.putAt(0, spoiled, "wrong", time.Now().Add(3*time.Second))
		c.RunFor(time.Second)
		c.whenAbsent(0, spoiled, func() {
			c.Faults(fault.Fault{Kind: fault.Pause, Nodes: []int{1}, At: c.Now(), For: 2500 * time.Millisecond})
		})
		c.must(c.repair(0, spoiled, "right", 0))
		c.wantLasting("right", spoiled)
	})
}

func TestRepairThatCannotFinishChangesNothing(t *testing.T) {
	for _, tt := range []struct {
		name    string
		fault   fault.Fault
		timeout time.Duration
		want    error
		text    string
	}{
		{"short deadline", fault.Fault{Kind: fault.Slow, Amount: 1}, 50 * time.Millisecond, context.DeadlineExceeded, ""},
		{"slow member", fault.Fault{Kind: fault.Slow, Amount: 500}, 2 * time.Second, context.DeadlineExceeded, "pod-3"},
		{"paused member", fault.Fault{Kind: fault.Pause}, 4 * time.Second, context.DeadlineExceeded, "pod-3"},
		{"member that fails", fault.Fault{Kind: fault.Partition}, 0, gossip.ErrTooFewPeers, "pod-3"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			runRepair(t, 4, func(c *cluster) {
				c.spoil(1)
				if tt.text == "" {
					c.AllowNoEffect() // no member is to blame
				}
				tt.fault.Nodes, tt.fault.For = []int{3}, time.Minute
				c.inject(tt.fault)
				err := c.repair(0, spoiled, "right", tt.timeout)
				c.wantFailure(err, tt.want, tt.text, "is unchanged")
				if err != nil && tt.text != "" && strings.Contains(err.Error(), "pod-1") {
					c.Errorf("repair = %v, which blames a healthy member", err)
				}
				c.wantLasting("wrong", spoiled)
			})
		})
	}
}

// A member stays alive, but its store fails. A call without a deadline must still return.
func TestRepairWithoutDeadlineGivesUp(t *testing.T) {
	runRepair(t, 2, func(c *cluster) {
		c.spoil(1)
		c.inject(fault.Fault{Kind: fault.StoreError, Nodes: []int{1}, For: 150 * time.Second})
		c.wantFailure(c.repair(0, spoiled, "right", 0), gossip.ErrTooFewPeers, "pod-1", "is deleted")
		c.wantLasting(absent, spoiled)
		c.must(c.repair(0, spoiled, "right", 0))
		c.wantLasting("right", spoiled)
	})
}

func TestRepairInterruptedByShutdown(t *testing.T) {
	runRepair(t, 3, func(c *cluster) {
		c.spoil(1)
		c.inject(fault.Fault{Kind: fault.Slow, Nodes: []int{2}, Amount: 200, For: 10 * time.Second})
		var err error
		var wg sync.WaitGroup
		wg.Go(func() { err = c.repair(1, spoiled, "right", 0) })
		for c.get(1, spoiled) != absent {
			c.RunFor(time.Millisecond)
		}
		c.stop(1)
		wg.Wait()
		c.wantFailure(err, gossip.ErrStopped, "is deleted")
		c.wantLasting(absent, spoiled)
	})
}

// TestRepairUnderFaults has two nodes repair the same keys while the others are slow, pause, restart and join. Each key must end
// as the results say.
func TestRepairUnderFaults(t *testing.T) {
	t.Setenv("GOSSIPTEST_SAVE", "0")
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	seeds, keyCount := sized(1, 3, 25), sized(15, 40, 40)
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		s.SkipCheck()
		s.MaxSteps(20_000_000)
		r := s.Rand()
		n := 5 + r.IntN(8)
		dialOnly := 3 + r.IntN(n)
		c := &cluster{Sim: s, Cluster: gossiptest.NewCluster(s, n, func(h *gossiptest.Host) *gossip.Gossip {
			cfg := h.Config()
			cfg.Interval, cfg.Store, cfg.KeepInfos, cfg.DialOnly = 0, h.Store(), []string{"config:"}, h.Index() == dialOnly
			return nodetest.New(s, cfg)
		})}
		c.RunFor(12 * time.Second)
		joiner := n - 1
		c.stop(joiner) // before it can learn a wrong value
		keys := c.spoil(keyCount)
		within := func(d time.Duration) time.Duration { return time.Duration(r.Int64N(int64(d))) }
		c.At(c.Now()+within(2*time.Second), func() { c.Start(joiner) })
		// No member has failed when a repair begins, because all begin within 2 s.
		for _, i := range r.Perm(n - 3)[:2] {
			faults := []fault.Fault{
				{Kind: fault.HostRate, Amount: 700}, {Kind: fault.Slow, Amount: 400}, {Kind: fault.Pause}, {Kind: fault.Partition},
				{Kind: fault.Crash}, {Kind: fault.StoreSlow, Amount: 3}, {Kind: fault.Datagrams, Amount: 0.05},
			}
			f := faults[r.IntN(len(faults))]
			f.At, f.For = c.Now()+within(2*time.Second), time.Second+within(20*time.Second)
			if f.Kind != fault.Datagrams {
				f.Nodes = []int{2 + i}
			}
			c.Faults(f)
		}
		results := make([][2]error, len(keys))
		var wg sync.WaitGroup
		for k, key := range keys {
			c.RunFor(within(50 * time.Millisecond))
			for by := range 2 {
				timeout := []time.Duration{0, within(3*time.Second) + 1, within(30*time.Second) + 1}[r.IntN(3)]
				wg.Go(func() { results[k][by] = c.repair(by, key, fmt.Sprint("right", by), timeout) })
				c.RunFor(within(20 * time.Millisecond))
			}
		}
		wg.Wait()
		c.Quiet()
		c.RunFor(time.Minute)
		for k, key := range keys {
			says := func(state string) (n int) {
				for _, err := range results[k] {
					if err != nil && strings.Contains(err.Error(), "the key is "+state) {
						n++
					}
				}
				return n
			}
			allowed := []string{"right0", "right1"}
			switch {
			case results[k][0] == nil || results[k][1] == nil:
			case says("unchanged") == 2:
				allowed = []string{"wrong"}
			case says("deleted") > 0 && says("repaired") == 0:
				allowed = []string{absent}
			case says("deleted") > 0:
				allowed = append(allowed, absent)
			}
			got := c.get(0, key)
			if !slices.Contains(allowed, got) {
				c.Fatalf("%s is %q after the results %v, want one of %q", key, got, results[k], allowed)
			}
			c.want(key, got)
			c.Sometimes("both repairs succeed", results[k] == [2]error{})
		}
	})
}
