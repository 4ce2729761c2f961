package conformance

import (
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// denyReads makes reads fail on the descriptors of the files under dir, until restore is called. It replaces each with a
// write-only descriptor of the same file. Writes keep working, because some databases end the process if one fails.
func denyReads(dir string) (restore func()) {
	paths := make(map[int]string) // completed first, because a duplicate may get a number that is in the list
	if dir, err := filepath.EvalSymlinks(dir); err == nil {
		for _, fd := range descriptors() {
			if path := pathOf(fd); strings.HasPrefix(path, dir+"/") {
				paths[fd] = path
			}
		}
	}
	var undo []func()
	for fd, path := range paths {
		undo = append(undo, makeWriteOnly(fd, path))
	}
	return func() {
		for _, f := range undo {
			f()
		}
	}
}

// makeWriteOnly replaces fd, which is open for path. It leaves alone empty files, which may be locks.
func makeWriteOnly(fd int, path string) (restore func()) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return func() {}
	}
	saved, err := syscall.Dup(fd)
	if err != nil {
		return func() {}
	}
	syscall.CloseOnExec(saved)
	// The store may close fd at any time, and its number may then be reused.
	replace := func(with int) {
		if pathOf(fd) == pathOf(with) {
			offset, _ := syscall.Seek(fd, 0, io.SeekCurrent)
			syscall.Seek(with, offset, io.SeekStart)
			syscall.Dup3(with, fd, syscall.O_CLOEXEC)
		}
		syscall.Close(with)
	}
	writeOnly, err := syscall.Open(path, syscall.O_WRONLY|syscall.O_CLOEXEC|openFlags(saved)&syscall.O_APPEND, 0)
	if err != nil {
		return func() { syscall.Close(saved) }
	}
	replace(writeOnly)
	return func() {
		if openFlags(fd)&syscall.O_ACCMODE == syscall.O_WRONLY {
			replace(saved)
		} else {
			syscall.Close(saved)
		}
	}
}

// pathOf returns the path of the file that fd is open for, or "".
func pathOf(fd int) string {
	path, _ := os.Readlink("/dev/fd/" + strconv.Itoa(fd))
	return path
}

func openFlags(fd int) int {
	flags, _, _ := syscall.Syscall(syscall.SYS_FCNTL, uintptr(fd), syscall.F_GETFL, 0)
	return int(flags)
}
