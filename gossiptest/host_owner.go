package gossiptest

import (
	"runtime"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// adopt makes the calling goroutine belong to h until it calls restore. With the runtime overlay of gossiptest/locks
// -seeded, that decides which host opens the sockets of package net.
func (h *Host) adopt() (restore func()) {
	old := seeded.Owner()
	seeded.SetOwner(h.run)
	return func() { seeded.SetOwner(old) }
}

// execute calls f as part of the host's process. It reports false if the process was killed before f returned.
func (h *Host) execute(f func()) bool {
	if h.run.Process() == nil {
		defer h.adopt()()
		f()
		return true
	}
	// The caller must survive a crash, so f needs its own goroutine.
	done, returned := make(chan struct{}), false
	go func() {
		seeded.Enter(h.run)
		defer close(done)
		defer h.sim.recoverPanic("a function passed to Ask")
		f()
		returned = true
	}()
	select {
	case <-h.run.Killed():
		return false
	case <-done:
	}
	if !returned { // f called Sim.Fatal or a similar function
		runtime.Goexit()
	}
	return true
}
