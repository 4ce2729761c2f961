package simdisk

// This file tracks the descriptors and mappings that the kernel would release at the end of a process.

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/grapevine-go/grapevine/internal/sim/seeded"
)

// A descriptor is an open file or directory of a disk.
type descriptor struct {
	file   *inode // nil after a crash
	holder *int   // the variable in which package os keeps the descriptor, or nil
}

// A mapping is memory that shows a file of a disk.
type mapping struct {
	file       *inode // nil after a crash
	addr, size uintptr
	off        int64
	shared     bool
}

// Hold implements seeded.Disk.
func (f *FS) Hold(fd *int) {
	f.do(func() {
		if desc := f.fds[*fd]; desc != nil {
			desc.holder = fd
		}
	})
}

// closedElsewhere reports whether a goroutine outside the run has closed the descriptor fd.
//
//go:norace
func (desc *descriptor) closedElsewhere(fd int) bool {
	if desc.holder != nil {
		return *desc.holder != fd
	}
	var st syscall.Stat_t
	return syscall.Fstat(fd, &st) != nil || desc.file != nil && st.Ino != desc.file.number
}

// revoke detaches all descriptors and mappings from the files of d, which releases their locks. The test may still
// call the crashed application, so numbers and addresses stay reserved until the end of the run: a descriptor fails
// with EBADF, and a mapping becomes a private copy.
func (d *disk) revoke() {
	d.scanAll()
	dead, err := syscall.Open(os.DevNull, oPath|syscall.O_CLOEXEC, 0)
	d.check("open "+os.DevNull, err)
	defer syscall.Close(dead)
	for fd, desc := range d.fds {
		if desc.file != nil && desc.file.disk == d && !desc.closedElsewhere(fd) {
			d.check("revoke a descriptor", syscall.Dup3(dead, fd, syscall.O_CLOEXEC))
			desc.file = nil
		}
	}
	d.dropUnmapped()
	for _, m := range d.mappings {
		if n := m.file; n != nil && n.disk == d {
			d.replace(m, syscall.PROT_READ|syscall.PROT_WRITE)
			memory := unsafe.Slice(*(**byte)(unsafe.Pointer(&m.addr)), m.size)
			n.extents(m.off, m.off+int64(m.size), func(from, to int64) {
				_, err := syscall.Pread(n.fd, memory[from-m.off:to-m.off], from)
				d.check("copy a mapping", err)
			})
			m.file, n.shadow = nil, nil
		}
	}
}

// dropUnmapped forgets the mappings that a goroutine outside the run, such as a finalizer, has unmapped. Their
// addresses may be in use for something else.
func (f *FS) dropUnmapped() {
	if len(f.mappings) == 0 {
		return
	}
	text, err := readFile("/proc/self/maps")
	f.check("list the mappings", err)
	var present [][2]uintptr
	for line := range strings.Lines(string(text)) {
		if strings.Contains(line, f.root) {
			var r [2]uintptr
			_, err := fmt.Sscanf(line, "%x-%x", &r[0], &r[1])
			f.check("list the mappings", err)
			present = append(present, r)
		}
	}
	f.mappings = slices.DeleteFunc(f.mappings, func(m *mapping) bool {
		return m.file != nil && !slices.ContainsFunc(present, func(r [2]uintptr) bool { return m.within(r[0], r[1]) != nil })
	})
}

// replace puts anonymous memory in the place of m.
func (f *FS) replace(m *mapping, prot uintptr) {
	const flags = syscall.MAP_FIXED | syscall.MAP_PRIVATE | syscall.MAP_ANON | syscall.MAP_NORESERVE
	if _, _, errno := syscall.Syscall6(f.traps.mmap, m.addr, m.size, prot, flags, ^uintptr(0), 0); errno != 0 {
		f.check("revoke a mapping", errno)
	}
}

// maxReserved is the size of the largest mapping whose addresses stay reserved after the run, in case a finalizer
// unmaps them. A reservation uses no memory, but the 10 GiB that etcd maps would exhaust the address space.
const maxReserved = 256 << 20

// release frees the descriptors and mappings that remain at the end of the run.
//
//go:norace
func (f *FS) release() {
	for fd, desc := range f.fds {
		if !desc.closedElsewhere(fd) {
			syscall.Close(fd)
			if desc.holder != nil {
				*desc.holder = -1
			}
		}
	}
	f.dropUnmapped()
	for _, m := range f.mappings {
		if m.size <= maxReserved {
			f.replace(m, syscall.PROT_NONE)
		} else {
			syscall.Syscall(syscall.SYS_MUNMAP, m.addr, m.size, 0)
		}
	}
}

