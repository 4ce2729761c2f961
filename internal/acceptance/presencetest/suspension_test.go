package presencetest

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// A sleeper is the clock of a machine that can be suspended. Its monotonic time and its timers do not count the time slept.
type sleeper struct {
	clock.Clock
	slept  atomic.Int64 // in nanoseconds
	behind atomic.Int64 // how far the wall clock is behind, in nanoseconds
}

// of makes c the clock of the given pod.
func (c *sleeper) of(pod int) option {
	return func(index int, cfg *grapevine.Config) {
		before := cfg.Configure
		if index == pod {
			cfg.Configure = func(g *gossip.Config) {
				before(g)
				c.Clock = g.Clock
				g.Clock = c
			}
		}
	}
}

func (c *sleeper) Times() (mono, wall int64) {
	mono, wall = c.Clock.(simhook.Times).Times()
	return mono - c.slept.Load(), wall - c.behind.Load()
}

// mono returns the monotonic time. Unlike Now, it does not move when a test sets the host's clock.
func (c *sleeper) mono() time.Duration {
	mono, _ := c.Times()
	return time.Duration(mono)
}

func (c *sleeper) Now() time.Time { return c.Clock.Now().Add(-time.Duration(c.slept.Load())) }

func (c *sleeper) AfterFunc(d time.Duration, f func()) clock.Timer {
	t := &sleeperTimer{clock: c, due: c.mono() + d}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.Timer = c.Clock.AfterFunc(d, func() {
		if !t.postpone() {
			f()
		}
	})
	return t
}

type sleeperTimer struct {
	clock.Timer
	clock *sleeper

	mu  sync.Mutex    // guards due
	due time.Duration // in monotonic time
}

func (t *sleeperTimer) Reset(d time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.due = t.clock.mono() + d
	return t.Timer.Reset(d)
}

// postpone sets the timer again if it has fired early because of a suspension, and reports whether it has.
func (t *sleeperTimer) postpone() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	left := t.due - t.clock.mono()
	if left > 0 {
		t.Timer.Reset(left)
	}
	return left > 0
}

// TestMemberIsSuspendedWhileUsersLogOut suspends pod 1. It must either learn of the logouts or warn, and not warn needlessly.
func TestMemberIsSuspendedWhileUsersLogOut(t *testing.T) {
	shortrun.Skip(t, "simulates many hours")
	const long = 62 * time.Minute
	for name, tt := range map[string]struct {
		pods      int
		asleep    time.Duration
		offline   time.Duration // for how long the pod has no network after it has resumed
		wallStops bool          // the wall clock stands still too
		wallIsSet bool          // it is set right while the pod is offline
		monoRuns  bool          // only the process is stopped, and its clocks are not
		newPeer   bool          // pod 2 restarts meanwhile
		mustWarn  bool
	}{
		"long":                     {pods: 3, asleep: long, mustWarn: true},
		"short":                    {pods: 3, asleep: 20 * time.Minute},
		"almost an hour":           {pods: 3, asleep: 58 * time.Minute},
		"then offline":             {pods: 3, asleep: 50 * time.Minute, offline: 15 * time.Minute, mustWarn: true},
		"one peer":                 {pods: 2, asleep: long, mustWarn: true},
		"wall clock stops":         {pods: 3, asleep: long, wallStops: true, mustWarn: true},
		"wall clock stops, 1 peer": {pods: 2, asleep: long, wallStops: true, mustWarn: true},
		"wall clock stops, deploy": {pods: 3, asleep: long, wallStops: true, newPeer: true, mustWarn: true},
		"wall clock is set later":  {pods: 3, asleep: long, offline: time.Minute, wallStops: true, wallIsSet: true, mustWarn: true},
		"process is stopped":       {pods: 3, asleep: long, monoRuns: true},
	} {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRowsUnlessFull(t, "short", "wall clock stops, 1 peer")
			laptop := new(sleeper)
			play(t, tt.pods, []option{laptop.of(1)}, func(f fleet) {
				f.s.Cleanup(func() { // a failure is replayed with the same clock
					laptop.slept.Store(0)
					laptop.behind.Store(0)
				})
				leave := f.connect(0, "online:gone", 100)
				f.connect(0, "online:stays", 10)
				f.s.RunFor(5 * time.Second)

				resumesAt := f.s.Now() + tt.asleep
				f.inject(fault.Fault{Kind: fault.Pause, Nodes: []int{1}, For: tt.asleep})
				f.s.RunFor(time.Minute)
				leave()
				if tt.newPeer {
					f.restart(2)
				}
				if tt.offline > 0 {
					f.Partition(1)
				}
				f.s.RunFor(resumesAt - f.s.Now() - time.Millisecond)
				if !tt.monoRuns {
					laptop.slept.Store(int64(tt.asleep))
				}
				if tt.wallStops {
					laptop.behind.Store(int64(tt.asleep))
				}

				f.s.RunFor(tt.offline / 2)
				if tt.wallIsSet {
					laptop.behind.Store(0)
				}
				f.s.RunFor(tt.offline / 2)
				f.Heal()
				f.wantCount(time.Minute, "online:stays", 10)
				f.wantCount(0, "online:gone", 0, 0, 2)
				until := f.wantWarned([]bool{false, tt.mustWarn, false}[:tt.pods]...)
				if !tt.mustWarn {
					f.wantCount(0, "online:gone", 0)
					return
				}
				if n := len(f.App(1).log.Records(missedText, slog.LevelWarn)); n != 1 || !until.After(time.Now()) {
					f.s.Errorf("pod 1 has warned %d times, until %v, want once, with a time after %v", n, until, time.Now())
				}
			})
		})
	}
}

