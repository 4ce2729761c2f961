package goroutines

import (
	"context"
	"slices"
	"strings"
	"time"
)

// A Stopwatch measures for how long goroutines have had the opportunity to make progress. Real time says little about
// that, because it also passes while other programs use the processors, and while the process is stopped.
//
// The caller sleeps between the calls of [Stopwatch.Lap]. A lap counts in full if it ends with no goroutine able to run,
// because a faster machine would then have achieved nothing more. Otherwise only the CPU time counts that the goroutines
// have received.
//
// A Stopwatch must be used outside a synctest bubble, by one goroutine.
type Stopwatch struct {
	start    time.Time       // of the current lap
	cpu      time.Duration   // the CPU time of the process at start
	syscalls map[string]bool // the positions of the goroutines that were in a system call at start
}

// NewStopwatch returns a Stopwatch whose first lap starts now.
func NewStopwatch() *Stopwatch { return &Stopwatch{start: time.Now(), cpu: cpuTime()} }

// A lap holds what a Stopwatch has observed between two calls of Lap.
type lap struct {
	planned, elapsed time.Duration   // the real time that the caller meant to sleep, and the time that has passed
	cpu              time.Duration   // the CPU time that the process has used
	syscalls         map[string]bool // as in Stopwatch
	stacks           []string        // all goroutines at the end of the lap
}

// Lap ends the current lap, which was meant to take the planned time, and starts the next one. It returns how much of
// the lap counts for the goroutines that isWatched selects, at most planned. It also returns the stack traces of all
// goroutines. If isWatched is nil, the result is for an average goroutine.
func (s *Stopwatch) Lap(planned time.Duration, isWatched func(stack string) bool) (counted time.Duration, stacks []string) {
	l := lap{planned: planned, elapsed: time.Since(s.start), cpu: cpuTime() - s.cpu, syscalls: s.syscalls, stacks: All()}
	// On a busy machine, all timers that are overdue fire together with the caller's. Let their goroutines finish, or a
	// process that has any ticker would never appear idle.
	for i := 0; i < 2 && l.cpu < planned/10 && slices.ContainsFunc(l.stacks, l.needsCPU); i++ {
		time.Sleep(time.Millisecond)
		l.stacks = All()
	}
	s.syscalls = make(map[string]bool)
	for _, g := range l.stacks {
		if hasState(g, "syscall") {
			s.syscalls[Position(g)] = true
		}
	}
	s.start, s.cpu = time.Now(), cpuTime() // excludes the cost of the stack traces
	return l.counted(isWatched), l.stacks
}

// idleCPU is the most CPU time that an idle process is assumed to need for waking the caller of Lap.
const idleCPU = 2 * time.Millisecond

func (l *lap) counted(isWatched func(string) bool) time.Duration {
	full := min(l.planned, l.elapsed)
	active, watched, least := 0, 0, time.Duration(0)
	for _, g := range l.stacks {
		isOwn := isWatched != nil && isWatched(g)
		switch {
		case isOwn && l.staysInSyscall(g):
			// The goroutine may also be computing in C code, or repeating one call, so count the lap in full only if
			// the process has used no CPU time although it had the chance.
			hadChance := l.elapsed < l.planned+l.planned/5
			if l.cpu < idleCPU && hadChance {
				return full
			}
			// Any ticker in the process uses more than idleCPU, and would hide a blocked call for hours.
			if hadChance && !strings.Contains(g, "._Cfunc_") {
				least = full / 10
			}
		case !l.needsCPU(g):
			continue
		}
		active++
		if isOwn {
			watched++
		}
	}
	if active == 0 {
		return full
	}
	// If none of the watched goroutines is active, any one of the others may be working for them.
	return max(least, min(full, l.cpu*time.Duration(max(watched, 1))/time.Duration(active)))
}

// needsCPU reports whether a goroutine would get further if the process had a processor. It is false for the goroutines
// that are in Lap, because they only observe.
func (l *lap) needsCPU(stack string) bool {
	return IsActive(stack) && !l.staysInSyscall(stack) && !strings.Contains(stack, "/goroutines.(*Stopwatch).Lap(")
}

// staysInSyscall reports whether a goroutine was in the same system call at both ends of the lap. It is false for
// fsync, which always returns, but can take arbitrarily long while other programs write to the disk.
func (l *lap) staysInSyscall(stack string) bool {
	return hasState(stack, "syscall") && l.syscalls[Position(stack)] && !strings.Contains(stack, "\ninternal/poll.(*FD).Fsync(")
}

// lapsPerTimeout is the number of laps into which a timeout is divided.
const lapsPerTimeout = 10

// WithTimeout is like context.WithTimeout, but measures the timeout with a [Stopwatch], so that it does not expire merely
// because the machine is busy. The context has no deadline. In a synctest bubble, the timeout is in virtual time.
func WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if Bubble(Own()) != "" {
		return context.WithTimeout(parent, timeout)
	}
	ctx, cancel := context.WithCancel(parent)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cancel()
		watch, period := NewStopwatch(), timeout/lapsPerTimeout+1
		for total := time.Duration(0); total < timeout; {
			select {
			case <-ctx.Done():
				return
			case <-time.After(period):
			}
			counted, _ := watch.Lap(period, nil)
			total += counted
		}
	}()
	return ctx, func() { cancel(); <-done }
}
