package gossiptest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// TestConditionsSeeEveryInstant checks that conditions are evaluated at the end of each instant at
// which something happens, so that a state that lasts only for a moment is noticed.
func TestConditionsSeeEveryInstant(t *testing.T) {
	attempts(t, 4, func(s *Sim) {
		state := 0
		for i := range 4 {
			s.At(time.Second+time.Duration(i)*time.Microsecond, func() { state = i + 1 })
			s.At(time.Second+time.Duration(i)*time.Microsecond, func() { state *= 10 }) // conditions never see the intermediate state
		}
		var seen []string
		note := func(who string) func() error {
			return func() error {
				if state > 0 {
					seen = append(seen, fmt.Sprint(who, state))
				}
				return nil
			}
		}
		s.Always("a", note("a"))
		s.Always("b", note("b"))
		var at time.Duration
		s.Eventually(2*time.Second, "the third", func() error {
			at = s.Now()
			if state != 30 {
				return errors.New("not yet")
			}
			return nil
		})
		if want := time.Second + 2*time.Microsecond; at != want {
			s.Errorf("Eventually returned at %v, want %v", at, want)
		}
		s.RunFor(2 * time.Microsecond)
		if got, want := strings.Join(seen, " "), "a10 b10 a20 b20 a30 b30 a40 b40"; got != want {
			s.Errorf("seen %s, want %s", got, want)
		}
	})
}

// TestConditionsDoNotTriggerThemselves checks that the effects of a condition do not cause another
// evaluation, and that a condition is otherwise evaluated every 10 ms.
func TestConditionsDoNotTriggerThemselves(t *testing.T) {
	attempts(t, 2, func(s *Sim) {
		c := NewCluster(s, 1, newIdle)
		var asked [2]int
		for i := range asked {
			s.Always("stored", func() error {
				asked[i]++
				return c.Host(0).Store().Put(context.Background(), "k", nil) // an event at this instant
			})
		}
		s.RunFor(time.Second)
		for i, n := range asked {
			if n < 100 || n > 110 {
				s.Errorf("condition %d was evaluated %d times in a second, want about 101", i, n)
			}
		}
	})
}

// TestEventuallyChecksFirstAndLast checks that Eventually evaluates its condition immediately and again at its
// deadline.
func TestEventuallyChecksFirstAndLast(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		var at []time.Duration
		s.Eventually(25*time.Millisecond, "the end", func() error {
			at = append(at, s.Now())
			if s.Now() < 25*time.Millisecond {
				return errors.New("not yet")
			}
			return nil
		})
		if want := "[0s 10ms 20ms 25ms]"; fmt.Sprint(at) != want {
			s.Errorf("evaluated at %v, want %s", at, want)
		}
		s.Eventually(-1, "once", func() error { return nil })
	})
}

// TestAlwaysChecksLastInstant checks a condition that fails only at the last instant.
func TestAlwaysChecksLastInstant(t *testing.T) {
	text := failing(t, func(s *Sim) {
		s.Always("less than a second", func() error { return when(s.Now() >= time.Second) })
		s.RunFor(time.Second)
	})
	if want := "at 1s: less than a second: it is so"; !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}

// TestAlwaysIgnoresShutdown checks that Always ends when the test function returns, before the
// hosts stop.
func TestAlwaysIgnoresShutdown(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		ending := false
		NewCluster(s, 1, func(*Host) appFunc {
			return func(ctx context.Context) error {
				<-ctx.Done()
				ending = true
				time.Sleep(time.Second)
				return nil
			}
		})
		s.Always("not ending", func() error { return when(ending) })
		s.RunFor(time.Second)
	})
}

// TestViewUsesSim checks that a view function may use the Sim and its context, even when Run replays the run to
// find when the hosts diverged.
func TestViewUsesSim(t *testing.T) {
	text := failing(t, func(s *Sim) {
		early := s.Context()
		c := NewCluster(s, 2, func(h *Host) idler { return idler{Host: h} })
		s.RunFor(time.Second)
		c.Converged(time.Second, func(i idler) any {
			for _, ctx := range []context.Context{early, s.Context()} {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				if err := ctx.Err(); err != nil {
					s.Fatal(err)
				}
			}
			return s.Now() >= time.Second/2 && i.Index() == 1
		})
	})
	if want := "all hosts last agreed at 490ms\n"; !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}

