package kittest

// This file runs tests in a child process, because what they check is the verdict and the output of go test.

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A verdict is what the kit does about a test.
type verdict int

const (
	silent   verdict = iota // the test passes without a word
	advisory                // it always passes, with a warning
	binding                 // it gets a warning, which GOSSIPTEST_STRICT turns into a failure
	failing                 // it always fails
	skipped                 // it is skipped without a word from the kit
)

// A usage is a test as a user of the kit might write it.
type usage struct {
	name    string
	verdict verdict
	want    string // a pattern for what the kit says
	run     func(t *testing.T)
}

func inBubble(f func(t *testing.T)) func(*testing.T) {
	return func(t *testing.T) { synctest.Test(t, f) }
}

const childVariable = "KITTEST_CHILD"

// runChild runs the calling test again in a child process, and returns its verbose output.
func runChild(t *testing.T, strict string) string {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=3m", "-test.parallel=8")
	cmd.Env = append(os.Environ(), childVariable+"=1", "GOSSIPTEST_STRICT="+strict, "GOSSIPTEST_SAVE=0", "GOSSIPTEST_SHRINK=0",
		"GOSSIPTEST_RUNS=", "GOSSIPTEST_SEED=", "GOSSIPTEST_BASE=", "GOSSIPTEST_CHECK=none")
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out)
}

// checkUsages runs the usages with each value of GOSSIPTEST_STRICT, and checks their verdicts. Under -short, it uses only the last value.
func checkUsages(t *testing.T, strictValues []string, usages []usage) {
	if os.Getenv(childVariable) != "" {
		for _, u := range usages {
			t.Run(u.name, u.run)
		}
		return
	}
	for _, strict := range shortrun.Size(strictValues, strictValues[len(strictValues)-1:]) {
		out := runChild(t, strict)
		logs := logsByTest(out)
		for _, u := range usages {
			name := t.Name() + "/" + strings.ReplaceAll(u.name, " ", "_")
			result, log := "PASS", logs[name]
			if u.verdict == failing || u.verdict == binding && strict == "1" {
				result = "FAIL"
			} else if u.verdict == skipped {
				result = "SKIP"
			}
			mentionsVariable := strings.Contains(log, "GOSSIPTEST_STRICT=1 makes this a failure")
			switch {
			case !strings.Contains(out, "--- "+result+": "+name+" ("):
				t.Errorf("%s, strict=%s: want the result %s; the log is:\n%s", u.name, strict, result, log)
			case u.verdict == silent && log != "", u.verdict == skipped && strings.Contains(log, "gossiptest"):
				t.Errorf("%s, strict=%s: want no output, got:\n%s", u.name, strict, log)
			case !regexp.MustCompile("(?s)" + u.want).MatchString(log):
				t.Errorf("%s, strict=%s: want %q in the log:\n%s", u.name, strict, u.want, log)
			case u.verdict != silent && result == "PASS" && strings.Count(log, "gossiptest: warning: ") != 1:
				t.Errorf("%s, strict=%s: want one warning, got:\n%s", u.name, strict, log)
			case mentionsVariable != (u.verdict == binding && strict != "1"):
				t.Errorf("%s, strict=%s: the log misleads about the variable:\n%s", u.name, strict, log)
			}
		}
		if strings.Contains(out, "\npanic: ") {
			t.Fatalf("the child has crashed:\n%s", out)
		}
	}
}

// logsByTest splits verbose output into the logs of the tests.
func logsByTest(out string) map[string]string {
	logs, name := make(map[string]string), ""
	for line := range strings.Lines(out) {
		switch fields := strings.Fields(line); {
		case strings.HasPrefix(line, "=== "):
			name = fields[len(fields)-1]
		case strings.HasPrefix(line, "--- "):
			name = ""
		case strings.HasPrefix(line, "gossiptest: "+name+" runs with "): // every simulated test prints this line
		default:
			logs[name] += line
		}
	}
	return logs
}
