package simdisk

// This file decodes system calls.

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/grapevine-go/grapevine/internal/sim/powerloss"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// traps holds the numbers of the system calls that package syscall does not define for every architecture.
type traps struct{ mmap, fstat, fstatat, statx, renameat, renameat2, syncfs, copyFileRange, pwritev2, dup2 uintptr }

var trapsOf = map[string]traps{
	"amd64": {mmap: 9, fstat: 5, fstatat: 262, statx: 332, renameat: 264, renameat2: 316, syncfs: 306, copyFileRange: 326, pwritev2: 328, dup2: 33},
	"arm64": {mmap: 222, fstat: 80, fstatat: 79, statx: 291, renameat: 38, renameat2: 276, syncfs: 267, copyFileRange: 285, pwritev2: 287, dup2: syscall.SYS_DUP3},
}

// Numbers and flags that package syscall does not define.
const (
	sysOpenat2                                       = 437
	renameNoReplace                                  = 1
	rwfSync, rwfAppend                               = 0x2 | 0x4, 0x10
	fallocKeepSize, fallocPunchHole, fallocZeroRange = 0x1, 0x2, 0x10
)

// A plan says how to simulate a system call. The zero plan leaves the call to the kernel.
type plan struct {
	// If one of these is set, the kernel is not called.
	errno syscall.Errno
	done  bool
	syncs []pendingSync

	succeeded func(result uintptr)
	failed    func()
}

// A pendingSync is a sync that has begun.
type pendingSync struct {
	disk   *disk
	kills  int
	delay  time.Duration
	finish func()
}

// Syscall implements seeded.Disk.
func (f *FS) Syscall(c seeded.Call) seeded.Action {
	if c.Trap == syscall.SYS_READ || c.Trap == syscall.SYS_PREAD64 || !f.enter() {
		return seeded.Action{}
	}
	p := f.plan(c)
	f.leave()
	a := seeded.Action{Errno: uintptr(p.errno), Done: p.done || p.syncs != nil}
	for _, s := range p.syncs {
		time.Sleep(s.delay)
		f.do(func() {
			if s.disk.kills != s.kills { // the caller is a goroutine of the test, which has survived the crash
				a.Errno = uintptr(syscall.EIO)
				return
			}
			s.finish()
		})
	}
	if p.succeeded != nil {
		a.After = func(result uintptr, ok bool) {
			f.do(func() {
				if ok {
					p.succeeded(result)
				} else if p.failed != nil {
					p.failed()
				}
			})
		}
	}
	return a
}

func (f *FS) plan(c seeded.Call) plan {
	a := c.Args // closures must not capture c
	switch c.Trap {
	case syscall.SYS_OPENAT:
		return f.open(pathAt(c, 0), a[2])
	case sysOpenat2:
		return f.open(pathAt(c, 0), *(*uintptr)(c.Pointer(2)))
	case syscall.SYS_CLOSE:
		delete(f.fds, int(a[0]))
	case syscall.SYS_DUP, f.traps.dup2, syscall.SYS_DUP3, syscall.SYS_FCNTL:
		if c.Trap != syscall.SYS_FCNTL || a[1] == syscall.F_DUPFD || a[1] == syscall.F_DUPFD_CLOEXEC {
			return plan{succeeded: func(fd uintptr) { f.opened(int(fd)) }}
		}

	case syscall.SYS_MKDIRAT, syscall.SYS_MKNODAT:
		return f.relink("", pathAt(c, 0))
	case syscall.SYS_SYMLINKAT:
		return f.relink("", pathAt(c, 1))
	case syscall.SYS_LINKAT:
		return f.relink("", pathAt(c, 2))
	case syscall.SYS_UNLINKAT:
		return f.relink(pathAt(c, 0), "")
	case f.traps.renameat, f.traps.renameat2:
		if c.Trap == f.traps.renameat2 && a[4]&^renameNoReplace != 0 && f.diskOf(resolve(pathAt(c, 2))) != nil {
			return plan{errno: syscall.EINVAL} // as from a file system without RENAME_EXCHANGE
		}
		return f.relink(pathAt(c, 0), pathAt(c, 2))
	case syscall.SYS_TRUNCATE:
		return truncate(f.fileAt(cString(c.Pointer(0))), int64(a[1]))

	case f.traps.copyFileRange, syscall.SYS_SPLICE:
		if f.file(a[2]) != nil {
			return plan{errno: syscall.EINVAL} // io.Copy falls back to write
		}
	case syscall.SYS_SYNC:
		if name := f.opts.Caller(); name != "" {
			return f.disks[name].syncFS()
		}
		for _, d := range f.disks { // the test syncs all disks, in no time
			d.scanAll()
			d.syncAll(func(stamp) bool { return true })
		}
		return plan{done: true}
	case f.traps.fstat, f.traps.fstatat, f.traps.statx:
		for _, m := range f.mappings {
			if n := m.file; n != nil && n.shadow != nil {
				f.setTime(n.path(), n.mtime) // a page fault sets the real time
			}
		}
	case syscall.SYS_UTIMENSAT:
		if n := f.fileAt(strings.TrimSuffix(pathAt(c, 0), "/")); n != nil {
			n.scan(0, endOfFile)
			return plan{succeeded: func(uintptr) { st := n.stat(); n.mtime = time.Unix(st.Mtim.Unix()) }}
		}
	case f.traps.mmap, syscall.SYS_MUNMAP, syscall.SYS_MREMAP, syscall.SYS_MPROTECT, syscall.SYS_MSYNC:
		return f.planMemory(c.Trap, a)
	default:
		if n := f.file(a[0]); n != nil {
			return n.plan(c)
		}
	}
	return plan{}
}

