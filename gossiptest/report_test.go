package gossiptest

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

// TestNumberOfSeeds checks that RunSeeds tries the requested number of seeds, unless the
// environment sets another.
func TestNumberOfSeeds(t *testing.T) {
	t.Setenv("GOSSIPTEST_CHECK", "")
	for _, c := range []struct {
		env  string
		n    int
		want int // number of runs; the first seed runs twice
	}{{"", 3, 4}, {"", 1, 2}, {"5", 3, 6}} {
		t.Setenv("GOSSIPTEST_RUNS", c.env)
		if c.env == "" {
			os.Unsetenv("GOSSIPTEST_RUNS")
		}
		runs := 0
		RunSeeds(t, c.n, func(*Sim) { runs++ })
		if runs != c.want {
			t.Errorf("with %d seeds and GOSSIPTEST_RUNS=%q: %d runs, want %d", c.n, c.env, runs, c.want)
		}
	}
	defer func() {
		if recover() == nil {
			t.Error("RunSeeds with no seeds does not panic")
		}
	}()
	RunSeeds(t, 0, func(*Sim) {})
}

// TestInvalidNumberOfSeeds checks that an invalid number of seeds is an error instead of a test that passes without
// running.
func TestInvalidNumberOfSeeds(t *testing.T) {
	const child = "GOSSIPTEST_CHILD"
	if os.Getenv(child) != "" {
		Run(t, func(*Sim) {})
		return
	}
	for _, runs := range []string{"0", "-1", "many", "9223372036854775808"} {
		if text, code := again(t, child+"=1", "GOSSIPTEST_RUNS="+runs); code != 1 || !strings.Contains(text, "gossiptest: GOSSIPTEST_RUNS: ") {
			t.Errorf("with %s runs, the process ends with %d:\n%s", runs, code, text)
		}
	}
}

// TestReportSkipsRoutineFrames checks that the report of a host that lags behind shows only frames
// that may be relevant.
func TestReportSkipsRoutineFrames(t *testing.T) {
	text := failing(t, func(s *Sim) {
		c := NewCluster(s, 3, newMember)
		s.RunFor(20 * time.Second)
		c.Converged(time.Second, func(m member) any { return m.GetNodeID() == 2 })
	})
	if !regexp.MustCompile(`the last 6 of \d+ frames to n1, omitting frames without entries:\n`).MatchString(text) || strings.Contains(text, "  ping\n") || strings.Contains(text, "-> n1  sentinel") {
		t.Errorf("routine frames are not skipped:\n%s", text)
	}
}

// TestConvergedPanicsOnMissingOptions checks that missing options for cmp are noticed before any
// views differ.
func TestConvergedPanicsOnMissingOptions(t *testing.T) {
	Run(t, func(s *Sim) {
		c := NewCluster(s, 2, newMember)
		defer func() {
			if recover() == nil {
				s.Errorf("Converged accepts a view that cmp cannot compare")
			}
		}()
		c.Converged(time.Second, func(member) any { return struct{ unexported int }{} })
	})
}

// TestConvergedWithoutHosts checks that a cluster has not converged while none of its hosts is
// running.
func TestConvergedWithoutHosts(t *testing.T) {
	view := func(appFunc) any { return 0 }
	for name, body := range map[string]func(s *Sim){
		"of one that is down": func(s *Sim) {
			c := NewCluster(s, 1, newIdle)
			c.Crash(0)
			c.Converged(time.Second, view)
		},
		"at all": func(s *Sim) { NewCluster(s, 0, newIdle).Converged(time.Second, view) },
	} {
		if text, want := failing(t, body), "at 1s: not converged within 1s: no host is running\n"; !strings.Contains(text, want) {
			t.Errorf("without hosts %s, no %q in\n%s", name, want, text)
		}
	}
	attempts(t, 1, func(s *Sim) {
		c := NewCluster(s, 1, newIdle)
		c.Crash(0)
		s.At(time.Second, func() { c.Start(0) })
		c.Converged(2*time.Second, view)
		if s.Now() != time.Second {
			s.Errorf("Converged returned at %v, want 1s", s.Now())
		}
	})
}

// TestFailureBeforeApplicationExists has newApp call Fatalf.
func TestFailureBeforeApplicationExists(t *testing.T) {
	text := failing(t, func(s *Sim) {
		NewCluster(s, 2, func(h *Host) *gossip.Gossip {
			if h.Index() == 1 {
				s.Fatalf("no luck")
			}
			g, err := gossip.New(h.Config())
			if err != nil {
				s.Fatal(err)
			}
			return g
		})
	})
	if !strings.Contains(text, "at 0s: no luck\n") {
		t.Errorf("the failure is\n%s", text)
	}
}

// TestFatalInNewApp checks that Fatal in newApp ends the run and is the only failure. No further
// hosts are started.
func TestFatalInNewApp(t *testing.T) {
	text := failing(t, func(s *Sim) {
		NewCluster(s, 3, func(h *Host) appFunc {
			s.Fatalf("%v is not made", h)
			return nil
		})
		s.Errorf("the test goes on")
	})
	if !strings.Contains(text, "at 0s: n0 is not made\n  replay: ") {
		t.Errorf("the failure is\n%s", text)
	}
}

// TestOnlySecondRunFails checks that Run reports a failure that only the second run of a seed shows.
func TestOnlySecondRunFails(t *testing.T) {
	for want, body := range map[string]func(s *Sim, second bool){
		"at 0s: data lost\n": func(s *Sim, second bool) {
			NewCluster(s, 1, newIdle).Host(0).Listen().Close()
			if second {
				s.Errorf("data lost")
			}
		},
		"goroutines leaked by the run: 1\n": func(_ *Sim, second bool) {
			if second {
				go leaking(make(chan struct{}))
			}
		},
	} {
		runs := 0
		text := failing(t, func(s *Sim) {
			runs++
			body(s, runs == 2)
		})
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

// TestReportListsPutOnce checks that the step in which Put returns is not mistaken for a second write.
func TestReportListsPutOnce(t *testing.T) {
	text := Failure(t, 1, func(s *Sim) {
		c := NewCluster(s, 1, func(h *Host) *gossip.Gossip {
			g, err := gossip.New(h.Config())
			if err != nil {
				s.Fatal(err)
			}
			return g
		})
		s.Error(c.App(0).Put(s.Context(), "k", []byte("v"), nil))
	})
	if !strings.Contains(text, "(1 of 1 shown)") {
		t.Errorf("the report does not list exactly one write:\n%s", text)
	}
}
