package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// playFlags runs a scenario once, on a fleet with the given numbers of instances and of other programs.
func playFlags(t *testing.T, instances, others int, scenario func(*gossiptest.Sim, *flagFleet)) {
	t.Helper()
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) { scenario(s, newFlagFleet(s, instances, others)) })
}

// forget removes the failed members from the member lists on a host's side of the network.
func (f *flagFleet) forget(host int, failed ...int) {
	view, err := members.New(f.pod(host).node.Gossip, nil)
	for _, i := range failed {
		if err == nil {
			err = view.Forget(f.pod(i).node.GetNodeID())
		}
	}
	if err != nil {
		f.s.Fatal(err)
	}
	f.s.RunFor(5 * time.Second)
}

func hostRange(from, to int) (hosts []int) {
	for i := from; i < to; i++ {
		hosts = append(hosts, i)
	}
	return hosts
}

func TestFlagsAfterScalingDown(t *testing.T) {
	for _, tt := range []struct{ most, now int }{{1, 1}, {2, 1}, {4, 3}, {6, 3}, {10, 4}, {5, 1}} {
		t.Run(fmt.Sprintf("%d of %d", tt.now, tt.most), func(t *testing.T) {
			if tt.most > 6 && testing.Short() {
				t.Skip("skipped with -short: simulates a large workload")
			}
			playFlags(t, tt.most, 0, func(s *gossiptest.Sim, f *flagFleet) {
				f.shutDown(hostRange(tt.now, tt.most)...)
				f.wantSuccess(0, tt.now)
				s.RunFor(10 * time.Second)
				if err := f.pod(0).checkFresh(); err != nil {
					s.Error(err)
				}
			})
		})
	}
}

func TestFlagsBesideOtherPrograms(t *testing.T) {
	playFlags(t, 2, 3, func(s *gossiptest.Sim, f *flagFleet) {
		f.wantSuccess(0, 2)
		f.Partition(2, 3, 4)
		s.RunFor(flagTimeout)
		f.wantSuccess(0, 2)
		f.Heal()
		s.RunFor(flagTimeout)
		f.Partition(1)
		f.wantTimeout(0, `"n1" has failed or is cut off`) // The other programs have no vote.
	})
}

// flagPartitions lists partitions of a cluster. Host 0 is always on a side that has at most half of the hosts.
var flagPartitions = []struct {
	name         string
	hosts, small int
}{
	{name: "lone node", hosts: 3, small: 1},
	{name: "two of five", hosts: 5, small: 2},
	{name: "even split", hosts: 4, small: 2},
}

func TestFlagsInPartitions(t *testing.T) {
	for i, tt := range flagPartitions {
		t.Run(tt.name, func(t *testing.T) {
			if i > 0 && testing.Short() {
				t.Skip("skipped with -short: simulates a large workload")
			}
			playFlags(t, tt.hosts, 0, func(s *gossiptest.Sim, f *flagFleet) {
				last, large := tt.hosts-1, tt.hosts-tt.small
				f.Partition(hostRange(0, tt.small)...)
				f.wantTimeout(0) // while the other side is being detected as failed
				f.wantTimeout(0, fmt.Sprintf(`"n%d" has failed or is cut off`, last), "no majority")
				f.forget(0, hostRange(tt.small, tt.hosts)...)
				f.wantTimeout(0, "no majority")
				if large > tt.small {
					f.wantSuccess(last, large)
				} else {
					f.wantTimeout(last, "no majority")
				}
				f.Heal()
				f.awaitService()
				s.RunFor(flagTimeout)
				f.wantSuccess(0, tt.hosts)
				if !f.pod(last).has("flag:2") {
					s.Error("the flag whose call timed out has not reached the other side")
				}
			})
		})
	}
}

// The partition outlasts the descriptors and the member lists, and the large side meanwhile removes the other from its roll.
func TestFlagsInALongPartition(t *testing.T) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("simulates four hours; set GRAPEVINE_FULL=1")
	}
	playFlags(t, 3, 0, func(s *gossiptest.Sim, f *flagFleet) {
		f.Partition(0)
		s.RunFor(4 * time.Hour)
		if r, err := readRoll(f.pod(1).node); len(r.instances) != 2 {
			s.Errorf("the large side has the roll %v, %v, want only its own instances", r.instances, err)
		}
		f.wantTimeout(0, `"n1" has failed or is cut off`, `"n2" has failed or is cut off`)
		f.wantSuccess(1, 2)
		f.Heal()
		s.RunFor(3 * time.Minute)
		f.checkReaders()
		f.wantSuccess(0, 3)
	})
}

