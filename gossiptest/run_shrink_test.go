package gossiptest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

func crashOf(host int, at time.Duration) fault.Fault {
	return fault.Fault{Kind: fault.Crash, At: at, For: time.Second, Nodes: []int{host}}
}

// TestShrinkKeepsFailure checks that the remaining faults cause the original failure. A fault must be kept if the
// test fails differently without it.
func TestShrinkKeepsFailure(t *testing.T) {
	text := failing(t, func(s *Sim) {
		c := NewCluster(s, 3, newIdle)
		s.Faults(crashOf(1, 2*time.Second), crashOf(2, 4*time.Second))
		s.RunFor(2500 * time.Millisecond)
		if c.Up(1) {
			s.Errorf("the test is wrong: n1 is up")
		}
		s.RunFor(5 * time.Second)
		s.Errorf("the bug: run %d", c.Host(1).Run())
	})
	for _, part := range []string{"at 7.5s: the bug: run 2\n", "(1 of 2 kept", "crash at 2s for 1s nodes 1\n"} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
}

// TestShrinkDistinguishesFailures checks that failures with the same format string are told apart when they come
// from an assertion library or an application's Run.
func TestShrinkDistinguishesFailures(t *testing.T) {
	for name, body := range map[string]func(*Sim){
		"library": func(s *Sim) {
			equal := func(got, want int) {
				if got != want {
					s.Errorf("\n%s", fmt.Sprintf("got %d, want %d", got, want))
					s.FailNow()
				}
			}
			c := NewCluster(s, 2, newIdle)
			s.Faults(crashOf(0, time.Second), crashOf(1, 2*time.Second))
			s.RunFor(5 * time.Second)
			equal(min(c.Host(1).Run(), 2), 2)
			equal(c.Host(1).Run(), 1)
		},
		"Run": func(s *Sim) {
			NewCluster(s, 2, func(h *Host) appFunc {
				return func(ctx context.Context) error {
					if h.Index() == 1 && h.Run() == 2 {
						return errors.New("got 2, want 1")
					}
					select {
					case <-ctx.Done():
						return nil
					case <-time.After(4 * time.Second):
						return errors.New("nobody calls")
					}
				}
			})
			s.Faults(crashOf(0, time.Second), crashOf(1, 2*time.Second))
			s.RunFor(4500 * time.Millisecond)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if text := failing(t, body); !strings.Contains(text, "got 2, want 1\n") || !strings.Contains(text, "(1 of 2 kept") {
				t.Errorf("the failure is\n%s", text)
			}
		})
	}
}

// TestReportKeepsFirstFailure has one check that finds lost data after two crashes, and a lesser fault after one. Shrinking cannot
// tell the two failures apart.
func TestReportKeepsFirstFailure(t *testing.T) {
	for name, tt := range map[string]struct {
		fail           func(s *Sim, problem string)
		first, smaller string
	}{
		"format":                    {func(s *Sim, problem string) { s.Fatalf("audit: %v", problem) }, "data is lost", "replica is stale"},
		"second line":               {func(s *Sim, problem string) { s.Error("audit:\n" + problem) }, "data is lost", "replica is stale"},
		"number":                    {func(s *Sim, problem string) { s.Error(problem) }, "status 500", "status 404"},
		"number in the second line": {func(s *Sim, problem string) { s.Error("not equal:\n" + problem) }, "actual: 0", "actual: 4"},
		"invariant": {func(s *Sim, problem string) {
			s.Eventually(time.Second, "audit", func() error { return errors.New(problem) })
		}, "data is lost", "replica is stale"},
		"same failure": {func(s *Sim, problem string) { s.Error(problem) }, "data is lost", "data is lost"},
	} {
		t.Run(name, func(t *testing.T) {
			text := failing(t, func(s *Sim) {
				c := NewCluster(s, 2, newIdle)
				s.Faults(crashOf(0, time.Second), crashOf(1, 3*time.Second))
				s.RunFor(10 * time.Second)
				if crashes := c.Host(0).Run() + c.Host(1).Run() - 2; crashes > 0 {
					tt.fail(s, []string{tt.smaller, tt.first}[crashes-1])
				}
			})
			shrunk, original, hasBoth := strings.Cut(text, "with all faults, the failure was different")
			if !strings.Contains(text, "(1 of 2 kept") || !strings.Contains(shrunk, tt.smaller) {
				t.Errorf("want %q after one crash:\n%s", tt.smaller, text)
			}
			if hasBoth != (tt.first != tt.smaller) || hasBoth && !strings.Contains(original, tt.first) {
				t.Errorf("want %q exactly once:\n%s", tt.first, text)
			}
			// Without the seed, the saved failure would be replayed instead.
			if want := fmt.Sprintf("GOSSIPTEST_SEED=%d GOSSIPTEST_SHRINK=0", seedOf("TestOfUser", 0)); hasBoth && !strings.Contains(original, want) {
				t.Errorf("want %q, which shows the original run:\n%s", want, text)
			}
		})
	}
}

