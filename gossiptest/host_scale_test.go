package gossiptest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// newSlow creates an application that takes a second to start, and another to stop.
func newSlow(*Host) appFunc {
	time.Sleep(time.Second)
	return func(ctx context.Context) error {
		<-ctx.Done()
		time.Sleep(time.Second)
		return nil
	}
}

// TestResolverFollowsAddAndRemove uses two clusters, so that the hosts of the first are not adjacent.
func TestResolverFollowsAddAndRemove(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		c, other := NewCluster(s, 3, newIdle), NewCluster(s, 0, newIdle)
		want := func(hosts string) {
			s.Helper()
			addrs, err := other.Host(0).Resolver().Resolve(s.Context())
			if got := fmt.Sprint(addrs); got != hosts || err != nil {
				s.Errorf("Resolve() = %s, %v, want %s", got, err, hosts)
			}
		}
		other.Add()
		if i := c.Add(); i != 3 || c.Len() != 4 || !c.Up(i) || c.Host(i).Index() != 4 {
			s.Errorf("Add() = %d on %v, of %d hosts; want 3 on n4, of 4", i, c.Host(i), c.Len())
		}
		want("[n0 n1 n2 n3]")
		_ = c.Remove(1)
		want("[n0 n2 n3 n4]")
		_ = c.Remove(3)
		want("[n0 n2 n3]")
		if !other.Up(0) || c.Len() != 4 {
			s.Errorf("after Remove, the other cluster is up: %v, and Len() = %d; want true and 4", other.Up(0), c.Len())
		}
	})
}

func TestRemoveSaysWhatHappened(t *testing.T) {
	errFlush := errors.New("cannot flush")
	type cluster = *Cluster[appFunc]
	for _, tt := range []struct {
		want   string
		newApp func(*Host) appFunc
		before func(*Sim, cluster)
	}{
		{"<nil>", newSlow, func(*Sim, cluster) {}},
		{"remove n0: it has already been removed", newSlow, func(_ *Sim, c cluster) { _ = c.Remove(0) }},
		{"remove n0: it was down", newSlow, func(s *Sim, _ cluster) {
			s.Faults(crashOf(0, s.Now()))
			s.RunFor(0)
		}},
		{"remove n0: it was still starting", newSlow, func(s *Sim, _ cluster) {
			s.Faults(fault.Fault{Kind: fault.Restart, At: s.Now(), Nodes: []int{0}})
			s.RunFor(time.Second / 2)
		}},
		{"remove n0: it crashed while it was stopping", newSlow, func(s *Sim, _ cluster) { s.Faults(crashOf(0, s.Now()+time.Second/2)) }},
		{"remove n0: cannot flush", func(*Host) appFunc {
			return func(ctx context.Context) error {
				<-ctx.Done()
				return errFlush
			}
		}, func(*Sim, cluster) {}},
	} {
		t.Run(tt.want, func(t *testing.T) {
			attempts(t, 2, func(s *Sim) {
				c := NewCluster(s, 1, tt.newApp)
				tt.before(s, c)
				err := c.Remove(0)
				if fmt.Sprint(err) != tt.want || errors.Is(err, errFlush) != strings.HasSuffix(tt.want, "flush") {
					s.Errorf("Remove(0) = %v, want %s", err, tt.want)
				}
				runs, _ := s.world.Host(0).Count()
				c.Start(0)
				s.Faults(crashOf(0, s.Now()))
				s.RunFor(10 * time.Second)
				if after, _ := s.world.Host(0).Count(); after != runs {
					s.Errorf("the removed host was started %d more times", after-runs)
				}
			})
		})
	}
}

func TestMistakesWithAddedHosts(t *testing.T) {
	for want, body := range map[string]func(*Sim){
		"no host 2 in a cluster of 2":  func(s *Sim) { _ = NewCluster(s, 2, newIdle).Remove(2) },
		"no host -1 in a cluster of 2": func(s *Sim) { _ = NewCluster(s, 2, newIdle).Remove(-1) },
		"index out of range: node 3 of 3": func(s *Sim) {
			c := NewCluster(s, 2, newIdle)
			s.Faults(crashOf(3, time.Second))
			c.Add()
			s.Quiet()
		},
		"not converged within 100ms: n1 has not finished starting": func(s *Sim) {
			c := NewCluster(s, 1, newSlow)
			s.At(s.Now(), func() { c.Add() })
			s.RunFor(0)
			c.Converged(100*time.Millisecond, func(appFunc) any { return 1 })
		},
	} {
		if text := failing(t, body); !strings.Contains(text, want) {
			t.Errorf("the report lacks %q:\n%s", want, text)
		}
	}
}

