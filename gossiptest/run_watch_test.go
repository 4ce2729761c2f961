package gossiptest

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// hangs is the environment variable that marks the child process that is meant to hang.
const hangs = "GOSSIPTEST_HANGS"

// TestHangOnMutexEndsProcess checks that a mutex that is never released ends the process within the
// time limit. The report shows only the goroutine that waits for it, with its host.
func TestHangOnMutexEndsProcess(t *testing.T) {
	if os.Getenv(hangs) != "" {
		r := &runner{t: t, name: t.Name(), settings: settings{runs: 1}, dir: t.TempDir(), hangTimeout: 50 * time.Millisecond, fail: func(s string) { t.Error(s) }}
		r.body = func(s *Sim) {
			c := NewCluster(s, 3, newMember)
			var mu sync.Mutex
			c.App(1).RegisterCallback("order/", func(string, []byte) {
				mu.Lock()
				mu.Lock() // the bug
			})
			s.RunFor(time.Second)
			_ = c.App(0).AddInfo("order/1", []byte("paid"), 0)
			s.RunFor(time.Hour)
		}
		r.runAll()
		return
	}
	text, code := again(t, hangs+"=1")
	if code != 2 {
		t.Fatalf("the process ends with %d:\n%s", code, text)
	}
	for _, part := range []string{
		"gossiptest: TestHangOnMutexEndsProcess hangs with seed ",
		"sync.Mutex.Lock", "n1.1", "run_watch_test.go:",
	} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
	if n := strings.Count(text, "\ngoroutine "); n != 1 {
		t.Errorf("%d goroutines, want the one that hangs:\n%s", n, text)
	}
}

// TestHangOnOutsideChannelEndsProcess checks that a channel created before the run also ends the
// process, and is not reported as a mutex. Steps of earlier runs do not count as progress.
func TestHangOnOutsideChannelEndsProcess(t *testing.T) {
	if os.Getenv(hangs) != "" {
		outside, runs := make(chan bool), 0
		RunWithShortHangTimeout(t, func(s *Sim) {
			runs++
			if runs == 1 {
				go time.Sleep(2 * settleTime) // Run waits for this goroutine without executing any steps
				return
			}
			var wg sync.WaitGroup
			wg.Go(func() { <-outside })
			wg.Wait()
		})
		return
	}
	text, code := again(t, hangs+"=1")
	for _, part := range []string{" after 0 steps. A goroutine is blocked by something outside the bubble", "It may be waiting for a socket, ", "start the goroutine before the run"} {
		if code != 2 || !strings.Contains(text, part) {
			t.Errorf("the process ends with %d; no %q in\n%s", code, part, text)
		}
	}
}

// TestWaitsForever checks that a test function that blocks forever while its hosts keep running fails with its
// stack.
func TestWaitsForever(t *testing.T) {
	text := failing(t, func(s *Sim) {
		NewCluster(s, 2, newMember)
		s.MaxSteps(20_000)
		s.Always("all is well", func() error { return nil }) // Always must not count as the test waiting for virtual time
		never := make(chan bool)
		<-never
	})
	for _, part := range []string{": the test waits without RunFor or a similar call, and nothing has woken it in 2000 steps, a tenth of MaxSteps\n", "TestWaitsForever.func", "run_watch_test.go:"} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
}

// TestLongWaitIsNoHang checks that a test may wait arbitrarily long in time.Sleep, or for a goroutine that is in
// RunFor, with or without an Always.
func TestLongWaitIsNoHang(t *testing.T) {
	attempts(t, scaled(2, 1), func(s *Sim) {
		NewCluster(s, 2, newMember)
		s.MaxSteps(20_000)
		s.Always("all is well", func() error { return nil })
		time.Sleep(30 * time.Second)
		var wg sync.WaitGroup
		wg.Go(func() { s.RunFor(30 * time.Second) })
		wg.Wait()
	})
}

// TestSystemCallIsNoHang checks that a goroutine in a system call, such as fsync, or in the runtime, counts as running.
func TestSystemCallIsNoHang(t *testing.T) {
	for state, hangs := range map[string]bool{"syscall": false, "running": false, "sync.Mutex.Lock": true, "select (durable)": false,
		"GC assist wait": false, "GC assist marking": false, "semacquire": false, "preempted": false, "wait for GC cycle": false, "IO wait": true} {
		stuck, _ := blocked([]string{"goroutine 7 [" + state + ", synctest bubble 3]:\n"})
		if got := len(stuck) > 0; got != hangs {
			t.Errorf("a goroutine in state %s hangs: %v, want %v", state, got, hangs)
		}
	}
}

