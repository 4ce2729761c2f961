package pauses

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/hook"
)

const (
	// leastDelay is the smallest delay of the loop that counts. It is below the 100 ms period of a cgroup's CPU quota.
	leastDelay = 50 * time.Millisecond

	// pauseDelay is the smallest single delay that is a pause.
	pauseDelay = time.Second

	// Shorter delays are a pause if they add up to starvedDelay within starvedWindow.
	starvedDelay  = 2500 * time.Millisecond
	starvedWindow = 10 * time.Second

	// recoveryPings is the number of ping intervals after a pause during which the pause explains lost links, an expired
	// sentinel and missing writes. An interval counts as at least a second.
	recoveryPings = 15
)

// A Record holds the delays and pauses of a node's event loop. The zero value has none. Only a [Detector] writes a Record,
// and any goroutine may call [Record.Report].
//
// All times are monotonic, and all times and lengths are in nanoseconds.
type Record struct {
	dueAt atomic.Int64 // when the loop should take its next step, or 0 if it has no deadline

	mu          sync.Mutex // guards the fields below against readers
	total       int64      // the sum of all delays
	countedTo   int64      // the end of the latest delay
	windowAt    int64      // when the current starvedWindow began
	windowTotal int64      // the value of total at that time
	pausedAt    int64      // when the node last found that it was paused, or 0
	lost        int64      // the sum of the delays of the pauses that have followed each other within hook.ProblemTime
}

// Report describes the pauses as of the monotonic time now. The argument ping is the node's heartbeat interval, which
// determines how long the node takes to recover.
//
// If isRunning is set, the result includes a pause that the loop has not noticed yet, because the caller may be the first
// goroutine to run when the process resumes. It must not be set once the node is stopping, because a loop that has exited
// would seem to be paused forever.
func (r *Record) Report(now int64, ping time.Duration, isRunning bool) hook.Pauses {
	dueAt := r.dueAt.Load()
	r.mu.Lock()
	defer r.mu.Unlock()

	report := hook.Pauses{Total: time.Duration(r.total)}
	ago := time.Duration(max(0, now-r.pausedAt))
	if r.pausedAt != 0 && ago < hook.ProblemTime {
		report.Lost = time.Duration(r.lost)
		report.Ago = ago
	}

	overdue := time.Duration(now - max(dueAt, r.countedTo))
	if isRunning && dueAt != 0 && overdue >= pauseDelay {
		report.Lost += overdue
		report.Ago = 0
	}

	report.IsRecovering = report.Lost > 0 && report.Ago < recoveryPings*max(ping, time.Second)
	return report
}

// add records that the loop has been late from the time since until now, and reports whether that makes a pause. Several
// inputs may have waited through the same delay, which counts once.
func (r *Record) add(since, now int64) (isPause bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	added := now - max(since, r.countedTo)
	if added <= 0 {
		return false
	}

	if now-r.windowAt > int64(starvedWindow) {
		r.startWindow(now - added)
	}
	r.total += added
	r.countedTo = now

	inWindow := r.total - r.windowTotal
	switch {
	case inWindow >= int64(starvedDelay):
		r.extend(inWindow, now)
	case now-since >= int64(pauseDelay):
		r.extend(added, now)
	default:
		return false
	}
	r.startWindow(now)
	return true
}

// startWindow begins a new starvedWindow without delays at the given time. The caller must hold r.mu.
func (r *Record) startWindow(at int64) {
	r.windowAt = at
	r.windowTotal = r.total
}

// addSuspension records a pause of the given length that the monotonic clock has missed.
func (r *Record) addSuspension(length, now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.total += length
	r.windowTotal += length // so that the current window does not count the pause again
	r.extend(length, now)
}

// extend records a pause that ended now. The caller must hold r.mu.
func (r *Record) extend(length, now int64) {
	if now-r.pausedAt >= int64(hook.ProblemTime) {
		r.lost = 0
	}
	r.lost += length
	r.pausedAt = now
}