// TestConvergedWaitsForRestartedHost restarts a host with another view when the last fault ends. Its start takes a second, during
// which the other hosts agree.
func TestConvergedWaitsForRestartedHost(t *testing.T) {
	for within, want := range map[time.Duration]string{
		time.Second / 2: "n1 has not finished starting",
		2 * time.Second: "diff for n1",
	} {
		text := failing(t, func(s *Sim) {
			c := NewCluster(s, 3, newNumberedSlowly)
			s.Faults(crashOf(1, s.Now()))
			c.Converged(within, func(a numberedApp) int { return a.Host.Run() })
		})
		if !strings.Contains(text, want) {
			t.Errorf("with a limit of %v, the report lacks %q:\n%s", within, want, text)
		}
	}
}

// TestConvergedWaitsForPendingRestart crashes a host with a fault that Quiet does not wait for.
func TestConvergedWaitsForPendingRestart(t *testing.T) {
	for name, crash := range map[string]func(*Sim, *Cluster[numberedApp]){
		"the fault ends at this instant": func(s *Sim, _ *Cluster[numberedApp]) {
			s.Faults(crashOf(1, s.Now()))
			time.Sleep(time.Second)
		},
		"the fault interrupts Add": func(s *Sim, c *Cluster[numberedApp]) {
			s.At(s.Now(), func() { c.Add() })
			s.At(s.Now()+time.Second/2, func() { s.Faults(crashOf(2, s.Now())) })
			s.RunFor(0)
		},
	} {
		text := failing(t, func(s *Sim) {
			c := NewCluster(s, 2, newNumberedSlowly)
			crash(s, c)
			c.Converged(5*time.Second, func(a numberedApp) int { return a.Host.Run() })
		})
		if !strings.Contains(text, "diff for n") {
			t.Errorf("%s: the report shows no difference:\n%s", name, text)
		}
	}
}

// TestConvergedWaitsForLateFaults restarts a host with a fault that has not begun, or is not even scheduled, when Converged is called.
// Until 6s, a partition keeps Converged from comparing the hosts, or else their views differ.
func TestConvergedWaitsForLateFaults(t *testing.T) {
	crashAt := func(at time.Duration) func(*Sim) {
		return func(s *Sim) {
			s.At(5*time.Second, func() { s.Faults(fault.Fault{Kind: fault.Crash, At: at, For: time.Minute, Nodes: []int{1}}) })
		}
	}
	for name, schedule := range map[string]func(*Sim){
		"at the instant of the call": func(s *Sim) {
			s.RunFor(10 * time.Second)
			s.Faults(fault.Fault{Kind: fault.Restart, At: s.Now(), Nodes: []int{1}})
		},
		"during the call":       crashAt(5 * time.Second),
		"after the hosts agree": crashAt(20 * time.Second),
	} {
		for _, isPartitioned := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/partition=%t", name, isPartitioned), func(t *testing.T) {
				attempts(t, 1, func(s *Sim) {
					c := NewCluster(s, 3, newNumberedSlowly)
					first := c.Host(1)
					if isPartitioned {
						s.Faults(fault.Fault{Kind: fault.Partition, At: s.Now(), For: 6*time.Second - s.Now(), Nodes: []int{0}})
					}
					schedule(s)
					c.Converged(10*time.Second, func(a numberedApp) bool { return a.Index() == 0 && s.Now() < 6*time.Second })
					if !c.Up(1) || c.Host(1) == first {
						s.Errorf("Converged returned before n1 had restarted")
					}
				})
			})
		}
	}
}

// TestConvergedCountsFromLateFault schedules a fault from 1s to 2s while the hosts are compared. The limit and the period begin at 2s.
func TestConvergedCountsFromLateFault(t *testing.T) {
	for _, c := range []struct{ lasting, differFrom, differUntil, wantFailure time.Duration }{
		{0, 0, 13 * time.Second, 12 * time.Second},
		{time.Minute, 50 * time.Second, 55 * time.Second, 50 * time.Second},
	} {
		var returns []time.Duration // the first is that of the run with all its faults
		failing(t, func(s *Sim) {
			hosts := NewCluster(s, 3, func(h *Host) numberedApp { return numberedApp{h} })
			s.At(time.Second, func() { s.Faults(crashOf(1, s.Now())) })
			hosts.ConvergedFor(c.lasting, 10*time.Second, func(a numberedApp) bool {
				return a.Index() == 0 && c.differFrom <= s.Now() && s.Now() < c.differUntil
			})
			returns = append(returns, s.Now())
		})
		if returns[0] != c.wantFailure {
			t.Errorf("with a period of %v, ConvergedFor failed at %v, want %v", c.lasting, returns[0], c.wantFailure)
		}
	}
}

