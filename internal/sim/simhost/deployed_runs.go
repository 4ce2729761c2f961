package simhost

// This file lets the process of a deployed host take time to start, and exit by itself.

import (
	"sync"
	"time"
)

// NoteBooted records that the start of the process has succeeded or failed, unless the run is dead.
func (r *Run) NoteBooted() {
	r.w.Locked(func() {
		r.hasBooted = !r.dead
		r.signalBoot()
	})
}

// AwaitBoot blocks until NoteBooted is called or the run dies, but for at most d, and returns in a step of its own. If the World
// is stopped, AwaitBoot calls runtime.Goexit.
func (r *Run) AwaitBoot(d time.Duration) (hasBooted, isDead bool) {
	r.w.block(false, func(done func()) {
		done = sync.OnceFunc(done)
		if r.hasBooted || r.dead {
			d = 0
		} else {
			r.onBoot = append(r.onBoot, done)
		}
		r.w.net.Last(max(d, 0), done)
	})
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	return r.hasBooted, r.dead
}

// signalBoot wakes the callers of AwaitBoot. The caller must hold World.mu.
func (r *Run) signalBoot() {
	for _, done := range r.onBoot {
		r.w.net.Last(0, done)
	}
	r.onBoot = nil
}

// Exit cancels the run's context, and halts the run at the end of the current instant. The function passed to Host.Start calls it
// just before it returns.
func (r *Run) Exit() {
	r.w.Locked(func() {
		if !r.dead {
			r.w.net.Last(0, r.halt)
		}
	})
	r.stop()
}