// A numberedApp knows its host, and is slow to stop.
type numberedApp struct{ *Host }

func (a numberedApp) Run(ctx context.Context) error {
	<-ctx.Done()
	time.Sleep(30 * time.Second)
	return nil
}

func TestConvergedComparesRemainingHosts(t *testing.T) {
	run := func(removes bool) string {
		return failing(t, func(s *Sim) {
			c := NewCluster(s, 2, func(h *Host) numberedApp { return numberedApp{h} })
			NewCluster(s, 1, newIdle)
			if i := c.Add(); removes {
				s.At(s.Now(), func() { _ = c.Remove(i) })
			}
			c.Converged(time.Second, func(a numberedApp) any { return a.Index() == 3 })
		})
	}
	if text := run(false); !strings.Contains(text, "diff for n3") {
		t.Errorf("the report does not name the added host:\n%s", text)
	}
	if text := run(true); text != "" {
		t.Errorf("Converged has waited for a host that is being removed:\n%s", text)
	}
}

func TestAddOutlastsCrash(t *testing.T) {
	attempts(t, 2, func(s *Sim) {
		c := NewCluster(s, 1, newSlow)
		s.Faults(crashOf(1, s.Now()+time.Second/2))
		if i := c.Add(); !c.Up(i) || c.Host(i).Run() != 2 {
			s.Errorf("Add returned at %v, before the second start", s.Now())
		}
		s.At(s.Now()+time.Second/2, func() { _ = c.Remove(2) })
		if i := c.Add(); c.Up(i) {
			s.Error("the host is up, although it was removed while it was starting")
		}
	})
}

// TestEveryFaultMayPrecedeItsHost names one host that is added during the fault, and one that is added afterward.
func TestEveryFaultMayPrecedeItsHost(t *testing.T) {
	for _, k := range shortrun.Rows(6, fault.Kinds()) {
		t.Run(k.String(), func(t *testing.T) {
			attempts(t, 1, func(s *Sim) {
				c := NewCluster(s, 2, func(h *Host) *gossip.Gossip {
					g, err := gossip.New(h.Config())
					if err != nil {
						s.Fatal(err)
					}
					return g
				})
				f := fault.Chaos{Count: 1, Kinds: []fault.Kind{k}, Within: 2 * time.Second, Min: 2 * time.Second}.Schedule(2, 1)[0]
				f.At, f.Nodes, f.To = time.Second, []int{2, 3}, []int{0, 3}
				s.Faults(f)
				s.RunFor(2 * time.Second)
				c.Add()
				s.Quiet()
				last := c.Add()
				if err := c.App(last).AddInfo("k", nil, 0); err != nil {
					s.Fatal(err)
				}
				s.Eventually(time.Minute, "the added hosts are linked", func() error {
					_, err := c.App(2).GetInfo("k")
					return err
				})
			})
		})
	}
}

func TestChaosCoversAddedHosts(t *testing.T) {
	const seeds, addedAt = 40, time.Second
	struck, outages := make([]int, 6), 0
	for _, o := range attempts(t, seeds, func(s *Sim) {
		c := NewCluster(s, 3, newIdle)
		s.Chaos(fault.Chaos{Profile: fault.Realistic, From: 2 * addedAt, Kinds: []fault.Kind{fault.Crash}})
		spared := NewCluster(s, 0, newIdle)
		s.At(addedAt, func() {
			c.Add()
			spared.Add()
		})
		s.Quiet()
		if s.Now() != s.schedule.End() {
			s.Errorf("Quiet returned at %v, want %v", s.Now(), s.schedule.End())
		}
		c.Add()
	}) {
		together := map[time.Duration][]int{}
		for _, f := range o.schedule {
			together[f.At] = append(together[f.At], f.Nodes...)
			for _, host := range f.Nodes {
				struck[host]++
			}
		}
		for at, hosts := range together {
			if slices.Contains(hosts, 0) && slices.Contains(hosts, 1) && slices.Contains(hosts, 2) {
				outages++
				if !slices.Contains(hosts, 3) {
					t.Errorf("the crash of all hosts at %v spares the added one", at)
				}
			}
		}
	}
	if outages == 0 || struck[3] < struck[0]/2 || struck[3] > struck[0]*2 || struck[4]+struck[5] > 0 {
		t.Errorf("%d crashes of all hosts, and %v faults by host; want as many for n3 as for n0, and none for n4 and n5", outages, struck)
	}
}