// TestNothingStartsAfterConverged mixes the test's own steps with faults, some of which are scheduled while Converged waits. Whatever
// their order, the cluster must converge, and no host may go up or down afterward.
func TestNothingStartsAfterConverged(t *testing.T) {
	const tick, ticks = 250 * time.Millisecond, 16
	kinds := []fault.Kind{fault.Crash, fault.Wipe, fault.Silence, fault.Pause}
	RunSeeds(t, 50, func(s *Sim) {
		s.AllowNoEffect()
		c := NewCluster(s, 4, newNumberedSlowly)
		r, begin := s.Rand(), s.Now()
		for range 14 {
			i, kind := 1+r.IntN(3), kinds[r.IntN(len(kinds))]
			delay, length := time.Duration(r.IntN(2)*r.IntN(40))*tick, time.Duration(1+r.IntN(20))*tick
			strike := func() { s.Faults(fault.Fault{Kind: kind, At: s.Now() + delay, For: length, Nodes: []int{i}}) }
			steps := []func(){func() { c.Crash(i) }, func() { c.Start(i) }, func() { c.Add() }, strike, strike}
			s.At(begin+time.Duration(r.IntN(ticks))*tick, steps[r.IntN(len(steps))])
		}
		// The views differ until the last step, so that Converged is waiting during all of them.
		c.Converged((ticks+8)*tick, func(a numberedApp) bool { return a.Index() == 0 && s.Now() < begin+ticks*tick })
		running := func() (hosts []*Host) {
			for i := range c.Len() {
				if c.Up(i) {
					hosts = append(hosts, c.Host(i))
				}
			}
			return hosts
		}
		before := running()
		s.RunFor(time.Minute)
		if after := running(); !slices.Equal(before, after) {
			s.Errorf("the running hosts were %v when Converged returned, and are now %v", before, after)
		}
	})
}

// TestQuietWaitsForLateFaults schedules a fault while Quiet waits for another one.
func TestQuietWaitsForLateFaults(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		NewCluster(s, 2, func(h *Host) numberedApp { return numberedApp{h} })
		s.Faults(crashOf(0, 0))
		s.At(time.Second/2, func() { s.Faults(crashOf(1, time.Minute)) })
		s.Quiet()
		if want := time.Minute + time.Second; s.Now() != want {
			s.Errorf("Quiet returned at %v, want %v", s.Now(), want)
		}
	})
}

// TestConvergedSeesChangeDuringView restarts or adds a host while the view of the first one is read.
func TestConvergedSeesChangeDuringView(t *testing.T) {
	for name, change := range map[string]func(*Cluster[numberedApp]){
		"restart": func(c *Cluster[numberedApp]) { c.Crash(1); c.Start(1) },
		"add":     func(c *Cluster[numberedApp]) { c.Add() },
	} {
		text := failing(t, func(s *Sim) {
			c := NewCluster(s, 2, newNumberedSlowly)
			s.At(s.Now()+5*time.Millisecond, func() { change(c) })
			c.Converged(5*time.Second, func(a numberedApp) bool {
				s.RunFor(10 * time.Millisecond)
				return a.Index() == 2 || a.Host.Run() != c.Host(0).Run()
			})
		})
		if !strings.Contains(text, "diff for n") {
			t.Errorf("%s: the report shows no difference:\n%s", name, text)
		}
	}
}

// TestConvergedForSpansStart restarts or adds a host at 20s, during the period from 0 to 1m, with a limit of 10s.
func TestConvergedForSpansStart(t *testing.T) {
	for name, change := range map[string]func(*Cluster[lateApp]){
		"restart": func(c *Cluster[lateApp]) { c.Crash(1); c.Start(1) },
		"add":     func(c *Cluster[lateApp]) { c.Add() },
	} {
		for _, c := range []struct {
			start   time.Duration
			differs bool
			want    string // in the report; empty if the hosts converge
		}{
			{time.Second, false, ""},
			{time.Second, true, "at 21s: not converged for 1m0s within 21s: 2 different states"},
			{45 * time.Second, false, ""},
			{45 * time.Second, true, "at 1m5s: not converged for 1m0s within 1m5s: 2 different states"},
			{55 * time.Second, false, "has not finished starting"},
		} {
			t.Run(fmt.Sprintf("%s/%v/differs=%t", name, c.start, c.differs), func(t *testing.T) {
				body := func(s *Sim) {
					hosts := NewCluster(s, 3, func(*Host) lateApp {
						if s.Now() == 0 {
							return false
						}
						time.Sleep(c.start)
						return true
					})
					s.At(20*time.Second, func() { change(hosts) })
					hosts.ConvergedFor(time.Minute, 10*time.Second, func(isLate lateApp) bool { return bool(isLate) && c.differs })
				}
				if c.want == "" {
					attempts(t, 1, body)
				} else if text := failing(t, body); !strings.Contains(text, c.want) {
					t.Errorf("the report lacks %q:\n%s", c.want, text)
				}
			})
		}
	}
}