func TestSmallSideCannotGrowIntoAMajority(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates a large workload")
	}
	playFlags(t, 6, 0, func(s *gossiptest.Sim, f *flagFleet) {
		f.shutDown(3, 4, 5)
		f.Partition(1, 2)
		for host := 3; host < 6; host++ {
			f.Start(host)
		}
		s.RunFor(flagTimeout)
		if err := f.pod(5).node.CheckReady(); err != nil {
			s.Fatal(err)
		}
		f.wantTimeout(5, "no majority: 1 voted, and 2 did not answer")
		f.wantSuccess(1, 2)
	})
}

func TestNodeThatStartsAloneConfirmsNothing(t *testing.T) {
	for _, tt := range []struct {
		bootstrap bool
		want      string
	}{{false, "not ready"}, {true, "has not reached its seeds"}} {
		playFlags(t, 3, 0, func(s *gossiptest.Sim, f *flagFleet) {
			f.Crash(0)
			f.Partition(0)
			f.bootstrap.Store(tt.bootstrap)
			f.Start(0)
			s.RunFor(flagTimeout)
			f.wantTimeout(0, tt.want)
			if f.pod(0).checkFresh() == nil {
				s.Error("the lone node passes the reader's check")
			}
			f.Heal()
			f.awaitService()
			f.wantSuccess(0, 3)
		})
	}
}

// A confirmed flag is on n0 and n1. If n1 kept its vote across a restart, it would form a majority without the flag.
func TestRestartedInstanceHasNoVote(t *testing.T) {
	playFlags(t, 3, 0, func(s *gossiptest.Sim, f *flagFleet) {
		f.Partition(2)
		f.wantSuccess(0, 2)
		f.Crash(1)
		f.Heal()
		f.Partition(0)
		f.Start(1)
		for range 300 {
			s.RunFor(100 * time.Millisecond)
			f.checkReaders()
		}
		f.wantTimeout(1, "no majority")
	})
}

// The caller's roll may be out of date, and a majority of it then proves nothing.
func TestAnswerNeedsTheSameRoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		node := startFlagNodes(t, network, 2)[0]
		old, err := readRoll(node)
		if err != nil {
			t.Fatal(err)
		}
		if err := compareFlags(t.Context(), node, old); err != nil {
			t.Fatal(err)
		}
		gossiptest.StartNode(t, network, grapevine.Config{Name: "new", Setup: setUpFlags})
		time.Sleep(time.Second)
		if err := compareFlags(t.Context(), node, old); !strings.Contains(fmt.Sprint(err), "different roll") {
			t.Errorf("compareFlags with the former roll = %v, want a different roll", err)
		}
	})
}

func TestCrashedInstancesThatNeverReturn(t *testing.T) {
	playFlags(t, 5, 0, func(s *gossiptest.Sim, f *flagFleet) {
		f.Crash(4)
		f.Crash(3)
		f.wantSuccess(0, 3) // waits only until the crashes have been detected
		f.forget(0, 3, 4)   // The majority then removes them, as it does when their descriptors expire.
		f.Crash(2)
		f.wantSuccess(0, 2)
		f.shutDown(1)
		f.wantTimeout(0, `"n2" has failed or is cut off`) // One of two could be a side of a partition.
		if err := removeInstance(s.Context(), f.pod(0).node, f.pod(2).node.GetNodeID()); err != nil {
			s.Fatal(err)
		}
		f.wantSuccess(0, 1)
	})
}

func TestFlagsThroughDeploys(t *testing.T) {
	playFlags(t, 2, 0, func(s *gossiptest.Sim, f *flagFleet) {
		f.shutDown(1)
		for i := range 6 { // A single instance is replaced as soon as its successor is ready, and before that has a vote.
			old, next := i%2, 1-i%2
			f.Start(next)
			s.RunFor(0)
			s.Eventually(time.Minute, "the successor is ready", f.pod(next).node.CheckReady)
			f.shutDown(old)
			f.wantSuccess(next, 1)
		}
	})
}

func TestDrainingInstancesDoNotCount(t *testing.T) {
	playFlags(t, 3, 0, func(s *gossiptest.Sim, f *flagFleet) {
		for _, tt := range []struct {
			draining bool
			want     int
		}{{true, 1}, {false, 3}} {
			for host := 1; host < 3; host++ {
				f.pod(host).stopping.Store(tt.draining)
				if err := f.pod(host).node.SetDraining(tt.draining); err != nil {
					s.Fatal(err)
				}
			}
			s.RunFor(100 * time.Millisecond)
			f.wantSuccess(0, tt.want)
		}
	})
}

