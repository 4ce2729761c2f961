package main

// diskChanges report the system calls that make data durable to the run. They patch package syscall instead of
// package os, because databases call fdatasync directly or through golang.org/x/sys/unix. The hooks may grow the
// stack, so they run only where no argument is a pointer that the kernel has yet to use.
var diskChanges = map[string]change{
	"syscall/syscall_linux.go": {
		edits: []edit{
			after("func Syscall(trap, a1, a2, a3 uintptr) (r1, r2 uintptr, err Errno) {",
				" if (trap == SYS_FSYNC || trap == SYS_FDATASYNC) && seededSync(a1, false) { return 0, 0, 0 };"),
			after("r1, r2, err = RawSyscall6(trap, a1, a2, a3, a4, a5, a6)\n\truntime_exitsyscall()",
				"; if trap == SYS_OPENAT && a3&O_DSYNC != 0 && err == 0 { seededSync(r1, true) }"),
		},
		add: `
//go:noinline
func seededSync(fd uintptr, always bool) bool {
	run, ok := runtime.Seeded().(interface{ Sync(fd int, always bool) bool })
	return ok && run.Sync(int(fd), always)
}
`,
	},
}
