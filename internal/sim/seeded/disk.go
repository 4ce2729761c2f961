package seeded

import "runtime"

// A Disk observes the system calls that make files durable.
type Disk interface {
	// Sync is called before fsync or fdatasync of fd, and reports whether it replaces the system call. It is called
	// with always set after fd was opened with O_SYNC or O_DSYNC.
	Sync(fd int, always bool) bool
	// Close is called at the end of the run.
	Close()
}

// Sync is called by the patched package syscall.
func (r *run) Sync(fd int, always bool) bool { return r.disk != nil && r.disk.Sync(fd, always) }

// SetDisk sets the Disk of the caller's bubble. It reports false if the bubble is not seeded or the operating
// system is not Linux, in which case d is never called.
func SetDisk(d Disk) bool {
	p, ok := patched()
	if !ok || runtime.GOOS != "linux" {
		return false
	}
	r, ok := p.SeededRun().(*run)
	if ok {
		r.disk = d
	}
	return ok
}
