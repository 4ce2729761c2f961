package pauses_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/pauses"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
)

const (
	ms   = time.Millisecond
	sec  = time.Second
	ping = time.Second
)

// A loop stands in for the event loop. Its clocks move only when the test moves them.
type loop struct {
	*pauses.Detector
	record pauses.Record
	mono   time.Duration
	wall   time.Duration

	goroutines tasks.Group
	posted     chan func()
	logged     strings.Builder
}

// newLoop returns a loop that has just taken a step at the monotonic time of 10 s.
func newLoop(t *testing.T) *loop {
	l := &loop{mono: 10 * sec, wall: 1000 * time.Hour, posted: make(chan func(), 16)}
	runner := jobs.New(jobs.Config{
		Clock: &jobs.Clock{Source: clock.System()},
		Post:  func(f func()) { l.posted <- f },
		Group: &l.goroutines,
	})
	t.Cleanup(runner.StopTimers)
	log := nodelog.New(nodelog.Config{
		Logger:  slog.New(slog.NewTextHandler(&l.logged, nil)),
		Jobs:    runner,
		Self:    func() nodelog.Peer { return nodelog.Peer{NodeID: 1} },
		IsLimit: func(error) bool { return false },
	})
	l.Detector = pauses.NewDetector(pauses.Config{Ping: ping, Record: &l.record, Log: log})
	l.step(0)
	return l
}

// pass advances both clocks.
func (l *loop) pass(d time.Duration) {
	l.mono += d
	l.wall += d
}

// step takes a step whose input has waited for the given time. The next step is due a second later.
func (l *loop) step(waited time.Duration) {
	l.BeforeStep(core.Now{Mono: int64(l.mono), Wall: int64(l.wall)}, int64(waited))
	l.AfterStep(int64(l.mono+sec), int64(l.mono))
}

// stepLate takes the next step later than it is due.
func (l *loop) stepLate(delay time.Duration) {
	l.pass(sec + delay)
	l.step(0)
}

// runFor takes a punctual step each second.
func (l *loop) runFor(d time.Duration) {
	for range d / sec {
		l.stepLate(0)
	}
}

func (l *loop) checkReport(t *testing.T, want hook.Pauses) {
	t.Helper()
	if got := l.record.Report(int64(l.mono), ping, true); got != want {
		t.Errorf("Report at %v = %+v, want %+v", l.mono, got, want)
	}
}

func (l *loop) checkWarnings(t *testing.T, want int) {
	t.Helper()
	l.goroutines.Wait(nil)
	for len(l.posted) > 0 {
		(<-l.posted)()
		l.goroutines.Wait(nil)
	}
	if got := strings.Count(l.logged.String(), "this node was paused"); got != want {
		t.Errorf("at %v, %d warnings are logged, want %d", l.mono, got, want)
	}
}

// TestPackageExample follows the example in the package comment.
func TestPackageExample(t *testing.T) {
	l := newLoop(t)
	l.pass(5 * sec)
	l.checkReport(t, hook.Pauses{Lost: 4 * sec, IsRecovering: true})
	l.checkWarnings(t, 0)

	l.step(0)
	l.step(3 * sec)
	l.checkReport(t, hook.Pauses{Total: 4 * sec, Lost: 4 * sec, IsRecovering: true})
	l.checkWarnings(t, 1)

	l.runFor(14 * sec)
	l.checkReport(t, hook.Pauses{Total: 4 * sec, Lost: 4 * sec, Ago: 14 * sec, IsRecovering: true})
	l.runFor(sec)
	l.checkReport(t, hook.Pauses{Total: 4 * sec, Lost: 4 * sec, Ago: 15 * sec})

	l.runFor(44 * sec)
	l.checkReport(t, hook.Pauses{Total: 4 * sec, Lost: 4 * sec, Ago: 59 * sec})
	l.runFor(sec)
	l.checkReport(t, hook.Pauses{Total: 4 * sec})
}