func TestChaosSkipsRemovedHosts(t *testing.T) {
	for _, o := range attempts(t, 5, func(s *Sim) {
		c := NewCluster(s, 3, newIdle)
		_ = c.Remove(0)
		s.Chaos(fault.Chaos{Profile: fault.Realistic})
		for range 20 {
			s.RunFor(time.Second)
			_, _ = c.Ask(0, func(appFunc) (any, error) { return nil, nil })
		}
	}) {
		if len(o.schedule) == 0 || slices.ContainsFunc(o.schedule, func(f fault.Fault) bool { return f.Concerns(0) }) {
			t.Errorf("want faults, but none for n0:\n%v", o.schedule)
		}
	}
	attempts(t, 2, func(s *Sim) { // a scale-down to one host does not make Chaos panic
		c := NewCluster(s, 2, newIdle)
		_ = c.Remove(1)
		s.Chaos(fault.Chaos{})
		s.Quiet()
		if !c.Up(0) || c.Up(1) {
			s.Errorf("n0 is up: %v, n1 is up: %v; want only n0", c.Up(0), c.Up(1))
		}
	})
}

// TestShrinkKeepsFaultOfAddedHost also runs the code that the report suggests, which names the host before it exists.
func TestShrinkKeepsFaultOfAddedHost(t *testing.T) {
	test := func(inject func(*Sim)) func(*Sim) {
		return func(s *Sim) {
			c := NewCluster(s, 3, newIdle)
			inject(s)
			s.RunFor(time.Second)
			i := c.Add()
			s.Quiet()
			if c.Host(i).Run() > 1 {
				s.Error("the added host has restarted")
			}
		}
	}
	text := failing(t, test(func(s *Sim) { s.Chaos(fault.Chaos{}) }))
	_, rest, isShrunk := strings.Cut(text, "minimal faults that reproduce the failure (1 of ")
	if !isShrunk {
		t.Fatalf("the failure was not shrunk to one fault:\n%s", text)
	}
	faults, err := fault.Parse(strings.Split(rest, "\n")[1])
	if err != nil || !slices.Equal(faults[0].Nodes, []int{3}) {
		t.Fatalf("the remaining fault is %v, %v; want one of n3", faults, err)
	}
	if text := failing(t, test(func(s *Sim) { s.Faults(faults...) })); !strings.Contains(text, "the added host has restarted") {
		t.Errorf("the fault does not reproduce the failure:\n%s", text)
	}
}

// TestReplayCoversAddedHosts replays all faults of runs from their list, as shrinking does first.
func TestReplayCoversAddedHosts(t *testing.T) {
	var events []string
	body := func(s *Sim) {
		events = nil
		c := NewCluster(s, 3, func(h *Host) appFunc {
			events = append(events, fmt.Sprint(h, " starts at ", s.Now()))
			return newIdle(h)
		})
		s.Chaos(fault.Chaos{Profile: fault.Realistic})
		for i := range 3 {
			s.At(time.Duration(1+3*i)*time.Second, func() {
				c.Add()
				events = append(events, fmt.Sprint(c.Remove(i)))
			})
		}
		s.RunFor(10 * time.Second)
		s.Quiet()
		events = append(events, fmt.Sprint("quiet at ", s.Now()))
	}
	r := &runner{t: t, name: t.Name(), body: body, hangTimeout: defaultHangTimeout}
	for seed := range uint64(20) {
		o := r.run(attempt{seed: seed, explore: true})
		want := slices.Sorted(slices.Values(events))
		replay := r.run(attempt{seed: seed, explore: true, replacement: &override{Faults: o.schedule, CallTimes: o.faultCalls}})
		if got := slices.Sorted(slices.Values(events)); o.failed() || replay.unusedFaults || !slices.Equal(got, want) {
			t.Errorf("seed %d: failures %v, unused faults %v; the replay had\n%q, want\n%q", seed, o.failures, replay.unusedFaults, got, want)
		}
	}
}
