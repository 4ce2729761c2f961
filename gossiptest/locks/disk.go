package main

// diskChanges report system calls to the run, which simulates disks. They patch package syscall instead of package
// os, because databases make system calls directly or through golang.org/x/sys/unix.
var diskChanges = map[string]change{
	"syscall/syscall_linux.go": {
		edits: []edit{
			after("func Syscall(trap, a1, a2, a3 uintptr) (r1, r2 uintptr, err Errno) {",
				" if lo, _ := runtime.SeededStack(); lo != 0 { return seededSyscall(trap, &[6]uintptr{a1, a2, a3}) };"),
			after("func Syscall6(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1, r2 uintptr, err Errno) {",
				" if lo, _ := runtime.SeededStack(); lo != 0 { return seededSyscall(trap, &[6]uintptr{a1, a2, a3, a4, a5, a6}) };"),
		},
		add: syscallCode,
	},
	"runtime/stack.go": {add: `
// SeededStack returns the bounds of the caller's stack, or zeros outside a seeded bubble.
//
//go:nosplit
func SeededStack() (lo, hi uintptr) {
	if gp := getg(); gp.bubble.isSeeded() {
		return gp.stack.lo, gp.stack.hi
	}
	return 0, 0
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
const syscallCode = `
//go:nosplit
//go:norace
func seededSyscall(trap uintptr, a *[6]uintptr) (r1, r2 uintptr, err Errno) {
	var stack [6]unsafe.Pointer
	lo, hi := runtime.SeededStack()
	for i := range a {
		if lo <= a[i] && a[i] < hi {
			stack[i] = *(*unsafe.Pointer)(unsafe.Pointer(&a[i]))
		}
	}
	after, err, done := seededHook(trap, a, &stack)
	if err != 0 {
		return ^uintptr(0), 0, err
	} else if done {
		return 0, 0, 0
	}
	for i := range a {
		if stack[i] != nil {
			a[i] = uintptr(stack[i])
		}
	}
	runtime_entersyscall()
	r1, r2, err = RawSyscall6(trap, a[0], a[1], a[2], a[3], a[4], a[5])
	runtime_exitsyscall()
	if after != nil {
		after(r1, err == 0)
	}
	return
}

//go:noinline
func seededHook(trap uintptr, a *[6]uintptr, stack *[6]unsafe.Pointer) (func(uintptr, bool), Errno, bool) {
	after, errno, done := runtime.Seeded().(interface {
		Syscall(uintptr, [6]uintptr, [6]unsafe.Pointer) (func(uintptr, bool), uintptr, bool)
	}).Syscall(trap, *a, *stack)
	return after, Errno(errno), done
}
`