func TestWhichDelaysArePauses(t *testing.T) {
	for _, tt := range []struct {
		name        string
		delay       time.Duration
		times       int
		total, lost time.Duration
	}{
		{name: "too short to count", delay: 49 * ms, times: 1},
		{name: "shortest that counts", delay: 50 * ms, times: 1, total: 50 * ms},
		{name: "almost a pause", delay: 999 * ms, times: 1, total: 999 * ms},
		{name: "shortest pause", delay: sec, times: 1, total: sec, lost: sec},
		{name: "almost starved", delay: 499 * ms, times: 5, total: 2495 * ms},
		{name: "starved", delay: 500 * ms, times: 5, total: 2500 * ms, lost: 2500 * ms},
		{name: "starved twice", delay: 500 * ms, times: 10, total: 5 * sec, lost: 5 * sec},
		{name: "spread over several windows", delay: 200 * ms, times: 30, total: 6 * sec},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := newLoop(t)
			for range tt.times {
				l.stepLate(tt.delay)
			}
			l.checkReport(t, hook.Pauses{Total: tt.total, Lost: tt.lost, IsRecovering: tt.lost > 0})
		})
	}
}

func TestInputThatWaitedIsDelay(t *testing.T) {
	l := newLoop(t)
	l.pass(500 * ms) // the deadline has not come yet
	l.step(300 * ms)
	l.checkReport(t, hook.Pauses{Total: 300 * ms})
}

func TestPastDeadlineIsNoDelay(t *testing.T) {
	l := newLoop(t)
	l.AfterStep(int64(l.mono-5*sec), int64(l.mono))
	l.step(0)
	l.checkReport(t, hook.Pauses{})
}

func TestLoopWithoutDeadlineIsNotLate(t *testing.T) {
	l := newLoop(t)
	l.AfterStep(0, int64(l.mono))
	l.pass(time.Hour)
	l.checkReport(t, hook.Pauses{})
	l.step(time.Hour)
	l.checkReport(t, hook.Pauses{})
}

func TestStoppedLoopIsNotPaused(t *testing.T) {
	l := newLoop(t)
	if got := l.record.Report(int64(l.mono+time.Hour), ping, false); got != (hook.Pauses{}) {
		t.Errorf("Report = %+v, want no pause", got)
	}
}

func TestRecoveryLastsLongerWithSlowPings(t *testing.T) {
	l := newLoop(t)
	l.stepLate(sec)
	for interval, want := range map[time.Duration]time.Duration{100 * ms: 15 * sec, 2 * sec: 30 * sec} {
		end := int64(l.mono + want)
		if !l.record.Report(end-1, interval, false).IsRecovering || l.record.Report(end, interval, false).IsRecovering {
			t.Errorf("with a ping interval of %v, the recovery does not end after %v", interval, want)
		}
	}
}

// TestPausesWithinMinuteAreOneProblem checks that such pauses add up, and are logged once.
func TestPausesWithinMinuteAreOneProblem(t *testing.T) {
	l := newLoop(t)
	l.stepLate(2 * sec)
	l.runFor(30 * sec)
	l.stepLate(3 * sec)
	l.checkReport(t, hook.Pauses{Total: 5 * sec, Lost: 5 * sec, IsRecovering: true})
	l.checkWarnings(t, 1)

	l.runFor(time.Minute)
	l.stepLate(sec)
	l.checkReport(t, hook.Pauses{Total: 6 * sec, Lost: sec, IsRecovering: true})
	l.checkWarnings(t, 2)
}

// TestJumpOfWallClock checks that a jump is a pause only if it explains a link that is lost soon afterward.
func TestJumpOfWallClock(t *testing.T) {
	for _, tt := range []struct {
		name      string
		jump      time.Duration
		lostAfter time.Duration
		isPause   bool
	}{
		{name: "suspended machine", jump: 3 * ping, lostAfter: 5 * ping, isPause: true},
		{name: "too short to close links", jump: 3*ping - 1},
		{name: "link lost much later", jump: time.Hour, lostAfter: 6 * ping},
		{name: "backward", jump: -time.Hour},
		{name: "no jump"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := newLoop(t)
			l.wall += tt.jump
			l.step(0)
			l.runFor(tt.lostAfter)
			l.checkReport(t, hook.Pauses{})

			l.LinkLost()
			l.LinkLost() // a second link does not count the jump again
			if !tt.isPause {
				l.checkReport(t, hook.Pauses{})
				l.checkWarnings(t, 0)
				return
			}
			l.checkReport(t, hook.Pauses{Total: tt.jump, Lost: tt.jump, IsRecovering: true})
			l.checkWarnings(t, 1)
		})
	}
}