// pages rounds size up to a multiple of the page size.
func pages(size uintptr) uintptr {
	mask := uintptr(os.Getpagesize() - 1)
	return (size + mask) &^ mask
}

// within returns the part of m in the addresses [from, to), or nil.
func (m *mapping) within(from, to uintptr) *mapping {
	from, to = max(from, m.addr), min(to, m.addr+m.size)
	if from >= to {
		return nil
	}
	return &mapping{m.file, from, to - from, m.off + int64(from-m.addr), m.shared}
}

// mapped returns the parts of mappings in a range of addresses.
func (f *FS) mapped(addr, size uintptr) (parts []*mapping) {
	for _, m := range f.mappings {
		if part := m.within(addr, addr+pages(size)); part != nil {
			parts = append(parts, part)
		}
	}
	return parts
}

// remapped records that a range of addresses was unmapped, and that added, if any, were mapped.
func (f *FS) remapped(addr, size uintptr, added ...*mapping) {
	gone := f.mapped(addr, size)
	for _, m := range f.mappings {
		added = append(added, m.within(0, addr), m.within(addr+pages(size), ^uintptr(0)))
	}
	f.mappings = slices.DeleteFunc(added, func(m *mapping) bool { return m == nil })
	for _, m := range gone {
		if n := m.file; n != nil && !slices.ContainsFunc(f.mappings, func(m *mapping) bool { return m.file == n }) {
			n.scan(0, endOfFile)
			n.shadow = nil
		}
	}
}

// watch starts to look for writes through m, if prot allows them. Such writes make no system call, so they are found
// by comparing the file with a copy.
func (m *mapping) watch(prot uintptr) {
	n := m.file
	if n == nil || n.shadow != nil || !m.shared || prot&syscall.PROT_WRITE == 0 {
		return
	}
	st := n.stat()
	n.shadow, n.mtime = make(map[int64][]byte), time.Unix(st.Mtim.Unix())
	n.remember(0, endOfFile)
	if d := n.disk; d.scanner == nil && !d.opts.Strict {
		// Scan periodically, because writeback needs to know the age of a write. The timer belongs to no host.
		defer seeded.SetOwner(seeded.Owner())
		seeded.SetOwner(nil)
		d.scanner = time.AfterFunc(writebackInterval, func() {
			d.do(func() {
				if d.scanAll() && d.scanner != nil {
					d.scanner.Reset(writebackInterval)
				} else {
					d.scanner = nil
				}
			})
		})
	}
}

// scanAll scans the files that are mapped for writing, and reports whether there are any.
func (d *disk) scanAll() (found bool) {
	for _, m := range d.mappings {
		if n := m.file; n != nil && n.disk == d && n.shadow != nil {
			n.scan(0, endOfFile)
			found = true
		}
	}
	return found
}

// scan records the writes to mapped memory in the sectors of [from, to).
func (n *inode) scan(from, to int64) {
	if n.shadow == nil {
		return
	}
	for _, w := range n.remember(from, to) {
		n.wrote(w.off, w.old, endOfFile)
		n.mtime = time.Now()
	}
	n.disk.setTime(n.path(), n.mtime) // a page fault sets the real time
}

// remember updates the shadow of the sectors of [from, to), and returns the differences.
func (n *inode) remember(from, to int64) (changed []write) {
	if n.shadow == nil {
		return nil
	}
	size := n.stat().Size
	if to == endOfFile {
		maps.DeleteFunc(n.shadow, func(off int64, _ []byte) bool { return off >= size })
	}
	const mask, chunk = sectorSize - 1, 1 << 20
	zeros := make([]byte, sectorSize)
	n.extents(from&^mask, min(to, size), func(from, to int64) {
		for ; from < to; from += chunk {
			for off, now := range sectors(from, n.read(from, (min(to, from+chunk)+mask)&^mask)) {
				old := n.shadow[off]
				if old == nil {
					old = zeros
				}
				if !bytes.Equal(old, now) {
					changed = append(changed, write{off: off, old: old[:min(sectorSize, size-off)]})
					n.shadow[off] = bytes.Clone(now)
				}
			}
		}
	})
	return changed
}
