package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A flagSetter is setFlag, or a design to compare it with.
type flagSetter func(context.Context, *grapevine.Node, string, []byte, int) (map[grapevine.Member]bool, error)

// setFlagWithWaitAlone is the obvious design, which takes the success of the query for that of the whole cluster.
func setFlagWithWaitAlone(ctx context.Context, node *grapevine.Node, key string, value []byte, _ int) (map[grapevine.Member]bool, error) {
	if err := node.Put(ctx, key, value, nil); err != nil {
		return nil, err
	}
	revision, err := node.Revision(ctx, key)
	if err != nil {
		return nil, err
	}
	return nil, hasFlag.Query(ctx, node, [2]string{key, revision}, nil).Wait()
}

// A flagFleet is a simulated deployment. Its model is the truth: it reads each flag on every process that has ever run.
type flagFleet struct {
	*gossiptest.Cluster[*grapevine.Node]
	s      *gossiptest.Sim
	setter flagSetter
	size   int

	mu    sync.Mutex // guards the fields below
	runs  []flagRun
	flags int // the number of flags so far; each has its own key
}

// A flagRun is one process of a host. Its entries remain readable after a crash.
type flagRun struct {
	host int
	node *grapevine.Node
}

const flagTimeout = 20 * time.Second

func newFlagFleet(s *gossiptest.Sim, setter flagSetter, hosts, size int) *flagFleet {
	f := &flagFleet{s: s, setter: setter, size: size}
	f.Cluster = gossiptest.NewCluster(s, hosts, func(h *gossiptest.Host) *grapevine.Node {
		node, err := grapevine.Start(context.Background(), grapevine.Config{Cluster: "flags", Host: h, Name: h.String(), WaitReady: true,
			Setup: func(node *grapevine.Node) error {
				f.mu.Lock()
				defer f.mu.Unlock()
				f.runs = append(f.runs, flagRun{h.Index(), node})
				return confirmFlags(node)
			}})
		if err != nil {
			s.Fatal(err)
		}
		return node
	})
	s.RunFor(time.Second)
	return f
}

// set sets a new flag on a host, and returns the number of members that have confirmed it. If that succeeds, it compares
// the promises of setFlag with the model, at that instant.
func (f *flagFleet) set(host int) (confirmations int, err error) {
	f.mu.Lock()
	f.flags++
	key := fmt.Sprint("flag:", f.flags)
	f.mu.Unlock()
	_, err = f.Ask(host, func(node *grapevine.Node) (any, error) {
		ctx, cancel := context.WithTimeout(f.s.Context(), flagTimeout)
		defer cancel()
		before := node.Members()
		confirmed, err := f.setter(ctx, node, key, []byte("on"), f.size)
		if confirmations = len(confirmed); err != nil {
			return nil, err
		}
		holders := f.holders(key)
		if 2*len(holders) <= f.size {
			f.s.Errorf("n%d reported success for %s, but only a minority has it: %v", host, key, holders)
		}
		for _, m := range node.Members() { // a member that has not changed since the call began has been in service throughout
			if !m.Draining && slices.Contains(before, m) && !holders[m.Name] {
				f.s.Errorf("n%d reported success for %s, but the living member %s does not have it", host, key, m.Name)
			}
		}
		for m := range confirmed {
			if !holders[m.Name] {
				f.s.Errorf("n%d reported that %s has confirmed %s, but it does not have it", host, m.Name, key)
			}
		}
		return nil, nil
	})
	return confirmations, err
}

// holders returns the names of the hosts that have the key, or had it when they crashed.
func (f *flagFleet) holders(key string) map[string]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	names := map[string]bool{}
	for _, r := range f.runs {
		if _, err := r.node.GetInfo(key); err == nil {
			names[fmt.Sprint("n", r.host)] = true
		}
	}
	return names
}

// wantSuccess sets a flag on a host, and expects the given number of confirmations.
func (f *flagFleet) wantSuccess(host, want int) {
	f.s.Helper()
	if got, err := f.set(host); got != want || err != nil {
		f.s.Errorf("setFlag on n%d = %d confirmations, %v, want %d, nil", host, got, err, want)
	}
}

func (f *flagFleet) wantTimeout(host int) {
	f.s.Helper()
	if _, err := f.set(host); !errors.Is(err, context.DeadlineExceeded) {
		f.s.Errorf("setFlag on n%d = %v, want a timeout", host, err)
	}
}