// plan handles the system calls whose first argument is a descriptor of n.
func (n *inode) plan(c seeded.Call) plan {
	a, d := c.Args, n.disk
	switch c.Trap {
	case syscall.SYS_WRITE:
		return n.write(a[0], -1, int64(a[2]), 0)
	case syscall.SYS_PWRITE64:
		return n.write(a[0], int64(a[3]), int64(a[2]), 0)
	case syscall.SYS_WRITEV:
		return n.write(a[0], -1, vectorSize(c), 0)
	case syscall.SYS_PWRITEV:
		return n.write(a[0], int64(a[3]), vectorSize(c), 0)
	case d.traps.pwritev2:
		return n.write(a[0], int64(a[3]), vectorSize(c), a[5])
	case syscall.SYS_SENDFILE:
		return plan{errno: syscall.EINVAL} // io.Copy falls back to write
	case syscall.SYS_FTRUNCATE:
		return truncate(n, int64(a[1]))
	case syscall.SYS_FALLOCATE:
		return n.allocate(a[0], a[1], int64(a[2]), int64(a[2]+a[3]))
	case syscall.SYS_FSYNC, syscall.SYS_FDATASYNC:
		return plan{syncs: []pendingSync{n.beginSync(0, endOfFile, c.Trap == syscall.SYS_FSYNC)}}
	case d.traps.syncfs:
		return d.syncFS()
	}
	return plan{}
}

func (f *FS) planMemory(trap uintptr, a [6]uintptr) (p plan) {
	parts := f.mapped(a[0], a[1])
	switch trap {
	case f.traps.mmap:
		p.succeeded = func(addr uintptr) {
			f.remapped(addr, a[1])
			if n := f.file(a[4]); n != nil && a[3]&syscall.MAP_ANON == 0 {
				m := &mapping{n, addr, pages(a[1]), int64(a[5]), a[3]&syscall.MAP_SHARED != 0}
				f.mappings = append(f.mappings, m)
				m.watch(a[2])
			}
		}
	case syscall.SYS_MUNMAP:
		p.succeeded = func(uintptr) { f.remapped(a[0], a[1]) }
	case syscall.SYS_MREMAP:
		if parts != nil {
			p.succeeded = func(addr uintptr) {
				parts[0].addr, parts[0].size = addr, pages(a[2])
				f.remapped(a[0], a[1], parts[0])
			}
		}
	case syscall.SYS_MPROTECT:
		for _, m := range parts {
			m.watch(a[2])
		}
	case syscall.SYS_MSYNC:
		if a[2]&^syscall.MS_INVALIDATE != syscall.MS_SYNC || a[0] != pages(a[0]) { // no guarantee, or invalid
			break
		}
		for _, m := range parts {
			if m.file == nil {
				p.errno = syscall.EIO
			} else if m.shared {
				p.syncs = append(p.syncs, m.file.beginSync(m.off, m.off+int64(m.size), false))
			}
		}
	}
	return p
}

func (d *disk) begin(finish func()) pendingSync {
	delay := d.opts.MinSync + time.Duration(d.delays.Int64N(int64(d.opts.MaxSync-d.opts.MinSync)))
	return pendingSync{d, d.kills, delay, finish}
}

