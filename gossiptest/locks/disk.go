package main

// diskChanges report system calls to the run, which simulates disks. They patch package syscall instead of package
// os, because databases make system calls directly or through golang.org/x/sys/unix.
var diskChanges = map[string]change{
	"syscall/syscall_linux.go": {
		edits: []edit{
			after("func Syscall(trap, a1, a2, a3 uintptr) (r1, r2 uintptr, err Errno) {",
				" if runtime.SeededActive() { r1, r2, err = seededSyscall(trap, a1, a2, a3, 0, 0, 0); return };"),
			after("func Syscall6(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1, r2 uintptr, err Errno) {",
				" if runtime.SeededActive() { r1, r2, err = seededSyscall(trap, a1, a2, a3, a4, a5, a6); return };"),
		},
		add: syscallCode,
	},
	"runtime/stack.go": {add: `
//go:nosplit
func SeededActive() bool { return getg().bubble.isSeeded() }

// SeededOnStack returns p as a pointer if it is an address in the caller's stack, and otherwise nil.
//
//go:nosplit
//go:noinline
func SeededOnStack(p uintptr) unsafe.Pointer {
	if s := &getg().stack; p < s.lo || p >= s.hi {
		return nil
	}
	return unsafe.Pointer(p)
}
`},

	// The run closes the descriptors of killed hosts. It must know which variables hold them, or a finalizer would
	// close the same number again after another file has reused it.
	"os/root_unix.go": {edits: []edit{before("runtime.SetFinalizer(r.root, (*root).Close)", "seededHold(&r.root.fd); ")}},
	"os/file_unix.go": {
		edits: []edit{before("runtime.SetFinalizer(f.file, (*file).close)", "seededHold(&f.pfd.Sysfd); ")},
		add: `
func seededHold(fd *int) {
	if run, ok := runtime.Seeded().(interface{ Hold(fd *int) }); ok {
		run.Hold(fd)
	}
}
`,
	},
}

// syscallCode is appended to package syscall. The hook may move the stack, which would invalidate an argument that
// is the address of a local variable. Such arguments are therefore kept as pointers, which the runtime adjusts.
// The nosplit functions must stay small, or the linker rejects them in the unoptimized builds of debuggers.
const syscallCode = `
//go:nosplit
//go:norace
func seededSyscall(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1, r2 uintptr, err Errno) {
	a := [6]uintptr{a1, a2, a3, a4, a5, a6}
	stack := [6]unsafe.Pointer{runtime.SeededOnStack(a1), runtime.SeededOnStack(a2), runtime.SeededOnStack(a3),
		runtime.SeededOnStack(a4), runtime.SeededOnStack(a5), runtime.SeededOnStack(a6)}
	return seededHook(trap, &a, &stack)
}

//go:noinline
//go:norace
func seededHook(trap uintptr, a *[6]uintptr, stack *[6]unsafe.Pointer) (r1, r2 uintptr, err Errno) {
	after, errno, done := runtime.Seeded().(interface {
		Syscall(uintptr, [6]uintptr, [6]unsafe.Pointer) (func(uintptr, bool), uintptr, bool)
	}).Syscall(trap, *a, *stack)
	if errno != 0 {
		return ^uintptr(0), 0, Errno(errno)
	} else if done {
		return 0, 0, 0
	}
	for i, p := range stack {
		if p != nil {
			a[i] = uintptr(p)
		}
	}
	r1, r2, err = seededKernel(trap, a)
	if after != nil {
		after(r1, err == 0)
	}
	return
}

//go:nosplit
//go:noinline
//go:norace
func seededKernel(trap uintptr, a *[6]uintptr) (r1, r2 uintptr, err Errno) {
	runtime_entersyscall()
	r1, r2, err = RawSyscall6(trap, a[0], a[1], a[2], a[3], a[4], a[5])
	runtime_exitsyscall()
	return
}
`