// TestSameText checks which texts count as the same failure.
func TestSameText(t *testing.T) {
	for _, tt := range []struct {
		a, b string
		same bool
	}{
		{"stale for 1.5s", "stale for 100ms", true},
		{"stale for 1m30s, n1", "stale for 2µs, n0", true},
		{"\nn1 is down\n1 s", "\nn2 is down", true},
		{"\nn1 is down", "\nn1 is up", false},
		{"1 sent", "1 seen", false},
		{"1st", "1nd", false},
	} {
		if same := withoutNumbers(tt.a) == withoutNumbers(tt.b); same != tt.same {
			t.Errorf("%q and %q are the same failure: %v, want %v", tt.a, tt.b, same, tt.same)
		}
	}
}

// TestShrinkLeak checks that leaked goroutines do not prevent shrinking.
func TestShrinkLeak(t *testing.T) {
	text := failing(t, func(s *Sim) {
		c := NewCluster(s, 2, newIdle)
		s.Faults(crashOf(0, time.Second), crashOf(1, 2*time.Second))
		s.RunFor(4 * time.Second)
		if c.Host(1).Run() > 1 {
			go func() { <-make(chan bool) }()
		}
	})
	for _, part := range []string{"goroutines leaked by the run: 1\n", "minimal faults that reproduce the failure (1 of 2 kept", "\n  saved, and "} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
}

// TestShrinkResumes checks that shrinking that timed out or was disabled resumes when the saved failure is
// replayed, and is not repeated once it has finished.
func TestShrinkResumes(t *testing.T) {
	for name, first := range map[string]settings{
		"no time":    {runs: 1, save: true, shrink: true, shrinkFor: 1},
		"turned off": {runs: 1, save: true},
	} {
		t.Run(name, func(t *testing.T) {
			text := ""
			r := &runner{t: t, name: "TestOfUser", settings: first, dir: t.TempDir(), hangTimeout: defaultHangTimeout, fail: func(s string) { text = s }}
			r.body = func(s *Sim) {
				c := NewCluster(s, 2, newIdle)
				s.Faults(crashOf(0, time.Second), crashOf(1, 2*time.Second))
				for i := range 3 {
					s.Do(fmt.Sprint(i), func() {})
				}
				s.RunFor(4 * time.Second)
				if c.Host(1).Run() > 1 {
					s.Errorf("the bug")
				}
			}
			for i, want := range []string{"operations and faults", "(0 of 3 operations and 1 of 2 faults kept", "  with these faults:\n"} {
				r.runAll()
				if !strings.Contains(text, want) {
					t.Errorf("run %d: no %q in\n%s", i, want, text)
				}
				r.settings = settings{runs: 1, save: true, shrink: true}
			}
		})
	}
}

// TestShrinkDeadline checks that shrinking stops before go test times out.
func TestShrinkDeadline(t *testing.T) {
	begin := time.Unix(0, 0)
	for _, c := range []struct{ limit, deadline, want time.Duration }{
		{time.Minute, 0, time.Minute},
		{time.Minute, 10 * time.Minute, time.Minute},
		{10 * time.Minute, 10 * time.Minute, 9 * time.Minute},
	} {
		deadline := time.Time{}
		if c.deadline > 0 {
			deadline = begin.Add(c.deadline)
		}
		if got := shrinkDeadline(begin, c.limit, deadline).Sub(begin); got != c.want {
			t.Errorf("a search for %v with a deadline at %v ends after %v, want %v", c.limit, c.deadline, got, c.want)
		}
	}
}

