package gossiptest

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// TestAimedFaultsShrinkAndReplay uses a bug that needs the serving host to crash within 10µs of an operation. The
// operations avoid the multiples of 10ms at which other faults tend to begin.
func TestAimedFaultsShrinkAndReplay(t *testing.T) {
	var reports []string
	r := newRunner(t, settings{runs: 10, shrink: true, save: true, check: "all"}, func(s *Sim) {
		c := NewCluster(s, 5, newIdle)
		s.Chaos(fault.Chaos{Profile: fault.Realistic, Kinds: []fault.Kind{fault.Crash}})
		for i := range 20 {
			s.At(time.Duration(i)*time.Second+333*time.Microsecond, func() {
				if !c.Up(i % 5) {
					return
				}
				s.Do("write", func() { c.App(i % 5) })
				s.RunFor(10 * time.Microsecond)
				if !c.Up(i%5) && c.Up((i+1)%5) {
					s.Fatal("lost")
				}
			})
		}
		s.RunFor(21 * time.Second)
	})
	r.dir, r.fail = t.TempDir(), func(text string) { reports = append(reports, text) }
	r.runAll()
	r.runAll()
	if len(reports) != 2 || !strings.Contains(reports[0], "minimal ") || !strings.Contains(reports[1], "still fails") {
		t.Fatalf("want a shrunk failure and its replay, got %q", reports)
	}
	for _, report := range reports {
		if strings.Count(report, "  crash at ") != 1 || !strings.Contains(report, "334µs for ") && !strings.Contains(report, ".000334s for ") {
			t.Errorf("want one crash, 1µs after an operation:\n%s", report)
		}
	}
}

// TestQuietEndsAims checks that no fault is active after Quiet, even though operations continue.
func TestQuietEndsAims(t *testing.T) {
	RunSeeds(t, 30, func(s *Sim) {
		c := NewCluster(s, 2, newIdle)
		s.Chaos(fault.Chaos{Profile: fault.Realistic, Count: 3, Within: time.Second, Max: 300 * time.Millisecond, Kinds: []fault.Kind{fault.Crash}})
		for i := range 20 {
			s.At(time.Duration(i)*50*time.Millisecond, func() { s.Do("write", func() {}) })
		}
		s.Quiet()
		for range 100 {
			s.RunFor(10 * time.Millisecond)
			if !c.Up(0) || !c.Up(1) {
				s.Fatal("a host is down after Quiet")
			}
		}
	})
}

// TestWhatPauseStops checks the documentation of fault.Pause.
func TestWhatPauseStops(t *testing.T) {
	for name, tt := range map[string]struct {
		step  func(context.Context, *Host)
		stops bool
	}{
		"time.Sleep": {func(context.Context, *Host) { time.Sleep(time.Second) }, false},
		"store": {func(ctx context.Context, h *Host) {
			time.Sleep(time.Second)
			_ = h.Store().Put(ctx, "k", nil)
		}, true},
		"resolver": {func(ctx context.Context, h *Host) {
			time.Sleep(time.Second)
			_, _ = h.Resolver().Resolve(ctx)
		}, true},
		"Host.Clock": {func(ctx context.Context, h *Host) {
			ctx, cancel := context.WithCancel(ctx)
			h.Clock().AfterFunc(time.Second, cancel)
			<-ctx.Done()
		}, true},
	} {
		RunSeeds(t, 1, func(s *Sim) {
			var steps atomic.Int64
			NewCluster(s, 1, func(h *Host) appFunc {
				return func(ctx context.Context) error {
					for ; ctx.Err() == nil; steps.Add(1) {
						tt.step(ctx, h)
					}
					return nil
				}
			})
			s.Faults(fault.Fault{Kind: fault.Pause, At: time.Millisecond, For: 10 * time.Second, Nodes: []int{0}})
			s.RunFor(9 * time.Second)
			if n := steps.Load(); (n == 0) != tt.stops {
				s.Errorf("%s: the loop made %d steps during the pause", name, n)
			}
		})
	}
}
