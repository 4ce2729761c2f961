package stalls

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func pass(d time.Duration) {
	synctest.Sleep(d)
}

// recording returns a Watchdog, and a function that fails the test unless the warnings since its last call are those in want.
func recording(t *testing.T, isSimulated bool) (w *Watchdog, wantWarnings func(want ...string)) {
	warnings := make(chan string, 10)
	w = New(func(what, _ string) { warnings <- what }, isSimulated)
	t.Cleanup(w.Close)
	return w, func(want ...string) {
		t.Helper()
		var got []string
		for len(warnings) > 0 {
			got = append(got, <-warnings)
		}
		if !slices.Equal(got, want) {
			t.Errorf("warnings = %q, want %q", got, want)
		}
	}
}

func TestEachStallIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, wantWarnings := recording(t, false)
		a, b, ended := &Activity{Name: "a"}, &Activity{Name: "b"}, &Activity{Name: "ended"}
		for _, x := range []*Activity{ended, b, a} {
			w.Begin(x)
		}
		w.End(ended)
		pass(patience * interval)
		wantWarnings()
		pass(time.Hour)
		wantWarnings("a, b")
		if w.isArmed {
			t.Error("the timer is set, although everything has been reported")
		}
		w.Step(a)
		pass(time.Hour)
		wantWarnings("a")
	})
}

func TestSuspensionIsNoStall(t *testing.T) {
	w, wantWarnings := recording(t, true)
	w.Begin(&Activity{Name: "a"})
	w.Tick(1)
	for i := range 100 {
		w.Tick(int64(time.Hour) + int64(i))
	}
	wantWarnings()
}

func TestCallIsWatchedOnceItsContextIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, wantWarnings := recording(t, false)
		ctx, cancel := context.WithCancel(t.Context())
		endPrompt := w.AfterDone(ctx, "prompt")
		defer w.AfterDone(ctx, "deaf")()
		pass(time.Hour)
		wantWarnings()
		cancel()
		endPrompt()
		pass(time.Hour)
		wantWarnings("deaf")
	})
}

func TestWatchingDoesNotAllocate(t *testing.T) {
	w, _ := recording(t, false)
	a := new(Activity)
	if n := testing.AllocsPerRun(100, func() {
		w.Begin(a)
		w.Step(a)
		w.End(a)
	}); n != 0 {
		t.Errorf("a call takes %v allocations, want 0", n)
	}
}
