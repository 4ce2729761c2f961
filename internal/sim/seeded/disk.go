package seeded

import (
	"runtime"
	"unsafe"
)

// A Disk observes the system calls of a run.
type Disk interface {
	// Syscall is called before each system call, including those that the Disk makes.
	Syscall(c Call) Action
	// Hold is called with the variable in which a new os.File or os.Root keeps its descriptor.
	Hold(fd *int)
	// Close is called at the end of the run.
	Close()
}

// A Call is a Linux system call. It may point into the caller's stack, so neither the Call nor a result of Pointer
// may be stored in the heap, as by a closure that outlives its function.
type Call struct {
	Trap  uintptr
	Args  [6]uintptr
	stack [6]unsafe.Pointer // the arguments that point into the stack, which may have moved since Args was set
}

// Pointer returns the i'th argument, which must be an address.
func (c Call) Pointer(i int) unsafe.Pointer {
	if c.stack[i] != nil {
		return c.stack[i]
	}
	return *(*unsafe.Pointer)(unsafe.Pointer(&c.Args[i]))
}

// An Action says how to continue with a Call. The zero Action passes the call to the kernel.
type Action struct {
	Done  bool                          // return 0 without calling the kernel
	Errno uintptr                       // if not zero, fail without calling the kernel
	After func(result uintptr, ok bool) // if not nil, is called when the kernel returns
}

// Syscall is called by the patched package syscall. Reading r.disk is not a race, because goroutines take turns.
//
//go:norace
func (r *run) Syscall(trap uintptr, args [6]uintptr, stack [6]unsafe.Pointer) (after func(uintptr, bool), errno uintptr, done bool) {
	if r.disk == nil {
		return nil, 0, false
	}
	a := r.disk.Syscall(Call{trap, args, stack})
	return a.After, a.Errno, a.Done
}

// Hold is called by the patched package os.
//
//go:norace
func (r *run) Hold(fd *int) {
	if r.disk != nil {
		r.disk.Hold(fd)
	}
}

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