// The third member stays alive, but never confirms.
func TestErrorNamesTheMemberThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		nodes := startFlagNodes(t, network, 2)
		gossiptest.StartNode(t, network, grapevine.Config{Name: "stuck", Setup: func(node *grapevine.Node) error {
			return hasFlag.Handle(node, func(ctx context.Context, _ calls.Caller, _ [3]string) (bool, error) {
				<-ctx.Done()
				time.Sleep(time.Millisecond)
				return false, ctx.Err()
			})
		}})
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), flagTimeout)
		defer cancel()
		confirmed, err := setFlag(ctx, nodes[0], "flag:a", nil)
		if e := (*calls.Error)(nil); len(confirmed) != 2 || !errors.As(err, &e) || e.Name != "stuck" || !strings.Contains(err.Error(), "stuck") {
			t.Errorf("setFlag = %v, %v, want two confirmations, and an error that names the third member", confirmed, err)
		}
	})
}

// TestFlagsNeedMoreThanQueryWait checks the model, with the obvious design.
func TestFlagsNeedMoreThanQueryWait(t *testing.T) {
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	for i, tt := range flagPartitions {
		if i > 0 && testing.Short() {
			break
		}
		report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
			f := newFlagFleet(s, tt.hosts, 0)
			f.setter = setFlagOfSize(0)
			f.Partition(hostRange(0, tt.small)...)
			s.RunFor(flagTimeout)
			_, _ = f.set(0)
		})
		if !strings.Contains(report, "only a minority has it") {
			t.Errorf("%s: the model did not catch Query.Wait alone; its report is %q", tt.name, report)
		}
	}
}

// TestStaleWindow cuts a reader off, or pauses it, at each phase of its comparisons. CheckReady keeps passing, and the
// reader's check must fail from the stated window on until the reader has the flag.
func TestStaleWindow(t *testing.T) {
	for _, kind := range []fault.Kind{fault.Partition, fault.Pause} {
		t.Run(kind.String(), func(t *testing.T) {
			playFlags(t, 3, 0, func(s *gossiptest.Sim, f *flagFleet) {
				for victim, phase := range []time.Duration{1, 330, 660} {
					outage := fault.Fault{Kind: kind, At: s.Now() + phase*time.Millisecond, For: 12 * time.Second, Nodes: []int{victim}}
					s.Faults(outage)
					reader, key := f.pod(victim), fmt.Sprint(flagPrefix, victim+1)
					s.RunFor(outage.At + time.Second - s.Now())
					if err := reader.checkFresh(); err != nil {
						s.Errorf("n%d after an outage of a second: %v", victim, err)
					}
					s.RunFor(staleWindow - time.Second)
					if reader.checkFresh() == nil {
						s.Errorf("n%d passes the check %v into the outage", victim, staleWindow)
					}
					f.wantSuccess((victim+1)%3, 2)
					if reader.has(key) || reader.node.CheckReady() != nil {
						s.Fatalf("n%d is not both ready and stale", victim)
					}
					for end := outage.End() + time.Minute; reader.checkFresh() != nil && s.Now() < end; {
						s.RunFor(time.Millisecond)
					}
					if err := reader.checkFresh(); err != nil || !reader.has(key) {
						s.Errorf("n%d after the outage: check = %v, and has the flag = %v", victim, err, reader.has(key))
					}
					s.RunFor(5 * time.Second)
				}
			})
		})
	}
}

// The majority answers, but its flag does not arrive, as with the backlog after a partition.
func TestAnswersAloneDoNotPassTheCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		nodes := startFlagNodes(t, network, 2)
		var checkFresh func() error
		gossiptest.StartNode(t, network, grapevine.Config{Name: "reader",
			Configure: func(c *gossip.Config) { c.Limits.Value = 2000 },
			Setup: func(node *grapevine.Node) (err error) {
				checkFresh, err = confirmFlags(node)
				return err
			}})
		for _, tt := range []struct {
			size  int
			fresh bool
		}{{10, true}, {3000, false}, {20, true}} {
			if err := nodes[0].Put(t.Context(), "flag:a", make([]byte, tt.size), nil); err != nil {
				t.Fatal(err)
			}
			time.Sleep(staleWindow + time.Second)
			if err := checkFresh(); (err == nil) != tt.fresh {
				t.Errorf("with a flag of %d bytes, checkFresh() = %v, want fresh = %v", tt.size, err, tt.fresh)
			}
		}
	})
}

