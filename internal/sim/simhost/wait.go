package simhost

import (
	"runtime"
	"slices"
	"time"
)

// Sleep returns in d, after all events due up to and including that instant. Goroutines that sleep
// until the same instant return in the order of their calls, each once everything caused by the
// previous one has happened. If the world is stopped, Sleep does not return but ends the goroutine.
func (w *World) Sleep(d time.Duration) {
	w.block(false, func(done func()) { w.net.Last(d, done) })
}

// waiter is a goroutine that waits for something to happen.
type waiter struct {
	since time.Duration
	done  func()
}

// Change returns at the end of the next instant at which something happens, once all events of that instant
// are done, or after d if nothing happens. Waiting goroutines return one after the other, as in Sleep.
func (w *World) Change(d time.Duration) { w.change(d, false) }

// Watch is Change for an observer that does not count as a waiting part of the test.
func (w *World) Watch(d time.Duration) { w.change(d, true) }

func (w *World) change(d time.Duration, onlooker bool) {
	w.block(onlooker, func(done func()) {
		now := w.net.Now()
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

// Settle returns at the end of this instant, after the goroutines in Change.
func (w *World) Settle() {
	w.block(false, func(done func()) {
		w.waiters = append(w.waiters, waiter{-1, done})
		w.net.Last(0, func() {})
	})
}

// releaseWaiters releases all goroutines that began to wait at an earlier instant, and reports whether
// there were any. mu is held.
func (w *World) releaseWaiters(now time.Duration) (any bool) {
	w.waiters = slices.DeleteFunc(w.waiters, func(a waiter) bool {
		if a.since == now { // released once an instant: its own actions are no news to it
			return false
		}
		w.net.Last(0, a.done)
		any = true
		return true
	})
	return any
}

// block blocks until the function done, which it passes to begin, is called. Both are called with
// mu held. If the world is stopped, block does not return but ends the goroutine.
func (w *World) block(onlooker bool, begin func(done func())) {
	c := make(chan struct{})
	w.lock()
	if w.stopped {
		w.mu.Unlock()
		runtime.Goexit()
	}
	w.sleepers = append(w.sleepers, c)
	if !onlooker {
		w.sleeping++
	}
	begin(func() {
		w.sleepers = slices.DeleteFunc(w.sleepers, func(other chan struct{}) bool { return other == c })
		if !onlooker {
			w.sleeping--
			w.activeAt = w.log.Len()
		}
		close(c)
	})
	w.unlock()
	<-c
	w.mu.Lock()
	over := w.stopped
	w.mu.Unlock()
	if over {
		runtime.Goexit()
	}
}
