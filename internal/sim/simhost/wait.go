package simhost

import (
	"runtime"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// Sleep blocks for d of virtual time, and returns after all events up to and including that instant have run.
// Goroutines that sleep until the same instant resume in call order, each after the events that the previous
// goroutine caused. If the World is stopped, Sleep calls runtime.Goexit.
func (w *World) Sleep(d time.Duration) {
	w.block(false, func(done func()) { w.net.Last(d, done) })
}

// waiter is a goroutine that is blocked in Change, Watch or Settle.
type waiter struct {
	since time.Duration
	done  func()
}

// Change blocks until the next instant at which any event runs, but for at most d. It returns after all events of
// that instant have run. Waiting goroutines resume one at a time, as in Sleep.
func (w *World) Change(d time.Duration) { w.change(d, false) }

// Watch is like Change, but is meant for background observers. The World does not count the caller when it checks
// whether the test is stuck.
func (w *World) Watch(d time.Duration) { w.change(d, true) }

func (w *World) change(d time.Duration, background bool) {
	w.block(background, func(done func()) {
		now := w.net.Now()
		if background {
			done = w.countWatcher(done)
		}
		w.waiters = append(w.waiters, waiter{now, done})
		if at := now + d; w.timeout == 0 || at < w.timeout {
			w.timeout = at
			w.net.Last(d, func() {
				if w.timeout == at {
					w.timeout = 0
				}
			})
		}
	})
}

// countWatcher includes the caller in w.watching until the result, which calls done, is called. Both calls require w.mu.
func (w *World) countWatcher(done func()) func() {
	w.watching++
	return func() {
		w.watching--
		done()
	}
}

// Settle blocks until all events of the current instant have run, and the goroutines that were already waiting in
// Change have resumed.
func (w *World) Settle() {
	w.block(false, func(done func()) {
		w.waiters = append(w.waiters, waiter{-1, done})
		w.net.Last(0, func() {})
	})
}

// releaseWaiters schedules the wake-up of all goroutines that began to wait before now, and reports whether there
// were any. The caller must hold w.mu.
func (w *World) releaseWaiters(now time.Duration) (any bool) {
	w.waiters = slices.DeleteFunc(w.waiters, func(a waiter) bool {
		if a.since == now { // wake a waiter at most once per instant, or its own actions would keep waking it
			return false
		}
		w.net.Last(0, a.done)
		any = true
		return true
	})
	return any
}

// block calls startWait, passing it a callback, and blocks until that callback is called. Both functions must run with
// w.mu held. If background is true, the caller does not count as a waiting test goroutine. If the World is stopped,
// block calls runtime.Goexit.
func (w *World) block(background bool, startWait func(done func())) {
	c := make(chan struct{})
	w.lock()
	if w.stopped {
		w.mu.Unlock()
		runtime.Goexit()
	}
	w.sleepers = append(w.sleepers, c)
	if !background {
		w.sleeping++
	}
	startWait(w.unlessPreview(func() {
		w.sleepers = slices.DeleteFunc(w.sleepers, func(other chan struct{}) bool { return other == c })
		if !background {
			w.sleeping--
			w.activeAt = w.log.Len()
		}
		close(c)
	}))
	w.unlock()
	<-c
	w.mu.Lock()
	over := w.stopped
	w.mu.Unlock()
	if over {
		runtime.Goexit()
	}
}

// yield blocks until all other goroutines are blocked, and returns before the next step. It adds no step to the log.
func (w *World) yield() {
	if seeded.Enabled() { // the seed already decides the order
		return
	}
	w.awaitIdle()
}

// awaitIdle is like yield, but also waits under the seeded runtime.
func (w *World) awaitIdle() {
	c := make(chan struct{})
	w.wake(func() {
		if w.stopped {
			close(c)
		} else {
			w.yielded = append(w.yielded, c)
		}
	})
	<-c
}

// resumeYielded resumes the goroutine that has waited longest in yield, and reports whether there was one. The caller must hold w.mu.
func (w *World) resumeYielded() bool {
	if len(w.yielded) == 0 {
		return false
	}
	close(w.yielded[0])
	w.yielded = w.yielded[1:]
	return true
}