// startFlagNodes starts instances on a network without latency, and lets them settle.
func startFlagNodes(t *testing.T, network *gossiptest.Network, n int) (nodes []*grapevine.Node) {
	for i := range n {
		nodes = append(nodes, gossiptest.StartNode(t, network, grapevine.Config{Name: fmt.Sprint("n", i), Setup: setUpFlags}))
	}
	time.Sleep(time.Minute)
	return nodes
}

func setUpFlags(node *grapevine.Node) error {
	_, err := confirmFlags(node)
	return err
}

// setFlagOfSize returns the recipe of earlier releases, which needs the largest size of the cluster, and waits for Timers.Pace.
func setFlagOfSize(size int) flagSetter {
	hasFlag := calls.NewMethod("has-flag", gossip.JSON[[2]string](), gossip.JSON[bool](), nil)
	return func(ctx context.Context, node *grapevine.Node, key string, value []byte) (confirmed map[grapevine.Member]bool, err error) {
		if err := node.Put(ctx, key, value, nil); err != nil {
			return nil, err
		}
		revision, err := node.Revision(ctx, key)
		for ; err == nil; err = ctx.Err() {
			q := hasFlag.Query(ctx, node, [2]string{key, revision}, nil)
			if confirmed = maps.Collect(q.Answers()); q.Wait() == nil && len(confirmed) > size/2 {
				break
			}
			time.Sleep(time.Second / 3)
		}
		return confirmed, err
	}
}

// The network and the CPU take no virtual time, so all of it is spent waiting for timers.
func TestSuccessiveFlagsDoNotWaitForPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writes = 50
		node := startFlagNodes(t, gossiptest.NewNetwork(nil, nil), 3)[0]
		measure := func(set flagSetter) time.Duration {
			began := time.Now()
			for i := range writes {
				if confirmed, err := set(t.Context(), node, "flag:a", fmt.Append(nil, i)); len(confirmed) != 3 || err != nil {
					t.Fatalf("write %d = %v, %v, want three confirmations", i, confirmed, err)
				}
			}
			return time.Since(began) / writes
		}
		before, after := measure(setFlagOfSize(3)), measure(setFlag)
		t.Logf("virtual time per write: %v without Replicas, and %v with the recipe", before, after)
		if before < time.Millisecond || after > before/10 {
			t.Error("want at least 1 ms without Replicas, and at most a tenth of that with the recipe")
		}
	})
}

// A flag is switched on and off again. The reader has missed the last write, so it may yet receive the one before, and
// must not pass the check merely because it has the right value.
func TestEqualValuesDoNotPassTheCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		nodes := startFlagNodes(t, network, 3)
		var digests [3]string
		for i, value := range []string{"off", "on", "off"} {
			if _, err := setFlag(t.Context(), nodes[0], "flag:a", []byte(value)); err != nil {
				t.Fatal(err)
			}
			_, digests[i], _ = flagRevisions(t.Context(), nodes[1])
		}
		for i, want := range []int{1, 1, 0} {
			q := listFlags.Query(t.Context(), nodes[1], [2]string{digests[i], ""}, nil)
			answers := maps.Collect(q.Answers())
			if err := q.Wait(); err != nil || len(answers) != len(nodes) {
				t.Fatalf("the query has %d answers and the error %v", len(answers), err)
			}
			for m, revisions := range answers {
				if len(revisions) != want {
					t.Errorf("%s tells a reader that has write %d of 3 to wait for %d revisions, want %d", m.Name, i+1, len(revisions), want)
				}
			}
		}
	})
}

// Each instance that crashes is replaced under a new name, as in a Deployment. The dead ones must not add up to a majority.
func TestFlagsAfterSuccessiveCrashes(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates several minutes")
	}
	playFlags(t, 6, 0, func(s *gossiptest.Sim, f *flagFleet) {
		f.shutDown(3, 4, 5)
		for i := range 3 {
			f.Crash(i)
			s.RunFor(5 * time.Second)
			f.Start(3 + i)
			s.RunFor(absentFor + 20*time.Second)
			ctx, cancel := context.WithTimeout(context.Background(), flagTimeout)
			_, err := setFlag(ctx, f.pod(3).node, "flag:x", []byte("on"))
			if cancel(); err != nil {
				s.Fatalf("after crash %d: %v", i+1, err)
			}
		}
	})
}