// wantHang reruns the test as a child process that must hang, and checks what its report contains.
func wantHang(t *testing.T, want, unwanted []string) {
	t.Helper()
	text, code := again(t, hangs+"=1")
	for _, part := range want {
		if code != 2 || !strings.Contains(text, part) {
			t.Errorf("the process ends with %d; no %q in\n%s", code, part, text)
		}
	}
	for _, part := range unwanted {
		if strings.Contains(text, part) {
			t.Errorf("%q in\n%s", part, text)
		}
	}
}

// TestHangOnOwnLockNamesCulprit checks whom the report blames when goroutines wait for the simulator's own lock.
func TestHangOnOwnLockNamesCulprit(t *testing.T) {
	const ours, users = "This is a bug in Grapevine", "Do not hold a mutex"
	for _, tt := range []struct {
		name           string
		bug            func(s *Sim)
		want, unwanted []string
	}{
		{"simulator", func(s *Sim) { s.world.Locked(func() { s.world.Len() }) }, []string{ours}, []string{users}},
		{"Rule", func(s *Sim) {
			s.Rule(func(*Packet) Verdict { return Verdict{Drop: s.world.Len() == 0} })
		}, []string{"The function passed to Sim.Rule", "run_watch_test.go:"}, []string{ours, users}},
		{"DescribeFrames", func(s *Sim) {
			s.DescribeFrames(func([]byte) string { return fmt.Sprint(s.world.Len()) })
		}, []string{"The function passed to Sim.DescribeFrames", "run_watch_test.go:"}, []string{ours, users}},
		{"user", func(s *Sim) {
			var mu sync.Mutex
			s.world.Locked(func() {
				go s.world.Len()
				mu.Lock()
				mu.Lock()
			})
		}, []string{users}, []string{ours, "(*World).Len("}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if os.Getenv(hangs) == "" {
				wantHang(t, tt.want, tt.unwanted)
				return
			}
			RunWithShortHangTimeout(t, func(s *Sim) {
				NewCluster(s, 2, newMember)
				tt.bug(s)
				s.RunFor(time.Second)
			})
		})
	}
}

// TestHangBesideBusyBubble checks that a goroutine of another bubble neither hides a hang nor appears in its report.
func TestHangBesideBusyBubble(t *testing.T) {
	if os.Getenv(hangs) == "" {
		wantHang(t, []string{"Do not hold a mutex"}, []string{"keepBusy"})
		return
	}
	go t.Run("other", func(t *testing.T) { synctest.Test(t, keepBusy) })
	RunWithShortHangTimeout(t, func(*Sim) {
		var mu sync.Mutex
		mu.Lock()
		mu.Lock()
	})
}

func keepBusy(*testing.T) {
	for {
		runtime.Gosched()
	}
}

// TestStallVerdicts checks how long sequences of stack traces must last to count as a hang. Each check takes a second.
func TestStallVerdicts(t *testing.T) {
	stack := func(id int, state, function string) string {
		return fmt.Sprintf("goroutine %d [%s]:\n%s()\n\t/app/main.go:7 +0x1", id, state, function)
	}
	waiter := stack(1, "sync.Mutex.Lock, synctest bubble 3", "app.wait")
	for _, tt := range []struct {
		name   string
		others func(check int) string
		checks int
		want   string
	}{
		{"holder sleeps", func(int) string { return stack(2, "sleep (durable), synctest bubble 3", "app.hold") }, 5, "Do not hold a mutex"},
		{"holder computes", func(int) string { return stack(2, "runnable, synctest bubble 3", "app.hold") }, 30, "keep running"},
		{"holder computes, and is still marked as blocked", func(int) string { return stack(2, "runnable (durable), synctest bubble 3", "app.hold") }, 30, "keep running"},
		{"holder helps the garbage collector", func(check int) string {
			if check == 1 {
				return stack(2, "runnable, synctest bubble 3", "app.hold")
			}
			return stack(2, "GC assist wait", "app.hold")
		}, 30, "keep running"},
		{"holder moves between waits", func(check int) string {
			return stack(2, "chan receive, synctest bubble 3", fmt.Sprint("app.hold", check))
		}, 60, "blocked by something outside"},
		{"another bubble computes", func(int) string { return stack(2, "runnable, synctest bubble 31", "app.other") }, 5, "Do not hold a mutex"},
	} {
		st, checks, why := newStall("3"), 0, ""
		for why == "" && checks < 100 {
			checks++
			why = st.judge(time.Second, defaultHangTimeout, []string{waiter, tt.others(checks)})
		}
		if checks != tt.checks || !strings.Contains(why, tt.want) {
			t.Errorf("%s: after %d checks, the verdict is %q, want %q after %d", tt.name, checks, why, tt.want, tt.checks)
		}
	}
}