// A lateApp is true if it has been started after the beginning of the run.
type lateApp bool

func (lateApp) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// TestConvergedReportsDifferenceBesideStart checks that a host that is still starting does not hide a difference between the others.
func TestConvergedReportsDifferenceBesideStart(t *testing.T) {
	text := failing(t, func(s *Sim) {
		c := NewCluster(s, 4, newNumberedSlowly)
		s.At(s.Now(), func() { c.Crash(0); c.Start(0) })
		s.RunFor(0)
		c.Converged(time.Second/2, func(a numberedApp) bool { return a.Index() == 2 })
	})
	for _, want := range []string{"diff for n2", "n0 is still starting"} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks %q:\n%s", want, text)
		}
	}
}

// TestConvergedReportsDivergence checks that neither the replay nor shrinking mistakes a restart for the difference between the hosts.
func TestConvergedReportsDivergence(t *testing.T) {
	t.Run("time", func(t *testing.T) {
		text := failing(t, func(s *Sim) {
			c := NewCluster(s, 3, func(h *Host) numberedApp { return numberedApp{h} })
			s.Faults(fault.Fault{Kind: fault.Crash, At: time.Second, For: time.Minute, Nodes: []int{2}})
			s.RunFor(40 * time.Second)
			wasDown := !c.Up(2)
			c.Converged(time.Second, func(a numberedApp) bool { return wasDown && a.Index() == 1 && s.Now() >= 40*time.Second })
		})
		if want := "last agreed at 39."; !strings.Contains(text, want) {
			t.Errorf("the report lacks %q:\n%s", want, text)
		}
	})
	t.Run("shrinking, with all hosts down", func(t *testing.T) {
		text := failing(t, func(s *Sim) {
			c := NewCluster(s, 2, newNumberedSlowly)
			first := c.Host(0).Run()
			s.Faults(fault.Fault{Kind: fault.Crash, At: s.Now(), For: time.Second, Nodes: []int{0, 1}},
				fault.Fault{Kind: fault.Partition, At: s.Now(), For: 20 * time.Second, Nodes: []int{0}})
			c.Converged(time.Second/2, func(a numberedApp) int { return a.Index() * (a.Host.Run() - first) })
		})
		if !strings.Contains(text, "diff for n") || strings.Contains(text, errNoHosts.Error()) {
			t.Errorf("the report is not about the difference alone:\n%s", text)
		}
	})
	t.Run("shrinking", func(t *testing.T) {
		text := failing(t, func(s *Sim) {
			c := NewCluster(s, 3, newNumberedSlowly)
			s.Faults(crashOf(1, s.Now()), fault.Fault{Kind: fault.Partition, At: s.Now(), For: 20 * time.Second, Nodes: []int{0}})
			c.Converged(time.Second/2, func(a numberedApp) int { return a.Host.Run() })
		})
		if !strings.Contains(text, "diff for n1") || strings.Contains(text, errNotStarted.Error()) {
			t.Errorf("the report is not about the difference alone:\n%s", text)
		}
	})
}

// TestConvergedIgnoresHostThatStaysDown calls Start while the host is stopping, which does nothing.
func TestConvergedIgnoresHostThatStaysDown(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		c := NewCluster(s, 2, newSlow)
		s.At(s.Now(), func() { _ = c.Stop(1) })
		s.RunFor(time.Second / 2)
		c.Start(1)
		s.RunFor(time.Second)
		c.Converged(time.Second, func(appFunc) int { return 1 })
	})
}

func newNumberedSlowly(h *Host) numberedApp {
	time.Sleep(time.Second)
	return numberedApp{h}
}