// syncFS plans a sync of the whole disk. A nil disk has nothing to sync.
func (d *disk) syncFS() plan {
	if d == nil {
		return plan{done: true}
	}
	d.scanAll()
	seq := d.seq
	return plan{syncs: []pendingSync{d.begin(func() { d.syncAll(func(s stamp) bool { return s.seq <= seq }) })}}
}

// beginSync begins a sync of the bytes in [from, to), and of the modification time if times is set. The sync covers
// only the changes made so far.
func (n *inode) beginSync(from, to int64, times bool) pendingSync {
	n.scan(from, to)
	seq, logged := n.disk.seq, n.logged
	if times {
		logged = max(logged, n.written)
	}
	return n.disk.begin(func() { n.sync(from, to, seq, logged) })
}

// file returns the inode of a descriptor, or nil if it is not on a disk.
func (f *FS) file(fd uintptr) *inode {
	if desc := f.fds[int(fd)]; desc != nil && !desc.closedElsewhere(int(fd)) {
		return desc.file
	}
	return nil
}

// fileAt returns the inode that path leads to, or nil if it is not on a disk.
func (f *FS) fileAt(path string) *inode {
	if d := f.diskOf(resolve(path)); d != nil {
		return d.inode(path)
	}
	return nil
}

// opened records a new descriptor.
func (f *FS) opened(fd int) {
	delete(f.fds, fd)
	link := powerloss.FDPath(fd)
	path, _ := os.Readlink(link)
	if d := f.diskOf(path); d != nil {
		d.tidy()
		if n := d.inode(link); n != nil {
			f.fds[fd] = &descriptor{file: n}
		}
	}
}

func (f *FS) open(path string, flags uintptr) plan {
	var p plan
	var st syscall.Stat_t
	if flags&syscall.O_CREAT != 0 && syscall.Lstat(path, &st) != nil {
		p = f.relink("", path)
	} else if flags&syscall.O_TRUNC != 0 {
		p = truncate(f.fileAt(path), 0)
	}
	return plan{succeeded: func(fd uintptr) {
		if p.succeeded != nil {
			p.succeeded(fd)
		}
		f.opened(int(fd))
	}}
}

// entry returns the entry at path and its name relative to its disk, or zeros if it is not on a disk.
func (f *FS) entry(path string) (entry, string) {
	dir, name := filepath.Split(strings.TrimRight(path, "/"))
	if name == "" {
		return entry{}, ""
	}
	dir = resolve(dir + ".")
	if d := f.diskOf(dir); d != nil {
		if n := d.inode(dir); n != nil {
			return entry{n, name}, d.rel(dir + "/" + name)
		}
	}
	return entry{}, ""
}

// relink plans a rename, or a creation if from is empty, or a removal if to is empty.
func (f *FS) relink(from, to string) plan {
	o := new(op)
	var fromName, toName string
	o.from, fromName = f.entry(from)
	o.to, toName = f.entry(to)
	var d *disk
	switch {
	case o.from.dir == nil && o.to.dir == nil:
		return plan{}
	case from == "":
		d, o.loss = o.to.dir.disk, powerloss.Creation(toName)
	case to == "":
		d, o.loss = o.from.dir.disk, powerloss.Removal(fromName)
		o.victim = d.stash(o.from)
	case o.from.dir == nil || o.to.dir == nil || o.from.dir.disk != o.to.dir.disk:
		return plan{errno: syscall.EXDEV} // each disk is a file system of its own
	case sameFile(from, to):
		return plan{}
	default:
		d, o.loss = o.to.dir.disk, powerloss.Rename(fromName, toName)
		o.victim = d.stash(o.to)
	}
	return plan{failed: func() { d.discard(o.victim) }, succeeded: func(uintptr) {
		var st syscall.Stat_t
		if to != "" && syscall.Lstat(o.to.path(), &st) == nil && (isDir(&st) || isRegular(&st)) {
			o.file, o.movesDir = d.inode(o.to.path()), isDir(&st) && from != "" && o.from.dir != o.to.dir
			if o.file != nil && from == "" && (isDir(&st) || st.Nlink == 1) {
				o.file.touch()
			}
		}
		for _, dir := range []*inode{o.from.dir, o.to.dir} {
			if dir != nil {
				dir.touch()
			}
		}
		d.log(o)
	}}
}