// TestShrinkRepeatsNothing checks that shrinking does not replay a candidate that it has already ruled out.
func TestShrinkRepeatsNothing(t *testing.T) {
	runs := 0
	r := &runner{t: t, name: "TestOfUser", settings: settings{shrink: true}, hangTimeout: defaultHangTimeout, body: func(s *Sim) {
		runs++
		c := NewCluster(s, 2, newIdle)
		s.Faults(crashOf(0, time.Second), crashOf(1, 2*time.Second))
		s.RunFor(4 * time.Second)
		if c.Host(1).Run() > 1 {
			s.Errorf("the bug")
		}
	}}
	first := r.run(attempt{seed: 1})
	runs = 0
	r.shrink(attempt{seed: 1}, first, nil)
	all := runs
	runs = 0
	r.shrink(attempt{seed: 1}, first, []uint64{override{}.id()})
	if runs != all-1 {
		t.Errorf("%d runs, want %d", runs, all-1)
	}
}

// TestShrinkInPhases checks shrinking when the test calls Faults several times and waits for all faults to end in
// between. The saved failure must also reproduce.
func TestShrinkInPhases(t *testing.T) {
	dir := t.TempDir()
	fail := func(texts *[]string) {
		r := &runner{t: t, name: "TestPhases", settings: settings{runs: 1, shrink: true, save: true}, dir: dir, hangTimeout: defaultHangTimeout, fail: func(s string) { *texts = append(*texts, s) }}
		r.body = func(s *Sim) {
			c := NewCluster(s, 3, newIdle)
			s.Faults(crashOf(0, time.Second))
			s.Quiet()
			if s.Now() > 10*time.Second {
				s.Errorf("waited for faults that were not requested yet")
			}
			s.Faults(crashOf(1, 20*time.Second), crashOf(2, 30*time.Second))
			s.Quiet()
			if c.Host(2).Run() > 1 {
				s.Errorf("the bug")
			}
		}
		r.runAll()
	}
	var texts []string
	fail(&texts)
	if len(texts) != 1 || !strings.Contains(texts[0], "(1 of 3 kept") || !strings.Contains(texts[0], "crash at 30s for 10ms nodes 2\n  as Go, in place of call 2 of Faults or Chaos:\n") {
		t.Fatalf("the failure is %q", texts)
	}
	fail(&texts)
	if len(texts) != 2 || !strings.Contains(texts[1], "still fails") || strings.Contains(texts[1], "waited") {
		t.Errorf("the saved failure is %q", texts[1:])
	}
}

// TestMessagesOfOneInstantAreSorted checks that messages logged by several hosts at one instant, from timers of
// package time, are sorted by host, and that later messages from the test come after them.
func TestMessagesOfOneInstantAreSorted(t *testing.T) {
	text := failing(t, func(s *Sim) {
		c := NewCluster(s, 11, func(h *Host) appFunc {
			return func(ctx context.Context) error {
				time.Sleep(time.Second)
				s.Logf("%v wakes", h)
				s.Errorf("%v fails", h)
				<-ctx.Done()
				if h.Index() == 0 {
					s.Logf("n0 ends")
				}
				return nil
			}
		})
		s.RunFor(time.Second)
		_ = c.Stop(0)
		s.Logf("n0 has ended")
	})
	var failures, logs strings.Builder
	for i := range 11 {
		if i < 5 { // a report shows only five failures
			fmt.Fprintf(&failures, "  at 1s: n%d fails\n", i)
		}
		fmt.Fprintf(&logs, "  log: 1s: n%d wakes\n", i)
	}
	last := "  log: 1s: n0 ends\n  log: 1s: n0 has ended\n"
	parts := []string{failures.String(), logs.String() + last}
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("no\n%sin\n%s", part, text)
		}
	}
}

