package pauses

import (
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
)

// Config holds the settings and dependencies of a [Detector]. Every field is required.
type Config struct {
	// Ping is the heartbeat interval of a link, gossip.Timers.Ping. Peers close a link after three intervals of silence.
	Ping time.Duration

	// Record receives the delays and pauses. No other Detector may use it.
	Record *Record

	// Log receives the warning about a pause.
	Log *nodelog.Log
}

// A Detector adds the node's pauses to a Record, and logs them. Only the event loop may use it.
type Detector struct {
	cfg      Config
	last     core.Now // the time of the latest step
	jump     int64    // length of the wall clock's last forward jump in nanoseconds, or 0 once it has been counted
	jumpAt   int64    // monotonic time of that jump
	loggedAt int64    // monotonic time of the last warning, or 0
}

// NewDetector returns a Detector that has seen no steps.
func NewDetector(cfg Config) *Detector { return &Detector{cfg: cfg} }

// BeforeStep records how late the step of the core is that begins now. The loop calls it before each step. The argument
// waited is the longest time for which the input of the step may have been queued, in nanoseconds.
func (d *Detector) BeforeStep(now core.Now, waited int64) {
	jump := (now.Wall - d.last.Wall) - (now.Mono - d.last.Mono)
	if d.last.Mono != 0 && jump >= int64(pauseDelay) {
		d.jump = jump
		d.jumpAt = now.Mono
	}
	d.last = now

	dueAt := d.cfg.Record.dueAt.Load()
	if dueAt == 0 { // the node is starting
		return
	}
	lateSince := min(dueAt, now.Mono-waited)
	if now.Mono-lateSince < int64(leastDelay) {
		return
	}

	isPause := d.cfg.Record.add(lateSince, now.Mono)
	if isPause {
		d.warn(now.Mono)
	}
}

// AfterStep records when the next step is due. The loop calls it whenever it sets its timer, with the core's next deadline,
// or with 0 if the core has none. Both arguments are monotonic times.
func (d *Detector) AfterStep(next, now int64) {
	if next != 0 {
		next = max(next, now) // a deadline that has already passed is not a delay of the loop
	}

	dueAt := &d.cfg.Record.dueAt
	if dueAt.Load() != next { // a load is cheaper than a store
		dueAt.Store(next)
	}
}

// LinkLost counts a recent jump of the wall clock as a pause, if the jump is long enough to explain the loss of a link. The
// loop calls it when a link has failed.
//
// The monotonic clock of a suspended machine may stand still, in which case the only trace of the pause is a jump of the
// wall clock. That looks like a correction of the clock, unless the peers have closed their links in the meantime.
func (d *Detector) LinkLost() {
	now := d.last.Mono
	timeout := 3 * int64(d.cfg.Ping) // the silence after which a peer closes a link
	if d.jump >= timeout && now-d.jumpAt < 2*timeout {
		d.cfg.Record.addSuspension(d.jump, now)
		d.jump = 0
		d.warn(now)
	}
}

// warn logs the pause, at most once in hook.ProblemTime. The log adds its length, as it does to all warnings.
func (d *Detector) warn(now int64) {
	if d.loggedAt != 0 && now-d.loggedAt < int64(hook.ProblemTime) {
		return
	}
	d.loggedAt = now

	const hint = "links may close and peers may suspect this node; " +
		"check for CPU limits, swapping, and a suspended process or machine"
	d.cfg.Log.Report(nodelog.Event{
		Level:     slog.LevelWarn,
		Text:      "this node was paused or is short of CPU",
		Args:      []any{"hint", hint},
		Unlimited: true,
	})
}
