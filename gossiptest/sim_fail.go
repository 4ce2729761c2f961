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

// This file implements the methods that Sim has in common with *testing.T.

// Context returns a context that is canceled when the run ends.
func (s *Sim) Context() context.Context { return &s.ctx }

// runContext wraps the context of a run so that the context can be replaced. Sim.Context returns a pointer to the
// wrapper. When findDivergence reuses the Sim for a replay, a context that the test captured during the failed run
// therefore refers to the replay.
type runContext struct{ context.Context }

// Name returns the name of the test.
func (s *Sim) Name() string { return s.name }

// Cleanup registers a function to be called at the end of the run, before the hosts are stopped. Functions are
// called in last added, first called order. They are called even if the test function or another cleanup stays blocked.
// In that case, and if Fatal, Fatalf or FailNow was called from a goroutine other than the test function's, the hosts are
// already down by then. Only the end of the process, as after a hang on a mutex, prevents the calls.
//
// To release something that the hosts use until they stop, call [Sim.CleanupAfterHosts] instead.
func (s *Sim) Cleanup(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cleanups = append(s.cleanups, f)
}

// Log formats its arguments like fmt.Sprintln and records the text with the current virtual time. The log is
// printed if the run fails, or with go test -v.
func (s *Sim) Log(args ...any) { s.recordLog(fmt.Sprintln(args...)) }

// Logf is like [Sim.Log] but formats its arguments like fmt.Sprintf.
func (s *Sim) Logf(format string, args ...any) { s.recordLog(fmt.Sprintf(format, args...)) }

func (s *Sim) recordLog(text string) {
	line := s.newMessage(text)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logs = append(s.logs, line)
}

// showLogs prints the log of a run that passed, if go test -v is in effect.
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

// A message is a log line or failure text, with the time and host at which it was recorded.
type message struct {
	at   time.Duration
	step int    // number of simulated events executed before the message was recorded
	host string // name of the host that recorded it, or "" for the test itself
	text string
}

func (l message) String() string { return fmt.Sprintf("%v: %s", l.at, l.text) }

// A failure is an error reported during a run.
type failure struct {
	message
	id    string // equal for the same failure in different runs
	place string // file and line of the check, as in "orders_test.go:12: ", or "" if the simulator found the failure
}

func (s *Sim) newMessage(text string) message {
	return message{s.Now(), s.world.Log().Steps(), hostOf(goroutines.Own()), text}
}

// compareMessages orders messages by time and step, and then by host. Ordering by host keeps reports reproducible,
// because timers of package time that are due at the same instant fire in random order.
func compareMessages(a, b message) int {
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.step, b.step),
		cmp.Compare(len(a.host), len(b.host)), cmp.Compare(a.host, b.host))
}

// Error reports a failure and lets the run continue.
func (s *Sim) Error(args ...any) {
	s.recordFailure(withoutNumbers(fmt.Sprintln(args...)), fmt.Sprintln(args...))
}

// Errorf reports a failure and lets the run continue. When [Run] replays a failed run with fewer faults, it treats
// two failures as the same if they have the same format string and call stack.
func (s *Sim) Errorf(format string, args ...any) {
	// Include the call stack in the ID, because assertion libraries use one format string for all failures.
	pcs := make([]uintptr, 64)
	s.recordFailure(fmt.Sprint(format, pcs[:runtime.Callers(2, pcs)]), fmt.Sprintf(format, args...))
}

// Fail marks the run as failed and lets it continue.
func (s *Sim) Fail() {
	if !s.Failed() { // add a generic message only if no more specific failure has been recorded
		s.Error("Fail was called")
	}
}

// recordFailure records a failure with the given message text. failureID stays the same from run to run, so that a
// replay can tell whether it has reproduced this failure.
func (s *Sim) recordFailure(failureID, text string) {
	s.recordFailureAt(s.helpers.caller(), failureID, text)
}

// recordFailureAt is like recordFailure for a check that the test registered earlier, at the given place.
func (s *Sim) recordFailureAt(place, what, text string) {
	if s.crashedWhileBooting() {
		return
	}
	s.world.ForbidPreview() // the failure might not recur
	line := s.newMessage(text)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.failures) == 0 {
		s.world.Inspect(s.noteStarting) // the caller may hold locks that noteStarting needs
	}
	s.failures = append(s.failures, failure{line, what, place})
}

// durationPattern is a regular expression for a duration such as 1m30s.
const durationPattern = `([0-9]+(\.[0-9]+)?(h|m|s|ms|µs|ns))+\b`

// numbersAndTimes matches numbers and durations.
var numbersAndTimes = regexp.MustCompile(durationPattern + `|[0-9]+(\.[0-9]+)?`)

// withoutNumbers returns the first line of text with numbers and durations removed, because they vary from run to
// run.
func withoutNumbers(text string) string { return numbersAndTimes.ReplaceAllString(firstLine(text), "") }

// firstLine returns the first non-empty line of text. Messages from assertion libraries often begin with a newline.
func firstLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimLeft(text, "\n"), "\n")
	return line
}

// Fatal reports a failure, ends the run and exits the calling goroutine.
func (s *Sim) Fatal(args ...any) {
	s.Error(args...)
	s.abort()
}

// Fatalf reports a failure, ends the run and exits the calling goroutine.
func (s *Sim) Fatalf(format string, args ...any) {
	s.Errorf(format, args...)
	s.abort()
}

// FailNow marks the run as failed, ends it and exits the calling goroutine.
func (s *Sim) FailNow() {
	s.Fail()
	s.abort()
}

// recoverPanic turns a panic into a failure that ends the run. It must be called directly by defer.
func (s *Sim) recoverPanic(who string) {
	if v := recover(); v != nil {
		s.failByPanic(who, v)
	}
}

// failByPanic records the caller's panic, whose value is v, and ends the run and the calling goroutine.
func (s *Sim) failByPanic(who string, v any) {
	text := fmt.Sprintf("%s panics: %v", who, v)
	s.recordFailure(withoutNumbers(text), text+callers())
	s.abort()
}

// callers formats the stack of the current panic without addresses or directories, so that the text is the same in
// every run.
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

// crashedWhileBooting reports whether the calling goroutine is creating an application on a host that has crashed.
// Whatever it was waiting for then returns an error. That is not a failure, because a real process would no longer
// exist to see the error.
func (s *Sim) crashedWhileBooting() bool {
	h, ok := s.bootingHosts.Load(goroutines.ID())
	return ok && s.world.Host(h.(*Host).index).Run() != h.(*Host).run
}

func (s *Sim) abort() {
	if s.crashedWhileBooting() {
		runtime.Goexit()
	}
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
