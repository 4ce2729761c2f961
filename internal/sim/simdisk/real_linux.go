package simdisk

// This file has helpers for the real file system. None of them locks a mutex.

import (
	"os"
	"slices"
	"syscall"
	"time"
)

// Constants that package syscall does not define.
const (
	atFDCWD            = -100
	oPath              = 0x200000
	seekData, seekHole = 3, 4
)

func isDir(st *syscall.Stat_t) bool     { return st.Mode&syscall.S_IFMT == syscall.S_IFDIR }
func isRegular(st *syscall.Stat_t) bool { return st.Mode&syscall.S_IFMT == syscall.S_IFREG }

// list returns the sorted names in a directory, or nil if it cannot be read.
func list(dir string) (names []string) {
	fd, err := syscall.Open(dir, syscall.O_DIRECTORY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer syscall.Close(fd)
	buf := make([]byte, 4096)
	for {
		n, _ := syscall.ReadDirent(fd, buf)
		if n <= 0 {
			slices.Sort(names)
			return names
		}
		_, _, names = syscall.ParseDirent(buf[:n], -1, names)
	}
}

func readFile(path string) (data []byte, err error) {
	fd, err := syscall.Open(path, syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer syscall.Close(fd)
	buf := make([]byte, 4096)
	for {
		n, err := syscall.Read(fd, buf)
		if n <= 0 {
			return data, err
		}
		data = append(data, buf[:n]...)
	}
}

// walk calls visit for everything below dir, parents first.
func walk(dir string, visit func(path string, st *syscall.Stat_t)) {
	for _, name := range list(dir) {
		var st syscall.Stat_t
		if path := dir + "/" + name; syscall.Lstat(path, &st) == nil {
			visit(path, &st)
			if isDir(&st) {
				walk(path, visit)
			}
		}
	}
}

// empty removes everything below dir.
func (f *FS) empty(dir string) {
	defer permit(dir)()
	var paths []string
	walk(dir, func(path string, st *syscall.Stat_t) {
		if isDir(st) {
			permit(path)
		}
		paths = append(paths, path)
	})
	for _, path := range slices.Backward(paths) {
		f.check("empty a directory", os.Remove(path))
	}
}

// permit lets the owner read and write a file or directory until restore is called. If permit fails, the caller's
// next operation reports the error.
func permit(path string) (restore func()) {
	var st syscall.Stat_t
	if syscall.Stat(path, &st) != nil || st.Mode&0o600 == 0o600 {
		return func() {}
	}
	syscall.Chmod(path, st.Mode|0o700)
	return func() { syscall.Chmod(path, st.Mode) }
}

func (f *FS) setTime(path string, t time.Time) {
	f.check("set the modification time", os.Chtimes(path, t, t))
}

// extents calls visit for each part of [from, to) that is not a hole. Where holes begin depends on the real file
// system, so callers must treat zeros and holes alike.
func (n *inode) extents(from, to int64, visit func(from, to int64)) {
	for from < to {
		start, err := syscall.Seek(n.fd, from, seekData)
		if err == syscall.ENXIO || start >= to {
			return
		}
		if err == nil {
			from, err = syscall.Seek(n.fd, start, seekHole)
		}
		if err != nil {
			n.disk.check("find the holes of a file", err)
			return
		}
		visit(start, min(from, to))
	}
}

// read returns the bytes in [from, to), with zeros after the end of the file.
func (n *inode) read(from, to int64) []byte {
	b := make([]byte, to-from)
	_, err := syscall.Pread(n.fd, b, from)
	n.disk.check("read a file", err)
	return b
}

func (n *inode) stat() (st syscall.Stat_t) {
	n.disk.check("stat a file", syscall.Fstat(n.fd, &st))
	return st
}
