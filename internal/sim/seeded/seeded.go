// Package seeded controls a Go runtime that was patched by gossiptest/locks -seeded. Without those patches, its
// functions do nothing.
package seeded

import "runtime"

// patches is the interface of the patched runtime. The runtime overlay adds these methods to an existing type, because
// a method, unlike a function, can be looked up at run time.
type patches interface {
	SeededStart(seed uint64, run any)
	SeededRun() any
	SeededOwner() any
	SeededSetOwner(owner any)
	SeededUseProcesses()
	SeededEnter(owner any)
	SeededKill(p *Process)
	SeededPause(p *Process, paused bool)
	SeededSetSkew(p *Process, skew int64)
}

func patched() (patches, bool) {
	p, ok := any((*runtime.Frames)(nil)).(patches)
	return p, ok
}

// Enabled reports whether the program was built with the patches, and a run may rely on them; see [IsPerturbed].
func Enabled() bool {
	_, ok := patched()
	return ok && !IsPerturbed
}

// OverlayCommand returns the command that writes the runtime overlay with which the program was built, or "" if it has none.
func OverlayCommand() string {
	const command = "go run github.com/grapevine-go/grapevine/gossiptest/locks"
	switch any((*runtime.Frames)(nil)).(type) {
	case patches:
		return command + " -seeded"
	case interface{ IdleOnLocks() }:
		return command
	}
	return ""
}

// run is the state of a seeded bubble.
type run struct {
	disk    Disk
	onPanic func(v any) // may be nil
	order   Order
}

// OnPanic makes a goroutine of a [Process] call f if it does not recover from a panic, for the rest of the caller's run.
// If f returns instead of calling runtime.Goexit, the panic ends the program.
func OnPanic(f func(v any)) {
	if p, ok := patched(); ok {
		if r, ok := p.SeededRun().(*run); ok {
			r.onPanic = f
		}
	}
}

// Panicked is called by the patched runtime; see OnPanic.
func (r *run) Panicked(v any) {
	if r.onPanic != nil {
		r.onPanic(v)
	}
}

// Start makes scheduling and the runtime's randomness follow seed for the rest of the caller's synctest bubble. It
// sets GOMAXPROCS to 1 until the caller calls stop at the end of the run. The order matters only if [IsPerturbed].
func Start(seed uint64, order Order) (stop func()) {
	if IsPerturbed {
		seed += uint64(order) << 56 // for select, maps and math/rand/v2
		defer perturb(order)
	}
	p, ok := patched()
	if !ok {
		return func() {}
	}
	// Only one goroutine of the run executes at a time, so more processors gain nothing. With several, runs of
	// hashicorp/raft occasionally differ, and code that sizes itself by GOMAXPROCS would differ between machines.
	procs := runtime.GOMAXPROCS(1)
	r := &run{order: order}
	p.SeededStart(seed, r)
	return func() {
		runtime.GOMAXPROCS(procs)
		if r.disk != nil {
			r.disk.Close()
		}
	}
}

// SetOwner sets the owner of the calling goroutine. The goroutines that it starts from then on inherit the owner,
// including those of time.AfterFunc.
func SetOwner(owner any) {
	if p, ok := patched(); ok {
		p.SeededSetOwner(owner)
	}
}

// Owner returns the owner of the calling goroutine, or nil if it has none.
func Owner() any {
	if p, ok := patched(); ok {
		return p.SeededOwner()
	}
	return nil
}
