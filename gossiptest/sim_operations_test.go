package gossiptest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestShrinkOperations checks that a report shows only the operations and faults that cause the failure, in
// chronological order, and that the saved failure replays them.
func TestShrinkOperations(t *testing.T) {
	dir := t.TempDir()
	var texts []string
	r := &runner{t: t, name: "TestOfUser", settings: settings{runs: 1, shrink: true, save: true}, dir: dir, hangTimeout: defaultHangTimeout, fail: func(s string) { texts = append(texts, s) }}
	r.body = func(s *Sim) {
		c := NewCluster(s, 3, newIdle)
		s.Faults(crashOf(1, 2*time.Second), crashOf(2, 4*time.Second))
		sum := 0
		for i := range 20 {
			s.At(time.Duration(i)*time.Second, func() { s.Do(fmt.Sprintf("add %d", i%10), func() { sum += 1 << i }) })
		}
		s.RunFor(20 * time.Second)
		if c.Host(1).Run() > 1 && sum&(1<<1) != 0 && sum&(1<<13) != 0 {
			s.Errorf("the bug")
		}
	}
	r.runAll()
	if len(texts) != 1 {
		t.Fatalf("the failures are %q", texts)
	}
	for _, line := range []string{"(2 of 20 operations and 1 of 2 faults kept, ", "\n     1s  add 1\n     2s  crash at 2s for 10ms nodes 1\n    13s  add 3\n  at 20s: the bug\n", "\n  the faults as Go, in place of Faults or Chaos:\n"} {
		if !strings.Contains(withoutPlaces(texts[0]), line) {
			t.Errorf("no %q in\n%s", line, texts[0])
		}
	}
	r.runAll()
	if files, _ := filepath.Glob(filepath.Join(dir, "*")); len(files) != 1 || len(texts) != 2 || !strings.Contains(texts[1], " still fails") || strings.Count(texts[1], "s  add ") != 2 {
		t.Errorf("the saved failure is %q", texts[1:])
	}
}

// TestOperationsWithoutFaults checks that operations are shrunk when the failure needs no faults, and that the
// report says so when it needs no operations either.
func TestOperationsWithoutFaults(t *testing.T) {
	for need, want := range map[int]string{
		2: "it fails with no faults after these operations (2 of 9 kept, ",
		0: "it fails without any of the operations and faults. If that is not a bug,",
	} {
		text := failing(t, func(s *Sim) {
			NewCluster(s, 2, newIdle)
			s.Faults(crashOf(1, 2*time.Second))
			done := 0
			for range 9 {
				s.Do("add", func() { done++ })
			}
			s.RunFor(4 * time.Second)
			if done >= need {
				s.Errorf("the bug")
			}
		})
		if !strings.Contains(text, want) || strings.Count(text, "0s  add\n") != need {
			t.Errorf("with a need for %d operations, the failure is\n%s", need, text)
		}
	}
}

// TestShrinkFaultsAgain checks that a fault is removed if it was needed only because of an operation that has been
// removed.
func TestShrinkFaultsAgain(t *testing.T) {
	text := failing(t, func(s *Sim) {
		c, careful := NewCluster(s, 2, newIdle), false
		s.Faults(crashOf(0, time.Second), crashOf(1, 2*time.Second))
		s.Do("take care", func() { careful = true })
		s.RunFor(4 * time.Second)
		if c.Host(1).Run() > 1 && (c.Host(0).Run() > 1 || !careful) {
			s.Errorf("the bug")
		}
	})
	if want := "(0 of 1 operations and 1 of 2 faults kept"; !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}

