package gossiptest

import (
	"errors"
	"fmt"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestStrict(t *testing.T) {
	refuse := func() (any, error) { return nil, errors.New("refused") }
	accept := func() (any, error) { return nil, nil }
	for name, tt := range map[string]struct {
		body func(*Sim)
		want string
	}{
		"early return": {func(s *Sim) {
			NewCluster(s, 2, newIdle)
			s.Faults(crashOf(0, time.Second), crashOf(1, 3*time.Second))
			s.RunFor(2 * time.Second)
		}, "faults never began: the test returned at 2s, before 1 of its 2 faults"},
		"failed history": {func(s *Sim) { NewHistory(s).Do(0, "read", refuse) },
			"no operation succeeded: of 1 calls to History.Do, the last error was: refused"},
		"unanswered history": {func(s *Sim) {
			s.At(0, func() { NewHistory(s).Do(0, "read", func() (any, error) { s.RunFor(time.Hour); return nil, nil }) })
			s.RunFor(time.Second)
		}, "none returned"},
		"empty history": {func(s *Sim) { NewHistory(s).Check(func([]Operation) bool { return true }) }, "empty history"},
		"failed requests": {func(s *Sim) {
			c := NewCluster(s, 1, newIdle)
			c.Crash(0)
			_, _ = c.Ask[any](0, nil)
		}, "Cluster.Ask, the last error was: n0 is down"},
		"sound": {func(s *Sim) {
			NewCluster(s, 2, newIdle)
			s.Faults(crashOf(0, time.Second))
			h := NewHistory(s)
			h.Do(0, "read", refuse)
			h.Do(0, "read", accept)
			s.RunFor(time.Second)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			if report := Failure(t, 1, tt.body); report != "" {
				t.Errorf("without Strict, the run fails:\n%s", report)
			}
			strict := Failure(t, 1, func(s *Sim) { s.Strict(); tt.body(s) })
			if !strings.Contains(strict, tt.want) || tt.want == "" && strict != "" {
				t.Errorf("with Strict, the report is %q, want %q", strict, tt.want)
			}
			t.Setenv("GOSSIPTEST_STRICT", "1")
			if report := Failure(t, 1, tt.body); report != "" { // a correct test can do each of these things
				t.Errorf("with only GOSSIPTEST_STRICT, the run fails:\n%s", report)
			}
		})
	}
}

func TestSometimes(t *testing.T) {
	var place string
	body := func(s *Sim) {
		s.Sometimes("first seed", s.Seed()%2 == 1)
		s.Sometimes("first seed", false)
		s.Sometimes("later seed", s.Seed()%2 == 0)
		s.Sometimes(here(&place, "impossible"), false)
	}
	got := Failure(t, 3, body)
	if want := place + `Sometimes("impossible") was not true in any of 3 runs`; !strings.HasPrefix(got, want) || strings.Count(got, "\n") != 1 {
		t.Errorf("the report is %q, want only %q", got, want)
	}
	t.Setenv("GOSSIPTEST_SEED", "1")
	if got := Failure(t, 3, body); got != "" {
		t.Errorf("a replay of one seed fails: %s", got)
	}
}

// here stores the file and line of its call in place, and returns v.
func here[T any](place *string, v T) T {
	_, _, line, _ := runtime.Caller(1)
	*place = fmt.Sprintf("sim_coverage_test.go:%d: ", line)
	return v
}

func TestFailurePlace(t *testing.T) {
	var p string
	wrong := func() error { return errors.New("wrong") }
	helper := func(s *Sim) { s.Helper(); s.Fatal("wrong") }
	for name, body := range map[string]func(*Sim){
		"Errorf":     func(s *Sim) { here(&p, s).Errorf("wrong") },
		"FailNow":    func(s *Sim) { here(&p, s).FailNow() },
		"Helper":     func(s *Sim) { helper(here(&p, s)) },
		"Eventually": func(s *Sim) { here(&p, s).Eventually(0, "right", wrong) },
		"Always":     func(s *Sim) { here(&p, s).Always("right", wrong) },
		"Never":      func(s *Sim) { here(&p, s).Never("wrong", func() (bool, any) { return true, nil }) },
		"Converged":  func(s *Sim) { NewCluster(here(&p, s), 0, newIdle).Converged[any](0, nil) },
		"Check":      func(s *Sim) { NewHistory(here(&p, s)).Check(func([]Operation) bool { return false }) },
	} {
		if got := Failure(t, 1, body); !strings.Contains(got, "\n  "+p+"at 0s: ") {
			t.Errorf("%s: the failure is not at %s\n%s", name, p, got)
		}
	}
}

// TestWarning checks that a test that passes prints its warning once, even without go test -v.
func TestWarning(t *testing.T) {
	if os.Getenv("GOSSIPTEST_TEST_WARNING") != "" {
		RunSeeds(t, 3, func(s *Sim) {
			NewCluster(s, 2, newIdle)
			s.Faults(crashOf(0, time.Second), crashOf(1, time.Minute))
			s.RunFor(2 * time.Second)
		})
		return
	}
	text, code := again(t, "GOSSIPTEST_TEST_WARNING=1")
	if want := "warning: faults never began in 3 of 3 runs"; code != 0 || strings.Count(text, want) != 1 {
		t.Errorf("exit code %d, want 0 and one %q in\n%s", code, want, text)
	}
}

func TestInterleaveWarnsWithoutOverlay(t *testing.T) {
	ran := false
	report := Failure(t, 1, func(s *Sim) {
		s.Strict()
		s.Interleave(time.Second, func() { ran = true })
		s.RunFor(time.Second)
	})
	if warned := strings.Contains(report, "did not interleave"); !ran || warned == seeded.Enabled() {
		t.Errorf("with overlay = %t: ran = %t, and the report is %q", seeded.Enabled(), ran, report)
	}
}
