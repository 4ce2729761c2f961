package gossiptest

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/goroutines"
)

// The methods that a Sim has in common with *testing.T.

// Context returns a context that ends with the run.
func (s *Sim) Context() context.Context { return &s.ctx }

// runContext is the context of a run. A pointer to that of a Sim remains valid if another run uses the Sim.
type runContext struct{ context.Context }

// Name returns the name of the test.
func (s *Sim) Name() string { return s.name }

// Cleanup registers a function to call at the end of the run, before the hosts are stopped. The
// last one registered is called first. If Fatal or a similar method has ended the run on another
// goroutine than that of the test, the hosts are down already.
func (s *Sim) Cleanup(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cleanups = append(s.cleanups, f)
}

// Helper does nothing, since failures of a Sim report the time and not the line.
func (s *Sim) Helper() {}

// Log records a message that is shown if the run fails, or with go test -v. Arguments are formatted as by
// fmt.Sprintln.
func (s *Sim) Log(args ...any) { s.recordLog(fmt.Sprintln(args...)) }

// Logf records a message that is shown, with the time of the run, if the run fails, or with go test -v.
func (s *Sim) Logf(format string, args ...any) { s.recordLog(fmt.Sprintf(format, args...)) }

func (s *Sim) recordLog(text string) {
	line := s.newMessage(text)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logs = append(s.logs, line)
}

// showLogs shows the logs of a run that has passed, if the test is verbose.
func (r *runner) showLogs(a attempt, o outcome) {
	r.t.Helper()
	if !testing.Verbose() || len(o.logs) == 0 {
		return
	}
	var b strings.Builder
	for _, line := range o.logs {
		b.WriteString("\n  " + strings.TrimRight(line.String(), "\n"))
	}
	r.t.Logf("seed %d passes:%s", a.seed, b.String())
}

// message is a message that is shown if the run fails.
type message struct {
	at   time.Duration
	step int    // number of steps before
	host string // name of the host that reported it; "" for the test
	text string
}

func (l message) String() string { return fmt.Sprintf("%v: %s", l.at, l.text) }

// failure is an error that the test has reported.
type failure struct {
	message
	id string // identifies the failure across runs
}

func (s *Sim) newMessage(text string) message {
	return message{s.Now(), s.world.Log().Steps(), hostOf(goroutines.Own()), text}
}

// compareMessages sorts messages between the same two steps by host: timers of package time that
// are due at the same instant fire in random order.
func compareMessages(a, b message) int {
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.step, b.step),
		cmp.Compare(len(a.host), len(b.host)), cmp.Compare(a.host, b.host))
}

// Error reports a failure, and continues.
func (s *Sim) Error(args ...any) {
	s.recordFailure(withoutNumbers(fmt.Sprintln(args...)), fmt.Sprintln(args...))
}

// Errorf reports a failure, and continues. When Run looks for the necessary faults, failures with
// the same format from the same line of the test count as equal.
func (s *Sim) Errorf(format string, args ...any) {
	pcs := make([]uintptr, 64) // assertion libraries use the same format for all failures
	s.recordFailure(fmt.Sprint(format, pcs[:runtime.Callers(2, pcs)]), fmt.Sprintf(format, args...))
}

// Fail reports a failure, and continues.
func (s *Sim) Fail() {
	if !s.Failed() { // otherwise the earlier failure says more
		s.Error("Fail was called")
	}
}

// recordFailure records a failure. what identifies it across runs, and text is the complete message.
func (s *Sim) recordFailure(what, text string) {
	line := s.newMessage(text)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures = append(s.failures, failure{line, what})
}

// numbersAndTimes matches numbers, and times such as 1m30s.
var numbersAndTimes = regexp.MustCompile(`([0-9]+(\.[0-9]+)?(h|m|s|ms|µs|ns))+\b|[0-9]+(\.[0-9]+)?`)

// withoutNumbers returns the first line of a text without numbers and times, which vary from run to run.
func withoutNumbers(text string) string { return numbersAndTimes.ReplaceAllString(firstLine(text), "") }

// firstLine returns the first line of a text that is not empty: those of assertion libraries begin with a
// line break.
func firstLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimLeft(text, "\n"), "\n")
	return line
}

// Fatal reports a failure, and ends the run and the calling goroutine.
func (s *Sim) Fatal(args ...any) {
	s.Error(args...)
	s.abort()
}

// Fatalf reports a failure, and ends the run and the calling goroutine.
func (s *Sim) Fatalf(format string, args ...any) {
	s.Errorf(format, args...)
	s.abort()
}

// FailNow reports a failure, and ends the run and the calling goroutine.
func (s *Sim) FailNow() {
	s.Fail()
	s.abort()
}

// recoverPanic turns a panic into a failure. It must be deferred.
func (s *Sim) recoverPanic(who string) {
	if v := recover(); v != nil {
		text := fmt.Sprintf("%s panics: %v", who, v)
		s.recordFailure(withoutNumbers(text), text+callers())
		s.abort()
	}
}

// callers lists the functions that led to a panic, in a reproducible form.
func callers() string {
	pcs := make([]uintptr, 64)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs)])
	var b strings.Builder
	for panicked := false; ; {
		f, more := frames.Next()
		if panicked && !strings.HasPrefix(f.Function, "runtime.") {
			fmt.Fprintf(&b, "\n  %s\n    %s:%d", f.Function, filepath.Base(f.File), f.Line)
		}
		panicked = panicked || f.Function == "runtime.gopanic"
		if !more {
			return b.String()
		}
	}
}

func (s *Sim) abort() {
	s.mu.Lock()
	s.fatal = true
	s.mu.Unlock()
	s.world.Stop()
	runtime.Goexit()
}

// Failed reports whether the run has failed so far.
func (s *Sim) Failed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.failures) > 0
}