// TestOperationsAreKnownByOrder checks that operations can be shrunk even if their names vary between runs, and
// that the Go code in the report reproduces the failure.
func TestOperationsAreKnownByOrder(t *testing.T) {
	runs := 0
	body := func(begin func(s *Sim)) func(s *Sim) {
		return func(s *Sim) {
			runs++
			begin(s)
			sum := 0
			for i := range 9 {
				s.Do(fmt.Sprintf("run %d adds %d", runs, i), func() { sum += 1 << i })
			}
			if sum&(1<<3) != 0 && sum&(1<<7) != 0 {
				s.Errorf("the bug: %b", sum)
			}
		}
	}
	text := failing(t, body(func(*Sim) {}))
	for _, part := range []string{"(2 of 9 kept, ", " adds 3\n", " adds 7\n", "the bug: 10001000\n", "\n    s.DoOnly(4, 8)\n"} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
	if text := failing(t, body(func(s *Sim) { s.DoOnly(4, 8) })); !strings.Contains(text, "the bug: 10001000\n") {
		t.Errorf("with DoOnly, the failure is\n%s", text)
	}
	if text := failing(t, body(func(s *Sim) { s.DoOnly() })); text != "" {
		t.Errorf("without any operation, the failure is\n%s", text)
	}
}

// TestSavedNames checks that a failure saved in the old format, which lists skipped operations by name, can be
// replayed.
func TestSavedNames(t *testing.T) {
	dir := t.TempDir()
	old := `{"test": "TestOld", "seed": 7, "explore": true, "failure": "", "faults": null, "without": [{"name": "add", "n": 2}]}`
	if err := os.WriteFile(filepath.Join(dir, "TestOld-0.json"), []byte(old), 0o666); err != nil {
		t.Fatal(err)
	}
	text := ""
	r := &runner{t: t, name: "TestOld", dir: dir, hangTimeout: defaultHangTimeout, fail: func(s string) { text += s }, body: func(s *Sim) {
		sum := 0
		for i := range 3 {
			s.Do("add", func() { sum += 1 << i })
		}
		s.Errorf("the sum is %b", sum)
	}}
	r.runAll()
	if !strings.Contains(text, "the sum is 101\n") {
		t.Errorf("the failure is\n%s", text)
	}
}

// TestSavedNondeterministicFailure checks that a saved failure of nondeterministic code is replayed several times.
func TestSavedNondeterministicFailure(t *testing.T) {
	text, runs := "", 0
	r := &runner{t: t, name: "TestOfUser", settings: settings{runs: 1, save: true}, dir: t.TempDir(), hangTimeout: defaultHangTimeout, fail: func(s string) { text = s }, body: func(s *Sim) {
		s.SkipCheck()
		runs++
		if runs%savedReplays == 1 {
			s.Errorf("the bug")
		}
	}}
	r.runAll()
	r.runAll()
	if !strings.Contains(text, "still fails") || runs != 1+savedReplays {
		t.Errorf("after %d runs, the failure is\n%s", runs, text)
	}
}

// TestUnshrinkable checks that the report explains why no fault was removed when the test inspects its own faults.
func TestUnshrinkable(t *testing.T) {
	text := failing(t, func(s *Sim) {
		NewCluster(s, 2, newIdle)
		s.Faults(crashOf(1, 2*time.Second))
		s.RunFor(4 * time.Second)
		if s.override == nil {
			s.Errorf("the bug")
		}
	})
	if !strings.Contains(text, "all faults (not shrunk, because replaying them from a list fails differently or passes).\n") {
		t.Errorf("the failure is\n%s", text)
	}
}

// TestRand checks that successive calls to Sim.Rand continue one sequence, which depends only on the seed.
func TestRand(t *testing.T) {
	seen := map[uint64]uint64{}
	text := failing(t, func(s *Sim) {
		n := s.Rand().Uint64()
		if s.Rand().Uint64() == n {
			s.Errorf("Rand begins again")
		}
		if old, ok := seen[s.Seed()]; ok && old != n {
			s.Errorf("%d for seed %d, and %d before", n, s.Seed(), old)
		}
		for seed, old := range seen {
			if seed != s.Seed() && old == n {
				s.Errorf("%d for two seeds", n)
			}
		}
		seen[s.Seed()] = n
	})
	if text != "" {
		t.Error(text)
	}
}

// TestConvergedFor checks that the hosts must stay converged for the whole period.
func TestConvergedFor(t *testing.T) {
	body := func(until time.Duration) func(s *Sim) {
		return func(s *Sim) {
			c := NewCluster(s, 2, func(h *Host) idler { return idler{Host: h} })
			view := func(a idler) any { // n1 differs during every fourth second until the given time
				return a.Index() == 1 && s.Now() < until && s.Now()/time.Second%4 == 3
			}
			c.ConvergedFor(5*time.Second, 10*time.Second, view)
			if want := until + 5*time.Second; !s.Failed() && s.Now() != want {
				s.Errorf("ConvergedFor returned at %v, want %v", s.Now(), want)
			}
		}
	}
	attempts(t, 1, body(8*time.Second))
	if text, want := failing(t, body(time.Hour)), "at 11s: not converged for 5s within 11s: 2 different states on 2 hosts\n"; !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}