// TestWrongClockIsNoSuspension moves wall clocks forward by two hours, while users are connected and links are lost.
func TestWrongClockIsNoSuspension(t *testing.T) {
	set := func(pods ...int) func(fleet) {
		return func(f fleet) {
			f.inject(fault.Fault{Kind: fault.Clock, Nodes: pods, Amount: 7200, For: time.Hour})
		}
	}
	for name, tt := range map[string]struct {
		behind time.Duration // of the clock of pod 1 at its start
		change func(fleet)
	}{
		"starts behind":            {behind: 2 * time.Hour, change: func(f fleet) { f.restart(1) }},
		"starts behind and is set": {behind: 2 * time.Hour, change: set(1)},
		"one jumps":                {change: set(2)},
		"all jump":                 {change: set(0, 1, 2)},
		"one restarts ahead": {change: func(f fleet) {
			f.Crash(2)
			set(2)(f)
			f.Start(2)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			shortrun.OnlyRows(t, "starts behind and is set")
			laptop := new(sleeper)
			laptop.behind.Store(int64(tt.behind))
			play(t, 3, []option{laptop.of(1)}, func(f fleet) {
				f.connect(0, "online:", 10)
				flap := func() {
					f.Partition(1)
					f.s.RunFor(time.Minute)
					f.Heal()
					f.s.RunFor(time.Minute)
				}
				flap()
				tt.change(f)
				f.s.RunFor(time.Minute)
				flap()
				f.wantCount(0, "online:", 10)
				f.wantWarned(false, false, false)
			})
		})
	}
}

// With only one peer, a pod cannot tell whose clock is wrong. It has heard from that peer since the clock was set, though.
func TestWrongClockOfOnlyPeerIsNoSuspension(t *testing.T) {
	for name, tt := range map[string]struct{ ahead, wait time.Duration }{
		"far ahead":               {ahead: 2 * time.Hour, wait: time.Minute},
		"slightly ahead for long": {ahead: 40 * time.Second, wait: 61 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			if tt.wait > time.Hour {
				shortrun.SkipUnlessFull(t, "simulates an hour")
			}
			play(t, 2, nil, func(f fleet) {
				f.connect(0, "online:", 10)
				f.s.RunFor(time.Minute)
				f.inject(fault.Fault{Kind: fault.Clock, Nodes: []int{0}, Amount: tt.ahead.Seconds(), For: 2 * time.Hour})
				f.s.RunFor(tt.wait)

				f.Partition(1)
				f.s.RunFor(time.Minute)
				f.Heal()
				f.wantCount(time.Minute, "online:", 10)
				f.s.RunFor(time.Minute)
				f.wantWarned(false, false)
			})
		})
	}
}
