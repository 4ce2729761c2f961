package goroutines

import (
	"context"
	"fmt"
	"io"
	"runtime/trace"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestLapCounts checks how much of a lap that was planned to take a second counts for the goroutines in app.own.
func TestLapCounts(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name               string
		goroutines         []string // state and function
		elapsed, cpu, want time.Duration
	}{
		{"idle", []string{"sync.Mutex.Lock:app.own", "sleep:app.other"}, time.Second, 0, time.Second},
		{"idle and stopped", []string{"sync.Mutex.Lock:app.own"}, time.Hour, 0, time.Second},
		{"starved", []string{"runnable:app.own"}, time.Second, 30 * ms, 30 * ms},
		{"starved in the runtime", []string{"GC assist wait:app.own"}, time.Second, 30 * ms, 30 * ms},
		{"starved holder", []string{"sync.Mutex.Lock:app.own", "runnable:app.other"}, time.Second, 30 * ms, 30 * ms},
		{"sharing the process", []string{"runnable:app.own", "runnable:app.other", "runnable:app.other"}, time.Second, 900 * ms, 300 * ms},
		{"many processors", []string{"running:app.own", "running:app.own"}, time.Second, 2 * time.Second, time.Second},
		{"another observer", []string{"chan receive:app.own", "semacquire:x/goroutines.(*Stopwatch).Lap"}, time.Second, 0, time.Second},
		{"bubble awaiting its turn", []string{"chan receive:app.own", "semacquire:internal/synctest.Run"}, time.Second, 0, time.Second},
		{"blocked system call", []string{"syscall:app.own"}, time.Second, ms, time.Second},
		{"blocked system call of another", []string{"sync.Mutex.Lock:app.own", "syscall:app.other"}, time.Second, 30 * ms, time.Second},
		{"blocked system call beside a ticker", []string{"syscall:app.own", "chan receive:app.other"}, time.Second, 5 * ms, 100 * ms},
		{"starved C code", []string{"syscall:app._Cfunc_compute()\napp.own"}, time.Second, 30 * ms, 30 * ms},
		{"repeated system call", []string{"syscall:app.own"}, time.Second, 500 * ms, 500 * ms},
		{"stopped system call", []string{"syscall:app.own"}, time.Minute, ms, ms},
		{"slow disk", []string{"syscall:internal/poll.(*FD).Fsync()\napp.own"}, time.Second, ms, ms},
	} {
		l := lap{planned: time.Second, elapsed: tt.elapsed, cpu: tt.cpu, syscalls: map[string]bool{}}
		for i, g := range tt.goroutines {
			state, function, _ := strings.Cut(g, ":")
			stack := fmt.Sprintf("goroutine %d [%s]:\n%s()", i, state, function)
			l.stacks, l.syscalls[Position(stack)] = append(l.stacks, stack), true
		}
		if got := l.counted(func(stack string) bool { return strings.Contains(stack, "app.own") }); got != tt.want {
			t.Errorf("%s: %v counts, want %v", tt.name, got, tt.want)
		}
	}
}

// TestWithTimeoutExpires checks that the timeout expires in an idle process, in a busy one, and in a bubble.
func TestWithTimeoutExpires(t *testing.T) {
	test := func(wait func(ctx context.Context)) func(*testing.T) {
		return func(t *testing.T) {
			const timeout = 10 * time.Millisecond
			began := time.Now()
			ctx, cancel := WithTimeout(t.Context(), timeout)
			defer cancel()
			wait(ctx)
			if time.Since(began) < timeout {
				t.Errorf("expired after %v, want at least %v", time.Since(began), timeout)
			}
		}
	}
	block := test(func(ctx context.Context) { <-ctx.Done() })
	t.Run("idle", block)
	t.Run("bubble", func(t *testing.T) { synctest.Test(t, block) })
	t.Run("busy", test(func(ctx context.Context) {
		for ctx.Err() == nil {
			cpuTime()
		}
	}))
}

// TestTracerIsIdle checks that the goroutine that go test -trace starts does not make the process look busy forever.
func TestTracerIsIdle(t *testing.T) {
	if !trace.IsEnabled() {
		if err := trace.Start(io.Discard); err != nil {
			t.Fatal(err)
		}
		defer trace.Stop()
	}
	for range 10_000 {
		for _, g := range All() {
			if hasState(g, "trace reader") {
				if IsActive(g) || !awaitsEvent(g) {
					t.Errorf("this goroutine counts as active:\n%s", g)
				}
				return
			}
		}
		time.Sleep(time.Millisecond)
	}
	t.Errorf("no goroutine waits for trace data:\n%s", strings.Join(All(), "\n\n"))
}