// TestFailure checks that Failure returns what RunSeeds would report.
func TestFailure(t *testing.T) {
	if got := Failure(t, 2, func(*Sim) {}); got != "" {
		t.Errorf("without a failure: %q", got)
	}
	if got := Failure(t, 2, func(s *Sim) { s.Errorf("the bug") }); !strings.Contains(got, "at 0s: the bug\n") || strings.Contains(got, "kept") {
		t.Errorf("with a failure: %q", got)
	}
}

// TestNondeterministicCode checks the ways to accommodate code that sends different bytes in each run, and that the
// report suggests them.
func TestNondeterministicCode(t *testing.T) {
	body := func(allow func(s *Sim)) func(s *Sim) {
		return func(s *Sim) {
			c := NewCluster(s, 2, newIdle)
			allow(s)
			s.RunFor(time.Second)
			c.Host(0).Send(1, fmt.Appendf(nil, "%016x hello", rand.Uint64()))
			s.RunFor(time.Second)
		}
	}
	text := failing(t, body(func(*Sim) {}))
	for _, part := range []string{
		"produced two different runs", "\n  from byte 0 on, the first run has  \"", "\n  and the second run has \"",
		"Sim.DescribeFrames compares", "Sim.SkipCheck",
	} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
	for name, allow := range map[string]func(*Sim){
		"SkipCheck":      (*Sim).SkipCheck,
		"DescribeFrames": func(s *Sim) { s.DescribeFrames(func(f []byte) string { return string(f[17:]) }) },
	} {
		if text := failing(t, body(allow)); text != "" {
			t.Errorf("with %s:\n%s", name, text)
		}
	}
	text = failing(t, body(func(s *Sim) { s.DescribeFrames(func(f []byte) string { return string(f[:4]) }) }))
	if !strings.Contains(text, "produced two different runs: frame 1 was 1.00") {
		t.Errorf("with a description that differs:\n%s", text)
	}
}

// TestFailureBeforeDifference checks that a failure of nondeterministic code is shrunk and reported first, followed
// by both versions of the frame that differs. The saved failure is replayed several times.
func TestFailureBeforeDifference(t *testing.T) {
	text, runs := "", 0
	r := &runner{t: t, name: "TestOfUser", settings: settings{runs: 1, shrink: true, save: true}, dir: t.TempDir(), hangTimeout: defaultHangTimeout, fail: func(s string) { text = s }}
	r.body = func(s *Sim) {
		runs++
		c := NewCluster(s, 2, newIdle)
		s.Faults(crashOf(0, 2*time.Second), crashOf(1, 3*time.Second))
		s.RunFor(time.Second)
		c.Host(0).Send(1, fmt.Appendf(nil, "the same beginning, then run %d", runs))
		s.RunFor(4 * time.Second)
		if c.Host(1).Run() > 1 {
			s.Errorf("the bug")
		}
	}
	r.runAll()
	rest := text
	for _, part := range []string{
		"which may behave differently the next time\n", "at 5s: the bug\n", "(1 of 2 kept, ", "replay: ",
		"produced two different runs: step ",
		"\n  from byte 17 on, the first run has  \"g, then run 1\"\n  and the second run has \"g, then run 2\"\n", determinismRules,
	} {
		_, after, ok := strings.Cut(rest, part)
		if !ok {
			t.Fatalf("no %q, or too early, in\n%s", part, text)
		}
		rest = after
	}
	body := r.body
	runs, r.body = 0, func(s *Sim) {
		body(s)
		if runs < savedReplays {
			s.failures = nil
		}
	}
	r.runAll()
	if !strings.Contains(text, "still fails") || runs != savedReplays {
		t.Errorf("after %d runs, the saved failure is\n%s", runs, text)
	}
}