func sameFile(a, b string) bool {
	var x, y syscall.Stat_t
	return syscall.Lstat(a, &x) == nil && syscall.Lstat(b, &y) == nil && x.Ino == y.Ino
}

func truncate(n *inode, size int64) plan {
	if n == nil || size < 0 {
		return plan{}
	}
	if st := n.stat(); !isRegular(&st) {
		return plan{}
	}
	done := n.resizing(size)
	return plan{succeeded: func(uintptr) { done() }}
}

// writable returns the status flags of fd, and reports whether it is open for writing.
func writable(fd uintptr) (flags uintptr, ok bool) {
	flags, _, errno := syscall.Syscall(syscall.SYS_FCNTL, fd, syscall.F_GETFL, 0)
	return flags, errno == 0 && flags&syscall.O_ACCMODE != syscall.O_RDONLY
}

// write plans a write of count bytes at off, or at the offset of fd if off is -1. The flags of pwritev2 are in rwf.
func (n *inode) write(fd uintptr, off, count int64, rwf uintptr) plan {
	flags, ok := writable(fd)
	size := n.stat().Size
	if flags&syscall.O_APPEND != 0 || rwf&rwfAppend != 0 {
		off = size
	} else if off == -1 {
		off, _ = syscall.Seek(int(fd), 0, io.SeekCurrent)
	}
	if !ok || off < 0 || off+count <= off {
		return plan{}
	}
	n.scan(off, off+count)
	old := n.read(off, off+count)
	return plan{succeeded: func(written uintptr) {
		n.wrote(off, old[:written], size)
		n.remember(off, off+count)
		n.touch()
		// A synchronous write takes no time, because package os holds a lock for which other writers would wait
		// without letting virtual time advance. O_SYNC includes the bit of O_DSYNC.
		if flags&syscall.O_DSYNC != 0 || rwf&rwfSync != 0 {
			n.sync(off, off+int64(written), n.written, n.logged)
		}
		n.disk.tidy()
	}}
}

// allocate simulates fallocate of [from, to). It reserves no real space, which would make large logs slow.
func (n *inode) allocate(fd, mode uintptr, from, to int64) plan {
	if _, ok := writable(fd); !ok || from < 0 || to <= from {
		return plan{}
	}
	switch mode {
	case 0, fallocKeepSize:
	case fallocZeroRange, fallocZeroRange | fallocKeepSize, fallocPunchHole | fallocKeepSize:
		n.scan(from, to)
		for _, w := range n.save(from, to) {
			_, err := syscall.Pwrite(n.fd, make([]byte, len(w.old)), w.off)
			n.disk.check("zero a range", err)
			n.wrote(w.off, w.old, endOfFile)
		}
		n.remember(from, to)
		n.touch()
	default:
		return plan{errno: syscall.EOPNOTSUPP}
	}
	if mode&fallocKeepSize == 0 && to > n.stat().Size {
		done := n.resizing(to)
		if errno, failed := syscall.Ftruncate(n.fd, to).(syscall.Errno); failed {
			return plan{errno: errno}
		}
		done()
	}
	return plan{done: true}
}

// resolve returns the absolute path, without symbolic links, of the file that path leads to, or "".
func resolve(path string) string {
	fd, err := syscall.Open(path, oPath|syscall.O_CLOEXEC, 0)
	if err != nil {
		return ""
	}
	defer syscall.Close(fd)
	path, _ = os.Readlink(powerloss.FDPath(fd))
	return path
}

// pathAt returns the path given by a directory descriptor in argument i and a name in the next argument.
func pathAt(c seeded.Call, i int) string {
	dir, name := int(int32(c.Args[i])), cString(c.Pointer(i+1))
	if dir == atFDCWD || filepath.IsAbs(name) {
		return name
	}
	return powerloss.FDPath(dir) + "/" + name
}

func cString(p unsafe.Pointer) string {
	var b []byte
	for ; p != nil && *(*byte)(p) != 0; p = unsafe.Add(p, 1) {
		b = append(b, *(*byte)(p))
	}
	return string(b)
}

// vectorSize returns the number of bytes that a call of the writev family writes.
func vectorSize(c seeded.Call) (size int64) {
	for _, v := range unsafe.Slice((*syscall.Iovec)(c.Pointer(1)), c.Args[2]) {
		size += int64(v.Len)
	}
	return size
}
