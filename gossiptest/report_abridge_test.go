package gossiptest_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/gossiptest"
)

// nested calls f below depth further stack frames.
func nested(depth int, f func()) {
	if depth == 0 {
		f()
		return
	}
	nested(depth-1, f)
}

// crowd starts many goroutines with deep stacks.
func crowd(f func()) {
	for i := range 10 {
		go nested(10+i, f)
	}
}

// staller is an application whose shutdown never finishes.
type staller struct{}

func (staller) Run(ctx context.Context) error {
	crowd(func() { select {} })
	select {}
}

func failAtLength(s *gossiptest.Sim) {
	filler := strings.Repeat("filler\n", 500)
	s.Log(filler + "last log")
	for range 10 {
		s.Error("beginning\n" + filler + "middle\n" + filler + "end")
	}
}

func TestLongReportsAreAbridged(t *testing.T) {
	const child = "GOSSIPTEST_LONG_REPORT"
	type test struct {
		body func(*gossiptest.Sim)
		want []string
	}
	tests := map[string]test{
		"failures": {failAtLength, []string{"beginning", "  end", "last log", "5 more failures"}},
		"line":     {func(s *gossiptest.Sim) { s.Error("got " + strings.Repeat("€", 1e4) + ", want 1") }, []string{"got €", "€, want 1"}},
		"panic":    {func(*gossiptest.Sim) { nested(100, func() { panic("boom") }) }, []string{"panics: boom", ".nested"}},
		"leak":     {func(*gossiptest.Sim) { crowd(func() { select {} }) }, []string{"leaked by the run: 10", "_test.crowd report_abridge_test.go:"}},
		"hang": {func(s *gossiptest.Sim) {
			var mu sync.Mutex
			mu.Lock()
			crowd(mu.Lock)
			s.RunFor(1)
		}, []string{"hangs with seed", "Do not hold a mutex", "and 9 like it"}},
		"shutdown": {func(s *gossiptest.Sim) {
			gossiptest.NewCluster(s, 3, func(*gossiptest.Host) staller { return staller{} })
		}, []string{"Run did not return", "staller.Run report_abridge_test.go:", "and 9 like it"}},
	}
	if name := os.Getenv(child); name != "" {
		gossiptest.RunWithShortHangTimeout(t, tests[name].body)
		return
	}
	for name, tt := range tests {
		if testing.Short() && name != "failures" && name != "leak" {
			continue
		}
		dir := t.TempDir()
		text, _ := gossiptest.Again(t, child+"="+name, "TMPDIR="+dir, "TMP="+dir)
		if n := strings.Count(text, "\n"); n > 105 || len(text) > 16000 || !utf8.ValidString(text) {
			t.Errorf("%s: the output has %d lines and %d bytes, want two screens of valid UTF-8", name, n, len(text))
		}
		for _, want := range append(tt.want, "replay: GOSSIPTEST_SEED=") {
			if !strings.Contains(text, want) {
				t.Errorf("%s: the report lacks %q:\n%s", name, want, text)
			}
		}
		_, path, _ := strings.Cut(text, "full report: ")
		path, _, _ = strings.Cut(path, "\n")
		if full, err := os.ReadFile(path); err != nil || len(full) == 0 || strings.Contains(string(full), " omitted)") {
			t.Errorf("%s: the file %q has %d bytes (%v), want the full report", name, path, len(full), err)
		}
	}
}

func TestUnsavedReportIsComplete(t *testing.T) {
	const child = "GOSSIPTEST_NO_TEMP"
	if os.Getenv(child) != "" {
		gossiptest.Bubble(t, failAtLength)
		return
	}
	dir := filepath.Join(t.TempDir(), "missing")
	text, _ := gossiptest.Again(t, child+"=1", "TMPDIR="+dir, "TMP="+dir)
	if !strings.Contains(text, "middle") || !strings.Contains(text, "could not be saved") {
		t.Errorf("want the full report and the reason, got:\n%.1000s", text)
	}
}

func TestFailureIsNotAbridged(t *testing.T) {
	if report := gossiptest.Failure(t, 1, failAtLength); !strings.Contains(report, "middle") {
		t.Errorf("Failure() lacks the middle of the message:\n%s", report)
	}
}
