package simhost

// Machines configures hosts whose goroutines the seeded runtime controls.
type Machines struct {
	FileSystem uint8 // a gossiptest.FileSystem, which the World does not interpret
}

// SetMachines applies m to the runs that start from now on. It requires the seeded runtime.
func (w *World) SetMachines(m Machines) { w.machines.Store(&m) }

// Machines returns the argument of SetMachines, or nil. It takes no lock, so it does not affect a seeded schedule.
func (w *World) Machines() *Machines { return w.machines.Load() }
