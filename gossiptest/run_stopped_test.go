//go:build unix

package gossiptest

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// stoppedFor is the interval at which the parent resumes a process that starve has stopped.
const stoppedFor = 25 * time.Millisecond

// starve imitates a computation on an overloaded machine, which takes four times the limit in real time: the process stops
// again and again, and its parent must resume it. It ends sooner if it has used a third of the limit in CPU time.
func starve(limit time.Duration) {
	clocks := func() (wall, cpu time.Duration) {
		var now syscall.Timeval // time.Now is virtual in a bubble
		var u syscall.Rusage
		_, _ = syscall.Gettimeofday(&now), syscall.Getrusage(syscall.RUSAGE_SELF, &u)
		return time.Duration(now.Nano()), time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	wall0, cpu0 := clocks()
	for wall, cpu := wall0, cpu0; wall-wall0 < 4*limit && cpu-cpu0 < limit/3; wall, cpu = clocks() {
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
		for range 1000 {
			runtime.Gosched()
		}
	}
}

// TestStoppedProcessIsNoHang checks that no limit expires while the process is stopped. Each case takes longer than its
// limit in real time, but needs only a small part of it in CPU time.
func TestStoppedProcessIsNoHang(t *testing.T) {
	shortrun.Skip(t, "spins in child processes")
	const child, limit = "GOSSIPTEST_STOPS", 100 * time.Millisecond
	run := func(t *testing.T, body func(*Sim)) {
		r := &runner{t: t, name: t.Name(), settings: settings{runs: 1, check: "none"}, dir: t.TempDir(), hangTimeout: limit, body: body, fail: func(s string) { t.Error(s) }}
		r.runAll()
	}
	for name, test := range map[string]func(*testing.T){
		"computing": func(t *testing.T) {
			run(t, func(*Sim) { starve(endlessLimits * limit) })
		},
		"mutex": func(t *testing.T) {
			var mu sync.Mutex
			mu.Lock()
			go func() {
				defer mu.Unlock()
				starve(limit)
			}()
			run(t, func(*Sim) {
				mu.Lock()
				defer mu.Unlock()
			})
		},
		"Advance": func(t *testing.T) {
			go starve(limit)
			if err := advance(NewClock(time.Time{}), 0, limit); err != nil {
				t.Error(err)
			}
		},
		"stopping": func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			go func() {
				defer cancel()
				starve(limit)
			}()
			if !isClosedWithin(ctx.Done(), limit) {
				t.Error("the timeout has expired")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if os.Getenv(child) != "" {
				test(t)
				return
			}
			t.Parallel()
			var out bytes.Buffer
			cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", childTimeout)
			cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), child+"=1"), &out, &out
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			exited := make(chan error)
			go func() { exited <- cmd.Wait() }()
			for {
				select {
				case err := <-exited:
					if err != nil {
						t.Errorf("%v:\n%s", err, &out)
					}
					return
				case <-time.After(stoppedFor):
					_ = cmd.Process.Signal(syscall.SIGCONT) // fails only if the child has exited
				}
			}
		})
	}
}

// TestHangInSystemCallEndsProcess checks that a system call that never returns is reported although it uses no CPU time.
func TestHangInSystemCallEndsProcess(t *testing.T) {
	shortrun.Skip(t, "waits for a hang in a child process")
	if os.Getenv(hangs) != "" {
		var pipe [2]int
		if err := syscall.Pipe(pipe[:]); err != nil {
			t.Fatal(err)
		}
		RunWithShortHangTimeout(t, func(*Sim) {
			for {
				_, _ = syscall.Read(pipe[0], make([]byte, 1))
			}
		})
		return
	}
	wantHang(t, []string{"or are in a system call", "syscall.Read("}, nil)
}
