// Package pauses detects that a node's process was suspended or short of CPU time.
package pauses

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

const (
	// leastDelay is the smallest delay of the loop that counts. It is below the 100 ms period of a cgroup's CPU quota.
	leastDelay = 50 * time.Millisecond

	// A node was paused if one delay reaches pauseDelay, or if the delays within starvedWindow add up to starvedDelay.
	pauseDelay                  = time.Second
	starvedDelay, starvedWindow = 2500 * time.Millisecond, 10 * time.Second

	// recoveryPings is for how many ping intervals, of at least a second, a pause explains that links are lost, that the
	// sentinel has expired and that writes are missing.
	recoveryPings = 15
)

// A Record says when the event loop was late, which means that the process was suspended, or did not get the CPU time
// that it needed. The two cannot be told apart from within, because CPU contention is a series of short pauses. The
// record only serves reports; the core extends its timeouts by its own measure.
//
// Only the loop writes the fields. All times are monotonic, and in nanoseconds.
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

// add records that the loop has been late from the time since until now, and reports whether that makes a pause. Several
// inputs may have waited through the same delay, which counts once.
func (p *Record) add(since, now int64) (isPause bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	added := now - max(since, p.countedTo)
	if added <= 0 {
		return false
	}
	if now-p.windowAt > int64(starvedWindow) {
		p.windowAt, p.windowTotal = now-added, p.total
	}
	p.total, p.countedTo = p.total+added, now
	inWindow := p.total - p.windowTotal
	switch {
	case inWindow >= int64(starvedDelay):
		added = inWindow
	case now-since < int64(pauseDelay):
		return false
	}
	p.extend(added, now)
	p.windowAt, p.windowTotal = now, p.total
	return true
}

// Report describes the pauses as of now. If isRunning is set, it includes a pause that the loop has not noticed yet, because
// a reader may be the first goroutine to run when the process resumes.
func (p *Record) Report(now int64, ping time.Duration, isRunning bool) hook.Pauses {
	dueAt := p.dueAt.Load()
	p.mu.Lock()
	defer p.mu.Unlock()
	r := hook.Pauses{Total: time.Duration(p.total)}
	if ago := time.Duration(max(0, now-p.pausedAt)); p.pausedAt != 0 && ago < hook.ProblemTime {
		r.Lost, r.Ago = time.Duration(p.lost), ago
	}
	if overdue := time.Duration(now - max(dueAt, p.countedTo)); isRunning && dueAt != 0 && overdue >= pauseDelay {
		r.Lost, r.Ago = r.Lost+overdue, 0
	}
	r.IsRecovering = r.Lost > 0 && r.Ago < recoveryPings*max(ping, time.Second)
	return r
}

// Config holds the settings and dependencies of a Detector.
type Config struct {
	Ping   time.Duration // gossip.Timers.Ping
	Record *Record
	Log    *nodelog.Log
}

// A Detector adds the node's pauses to a Record, and logs them. Only the event loop may use it.
type Detector struct {
	cfg      Config
	last     core.Now // the time of the previous step
	jump     int64    // by how much the wall clock last jumped forward, or 0 once that was counted
	jumpAt   int64    // monotonic time of that jump
	loggedAt int64    // monotonic time of the last warning, or 0
}

// NewDetector returns a Detector that has seen no steps.
func NewDetector(cfg Config) *Detector { return &Detector{cfg: cfg} }

// BeforeStep is called before each step of the core. waited is for how long its input may have been queued.
func (r *Detector) BeforeStep(now core.Now, waited int64) {
	if jump := now.Wall - r.last.Wall - (now.Mono - r.last.Mono); r.last.Mono != 0 && jump >= int64(pauseDelay) {
		r.jump, r.jumpAt = jump, now.Mono
	}
	r.last = now
	dueAt := r.cfg.Record.dueAt.Load()
	if dueAt == 0 { // the node is starting
		return
	}
	if since := min(dueAt, now.Mono-waited); now.Mono-since >= int64(leastDelay) && r.cfg.Record.add(since, now.Mono) {
		r.warn(now.Mono)
	}
}

// AfterStep is called with the core's next deadline, or with 0 if the core has no deadline.
func (r *Detector) AfterStep(next, now int64) {
	if next != 0 {
		next = max(next, now) // a deadline that has already passed is not a delay of the loop
	}
	if dueAt := &r.cfg.Record.dueAt; dueAt.Load() != next { // a load is cheaper than a store
		dueAt.Store(next)
	}
}

// LinkLost is called when a link has failed. The monotonic clock of a suspended machine may stand still, in which case the
// only trace of the pause is a jump of the wall clock. That looks like a correction of the clock, unless the peers have
// closed their links in the meantime.
func (r *Detector) LinkLost() {
	now, timeout := r.last.Mono, 3*int64(r.cfg.Ping)
	if r.jump >= timeout && now-r.jumpAt < 2*timeout {
		r.cfg.Record.addSuspension(r.jump, now)
		r.jump = 0
		r.warn(now)
	}
}

// addSuspension records a pause of the given length that the monotonic clock has missed.
func (p *Record) addSuspension(length, now int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total, p.windowTotal = p.total+length, p.windowTotal+length
	p.extend(length, now)
}

// extend records a pause that ended now. The caller must hold p.mu.
func (p *Record) extend(length, now int64) {
	if now-p.pausedAt >= int64(hook.ProblemTime) {
		p.lost = 0
	}
	p.pausedAt, p.lost = now, p.lost+length
}

// warn logs the pause, at most once in hook.ProblemTime. The log adds its length, as it does to all warnings.
func (r *Detector) warn(now int64) {
	if r.loggedAt != 0 && now-r.loggedAt < int64(hook.ProblemTime) {
		return
	}
	r.loggedAt = now
	r.cfg.Log.Report(nodelog.Event{Level: slog.LevelWarn, Text: "this node was paused or is short of CPU", Unlimited: true,
		Args: []any{"hint", "links may close and peers may suspect this node; check for CPU limits, swapping, and a suspended process or machine"}})
}
