package simhost

import "github.com/grapevine-go/grapevine/internal/sim/seeded"

// Machines configures hosts whose goroutines the seeded runtime controls.
type Machines struct {
	FileSystem uint8 // a gossiptest.FileSystem, which the World does not interpret
}

// SetMachines applies m to the runs that start from now on. It requires the seeded runtime.
func (w *World) SetMachines(m Machines) {
	seeded.UseProcesses()
	w.machines.Store(&m)
}

// Machines returns the argument of SetMachines, or nil. It takes no lock, so it does not affect a seeded schedule.
func (w *World) Machines() *Machines { return w.machines.Load() }

// Process returns the run's goroutines, or nil without SetMachines. The seeded runtime calls it.
func (r *Run) Process() *seeded.Process { return r.process }

// KillProcess ends the run's goroutines; see [seeded.Kill]. It does nothing without SetMachines. The caller must call
// Crash next, and can inspect the host's files in between.
func (r *Run) KillProcess() {
	if r.process != nil {
		seeded.Kill(r.process)
		var hooks []func()
		r.w.Locked(func() { r.killed, hooks, r.onKill = true, r.onKill, nil })
		for _, f := range hooks {
			f()
		}
	}
}

// Killed returns a channel that is closed when the run has crashed after KillProcess.
func (r *Run) Killed() <-chan struct{} { return r.gone }

// reap does what the goroutines of a killed run can no longer do: it wakes those who wait for them. The caller must
// hold World.mu.
func (r *Run) reap() {
	if !r.killed || r.reaped {
		return
	}
	r.reaped = true
	close(r.gone)
	if !r.ended {
		r.end(nil)
	}
}

// killAll kills the runs that are up or have not returned. It does nothing without SetMachines.
func (w *World) killAll() {
	if w.Machines() == nil {
		return
	}
	var runs []*Run
	w.Locked(func() {
		w.stopped = true
		for _, h := range w.hosts {
			runs = append(runs, h.runs...)
			if h.run != nil && h.run.ended {
				runs = append(runs, h.run)
			}
		}
	})
	for _, r := range runs {
		r.KillProcess()
		w.Locked(r.reap)
	}
}

// process returns the goroutines of the host's current run, or nil. The caller must hold World.mu.
func (h *Host) process() *seeded.Process {
	if h.run == nil {
		return nil
	}
	return h.run.process
}