// flagsUnderFaults sets flags on random hosts, during faults that can outlast failure detection.
func flagsUnderFaults(setter flagSetter) func(*gossiptest.Sim) {
	return func(s *gossiptest.Sim) {
		const hosts, period = 5, 40 * time.Second
		f := newFlagFleet(s, setter, hosts, hosts)
		s.Chaos(fault.Chaos{Profile: fault.Realistic, Within: period, Max: 30 * time.Second})
		var wg sync.WaitGroup
		for end := s.Now() + period; s.Now() < end; {
			host := s.Rand().IntN(hosts)
			wg.Go(func() {
				n, err := f.set(host)
				s.Sometimes("a flag is confirmed without some members", err == nil && n < hosts || testing.Short())
				s.Sometimes("a flag is not confirmed", err != nil || testing.Short())
			})
			s.RunFor(time.Duration(1+s.Rand().IntN(3000)) * time.Millisecond)
		}
		s.Quiet()
		s.RunFor(flagTimeout)
		wg.Wait()
		s.Eventually(2*time.Minute, "all hosts are in service", func() error {
			for i := range hosts {
				if !f.Up(i) || f.App(i).CheckReady() != nil || len(f.App(i).Members()) != hosts {
					return fmt.Errorf("n%d is not", i)
				}
			}
			return nil
		})
		s.RunFor(time.Second)
		f.wantSuccess(s.Rand().IntN(hosts), hosts)
	}
}

func TestFlagsUnderFaults(t *testing.T) {
	if testing.Short() {
		gossiptest.RunSeeds(t, 1, flagsUnderFaults(setFlag))
		return
	}
	gossiptest.Run(t, flagsUnderFaults(setFlag))
}

// flagPartitions lists partitions of a cluster. Host 0 is always on a side that has at most half of the hosts.
var flagPartitions = []struct {
	name  string
	hosts int
	small []int
}{
	{name: "lone node", hosts: 3, small: []int{0}},
	{name: "two of five", hosts: 5, small: []int{0, 1}},
	{name: "even split", hosts: 4, small: []int{0, 1}},
}

func TestFlagsInPartitions(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: simulates a large workload")
	}
	for _, tt := range flagPartitions {
		t.Run(tt.name, func(t *testing.T) {
			gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
				f := newFlagFleet(s, setFlag, tt.hosts, tt.hosts)
				f.wantSuccess(0, tt.hosts)
				f.Partition(tt.small...)
				f.wantTimeout(0) // while the other side is being detected as failed
				if got := f.App(0).Members(); len(got) != len(tt.small) {
					s.Fatalf("n0 has the members %v, want only its own side", got)
				}
				f.wantTimeout(0)
				if large := tt.hosts - len(tt.small); large > len(tt.small) {
					f.wantSuccess(tt.hosts-1, large)
				} else {
					f.wantTimeout(tt.hosts - 1)
				}
				f.Heal()
				s.RunFor(time.Minute)
				f.wantSuccess(0, tt.hosts)
				if got := f.holders("flag:2"); len(got) != tt.hosts {
					s.Errorf("the flag whose call timed out has reached %v, want all hosts", got)
				}
			})
		})
	}
}

func TestFlagsNeedMoreThanQueryWait(t *testing.T) {
	t.Setenv("GOSSIPTEST_SHRINK", "0")
	for _, tt := range flagPartitions {
		report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
			f := newFlagFleet(s, setFlagWithWaitAlone, tt.hosts, tt.hosts)
			f.Partition(tt.small...)
			s.RunFor(flagTimeout)
			_, _ = f.set(0)
		})
		if !strings.Contains(report, "only a minority has it") {
			t.Errorf("%s: the model did not catch Query.Wait alone; its report is %q", tt.name, report)
		}
	}
}

func TestFlagsThroughDeploys(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		const replicas, surge = 5, 1
		f := newFlagFleet(s, setFlag, replicas+surge, replicas+surge)
		for old := range replicas + surge { // one instance stops, and starts again, while flags are being set
			other := (old + 1) % f.Len()
			var wg sync.WaitGroup
			wg.Go(func() {
				if err := errors.Join(f.App(old).SetDraining(true), f.Stop(old)); err != nil {
					s.Error(err)
				}
			})
			setMeanwhile := func() {
				s.RunFor(time.Millisecond)
				if _, err := f.set(other); err != nil {
					s.Errorf("while n%d is being replaced: %v", old, err)
				}
				wg.Wait()
				s.RunFor(time.Second)
			}
			setMeanwhile()
			f.wantSuccess(other, replicas)
			wg.Go(func() { f.Start(old) })
			setMeanwhile()
		}

		if err := f.App(1).SetDraining(true); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Second)
		f.Crash(2)
		f.wantSuccess(0, 4) // waits only until the crash has been detected
		f.Crash(3)
		f.wantTimeout(0) // three of at most six could be one side of a partition
	})
}