// TestFailureListsLatestWrites checks that a failure lists the latest write of each host to each
// key.
func TestFailureListsLatestWrites(t *testing.T) {
	text := failing(t, func(s *Sim) {
		c := NewCluster(s, 3, newMember)
		s.RunFor(time.Second)
		for i, w := range []struct{ host, value int }{{0, 1}, {2, 2}, {0, 3}, {0, 4}} {
			s.At(time.Duration(2+i)*time.Second, func() { _ = c.App(w.host).AddInfo("order/1", []byte(fmt.Sprint(w.value)), 0) })
		}
		s.At(10*time.Second, func() { _ = c.App(1).Delete(t.Context(), "order/1", &gossip.WriteOptions{NoWait: true}) })
		s.RunFor(20 * time.Second)
		s.Errorf("wrong")
	})
	want := strings.ReplaceAll(`  last write by each host to each key (3 of 3 shown):
      3000.000ms  n2  order/1 = '2'
      5000.000ms  n0  order/1 = '4'
     10000.000ms  n1  order/1 is deleted
`, "'", "`")
	if !strings.Contains(text, want) {
		t.Errorf("no\n%sin\n%s", want, text)
	}
}

// TestChaosNeverStartsInPast checks that Chaos may be called at any time.
func TestChaosNeverStartsInPast(t *testing.T) {
	attempts(t, 10, func(s *Sim) {
		NewCluster(s, 3, newIdle)
		s.RunFor(5 * time.Second)
		s.Chaos(fault.Chaos{})
		if slices.ContainsFunc(s.schedule, func(f fault.Fault) bool { return f.At < 5*time.Second }) || len(s.schedule) != 8 {
			s.Errorf("at 5s, the faults are %v", s.schedule)
		}
	})
}

// TestUpNeedsApplication checks that a host that was restarted during a pause is not up until it
// has an application.
func TestUpNeedsApplication(t *testing.T) {
	attempts(t, 2, func(s *Sim) {
		c := NewCluster(s, 1, newIdle)
		s.Faults(fault.Fault{Kind: fault.Restart, At: 2 * time.Second, Nodes: []int{0}}, fault.Fault{Kind: fault.Pause, At: time.Second, For: 3 * time.Second, Nodes: []int{0}})
		for _, want := range []bool{true, false, false, true} {
			s.RunFor(1100 * time.Millisecond)
			if got := c.Up(0); got != want {
				s.Errorf("at %v it is up: %v, want %v", s.Now(), got, want)
			}
		}
	})
}

// TestRunReturnsEarly checks that an application that returns before its context is canceled fails the run.
// Otherwise the remaining hosts might appear to have converged.
func TestRunReturnsEarly(t *testing.T) {
	text := failing(t, func(s *Sim) {
		NewCluster(s, 2, func(h *Host) appFunc {
			return func(ctx context.Context) error {
				if h.Index() == 0 {
					<-ctx.Done()
				}
				return nil
			}
		})
		s.RunFor(time.Second)
	})
	if !strings.Contains(text, "at 0s: n1: Run: returned before its context was canceled\n") {
		t.Errorf("the failure is\n%s", text)
	}
}

// TestSavedFailureWithoutCalls checks that files in the old format, which does not assign faults to
// calls, can still be replayed.
func TestSavedFailureWithoutCalls(t *testing.T) {
	dir := t.TempDir()
	old := `{"test": "TestOld", "seed": 7, "explore": true, "faults": [{"kind": "crash", "at": "1s", "for": "1s", "nodes": [0]}]}`
	if err := os.WriteFile(filepath.Join(dir, "TestOld-0.json"), []byte(old), 0o666); err != nil {
		t.Fatal(err)
	}
	n := 0
	r := &runner{t: t, name: "TestOld", settings: settings{runs: 1}, dir: dir, hangTimeout: defaultHangTimeout, fail: func(string) { n++ }, body: func(s *Sim) {
		c := NewCluster(s, 1, newIdle)
		s.Faults(crashOf(0, 5*time.Second))
		s.RunFor(3 * time.Second)
		if c.Host(0).Run() > 1 {
			s.Errorf("the bug")
		}
	}}
	r.runAll()
	if n != 1 {
		t.Errorf("%d failures, want that of the file", n)
	}
}
